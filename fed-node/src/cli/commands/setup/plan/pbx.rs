//! The part of the plan that concerns Asterisk: its layout, transports, stanzas and feature codes.

use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Duration;

use fed_ari::stanzas::ConfigFile;
use fed_node_admin::doctor::{Grade, protection};
use fed_node_base::config::{Config, DEFAULT_FILE};
use fed_node_base::install::additions::{Addition, SECOND_SIP_PORT, SIP_PORT};
use fed_node_base::install::{self, Reader, freepbx, modules};

use super::{Keys, Plan};
use crate::cli::commands::setup::asterisk::Asterisk;
use crate::cli::commands::setup::steps::Step;
use crate::cli::commands::setup::{feature_codes, files};

fn parsed(asterisk: &Asterisk, name: &str) -> ConfigFile {
    install::parsed(&asterisk.config_dir, name).unwrap_or_default()
}

/// The realm of this server's phones. Their stored digests work in no other.
pub(super) fn realm(asterisk: &Asterisk) -> String {
    let file = parsed(asterisk, "pjsip.conf");
    let own = file.objects().find_map(|object| object.option("default_realm"));
    own.unwrap_or("asterisk").to_owned()
}

impl Plan {
    pub(super) fn has_free_codes(&mut self, asterisk: &Asterisk) -> bool {
        let reason = match feature_codes::clashes(asterisk) {
            Ok(keys) if keys.is_empty() => return true,
            Ok(keys) if keys.len() > 5 => format!("this Asterisk has its own {}, and more", keys[..5].join(", ")),
            Ok(keys) => format!("this Asterisk has its own {}", keys.join(", ")),
            Err(failure) => format!("its dialplan could not be read ({})", failure.message),
        };
        self.found.push(format!(
            "the federation's feature codes stay off, because {reason}; `fed-node feature-codes add default` turns them on"
        ));
        false
    }

    /// A node that exists may work with a policy module of the administrator's; `doctor` judges it.
    pub(super) async fn protections(&mut self, asterisk: &Asterisk, is_new: bool) {
        let selinux = protection::selinux(Path::new(&format!("/proc/{}", asterisk.pid))).await;
        let confining = selinux.filter(|finding| is_new && finding.grade >= Grade::Warn);
        (self.obstacles).extend(confining.map(|finding| format!("{}: {}", finding.seen, finding.mend)));
        for jail in protection::jails().await.unwrap_or_default() {
            self.found.push(format!(
                "fail2ban has the jail {}: add the other servers and your offices to its ignoreip, or it may ban them \
                 while a restarted Asterisk is provisioned",
                jail.name
            ));
        }
    }

    /// The keys that say where Asterisk is.
    pub(super) fn layout(&mut self, asterisk: &Asterisk, config: &Config) -> Keys {
        let (folder, account) = (asterisk.config_dir.display().to_string(), &asterisk.account);
        let version = asterisk
            .version
            .map_or("of an unknown version".to_owned(), |version| version.to_string());
        self.found.push(format!(
            "Asterisk {version} runs as {}, configured in {folder}",
            account.name
        ));
        let mut keys = Keys::from_iter(
            (asterisk.config_dir != config.asterisk.config_dir).then_some(("asterisk.config_dir", folder)),
        );
        // Without the key, fed-node would take the folder's owner for Asterisk.
        let owner = asterisk.config_dir.metadata().map_or(0, |folder| folder.uid());
        let is_usual = account.name == "asterisk" && [0, account.uid.as_raw()].contains(&owner);
        if !is_usual && !account.uid.is_root() {
            keys.push(("asterisk.user", account.name.clone()));
        }
        let http = parsed(asterisk, "http.conf");
        let option = |name| http.option("general", name).unwrap_or_default();
        let (port, prefix) = (option("bindport").parse().unwrap_or(8088_u16), option("prefix"));
        let is_on = asterisk
            .cli("http show status")
            .is_ok_and(|status| status.contains("Server Enabled"));
        if is_on && (port != 8088 || !prefix.is_empty()) {
            let url = format!("http://127.0.0.1:{port}/{}", prefix.trim_matches('/'));
            keys.push(("asterisk.url", url.trim_end_matches('/').to_owned()));
        }
        let absent = modules::unavailable(&asterisk.config_dir, &asterisk.module_dir);
        if !absent.is_empty() {
            let absent = absent.join(", ");
            self.obstacles.push(format!(
                "Asterisk needs {absent}: install them, or remove their noload from modules.conf"
            ));
        }
        keys
    }

