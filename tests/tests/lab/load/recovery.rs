//! Servers with many phones that return from an outage.

use std::collections::BTreeSet;
use std::fs;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use fed_tests::lab::{Host, Lab, Located, Setup, Version, password_of};
use fed_tests::load::{Sender, disable_qualify};
use fed_tests::phone::{Phone, Transport};
use fed_tests::{both_hear, eventually};

use crate::runner::{Case, full};
use crate::topologies::{TRIO, Topology, realtime};

/// Begins the names of the [`Desks`].
pub(super) const DESK: &str = "desk";
const DEADLINE: Duration = Duration::from_secs(60);

static REALTIME_TRIO: Topology = Topology {
    name: "realtime-trio",
    start: || {
        Lab::start_federated(&[Version::V22, Version::V22, Version::V16].map(|version| realtime(Setup::of(version))))
    },
};

pub(crate) fn cases() -> Vec<Case> {
    vec![
        full(&TRIO)
            .once(asterisk_keeps_the_application_of_a_killed_node)
            .consuming(),
        full(&TRIO)
            .once(asterisk_keeps_the_application_without_the_service_stanzas)
            .consuming(),
        full(&TRIO)
            .once(the_first_qualify_after_a_power_cut_revives_no_contact)
            .consuming(),
        full(&REALTIME_TRIO)
            .once(the_first_qualify_after_a_power_cut_revives_no_contact)
            .named("the_first_qualify_after_a_power_cut_revives_no_realtime_contact")
            .consuming(),
        full(&TRIO)
            .once(a_power_cut_loses_no_registration_and_revives_none)
            .consuming(),
        full(&REALTIME_TRIO)
            .once(a_power_cut_loses_no_registration_and_revives_none)
            .named("a_power_cut_loses_no_realtime_registration_and_revives_none")
            .consuming(),
        full(&REALTIME_TRIO)
            .once(phones_move_and_take_calls_before_asterisk_tracks_them)
            .consuming(),
        full(&REALTIME_TRIO)
            .once(an_asterisk_that_starts_without_the_wal_files_is_repaired)
            .consuming(),
        full(&REALTIME_TRIO)
            .once(a_power_cut_during_tracking_loses_no_registration)
            .consuming(),
    ]
}

/// As after a restore that has only `devices.db`. Asterisk cannot read that until fed-node has opened it.
fn an_asterisk_that_starts_without_the_wal_files_is_repaired(lab: &mut Lab) -> Result<()> {
    disable_qualify(lab)?;
    let (names, client) = (import(lab, 3, DEADLINE)?, Sender::open(lab)?);
    let register = |lab: &Lab, instance| {
        for host in [0, 2] {
            let is_accepted = client.register(lab.hosts[host].sip(), &names[host], instance)?;
            ensure!(is_accepted, "{} was refused", names[host]);
        }
        let wanted = [0, 2].map(|host| (host, client.contact(&names[host], instance)));
        eventually(Duration::from_secs(5), || expect_bound(lab, &wanted))
    };
    register(lab, 0)?;
    for host in [0, 2] {
        settled(&lab.hosts[host], DEADLINE)?;
        power_off(lab, &[host])?;
        let folder = lab.hosts[host].asterisk.realtime_folder();
        rusqlite::Connection::open(folder.join("devices.db"))?.pragma_update(None, "wal_checkpoint", "TRUNCATE")?;
        ensure!(!folder.join("devices.db-wal").exists(), "SQLite has kept the WAL");
        lab.hosts[host].asterisk.start()?;
        lab.hosts[host].asterisk.wait_ready(DEADLINE)?;
        lab.hosts[host].node_mut()?.start()?;
        eventually(DEADLINE, || lab.expect_no_drift(3))?;
    }
    (1..3).try_for_each(|instance| register(lab, instance))
}

