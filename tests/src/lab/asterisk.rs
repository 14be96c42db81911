//! One real Asterisk: its configuration as a customer would have it, its folders, its process.
//!
//! Every instance runs from a shared root folder in a mount namespace of its own, where `/etc/asterisk`, `/var/lib/asterisk` and the
//! other places it writes to are its own folders: inside it looks like a server installed from Debian's package, and nothing is
//! ever written into the shared one.

use std::fs;
use std::io::{Read, Write};
use std::net::IpAddr;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};

use super::command;
use super::customer;
use super::daemon::Daemon;
use super::http;
use super::namespace::Namespace;
use super::roots::Version;
use super::{Account, Setup, drivers};
use crate::phone::prompt;

/// The stock prompts, relative to the root folder: of Debian's package, and of `make install`.
const PROMPTS: [&str; 2] = [
    "usr/share/asterisk/sounds/en_US_f_Allison",
    "var/lib/asterisk/sounds/en",
];

/// Folders of one instance, under its host's folder.
#[derive(Debug)]
pub struct Asterisk {
    version: Version,
    root: PathBuf,
    home: PathBuf,
    log: PathBuf,
    namespace: Namespace,
    name: String,
    account: Account,
    /// The length of its log when the current case began.
    skipped: usize,
    process: Option<Daemon>,
}

/// Where an instance is and what it should know of its neighbours.
pub(super) struct Place<'a> {
    pub(super) name: &'a str,
    pub(super) number: u8,
    pub(super) hosts: u8,
    pub(super) namespace: &'a Namespace,
    pub(super) ip: IpAddr,
    pub(super) folder: &'a Path,
    pub(super) setup: Setup,
}

impl Asterisk {
    /// Lays out the folders and a customer's configuration; starts nothing.
    pub(super) fn prepare(place: &Place<'_>) -> Result<Self> {
        let version = place.setup.version;
        let root = version.root()?;
        let account = Account::asterisk(&root)?;
        let home = place.folder.join("asterisk");
        for folder in ["lib", "spool", "run", "log", "cache"] {
            fs::create_dir_all(home.join(folder))?;
        }
        // The package's own configuration first: what stands in it on a real server stands in it here.
        command::run(
            "cp",
            &["-a", &path(&root.join("etc/asterisk")), &path(&home.join("etc"))],
        )?;
        command::run(
            "cp",
            &[
                "-a",
                &format!("{}/.", path(&root.join("var/lib/asterisk"))),
                &path(&home.join("lib")),
            ],
        )?;
        customer::write(&home.join("etc"), place)?;
        if let Some(list) = place.setup.drivers {
            drivers::configure(&home.join("etc"), &root, list)?;
        }
        account.give(&home)?;
        // Without an address of its own name Asterisk asks the DNS for it with every SDP it writes.
        let names: String = (1..=place.hosts)
            .map(|number| format!("10.77.0.{} {}\n", 10 + number, customer::host_name(number)))
            .collect();
        fs::write(
            home.join("hosts"),
            format!(
                "127.0.0.1 localhost\n::1 localhost\n{} {}\n{names}",
                place.ip, place.name
            ),
        )?;
        let this = Self {
            version,
            root,
            home,
            log: place.folder.join("asterisk.log"),
            namespace: place.namespace.clone(),
            name: place.name.to_owned(),
            account,
            skipped: 0,
            process: None,
        };
        if place.setup.labelled_prompts {
            this.label_prompts()?;
        }
        Ok(this)
    }

    fn prompts(&self) -> Result<String> {
        let found = PROMPTS
            .iter()
            .map(|folder| self.root.join(folder))
            .find(|folder| folder.is_dir());
        let found = found.with_context(|| format!("{} has no prompts in {PROMPTS:?}", self.root.display()))?;
        Ok(path(&found))
    }

