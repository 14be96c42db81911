//! Online rotation of the built-in CA, on request or after a holder of its key has left.
//!
//! First every member trusts both CAs, then every member gets a new certificate, and only then does the map drop the
//! old CA, which closes the connections that rely on it. Each step is idempotent, so a new leader can resume.
//!
//! A stolen old key can impersonate any member meanwhile. The leader therefore pushes the new material to the members'
//! addresses and never returns it in reply to a request.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use fed_core::command::{Command, Expect, Reply};
use fed_core::ids::{NodeId, Revision};
use fed_core::map::{FederationMap, MapView};
use fed_core::records::setting;
use fed_node_base::identity::folder::{FileError, SecurityFolder, read, read_secret, set_aside, write};
use fed_node_base::identity::hosts::Claims;
use fed_node_base::identity::{Source, lifetime};
use fed_proto::client as pb;
use fed_raft::security::{Authority, Credentials, Signing, each_certificate, fingerprint, request_key};
use fed_raft::{AskError, Cluster, Consistency, Role};
use futures::future::join_all;
use prost::Message;
use tokio::sync::Mutex;

use super::authorities::{Authorities, Here, Step, name_of};
use super::renewal::CertificateKeeper;
use crate::security::by_node;

/// The feature level from which changes can be told in a node's name.
const LEVEL: u32 = 2;
/// Pause between two looks.
const EVERY: Duration = Duration::from_secs(1);
/// Longest wait for another member's answer.
const WITHIN: Duration = Duration::from_secs(2);
/// A certificate that is renewed in less than this is none to go on with: the one after it would be of the old authority.
const MARGIN: Duration = Duration::from_secs(3600);

/// What the map says of the authorities, and at which revision that was written.
fn noted(cluster: &Cluster<FederationMap>) -> Result<(Authorities, Option<Revision>), FileError> {
    let record = MapView::new(&cluster.local()).setting(setting::AUTHORITIES);
    let Some(record) = record.map_err(failed)? else {
        return Ok((Authorities::default(), None));
    };
    let authorities = record.value.as_str().parse().unwrap_or_default();
    Ok((authorities, Some(record.modified)))
}

/// Whether a node may get the authority's key.
pub(crate) fn may_have_key(cluster: &Cluster<FederationMap>, node: NodeId) -> bool {
    noted(cluster).is_ok_and(|(authorities, _)| authorities.may_have_key(node))
}

/// Whether a new authority is to take the place of the one that signs, so that somebody out there may be able to sign for any node.
pub(crate) fn is_due(cluster: &Cluster<FederationMap>) -> bool {
    let Ok((noted, _)) = noted(cluster) else { return true };
    let mut holders = noted.0.iter().flat_map(|entry| &entry.holders);
    noted.0.len() > 1 || holders.any(|node| cluster.was_removed(*node))
}

fn failed(error: impl std::fmt::Display) -> FileError {
    FileError(error.to_string())
}

/// The authorities of a PEM text, each with its name in the map.
fn named(text: &str) -> impl Iterator<Item = (String, &str)> {
    each_certificate(text).filter_map(|pem| Some((name_of(fingerprint(pem).ok()?), pem)))
}

/// What every member does for itself.
impl CertificateKeeper {
    /// Forgets the authorities that the map counts no more, and uses the key of the one that is left.
    pub(crate) fn forget(&mut self, folder: &SecurityFolder) -> Result<(), FileError> {
        let (counted, _) = noted(&self.cluster)?;
        let believed = read(&folder.authority())?;
        let all = named(&believed).count();
        let left: Vec<&str> = named(&believed)
            .filter(|(name, _)| counted.count(name))
            .map(|(_, pem)| pem)
            .collect();
        if !left.is_empty() && left.len() < all {
            let left: String = left.into_iter().flat_map(|pem| [pem, "\n"]).collect();
            let (certificate, key) = (read(&folder.certificate())?, read_secret(&folder.key())?);
            Credentials::from_pem(&left, &certificate, &key).map_err(|error| {
                FileError(format!(
                    "the members now trust a CA that did not sign this node's certificate ({error}): remove the \
                     node and join again with an empty data folder"
                ))
            })?;
            write(&folder.authority(), &left)?;
            self.load_anew()?;
            tracing::info!("the old CA is no longer trusted");
        }
        self.fit_key(folder)
    }

