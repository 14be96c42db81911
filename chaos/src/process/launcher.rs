//! How every harness of this workspace configures, starts and operates a `fed-node`. Not a supported API.
//!
//! [`FedNode`](super::FedNode), fed-node's process tests and the lab each set the options of a [`Launcher`], and keep
//! the [`Process`] that they start from it.

use std::io::Write;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::time::{Duration, Instant};
use std::{fs, io, thread};

use super::child::{finish, remove_fed_variables};
use super::{Addresses, Process, ProcessError};

/// The commands of one node.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Launcher {
    /// The node's name.
    pub name: String,
    /// The `fed-node` to run.
    pub binary: PathBuf,
    /// Its data folder.
    pub data_dir: PathBuf,
    /// Where it listens.
    pub addresses: Addresses,
    /// Whether its federation has no certificates and roles.
    pub plaintext: bool,
    /// Whether the binary uses plaintext without being configured to, and has no flag for it.
    pub predates_tls: bool,
    /// Further configuration, as `--key=value`.
    pub defaults: Vec<String>,
    /// Flags that replace the launcher's own and the defaults with the same key.
    pub flags: Vec<String>,
    /// A wrapper of every command, for a namespace or a clock. It must `exec`, so that the process id is the node's.
    pub through: Vec<String>,
    /// A further wrapper of `run` only, for the service's account.
    pub service_through: Vec<String>,
    /// Further variables of [`Launcher::service`].
    pub environment: Vec<(String, String)>,
    /// The CA certificate of client commands, instead of the one in the data folder.
    pub ca: Option<PathBuf>,
    /// The token file of client commands, instead of the node's own.
    pub token: Option<PathBuf>,
    config_file: Option<PathBuf>,
}

impl Launcher {
    /// A node with TLS that is configured by flags.
    #[must_use]
    pub fn new(name: &str, binary: &Path, data_dir: PathBuf, addresses: Addresses) -> Self {
        Self {
            name: name.to_owned(),
            binary: binary.to_owned(),
            data_dir,
            addresses,
            plaintext: false,
            predates_tls: false,
            defaults: Vec::new(),
            flags: Vec::new(),
            through: Vec::new(),
            service_through: Vec::new(),
            environment: Vec::new(),
            ca: None,
            token: None,
            config_file: None,
        }
    }

    /// Writes the name, the data folder and the addresses to a file, which every later command reads. `more` is TOML
    /// with dotted keys. Such a node also inherits this process's `FED_` variables.
    ///
    /// # Errors
    /// If `more` is invalid, or the file cannot be written.
    pub fn write_config(&mut self, file: &Path, more: &str) -> io::Result<()> {
        let own = self.settings().map(|(key, value)| format!("{key} = {value:?}\n"));
        let table: toml::Table = (own.concat() + more).parse().map_err(io::Error::other)?;
        self.config_file = Some(file.to_owned());
        fs::write(file, table.to_string())
    }

    /// The configuration that is not in a file, as flags.
    #[must_use]
    pub fn config(&self) -> Vec<String> {
        let mut flags = self.defaults.clone();
        if self.config_file.is_none() {
            let flag = |(key, value): (&str, String)| format!("--{}={value}", key.replace(['.', '_'], "-"));
            flags.extend(self.settings().map(flag));
        }
        if self.needs_plaintext_flag() {
            flags.push("--security-plaintext=true".to_owned());
        }
        let has_same_key = |one: &str, other: &str| one.split('=').next() == other.split('=').next();
        flags.retain(|flag| !self.flags.iter().any(|other| has_same_key(flag, other)));
        flags.extend_from_slice(&self.flags);
        flags
    }

    /// A command that takes the node's configuration, such as `init` or `join`.
    #[must_use]
    pub fn local(&self, args: &[&str]) -> Command {
        let mut command = self.command(args.first() == Some(&"run"));
        command.args(args).args(self.config());
        command
    }

    /// `fed-node run`.
    #[must_use]
    pub fn service(&self) -> Command {
        let mut command = self.local(&["run"]);
        command.envs(self.environment.iter().cloned());
        command
    }

