//! Takeover of a queue: from the death of its owner until a waiting caller rings a member through the next owner.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::Lab;
use fed_tests::phone::{Behaviour, Transport};

const DEADLINE: Duration = Duration::from_secs(60);

/// Each server dies twice, so the leader is among them.
const ROUNDS: usize = 6;

pub(crate) fn measure(lab: &mut Lab) -> Result<()> {
    let mut times = (0..ROUNDS)
        .map(|round| take_over(lab, round))
        .collect::<Result<Vec<_>>>()?;
    times.sort_unstable();
    println!("takeover of a queue (target: at most 5 s), {ROUNDS} rounds: {times:.2?}");
    Ok(())
}

fn take_over(lab: &mut Lab, round: usize) -> Result<Duration> {
    let [owner, near, far] = [0, 1, 2].map(|offset| (round + offset) % 3);
    let [caller, member, queue, number] = ["caller", "member", "queue", "55"].map(|stem| format!("{stem}{round}"));
    lab.add_user(near, &caller, &[])?;
    lab.add_user(far, &member, &[])?;
    let name = lab.hosts[owner].name.clone();
    let add = format!("queue add {queue} --number {number} --member {member} --node {name} --ring-timeout 60");
    lab.hosts[near].node()?.run(&add.split(' ').collect::<Vec<_>>())?;
    let (caller, member) = (
        lab.registered(&caller, Transport::Udp, near)?,
        lab.registered(&member, Transport::Udp, far)?,
    );
    member.behave(Behaviour::Ring);
    eventually(DEADLINE, || {
        let route = lab.hosts[near].node()?.run(&["route", &number, "--explain"])?;
        ensure!(route.contains(&format!("hosted at {name}")), "{route}");
        Ok(())
    })?;
    let mut call = caller.call(lab.hosts[near].sip(), &number)?;
    call.wait_answer(DEADLINE)?;
    let ringing = member.incoming(DEADLINE)?;

    let died = Instant::now();
    lab.network.plug(&name, false)?;
    lab.hosts[owner].node_mut()?.kill()?;
    lab.hosts[owner].asterisk.kill()?;
    ringing.wait_cancel(DEADLINE)?;
    let incoming = member.incoming(DEADLINE)?;
    incoming.answer()?;
    call.rtp().wait_voice(&member, DEADLINE)?;
    call.hang_up()?;

    lab.network.plug(&name, true)?;
    lab.hosts[owner].restart_asterisk()?;
    lab.hosts[owner].node_mut()?.start()?;
    lab.wait_healthy(DEADLINE)?;
    Ok(incoming.at - died)
}
