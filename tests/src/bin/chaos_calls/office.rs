//! One office's numbers, and its records in the federation. Offices share the servers and nothing else.

use std::fs;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use anyhow::{Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::{Host, Lab, Namespace, password_of};
use fed_tests::phone::{Phone, Tone, Transport, labelled_wav};
use parking_lot::{MappedRwLockReadGuard, RwLock, RwLockReadGuard};

use crate::action::{Party, SERVERS, Target};
use crate::adopted;

pub(crate) const MUSIC: Tone = Tone(Party::ALL.len());
/// No timer may expire during a sequence.
pub(crate) const RING_SECONDS: u32 = 300;
/// Precedes an internal number in its DID.
pub(crate) const DID_PREFIX: &str = "1666";
pub(crate) const SETUP: Duration = Duration::from_secs(30);

/// The address that a server holds, and that the next one takes over.
pub(crate) fn floating(server: usize) -> SocketAddr {
    SocketAddr::from(([10, 77, 0, 50 + server as u8], 5080))
}

pub(crate) struct Office<'a> {
    /// Written only to inject a fault, while every office waits.
    pub(crate) lab: &'a RwLock<Lab>,
    /// 0 to 9.
    pub(crate) index: u8,
    /// The same phone for every sequence, because the servers know its address.
    pub(crate) provider: Phone,
    /// Whether its servers have the table `cdr_calls`.
    pub(crate) has_records: bool,
    /// Whether they have sites and hot desking.
    pub(crate) has_sites: bool,
    /// Whether they have paging, blocklists, mobiles and recording.
    pub(crate) has_features: bool,
    /// Whether the [`adopted::USERS`] are mirrored.
    has_homes: bool,
    /// Whether they report the events of calls.
    pub(crate) has_events: bool,
    _provider_network: Namespace,
}

impl<'a> Office<'a> {
    pub(crate) fn new(shared: &'a RwLock<Lab>, index: u8, has_homes: bool) -> Result<Self> {
        let lab = &*shared.read();
        let (network, ip): (_, IpAddr) = lab.extra_place(&format!("p{index}"), 100 + index)?;
        Ok(Self {
            lab: shared,
            index,
            provider: Phone::new(&network, ip, "provider", "none", Transport::Udp)?,
            has_records: lab.hosts.len() == SERVERS && has_menus(lab)?,
            has_homes,
            has_sites: lab.hosts.len() == SERVERS && !has_homes && has_sites(lab)?,
            has_features: lab.hosts.len() == SERVERS && !has_homes && has_features(lab)?,
            has_events: lab.hosts.len() == SERVERS
                && lab.hosts[0]
                    .node()?
                    .try_run(&["call", "watch", "--help"])?
                    .status
                    .success(),
            _provider_network: network,
        })
    }

