//! One fed-node process, driven as an administrator would: a TOML file, `init` or `join`, `asterisk-config --write`, `run`, and
//! the command line. As with the package, root runs the commands, and the service runs as its own account.

use std::fs;
use std::io::Write as _;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail};

use super::command::{Following, capture, finish};
use super::daemon::Daemon;
use super::namespace::Namespace;
use super::{Account, Host};

pub(super) const PEER_PORT: u16 = 7401;
const CLIENT_PORT: u16 = 7400;
const AGI_PORT: u16 = 303;
/// The redirect server's port.
pub(super) const REDIRECT_PORT: u16 = 302;

/// The folder of a host in which its programs are installed.
pub(super) const PROGRAMS: &str = "bin";

/// A fed-node beside the Asterisk of its host.
#[derive(Debug)]
pub struct FedNode {
    name: String,
    binary: PathBuf,
    config: PathBuf,
    data: PathBuf,
    log: PathBuf,
    namespace: Namespace,
    /// Its `/etc/hosts`, if servers are reached by name.
    hosts_file: Option<PathBuf>,
    client: u16,
    /// Where it speaks clear text, if it does.
    clear: Option<IpAddr>,
    asterisk: Account,
    /// Flags and variables of every start.
    flags: Vec<String>,
    environment: Vec<(String, PathBuf)>,
    /// The length of its log when the current case began.
    skipped: usize,
    process: Option<Daemon>,
}

