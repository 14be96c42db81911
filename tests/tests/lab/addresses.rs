//! Nodes that reach each other by IPv6 and by name: real Asterisks 22 and 16 at IPv6 addresses, and 22 and 16 whose addresses are names.
//! A node is known by the address it is reached at, so calls are tried within each kind.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use fed_tests::lab::Version::{V16, V22};
use fed_tests::lab::{Lab, Located, Reached, Setup};
use fed_tests::phone::Transport;
use fed_tests::{both_hear, eventually};

use crate::runner::{Case, full, gate};
use crate::topologies::Topology;

const SOON: Duration = Duration::from_secs(15);

/// Asterisk 22 and 16 at IPv6 addresses, and 22 and 16 with names.
static ADDRESSES: Topology = Topology {
    name: "addresses",
    start: || {
        let hosts = [
            (V22, Reached::V6),
            (V16, Reached::V6),
            (V22, Reached::Name),
            (V16, Reached::Name),
        ];
        Lab::start_federated(&hosts.map(|(version, reached)| Setup {
            reached,
            ..Setup::of(version)
        }))
    },
};

pub(crate) fn cases() -> Vec<Case> {
    vec![
        gate(&ADDRESSES)
            .once(all_ways)
            .named("calls_connect_both_ways_between_nodes_reached_by_ipv6_and_by_name"),
        full(&ADDRESSES)
            .once(iax2_name)
            .named("an_iax2_trunk_follows_its_providers_name")
            .consuming(),
    ]
}

fn all_ways(lab: &mut Lab) -> Result<()> {
    let mut phones = Vec::new();
    for at in 0..lab.hosts.len() {
        let user = format!("user{at}");
        lab.add_user(at, &user, &["--number", &format!("100{at}")])?;
        phones.push(lab.registered(&user, Transport::Udp, at)?);
    }
    for (from, caller) in phones.iter().enumerate() {
        // The other one of its kind.
        for (to, callee) in phones.iter().enumerate().filter(|(to, _)| *to == from ^ 1) {
            let host = &lab.hosts[to];
            let located = lab.hosts[from].locate(callee.id())?;
            ensure!(
                matches!(&located, Located::At { address, .. } if *address == host.advertised),
                "{} says {located:?}, not {}",
                lab.hosts[from].name,
                host.advertised
            );
            // By the federation, and by the customer's own `Dial(PJSIP/..)`.
            for dialled in [format!("100{to}"), format!("7{}", callee.id())] {
                let what = || {
                    let from = &lab.hosts[from];
                    format!(
                        "{dialled} at {} ({:?}), at {}",
                        from.name,
                        from.asterisk.version(),
                        host.advertised
                    )
                };
                let mut call = caller.call(lab.hosts[from].sip(), &dialled).with_context(what)?;
                call.wait_answer(SOON).with_context(what)?;
                let incoming = callee.incoming(SOON).with_context(what)?;
                both_hear(&call, caller, &incoming, callee).with_context(what)?;
                call.hang_up().with_context(what)?;
                incoming.wait_hang_up(SOON).with_context(what)?;
                println!("    {}: answered and heard", what());
            }
        }
    }
    lab.expect_no_drift(lab.hosts.len())
}

/// The name is unknown at first, then has an address, then another.
fn iax2_name(lab: &mut Lab) -> Result<()> {
    let (host, password) = (&lab.hosts[2], lab.folder().join("password"));
    fed_tests::write_private(&password, "iax-secret")?;
    // With this file, chan_iax2 skips a reload if nothing has changed.
    fs::write(host.asterisk.etc().join("users.conf"), "[general]\n")?;
    for line in [
        "provider add iax --host iax.lab.example --protocol iax2".to_owned(),
        format!(
            "trunk add iax --provider iax --node h3 --username pbx --password-file {}",
            password.display()
        ),
    ] {
        host.node()?.run(&Vec::from_iter(line.split(' ')))?;
    }
    let has_peer = |address: &str| {
        eventually(2 * SOON, || {
            let peers = host.asterisk.cli("iax2 show peers")?;
            ensure!(peers.contains("fed-line-iax") && peers.contains(address), "{peers}");
            Ok(())
        })
    };
    has_peer("")?;
    let file = host.asterisk.etc().with_file_name("hosts");
    let others = fs::read_to_string(&file)?;
    for address in ["10.77.0.98", "10.77.0.99"] {
        fs::write(&file, format!("{others}{address} iax.lab.example\n"))?;
        has_peer(address)?;
    }
    Ok(())
}