    /// Replaces each stock prompt with a labelled one and logs each dialplan step to `log/steps`.
    fn label_prompts(&self) -> Result<()> {
        let stock = self.prompts()?;
        let files = command::run("find", &[&stock, "-type", "f", "-printf", "%P\\n"])?;
        for name in files.lines().filter_map(|file| file.strip_suffix(".gsm")) {
            let file = self.home.join(format!("prompts/{name}.ulaw"));
            fs::create_dir_all(file.parent().context("a prompt has a folder")?)?;
            fs::write(file, prompt::labelled(name))?;
        }
        let logger = self.etc().join("logger.conf");
        let text = fs::read_to_string(&logger)? + "steps => notice,warning,error,verbose(3)\n";
        Ok(fs::write(logger, text)?)
    }

    /// Starts it; [`Asterisk::wait_ready`] waits until it works.
    ///
    /// # Errors
    /// When it runs already or cannot be started.
    pub fn start(&mut self) -> Result<()> {
        if self.is_running() {
            bail!("the Asterisk of {} runs already", self.name);
        }
        let (root, home) = (path(&self.root), path(&self.home));
        let (realtime, prompts) = (path(&self.realtime_folder()), self.prompts()?);
        let script = format!(
            "set -e\n\
             echo {name} >/proc/sys/kernel/hostname\n\
             mount --bind {home}/hosts {root}/etc/hosts\n\
             mount --bind {home}/etc {root}/etc/asterisk\n\
             mount --bind {home}/lib {root}/var/lib/asterisk\n\
             mount --bind {home}/spool {root}/var/spool/asterisk\n\
             mount --bind {home}/log {root}/var/log/asterisk\n\
             mount --bind {home}/cache {root}/tmp\n\
             mount --bind -o X-mount.mkdir {home}/log {root}{home}/log\n\
             [ ! -d {root}/var/cache/asterisk ] || mount --bind {home}/cache {root}/var/cache/asterisk\n\
             [ ! -d {home}/prompts ] || mount --bind {home}/prompts {prompts}\n\
             [ ! -d {realtime} ] || mount --bind -o X-mount.mkdir {realtime} {root}{realtime}\n\
             mount -t tmpfs tmpfs {root}/run\n\
             mkdir -p {root}/run/asterisk\n\
             mount --bind {home}/run {root}/run/asterisk\n\
             mount -t proc proc {root}/proc\n\
             mount --rbind /dev {root}/dev\n\
             exec chroot {root} /usr/sbin/asterisk -f -n -U asterisk -C /etc/asterisk/asterisk.conf\n",
            name = self.name
        );
        let mut command = self.namespace.command("unshare");
        command.args([
            "--mount",
            "--uts",
            "--propagation",
            "private",
            "--",
            "sh",
            "-c",
            &script,
        ]);
        self.process = Some(Daemon::start(
            &format!("the Asterisk of {}", self.name),
            &mut command,
            &self.log,
        )?);
        Ok(())
    }

    /// Waits until it has booted.
    ///
    /// # Errors
    /// When it ends or is not ready in time; the text holds the end of its log.
    pub fn wait_ready(&mut self, patience: Duration) -> Result<()> {
        let deadline = Instant::now() + patience;
        loop {
            self.process.as_mut().context("it was not started")?.check()?;
            if self
                .cli("core waitfullybooted")
                .is_ok_and(|text| text.contains("fully booted"))
            {
                return Ok(());
            }
            if Instant::now() > deadline {
                bail!(
                    "the Asterisk of {} was not ready within {patience:?}; its log is {}",
                    self.name,
                    self.log.display()
                );
            }
            thread::sleep(Duration::from_millis(50));
        }
    }

    /// Runs a command of Asterisk's console.
    ///
    /// # Errors
    /// When Asterisk does not run or does not answer.
    pub fn cli(&self, line: &str) -> Result<String> {
        let process = self
            .process
            .as_ref()
            .with_context(|| format!("the Asterisk of {} does not run", self.name))?;
        let socket = format!("/proc/{}/root/run/asterisk/asterisk.ctl", process.pid());
        console(&socket, line).with_context(|| format!("`{line}` at the Asterisk of {}", self.name))
    }

    /// How a person opens its console.
    ///
    /// # Errors
    /// When it does not run.
    pub fn shell(&self) -> Result<String> {
        let pid = self.process.as_ref().context("it does not run")?.pid();
        Ok(format!(
            "nsenter -t {pid} -m -n -- chroot {} asterisk -r",
            self.root.display()
        ))
    }

