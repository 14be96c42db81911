//! One `fed-node` process without an Asterisk: its folder, its addresses, its client API.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use fed_proto::client as pb;
use fed_proto::client::federation_client::FederationClient;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{Channel, Endpoint, Error};

use super::child::finish;
use super::launcher::Launcher;
use super::{Access, Bearer, ProcessError, Program, Usage, at, free_ports};

/// How long a node may take to issue a token, since the federation may be without a leader.
const ELECTION: Duration = Duration::from_secs(20);

/// Where a node listens.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Addresses {
    /// For the other nodes.
    pub peer: SocketAddr,
    /// For clients.
    pub client: SocketAddr,
    /// The SIP redirect server.
    pub redirect: SocketAddr,
    /// The FastAGI server.
    pub agi: SocketAddr,
}

impl Addresses {
    /// Free ports of this host's loopback.
    ///
    /// # Errors
    /// When there are none.
    pub fn loopback() -> std::io::Result<Self> {
        let ports = free_ports::<4>()?;
        let [peer, client, redirect, agi] = ports.map(|port| SocketAddr::from((Ipv4Addr::LOCALHOST, port)));
        Ok(Self {
            peer,
            client,
            redirect,
            agi,
        })
    }
}

/// A node of a federation under test. Dropping it kills its process; its folder stays.
#[derive(Debug)]
pub struct FedNode {
    launcher: Launcher,
    folder: PathBuf,
    run: Program,
}

impl FedNode {
    /// A node called `name` in a folder of that name under `root`; neither founded nor joined, not running. `binary` is the
    /// `fed-node` to use.
    ///
    /// # Errors
    /// When the folder cannot be made.
    pub fn new(binary: &Path, root: &Path, name: &str, addresses: Addresses) -> Result<Self, ProcessError> {
        let folder = root.join(name);
        std::fs::create_dir_all(&folder).map_err(|e| at(&folder, e))?;
        let mut launcher = Launcher::new(name, binary, folder.join("data"), addresses);
        launcher.flags.push("--asterisk-enabled=false".to_owned());
        launcher.token = Some(Bearer::file(&launcher.data_dir));
        Bearer::remember(addresses.client, &launcher.data_dir);
        let run = service(&launcher, &folder);
        Ok(Self { launcher, folder, run })
    }

    /// Without certificates and roles, as all of its federation then; on loopback only. Takes effect at the next start.
    #[must_use]
    pub fn plaintext(mut self) -> Self {
        self.launcher.plaintext = true;
        self.run = service(&self.launcher, &self.folder);
        self
    }

    /// A further flag of every command of this node (`--raft-heartbeat-ms=50`). Takes effect at the next start.
    #[must_use]
    pub fn flag(mut self, flag: impl Into<String>) -> Self {
        self.launcher.flags.push(flag.into());
        self.run = service(&self.launcher, &self.folder);
        self
    }

    /// Words put before every command of this node, as [`Program::through`] says.
    #[must_use]
    pub fn through<T: Into<String>>(mut self, prefix: impl IntoIterator<Item = T>) -> Self {
        self.launcher.through = prefix.into_iter().map(Into::into).collect();
        self.run = service(&self.launcher, &self.folder);
        self
    }