/// The cut leaves the file listing one endpoint. At h1 Asterisk starts with that, and at h2 fed-node starts first.
fn a_power_cut_during_tracking_loses_no_registration(lab: &mut Lab) -> Result<()> {
    disable_qualify(lab)?;
    let (names, client) = (import(lab, 3, DEADLINE)?, Sender::open(lab)?);
    let register = |lab: &Lab, instance| {
        for host in [0, 1] {
            let is_accepted = client.register(lab.hosts[host].sip(), &names[host], instance)?;
            ensure!(is_accepted, "{} was refused", names[host]);
        }
        let wanted = [0, 1].map(|host| (host, client.contact(&names[host], instance)));
        eventually(DEADLINE, || expect_bound(lab, &wanted))
    };
    register(lab, 0)?;
    lab.hosts[..2].iter().try_for_each(|host| settled(host, DEADLINE))?;
    power_off(lab, &[0, 1])?;
    for host in &lab.hosts[..2] {
        let file = rusqlite::Connection::open(host.asterisk.realtime_folder().join("devices.db"))?;
        // A killed node leaves the WAL in place too.
        file.set_db_config(rusqlite::config::DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true)?;
        for aor in [names[2].clone(), format!("{}-fed", names[2])] {
            file.execute("REPLACE INTO tracked VALUES (?1 || char(0), ?1, 1)", [aor])?;
        }
    }
    // The file `slow` makes one reload outlast ARI's request timeout, as thousands of endpoints do.
    let etc = lab.hosts[0].asterisk.etc();
    let append = |file: &str, text: &str| fs::write(etc.join(file), fs::read_to_string(etc.join(file))? + text);
    append("asterisk.conf", "\nexecincludes = yes\n")?;
    append("pjsip.conf", "\n#exec sh /etc/asterisk/delay\n")?;
    let delay = "test -e /etc/asterisk/slow && mkdir /tmp/delayed 2>/dev/null && sleep 5.5\nexit 0\n";
    fs::write(etc.join("delay"), delay)?;
    power_on(lab, &[1])?;
    lab.hosts[0].asterisk.start()?;
    lab.hosts[0].asterisk.wait_ready(DEADLINE)?;
    lab.hosts[0].node_mut()?.start()?;
    eventually(DEADLINE, || lab.expect_no_drift(3))?;
    fs::write(etc.join("slow"), "")?;
    append("pjsip.conf", "\n")?;
    register(lab, 1)?;
    for (host, is_expected) in [(&lab.hosts[0], true), (&lab.hosts[1], false)] {
        let has_reloaded = host.node()?.said()?.contains("reloading res_pjsip");
        ensure!(has_reloaded == is_expected, "{} reloaded: {has_reloaded}", host.name);
    }
    Ok(())
}

fn asterisk_keeps_the_application_without_the_service_stanzas(lab: &mut Lab) -> Result<()> {
    let file = lab.hosts[0].asterisk.etc().join("pjsip.conf");
    let text = fs::read_to_string(&file)?;
    ensure!(text.contains("[fed-publisher]"), "{text}");
    fs::write(file, text.replace("fed-publisher", "unused"))?;
    // Nor does such a server start the standby loader.
    fs::write(lab.hosts[0].asterisk.etc().join("cli.conf"), "")?;
    lab.hosts[0].asterisk.kill()?;
    lab.hosts[0].restart_asterisk()?;
    asterisk_keeps_the_application_of_a_killed_node(lab)
}

/// Asterisk 22 crashes if it frees the application while a contact event is queued.
fn asterisk_keeps_the_application_of_a_killed_node(lab: &mut Lab) -> Result<()> {
    import(lab, 1, DEADLINE)?;
    let desks = Desks::register(lab)?;
    // Their names are numbered, so a new or a further subscriber shows.
    let subscribers = |host: &Host| {
        let listing = host.asterisk.cli("core show taskprocessors")?;
        let is_relevant = |name: &&str| name.contains("ari:application") || name.contains("endpoint:all");
        anyhow::Ok(BTreeSet::from_iter(
            listing.split_whitespace().filter(is_relevant).map(str::to_owned),
        ))
    };
    for host in [0, 2] {
        let before = subscribers(&lab.hosts[host])?;
        lab.hosts[host].node_mut()?.kill()?;
        desks.wait_offline(lab, host, DEADLINE)?;
        lab.hosts[host].node_mut()?.start()?;
        eventually(DEADLINE, || lab.expect_no_drift(3))?;
        let after = subscribers(&lab.hosts[host])?;
        ensure!(!before.is_empty() && before == after, "{before:?} became {after:?}");
        // Events still arrive.
        let (phone, server) = (&desks.0[1], &lab.hosts[host]);
        phone.register(server.sip())?;
        eventually(Duration::from_secs(5), || {
            lab.hosts[1].expect_located(phone.id(), server)
        })?;
    }
    Ok(())
}

