//! One node of a `dev` federation: a simulated Asterisk here, and a `fed-node` process.

use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use fed_ari::sim::{SimAsterisk, SimConfig, SimVersion};
use fed_ari::stanzas::{Asking, ConfigFile, StanzaOptions, stanzas};
use fed_node_admin::client::Client;
use fed_node_admin::client::bearer::Bearer;
use fed_node_base::address::Address;
use fed_node_base::config::SIMULATED;
use fed_node_base::{Failure, Outcome};
use fed_proto::client as pb;
use fed_raft::security::Connector;
use tokio::process::{Child, Command};
use tokio::time::Instant;

/// Longest wait for a process to answer.
const START_WITHIN: Duration = Duration::from_secs(60);
/// The simulated Asterisks' ARI password.
const PASSWORD: &str = "dev";

/// A node.
pub(super) struct DevNode {
    pub(super) name: String,
    pub(super) asterisk: SimAsterisk,
    pub(super) version: SimVersion,
    dir: PathBuf,
    peer: u16,
    client: u16,
    redirect: u16,
    agi: u16,
    metrics: u16,
    _reservation: TcpListener,
    child: Option<Child>,
}

impl DevNode {
    pub(super) async fn new(root: &Path, name: String, version: SimVersion) -> Outcome<Self> {
        let dir = root.join(&name);
        std::fs::create_dir_all(&dir)?;
        let (reservation, [peer, client, redirect, agi, metrics]) = reserve_ports()?;
        let config = SimConfig {
            password: PASSWORD.to_owned(),
            dialplan: dialplan(agi)?,
            ..SimConfig::new(version)
        };
        let asterisk = SimAsterisk::start(config).await?;
        Ok(Self {
            name,
            asterisk,
            version,
            dir,
            peer,
            client,
            redirect,
            agi,
            metrics,
            _reservation: reservation,
            child: None,
        })
    }

    pub(super) fn peer_address(&self) -> String {
        format!("127.0.0.1:{}", self.peer)
    }

    pub(super) fn client_address(&self) -> Address {
        Address::from(std::net::SocketAddr::from((Ipv4Addr::LOCALHOST, self.client)))
    }

    fn command(&self, words: &[&str]) -> Outcome<Command> {
        let mut command = Command::new(std::env::current_exe()?);
        command
            .args(words)
            .arg(format!("--data-dir={}", self.dir.join("data").display()))
            .arg(format!("--node-name={}", self.name))
            .arg(format!("--peer-listen=127.0.0.1:{}", self.peer))
            .arg(format!("--client-listen=127.0.0.1:{}", self.client))
            .arg(format!("--redirect-listen=127.0.0.1:{}", self.redirect))
            .arg("--http-listen=127.0.0.1:0")
            .arg("--redirect-transport=udp")
            .arg(format!("--agi-listen=127.0.0.1:{}", self.agi))
            .arg(format!("--metrics-listen=127.0.0.1:{}", self.metrics))
            .arg(format!("--sip-advertise={}", self.asterisk.sip_address()))
            .arg(format!("--asterisk-url={}", self.asterisk.url()))
            .arg("--security-plaintext=true")
            .env("FED_ASTERISK_PASSWORD", PASSWORD)
            .env(SIMULATED, "1")
            .env("FED_CONFIG", "/dev/null")
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .kill_on_drop(true);
        Ok(command)
    }

    /// `init` or `join`.
    pub(super) async fn setup(&self, words: &[&str]) -> Outcome {
        self.finish(self.command(words)?).await
    }

    /// `config apply`
    pub(super) async fn apply(&self, file: &Path) -> Outcome {
        let mut command = Command::new(std::env::current_exe()?);
        let server = format!("--server=http://{}", self.client_address());
        command.args(["config", "apply", &server]).arg(file);
        command.env_clear().env("FED_CONFIG", "/dev/null").kill_on_drop(true);
        self.finish(command).await
    }

