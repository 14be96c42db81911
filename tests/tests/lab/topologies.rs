//! The labs that cases of several features share. A feature with a lab of its own defines it itself.

use anyhow::Result;
use fed_tests::lab::Version::{V16, V22};
use fed_tests::lab::{Lab, Provisioning, Reached, Setup, Version};

use crate::support::{carrier, office};

/// A kind of lab. Cases with the same name of a topology can run on the same lab, one after another.
pub(crate) struct Topology {
    pub(crate) name: &'static str,
    pub(crate) start: fn() -> Result<Lab>,
}

/// No host at all.
pub(crate) static EMPTY: Topology = Topology {
    name: "empty",
    start: || Lab::start(&[V22; 0]),
};

/// Asterisk 22 and 16 without fed-node.
pub(crate) static PLAIN: Topology = Topology {
    name: "plain",
    start: || Lab::start(&[V22, V16]),
};

/// Asterisk 22 and 16 without phones or trunks of their own. Each case consumes it, so that the next finds it bare.
pub(crate) static BARE: Topology = Topology {
    name: "bare",
    start: || Lab::start_federated(&[V22, V16].map(Setup::bare)),
};

/// Asterisk 22 and 16, which know each other by names in `/etc/hosts`.
pub(crate) static NAMED: Topology = Topology {
    name: "named",
    start: || {
        Lab::start_federated(&[V22, V16].map(|version| Setup {
            reached: Reached::Name,
            ..Setup::of(version)
        }))
    },
};

/// One server with Asterisk 16.
pub(crate) static SINGLE: Topology = Topology {
    name: "single",
    start: || Lab::start_federated(&[V16]),
};

/// Asterisk 22 and 16.
pub(crate) static PAIR: Topology = Topology {
    name: "pair",
    start: || Lab::start_federated(&[V22, V16]),
};

/// Asterisk 22, 22 and 16.
pub(crate) static TRIO: Topology = Topology {
    name: "trio",
    start: || Lab::start_federated(&[V22, V22, V16]),
};

/// As [`TRIO`], where the second server asks for routes through Stasis.
pub(crate) static MIXED: Topology = Topology {
    name: "mixed",
    start: || Lab::start_federated(&[Setup::of(V22), stasis(V22), Setup::of(V16)]),
};

/// Asterisk 22, 16, and 22 with realtime provisioning, all with labelled prompts and call records. A plain Asterisk is
/// their provider.
pub(crate) static OFFICE: Topology = Topology {
    name: "office",
    start: || start_office(false),
};

/// As [`OFFICE`], where the second server is an edge.
pub(crate) static BRANCH: Topology = Topology {
    name: "branch",
    start: || start_office(true),
};

fn start_office(edge: bool) -> Result<Lab> {
    let [first, second, third] = [V22, V16, V22].map(|version| Setup {
        call_records: true,
        ..Setup::labelled(version)
    });
    let lab = Lab::start_federated(&[first, Setup { edge, ..second }, realtime(third)])?;
    // The branch keeps the default, with which the lab's Asterisk 22 has no native legs.
    let lab = carrier::connect(if edge { lab } else { with_native_legs(lab)? })?;
    office::add_lines(&lab).map(|()| lab)
}

pub(crate) fn with_native_legs(mut lab: Lab) -> Result<Lab> {
    lab.hosts[0].node()?.run(&["setting", "set", "trunk_media", "native"])?;
    fed_tests::eventually(crate::support::DEADLINE, || lab.expect_no_drift(lab.hosts.len()))?;
    Ok(lab)
}

pub(crate) fn stasis(version: Version) -> Setup {
    Setup {
        stasis: true,
        ..Setup::of(version)
    }
}

pub(crate) fn realtime(setup: Setup) -> Setup {
    Setup {
        provisioning: Some(Provisioning::Realtime),
        ..setup
    }
}
