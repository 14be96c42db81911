//! How an edge node joins, and its credentials. It has no node certificate: it is a client with a token of the role
//! `node`, bound to a self-signed certificate.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use fed_core::command::{Command, Expect};
use fed_core::edge::CAPABILITY;
use fed_core::ids::NodeId;
use fed_core::map::{FederationMap, MapView};
use fed_core::records::{Node, NodeState, Role, SecretHash, Token};
use fed_raft::security::{ClientCertificate, Connector, NodeName, Trust};
use fed_raft::{Application, Cluster, Identity};
use prost::Message;
use serde::{Deserialize, Serialize};

use super::folder::{read, write};
use super::{FileError, JoinError, JoinToken, SecurityFolder, Source, TokenFile, TokenText, files};
use crate::address::Address;
use crate::config::Config;
use crate::datadir;

/// From this feature level on, every member can serve edges when it leads.
const LEVEL: u32 = 7;
/// The year 2200. An edge's token is useless once its node is removed, and does not expire before.
const NEVER: u64 = 7_258_118_400;

/// Sent in place of an `Application`, whose field numbers it avoids. An older leader sees no token and refuses, instead
/// of replying with the cluster key.
#[derive(Message)]
pub struct EdgeApplication {
    #[prost(bytes = "bytes", tag = "100")]
    pub application: Bytes,
    #[prost(string, tag = "101")]
    token: String,
    #[prost(bytes = "vec", tag = "102")]
    secret_hash: Vec<u8>,
}

impl EdgeApplication {
    pub fn of(payload: &Bytes) -> Option<Self> {
        Self::decode(payload.clone())
            .ok()
            .filter(|edge| !edge.application.is_empty())
    }

    /// Creates the record and the token of the new node.
    pub fn commands(&self, node: Node) -> Option<[Command; 2]> {
        let token = Token {
            id: self.token.parse().ok().filter(TokenText::is_bound)?,
            name: format!("edge {}", node.name),
            role: Role::Node,
            secret_hash: SecretHash(self.secret_hash.as_slice().try_into().ok()?),
            expires_at_unix: NEVER,
            one_use: false,
            node: Some(node.id),
        };
        let expect = Expect::Absent;
        Some([Command::PutNode { node, expect }, Command::PutToken { token, expect }])
    }
}

/// The first record of an edge. It has no peer or client port, so its SIP address stands in for both.
pub fn record(id: NodeId, name: String, sip_address: String) -> Node {
    Node {
        id,
        name,
        peer_address: sip_address.clone(),
        client_address: sip_address.clone(),
        sip_address,
        asterisk_version: None,
        capabilities: vec![CAPABILITY.to_owned()],
        state: NodeState::Up,
        weight: 0,
        zone: None,
    }
}

/// What an edge needs to find and verify the leader.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Core {
    /// The CA certificates, as PEM.
    authority: String,
    /// With the addresses of their client APIs.
    voters: Vec<(NodeId, String)>,
}

fn voters(cluster: &Cluster<FederationMap>) -> Vec<Node> {
    let snapshot = cluster.local();
    let voters = cluster
        .members()
        .into_iter()
        .filter(|member| member.role != fed_raft::Role::Learner);
    voters
        .filter_map(|voter| Some(MapView::new(&snapshot).node(voter.id).ok()??.value))
        .collect()
}

impl Core {
    pub fn of(cluster: &Cluster<FederationMap>, source: &Source) -> Result<Self, FileError> {
        Ok(Self {
            authority: source.authority_pem()?,
            voters: voters(cluster)
                .into_iter()
                .map(|node| (node.id, node.client_address))
                .collect(),
        })
    }
}

/// Checks that any voter could serve an edge whose SIP address is `address`.
pub fn check_core(cluster: &Cluster<FederationMap>, address: &str) -> Result<(), String> {
    if cluster.feature_level() < LEVEL {
        return Err(format!(
            "edge nodes need feature level {LEVEL}: upgrade every member first"
        ));
    }
    let is_local = |address: &str| address.parse::<Address>().is_ok_and(|address| address.is_loopback());
    match voters(cluster)
        .iter()
        .find(|voter| is_local(&voter.client_address) && !is_local(address))
    {
        Some(voter) => Err(format!(
            "the client API of voter {} is at {}, which an edge node cannot reach: set client.listen and \
             client.advertise on every member",
            voter.name, voter.client_address
        )),
        None => Ok(()),
    }
}

/// The contents of `edge.json`.
#[derive(Serialize, Deserialize)]
struct Stored {
    node: String,
    voters: Vec<(NodeId, String)>,
}

/// The identity and credentials in an edge's data folder.
pub struct EdgeIdentity {
    pub name: NodeName,
    pub voters: Vec<(NodeId, String)>,
    pub token: String,
    certificate: ClientCertificate,
    saved: Core,
    data_dir: PathBuf,
}

fn token_file(data_dir: &Path) -> PathBuf {
    data_dir.join("security/edge-token")
}

impl EdgeIdentity {
    pub fn read(data_dir: &Path) -> Result<Self, FileError> {
        let (file, secret) = (datadir::edge_file(data_dir), token_file(data_dir));
        let stored: Stored = serde_json::from_str(&read(&file)?).map_err(|why| FileError::at(&file, why))?;
        let Some(TokenFile {
            token,
            certificate: Some(certificate),
        }) = TokenFile::read(&secret).map_err(FileError)?
        else {
            return Err(FileError::at(
                &secret,
                "missing or incomplete: remove this node and join again",
            ));
        };
        Ok(Self {
            name: stored.node.parse().map_err(|why| FileError::at(&file, why))?,
            voters: stored.voters.clone(),
            token,
            certificate,
            saved: Core {
                authority: read(&SecurityFolder::of(data_dir).authority())?,
                voters: stored.voters,
            },
            data_dir: data_dir.to_owned(),
        })
    }

