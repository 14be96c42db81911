//! The Asterisk that runs on this host. It knows its own folders and account, however it was installed.

use std::fs::File;
use std::io::Read;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::PathBuf;
use std::thread::sleep;
use std::time::{Duration, Instant, SystemTime};

use fed_ari::client::AsteriskVersion;
use fed_node_base::{Failure, Outcome, talk};
use nix::unistd::User;
use procfs::process::Process;

use super::host;

const BOOT: Duration = Duration::from_secs(180);
const POLL: Duration = Duration::from_millis(500);

/// A surrogate channel runs only the hangup logic of its dialplan. An older one has been leaked.
const SURROGATE_LIFETIME_S: u64 = 60;

#[derive(Debug, Clone)]
pub(super) struct Asterisk {
    program: PathBuf,
    /// Its `-C` option.
    options: Vec<String>,
    /// Its console runs with these ids, because any account can start an Asterisk with a configuration of its own.
    ids: (u32, u32),
    pub(super) account: User,
    pub(super) config_dir: PathBuf,
    pub(super) module_dir: PathBuf,
    pub(super) version: Option<AsteriskVersion>,
    pub(super) pid: i32,
    /// Without one, it does not load the module that lamps need.
    pub(super) has_entity_id: bool,
}

impl Asterisk {
    pub(super) fn find() -> Result<Self, String> {
        let processes = procfs::process::all_processes().map_err(|error| error.to_string())?;
        let mut found = Vec::from_iter(processes.flatten().filter_map(|process| Self::of(&process)));
        match (found.pop(), found.is_empty()) {
            (Some(asterisk), true) => Ok(asterisk),
            (Some(_), false) => Err("several Asterisks run here: follow the steps by hand in the manual".to_owned()),
            (None, _) => Err(
                "no Asterisk was found: start it (systemctl start asterisk). Its program must belong to \
                              root, and `asterisk -rx` must reach it"
                    .to_owned(),
            ),
        }
    }

    /// `None` for any other process, for a console, and for an Asterisk in a container.
    fn of(process: &Process) -> Option<Self> {
        let program = PathBuf::from(process.exe().ok()?.to_str()?.trim_end_matches(" (deleted)"));
        // Root is about to run this program, and any account can start one of that name.
        let is_roots = |path: &std::path::Path| path.metadata().is_ok_and(|of| of.uid() == 0 && of.mode() & 0o002 == 0);
        // Fedora has merged sbin into bin.
        let is_named = ["sbin/asterisk", "bin/asterisk"]
            .iter()
            .any(|end| program.ends_with(end));
        let is_installed = is_named && program.ancestors().all(is_roots);
        let words = process.cmdline().ok().filter(|_| is_installed)?;
        let is_console =
            |word: &String| word.starts_with('-') && !word.starts_with("-C") && word.contains(['r', 'R', 'x']);
        if words.iter().any(is_console) || process.root().ok()? != std::path::Path::new("/") {
            return None;
        }
        let options = words
            .windows(2)
            .find(|pair| pair[0] == "-C")
            .unwrap_or_default()
            .to_vec();
        let status = process.status().ok()?;
        let mut asterisk = Self {
            version: host::run(&program, &["-V"]).ok()?.trim().parse().ok(),
            account: User::from_uid(status.euid.into()).ok()??,
            ids: (status.euid, status.egid),
            program,
            options,
            config_dir: PathBuf::new(),
            module_dir: PathBuf::new(),
            pid: process.pid,
            has_entity_id: true,
        };
        let settings = asterisk.cli("core show settings").ok()?;
        let setting = |name: &str| {
            settings
                .lines()
                .find_map(|line| Some(line.trim().strip_prefix(name)?.trim()))
        };
        // Asterisk forks for a script, and its options can name another instance.
        let file = File::options()
            .read(true)
            .custom_flags(nix::libc::O_NONBLOCK)
            .open(setting("PID file:")?);
        let pid = file.and_then(|file| std::io::read_to_string(file.take(16))).ok();
        if pid.is_some_and(|pid| pid.trim() != process.pid.to_string()) {
            return None;
        }
        asterisk.config_dir = setting("Configuration directory:")?.into();
        asterisk.module_dir = setting("Module directory:")?.into();
        asterisk.has_entity_id = setting("Entity ID:") != Some("00:00:00:00:00:00");
        Some(asterisk)
    }

