//! The leader's side of a join: verifies and consumes the token, then issues a certificate. Also answers members'
//! requests for a new certificate and voters' requests for the CA key.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use fed_core::command::{Command, Reply};
use fed_core::ids::{NodeId, Revision, TokenId};
use fed_core::map::{FederationMap, MapView};
use fed_core::records::{Role, Token};
use fed_node_base::address::Spelt;
use fed_node_base::identity::connect_back::ConnectBack;
use fed_node_base::identity::edge::{self, Core, EdgeApplication};
use fed_node_base::identity::folder::{read, read_secret};
use fed_node_base::identity::hosts::Claims;
use fed_node_base::identity::{JoinToken, Source, lifetime, same};
use fed_proto::security as pb;
use fed_raft::security::{NEWCOMER, NodeName, Signing, fingerprint};
use fed_raft::{Cluster, Consistency, Doorkeeper, Member, Role as Part, Turned};
use futures::future::{BoxFuture, join_all};
use prost::Message;
use tokio::sync::Mutex;

use super::authorities::name_of;
use super::ca_rotation::{is_due, may_have_key};
use super::pending_nodes;
use super::renewal::CertificateKeeper;
use crate::security::{Refusals, Vault, by_node};

/// Longest wait for the map.
const READ_WITHIN: Duration = Duration::from_secs(2);

const REMEDY: &str = "get a new one with `fed-node token join` on a running node";
const UNKNOWN: &str =
    "the token is unknown, already used or revoked; get a new one with `fed-node token join` on a running node";
const FROM_THE_FUTURE: &str =
    "the token would be valid for more than a week, so a clock is or was wrong; correct it, and get a new token";
/// The longest lifetime of a join token, and a day for clocks that differ.
const LONGEST_S: u64 = 8 * 24 * 3600;
const EXPIRED: &str = "the token has expired; get a new one with `fed-node token join` on a running node";

/// Decides who may join.
pub(crate) struct Admission {
    pub(crate) cluster: Cluster<FederationMap>,
    pub(crate) source: Source,
    pub(crate) keeper: Arc<Mutex<CertificateKeeper>>,
    pub(crate) vault: Arc<Vault>,
    pub(crate) refusals: Arc<Refusals>,
}

impl Doorkeeper for Admission {
    fn admit(&self, from: IpAddr, address: String, application: Bytes) -> BoxFuture<'_, Result<(), Turned>> {
        Box::pin(async move {
            let connect_back = ConnectBack::of(&application);
            let inner = EdgeApplication::of(&application).map(|edge| edge.application);
            let inner = inner.or_else(|| Some(connect_back.as_ref()?.application.clone()));
            let application = inner.unwrap_or(application);
            let looked = self.look(&address, &application).await;
            if let Err(Turned::Away(why)) = &looked
                && [UNKNOWN, EXPIRED].contains(&why.as_str())
            {
                self.tell_of_guess(from, &application);
            }
            looked?;
            if let Some(request) = connect_back {
                tracing::info!(%from, ?address, "connecting back to a server that has a join token");
                return Err(Turned::Away(request.answer(&address, from).await));
            }
            if let Source::BuiltIn(folder) = &self.source {
                // A rotation replaces the CA's certificate and key one after the other.
                let _keeper = self.keeper.lock().await;
                let signer = self
                    .source
                    .signer(self.cluster.identity().cluster)
                    .map_err(|error| Turned::Away(error.to_string()))?;
                if signer.is_none() {
                    let path = folder.authority_key().display().to_string();
                    return Err(Turned::Later(format!("the leader has no {path} yet")));
                }
            }
            Ok(())
        })
    }

    fn equip(&self, node: NodeId, address: String, application: Bytes) -> BoxFuture<'_, Result<Bytes, Turned>> {
        Box::pin(async move {
            if let Some(edge) = EdgeApplication::of(&application) {
                return self.equip_edge(node, address, &edge).await;
            }
            let (application, id, revision) = self.look(&address, &application).await?;
            let away = |error: &dyn std::fmt::Display| Turned::Away(error.to_string());
            let name = NodeName {
                cluster: self.cluster.identity().cluster,
                node,
            };
            let mut equipment = pb::Equipment {
                cluster_key: self.vault.key().map(|key| key.to_hex()).unwrap_or_default(),
                ..pb::Equipment::default()
            };
            if let Source::BuiltIn(folder) = &self.source {
                // An old authority is not forgotten between this and the word to the map.
                let mut keeper = self.keeper.lock().await;
                keeper.forget(folder).map_err(|error| away(&error))?;
                equipment.authority = read(&folder.authority()).map_err(|error| away(&error))?;
                let mut claims = Claims::of_members(&self.cluster);
                claims.add(node, &address);
                let hosts = [claims.hosts_of(node), vec![NEWCOMER.to_owned()]].concat();
                let certificate = sign(&self.source, name, &hosts, &application.public_key);
                equipment.certificate = certificate.map_err(Turned::Away)?;
                let certificate = fingerprint(&equipment.certificate).map_err(|error| away(&error))?;
                let noted = pending_nodes::expect(&self.cluster, node, name_of(certificate)).await;
                noted.map_err(|error| Turned::Later(error.to_string()))?;
            }
            self.spend(id, revision).await?;
            Ok(equipment.encode_to_vec().into())
        })
    }

    /// Whoever has the old authority's key can be any node until the new one has taken its place, and would have that brought to him.
    fn place(&self, node: NodeId, certificate: Option<[u8; 32]>) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async move {
            let built_in = matches!(self.source, Source::BuiltIn(_));
            if !built_in || !is_due(&self.cluster) || self.keeper.lock().await.expects(node, certificate) {
                return Ok(());
            }
            Err(
                "a CA rotation is in progress: until every member has a new certificate (see the leader's log), \
                members cannot change address and only recently admitted nodes can join"
                    .to_owned(),
            )
        })
    }
}