/// Phones fail over to h2 from the same socket, so they answer their old servers too. Those return first.
fn the_first_qualify_after_a_power_cut_revives_no_contact(lab: &mut Lab) -> Result<()> {
    lab.hosts[0]
        .node()?
        .run(&["setting", "set", "qualify_frequency", "10"])?;
    import(lab, 1, DEADLINE)?;
    let desks = Desks::register(lab)?;
    for (old, third) in [(0, 2), (2, 0)] {
        let phone = &desks.0[old];
        settled(&lab.hosts[old], DEADLINE)?;
        power_off(lab, &[old])?;
        phone.register_for(lab.hosts[1].sip(), 3_600)?;
        eventually(DEADLINE, || lab.hosts[third].expect_located(phone.id(), &lab.hosts[1]))?;
        settled(&lab.hosts[1], DEADLINE)?;
        power_off(lab, &[1])?;
        lab.hosts[old].node_mut()?.start()?;
        lab.hosts[third].wait_peer_down(&lab.hosts[1], DEADLINE)?;
        lab.hosts[old].asterisk.start()?;
        eventually(DEADLINE, || {
            let shown = lab.hosts[old].asterisk.cli(&format!("pjsip show aor {}", phone.id()))?;
            ensure!(shown.contains(" Avail "), "not qualified: {shown}");
            Ok(())
        })?;
        power_on(lab, &[1])?;
        eventually(DEADLINE, || lab.expect_no_drift(3))?;
        lab.hosts[third].expect_located(phone.id(), &lab.hosts[1])?;
    }
    Ok(())
}

/// A lock on the realtime files holds up the tracking, as a storm does.
fn phones_move_and_take_calls_before_asterisk_tracks_them(lab: &mut Lab) -> Result<()> {
    disable_qualify(lab)?;
    let names = import(lab, 60, DEADLINE)?;
    let lock = |host: &Host| {
        let file = rusqlite::Connection::open(host.asterisk.realtime_folder().join("devices.db"))?;
        file.execute_batch("BEGIN IMMEDIATE; SELECT count(*) FROM tracked")?;
        Ok(file)
    };
    let locks = lab.hosts.iter().map(lock).collect::<Result<Vec<_>>>()?;
    let client = Sender::open(lab)?;
    let move_all = |host: usize, instance: u32| {
        for name in &names {
            ensure!(
                client.register(lab.hosts[host].sip(), name, instance)?,
                "{name} was refused"
            );
        }
        let wanted = Vec::from_iter(names.iter().map(|name| (host, client.contact(name, instance))));
        eventually(DEADLINE, || expect_bound(lab, &wanted))?;
        eventually(DEADLINE, || {
            let contacts = lab
                .hosts
                .iter()
                .map(|host| host.asterisk.contacts())
                .collect::<Result<Vec<_>>>()?;
            let count = contacts.iter().flatten().filter(|(aor, _)| names.contains(aor)).count();
            ensure!(count == names.len(), "{count} contacts");
            Ok(())
        })
    };
    // The last returns to a contact that was deleted without an event.
    for (host, instance) in [(0, 0), (0, 1), (1, 2), (2, 3), (0, 1)] {
        move_all(host, instance).with_context(|| format!("contact {instance} at h{}", host + 1))?;
    }
    let (desks, since) = (Desks::register(lab)?, Instant::now());
    (0..3).try_for_each(|host| desks.wait_callable(lab, host, &[], since, DEADLINE))?;
    drop(locks);
    move_all(1, 2)?;
    for host in &lab.hosts {
        let file = rusqlite::Connection::open(host.asterisk.realtime_folder().join("devices.db"))?;
        eventually(DEADLINE, || {
            let query = "SELECT count(*) FROM tracked WHERE id GLOB 'storm*[0-9]' AND NOT fresh";
            let count: u32 = file.query_row(query, [], |row| row.get(0))?;
            ensure!(count as usize == names.len(), "{} tracks {count} devices", host.name);
            Ok(())
        })?;
    }
    // Before the tracking began, the bridge deleted the first of these contacts and the registrar replaced the second.
    for (host, instance) in [(2, 3), (0, 0)] {
        move_all(host, instance).with_context(|| format!("back to contact {instance} at h{}", host + 1))?;
    }
    eventually(DEADLINE, || lab.expect_no_drift(3))
}

