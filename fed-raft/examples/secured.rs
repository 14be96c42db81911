//! Two nodes that prove who they are to each other: `cargo run --example secured`.
//!
//! The first node has an authority of its own. Whoever knows the word gets a certificate by it, and is let in; without a certificate nobody is
//! spoken to. In a program of yours the word is a token that is used once, and the keys are files that only their owner may read.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use fed_raft::security::{
    Authority, Connector, Credentials, Keyring, NodeName, Security, Signing, Trust, fingerprint, request_key,
};
use fed_raft::{
    Application, Cluster, Config, Doorkeeper, Machine, NodeId, ReadStore, Revision, Role, StoreError, Table, Turned,
    WriteStore,
};
use futures::future::BoxFuture;

const WORD: &[u8] = b"open sesame";
const SOON: Duration = Duration::from_secs(20);

/// Keeps the last command.
struct Last;

impl Machine for Last {
    type Command = String;
    type Reply = ();
    type Event = ();

    fn apply(
        &self,
        _: Revision,
        command: String,
        store: &mut dyn WriteStore,
        _: &mut Vec<()>,
    ) -> Result<(), StoreError> {
        store.put(Table(16), b"last".to_vec(), command.into_bytes());
        Ok(())
    }

    fn forgotten(&self) {}
}

/// A certificate for a day; the node asks for another in time, and puts it into its [`Keyring`] without a restart.
fn certify(authority: &Authority, name: NodeName, public_key: &str) -> Result<String> {
    let signing = Signing {
        name,
        hosts: &["127.0.0.1".to_owned()],
        lifetime: Duration::from_secs(24 * 3600),
    };
    Ok(authority.sign(public_key, &signing)?)
}

/// Lets in who knows the word, and signs the public key that comes after it.
struct Porter {
    authority: Arc<Authority>,
    cluster: fed_raft::ClusterId,
}

impl Porter {
    fn key(application: &[u8]) -> Result<String, Turned> {
        let key = application.strip_prefix(WORD);
        let key = key.ok_or_else(|| Turned::Away("the word is wrong".to_owned()))?;
        Ok(String::from_utf8_lossy(key).into_owned())
    }
}

impl Doorkeeper for Porter {
    fn admit(&self, _from: IpAddr, _address: String, application: Bytes) -> BoxFuture<'_, Result<(), Turned>> {
        Box::pin(async move { Self::key(&application).map(drop) })
    }

    fn equip(&self, node: NodeId, _address: String, application: Bytes) -> BoxFuture<'_, Result<Bytes, Turned>> {
        Box::pin(async move {
            let cluster = self.cluster;
            let certificate = certify(&self.authority, NodeName { cluster, node }, &Self::key(&application)?);
            certificate
                .map(Bytes::from)
                .map_err(|error| Turned::Away(error.to_string()))
        })
    }
}

#[tokio::main]
async fn main() -> Result<()> {
    let folder = tempfile::tempdir()?;

    // The first node makes the cluster, an authority for it, and a certificate for itself.
    let mut config = Config::new(folder.path().join("one"), "127.0.0.1:0");
    let identity = Cluster::<Last>::init(&config)?;
    let authority = Arc::new(Authority::make(identity.cluster)?);
    let made = request_key(None)?;
    let certificate = certify(&authority, identity.name(), &made.public_key)?;
    let credentials = Credentials::from_pem(authority.certificate_pem(), &certificate, &made.key)?;
    config.security = Security::Tls(Keyring::new(credentials));
    let policy = Arc::new(Porter {
        authority: authority.clone(),
        cluster: identity.cluster,
    });
    let one = Cluster::start_with(config, Last, |_, hooks| hooks.join_policy = Some(policy)).await?;
    one.leader_other_than(None, SOON).await;
    ensure!(one.status().leader.is_some(), "it leads alone");

    // The second one knows where the first is, the hash of the authority, and the word. Its key never leaves it.
    let mut config = Config::new(folder.path().join("two"), "127.0.0.1:0");
    let made = request_key(None)?;
    let pin = fingerprint(authority.certificate_pem())?;
    let application = |word: &[u8]| -> Result<Application> {
        Ok(Application {
            seed: one.address().to_string(),
            connector: Connector::tls(Trust::pinned(pin, identity.name()))?,
            payload: [word, made.public_key.as_bytes()].concat().into(),
        })
    };
    let refused = Cluster::<Last>::apply(&config, application(b"open barley")?, |_, _| Ok(())).await;
    println!("without the word: {}", refused.err().context("it is refused")?);

    let mut certificate = Bytes::new();
    let keep = |_: &_, given| {
        certificate = given;
        Ok(())
    };
    let identity = Cluster::<Last>::apply(&config, application(WORD)?, keep).await?;
    let certificate = String::from_utf8(certificate.to_vec())?;
    let credentials = Credentials::from_pem(authority.certificate_pem(), &certificate, &made.key)?;
    config.security = Security::Tls(Keyring::new(credentials));
    let two = Cluster::start(config, Last).await?;
    println!("with it: node {}, {}", identity.node, identity.name());

    two.propose("hello".to_owned()).await?;
    let all_vote = async {
        while one
            .members()
            .iter()
            .filter(|member| member.role != Role::Learner)
            .count()
            < 2
        {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(SOON, all_vote).await.context("two voters")?;
    ensure!(one.local().get(Table(16), b"last")?.as_deref() == Some(b"hello".as_slice()));
    println!("both vote");
    two.shutdown().await;
    one.shutdown().await;
    Ok(())
}
