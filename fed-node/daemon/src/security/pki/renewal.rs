//! Renews the certificate before expiry or after an address change, reloads changed files, and fetches the CA key on
//! voters. [`CertificateKeeper`] is the only writer of these files.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use fed_core::ids::NodeId;
use fed_core::map::FederationMap;
use fed_node_base::codes::Code;
use fed_node_base::identity::folder::{FileError, SecurityFolder, read, read_secret, write};
use fed_node_base::identity::hosts::Claims;
use fed_node_base::identity::{Source, lifetime};
use fed_proto::client as pb;
use fed_raft::security::{Authority, Credentials, KeyRequest, Keyring, NEWCOMER, Signing, fingerprint, request_key};
use fed_raft::{Cluster, Role};
use pb::member_question::What;
use prost::Message;
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::ca_rotation::may_have_key;
use super::pending_nodes::Expected;

const EVERY: Duration = Duration::from_secs(1);
/// Pause after something that did not work.
const AGAIN: Duration = Duration::from_secs(10);
/// Pause after a certificate was asked for that holds more hosts.
const AGAIN_FOR_HOSTS: Duration = Duration::from_secs(3600);
/// Longest wait for another node's answer.
const WITHIN: Duration = Duration::from_secs(5);

/// Looks after the keyring until the task is ended.
pub(crate) async fn keep_fresh(keeper: Arc<Mutex<CertificateKeeper>>) {
    loop {
        tokio::time::sleep(EVERY).await;
        keeper.lock().await.look().await;
    }
}

/// Keeps this node's certificate, keys and authorities.
pub(crate) struct CertificateKeeper {
    pub(crate) cluster: Cluster<FederationMap>,
    pub(crate) keyring: Keyring,
    pub(crate) source: Source,
    /// The key for which a certificate of a new authority was asked for.
    pub(crate) asked: Option<KeyRequest>,
    /// Who was let in lately.
    pub(crate) expected: Expected,
    /// The files as they were read last.
    stamp: [Option<SystemTime>; 3],
    /// After a failure: when it is tried again.
    not_before: Option<Instant>,
    /// After a certificate was asked for because the one before lacked a host, or had not begun: when that is done again. A voter that has not heard of
    /// the host yet, or knows that another node claims it, leaves it out.
    hosts_not_before: Option<Instant>,
    /// This node's hosts, and the log index at which they were read.
    hosts: (Option<u64>, Vec<String>),
}

impl CertificateKeeper {
    pub(crate) fn new(cluster: Cluster<FederationMap>, keyring: Keyring, source: Source) -> Self {
        Self {
            stamp: source.stamp(),
            cluster,
            keyring,
            source,
            asked: None,
            expected: Expected::default(),
            not_before: None,
            hosts_not_before: None,
            hosts: (None, Vec::new()),
        }
    }

    async fn look(&mut self) {
        self.reload();
        let Source::BuiltIn(folder) = self.source.clone() else {
            return;
        };
        if let Err(error) = self.expected.look(&self.cluster) {
            tracing::debug!(%error, "failed to read the pending nodes");
        }
        let forgotten = self.forget(&folder);
        if self.not_before.is_some_and(|at| Instant::now() < at) {
            return;
        }
        let done = async {
            forgotten?;
            let here = self.cluster.id();
            if self.votes(here) && may_have_key(&self.cluster, here) && !folder.authority_key().exists() {
                self.get_authority_key(&folder).await?;
            }
            let current = self.keyring.current();
            let index = Some(self.cluster.local().index());
            if self.hosts.0 != index {
                self.hosts = (index, Claims::of_members(&self.cluster).hosts_of(here));
            }
            let lacks_hosts = !self.hosts.1.iter().all(|host| current.holds(host));
            // Made by a clock that ran ahead, or looked at by one that is behind: another node's clock decides. Members believe it all the same.
            let early =
                lifetime::is_from_the_future(current.expires(), SystemTime::now()) && self.cluster.members().len() > 1;
            // With the one by which it was let in, members that do not know it yet let it do nothing.
            let here = self.cluster.id();
            let has_come = current.holds(NEWCOMER) && self.cluster.members().iter().any(|member| member.id == here);
            // One of a new authority stays until there is no other: who is asked signs with the old one.
            let settled = current.authority() == fingerprint(&read(&folder.authority())?).ok();
            let moved = (lacks_hosts || early || has_come)
                && settled
                && self.hosts_not_before.is_none_or(|at| Instant::now() >= at);
            if moved || lifetime::is_due(current.expires(), lifetime::DEFAULT, SystemTime::now()) {
                self.renew(&folder, early).await?;
                self.hosts_not_before = Some(Instant::now() + AGAIN_FOR_HOSTS);
            }
            Ok::<(), FileError>(())
        };
        match done.await {
            Ok(()) => self.not_before = None,
            Err(error) => {
                tracing::warn!(%error, expires = %words(&self.keyring.current()), "certificate maintenance failed; retrying [{}]", Code::CertificateNotRenewed);
                self.not_before = Some(Instant::now() + AGAIN);
            }
        }
    }