/// Phones leave the dead h1 for h2. Then all servers lose power, and h1 returns before h2.
fn a_power_cut_loses_no_registration_and_revives_none(lab: &mut Lab) -> Result<()> {
    disable_qualify(lab)?;
    let names = import(lab, 450, DEADLINE)?;
    let (desks, client) = (Desks::register(lab)?, Sender::open(lab)?);
    let register = |lab: &Lab, name: &str, host: usize| {
        ensure!(
            client.register(lab.hosts[host].sip(), name, host as u32)?,
            "{name} was refused"
        );
        Ok((host, client.contact(name, host as u32)))
    };
    let first = names.iter().enumerate().map(|(n, name)| register(lab, name, n % 2 * 2));
    let mut wanted = first.collect::<Result<Vec<_>>>()?;
    eventually(DEADLINE, || expect_bound(lab, &wanted))?;
    settled(&lab.hosts[0], DEADLINE)?;
    power_off(lab, &[0])?;
    desks.wait_offline(lab, 0, DEADLINE)?;
    for (n, name) in names.iter().enumerate().step_by(20) {
        wanted[n] = register(lab, name, 1)?;
    }
    let without = |down| Vec::from_iter(wanted.iter().filter(|(host, _)| *host != down).cloned());
    eventually(DEADLINE, || expect_bound(lab, &without(0)))?;
    lab.hosts[1..].iter().try_for_each(|host| settled(host, DEADLINE))?;

    power_off(lab, &[1, 2])?;
    power_on(lab, &[0, 2])?;
    eventually(DEADLINE, || expect_bound(lab, &without(1)))?;
    let returned = power_on(lab, &[1])?;
    // A node that withdraws this capability replaces its trunks later, which fails the calls of that moment.
    let query = "SELECT name FROM nodes WHERE capabilities NOT LIKE '%native_legs%'";
    let mut withdrawn = BTreeSet::new();
    eventually(DEADLINE, || {
        let rows = lab.hosts[2].node()?.json(&["sql", query])?["rows"].take();
        withdrawn.extend(serde_json::from_value::<Vec<[String; 1]>>(rows)?);
        expect_bound(lab, &wanted)
    })?;
    ensure!(withdrawn.is_empty(), "{withdrawn:?} withdrew native legs");
    (0..3).try_for_each(|host| desks.wait_callable(lab, host, &[], returned, DEADLINE))?;
    eventually(DEADLINE, || lab.expect_no_drift(3))?;

    // Each server starts as a whole, while the old sessions are still open.
    lab.hosts.iter().try_for_each(|host| settled(host, DEADLINE))?;
    power_off(lab, &[0, 1, 2])?;
    let returned = Instant::now();
    let start = |host: &mut Host| host.asterisk.start().and_then(|()| host.node_mut()?.start());
    lab.hosts.iter_mut().try_for_each(start)?;
    eventually(DEADLINE, || lab.expect_no_drift(3))?;
    expect_bound(lab, &wanted)?;
    (0..3).try_for_each(|host| desks.wait_callable(lab, host, &[], returned, DEADLINE))
}

/// Imports users, and returns their names once every Asterisk has them.
pub(super) fn import(lab: &mut Lab, users: usize, timeout: Duration) -> Result<Vec<String>> {
    let names: Vec<String> = (0..users).map(|number| format!("storm{number}")).collect();
    let row = |name: &String| format!("{name},{name},{}\n", password_of(name));
    let file = lab.folder().join("storm.csv");
    let desks = [0, 1, 2].map(|host| format!("{DESK}{host}"));
    let rows: String = desks.iter().chain(&names).map(row).collect();
    fed_tests::write_private(&file, &format!("user,device,password\n{rows}"))?;
    lab.hosts[0].node()?.run(&["user", "import", &file.to_string_lossy()])?;
    // Endpoints are written last, in order. Polling for drift meanwhile would double the time.
    let last = format!("pjsip show endpoint {}", names.iter().max().context("no users")?);
    for host in &lab.hosts {
        eventually(timeout, || {
            // Paces the polling; `eventually` waits for the state.
            sleep(Duration::from_secs(1));
            ensure!(
                host.asterisk.cli(&last)?.contains("ParameterName"),
                "{} is not provisioned",
                host.name
            );
            Ok(())
        })?;
    }
    eventually(timeout, || lab.expect_no_drift(3))?;
    Ok(names)
}

/// A phone at each host that takes calls, and registers only once.
pub(super) struct Desks(Vec<Phone>);