    /// Accepts only that member.
    pub fn connector(&self, node: NodeId) -> std::io::Result<Connector> {
        let trust = Trust::authorities(&self.saved.authority).map_err(std::io::Error::other)?;
        Connector::tls(
            trust
                .of(NodeName { node, ..self.name })
                .showing(self.certificate.clone()),
        )
    }

    /// Accepts only the member that issued the token, under the CA that it pins.
    pub fn pinned_connector(&self, token: &JoinToken) -> std::io::Result<Connector> {
        Connector::tls(Trust::pinned(token.authority, token.node).showing(self.certificate.clone()))
    }

    /// Where that member's client API may be: at a saved address, or on its host at a saved port. Never empty.
    pub fn addresses_of(&self, token: &JoinToken) -> Vec<String> {
        let saved = self
            .voters
            .iter()
            .filter_map(|(_, address)| address.parse::<Address>().ok());
        let both = saved.flat_map(|address| [token.address.with_port(address.port()), address]);
        let addresses = std::collections::BTreeSet::from_iter(both.map(|address| address.to_string()));
        match addresses.is_empty() {
            true => vec![token.address.to_string()],
            false => Vec::from_iter(addresses),
        }
    }

    /// Saves another CA and other voters.
    pub fn replace(self, core: &Core) -> Result<(), FileError> {
        save(&self.data_dir, self.name, core)
    }

    /// Adds the voters that a follower reports, whose view may be old. Returns whether any is new.
    pub fn add_voters(&mut self, mut core: Core) -> bool {
        core.voters.retain(|voter| !self.voters.contains(voter));
        self.voters.extend_from_slice(&core.voters);
        !core.voters.is_empty()
    }

    /// Saves these addresses for every voter. The certificate shows which one answers where.
    pub fn set_addresses(mut self, addresses: &[String]) -> Result<(), FileError> {
        let ids = std::collections::BTreeSet::from_iter(self.voters.iter().map(|(id, _)| *id));
        let each = |id| addresses.iter().map(move |address| (id, address.clone()));
        self.saved.voters = ids.into_iter().flat_map(each).collect();
        save(&self.data_dir, self.name, &self.saved)
    }

    /// Adopts and saves what the leader reports.
    pub fn update(&mut self, core: Core) {
        self.voters.clone_from(&core.voters);
        if core != self.saved
            && let Err(error) = save(&self.data_dir, self.name, &core)
        {
            tracing::warn!(%error, "failed to save the voters' addresses and the CA certificate");
        }
        self.saved = core;
    }
}

/// `edge.json` comes last, because it makes the folder an edge's.
fn save(data_dir: &Path, name: NodeName, core: &Core) -> Result<(), FileError> {
    write(&SecurityFolder::of(data_dir).authority(), &core.authority)?;
    let stored = Stored {
        node: name.to_string(),
        voters: core.voters.clone(),
    };
    write(
        &datadir::edge_file(data_dir),
        &serde_json::to_string(&stored).map_err(failed)?,
    )
}

fn failed(why: impl ToString) -> FileError {
    FileError(why.to_string())
}

/// Joins as an edge node; everything is on disk when it returns.
pub async fn join(config: &Config, invitation: &JoinToken) -> Result<Identity, JoinError> {
    files::folder(&config.data_dir).map_err(FileError)?;
    let (token, pem) = (
        TokenText::random(true),
        ClientCertificate::make(&config.node.name).map_err(failed)?,
    );
    let fingerprint = ClientCertificate::from_pem(&pem).map_err(failed)?.fingerprint();
    write(&token_file(&config.data_dir), &format!("{}\n{pem}", token.reveal()))?;
    let application = fed_proto::security::Application {
        token: invitation.id.to_string(),
        secret: invitation.secret.reveal().to_owned(),
        public_key: String::new(),
        node_name: config.node.name.clone(),
    };
    let payload = EdgeApplication {
        application: application.encode_to_vec().into(),
        token: token.id.to_string(),
        secret_hash: token.secret.hash(Some(fingerprint)).0.to_vec(),
    };
    let application = Application {
        seed: invitation.address.to_string(),
        connector: Connector::tls(Trust::pinned(invitation.authority, invitation.node)).map_err(failed)?,
        payload: payload.encode_to_vec().into(),
    };
    let address = config.sip_advertised().to_string();
    let (identity, core) = Cluster::<FederationMap>::enroll(application, &address).await?;
    save(
        &config.data_dir,
        identity.name(),
        &serde_json::from_slice(&core).map_err(failed)?,
    )?;
    Ok(identity)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_format_of_edge_json_opens() {
        let text = r#"{"node":"fed://0000000000000000000000000000feed/node/7","voters":[[1,"192.0.2.1:7400"]]}"#;
        let stored: Stored = serde_json::from_str(text).unwrap();
        assert_eq!(stored.node.parse::<NodeName>().unwrap().node, NodeId(7));
        assert_eq!(stored.voters, [(NodeId(1), "192.0.2.1:7400".to_owned())]);
    }
}
