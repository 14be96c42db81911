//! Servers that share a floating address, and the phones that know only that address.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::Version::{V16, V22};
use fed_tests::lab::{Lab, Provisioning, Setup};
use serde_json::json;

use crate::support::sql::{expect, wait_for_ami};
use crate::support::{DEADLINE, Roles, User};
use crate::survival::conversation::{CALLER, Conversation};
use crate::topologies::Topology;

pub(crate) const IP: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 77, 0, 50));
pub(crate) const FLOATING: SocketAddr = SocketAddr::new(IP, 5060);

const fn realtime(setup: Setup) -> Setup {
    Setup {
        provisioning: Some(Provisioning::Realtime),
        ..setup
    }
}

pub(crate) static TWO: Topology = Topology {
    name: "floating pair",
    start: || start(&[Setup::bare(V22), Setup::bare(V16)]),
};

pub(crate) static THREE: Topology = Topology {
    name: "floating trio",
    start: || start(&[Setup::bare(V16), Setup::bare(V22), Setup::bare(V22)]),
};

pub(crate) static REALTIME: Topology = Topology {
    name: "floating realtime",
    start: || start(&[realtime(Setup::bare(V16)), realtime(Setup::bare(V22)), Setup::bare(V22)]),
};

pub(crate) static REALTIME_PAIR: Topology = Topology {
    name: "floating realtime pair",
    start: || start(&[realtime(Setup::bare(V16)), realtime(Setup::bare(V22))]),
};

pub(crate) static WITHOUT: Topology = Topology {
    name: "before floating",
    start: || prepare(&[Setup::bare(V22); 3]),
};

/// The first host holds the address, and the second is its heir.
fn start(hosts: &[Setup]) -> Result<Lab> {
    let mut lab = prepare(hosts)?;
    lab.float(&[(FLOATING, &[0, 1])]).map(|()| lab)
}

fn prepare(hosts: &[Setup]) -> Result<Lab> {
    let moved = hosts.iter().map(|setup| Setup {
        sip_port: 5070,
        call_records: true,
        labelled_prompts: true,
        ..*setup
    });
    let lab = Lab::start_federated(&Vec::from_iter(moved))?;
    wait_for_ami(&Roles::new(&lab, 0, 1)).map(|()| lab)
}

/// A phone that registers for an hour, supports `Replaces`, and is behind a NAT that admits only the floating address.
pub(crate) fn desk_phone(lab: &Lab, stem: &str) -> Result<User> {
    let mut user = Roles::new(lab, 0, 1).offline_user(stem, "")?;
    user.server = FLOATING;
    user.phone.drop_unsolicited();
    user.phone.use_private_address();
    user.phone.support_replaces(true);
    register(lab, &user).map(|()| user)
}

pub(crate) fn register(lab: &Lab, user: &User) -> Result<()> {
    eventually(DEADLINE, || user.phone.register_for(FLOATING, 3_600))?;
    let bindings = format!("SELECT count(*) FROM bindings WHERE device = '{}'", user.id);
    (0..2).try_for_each(|host| expect(&Roles::new(lab, host, 1 - host), &bindings, json!([[1]])))
}

/// A user at a server's own address.
pub(crate) fn fixed_phone(lab: &Lab, stem: &str, host: usize) -> Result<User> {
    Roles::new(lab, 0, 1).user(stem, &lab.hosts[host], "")
}

pub(crate) fn call(caller: &User, callee: &User) -> Result<Conversation> {
    Conversation::by(&callee.number, caller.clone(), callee.clone())
        .with_context(|| format!("{} calls {}", caller.id, callee.id))
}

/// A call in its first half second is not resumed.
pub(crate) fn let_calls_age() {
    sleep(Duration::from_millis(500));
}

/// Each calls the other, and that phone rings once.
pub(crate) fn call_each_other(one: &User, other: &User) -> Result<()> {
    for (caller, callee) in [(one, other), (other, one)] {
        let rung = callee.phone.invites();
        let mut call = call(caller, callee)?;
        call.shows_each_other()?;
        call.hold_and_resume()?;
        call.hang_up(CALLER)?;
        ensure!(callee.phone.invites() == rung + 1, "{} rang more than once", callee.id);
    }
    Ok(())
}

/// The map and the registrars have the phones at `holder`, and nowhere else.
pub(crate) fn only_at(lab: &Lab, holder: usize, users: &[&User]) -> Result<()> {
    let (t, name) = (Roles::new(lab, 0, 1), &lab.hosts[holder].name);
    for user in users {
        for table in ["bindings", "contacts"] {
            let statement = format!("SELECT node FROM {table} WHERE device = '{}'", user.id);
            expect(&t, &statement, json!([[name]]))?;
        }
    }
    Ok(())
}

/// Waits until the phones on the floating address have replaced their legs.
pub(crate) fn replaced(call: &mut Conversation) -> Result<()> {
    for (leg, user) in call.legs.iter_mut().zip(&call.users) {
        if user.server == FLOATING {
            leg.wait_replaced(DEADLINE).with_context(|| user.id.clone())?;
        }
    }
    Ok(())
}

/// That has happened without ringing, and the call works as before.
pub(crate) fn resumed(call: &mut Conversation) -> Result<()> {
    replaced(call)?;
    call.talk()?;
    call.shows_each_other()?;
    ensure!(call.rung() == [0, 1], "the phones rang {:?} times", call.rung());
    Ok(())
}