impl Desks {
    pub(super) fn register(lab: &Lab) -> Result<Self> {
        let register = |host: usize| {
            let phone = lab.registered(&format!("{DESK}{host}"), Transport::Udp, host)?;
            phone.register_for(lab.hosts[host].sip(), 3_600).map(|_| phone)
        };
        (0..3).map(register).collect::<Result<_>>().map(Self)
    }

    /// Waits until the host's session has ended.
    pub(super) fn wait_offline(&self, lab: &Lab, host: usize, timeout: Duration) -> Result<()> {
        eventually(timeout, || {
            let located = lab.hosts[(host + 1) % 3].locate(self.0[host].id())?;
            ensure!(matches!(located, Located::Refused(_)), "{located:?}");
            Ok(())
        })
    }

    /// Waits until the next host routes these users and the desk to `host`, prints that time, and calls the desk.
    pub(super) fn wait_callable(
        &self,
        lab: &Lab,
        host: usize,
        users: &[String],
        since: Instant,
        timeout: Duration,
    ) -> Result<()> {
        let [(callee, to), (caller, from)] = [host, (host + 1) % 3].map(|at| (&self.0[at], &lab.hosts[at]));
        for user in users.iter().map(String::as_str).chain([callee.id()]) {
            eventually(timeout, || from.expect_located(user, to))?;
        }
        println!(
            "    calls are routed to {} {:.1} s after its return",
            to.name,
            since.elapsed().as_secs_f64()
        );
        // The caller's server may have lost power too.
        eventually(timeout, || to.expect_located(caller.id(), from))?;
        let mut call = caller.call(from.sip(), callee.id())?;
        call.wait_answer(DEADLINE)
            .with_context(|| format!("calling {} from {}", to.name, from.name))?;
        let incoming = callee.incoming(DEADLINE)?;
        both_hear(&call, caller, &incoming, callee)?;
        call.hang_up()?;
        incoming.wait_hang_up(DEADLINE).map(drop)
    }
}

/// Kills fed-node and Asterisk. The fault plans cover the loss of unsynced writes.
pub(super) fn power_off(lab: &mut Lab, hosts: &[usize]) -> Result<()> {
    hosts.iter().try_for_each(|host| lab.hosts[*host].node_mut()?.kill())?;
    hosts.iter().try_for_each(|host| lab.hosts[*host].asterisk.kill())
}

/// Starts fed-node, and Asterisk once the old sessions have expired: a route then shows that the server works again.
/// Returns when Asterisk was started.
pub(super) fn power_on(lab: &mut Lab, hosts: &[usize]) -> Result<Instant> {
    for host in hosts {
        lab.hosts[*host].node_mut()?.start()?;
    }
    for host in hosts {
        lab.hosts[2].wait_peer_down(&lab.hosts[*host], DEADLINE)?;
    }
    let returned = Instant::now();
    hosts.iter().try_for_each(|host| lab.hosts[*host].asterisk.start())?;
    Ok(returned)
}

/// Fails unless the live bindings, without those of the desks, are exactly these hosts and contacts.
pub(super) fn expect_bound(lab: &Lab, wanted: &[(usize, String)]) -> Result<()> {
    let query = format!("SELECT node || ' ' || contact FROM bindings WHERE live AND device NOT LIKE '{DESK}%'");
    let rows = lab.hosts[2].node()?.json(&["sql", &query])?["rows"].take();
    let bound = BTreeSet::from_iter(serde_json::from_value::<Vec<[String; 1]>>(rows)?.into_iter().flatten());
    let wanted = BTreeSet::from_iter(
        wanted
            .iter()
            .map(|(host, contact)| format!("{} {contact}", lab.hosts[*host].name)),
    );
    for (what, these) in [("stale", &bound - &wanted), ("missing", &wanted - &bound)] {
        ensure!(
            these.is_empty(),
            "{} bindings are {what}, such as {:?}",
            these.len(),
            these.first()
        );
    }
    Ok(())
}

/// Waits until the node's sync watermark has reached the current revision. Asterisk has then saved its contacts.
pub(crate) fn settled(host: &Host, timeout: Duration) -> Result<()> {
    let revision = host.node()?.json(&["status"])?["revision"]
        .as_u64()
        .context("no revision")?;
    let file = host.node()?.data_dir().join("settled");
    eventually(timeout, || {
        let text = fs::read_to_string(&file).with_context(|| file.display().to_string())?;
        let noted: u64 = text.lines().last().context("an empty file")?.parse()?;
        ensure!(noted >= revision, "{} has noted {noted} of {revision}", host.name);
        Ok(())
    })
}
