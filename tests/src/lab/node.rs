//! One fed-node process, driven as an administrator would: a TOML file, `init` or `join`, `asterisk-config --write`, `run`, and
//! the command line. As with the package, root runs the commands, and the service runs as its own account.

use std::fs;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use fed_chaos::process::Addresses;
use fed_chaos::process::launcher::{Launcher, output_with};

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
    launcher: Launcher,
    config: PathBuf,
    log: PathBuf,
    namespace: Namespace,
    /// Flags of every start.
    flags: Vec<String>,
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
        let data = home.join("data");
        for folder in [&data, &home.join("data-realtime")] {
            Account::FED_NODE.create_folder(folder)?;
        }
        // Plaintext stays on a loopback.
        let (any, localhost) = (IpAddr::from(Ipv4Addr::UNSPECIFIED), IpAddr::from(Ipv4Addr::LOCALHOST));
        let at = |ip, port| SocketAddr::new(ip, port + shift);
        let addresses = Addresses {
            peer: at(host.clear.unwrap_or(any), PEER_PORT),
            client: at(host.clear.unwrap_or(any), CLIENT_PORT),
            redirect: at(host.clear.map_or(any, |_| localhost), REDIRECT_PORT),
            agi: at(localhost, AGI_PORT),
        };
        let program = host.folder.join(PROGRAMS).join(name).join("fed-node");
        let mut launcher = Launcher::new(name, &program, data, addresses);
        launcher.plaintext = host.clear.is_some();
        launcher.through = host.namespace.through();
        launcher.service_through = Account::FED_NODE.as_service(host.asterisk.account());
        let (ip, sip, asterisk_etc) = (host.clear.unwrap_or(host.ip), &host.advertised, host.asterisk.etc());
        // Servers that are reached by name need the host's own /etc/hosts.
        if sip.parse::<SocketAddr>().is_err() {
            let hosts = host.asterisk.hosts_file();
            let mount = r#"mount --bind "$0" /etc/hosts && exec "$@""#;
            let words = ["unshare", "--mount", "sh", "-c", mount, &hosts.to_string_lossy()].map(str::to_owned);
            launcher.through.extend(words);
        }
        let (peer, client) = (addresses.peer.port(), addresses.client.port());
        let level = std::env::var("FED_LAB_LOG").unwrap_or_else(|_| "info".to_owned());
        // Every address may query the redirect server, including those that flood it.
        let more = format!(
            "peer.advertise = '{ip}:{peer}'\nclient.advertise = '{ip}:{client}'\nsip.advertise = '{sip}'\n\
             redirect.allow = '0.0.0.0/0,::/0'\nmetrics.open = true\n\
             asterisk.config_dir = {asterisk_etc:?}\nlog.level = {level:?}\n"
        );
        launcher.write_config(&config, &more)?;
        Account::FED_NODE.allow_reading(&config)?;
        let mut node = Self {
            launcher,
            config,
            log: home.with_extension("log"),
            namespace: host.namespace.clone(),
            flags: Vec::new(),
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
        let binary = &self.launcher.binary;
        fs::create_dir_all(binary.parent().context("no folder")?)?;
        if binary.exists() {
            fs::remove_file(binary)?;
        }
        fs::hard_link(program.canonicalize()?, binary)
            .or_else(|_| fs::copy(program, binary).map(drop))
            .with_context(|| format!("installing {}", program.display()))
    }

    /// Adds flags to every later start.
    pub fn add_flags(&mut self, flags: &[&str]) {
        self.flags.extend(flags.iter().map(|flag| (*flag).to_owned()));
    }

    /// Preloads a library at every later start.
    pub fn preload(&mut self, library: &Path) {
        let variable = ("LD_PRELOAD".to_owned(), library.display().to_string());
        self.launcher.environment.push(variable);
    }

    /// The port of its client API.
    pub fn client_port(&self) -> u16 {
        self.launcher.addresses.client.port()
    }

    /// Its data folder.
    pub fn data_dir(&self) -> &Path {
        &self.launcher.data_dir
    }

    /// Starts `fed-node run`; [`FedNode::wait_ready`] waits until it answers.
    ///
    /// # Errors
    /// When it runs already or cannot be started.
    pub fn start(&mut self) -> Result<()> {
        if self.is_running() {
            bail!("{} runs already", self.title());
        }
        self.start_with(&[])
    }

    /// Waits until `fed-node status` answers.
    ///
    /// # Errors
    /// When the process ends or does not answer in time.
    pub fn wait_ready(&mut self, patience: Duration) -> Result<()> {
        let what = format!("{} is not ready: see {}", self.title(), self.log.display());
        let daemon = self.process.as_mut().with_context(|| what.clone())?;
        self.launcher.wait_ready(&mut daemon.process, patience).context(what)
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
        Ok(self.launcher.invitation(&[], Duration::ZERO)?)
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
        let output = output_with(&mut self.command(args), input.as_bytes()).context("fed-node")?;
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
        let title = self.title();
        self.process.as_mut().with_context(|| format!("{title} does not run"))
    }

    /// `kill -9`.
    ///
    /// # Errors
    /// When it does not run.
    pub fn kill(&mut self) -> Result<()> {
        self.process()?;
        self.process = None;
        Ok(())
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
        let mut command = self.launcher.service();
        command.args(&self.flags).args(flags);
        self.process = Some(Daemon::start(&self.title(), &mut command, &self.log)?);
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
            self.launcher.binary.display(),
            self.config.display()
        )
    }

    fn title(&self) -> String {
        format!("the fed-node of {}", self.launcher.name)
    }

    fn command(&self, args: &[&str]) -> Command {
        match args {
            ["run" | "init" | "join" | "asterisk-config", ..] => self.launcher.local(args),
            _ => self.launcher.client(args),
        }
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
