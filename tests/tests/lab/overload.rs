//! An overloaded server refuses new calls with 503, and nothing else.
//!
//! Real overload would disturb the labs beside this one; `make bench-rate` has it. Here a firewall drops fed-node's
//! probes, as a full socket buffer does.

use anyhow::{Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::{Host, Lab};
use fed_tests::phone::Behaviour;
use fed_tests::sampler::metric;

use crate::emergency::route;
use crate::runner::{Case, gate};
use crate::support::carrier::{Scripted, talk};
use crate::support::{DEADLINE, Roles, User, in_roles};
use crate::topologies::OFFICE;

pub(crate) fn cases() -> Vec<Case> {
    vec![gate(&OFFICE).once(an_overloaded_server_refuses_new_calls_only_and_recovers)]
}

/// More than pass in a burst.
const FLOOD: usize = 50;

/// Calls a busy phone many times at once, and returns how many calls got 503.
fn flood(caller: &User, callee: &User, count: usize) -> Result<usize> {
    let calls: Vec<_> = (0..count).map(|_| caller.call(&callee.number)).collect::<Result<_>>()?;
    let mut refused = 0;
    for mut call in calls {
        let status = call.wait_refusal(DEADLINE)?.status;
        ensure!([486, 503].contains(&status), "status {status}");
        refused += usize::from(status == 503);
    }
    Ok(refused)
}

fn reports(host: &Host) -> Result<u64> {
    metric(&host.namespace, "fed_node_overload_reports_total")
}

fn an_overloaded_server_refuses_new_calls_only_and_recovers(lab: &mut Lab) -> Result<()> {
    [(0, 1), (1, 0)].into_iter().try_for_each(|(near, far)| {
        let result = in_roles(lab, near, far, overload_near);
        lab.hosts[near].namespace.accept_incoming().and(result)
    })
}

fn overload_near(t: &Roles<'_>) -> Result<()> {
    let (ann, busy) = (t.user("ann", t.near, "")?, t.user("busy", t.near, "")?);
    let (bob, cid) = (t.user("bob", t.far, "")?, t.user("cid", t.third, "")?);
    let dispatcher = Scripted::new(t, &[t.near], "")?;
    let emergency = route(t, &[&dispatcher.trunk])?;
    busy.phone.behave(Behaviour::Refuse(486));
    let (mut established, answered) = (bob.connect(&ann.number)?, ann.incoming()?);

    t.near.namespace.drop_incoming("ip saddr 127.102.101.100")?;
    let before = reports(t.near)?;
    // Only frequent calls make the node check its Asterisk.
    eventually(DEADLINE, || {
        flood(&ann, &busy, 4)?;
        ensure!(reports(t.near)? > before, "the node reports no overload");
        Ok(())
    })?;
    for caller in [&ann, &cid] {
        let refused = flood(caller, &busy, FLOOD)?;
        ensure!(
            (1..FLOOD).contains(&refused),
            "{refused} calls of {} got 503",
            caller.id
        );
    }
    talk(ann.call(&emergency)?, &ann.phone, &dispatcher.phone)?;
    talk(cid.call(&bob.number)?, &cid.phone, &bob.phone)?;
    established.rtp().wait_voice(&ann.phone, DEADLINE)?;
    answered.rtp().wait_voice(&bob.phone, DEADLINE)?;
    established.hang_up()?;

    t.near.namespace.accept_incoming()?;
    eventually(DEADLINE, || {
        let before = reports(t.near)?;
        talk(bob.call(&ann.number)?, &bob.phone, &ann.phone)?;
        ensure!(reports(t.near)? == before, "the node still reports overload");
        Ok(())
    })
}
