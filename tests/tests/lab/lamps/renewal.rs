//! A phone whose lamps would freeze is told to subscribe again.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::Lab;
use fed_tests::phone::Transport;

use super::{IDLE, IN_USE};
use crate::support::office::shows;
use crate::support::{DEADLINE, Roles, restore};

pub(super) fn the_subscriptions_of_a_phone_that_moves_are_ended_over_udp_nat_and_tcp(t: &Roles<'_>) -> Result<()> {
    let profile = t.name("nat");
    t.run(&format!("profile add {profile} --set rewrite_contact=yes"))?;
    let (staying, flags) = (t.user("staying", t.near, "")?, format!("--profile {profile}"));
    let kept = staying.subscribe("dialog", &staying.number)?;
    let (plain, nat) = (t.offline_user("plain", "")?, t.offline_user("nat", &flags)?);
    nat.phone.use_private_address();
    nat.phone.drop_unsolicited();
    let mut tcp = t.offline_user("tcp", &flags)?;
    tcp.phone = t.lab.phone_of(&tcp.id, Transport::Tcp)?;

    let mut lamps = Vec::new();
    for mut user in [plain, nat, tcp] {
        t.register(&mut user, t.near)?;
        let lamp = user.subscribe("dialog", &staying.number)?;
        lamp.wait_for(IDLE, DEADLINE)?;
        // Some phones unregister before they move.
        if lamps.len() == 1 {
            user.phone.unregister(user.server)?;
        }
        t.register(&mut user, t.far)?;
        lamps.push((user, lamp));
    }
    lamps[0].1.wait_deactivated(DEADLINE).context("UDP")?;
    lamps[1].1.wait_terminated(DEADLINE).context("NAT")?;
    lamps[2].1.wait_terminated(DEADLINE).context("TCP")?;
    eventually(DEADLINE, || {
        let left = t.near.asterisk.cli("pjsip show subscriptions inbound")?;
        ensure!(lamps.iter().all(|(user, _)| !left.contains(&user.id)), "{left}");
        Ok(())
    })?;

    let renewed = lamps.iter().map(|(user, _)| user.subscribe("dialog", &staying.number));
    let renewed = renewed.collect::<Result<Vec<_>>>()?;
    let mut call = staying.connect(&lamps[0].0.number)?;
    for lamp in renewed.iter().chain([&kept]) {
        lamp.wait_for(IN_USE, DEADLINE)?;
    }
    call.hang_up()
}

pub(super) fn the_subscriptions_that_a_restart_of_asterisk_has_lost_are_ended(lab: &mut Lab) -> Result<()> {
    for near in [0, 1] {
        let t = Roles::new(lab, near, 1 - near);
        let (ann, bob) = (t.user("ann", t.near, "--mailbox 1")?, t.user("bob", t.far, "")?);
        let lamps = [
            ann.subscribe("dialog", &bob.number)?,
            eventually(DEADLINE, || ann.subscribe("message-summary", &ann.id))?,
        ];
        lamps[0].wait_for(IDLE, DEADLINE)?;
        // The phones of earlier cases may still be subscribed.
        eventually(DEADLINE, || {
            let copies = t.near.asterisk.cli("database show fed-subscriptions")?;
            let own = copies.matches(&format!(r#""endpoint":"{}""#, ann.id)).count();
            ensure!(own == 2, "{copies}");
            Ok(())
        })?;
        // Asterisk commits its database once a second.
        ensure!(
            lamps[0].wait_deactivated(Duration::from_secs(2)).is_err(),
            "ended early"
        );

        // The second time, the whole server restarts.
        if near == 1 {
            lab.hosts[near].node_mut()?.kill()?;
        }
        lab.hosts[near].asterisk.kill()?;
        restore(lab)?;
        lamps.iter().try_for_each(|lamp| lamp.wait_deactivated(DEADLINE))?;
        let (lamp, mut call) = (ann.subscribe("dialog", &bob.number)?, bob.connect(&ann.number)?);
        lamp.wait_for(IN_USE, DEADLINE)?;
        call.hang_up()?;
        lamp.wait_for(IDLE, DEADLINE)?;
        shows(&lab.hosts[near], "database show fed-subscriptions", "1 results")?;
    }
    Ok(())
}

pub(super) fn a_realtime_server_keeps_its_subscriptions_across_a_restart(lab: &mut Lab) -> Result<()> {
    let t = Roles::new(lab, 2, 0);
    let profile = t.name("nat");
    t.run(&format!("profile add {profile} --set rewrite_contact=yes"))?;
    let (mut ann, bob) = (
        t.offline_user("ann", &format!("--profile {profile}"))?,
        t.user("bob", t.far, "")?,
    );
    ann.phone.use_private_address();
    ann.phone.drop_unsolicited();
    t.register(&mut ann, t.near)?;
    let (lamp, cat) = (ann.subscribe("dialog", &bob.number)?, t.user("cat", t.far, "")?);
    lamp.wait_for(IDLE, DEADLINE)?;
    lab.hosts[2].asterisk.process()?.stop(DEADLINE)?;
    restore(lab)?;
    let mut call = bob.connect(&cat.number)?;
    lamp.wait_for(IN_USE, DEADLINE)?;
    call.hang_up()?;
    lamp.wait_for(IDLE, DEADLINE).map(drop)
}
