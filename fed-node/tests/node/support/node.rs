//! One node on loopback: the options of a [`Launcher`] that tests change, and assertions on its commands.

use std::fs::File;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};

use fed_chaos::process::launcher::Launcher;
use fed_chaos::process::{Addresses, Process};
use serde_json::Value;

use super::program::heard;
use super::{PATIENCE, Program, Said, Signal, Way, free_port, write_private};

/// A node: its folder, its ports, and its process while it runs.
pub(crate) struct Node {
    pub(crate) name: String,
    pub(crate) dir: PathBuf,
    pub(crate) peer: u16,
    pub(crate) client: u16,
    pub(crate) redirect: u16,
    pub(crate) agi: u16,
    pub(crate) metrics: u16,
    pub(crate) http: u16,
    /// Without certificates and roles, as all of its federation then.
    pub(crate) plaintext: bool,
    /// The certificate that its command line believes it by, when that is not in its data folder.
    pub(crate) ca: Option<PathBuf>,
    /// Further flags of `run`.
    pub(crate) flags: Vec<String>,
    /// Further variables of its environment while it serves.
    pub(crate) environment: Vec<(String, String)>,
    /// What it runs, and is asked with.
    pub(crate) program: Program,
    process: Option<Process>,
}

impl Node {
    /// A node without an Asterisk; nothing runs yet.
    pub(crate) fn new(root: &Path, name: &str) -> Self {
        let dir = root.join(name);
        std::fs::create_dir_all(&dir).unwrap();
        let flags = vec!["--asterisk-enabled=false".to_owned()];
        let [peer, client, redirect, agi, metrics] = [(); 5].map(|()| free_port());
        Self {
            name: name.to_owned(),
            dir,
            peer,
            client,
            redirect,
            agi,
            metrics,
            http: free_port(),
            plaintext: false,
            ca: None,
            flags,
            environment: Vec::new(),
            program: Program::default(),
            process: None,
        }
    }

    pub(crate) fn data_dir(&self) -> PathBuf {
        self.dir.join("data")
    }

    /// Where it has its state, a RocksDB.
    pub(crate) fn state_dir(&self) -> PathBuf {
        let states = std::fs::read_dir(self.data_dir().join("cluster/state")).unwrap();
        let mut states = states.map(|entry| entry.unwrap().path());
        states.find(|path| path.is_dir()).unwrap()
    }

    /// What lets one further node join over this one, which runs.
    pub(crate) fn invitation(&self) -> String {
        self.launcher(&self.program).invitation(&[], PATIENCE).unwrap()
    }

    pub(crate) fn peer_address(&self) -> String {
        format!("127.0.0.1:{}", self.peer)
    }

    /// How `program` runs or reaches this node, with its current options.
    fn launcher(&self, program: &Program) -> Launcher {
        let [peer, client, redirect, agi] =
            [self.peer, self.client, self.redirect, self.agi].map(|port| SocketAddr::from((Ipv4Addr::LOCALHOST, port)));
        let addresses = Addresses {
            peer,
            client,
            redirect,
            agi,
        };
        let mut launcher = Launcher::new(&self.name, &program.0, self.data_dir(), addresses);
        launcher.plaintext = self.plaintext;
        launcher.predates_tls = self.plaintext && !program.is_own();
        let listen = |server, port| format!("--{server}-listen=127.0.0.1:{port}");
        launcher.defaults.push(listen("metrics", self.metrics));
        launcher
            .defaults
            .extend(program.is_own().then(|| listen("http", self.http)));
        launcher.flags.clone_from(&self.flags);
        launcher.environment.clone_from(&self.environment);
        launcher.ca.clone_from(&self.ca);
        launcher
    }

    /// The configuration of this node, as flags.
    pub(crate) fn config(&self) -> Vec<String> {
        self.launcher(&self.program).config()
    }

    /// `fed-node COMMAND` with this node's configuration, to its end.
    pub(crate) fn setup(&self, command: &[&str]) -> Said {
        let mut setup = self.launcher(&self.program).local(command);
        Said::of(setup.stdin(Stdio::null()).output().unwrap())
    }

    /// The same with something on stdin.
    pub(crate) fn setup_hearing(&self, command: &[&str], stdin: &str) -> Said {
        heard(self.launcher(&self.program).local(command), stdin.as_bytes())
    }

    /// `fed-node run` in the background; returns once the client API answers.
    pub(crate) fn run(&mut self) {
        self.spawn();
        let launcher = self.launcher(&self.program);
        if let Err(error) = launcher.wait_ready(self.process.as_mut().unwrap(), PATIENCE) {
            panic!("{error:#}\n{}", self.log());
        }
    }

