//! Queues and rooms during a drain.

use anyhow::{Context, Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::{Host, Lab};
use fed_tests::phone::Phone;

use super::{DEADLINE, run, user};

pub(crate) fn a_drain_hands_over_a_queue_and_a_room(lab: &mut Lab) -> Result<()> {
    hand_over(lab, 1, 0).context("from Asterisk 16")?;
    hand_over(lab, 2, 1).context("from Asterisk 22")
}

fn hand_over(lab: &Lab, owner: usize, home: usize) -> Result<()> {
    let name = &lab.hosts[owner].name;
    let phone = |stem: &str| user(lab, &format!("{stem}-{name}"), 0);
    let (ann, bob, agent) = (phone("ann")?, phone("bob")?, phone("agent")?);
    run(lab, &format!("user-options add {} --paused", agent.id()))?;
    run(
        lab,
        &format!(
            "queue add {name} --number 60{owner} --node {name} --member {}",
            agent.id()
        ),
    )?;
    run(lab, &format!("room add {name} --number 90{owner} --node {name}"))?;
    let connect = |phone: &Phone, prefix: &str| {
        let mut call = phone.call(lab.hosts[home].sip(), &format!("{prefix}{owner}"))?;
        call.wait_answer(DEADLINE).map(|_| call)
    };
    let waiting = |hosts: &[Host], callers: usize| {
        eventually(DEADLINE, || {
            let queues = hosts
                .iter()
                .map(|host| host.asterisk.cli(&format!("queue show fed-{name}")));
            let queues = queues.collect::<Result<String>>()?;
            ensure!(queues.contains(&format!("has {callers} calls")), "{queues}");
            Ok(())
        })
    };
    let first = connect(&ann, "60")?;
    waiting(&lab.hosts[owner..=owner], 1)?;
    let mut room = [connect(&ann, "90")?, connect(&bob, "90")?];
    let talk = || {
        room[0]
            .rtp()
            .wait_voice(&bob, DEADLINE)
            .and_then(|()| room[1].rtp().wait_voice(&ann, DEADLINE))
    };
    talk()?;
    let second = connect(&bob, "60")?;
    waiting(&lab.hosts[owner..=owner], 2)?;

    let report = run(lab, &format!("node drain {name} --deadline 30s"))?;
    ensure!(
        report["channels"] == 0,
        "calls still pass through the drained server: {report}"
    );
    talk().context("the room after the drain")?;
    waiting(&lab.hosts, 2)?;
    run(lab, &format!("user-options set {} --paused false", agent.id()))?;
    for (mut call, caller) in [(first, &ann), (second, &bob)] {
        let answered = agent.incoming(DEADLINE)?;
        answered
            .rtp()
            .wait_voice(caller, DEADLINE)
            .context("the order of the queue")?;
        // An ordinary hangup must not be taken for a handover.
        answered.hang_up()?;
        call.wait_hang_up(DEADLINE)?;
    }
    room.iter_mut().try_for_each(|call| call.hang_up())?;
    run(lab, &format!("node undrain {name}")).map(drop)
}