    /// Puts the key of the authority that signs in its place. One that is no authority's here is of no use.
    fn fit_key(&self, folder: &SecurityFolder) -> Result<(), FileError> {
        let (key, next) = (folder.authority_key(), folder.next_authority_key());
        if !key.exists() && !next.exists() {
            return Ok(());
        }
        let believed = read(&folder.authority())?;
        let first = each_certificate(&believed).next().unwrap_or_default();
        let fits = |path: &Path| {
            let fits = |key: String| Authority::from_pem(self.keyring.name().cluster, first, &key).is_ok();
            Ok(path.exists() && fits(read_secret(path)?))
        };
        if fits(&key)? {
            return Ok(());
        }
        if fits(&next)? {
            return std::fs::rename(&next, &key).map_err(|error| FileError::at(&next, error));
        }
        set_aside(&key)
    }

    /// Takes what the leader brings of an authority that is to take the place of the others. The public key for which this node still needs a certificate
    /// of it; empty when it has one.
    pub(crate) fn take(&mut self, from: NodeId, offer: &pb::AuthorityOffer) -> Result<String, FileError> {
        let Source::BuiltIn(folder) = self.source.clone() else {
            return Err(failed("this node uses an external CA (tls.ca)"));
        };
        if self.cluster.status().leader != Some(from) {
            return Err(failed(format!(
                "node {from} is not the leader and cannot rotate the CA"
            )));
        }
        let new = fingerprint(&offer.authority).map_err(failed)?;
        let name = name_of(new);
        if !noted(&self.cluster)?.0.count(&name) {
            return Err(failed("the new CA is not in its replica yet"));
        }
        let believed = read(&folder.authority())?;
        if !named(&believed).any(|(known, _)| known == name) {
            write(&folder.authority(), &format!("{believed}{}", offer.authority))?;
            self.load_anew()?;
        }
        let next = folder.next_authority_key();
        if !offer.key.is_empty() && read_secret(&next).ok().as_ref() != Some(&offer.key) {
            Authority::from_pem(self.keyring.name().cluster, &offer.authority, &offer.key).map_err(failed)?;
            write(&next, &offer.key)?;
        }
        if let Some(made) = self.asked.take_if(|_| !offer.certificate.is_empty()) {
            self.install(&folder, &made.key, &offer.certificate)?;
        }
        let current = self.keyring.current();
        let soon = SystemTime::now() + MARGIN;
        if current.authority() == Some(new) && !lifetime::is_due(current.expires(), lifetime::DEFAULT, soon) {
            return Ok(String::new());
        }
        let asked = match self.asked.take() {
            Some(asked) => asked,
            None => request_key(None).map_err(failed)?,
        };
        Ok(self.asked.insert(asked).public_key.clone())
    }

    /// Whether this is a node that was let in a short time ago, with the certificate that it got then.
    pub(crate) fn expects(&mut self, node: NodeId, certificate: Option<[u8; 32]>) -> bool {
        let known = self.expected.look(&self.cluster).is_ok();
        known && certificate.is_some_and(|certificate| self.expected.has(node, &name_of(certificate), Instant::now()))
    }
}

/// Whether a newcomer is one no more: it runs, or was taken out.
fn came(cluster: &Cluster<FederationMap>) -> impl Fn(NodeId) -> bool {
    let members = ids(&cluster.members());
    move |node| members.contains(&node) || cluster.was_removed(node)
}

fn ids(members: &[fed_raft::Member]) -> BTreeSet<NodeId> {
    members.iter().map(|member| member.id).collect()
}