    /// Takes up files that somebody changed. While they do not fit together, what is in use stays.
    fn reload(&mut self) {
        let stamp = self.source.stamp();
        if stamp == self.stamp {
            return;
        }
        self.stamp = stamp;
        match self.source.load() {
            Ok(credentials) if credentials.name() != self.keyring.name() => {
                tracing::error!(found = %credentials.name(), "the new certificate belongs to another node: the old one stays in use [{}]", Code::CertificateOfOther);
            }
            Ok(credentials) => {
                tracing::info!(expires = %words(&credentials), "a new certificate is in use");
                self.keyring.replace(credentials);
            }
            Err(error) => {
                tracing::error!(%error, "the new certificate cannot be used: the old one stays in use [{}]", Code::CertificateUnusable)
            }
        }
    }

    async fn renew(&mut self, folder: &SecurityFolder, by_another: bool) -> Result<(), FileError> {
        let made = request_key(None).map_err(|error| FileError(error.to_string()))?;
        if let Some(authority) = self.source.signer(self.keyring.name().cluster)?.filter(|_| !by_another) {
            let certificate = self.sign(&authority, &made.public_key)?;
            return self.install(folder, &made.key, &certificate);
        }
        let question = What::Certificate(pb::CertificateRequest {
            public_key: made.public_key,
        });
        self.ask_voters(question, |keeper, answer| {
            let reply = pb::CertificateReply::decode(answer).map_err(|error| FileError(error.to_string()))?;
            keeper.install(folder, &made.key, &reply.certificate)
        })
        .await
    }

    /// Puts a new certificate and its key in the place of the old ones, if they are good.
    pub(crate) fn install(&mut self, folder: &SecurityFolder, key: &str, certificate: &str) -> Result<(), FileError> {
        let credentials = Credentials::from_pem(&read(&folder.authority())?, certificate, key);
        let credentials = credentials.map_err(|error| FileError(format!("the new certificate: {error}")))?;
        if credentials.name() != self.keyring.name() {
            return Err(FileError(format!(
                "the new certificate belongs to {}",
                credentials.name()
            )));
        }
        lifetime::check_fresh(&credentials)?;
        // Until the certificate is there the file holds both keys: the one that fits is taken.
        let before = read_secret(&folder.key())?;
        write(&folder.key(), &format!("{key}{before}"))?;
        write(&folder.certificate(), certificate)?;
        write(&folder.key(), key)?;
        self.load_anew()?;
        tracing::info!(expires = %words(&self.keyring.current()), "a new certificate is in use");
        Ok(())
    }

    /// Uses what is in the files now.
    pub(crate) fn load_anew(&mut self) -> Result<(), FileError> {
        let credentials = self.source.load()?;
        self.stamp = self.source.stamp();
        self.keyring.replace(credentials);
        Ok(())
    }

    fn sign(&self, authority: &Authority, public_key: &str) -> Result<String, FileError> {
        let signing = Signing {
            name: self.keyring.name(),
            hosts: &Claims::of_members(&self.cluster).hosts_of(self.cluster.id()),
            lifetime: lifetime::DEFAULT,
        };
        authority
            .sign(public_key, &signing)
            .map_err(|error| FileError(error.to_string()))
    }

    async fn get_authority_key(&mut self, folder: &SecurityFolder) -> Result<(), FileError> {
        self.ask_voters(What::AuthorityKey(pb::AuthorityKeyRequest {}), |keeper, answer| {
            let reply = pb::AuthorityKeyReply::decode(answer).map_err(|error| FileError(error.to_string()))?;
            let authority = Authority::from_pem(keeper.keyring.name().cluster, &read(&folder.authority())?, &reply.key);
            authority.map_err(|error| FileError(format!("invalid reply from another node: {error}")))?;
            write(&folder.authority_key(), &reply.key)
        })
        .await?;
        tracing::info!("received the CA key as a voter");
        Ok(())
    }

    fn votes(&self, node: NodeId) -> bool {
        let members = self.cluster.members();
        members
            .iter()
            .any(|member| member.id == node && member.role != Role::Learner)
    }

    /// Asks one voter after the other, until `accept` takes an answer.
    async fn ask_voters(
        &mut self,
        what: What,
        accept: impl Fn(&mut Self, bytes::Bytes) -> Result<(), FileError>,
    ) -> Result<(), FileError> {
        let question = pb::MemberQuestion { what: Some(what) }.encode_to_vec();
        let me = self.cluster.id();
        let mut last = "there is no other voter".to_owned();
        for member in self.cluster.members() {
            if member.id == me || member.role == Role::Learner {
                continue;
            }
            let answer = self.cluster.ask(member.id, question.clone().into(), WITHIN).await;
            match answer
                .map_err(|error| FileError(error.to_string()))
                .and_then(|answer| accept(self, answer))
            {
                Ok(()) => return Ok(()),
                Err(error) => last = format!("node {}: {error}", member.id),
            }
        }
        Err(FileError(format!("no voter with the CA key is reachable ({last})")))
    }
}

/// When a certificate ends, for people.
fn words(credentials: &Credentials) -> String {
    match credentials.expires().duration_since(SystemTime::now()) {
        Ok(left) => format!("in {} hours", left.as_secs() / 3600),
        Err(over) => format!("{} hours ago", over.duration().as_secs() / 3600),
    }
}
