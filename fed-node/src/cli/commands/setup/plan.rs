//! Compares this host with a finished installation, and lists the steps, the obstacles and the ports. Changes nothing.

use std::fs;
use std::net::{SocketAddr, TcpListener};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use fed_ari::stanzas::ConfigFile;
use fed_node_admin::doctor::{Grade, protection};
use fed_node_base::address::Address;
use fed_node_base::config::{self, Config, DEFAULT_FILE, asterisk_group};
use fed_node_base::identity::{JoinToken, connect_back};
use fed_node_base::install::additions::{Addition, SECOND_SIP_PORT, SIP_PORT};
use fed_node_base::install::release::{self, Release};
use fed_node_base::install::{self, Reader, freepbx, modules, realtime};
use fed_node_base::{Exit, Failure, Outcome, datadir};
use nix::unistd::{Group, User};
use serde::Serialize;

use super::asterisk::Asterisk;
use super::feature_codes;
use super::files::{self, PACKAGED_PROGRAM, Toml};
use super::host::{self, ACCOUNT};
use super::steps::Step;
use super::{SetupArgs, flags};
use crate::cli::Show;

const PROGRAM: &str = "/usr/local/bin/fed-node";
/// A unit of the administrator's in `/etc` takes precedence.
const UNIT: &str = "/usr/local/lib/systemd/system/fed-node.service";
const PACKAGED_UNIT: &str = "/usr/lib/systemd/system/fed-node.service";
const DROP_IN: &str = "/etc/systemd/system/fed-node.service.d/10-setup.conf";

