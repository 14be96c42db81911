//! Two offices with a PBX each, their phones and their carriers.

use std::net::SocketAddr;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::Version::{V16, V22};
use fed_tests::lab::pbx::{Pbx, Style};
use fed_tests::lab::{Host, Lab, Setup, Version, fed_node_binary, password_of};
use fed_tests::phone::{Call, Leg, Phone, Transport};

use crate::support::carrier::{contains, talk};
use crate::support::{DEADLINE, User};
use crate::topologies::{Topology, realtime};

/// A stand-in for FreePBX on Asterisk 22, and a hand-written PBX on 16. Neither has joined.
pub(crate) static ALONE: Topology = Topology {
    name: "two offices",
    start: || start(&[V22, V16].map(Setup::labelled)),
};

/// The same with the versions swapped.
pub(super) static SWAPPED: Topology = Topology {
    name: "two offices, swapped",
    start: || start(&[V16, V22].map(Setup::labelled)),
};

/// As [`ALONE`], both adopted, and a third server that is no home and has realtime provisioning.
pub(super) static HOMES: Topology = Topology {
    name: "homes",
    start: || {
        let mut lab = start(&[
            Setup::labelled(V22),
            Setup::labelled(V16),
            realtime(Setup::labelled(Version::V22)),
        ])?;
        join(&mut lab).map(|()| lab)
    },
};

pub(super) fn pbx(host: usize) -> Pbx {
    [Pbx::new(1, Style::Generated), Pbx::new(2, Style::Written)][host].clone()
}

fn start(setups: &[Setup]) -> Result<Lab> {
    let lab = Lab::start_configured(setups, |lab| (0..2).try_for_each(|at| pbx(at).write(&lab.hosts[at])))?;
    pbx(0).apply(&lab.hosts[0]).map(|()| lab)
}

/// Follows the manual: each server joins, restarts its Asterisk once, and adopts its extensions.
pub(crate) fn join(lab: &mut Lab) -> Result<()> {
    join_with(lab, &fed_node_binary()?)
}

pub(super) fn join_with(lab: &mut Lab, program: &Path) -> Result<()> {
    lab.federate(program)?;
    restart(lab)?;
    lab.wait_healthy(2 * DEADLINE)?;
    lab.hosts[..2].iter().try_for_each(|host| run(host, "adopt").map(drop))
}

pub(super) fn restart(lab: &mut Lab) -> Result<()> {
    for host in &mut lab.hosts {
        host.asterisk.process()?.stop(DEADLINE)?;
        host.asterisk.start()?;
    }
    lab.hosts
        .iter_mut()
        .try_for_each(|host| host.asterisk.wait_ready(2 * DEADLINE))
}

pub(super) fn run(host: &Host, line: &str) -> Result<String> {
    host.node()?.run(&Vec::from_iter(line.split_whitespace()))
}

/// The dialled number of each call that the PBX has written to its own call records.
pub(super) fn recorded_numbers(host: &Host) -> Vec<String> {
    let file = host.asterisk.etc().with_file_name("log").join("cdr-csv/Master.csv");
    let text = std::fs::read_to_string(file).unwrap_or_default();
    Vec::from_iter(
        text.lines()
            .filter_map(|row| Some(row.split(',').nth(2)?.replace('"', ""))),
    )
}

/// Waits until the PBX has recorded a call to a number, after the records that it had `before`.
pub(super) fn records(host: &Host, before: usize, number: &str) -> Result<()> {
    eventually(DEADLINE, || {
        let new = recorded_numbers(host).split_off(before);
        ensure!(new.iter().any(|of| of == number), "the new records are for {new:?}");
        Ok(())
    })
}

/// A phone that is registered at a server.
pub(super) fn phone(lab: &Lab, id: &str, password: &str, host: usize) -> Result<User> {
    let (phone, server) = (lab.phone(id, password, Transport::Udp)?, lab.hosts[host].sip());
    phone.enable_keypad();
    phone.register(server).with_context(|| format!("{id} registers"))?;
    let (id, number) = (id.to_owned(), id.to_owned());
    Ok(User {
        id,
        number,
        phone,
        server,
    })
}

/// A user of the federation with this number, registered at a server.
pub(super) fn native(lab: &Lab, id: &str, number: &str, host: usize) -> Result<User> {
    lab.add_user(2, id, &["--number", number])?;
    let (phone, server) = (lab.registered(id, Transport::Udp, host)?, lab.hosts[host].sip());
    phone.enable_keypad();
    dialable(lab, number)?;
    let (id, number) = (id.to_owned(), number.to_owned());
    Ok(User {
        id,
        number,
        phone,
        server,
    })
}