    /// Its name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.launcher.name
    }

    /// Where it listens.
    #[must_use]
    pub fn addresses(&self) -> Addresses {
        self.launcher.addresses
    }

    /// Changes its peer address, from the next start on.
    pub(crate) fn set_peer_address(&mut self, address: std::net::SocketAddr) {
        self.launcher.addresses.peer.set_port(address.port());
        let flags = &mut self.launcher.flags;
        flags.retain(|flag| !flag.starts_with("--peer-advertise="));
        flags.push(format!("--peer-advertise={address}"));
        self.run = service(&self.launcher, &self.folder);
    }

    /// Runs `node set-addresses` on the stopped node.
    pub(crate) fn set_addresses(&self, others: impl Iterator<Item = String>) -> Result<(), ProcessError> {
        self.administer(&["node", "set-addresses"], others)
    }

    /// Its data folder.
    #[must_use]
    pub fn data_dir(&self) -> PathBuf {
        self.launcher.data_dir.clone()
    }

    /// Founds a federation with this node.
    ///
    /// # Errors
    /// What the command said.
    pub fn init(&self) -> Result<(), ProcessError> {
        self.administer(&["init"], [])
    }

    /// What lets one further node join over this one, which must run: a join token, or, without certificates, an address.
    ///
    /// # Errors
    /// What the command said last, when it gave out none within 20 s, in which the federation may be without a leader.
    pub fn invitation(&self) -> Result<String, ProcessError> {
        // The plans set the clocks of two nodes up to two hours apart.
        self.launcher.invitation(&["--ttl=1d"], ELECTION)
    }

    /// The numbered operator identity of this running node, created on first use. Without TLS there are no identities.
    ///
    /// # Errors
    /// If the token cannot be created or saved.
    pub fn operator(&self, number: usize) -> Result<Bearer, ProcessError> {
        let file = self.folder.join(format!("operator-{number}"));
        if self.launcher.plaintext {
            return Ok(Bearer::default());
        }
        if !file.exists() {
            let create = ["create", "--role=operator", "--without-certificate"];
            let token = self.launcher.issue_token(&create, ELECTION)?;
            std::fs::write(&file, token).map_err(|e| at(&file, e))?;
        }
        Ok(Bearer::from_file(file))
    }

    /// Joins the federation of the node that gave out the invitation.
    ///
    /// # Errors
    /// What the command said.
    pub fn join(&self, invitation: &str) -> Result<(), ProcessError> {
        self.administer(&["join"], [invitation.to_owned()])
    }

    /// Starts it; [`FedNode::ready`] waits until it answers.
    ///
    /// # Errors
    /// When it runs already, or cannot be started.
    pub fn start(&mut self) -> Result<(), ProcessError> {
        self.run.start()
    }

    /// Waits until its client API answers; how it then is.
    ///
    /// # Errors
    /// When the process ends, or does not answer within the time.
    pub async fn ready(&mut self, within: Duration) -> Result<pb::StatusReply, ProcessError> {
        self.reaches("its client API answers", within, |_| true).await
    }

    /// Waits until its status fulfils the condition.
    ///
    /// # Errors
    /// When the process ends, or the condition is not met within the time.
    pub async fn reaches(
        &mut self,
        what: &str,
        within: Duration,
        condition: impl Fn(&pb::StatusReply) -> bool,
    ) -> Result<pb::StatusReply, ProcessError> {
        let deadline = Instant::now() + within;
        let mut seen = "no answer".to_owned();
        loop {
            self.run.check()?;
            match self.status().await {
                Ok(status) if condition(&status) => return Ok(status),
                Ok(status) => seen = format!("{status:?}"),
                Err(error) => seen = if seen == "no answer" { error.to_string() } else { seen },
            }
            if Instant::now() > deadline {
                let what = format!("{}: {what}; seen was {seen}; log: {}", self.name(), self.run.log_tail());
                return Err(ProcessError::Late { what, within });
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    /// How it says it is, asked over a new connection. It may take a second when the process is paused.
    ///
    /// # Errors
    /// When it does not answer.
    pub async fn status(&self) -> Result<pb::StatusReply, tonic::Status> {
        let unreachable = |error: tonic::transport::Error| tonic::Status::unavailable(error.to_string());
        let endpoint = self.endpoint().map_err(unreachable)?.timeout(Duration::from_secs(1));
        let channel = endpoint.connect().await.map_err(unreachable)?;
        let mut client = FederationClient::with_interceptor(channel, Bearer::of(self.launcher.addresses.client));
        client
            .status(pb::StatusRequest {})
            .await
            .map(tonic::Response::into_inner)
    }

    /// A client of it, which connects when it is used and again when the connection was lost.
    ///
    /// # Errors
    /// As [`Access::endpoint`].
    pub fn client(&self) -> Result<FederationClient<InterceptedService<Channel, Bearer>>, Error> {
        let channel = self.endpoint()?.connect_lazy();
        Ok(FederationClient::with_interceptor(
            channel,
            Bearer::of(self.launcher.addresses.client),
        ))
    }

    /// How its clients reach it.
    #[must_use]
    pub fn access(&self) -> Access {
        let authority = self.data_dir().join("security").join("ca.crt");
        Access {
            address: self.launcher.addresses.client,
            authority: (!self.launcher.plaintext).then_some(authority),
        }
    }

    /// How to connect to its client API.
    ///
    /// # Errors
    /// As [`Access::endpoint`].
    pub fn endpoint(&self) -> Result<Endpoint, Error> {
        let endpoint = self.access().endpoint()?;
        Ok(endpoint.connect_timeout(Duration::from_secs(1)).tcp_nodelay(true))
    }

    /// Sends SIGKILL and waits for the end.
    pub fn kill(&mut self) {
        self.run.kill();
    }

    /// As [`Program::terminate`].
    ///
    /// # Errors
    /// As [`Program::terminate`].
    pub fn terminate(&mut self, within: Duration) -> Result<Option<i32>, ProcessError> {
        self.run.terminate(within)
    }

    /// As [`Program::pause`].
    ///
    /// # Errors
    /// As [`Program::pause`].
    pub fn pause(&self) -> Result<(), ProcessError> {
        self.run.pause()
    }

    /// As [`Program::resume`].
    ///
    /// # Errors
    /// As [`Program::resume`].
    pub fn resume(&self) -> Result<(), ProcessError> {
        self.run.resume()
    }

    /// Whether it was started and not ended here.
    #[must_use]
    pub fn is_running(&self) -> bool {
        self.run.is_running()
    }

    /// What its process uses.
    ///
    /// # Errors
    /// When it does not run.
    pub fn usage(&self) -> Result<Usage, ProcessError> {
        self.run.usage()
    }

    /// The process that `fed-node run` is.
    pub fn process(&mut self) -> &mut Program {
        &mut self.run
    }

    /// Runs a command that takes the node's configuration.
    fn administer(&self, command: &[&str], args: impl IntoIterator<Item = String>) -> Result<(), ProcessError> {
        let what = format!("fed-node {} of {}", command[0], self.name());
        finish(&what, self.launcher.local(command).args(args)).map(drop)
    }
}

fn service(launcher: &Launcher, folder: &Path) -> Program {
    let name = format!("fed-node run of {}", launcher.name);
    Program::of(name, &launcher.service(), folder.join("log"))
}