    /// GET of an ARI path (`/ari/..` without the `/ari`): status and body.
    ///
    /// # Errors
    /// When the HTTP server does not answer.
    pub fn ari(&self, method: &str, path: &str) -> Result<(u16, String)> {
        self.ari_with_body(method, path, "")
    }

    /// As [`Asterisk::ari`], with a JSON body.
    ///
    /// # Errors
    /// When the HTTP server does not answer.
    pub fn ari_with_body(&self, method: &str, path: &str, body: &str) -> Result<(u16, String)> {
        let (user, password) = self.ari_credentials()?;
        http::request_with_body(
            &self.namespace,
            8088,
            method,
            &format!("/ari{path}"),
            Some((&user, &password)),
            body,
        )
    }

    /// The status with which ARI answers this user.
    ///
    /// # Errors
    /// When the HTTP server does not answer.
    pub fn ari_status_as(&self, user: &str, password: &str) -> Result<u16> {
        let login = Some((user, password));
        Ok(http::request_with_body(&self.namespace, 8088, "GET", "/ari/asterisk/info", login, "")?.0)
    }

    /// The names of the loaded endpoints. `pjsip show endpoints` would crash Asterisk if one is deleted meanwhile.
    ///
    /// # Errors
    /// When the HTTP server does not answer.
    pub fn endpoints(&self) -> Result<Vec<String>> {
        let endpoints: Vec<serde_json::Value> = serde_json::from_str(&self.ari("GET", "/endpoints")?.1)?;
        let pjsip = endpoints.iter().filter(|endpoint| endpoint["technology"] == "PJSIP");
        Ok(pjsip
            .filter_map(|endpoint| Some(endpoint["resource"].as_str()?.to_owned()))
            .collect())
    }

    /// A line of `core show channels concise` for each channel of a call.
    ///
    /// # Errors
    /// When the console does not answer.
    pub fn channels(&self) -> Result<Vec<String>> {
        let listing = self.cli("core show channels concise")?;
        // Asterisk handles all text messages on one channel, which it never hangs up.
        let is_call = |line: &&str| line.contains('!') && !line.starts_with("Message/ast_msg_queue!");
        let is_surrogate = |line: &String| line.starts_with("Surrogate/");
        let (surrogates, calls): (Vec<_>, Vec<_>) =
            (listing.lines().filter(is_call).map(str::to_owned)).partition(is_surrogate);
        if surrogates.is_empty() || !calls.is_empty() {
            return Ok(calls);
        }
        // Asterisk can leak a surrogate after its dialplan has ended (docs/internals/asterisk-behaviour.md).
        let counts = self.cli("core show calls")?;
        let has_ended = counts.lines().any(|line| line.trim() == "0 active calls");
        Ok(if has_ended { calls } else { surrogates })
    }

    /// The contacts registered here, as `device contact-uri`, from the registrar's own table.
    ///
    /// # Errors
    /// When the console does not answer.
    pub fn contacts(&self) -> Result<Vec<(String, String)>> {
        // Lines like `  Contact:  alice/sip:alice@10.77.0.50:4001;x-ast-orig..  <hash> NonQual  nan`.
        let text = self.cli("database show registrar")?;
        Ok(text.lines().filter_map(registered).collect())
    }

    /// The process, while it runs.
    ///
    /// # Errors
    /// When it does not.
    pub fn process(&mut self) -> Result<&mut Daemon> {
        self.process.as_mut().context("it does not run")
    }

    /// `kill -9`.
    ///
    /// # Errors
    /// When it does not run.
    pub fn kill(&mut self) -> Result<()> {
        self.process
            .take()
            .with_context(|| format!("the Asterisk of {} does not run", self.name))?
            .kill()
    }

    /// The id of its latest process, unless that was killed.
    pub fn pid(&self) -> Option<u32> {
        self.process.as_ref().map(Daemon::pid)
    }

