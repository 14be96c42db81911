//! The Asterisk that runs on this host. It knows its own folders and account, however it was installed.

use std::fs::File;
use std::io::Read;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::PathBuf;
use std::thread::sleep;
use std::time::{Duration, Instant, SystemTime};

use fed_ari::client::AsteriskVersion;
use fed_node_base::inspection::runs_no_dialplan;
use fed_node_base::{Failure, Outcome, talk};
use nix::unistd::User;
use procfs::process::Process;

use super::host;

const BOOT: Duration = Duration::from_secs(180);
const OTHER_RELOAD: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_millis(500);

#[derive(Debug, Clone)]
pub(in super::super) struct Asterisk {
    program: PathBuf,
    /// Its `-C` option.
    options: Vec<String>,
    /// Its console runs with these ids, because any account can start an Asterisk with a configuration of its own.
    ids: (u32, u32),
    pub(super) account: User,
    pub(in super::super) config_dir: PathBuf,
    pub(super) module_dir: PathBuf,
    pub(in super::super) version: Option<AsteriskVersion>,
    pub(super) pid: i32,
    /// Without one, it does not load the module that lamps need.
    pub(super) has_entity_id: bool,
}

impl Asterisk {
    pub(in super::super) fn find() -> Result<Self, String> {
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
        self.is_running(module).unwrap_or(false)
    }

    fn is_running(&self, module: &str) -> Outcome<bool> {
        let listed = self.cli(&format!("module show like {module}"))?;
        Ok(listed
            .lines()
            .any(|line| line.starts_with(module) && !line.contains("Not Running")))
    }

    /// Reloads these modules, which ends no call. It tries all, because a second run finds their files unchanged.
    pub(in super::super) fn reload(&self, modules: &[&str]) -> Outcome {
        let failed = |module: &&str| {
            let why = self.reload_module(module).err()?.message;
            Some(format!(
                "failed to reload {module} ({why}): correct that, and run `asterisk -rx 'module reload {module}'`"
            ))
        };
        match Vec::from_iter(modules.iter().filter_map(failed)).join("; ") {
            failures if failures.is_empty() => Ok(()),
            failures => Err(Failure::failed(failures)),
        }
    }

    fn reload_module(&self, module: &str) -> Outcome {
        // One that does not run reads its file when it is loaded.
        if module.ends_with(".so") && !self.is_running(module)? {
            return Ok(());
        }
        let deadline = Instant::now() + OTHER_RELOAD;
        loop {
            let said = self.cli(&format!("module reload {module}"))?;
            if said.contains("reloaded successfully") || said.contains("request queued") {
                return Ok(());
            }
            // Asterisk drops a reload during another one, as by a node that has just started.
            if !said.contains("in progress") || Instant::now() >= deadline {
                return Err(Failure::failed(said.trim()));
            }
            sleep(POLL);
        }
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
        Ok(channels(&self.cli("core show channels concise")?).count())
    }

    fn wait_until_idle(&self) -> Outcome {
        let mut suspects = Vec::new();
        loop {
            let listing = self.cli("core show channels concise")?;
            if channels(&listing).next().is_none() {
                return Ok(());
            }
            // A surrogate that is about to be freed does not appear in two polls.
            let found = stranded_surrogates(&listing, &self.cli("core show calls")?);
            if !found.is_empty() && found == suspects {
                return Err(Failure::failed(
                    "Asterisk has leaked a Surrogate channel, so it cannot restart when idle: run `asterisk -rx 'core \
                     restart now'` while there are no calls, then run setup again",
                ));
            }
            suspects = found;
            sleep(POLL);
        }
    }

    /// Waits until it has no call, so that none is cut, and least of all an emergency call.
    pub(super) fn restart(&self) -> Outcome {
        if self.calls()? > 0 {
            talk!("  waiting until its calls have ended; Ctrl-C interrupts setup");
        }
        self.wait_until_idle()?;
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

/// The names in `core show channels concise`, without the channel for text messages, which never hangs up.
fn channels(listing: &str) -> impl Iterator<Item = &str> {
    let names = listing.lines().filter_map(|line| Some(line.split_once('!')?.0));
    names.filter(|name| !name.starts_with("Message/"))
}

/// The channels, if all are surrogates and no dialplan runs according to `counts`, the output of `core show calls`.
fn stranded_surrogates(listing: &str, counts: &str) -> Vec<String> {
    let is_stranded = runs_no_dialplan(counts) && channels(listing).all(|name| name.starts_with("Surrogate/"));
    channels(listing).filter(|_| is_stranded).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::stranded_surrogates;

    #[test]
    fn a_surrogate_counts_as_leaked_only_after_every_call_and_dialplan_has_ended() {
        let surrogate = "Surrogate/PJSIP/ann-00000000";
        let stranded = |other: &str, calls: &str| {
            let line = |name| format!("{name}!users!h!1!Down!(None)!!!!!3!600!!1799518187.249\n");
            let listing = [surrogate, other].map(line).concat();
            stranded_surrogates(&listing, &format!("{calls}\n0 calls processed\n"))
        };
        let messages = "Message/ast_msg_queue";
        for idle in ["0 active calls", "0 of 50 max active calls ( 0.00% of capacity)"] {
            assert_eq!(stranded(messages, idle), [surrogate]);
            assert!(stranded("PJSIP/bob-00000001", idle).is_empty());
        }
        // A long `h` extension.
        for busy in [
            "1 active call",
            "10 active calls",
            "1 of 50 max active call ( 2.00% of capacity)",
        ] {
            assert!(stranded(messages, busy).is_empty(), "{busy}");
        }
    }
}