    pub(crate) fn lab(&self) -> RwLockReadGuard<'a, Lab> {
        self.lab.read()
    }

    pub(crate) fn servers(&self) -> usize {
        self.lab().hosts.len()
    }

    pub(crate) fn processes(&self) -> Vec<u32> {
        Vec::from_iter(self.lab().hosts.iter().filter_map(|host| host.asterisk.pid()))
    }

    pub(crate) fn is_control(&self) -> bool {
        self.servers() < SERVERS
    }

    pub(crate) fn host(&self, server: usize) -> MappedRwLockReadGuard<'a, Host> {
        RwLockReadGuard::map(self.lab(), |lab| &lab.hosts[server % lab.hosts.len()])
    }

    pub(crate) fn sip(&self, server: usize) -> SocketAddr {
        self.host(server).sip()
    }

    /// The id of a device or record.
    pub(crate) fn id(&self, name: impl std::fmt::Display) -> String {
        format!("office{}{name}", self.index)
    }

    pub(crate) fn number(&self, target: Target) -> String {
        let internal = |offset: usize| format!("2{}{offset:02}", self.index);
        match target {
            Target::Person(Party::Outsider) => format!("0{}555123", self.index),
            Target::Person(party) => internal(1 + party.user() as usize),
            Target::Group => internal(10),
            Target::Queue(index) => internal(11 + index),
            Target::Room(index) => internal(13 + index),
            Target::Menu => internal(15),
            Target::Page => internal(16),
            Target::Intercom(user) => format!("*80{}", self.number(Target::Person(user))),
            Target::Slot(index) => internal(21 + index),
            Target::Park => "*70".to_owned(),
            Target::Pickup(user) => format!("**{}", self.number(Target::Person(user))),
            Target::Pull => "*11".to_owned(),
            Target::Emergency => "112".to_owned(),
        }
    }

    /// The number without the prefix of the main site.
    pub(crate) fn short_number(&self, target: Target) -> String {
        match target {
            Target::Pickup(user) => format!("**{}", self.short_number(Target::Person(user))),
            Target::Intercom(user) => format!("*80{}", self.short_number(Target::Person(user))),
            Target::Person(Party::Outsider) | Target::Park | Target::Pull | Target::Emergency => self.number(target),
            _ => self.number(target)[2..].to_owned(),
        }
    }

    /// The number that a phone presents in an emergency.
    pub(crate) fn callback(&self, phone: Party) -> String {
        format!("+1777{}{}", self.index, u8::from(phone.is_at_main_site()))
    }

    /// Logs Ann in at the desk, or out, unless that is so already.
    pub(crate) fn log_in(&self, is_in: bool) -> Result<()> {
        self.keep(
            "desk-login",
            Party::Mobile,
            is_in.then(|| ["--user".to_owned(), self.id(Party::Ann)]),
        )
    }

    pub(crate) fn block(&self, is_on: bool) -> Result<()> {
        let (user, caller) = (Party::BLOCKS.0, self.number(Target::Person(Party::BLOCKS.1)));
        self.keep("user-blocklist", user, is_on.then(|| ["--caller".to_owned(), caller]))
    }

    pub(crate) fn give_mobile(&self, is_on: bool) -> Result<()> {
        let number = self.number(Target::Person(Party::Outsider));
        self.keep("mobile", Party::AGENT, is_on.then(|| ["--number".to_owned(), number]))
    }

    /// Adds a party's record with a flag, or removes it without one, unless that is so already.
    fn keep(&self, kind: &str, party: Party, flag: Option<[String; 2]>) -> Result<()> {
        let (host, id) = (self.host(0), self.id(party));
        let node = host.node()?;
        match (flag, node.try_run(&[kind, "show", &id])?.status.success()) {
            (Some([flag, value]), false) => node.run(&[kind, "add", &id, &flag, &value]).map(drop),
            (None, true) => node.run(&[kind, "remove", &id, "--yes"]).map(drop),
            _ => Ok(()),
        }
    }

    /// Adds the office with the commands that an administrator would use.
    pub(crate) fn provision(&self) -> Result<()> {
        let lab = self.lab();
        let node = lab.hosts[0].node()?;
        let run = |line: String| node.run(&Vec::from_iter(line.split_whitespace())).map(drop);
        let with_password = |device: &str, line: String, name: &[&str]| {
            let words = line.split_whitespace().chain(["--password-stdin"]);
            node.run_with_input(&Vec::from_iter(words.chain(name.iter().copied())), &password_of(device))
        };
        let (office, ring) = (self.id(""), format!("--ring-timeout {RING_SECONDS}"));
        run(format!("class add {office} --deny 0."))?;
        for user in Party::USERS
            .into_iter()
            .filter(|user| !(self.has_homes && adopted::USERS.contains(user)))
        {
            let (id, number) = (self.id(user), self.number(Target::Person(user)));
            let class = if user == Party::Dan { &office } else { "unrestricted" };
            let line = format!("user add {id} --number {number} {ring} --service-class {class}");
            with_password(&id, line, &["--name", user.display_name()])?;
        }
        let (mobile, watcher) = (self.id(Party::Mobile), self.id("watcher"));
        with_password(&watcher, format!("user add {watcher}"), &[])?;
        let owner = if self.has_sites { watcher } else { self.id(Party::Ann) };
        with_password(&mobile, format!("device add {mobile} --user {owner}"), &[])?;
        run(format!("voicemail add {} --max-messages 500", self.id(Party::Dan)))?;
        let members =
            |users: &[Party]| String::from_iter(users.iter().map(|user| format!(" --member {}", self.id(user))));
        let add = |kind: &str, name: &str, target, flags: String| {
            run(format!(
                "{kind} add {} --number {} {flags}",
                self.id(name),
                self.number(target)
            ))
        };
        add("group", "", Target::Group, format!("{ring} {}", members(&Party::GROUP)))?;
        // Of each pair, one is on Asterisk 22 and one on 16.
        for (index, name) in ["a", "b"].into_iter().enumerate() {
            let (agent, owner) = (members(&[Party::AGENT]), &lab.hosts[index].name);
            add(
                "queue",
                name,
                Target::Queue(index),
                format!("{ring} {agent} --node {owner}"),
            )?;
            add(
                "room",
                name,
                Target::Room(index),
                format!("--node {}", self.host(2 - index).name),
            )?;
        }
        if has_menus(&lab)? {
            let greeting = lab.folder().join("greeting.wav");
            fs::write(&greeting, labelled_wav("greeting"))?;
            run(format!("sound add {office} --file {}", greeting.display()))?;
            let keys = Target::KEYS.map(|(key, target)| format!("--key {key}={}", self.number(target)));
            add(
                "menu",
                "",
                Target::Menu,
                format!("--greeting {office} --timeout 60 {}", keys.join(" ")),
            )?;
        }
        let [first, last] = [0, 1].map(|slot| self.number(Target::Slot(slot)));
        let lot = format!("--first {first} --last {last} --return-after {RING_SECONDS}");
        run(format!("parking-lot add {office} {lot} {}", members(&Party::USERS)))?;
        let (ip, port, index) = (self.provider.address().ip(), self.provider.address().port(), self.index);
        run(format!(
            "provider add {office} --host {ip} --port {port} --transport transport-udp --qualify 0"
        ))?;
        run(format!("trunk add {office} --provider {office} --node h1 --node h2"))?;
        run(format!(
            "outbound-route add {office} --pattern 0{index}XXXXXX --trunk {office}"
        ))?;
        run(format!(
            "inbound-route add {office} --did {DID_PREFIX}2{index}XX --to 2{index}XX"
        ))?;
        if self.has_features {
            add("page-group", "", Target::Page, members(&Party::PAGED))?;
            let exit = format!(
                "--exit-key {} --exit-to {}",
                Target::EXIT.0,
                self.number(Target::EXIT.1)
            );
            run(format!("queue set {office}a {exit}"))?;
            run(format!(
                "queue set {office}b {exit} --name-prefix {}",
                Target::NAME_PREFIX
            ))?;
            let users = String::from_iter(Party::RECORDED.map(|user| format!(" --user {}", self.id(user))));
            run(format!(
                "recording-policy add {office} --queue {office}a --trunk {office} {users}"
            ))?;
        }
        if self.has_sites {
            let site = |phone| {
                self.id(if Party::is_at_main_site(phone) {
                    "main"
                } else {
                    "branch"
                })
            };
            for (phone, prefix) in [(Party::Ann, 2), (Party::Cat, 3)] {
                let flags = format!("--emergency-trunk {office} --callback {}", self.callback(phone));
                run(format!("site add {} --prefix {prefix}{index} {flags}", site(phone)))?;
            }
            for phone in Party::USERS.into_iter().chain([Party::Mobile]) {
                run(format!("location add {} --site {}", self.id(phone), site(phone)))?;
            }
        }
        lab.hosts.iter().try_for_each(|host| self.wait_provisioned(host))
    }

    fn wait_provisioned(&self, host: &Host) -> Result<()> {
        host.node()?.run(&["inbound-route", "show", &self.id("")])?;
        eventually(SETUP, || {
            let (office, globals) = (self.id(""), host.asterisk.cli("dialplan show globals")?);
            let has_trunk = host.name == self.host(2).name || globals.contains(&format!(r#"Identify","{office}""#));
            let has_route = globals.contains(&format!("0{}[0-9]", self.index));
            let has_queue = host.asterisk.cli("queue show")?.contains(&format!("{office}b"));
            ensure!(has_trunk && has_route && has_queue, "{} lacks {office}", host.name);
            Ok(())
        })
    }
}

/// Waits until every server has its trunks and queues again, and can host them.
pub(crate) fn wait_hosting(lab: &Lab) -> Result<()> {
    eventually(SETUP, || {
        for host in &lab.hosts {
            let nodes = host.node()?.run(&["-o", "json", "node", "list"])?;
            ensure!(nodes.matches("\"services\"").count() == SERVERS, "{nodes}");
            let globals = host.asterisk.cli("dialplan show globals")?;
            ensure!(globals.contains("00[0-9]"), "{} has no outbound routes", host.name);
        }
        Ok(())
    })
}

/// Release 8137379 has none.
pub(crate) fn has_menus(lab: &Lab) -> Result<bool> {
    Ok(lab.hosts[0].node()?.try_run(&["menu", "list"])?.status.success())
}

/// Nor has it these.
pub(crate) fn has_sites(lab: &Lab) -> Result<bool> {
    Ok(lab.hosts[0].node()?.try_run(&["site", "list"])?.status.success())
}

/// Nor these.
pub(crate) fn has_features(lab: &Lab) -> Result<bool> {
    Ok(lab.hosts[0].node()?.try_run(&["mobile", "list"])?.status.success())
}

/// Makes a tone the default hold music, and turns call records on. The file is a WAV, as uploaded sounds are; G.711
/// music can share the voice's translator, with which Debian's Asterisk 22 loses audio
/// (`docs/internals/asterisk-behaviour.md`).
pub(crate) fn prepare(host: &Host) -> Result<()> {
    let etc = host.asterisk.etc();
    let folder = etc.with_file_name("lib").join("music");
    fs::create_dir_all(&folder)?;
    fs::write(folder.join("tone.wav"), MUSIC.wav())?;
    let music = "[default]\nmode=files\ndirectory=/var/lib/asterisk/music\n";
    fs::write(etc.join("musiconhold.conf"), music)?;
    fs::write(etc.join("cdr.conf"), "[general]\nenable=yes\n")?;
    host.asterisk.cli("moh reload")?;
    host.asterisk.cli("module reload cdr").map(drop)
}