    /// A command to the node's client API.
    #[must_use]
    pub fn client(&self, args: &[&str]) -> Command {
        let mut server = self.addresses.client;
        if server.ip().is_unspecified() {
            server.set_ip(Ipv4Addr::LOCALHOST.into());
        }
        let scheme = if self.needs_plaintext_flag() { "http://" } else { "" };
        let mut command = self.command(false);
        if self.config_file.is_none() {
            command.env("FED_DATA_DIR", &self.data_dir);
        }
        command.envs(self.token.iter().map(|token| ("FED_TOKEN_FILE", token)));
        command.args(self.ca.iter().map(|ca| format!("--ca={}", ca.display())));
        command.arg(format!("--server={scheme}{server}")).args(args);
        command
    }

    /// The argument of `join` for one further node: this running node's address with plaintext, otherwise a token
    /// from `token join` with these flags.
    ///
    /// # Errors
    /// As [`Launcher::issue_token`].
    pub fn invitation(&self, flags: &[&str], timeout: Duration) -> Result<String, ProcessError> {
        if self.plaintext {
            return Ok(self.addresses.peer.to_string());
        }
        self.issue_token(&[&["join"], flags].concat(), timeout)
    }

    /// Repeats `fed-node token ARGS`, which fails while there is no leader, and returns the token.
    ///
    /// # Errors
    /// The last failure after `timeout`.
    pub fn issue_token(&self, args: &[&str], timeout: Duration) -> Result<String, ProcessError> {
        let what = format!("fed-node token {} of {}", args.join(" "), self.name);
        let token = retry(timeout, || finish(&what, self.client(&["token"]).args(args)))?;
        Ok(token.trim().to_owned())
    }

    /// Waits until `fed-node status` succeeds.
    ///
    /// # Errors
    /// At once if `process` exits, otherwise the last failure after `timeout`.
    pub fn wait_ready(&self, process: &mut Process, timeout: Duration) -> Result<(), ProcessError> {
        let what = format!("fed-node status of {}", self.name);
        retry(timeout, || match process.check() {
            Ok(()) => finish(&what, &mut self.client(&["status"])).map(|_| Ok(())),
            exited => Ok(exited),
        })?
    }

    fn needs_plaintext_flag(&self) -> bool {
        self.plaintext && !self.predates_tls
    }

    fn settings(&self) -> [(&'static str, String); 6] {
        [
            ("data_dir", self.data_dir.display().to_string()),
            ("node.name", self.name.clone()),
            ("peer.listen", self.addresses.peer.to_string()),
            ("client.listen", self.addresses.client.to_string()),
            ("redirect.listen", self.addresses.redirect.to_string()),
            ("agi.listen", self.addresses.agi.to_string()),
        ]
    }

    fn command(&self, is_service: bool) -> Command {
        let wrappers = (self.through.iter()).chain(self.service_through.iter().filter(|_| is_service));
        let words = Vec::from_iter(wrappers.map(Path::new).chain([self.binary.as_path()]));
        let mut command = Command::new(words[0]);
        command.args(&words[1..]);
        match &self.config_file {
            Some(file) => {
                command.arg("--config").arg(file);
                command
            }
            None => unconfigured(command),
        }
    }
}

/// Keeps a `fed-node` from reading this machine's configuration file and this process's `FED_` variables.
#[must_use]
pub fn unconfigured(mut command: Command) -> Command {
    remove_fed_variables(&mut command).env("FED_CONFIG", "/dev/null");
    command
}

/// Runs a command to its end with `input` on its stdin.
///
/// # Errors
/// If it cannot be started.
pub fn output_with(command: &mut Command, input: &[u8]) -> io::Result<Output> {
    let piped = command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = piped.stdin(Stdio::piped()).spawn()?;
    if let Some(mut stdin) = child.stdin.take() {
        // A command that exits without reading its input reports the reason itself.
        let _ = stdin.write_all(input);
    }
    child.wait_with_output()
}

/// Repeats `attempt` until it succeeds. The pause grows with its cost, so that polling leaves the CPU to the nodes.
///
/// # Errors
/// The last failure after `timeout`.
pub fn retry<T, E>(timeout: Duration, mut attempt: impl FnMut() -> Result<T, E>) -> Result<T, E> {
    let deadline = Instant::now() + timeout;
    loop {
        let began = Instant::now();
        match attempt() {
            Err(_) if Instant::now() < deadline => {}
            result => return result,
        }
        thread::sleep((3 * began.elapsed()).clamp(Duration::from_millis(5), Duration::from_millis(250)));
    }
}