/// Waits until both homes have a number of another server in their dialplans, or are its home.
pub(super) fn dialable(lab: &Lab, number: &str) -> Result<()> {
    for (host, context) in lab.hosts.iter().zip(["ext-local", "extensions"]) {
        eventually(DEADLINE, || {
            contains(
                &host.asterisk.cli(&format!("dialplan show {context}"))?,
                &format!("'{number}'"),
            )
        })?;
    }
    Ok(())
}

/// Whether the aor of an extension has a stand-in contact that Asterisk would dial.
pub(crate) fn has_stand_in(home: &Host, extension: &str) -> Result<bool> {
    let shown = home.asterisk.cli(&format!("pjsip show aor {extension}"))?;
    let is_usable = |line: &str| line.contains("Avail") || line.contains("NonQual");
    let mut contacts = shown
        .lines()
        .filter(|line| line.contains(&format!("Contact:  {extension}/")));
    Ok(contacts.clone().count() == 1 && contacts.any(|line| line.contains("sip:0~v~") && is_usable(line)))
}

/// Registers the phone of a home's extension at a server, and waits until its home knows.
pub(super) fn visit(lab: &Lab, user: &mut User, host: usize) -> Result<()> {
    let home = usize::from(user.id.starts_with('2'));
    lab.register(&user.phone, host)?;
    user.server = lab.hosts[host].sip();
    eventually(DEADLINE, || {
        ensure!(
            has_stand_in(&lab.hosts[home], &user.id)? == (host != home),
            "{} at {host}",
            user.id
        );
        Ok(())
    })
}

/// The phones of one office.
pub(super) struct Site {
    pub(super) digit: usize,
    /// Extensions x01 and x02.
    pub(super) first: User,
    pub(super) second: User,
    pub(super) carrier: User,
}

impl Site {
    pub(super) fn both(lab: &Lab) -> Result<[Self; 2]> {
        Ok([Self::at(lab, 0)?, Self::at(lab, 1)?])
    }

    pub(super) fn at(lab: &Lab, host: usize) -> Result<Self> {
        let digit = host + 1;
        let own = |id: &str| phone(lab, id, &password_of(id), host);
        let site = Self {
            digit,
            first: own(&format!("{digit}01"))?,
            second: own(&format!("{digit}02"))?,
            carrier: own("carrier")?,
        };
        for user in [&site.first, &site.second]
            .into_iter()
            .filter(|_| lab.hosts[host].node().is_ok())
        {
            lab.hosts
                .iter()
                .try_for_each(|at| eventually(DEADLINE, || at.expect_located(&user.id, &lab.hosts[host])))?;
        }
        Ok(site)
    }

    /// One of the site's numbers, with `x` for its digit.
    pub(super) fn number(&self, pattern: &str) -> String {
        pattern.replace('x', &self.digit.to_string())
    }

    /// A call from outside that has chosen these keys in the menu.
    pub(super) fn through_menu(&self, keys: &str) -> Result<Call> {
        let call = self.carrier.connect(&self.number("555x0000"))?;
        call.rtp().wait_prompt("hello-world", DEADLINE)?;
        call.rtp().press(keys).map(|()| call)
    }

    /// Checks that the carrier gets the call, with audio and from this number.
    pub(super) fn goes_out(&self, call: Call, caller: &Phone, presented: &str) -> Result<()> {
        contains(&talk(call, caller, &self.carrier.phone)?, &self.number(presented))
    }
}

/// Its aor takes no other contact while this one lasts.
impl Drop for Site {
    fn drop(&mut self) {
        let server: SocketAddr = self.second.server;
        // The server may be down.
        let _ = self.second.phone.unregister(server);
    }
}

/// Checks that the callee's phone rings, shows `shown`, and that both hear each other.
pub(super) fn reaches(caller: &User, dialled: &str, callee: &User, shown: &str) -> Result<()> {
    let from = talk(caller.call(dialled)?, &caller.phone, &callee.phone);
    contains(
        &from.with_context(|| format!("{} dials {dialled}", caller.id))?,
        &format!("sip:{shown}@"),
    )
}

/// Waits until a line shows this extension of a site, under the number `shown`.
pub(super) fn displays(line: &mut Leg, site: u8, extension: &str, shown: &str) -> Result<()> {
    eventually(DEADLINE, || {
        line.poll()?;
        let party = line.display().context("no display")?;
        let is_right = party.name == format!("Site {site} {extension}") && party.number == shown;
        ensure!(is_right, "{party:?} instead of {shown}");
        Ok(())
    })
}