impl Admission {
    /// Exchanges the join token for an edge's record and token. The reply holds no secret.
    async fn equip_edge(&self, node: NodeId, address: String, edge: &EdgeApplication) -> Result<Bytes, Turned> {
        let away = |why: &dyn std::fmt::Display| Turned::Away(format!("{why}; the token was not used"));
        let (application, id, expect) = self.look(&address, &edge.application).await?;
        edge::check_core(&self.cluster, &address).map_err(|why| away(&why))?;
        let core = Core::of(&self.cluster, &self.source).map_err(|why| away(&why))?;
        let reply = serde_json::to_vec(&core).map_err(|why| away(&why))?;
        let commands = edge.commands(edge::record(node, application.node_name, address));
        let [record, token] = commands.ok_or_else(|| away(&"the join request is malformed"))?;
        let batch = Command::Batch(vec![Command::UseToken { id, expect }, record, token]);
        let proposed = self.cluster.propose(by_node(&self.cluster, batch)).await;
        match proposed.map_err(|error| Turned::Later(error.to_string()))?.reply {
            Reply::Refused(why) => Err(Turned::Away(why.to_string())),
            _ => Ok(reply.into()),
        }
    }

    /// The application, and its token as it is now; refused unless that lets a node in, of a name and an address that no other has.
    async fn look(&self, address: &str, application: &Bytes) -> Result<(pb::Application, TokenId, Revision), Turned> {
        let away = |why: &str| Turned::Away(why.to_owned());
        let application =
            pb::Application::decode(application.clone()).map_err(|_| away("the join request is malformed"))?;
        if application.token.is_empty() {
            return Err(away(
                "joining requires a token: `fed-node token join` on a running node prints one",
            ));
        }
        let unknown = || Turned::Away(UNKNOWN.to_owned());
        let id: TokenId = application.token.parse().map_err(|_| unknown())?;
        let read = self.cluster.read(Consistency::Linearizable, READ_WITHIN).await;
        let snapshot = read.map_err(|error| Turned::Later(error.to_string()))?;
        let record = MapView::new(&snapshot).token(&id);
        let record = record.map_err(|error| Turned::Away(error.to_string()))?;
        let record = record.ok_or_else(unknown)?;
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        lets_in(&record.value, &application.secret, now.as_secs()).map_err(away)?;
        let nodes = MapView::new(&snapshot).nodes();
        let nodes = nodes.map_err(|error| Turned::Away(error.to_string()))?;
        if let Some(taken) = nodes.iter().find(|node| node.value.name == application.node_name) {
            return Err(Turned::Away(format!(
                "node {} already exists (id {}): choose another name with --node-name, or remove that node first \
                 (`fed-node leave {}` on another node); the token was not used",
                taken.value.name, taken.value.id, taken.value.name
            )));
        }
        if let Some(taken) = self.member_at(address).await {
            let record = nodes.iter().find(|node| node.value.id == taken.id);
            let name = record.map_or_else(|| taken.id.to_string(), |record| record.value.name.clone());
            let there = &taken.address;
            let too = if there == address {
                String::new()
            } else {
                format!(", to which {address} also resolves")
            };
            return Err(Turned::Away(format!(
                "node {name} (id {}) already uses the address {there}{too}: set this node's address with \
                 --peer-advertise, or remove that node first (`fed-node leave {name}` on another node); the token \
                 was not used",
                taken.id
            )));
        }
        Ok((application, id, record.modified))
    }

    /// The member that the others find at this address, however either is written.
    async fn member_at(&self, address: &str) -> Option<Member> {
        let address = Spelt::of(address).await;
        let members = self.cluster.members();
        let theirs = join_all(members.iter().map(|member| Spelt::of(&member.address))).await;
        let mut all = members.into_iter().zip(theirs);
        all.find(|(_, theirs)| theirs.is_same(&address))
            .map(|(member, _)| member)
    }