/// Does the leader's part, while this node leads; until it is dropped.
pub(crate) async fn succeed(
    cluster: Cluster<FederationMap>,
    keeper: Arc<Mutex<CertificateKeeper>>,
    folder: SecurityFolder,
) {
    let leader = Leader {
        cluster,
        keeper,
        folder,
    };
    let mut said = String::new();
    loop {
        let pause = match leader.step().await {
            Ok(pause) => {
                said.clear();
                pause
            }
            Err(FileError(why)) => {
                // The same trouble is said once, not each time it is met.
                if said != why {
                    tracing::warn!("CA rotation: {why}");
                    said = why;
                }
                EVERY
            }
        };
        tokio::time::sleep(pause).await;
    }
}

struct Leader {
    cluster: Cluster<FederationMap>,
    keeper: Arc<Mutex<CertificateKeeper>>,
    folder: SecurityFolder,
}

/// What a member may have of an authority, but for a certificate.
fn offer(authority: &Authority, with_key: bool) -> pb::AuthorityOffer {
    pb::AuthorityOffer {
        authority: authority.certificate_pem().to_owned(),
        key: if with_key { authority.key_pem() } else { "" }.to_owned(),
        certificate: String::new(),
    }
}

impl Leader {
    async fn step(&self) -> Result<Duration, FileError> {
        let status = self.cluster.status();
        let wanted = self.folder.new_authority_wanted();
        if status.feature_level < LEVEL {
            return Ok(EVERY);
        }
        if status.leader != Some(self.cluster.id()) {
            if wanted.exists() {
                return Err(FileError(format!(
                    "{} requests a rotation, which only the leader performs: make this node the leader (`fed-node \
                     node lead`)",
                    wanted.display()
                )));
            }
            return Ok(EVERY);
        }
        {
            let mut keeper = self.keeper.lock().await;
            keeper.expected.look(&self.cluster)?;
            keeper.expected.tidy(&self.cluster, came(&self.cluster)).await?;
        }
        let (noted, at) = noted(&self.cluster)?;
        let next = self.next()?;
        let here = self.here(&noted, next.as_ref(), wanted.exists())?;
        match noted.next(&here) {
            Step::Rest => Ok(EVERY),
            Step::Note(authorities) => self.note(&authorities, at).await.map(|()| Duration::ZERO),
            Step::Make => self.make(noted, at, here.voters).await.map(|()| Duration::ZERO),
            Step::Introduce(name) => {
                let next = next.ok_or_else(|| failed("its key is missing"))?;
                self.introduce(&next, &noted.only(&name), at).await?;
                tracing::info!("CA rotation complete: update every client's copy of security/ca.crt");
                Ok(EVERY)
            }
        }
    }

    /// Makes a new authority, which from then on the map asks for.
    async fn make(&self, noted: Authorities, at: Option<Revision>, voters: BTreeSet<NodeId>) -> Result<(), FileError> {
        let cluster = self.cluster.identity().cluster;
        let signer = Source::BuiltIn(self.folder.clone()).signer(cluster)?;
        let signer = signer.ok_or_else(|| failed("the leader does not have the old CA key yet"))?;
        let made = signer.successor(cluster).map_err(failed)?;
        let name = name_of(fingerprint(made.certificate_pem()).map_err(failed)?);
        self.note(&noted.and(name, voters), at).await?;
        let wanted = self.folder.new_authority_wanted();
        if wanted.exists() {
            std::fs::remove_file(&wanted).map_err(|error| FileError::at(&wanted, error))?;
        }
        self.bring(self.cluster.id(), offer(&made, true)).await?;
        tracing::info!("CA rotation started");
        Ok(())
    }

    /// The authority that this node could have take the place of the others.
    fn next(&self) -> Result<Option<Authority>, FileError> {
        let path = self.folder.next_authority_key();
        if !path.exists() {
            return Ok(None);
        }
        let believed = read(&self.folder.authority())?;
        Ok(Authority::from_pem(self.cluster.identity().cluster, &believed, &read_secret(&path)?).ok())
    }