    /// Where PJSIP will listen. Adds the lines that give it a port.
    pub(super) fn sip(
        &mut self,
        asterisk: &Asterisk,
        is_ipv6: bool,
        additions: &mut Vec<Addition>,
    ) -> Option<SocketAddr> {
        let folder = &asterisk.config_dir;
        let (bound, has_any) = install::udp_transports(folder);
        let find = |is_ipv6| bound.iter().copied().find(|at| at.is_ipv6() == is_ipv6);
        let (existing, is_managed) = (find(is_ipv6), freepbx::manages(folder));
        let can_add = !is_managed && (!has_any || is_ipv6 && !bound.is_empty());
        if (existing.is_none() || find(false).is_none()) && !can_add {
            let family = if existing.is_none() && is_ipv6 { "IPv6" } else { "IPv4" };
            (self.obstacles).push(format!(
                "calls between servers need a UDP transport for {family}: add one to PJSIP"
            ));
            return None;
        }
        let chan_sip = asterisk.runs("chan_sip.so").then(|| install::chan_sip(folder));
        let (port, unloads) = self.unless_obstacle(files::sip_port(existing.map(|at| at.port()), chan_sip))?;
        additions.extend((!has_any).then_some(Addition::Transports(port)));
        let loopback = Addition::LoopbackTransports(if chan_sip.is_some() { SECOND_SIP_PORT } else { SIP_PORT });
        additions.extend((has_any && find(false).is_none()).then_some(loopback));
        additions.extend((is_ipv6 && existing.is_none()).then_some(Addition::Ipv6Transport(port)));
        let options = parsed(asterisk, "asterisk.conf");
        if !asterisk.has_entity_id && options.option("options", "entityid").is_none() {
            let ([a, b, c, d, e], has_options) = (rand::random::<[u8; 5]>(), options.has_section("options"));
            // A locally administered address, which no interface has.
            let id = [2, a, b, c, d, e];
            additions.push(Addition::EntityId { id, has_options });
        }
        additions.extend((unloads && !modules::is_disabled(folder, "chan_sip.so")).then_some(Addition::NoChanSip));
        let rtp = parsed(asterisk, "rtp.conf");
        let [first, last] = [("rtpstart", "5000"), ("rtpend", "31000")]
            .map(|(name, default)| rtp.option("general", name).unwrap_or(default.to_owned()));
        self.ports.extend([
            format!("UDP {port} (SIP) and {first} to {last} (RTP), to the other servers, phones and providers"),
            "those of your other SIP transports, such as TCP, to the phones that use them".to_owned(),
            "with trunk_encryption, TCP 5062 (trunk_tls_port), to the other servers".to_owned(),
            "with provisioning and a domain, TCP 7443 and port 53 (DNS) or those of their records, to the phones"
                .to_owned(),
        ]);
        existing.or(Some(SocketAddr::from(([0, 0, 0, 0], port))))
    }

    pub(super) async fn wiring(&mut self, config: &Config, asterisk: &Asterisk, additions: Vec<Addition>) {
        let folder = &asterisk.config_dir;
        if config.asterisk.config_dir.canonicalize().ok() != folder.canonicalize().ok() {
            return self.obstacles.push(format!(
                "asterisk.config_dir in {DEFAULT_FILE} must be {}",
                folder.display()
            ));
        }
        let Some(wiring) = self.unless_obstacle(install::wiring(config).await) else {
            return;
        };
        self.obstacles
            .extend(wiring.http_warning.filter(|warning| warning.contains("asterisk.url")));
        let missing = Vec::from_iter(
            wiring
                .files
                .into_iter()
                .filter_map(|(file, is_missing)| is_missing.then_some(file)),
        );
        // Asterisk reads these only at its start. It reports that time in whole seconds.
        let started = asterisk.started().map(|started| started + Duration::from_secs(1));
        let is_unread = |file: &str| {
            let written = folder.join(file).metadata().and_then(|found| found.modified());
            missing.iter().any(|own| own == file) || written.ok() > started
        };
        let has_transport = asterisk
            .cli("pjsip show transports")
            .is_ok_and(|listed| listed.contains(" udp "));
        let mut steps = Vec::from_iter(additions.into_iter().map(|addition| Step::Append {
            folder: folder.clone(),
            reader: Reader::of(config),
            addition,
        }));
        let restarts = !steps.is_empty() || !has_transport || is_unread("sorcery.conf");
        let is_incomplete = !missing.is_empty() || !install::written_by_ami::missing(config).is_empty();
        steps.extend(is_incomplete.then(|| Step::Stanzas {
            asterisk: asterisk.clone(),
            is_restarted: restarts,
        }));
        steps.extend(restarts.then(|| Step::Restart(asterisk.clone())));
        self.steps.extend(steps);
    }
}