    async fn finish(&self, mut command: Command) -> Outcome {
        let said = command.stderr(Stdio::piped()).output().await?;
        if said.status.success() {
            return Ok(());
        }
        Err(Failure::failed(format!(
            "{}: {}",
            self.name,
            String::from_utf8_lossy(&said.stderr)
        )))
    }

    /// Starts the process and waits until it answers.
    pub(super) async fn start(&mut self) -> Outcome {
        if self.child.is_some() {
            return Err(Failure::usage(format!("{} is running", self.name)));
        }
        let log = std::fs::OpenOptions::new().create(true).append(true).open(self.log())?;
        self.child = Some(self.command(&["run"])?.stderr(log).spawn()?);
        self.ready(|_| true).await
    }

    /// Waits until the node answers and its status is as wanted.
    pub(super) async fn ready(&mut self, wanted: impl Fn(&pb::StatusReply) -> bool) -> Outcome {
        let deadline = Instant::now() + START_WITHIN;
        loop {
            if let Ok(client) = Client::connect(&self.client_address(), Connector::plain(), Bearer::default()).await
                && let Ok(status) = client.api.clone().status(pb::StatusRequest {}).await
                && wanted(status.get_ref())
            {
                return Ok(());
            }
            let ended = self.child.as_mut().and_then(|child| child.try_wait().ok().flatten());
            if ended.is_some() || Instant::now() > deadline {
                return Err(Failure::failed(format!(
                    "{} did not come up; its log is {}",
                    self.name,
                    self.log().display()
                )));
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    /// Where the phones of this node say they are.
    pub(super) fn contact(&self, device: &str) -> String {
        // Nothing listens there: simulated phones answer inside the simulated Asterisk.
        format!("sip:{device}@127.0.0.1:{}", self.client)
    }

    fn log(&self) -> PathBuf {
        self.dir.join("log")
    }

    /// `kill -9`
    pub(super) async fn kill(&mut self) -> Outcome {
        match self.child.take() {
            Some(mut child) => Ok(child.kill().await?),
            None => Err(Failure::usage(format!("{} is not running", self.name))),
        }
    }
}

/// What `asterisk-config` would install into the `extensions.conf` of such an Asterisk.
fn dialplan(agi: u16) -> Outcome<String> {
    let options = StanzaOptions {
        ari_user: "fed".to_owned(),
        ari_password: PASSWORD.to_owned(),
        http: std::net::SocketAddr::from((Ipv4Addr::LOCALHOST, 0)),
        http_prefix: String::new(),
        app: "fed".to_owned(),
        agi: format!("127.0.0.1:{agi}"),
        asking: Asking::default(),
        refresh_events: true,
    };
    let all = stanzas(&options, |_| ConfigFile::default()).map_err(Failure::failed)?;
    Ok(all
        .into_iter()
        .find(|stanza| stanza.file == "extensions.conf")
        .map_or_else(String::new, |stanza| stanza.text))
}

/// Free ports for one node. The listener on the port before them keeps other `dev` federations off them while the node is
/// down. They lie below the ports that the kernel gives to outgoing connections, and above those of the test harnesses.
fn reserve_ports() -> Outcome<(TcpListener, [u16; 5])> {
    let listen = |port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).ok();
    let is_free = |port: &u16| listen(*port).is_some() && UdpSocket::bind((Ipv4Addr::LOCALHOST, *port)).is_ok();
    let reserved = (31_000..32_760).step_by(6).find_map(|first| {
        let (reservation, ports) = (listen(first)?, [1, 2, 3, 4, 5].map(|offset| first + offset));
        ports.iter().all(is_free).then_some((reservation, ports))
    });
    reserved.ok_or_else(|| Failure::failed("no ports between 31000 and 32760 are free on loopback"))
}

#[cfg(test)]
mod tests {
    #[test]
    fn ports_stay_reserved_while_nothing_listens_on_them() {
        let [(_first, these), (_second, those)] = [(); 2].map(|()| super::reserve_ports().expect("free ports"));
        assert!(these.iter().all(|port| !those.contains(port)), "{these:?} {those:?}");
    }
}