    fn here(&self, noted: &Authorities, next: Option<&Authority>, wanted: bool) -> Result<Here, FileError> {
        let believed = read(&self.folder.authority())?;
        let next = next.map(|next| fingerprint(next.certificate_pem()).map(name_of));
        let members = self.cluster.members().into_iter();
        let holders = noted.0.iter().flat_map(|entry| entry.holders.iter().copied());
        Ok(Here {
            believed: named(&believed).map(|(name, _)| name).collect(),
            next: next.transpose().map_err(failed)?,
            voters: members
                .filter(|member| member.role != Role::Learner)
                .map(|member| member.id)
                .collect(),
            gone: holders.filter(|node| self.cluster.was_removed(*node)).collect(),
            wanted,
        })
    }

    /// Has the map say this of the authorities, unless it has changed since `at`.
    async fn note(&self, authorities: &Authorities, at: Option<Revision>) -> Result<(), FileError> {
        let command = Command::PutSetting {
            key: setting::AUTHORITIES.to_owned(),
            value: authorities.to_string().into(),
            expect: at.map_or(Expect::Absent, Expect::Revision),
        };
        let proposed = self.cluster.propose(by_node(&self.cluster, command)).await;
        match proposed.map_err(failed)?.reply {
            Reply::Refused(why) => Err(failed(format!("the map changed concurrently, retrying: {why}"))),
            _ => Ok(()),
        }
    }

    /// Brings it to every member, and has it take the place of the others once all have a certificate of it.
    async fn introduce(&self, next: &Authority, alone: &Authorities, at: Option<Revision>) -> Result<(), FileError> {
        let members = self.cluster.members();
        let offers = members.iter().map(|member| {
            let offer = offer(next, alone.may_have_key(member.id) && member.role != Role::Learner);
            async { (member.id, offer.clone(), self.bring(member.id, offer).await) }
        });
        // All of them, also when one does not answer: whoever leads next has it then.
        let mut lack = Vec::new();
        for (member, offer, public_key) in join_all(offers).await {
            let public_key = public_key?;
            if !public_key.is_empty() {
                lack.push((member, offer, public_key));
            }
        }
        let claims = Claims::of_members(&self.cluster);
        for (member, mut offer, public_key) in lack {
            let mut name = self.cluster.identity().name();
            name.node = member;
            let signing = Signing {
                name,
                hosts: &claims.hosts_of(member),
                lifetime: lifetime::DEFAULT,
            };
            offer.certificate = next.sign(&public_key, &signing).map_err(failed)?;
            if !self.bring(member, offer).await?.is_empty() {
                return Err(failed(format!("node {member} has not installed its new certificate")));
            }
        }
        // Nobody is let in until it is done; whom the leader before this one let in is in the map, all of which has to be here.
        let mut keeper = self.keeper.lock().await;
        let all = self.cluster.read(Consistency::Linearizable, WITHIN).await;
        all.map_err(failed)?;
        keeper.expected.look(&self.cluster)?;
        let joined = ids(&self.cluster.members()).difference(&ids(&members)).next().copied();
        if let Some(node) = joined.or_else(|| keeper.expected.first(came(&self.cluster), Instant::now())) {
            return Err(failed(format!("waiting for node {node}, which has just joined")));
        }
        self.note(alone, at).await?;
        keeper.forget(&self.folder)
    }

    /// Brings a member what it may have of a new authority; its answer, as in [`CertificateKeeper::take`].
    async fn bring(&self, member: NodeId, offer: pb::AuthorityOffer) -> Result<String, FileError> {
        if member == self.cluster.id() {
            return self.keeper.lock().await.take(member, &offer);
        }
        let what = Some(pb::member_question::What::TakeAuthority(offer));
        let question = pb::MemberQuestion { what }.encode_to_vec();
        let answer = self.cluster.ask(member, question.into(), WITHIN).await;
        let answer = answer.map_err(|why| {
            // Always the same words, so that they are said once.
            let why = match why {
                AskError::Unreachable(_) => "it does not answer".to_owned(),
                why => why.to_string(),
            };
            failed(format!(
                "the old CA stays trusted until every node has a new certificate; waiting for node {member} to \
                 return or be removed: {why}"
            ))
        })?;
        let reply = pb::AuthorityReply::decode(answer).map_err(failed)?;
        Ok(reply.public_key)
    }
}