    pub(super) fn cli(&self, line: &str) -> Outcome<String> {
        let options = self.options.iter().map(String::as_str);
        host::run_as(
            self.ids,
            &self.program,
            &Vec::from_iter(options.chain(["-n", "-rx", line])),
        )
    }

    pub(super) fn runs(&self, module: &str) -> bool {
        let listed = self.cli(&format!("module show like {module}")).unwrap_or_default();
        listed
            .lines()
            .any(|line| line.starts_with(module) && !line.contains("Not Running"))
    }

    pub(super) fn started(&self) -> Option<SystemTime> {
        let printed = self.cli("core show uptime seconds").ok()?;
        let seconds = printed
            .lines()
            .find_map(|line| line.strip_prefix("System uptime:"))?
            .trim()
            .parse()
            .ok()?;
        SystemTime::now().checked_sub(Duration::from_secs(seconds))
    }

    fn calls(&self) -> Outcome<usize> {
        count_calls(&self.cli("core show channels concise")?)
    }

    /// Waits until it has no call, so that none is cut, and least of all an emergency call.
    pub(super) fn restart(&self) -> Outcome {
        if self.calls()? > 0 {
            talk!("  waiting until its calls have ended; Ctrl-C interrupts setup");
        }
        while self.calls()? > 0 {
            sleep(POLL);
        }
        let (asked, mut deadline) = (SystemTime::now(), Instant::now() + BOOT);
        // It waits for a call that has begun meanwhile, and keeps its process. The connection ends with an error.
        let _ = self.cli("core restart when convenient");
        while Instant::now() < deadline {
            if self.calls().is_ok_and(|calls| calls > 0) {
                deadline = Instant::now() + BOOT;
            }
            let is_booted = self
                .cli("core waitfullybooted")
                .is_ok_and(|said| said.contains("fully booted"));
            if is_booted && self.started().is_some_and(|started| started + POLL * 2 > asked) {
                return Ok(());
            }
            sleep(POLL);
        }
        Err(Failure::failed(
            "Asterisk has not come back: read its log, and start it",
        ))
    }
}

/// Counts the lines of `core show channels concise`. Fails if Asterisk can never become idle.
fn count_calls(listing: &str) -> Outcome<usize> {
    // The channel for text messages never hangs up.
    let calls = || (listing.lines()).filter(|line| line.contains('!') && !line.starts_with("Message/"));
    let age_s = |line: &str| line.rsplit('!').nth(2)?.parse().ok();
    if calls().any(|line| line.starts_with("Surrogate/") && age_s(line) > Some(SURROGATE_LIFETIME_S)) {
        return Err(Failure::failed(
            "Asterisk has leaked a Surrogate channel, so it cannot restart when idle: run `asterisk -rx 'core restart \
             now'` while there are no calls, then run setup again",
        ));
    }
    Ok(calls().count())
}

#[cfg(test)]
mod tests {
    use super::count_calls;

    #[test]
    fn a_leaked_surrogate_is_reported_instead_of_awaited() {
        let count = |name: &str, age_s: u32| {
            let listing = format!("{name}!users!h!1!Down!NoOp!a!b!!!!3!{age_s}!!1799513469.20\n");
            count_calls(&listing).ok()
        };
        assert_eq!(count("PJSIP/ann-00000000", 600), Some(1));
        assert_eq!(count("Message/ast_msg_queue", 600), Some(0));
        assert_eq!(count("Surrogate/PJSIP/ann-00000000", 1), Some(1));
        assert_eq!(count("Surrogate/PJSIP/ann-00000000", 600), None);
    }
}