    /// Only stderr is kept, so a test of the log fails if the node logs to stdout.
    pub(crate) fn spawn(&mut self) {
        assert!(self.process.is_none());
        let log = File::options().create(true).append(true).open(self.dir.join("log"));
        let mut command = self.launcher(&self.program).service();
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log.unwrap());
        self.process = Some(Process::spawn(&self.name, &mut command).unwrap());
    }

    /// What the node wrote to stderr.
    pub(crate) fn log(&self) -> String {
        std::fs::read_to_string(self.dir.join("log")).unwrap_or_default()
    }

    /// How a program finds this node.
    pub(crate) fn way(&self, program: &Program) -> Way {
        let launcher = self.launcher(program);
        Way { launcher, token: None }
    }

    /// The certificate of its authority.
    pub(crate) fn authority(&self) -> PathBuf {
        self.data_dir().join("security/ca.crt")
    }

    /// Asks this node by the command line.
    pub(crate) fn asks(&self, args: &[&str]) -> Said {
        self.hears(args, "")
    }

    /// The same with something on stdin.
    pub(crate) fn hears(&self, args: &[&str], stdin: impl AsRef<[u8]>) -> Said {
        heard(self.launcher(&self.program).client(args), stdin.as_ref())
    }

    /// Asks this node with the token in a file instead of its own.
    pub(crate) fn asks_as(&self, token: &Path, args: &[&str]) -> Said {
        let file = format!("--token-file={}", token.display());
        self.asks(&[&[file.as_str()], args].concat())
    }

    /// The same, and says something to it.
    pub(crate) fn hears_as(&self, token: &Path, args: &[&str], stdin: impl AsRef<[u8]>) -> Said {
        let file = format!("--token-file={}", token.display());
        self.hears(&[&[file.as_str()], args].concat(), stdin)
    }

    /// The node's own token.
    pub(crate) fn local_token(&self) -> String {
        let file = self.data_dir().join("security/local-token");
        std::fs::read_to_string(file).unwrap().trim().to_owned()
    }

    /// A new token with these further arguments, in a file that only its owner may read.
    pub(crate) fn token(&self, name: &str, args: &[&str]) -> PathBuf {
        let said = self.asks(&[&["token", "create", "--name", name], args].concat()).ok();
        let file = self.dir.join(format!("token-{name}"));
        write_private(&file, &said.out);
        file
    }

    /// The same as JSON.
    pub(crate) fn json(&self, args: &[&str]) -> Value {
        self.asks(&[&["-o", "json"], args].concat()).ok().json()
    }

    /// The same, when the command did what it was asked.
    pub(crate) fn json_if_ok(&self, args: &[&str]) -> Option<Value> {
        let said = self.asks(&[&["-o", "json"], args].concat());
        (said.code == 0).then(|| said.json())
    }

    /// The same of a command that ends with this exit code.
    pub(crate) fn json_with_code(&self, args: &[&str], code: i32) -> Value {
        let said = self.asks(&[&["-o", "json"], args].concat());
        assert_eq!(said.code, code, "{said:?}");
        said.json()
    }

    pub(crate) fn add_user(&self, id: &str, number: &str) -> Said {
        self.hears(
            &["user", "add", id, "--number", number, "--password-stdin"],
            format!("secret-of-{id}\n"),
        )
    }

    /// Whether its process was started, and not ended by the test.
    pub(crate) fn serves(&self) -> bool {
        self.process.is_some()
    }

    pub(crate) fn pid(&self) -> u32 {
        self.process.as_ref().unwrap().pid()
    }

    /// Sends SIGKILL and waits for the end.
    pub(crate) fn kill(&mut self) {
        self.process = None;
    }

    /// Sends SIGTERM; how long the end took, and the exit code.
    pub(crate) fn terminate(&mut self) -> (Duration, i32) {
        let started = Instant::now();
        self.process.as_ref().unwrap().signal(Signal::TERM).unwrap();
        let code = self.ends();
        (started.elapsed(), code)
    }

    /// Waits for the process to end by itself.
    pub(crate) fn ends(&mut self) -> i32 {
        let status = self.process.take().unwrap().wait(PATIENCE).unwrap();
        status.code().unwrap_or(-1)
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.kill();
        if std::thread::panicking() {
            eprintln!("---- log of {} ----\n{}", self.name, self.log());
        }
    }
}