impl FedNode {
    /// Writes its configuration; starts nothing. `shift` is added to every port it listens on: one host may have a second one.
    pub(super) fn prepare(name: &str, host: &Host, shift: u16) -> Result<Self> {
        let home = host.folder.join(if shift == 0 {
            "fed-node".to_owned()
        } else {
            format!("fed-node-{name}")
        });
        fs::create_dir_all(&home)?;
        let config = home.join("fed-node.toml");
        let [peer, client, redirect, agi] = [PEER_PORT, CLIENT_PORT, REDIRECT_PORT, AGI_PORT].map(|port| port + shift);
        let data = home.join("data");
        for folder in [&data, &home.join("data-realtime")] {
            Account::FED_NODE.create_folder(folder)?;
        }
        let (sip, asterisk_etc) = (&host.advertised, host.asterisk.etc());
        // Clear text stays on a loopback.
        let ip = host.clear.unwrap_or(host.ip);
        let listen = host.clear.unwrap_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED));
        let asked = host.clear.map_or(listen, |_| IpAddr::V4(Ipv4Addr::LOCALHOST));
        let level = std::env::var("FED_LAB_LOG").unwrap_or_else(|_| "info".to_owned());
        // Everybody in the lab may ask where somebody is, also those who flood the server with it.
        fs::write(
            &config,
            format!(
                "data_dir = {data:?}\n\n[node]\nname = \"{name}\"\n\n\
                 [peer]\nlisten = \"{listen}:{peer}\"\nadvertise = \"{ip}:{peer}\"\n\n\
                 [client]\nlisten = \"{listen}:{client}\"\nadvertise = \"{ip}:{client}\"\n\n\
                 [sip]\nadvertise = \"{sip}\"\n\n\
                 [redirect]\nlisten = \"{asked}:{redirect}\"\nallow = \"0.0.0.0/0,::/0\"\n\n\
                 [agi]\nlisten = \"127.0.0.1:{agi}\"\n\n\
                 [metrics]\nopen = true\n\n\
                 [asterisk]\nconfig_dir = {asterisk_etc:?}\n\n\
                 [log]\nlevel = {level:?}\n"
            ),
        )?;
        Account::FED_NODE.allow_reading(&config)?;
        let mut node = Self {
            name: name.to_owned(),
            binary: host.folder.join(PROGRAMS).join(name).join("fed-node"),
            config,
            data,
            log: home.with_extension("log"),
            namespace: host.namespace.clone(),
            hosts_file: sip.parse::<SocketAddr>().is_err().then(|| host.asterisk.hosts_file()),
            client,
            clear: host.clear,
            asterisk: host.asterisk.account(),
            flags: Vec::new(),
            environment: Vec::new(),
            skipped: 0,
            process: None,
        };
        node.set_program(&binary()?).map(|()| node)
    }

    /// Installs the program for later commands and starts, as a package upgrade does. The service's account may not
    /// be able to enter the folder in which it was built.
    ///
    /// # Errors
    /// If it can be neither linked nor copied.
    pub fn set_program(&mut self, program: &Path) -> Result<()> {
        fs::create_dir_all(self.binary.parent().context("no folder")?)?;
        if self.binary.exists() {
            fs::remove_file(&self.binary)?;
        }
        fs::hard_link(program.canonicalize()?, &self.binary)
            .or_else(|_| fs::copy(program, &self.binary).map(drop))
            .with_context(|| format!("installing {}", program.display()))
    }

    /// Adds flags to every later start.
    pub fn add_flags(&mut self, flags: &[&str]) {
        self.flags.extend(flags.iter().map(|flag| (*flag).to_owned()));
    }

    /// Preloads a library at every later start.
    pub fn preload(&mut self, library: &Path) {
        self.environment.push(("LD_PRELOAD".to_owned(), library.to_owned()));
    }

    /// The port of its client API.
    pub fn client_port(&self) -> u16 {
        self.client
    }

    /// Its data folder.
    pub fn data_dir(&self) -> &Path {
        &self.data
    }

    /// Starts `fed-node run`; [`FedNode::wait_ready`] waits until it answers.
    ///
    /// # Errors
    /// When it runs already or cannot be started.
    pub fn start(&mut self) -> Result<()> {
        if self.is_running() {
            bail!("the fed-node of {} runs already", self.name);
        }
        self.start_with(&[])
    }

    /// Waits until `fed-node status` answers.
    ///
    /// # Errors
    /// When the process ends or does not answer in time.
    pub fn wait_ready(&mut self, patience: Duration) -> Result<()> {
        // The outer result ends the wait at once if the process has exited.
        crate::eventually(patience, || match self.process().and_then(Daemon::check) {
            Ok(()) => self.run(&["status"]).map(|_| Ok(())),
            ended => Ok(ended),
        })
        .with_context(|| format!("the fed-node of {} is not ready", self.name))?
    }

    /// Runs one command of the command line against this node and gives what it printed.
    ///
    /// # Errors
    /// When the command fails; the text holds what it said.
    pub fn run(&self, args: &[&str]) -> Result<String> {
        finish(&mut self.command(args))
    }

    /// What lets one further node in, over this one: a join token, or with clear text its address.
    ///
    /// # Errors
    /// When it gives out none.
    pub fn invitation(&self) -> Result<String> {
        if let Some(ip) = self.clear {
            return Ok(format!("{ip}:{PEER_PORT}"));
        }
        Ok(self.run(&["token", "join"])?.trim().to_owned())
    }

    /// As [`FedNode::run`], with the command's own exit code and texts, whatever they are.
    ///
    /// # Errors
    /// When it cannot be started.
    pub fn try_run(&self, args: &[&str]) -> Result<Output> {
        capture(&mut self.command(args))
    }

    /// As [`FedNode::run`], with `-o json`.
    ///
    /// # Errors
    /// When the command fails or prints no JSON.
    pub fn json(&self, args: &[&str]) -> Result<serde_json::Value> {
        let mut all = args.to_vec();
        all.extend(["-o", "json"]);
        let text = self.run(&all)?;
        serde_json::from_str(&text).with_context(|| format!("{args:?} printed no JSON: {text}"))
    }

    /// As [`FedNode::run`], with a line on its standard input: a password.
    ///
    /// # Errors
    /// When the command fails; the text holds what it said.
    pub fn run_with_input(&self, args: &[&str], input: &str) -> Result<String> {
        let mut child = self
            .command(args)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .context("fed-node")?;
        child
            .stdin
            .take()
            .context("no standard input")?
            .write_all(input.as_bytes())?;
        let output = child.wait_with_output()?;
        if !output.status.success() {
            bail!("fed-node {args:?}: {}", String::from_utf8_lossy(&output.stderr).trim());
        }
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    /// The process, while it runs.
    ///
    /// # Errors
    /// When it does not.
    pub fn process(&mut self) -> Result<&mut Daemon> {
        self.process
            .as_mut()
            .with_context(|| format!("the fed-node of {} does not run", self.name))
    }

    /// `kill -9`.
    ///
    /// # Errors
    /// When it does not run.
    pub fn kill(&mut self) -> Result<()> {
        self.process
            .take()
            .with_context(|| format!("the fed-node of {} does not run", self.name))?
            .kill()
    }

    /// Whether its process is there.
    pub fn is_running(&mut self) -> bool {
        self.process.as_mut().is_some_and(|p| p.check().is_ok())
    }

    /// Starts it with more flags, `--asterisk-password` say.
    ///
    /// # Errors
    /// As [`FedNode::start`].
    pub fn start_with(&mut self, flags: &[&str]) -> Result<()> {
        let mut command = self.command(&["run"]);
        command.args(&self.flags).args(flags).envs(self.environment.clone());
        self.process = Some(Daemon::start(
            &format!("the fed-node of {}", self.name),
            &mut command,
            &self.log,
        )?);
        Ok(())
    }

    /// Its log since the current case began, across restarts.
    ///
    /// # Errors
    /// When its log cannot be read.
    pub fn said(&self) -> Result<String> {
        Ok(String::from_utf8_lossy(&fs::read(&self.log)?[self.skipped..]).into_owned())
    }

    pub(super) fn skip_log(&mut self) {
        self.skipped = fs::metadata(&self.log).map_or(0, |file| file.len() as usize);
    }

    /// Whether it was started and not killed since.
    pub fn was_started(&self) -> bool {
        self.process.is_some()
    }

    /// The lines of a command that goes on, such as `watch -o json`, each with the moment at which it was there.
    ///
    /// # Errors
    /// When it cannot be started.
    pub fn follow(&self, args: &[&str]) -> Result<Following> {
        Following::start(&mut self.command(args))
    }

    /// How a person runs a command against this node, for a terminal on this machine.
    pub fn shell(&self) -> String {
        format!(
            "ip netns exec {} {} --config {}",
            self.namespace.name(),
            self.binary.display(),
            self.config.display()
        )
    }

    fn command(&self, args: &[&str]) -> Command {
        let mut words = Vec::new();
        if let Some(hosts) = &self.hosts_file {
            let mount = r#"mount --bind "$0" /etc/hosts && exec "$@""#;
            words.extend(["unshare", "--mount", "sh", "-c", mount, &hosts.to_string_lossy()].map(str::to_owned));
        }
        if args.first() == Some(&"run") {
            words.extend(Account::FED_NODE.as_service(self.asterisk));
        }
        words.push(self.binary.to_string_lossy().into_owned());
        let mut command = self.namespace.command(&words[0]);
        command.args(&words[1..]);
        command.arg("--config").arg(&self.config);
        let own = matches!(args.first(), Some(&"run" | &"init" | &"join" | &"asterisk-config"));
        if !own {
            let server = match self.clear {
                None => format!("127.0.0.1:{}", self.client),
                Some(ip) => format!("http://{ip}:{}", self.client),
            };
            command.args(["--server", &server]);
        }
        command.args(args);
        if own && self.clear.is_some() {
            command.arg("--security-plaintext=true");
        }
        command
    }
}

/// The fed-node of this program's build profile, or the one `FED_NODE_BINARY` names.
///
/// # Errors
/// When neither exists.
pub fn binary() -> Result<PathBuf> {
    if let Some(path) = std::env::var_os("FED_NODE_BINARY") {
        return Ok(path.into());
    }
    let me = std::env::current_exe()?;
    me.ancestors()
        .skip(1)
        .map(|folder| folder.join("fed-node"))
        .find(|path| path.is_file())
        .with_context(|| format!("no fed-node beside {}: cargo build -p fed-node", me.display()))
}
