//! The part of the plan that runs fed-node as a service: its account, folders, program and unit.

use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use fed_node_base::config::{Config, DEFAULT_FILE, asterisk_group};
use fed_node_base::install::realtime;
use fed_node_base::{Outcome, datadir};
use nix::unistd::{Group, User};

use super::Plan;
use crate::cli::commands::setup::files::{self, PACKAGED_PROGRAM};
use crate::cli::commands::setup::host::{self, ACCOUNT};
use crate::cli::commands::setup::steps::Step;

const PROGRAM: &str = "/usr/local/bin/fed-node";
/// A unit of the administrator's in `/etc` takes precedence.
const UNIT: &str = "/usr/local/lib/systemd/system/fed-node.service";
const PACKAGED_UNIT: &str = "/usr/lib/systemd/system/fed-node.service";
const DROP_IN: &str = "/etc/systemd/system/fed-node.service.d/10-setup.conf";

impl Plan {
    pub(super) fn account(&mut self, config: &Config, has_asterisk: bool) {
        let user = User::from_name(ACCOUNT).ok().flatten();
        self.steps.extend(user.is_none().then_some(Step::Account));
        let group = asterisk_group(config)
            .filter(|_| has_asterisk)
            .and_then(|gid| Group::from_gid(gid.into()).ok()?);
        self.steps.extend(
            group
                .filter(|group| !group.mem.iter().any(|name| name == ACCOUNT))
                .map(|group| Step::Group(group.name)),
        );
        for folder in [
            config.data_dir.clone(),
            realtime::folder(config),
            config.backup.dir.clone(),
        ] {
            match folder.metadata() {
                Err(_) => self.steps.push(Step::Folder(folder)),
                Ok(found) if user.as_ref().is_some_and(|user| user.uid.as_raw() == found.uid()) => {}
                Ok(_) if fs::read_dir(&folder).is_ok_and(|mut files| files.next().is_none()) => {
                    self.steps.push(Step::Folder(folder))
                }
                Ok(_) if folder == config.backup.dir => {}
                Ok(found) if found.uid() == 0 && datadir::cluster_dir(&config.data_dir).is_dir() => {
                    self.steps.push(Step::Own(folder))
                }
                Ok(_) => self.obstacles.push(format!(
                    "{} has files, and does not belong to the account {ACCOUNT}: move them away, or choose another folder",
                    folder.display()
                )),
            }
        }
    }

    pub(super) fn service(&mut self, config: &Config, is_new: bool) -> Outcome {
        let [command, environment] = ["ExecStart", "Environment"].map(|name| host::property(ACCOUNT, name));
        let has_options = !command.is_empty() && !command.contains("fed-node run ;") || environment.contains("FED_");
        if has_options || is_new && host::is_active(ACCOUNT) {
            self.obstacles.push(format!("the unit fed-node has settings of its own: move them to {DEFAULT_FILE}, or follow the steps by hand in the manual"));
        }
        let (this, is_packaged) = (std::env::current_exe()?, Path::new(PACKAGED_UNIT).exists());
        self.program = PathBuf::from(if is_packaged { PACKAGED_PROGRAM } else { PROGRAM });
        if fs::read(&self.program).ok() != Some(fs::read(&this)?) {
            match is_packaged {
                true => self
                    .obstacles
                    .push(format!("the package is installed: run `{PACKAGED_PROGRAM} setup`")),
                false => self.steps.push(Step::Program {
                    from: this,
                    to: self.program.clone(),
                }),
            }
        }
        let systemd = host::systemd_version()
            .ok_or("systemd does not run here: follow the steps by hand in the manual".to_owned());
        let drop_in = self
            .unless_obstacle(systemd)
            .and_then(|systemd| files::drop_in(config, &self.program, systemd));
        // An earlier run may have written what no longer applies.
        let drop_in = drop_in.or_else(|| Path::new(DROP_IN).exists().then(String::new));
        for (path, text) in [
            (UNIT, (!is_packaged).then(|| files::UNIT.to_owned())),
            (DROP_IN, drop_in),
        ] {
            self.steps.extend(
                text.filter(|text| fs::read_to_string(path).ok().as_ref() != Some(text))
                    .map(|text| Step::Unit(path, text)),
            );
        }
        Ok(())
    }

    pub(super) fn start(&mut self, config: &Config) {
        let is_active = host::is_active(ACCOUNT);
        let is_enabled = host::run("systemctl", &["is-enabled", "--quiet", ACCOUNT]).is_ok();
        // The node reads the ARI password and the transports at its start.
        if !self.steps.is_empty() || !is_active || !is_enabled || Self::runs_replaced_program() {
            self.steps.push(Step::Start { is_active });
        }
        let own = [
            ("peer", &config.peer.listen),
            ("client", &config.client.listen),
            ("redirect", &config.redirect.listen),
            ("agi", &config.agi.listen),
        ];
        for (section, address) in own.into_iter().filter(|_| !is_active) {
            if let Err(error) = TcpListener::bind((address.host(), address.port())) {
                self.obstacles.push(format!(
                    "{address} is not available ({error}): free it, or set {section}.listen in {DEFAULT_FILE}"
                ));
            }
        }
    }

    /// After an upgrade that was interrupted before the restart.
    fn runs_replaced_program() -> bool {
        let running = fs::read_link(format!("/proc/{}/exe", host::property(ACCOUNT, "MainPID")));
        running.is_ok_and(|running| running.to_string_lossy().ends_with(" (deleted)"))
    }
}