    /// Whether its process is there.
    pub fn is_running(&mut self) -> bool {
        self.process.as_mut().is_some_and(|p| p.check().is_ok())
    }

    /// How many lines of its own log have these words, since the current case began.
    ///
    /// # Errors
    /// When the log cannot be read.
    pub fn log_lines(&self, words: &str) -> Result<usize> {
        let log = self.messages()?;
        let log = String::from_utf8_lossy(&log[self.skipped..]);
        Ok(log.lines().filter(|line| line.contains(words)).count())
    }

    pub(super) fn skip_log(&mut self) {
        self.skipped = self.messages().map_or(0, |log| log.len());
    }

    fn messages(&self) -> Result<Vec<u8>> {
        let file = self.home.join("log/messages");
        fs::read(&file).with_context(|| file.display().to_string())
    }

    /// The account that it runs as.
    pub fn account(&self) -> Account {
        self.account
    }

    /// Its version.
    pub fn version(&self) -> Version {
        self.version
    }

    /// Its `/etc/hosts`.
    pub(super) fn hosts_file(&self) -> PathBuf {
        self.home.join("hosts")
    }

    /// The folder of its realtime database, which it sees at the same path as fed-node does.
    pub fn realtime_folder(&self) -> PathBuf {
        self.home.with_file_name("fed-node").join("data-realtime")
    }

    /// Its `/var/spool/asterisk`.
    pub fn spool(&self) -> PathBuf {
        self.home.join("spool")
    }

    /// Its `/etc/asterisk`.
    pub fn etc(&self) -> PathBuf {
        self.home.join("etc")
    }

    /// User and password of the ARI user that `asterisk-config` installed, read from `ari.conf` as Asterisk reads it.
    ///
    /// # Errors
    /// When there is none.
    pub fn ari_credentials(&self) -> Result<(String, String)> {
        let mut section = String::new();
        for file in files_in(&self.etc(), "ari") {
            for line in fs::read_to_string(file)?.lines().map(str::trim) {
                if let Some(name) = line.strip_prefix('[') {
                    section = name.split(']').next().unwrap_or_default().to_owned();
                } else if let Some((key, value)) = line.split_once('=')
                    && key.trim() == "password"
                    && !["general", "dormant"].contains(&section.as_str())
                {
                    return Ok((section, value.trim().trim_start_matches('>').trim().to_owned()));
                }
            }
        }
        bail!("no ARI user in {}", self.etc().display())
    }
}

/// Does what `asterisk -rx` does, without the cost of starting Asterisk's program.
fn console(socket: &str, line: &str) -> Result<String> {
    let mut stream = UnixStream::connect(socket)?;
    stream.set_read_timeout(Some(Duration::from_secs(60)))?;
    stream.write_all(format!("cli quit after {line}\0").as_bytes())?;
    let mut reply = Vec::new();
    stream.read_to_end(&mut reply)?;
    let reply = String::from_utf8_lossy(&reply);
    let (_greeting, output) = reply.split_once('\n').context("the console sent no greeting")?;
    Ok(output.to_owned())
}

/// Files of Asterisk's configuration with that word in their name; copies of what was there before are none.
fn files_in(folder: &Path, word: &str) -> Vec<PathBuf> {
    let Ok(entries) = fs::read_dir(folder) else {
        return Vec::new();
    };
    entries
        .flatten()
        .map(|e| e.path())
        .filter(|p| p.is_file() && p.extension().is_some_and(|extension| extension == "conf"))
        .filter(|p| p.file_name().is_some_and(|n| n.to_string_lossy().contains(word)))
        .collect()
}

/// `/registrar/contact/alice;@<hash> : {"uri":"sip:alice@..",...}` as device and contact.
fn registered(line: &str) -> Option<(String, String)> {
    let (key, value) = line.split_once(':')?;
    let device = key.trim().strip_prefix("/registrar/contact/")?.split(";@").next()?;
    let row: serde_json::Value = serde_json::from_str(value.trim()).ok()?;
    Some((device.to_owned(), row.get("uri")?.as_str()?.to_owned()))
}

fn path(path: &Path) -> String {
    path.to_string_lossy().into_owned()
}