type Keys = Vec<(&'static str, String)>;

#[derive(Default, Serialize)]
pub(super) struct Plan {
    found: Vec<String>,
    pub(super) steps: Vec<Step>,
    pub(super) obstacles: Vec<String>,
    ports: Vec<String>,
    /// The installed one.
    #[serde(skip)]
    pub(super) program: PathBuf,
}

impl Show for Plan {
    fn text(&self) -> String {
        let steps = Vec::from_iter(self.steps.iter().map(Step::to_string));
        let parts = [
            ("Found", &self.found),
            ("Plan", &steps),
            ("Open these ports in your firewall", &self.ports),
            ("Obstacles", &self.obstacles),
        ];
        let parts = parts.into_iter().filter(|(_, lines)| !lines.is_empty());
        let text = String::from_iter(parts.map(|(title, lines)| format!("{title}:\n  - {}\n", lines.join("\n  - "))));
        text + if steps.is_empty() && self.obstacles.is_empty() {
            "Nothing needs to change."
        } else {
            ""
        }
    }
}

fn load(keys: &Keys) -> Outcome<Config> {
    config::load(None, &flags(keys)).map_err(|errors| Failure::of(Exit::Usage, &errors))
}

fn parsed(asterisk: &Asterisk, name: &str) -> ConfigFile {
    install::parsed(&asterisk.config_dir, name).unwrap_or_default()
}

/// The realm of this server's phones. Their stored digests work in no other.
fn realm(asterisk: &Asterisk) -> String {
    let file = parsed(asterisk, "pjsip.conf");
    let own = file.objects().find_map(|object| object.option("default_realm"));
    own.unwrap_or("asterisk").to_owned()
}

/// A new node's peer address. The other servers may not know this host's name, so an IP address is used.
fn own_host(config: &Config, args: &SetupArgs, seed: Option<SocketAddr>, is_set: bool) -> Result<Address, String> {
    let configured = (is_set || !config.peer.listen.is_wildcard()).then(|| config.peer_advertised().host().to_owned());
    let given = args
        .address
        .as_ref()
        .map(|host| host.trim_matches(['[', ']']).to_owned());
    let host = given
        .or(configured)
        .or_else(|| Some(host::source_address(seed)?.to_string()));
    let host = host.ok_or("this host has no default route: give its address with --address")?;
    Address::new(&host, config.peer.listen.port()).map_err(|why| format!("--address: {why}"))
}

/// The keys with a new node's addresses.
fn addresses(peer: &Address, sip: Option<SocketAddr>, is_given: bool) -> Keys {
    let sip = sip.map(|sip| match sip.ip().is_unspecified() || is_given {
        true => peer.with_port(sip.port()).to_string(),
        false => sip.to_string(),
    });
    let sip = sip.filter(|sip| *sip != peer.with_port(5060).to_string());
    let sip = sip.map(|sip| ("sip.advertise", sip));
    [("peer.advertise", peer.to_string())].into_iter().chain(sip).collect()
}

impl Plan {
    pub(super) async fn make(args: &SetupArgs) -> Outcome<Self> {
        let (mut plan, mut keys) = (Self::default(), Keys::new());
        let before = load(&keys)?;
        let text = fs::read_to_string(DEFAULT_FILE).unwrap_or_else(|_| config::example());
        let file = Toml::parse(&text).map_err(Failure::usage)?;
        let asterisk = before
            .asterisk
            .enabled
            .then(Asterisk::find)
            .and_then(|found| plan.unless_obstacle(found));
        let (mut identity, seed) = plan
            .identity(&before, args.join.as_deref(), asterisk.as_ref().map(realm))
            .await;
        let host = match identity {
            Some(_) => plan.unless_obstacle(own_host(&before, args, seed, file.has("peer.advertise"))),
            None => Some(before.peer_advertised()),
        };
        let resolved = async { host.as_ref()?.resolve().await.ok() }.await.unwrap_or_default();
        let is_ipv6 = !resolved.is_empty() && resolved.iter().all(SocketAddr::is_ipv6);
        let mut additions = Vec::new();
        let sip = asterisk.as_ref().and_then(|asterisk| {
            keys.extend(plan.layout(asterisk, &before));
            plan.sip(asterisk, is_ipv6, &mut additions)
        });
        if let Some(peer) = host.filter(|_| identity.is_some()) {
            keys.extend(addresses(&peer, sip, args.address.is_some()));
        }
        if is_ipv6 && before.peer.listen.host() == "0.0.0.0" {
            keys.push(("peer.listen", format!("[::]:{}", before.peer.listen.port())));
        }
        keys.retain(|(key, _)| !file.has(key) || *key == "peer.advertise" && args.address.is_some());
        keys.extend(
            args.name
                .clone()
                .map(|name| ("node.name", name))
                .filter(|(_, name)| *name != before.node.name),
        );
        let config = load(&keys)?;
        if identity.is_none()
            && args
                .address
                .as_ref()
                .is_some_and(|host| host.trim_matches(['[', ']']) != config.peer_advertised().host())
        {
            plan.obstacles.push(format!(
                "this node has another address: change it in {DEFAULT_FILE}, and omit --address"
            ));
        }
        plan.found.push(format!(
            "this node is {}, at {}",
            config.node.name,
            config.peer_advertised()
        ));
        plan.ports.insert(
            0,
            format!(
                "TCP {} (fed-node), to the other servers only",
                config.peer.listen.port()
            ),
        );
        plan.account(&config, asterisk.is_some());
        if !keys.is_empty() || !Path::new(DEFAULT_FILE).exists() {
            plan.steps.push(Step::Configure(file.with(&keys), keys));
        }
        plan.service(&config, identity.is_some())?;
        if let Some(Step::Join(token)) = identity.as_ref().filter(|_| plan.obstacles.is_empty()) {
            plan.connect_back(&config, token).await;
        }
        let is_new = identity.is_some();
        let mut codes = Some(feature_codes::pending(&config));
        match &mut identity {
            Some(Step::Init { pending_codes, .. }) => {
                codes = codes.filter(|_| asterisk.as_ref().is_none_or(|asterisk| plan.has_free_codes(asterisk)));
                pending_codes.clone_from(&codes);
            }
            _ => codes = codes.filter(|pending| pending.exists()),
        }
        plan.steps.extend(identity);
        if let Some(asterisk) = &asterisk {
            plan.protections(asterisk, is_new).await;
            plan.wiring(&config, asterisk, additions).await;
        }
        plan.start(&config);
        let is_rewritten = plan.steps.iter().any(|step| matches!(step, Step::Stanzas { .. }));
        let is_outdated = asterisk.is_some() && !is_rewritten && release::of(&config) != Release::This;
        plan.steps.extend(is_outdated.then_some(Step::Refresh));
        plan.steps.extend(codes.map(Step::FeatureCodes));
        Ok(plan)
    }

    fn has_free_codes(&mut self, asterisk: &Asterisk) -> bool {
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

    fn unless_obstacle<T>(&mut self, found: Result<T, String>) -> Option<T> {
        found.map_err(|obstacle| self.obstacles.push(obstacle)).ok()
    }

    /// The step that makes this a node, unless it is one, and the address of the node that it joins.
    async fn identity(
        &mut self,
        config: &Config,
        token: Option<&str>,
        realm: Option<String>,
    ) -> (Option<Step>, Option<SocketAddr>) {
        if datadir::is_edge(&config.data_dir) || config.security.plaintext {
            self.obstacles
                .push("setup is not for edge nodes or security.plaintext: follow the manual".to_owned());
        }
        let stored = fed_raft::inspect(&datadir::cluster_dir(&config.data_dir)).map_err(|error| error.to_string());
        let parsed = token.map(|token| token.parse::<JoinToken>().map_err(|error| error.to_string()));
        let parsed = parsed.and_then(|parsed| self.unless_obstacle(parsed));
        if let Some(stored) = self.unless_obstacle(stored).flatten() {
            if parsed.is_some_and(|token| token.node.cluster != stored.cluster) {
                let folder = config.data_dir.display();
                self.obstacles.push(format!(
                    "this server belongs to another federation; to give up its users and settings, stop fed-node and \
                     move {folder} aside"
                ));
            }
            return (None, None);
        }
        let Some(JoinToken { address, .. }) = parsed else {
            return (
                Some(if token.is_some() {
                    Step::Join(String::new())
                } else {
                    Step::Init {
                        realm,
                        pending_codes: None,
                    }
                }),
                None,
            );
        };
        let seed = address.resolve_one().await.map_err(|error| error.to_string());
        let connect = |seed| {
            std::net::TcpStream::connect_timeout(&seed, Duration::from_secs(3)).map_err(|error| error.to_string())
        };
        if let Err(why) = seed.clone().and_then(connect) {
            self.obstacles.push(format!(
                "the node at {address} cannot be reached ({why}): start it, and open that port"
            ));
        }
        (token.map(|token| Step::Join(token.to_owned())), seed.ok())
    }

    /// A port that is taken is reported with the others.
    async fn connect_back(&mut self, config: &Config, token: &str) {
        let listener = async { tokio::net::TcpListener::bind(config.peer.listen.resolve_one().await?).await };
        let (Ok(listener), Ok(token)) = (listener.await, token.parse()) else {
            return;
        };
        let address = config.peer_advertised();
        match self.unless_obstacle(connect_back::request(config, &token, listener).await) {
            Some(true) => self
                .found
                .push(format!("the federation's leader reaches it at {address}")),
            Some(false) => self
                .found
                .push(format!("not checked: the leader's release cannot try {address}")),
            None => {}
        }
    }

    /// A node that exists may work with a policy module of the administrator's; `doctor` judges it.
    async fn protections(&mut self, asterisk: &Asterisk, is_new: bool) {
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
    fn layout(&mut self, asterisk: &Asterisk, config: &Config) -> Keys {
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
    fn sip(&mut self, asterisk: &Asterisk, is_ipv6: bool, additions: &mut Vec<Addition>) -> Option<SocketAddr> {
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

    fn account(&mut self, config: &Config, has_asterisk: bool) {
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

    fn service(&mut self, config: &Config, is_new: bool) -> Outcome {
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

    async fn wiring(&mut self, config: &Config, asterisk: &Asterisk, additions: Vec<Addition>) {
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

    fn start(&mut self, config: &Config) {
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