    /// Somebody tried a token that lets nobody in. A stranger's own words are not repeated.
    fn tell_of_guess(&self, from: IpAddr, application: &Bytes) {
        let application = pb::Application::decode(application.clone()).unwrap_or_default();
        let id = application.token.parse::<TokenId>().ok();
        let known = id.filter(|id| {
            let there = MapView::new(&self.cluster.local()).token(id);
            there.is_ok_and(|there| there.is_some())
        });
        let how = match known {
            Some(id) => format!("with token {id} and a wrong secret, or too late"),
            None => "with a token that is not known here, or is used up".to_owned(),
        };
        self.refusals.tell_guess(self.cluster.id(), from, &how);
    }

    /// Uses the token up; of two that try, one is refused.
    async fn spend(&self, id: TokenId, expect: Revision) -> Result<(), Turned> {
        let proposed = self
            .cluster
            .propose(by_node(&self.cluster, Command::UseToken { id, expect }))
            .await;
        // Whether it was used is not known: the one who has it asks again, and sees.
        let proposed = proposed.map_err(|error| Turned::Later(error.to_string()))?;
        match proposed.reply {
            Reply::Refused(_) => Err(Turned::Away(format!("the token was already used; {REMEDY}"))),
            _ => Ok(()),
        }
    }
}

/// Whether whoever has this secret may come in by the token, at this time in seconds since 1970. Whether a token is there and only the
/// secret is wrong is not said.
pub(crate) fn lets_in(token: &Token, secret: &str, now_unix: u64) -> Result<(), &'static str> {
    if token.role != Role::Node || !token.one_use || !same(&token.secret_hash, &JoinToken::hash(secret)) {
        return Err(UNKNOWN);
    }
    if token.expires_at_unix <= now_unix {
        return Err(EXPIRED);
    }
    if token.expires_at_unix - now_unix > LONGEST_S {
        return Err(FROM_THE_FUTURE);
    }
    Ok(())
}

fn sign(source: &Source, name: NodeName, hosts: &[String], public_key: &str) -> Result<String, String> {
    let signer = source.signer(name.cluster).map_err(|error| error.to_string())?;
    let signer = signer.ok_or_else(|| "this node does not have the CA key".to_owned())?;
    let signing = Signing {
        name,
        hosts,
        lifetime: lifetime::DEFAULT,
    };
    signer.sign(public_key, &signing).map_err(|error| error.to_string())
}

/// A member's new certificate, for itself and nobody else.
pub(crate) fn answer_certificate(
    cluster: &Cluster<FederationMap>,
    source: Option<&Source>,
    from: NodeId,
    public_key: &str,
) -> Result<String, String> {
    let source = source.ok_or_else(|| "this node uses no certificates".to_owned())?;
    if !cluster.members().iter().any(|member| member.id == from) {
        return Err(format!("node {from} is not a member"));
    }
    let name = NodeName {
        cluster: cluster.identity().cluster,
        node: from,
    };
    sign(source, name, &Claims::of_members(cluster).hosts_of(from), public_key)
}

/// The authority's key, for those that vote: they decide about everything already, and the authority must not be lost with one node. Not before the map
/// says that they have it.
pub(crate) fn answer_authority_key(
    cluster: &Cluster<FederationMap>,
    source: Option<&Source>,
    from: NodeId,
) -> Result<String, String> {
    let Some(Source::BuiltIn(folder)) = source else {
        return Err("this node does not use the built-in CA".to_owned());
    };
    let votes = |part: Part| part != Part::Learner;
    if !cluster
        .members()
        .iter()
        .any(|member| member.id == from && votes(member.role))
    {
        return Err(format!("node {from} is a learner: only voters get the CA key"));
    }
    if !may_have_key(cluster, from) {
        return Err(format!("node {from} is not yet recorded as a holder of the CA key"));
    }
    read_secret(&folder.authority_key()).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_lets_in_whoever_has_its_secret_until_it_expires_and_no_other_token_does() {
        let token = Token {
            id: "abc".parse().unwrap(),
            name: "join".to_owned(),
            role: Role::Node,
            secret_hash: JoinToken::hash("secret"),
            expires_at_unix: 1_000,
            one_use: true,
            node: None,
        };
        assert_eq!(lets_in(&token, "secret", 999), Ok(()));
        assert_eq!(lets_in(&token, "secret", 1_000), Err(EXPIRED));
        let made_ahead = Token {
            expires_at_unix: 100 * 86_400,
            ..token.clone()
        };
        assert_eq!(lets_in(&made_ahead, "secret", 1), Err(FROM_THE_FUTURE));
        for guess in ["", "secret ", "other"] {
            assert_eq!(lets_in(&token, guess, 1), Err(UNKNOWN));
            assert_eq!(lets_in(&token, guess, 2_000), Err(UNKNOWN), "nor that it has expired");
        }
        let admin = Token {
            role: Role::Admin,
            ..token.clone()
        };
        let lasting = Token {
            one_use: false,
            ..token
        };
        assert_eq!(lets_in(&admin, "secret", 1), Err(UNKNOWN));
        assert_eq!(lets_in(&lasting, "secret", 1), Err(UNKNOWN));
    }
}
