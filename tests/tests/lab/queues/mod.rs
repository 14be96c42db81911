//! Queues.

pub(crate) mod options;

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::Lab;
use fed_tests::phone::{Behaviour, Incoming, Leg};

use crate::runner::{Case, at_edge, full, gate};
use crate::support::carrier::{Scripted, route};
use crate::support::office::{OUTSIDE, add, hears, prepare, ringing_user, shows, takes};
use crate::support::parties::{hear_each_other, speak};
use crate::support::{DEADLINE, Roles, User, kill_server};
use crate::topologies::OFFICE;

pub(crate) fn cases() -> Vec<Case> {
    vec![
        at_edge().near(callers_at_different_servers_wait_in_one_order),
        gate(&OFFICE).both(callers_at_different_servers_wait_in_one_order),
        full(&OFFICE).both(an_agent_of_two_owners_gets_one_call_at_a_time_and_one_wrap_up),
        full(&OFFICE).both(a_member_whose_offer_ended_before_it_rang_gets_the_next_call),
        full(&OFFICE).both(callers_overflow_when_no_member_can_take_them),
        full(&OFFICE).both(the_first_caller_gets_the_only_member_who_can_take_a_call),
        full(&OFFICE).both(callers_who_arrive_together_ring_the_free_members_together),
        full(&OFFICE).both(a_member_whose_phone_forwards_outside_gets_one_call_at_a_time_and_a_wrap_up),
        gate(&OFFICE).both(a_caller_who_overflows_is_shown_a_number),
        full(&OFFICE).both(a_caller_who_overflows_to_a_queue_of_another_server_is_shown_a_number),
        gate(&OFFICE).once(callers_keep_their_order_when_the_owner_dies),
    ]
}

fn callers_at_different_servers_wait_in_one_order(t: &Roles<'_>) -> Result<()> {
    prepare(t)?;
    let (ann, bob, agent) = (
        t.user("ann", t.near, "--profile lines")?,
        t.user("bob", t.far, "--profile lines")?,
        ringing_user(t, "agent", t.near)?,
    );
    let flags = format!(
        "--member {} --node {} --max-callers 2 --overflow 030123",
        agent.id, t.far.name
    );
    let (name, number) = add(t, "queue", &flags)?;
    let status = |text| shows(t.far, &format!("queue show fed-{name}"), text);
    hears(&agent, "*47", "activated")?;
    status("(paused")?;
    let mut first = ann.connect(&number)?;
    status("has 1 calls")?;
    let mut second = bob.connect(&number)?;
    status("has 2 calls")?;
    hears(&ann, &number, OUTSIDE)?;

    // This recreates the queue in Asterisk, with its callers.
    t.run(&format!("queue set {name} --strategy in-order"))?;
    status("has 2 calls (max 2) in 'linear'")?;
    ensure!(agent.phone.invites() == 0, "a paused member rang");
    hears(&agent, "*48", "de-activated")?;
    takes(&agent, &first, &ann)?.hang_up()?;
    first.wait_hang_up(DEADLINE)?;
    takes(&agent, &second, &bob)?;
    second.hang_up()?;
    // The h extension of the callers' own context runs.
    for (host, caller) in [(t.near, &ann), (t.far, &bob)] {
        shows(host, "dialplan show globals", &format!("ENDED_{}={number}", caller.id))?;
    }

    hears(&agent, &format!("*46{number}"), "agent-loggedoff")?;
    hears(&bob, &number, OUTSIDE)?;
    hears(&ann, "*45", "pbx-invalid")?;
    t.run(&format!("queue set {name} --max-wait 2"))?;
    hears(&agent, "*45", "agent-loginok")?;
    hears(&ann, &number, OUTSIDE)?;
    t.run(&format!("queue remove {name} --yes"))?;
    status("No such queue")
}

fn an_agent_of_two_owners_gets_one_call_at_a_time_and_one_wrap_up(t: &Roles<'_>) -> Result<()> {
    let agent = ringing_user(t, "agent", t.third)?;
    let mut callers = Vec::new();
    for host in [t.near, t.far] {
        let (_, number) = add(
            t,
            "queue",
            &format!("--member {} --node {} --wrap-up 3", agent.id, host.name),
        )?;
        callers.push((t.user("ann", host, "")?, number));
    }
    let mut calls = [callers[0].0.call(&callers[0].1)?, callers[1].0.call(&callers[1].1)?];
    calls
        .iter_mut()
        .try_for_each(|call| call.wait_answer(DEADLINE).map(drop))?;
    let offered = agent.incoming()?;
    let first = usize::from(
        !offered
            .invite
            .header("From")
            .is_some_and(|from| from.contains(&callers[0].0.number)),
    );
    offered.answer()?;
    calls[first].rtp().wait_voice(&agent.phone, DEADLINE)?;
    ensure!(agent.phone.invites() == 1, "both queues rang the agent");

    let ended = Instant::now();
    offered.hang_up()?;
    let rest = takes(&agent, &calls[1 - first], &callers[1 - first].0)?.at - ended;
    ensure!(rest >= Duration::from_secs(3), "the agent rang again after {rest:?}");
    Ok(())
}

fn a_member_whose_offer_ended_before_it_rang_gets_the_next_call(t: &Roles<'_>) -> Result<()> {
    let (ann, bob, quick) = (
        t.user("ann", t.near, "")?,
        t.user("bob", t.near, "")?,
        t.user("quick", t.near, "")?,
    );
    let (agent, other) = (ringing_user(t, "agent", t.far)?, ringing_user(t, "other", t.near)?);
    let queue = |second: &User| {
        let members = format!("--member {} --member {}", agent.id, second.id);
        add(
            t,
            "queue",
            &format!("{members} --node {} --ring-timeout 60", t.near.name),
        )
    };
    let ((_, first), (name, second)) = (queue(&quick)?, queue(&other)?);
    let status = format!("queue show fed-{name}");
    shows(t.near, &status, &other.id)?;
    for _ in 0..3 {
        eventually(DEADLINE, || {
            let shown = t.near.asterisk.cli(&status)?;
            ensure!(shown.matches("(Not in use)").count() == 2, "{shown}");
            Ok(())
        })?;
        let (mut taken, answered) = (ann.connect(&first)?, quick.incoming()?);
        hear_each_other((&ann.phone, taken.rtp()), (&quick.phone, answered.rtp()))?;
        // The queue rings the other member for a minute before it tries again.
        let mut waiting = bob.connect(&second)?;
        let is_bobs = |call: &Incoming| {
            call.invite
                .header("From")
                .is_some_and(|from| from.contains(&bob.number))
        };
        let mut ringing = agent.incoming().context("the member was skipped")?;
        if !is_bobs(&ringing) {
            ringing = agent.incoming().context("the member was skipped")?;
        }
        ringing.answer()?;
        hear_each_other((&bob.phone, waiting.rtp()), (&agent.phone, ringing.rtp()))?;
        taken.hang_up()?;
        waiting.hang_up()?;
        ringing.wait_hang_up(DEADLINE)?;
        answered.wait_hang_up(DEADLINE)?;
    }
    Ok(())
}

fn callers_overflow_when_no_member_can_take_them(t: &Roles<'_>) -> Result<()> {
    prepare(t)?;
    let (ann, mut agent) = (t.user("ann", t.near, "--profile lines")?, t.offline_user("agent", "")?);
    let flags = format!("--member {} --node {} --overflow 030123", agent.id, t.far.name);
    let (name, number) = add(t, "queue", &flags)?;
    hears(&ann, &number, OUTSIDE)?;

    t.register(&mut agent, t.third)?;
    hears(&agent, "*47", "activated")?;
    shows(t.far, &format!("queue show fed-{name}"), "(paused")?;
    let mut waiting = ann.connect(&number)?;
    shows(t.far, &format!("queue show fed-{name}"), "has 1 calls")?;
    hears(&agent, "*46", "agent-loggedoff")?;
    waiting.rtp().wait_prompt(OUTSIDE, DEADLINE)?;
    waiting.hang_up()?;

    hears(&agent, "*45", "agent-loginok")?;
    hears(&agent, "*47", "activated")?;
    let mut waiting = ann.connect(&number)?;
    shows(t.far, &format!("queue show fed-{name}"), "has 1 calls")?;
    agent.phone.unregister(agent.server)?;
    waiting.rtp().wait_prompt(OUTSIDE, DEADLINE)?;
    waiting.hang_up()
}

fn callers_keep_their_order_when_the_owner_dies(lab: &mut Lab) -> Result<()> {
    let t = Roles::new(lab, 0, 1);
    let (ann, bob, agent) = (
        t.user("ann", t.far, "")?,
        t.user("bob", t.near, "")?,
        ringing_user(&t, "agent", t.far)?,
    );
    let (name, number) = add(
        &t,
        "queue",
        &format!("--member {} --node {} --ring-timeout 60", agent.id, t.third.name),
    )?;
    let status = format!("queue show fed-{name}");
    let mut first = ann.connect(&number)?;
    let ringing = agent.incoming()?;
    // Paused, so that both callers are at the next owner before the member is free.
    t.run(&format!("user-options add {} --paused", agent.id))?;
    let mut second = bob.connect(&number)?;
    shows(t.third, &status, "has 2 calls")?;

    kill_server(lab, 2)?;
    ringing.wait_cancel(DEADLINE)?;
    let t = Roles::new(lab, 0, 1);
    eventually(DEADLINE, || {
        let both = t.near.asterisk.cli(&status)? + &t.far.asterisk.cli(&status)?;
        ensure!(both.contains("has 2 calls"), "{both}");
        t.run(&format!("user-options set {} --paused false", agent.id))
    })?;
    takes(&agent, &first, &ann)?;
    first.hang_up()?;
    takes(&agent, &second, &bob)?;
    second.hang_up()
}

fn the_first_caller_gets_the_only_member_who_can_take_a_call(t: &Roles<'_>) -> Result<()> {
    let agent = ringing_user(t, "agent", t.far)?;
    let mut flags = format!("--strategy in-order --node {} --member {}", t.near.name, agent.id);
    // Asterisk takes these for free, so it lets as many callers try.
    let absent = (0..3)
        .map(|_| t.user("absent", t.near, ""))
        .collect::<Result<Vec<_>>>()?;
    for absent in &absent {
        absent.phone.behave(Behaviour::Refuse(486));
        flags += &format!(" --member {}", absent.id);
    }
    let (name, number) = add(t, "queue", &flags)?;
    let status = |text: &str| shows(t.near, &format!("queue show fed-{name}"), text);
    hears(&agent, "*47", "activated")?;
    status("(paused")?;
    let mut waiting = Vec::new();
    for host in [t.far, t.near, t.third, t.near] {
        let caller = t.user("caller", host, "")?;
        waiting.push((caller.connect(&number)?, caller));
        status(&format!("has {} calls", waiting.len()))?;
    }
    hears(&agent, "*48", "de-activated")?;
    for (mut call, caller) in waiting {
        let answered = takes(&agent, &call, &caller)?;
        hear_each_other((&caller.phone, call.rtp()), (&agent.phone, answered.rtp()))?;
        call.hang_up()?;
    }
    Ok(())
}

fn callers_who_arrive_together_ring_the_free_members_together(t: &Roles<'_>) -> Result<()> {
    let (mut flags, mut pairs) = (
        format!("--strategy in-order --ring-timeout 60 --node {}", t.near.name),
        Vec::new(),
    );
    for host in [t.near, t.far, t.third] {
        let member = ringing_user(t, "member", host)?;
        flags += &format!(" --member {}", member.id);
        pairs.push((t.user("caller", host, "")?, member));
    }
    // A phone that never reports ringing must not hold up the others.
    pairs[0].1.phone.behave(Behaviour::Stall);
    let (_, number) = add(t, "queue", &flags)?;
    let calls = pairs.iter().map(|(caller, _)| caller.call(&number));
    let mut calls = calls.collect::<Result<Vec<_>>>()?;
    calls
        .iter_mut()
        .try_for_each(|call| call.wait_answer(DEADLINE).map(drop))?;
    let ringing = pairs.iter().map(|(_, member)| member.incoming());
    let ringing = ringing.collect::<Result<Vec<_>>>()?;
    calls.iter_mut().try_for_each(|call| call.hang_up())?;
    ringing.iter().try_for_each(|call| call.wait_cancel(DEADLINE).map(drop))
}

fn a_member_whose_phone_forwards_outside_gets_one_call_at_a_time_and_a_wrap_up(t: &Roles<'_>) -> Result<()> {
    let (agent, line) = (t.user("agent", t.far, "")?, Scripted::new(t, &[t.far], "")?);
    let outside = route(t, &format!("--trunk {}", line.trunk))? + "15550123";
    agent.phone.behave(Behaviour::Redirect(outside.leak(), agent.server));
    line.phone.behave(Behaviour::Ring);
    let mut callers = Vec::new();
    for host in [t.near, t.far] {
        let flags = format!(
            "--member {} --node {} --wrap-up 3 --ring-timeout 60",
            agent.id, host.name
        );
        callers.push((t.user("ann", host, "")?, add(t, "queue", &flags)?.1));
    }
    let mut first = callers[0].0.connect(&callers[0].1)?;
    let forwarded = line.phone.incoming(DEADLINE)?;
    let mut second = callers[1].0.connect(&callers[1].1)?;
    let is_left_alone = || line.phone.incoming(Duration::from_secs(4)).is_err();
    ensure!(is_left_alone(), "a second call while the first rings");
    forwarded.answer()?;
    hear_each_other((&callers[0].0.phone, first.rtp()), (&line.phone, forwarded.rtp()))?;
    ensure!(is_left_alone(), "a second call during the first");
    speak(&first)?;

    let ended = Instant::now();
    first.hang_up()?;
    let next = line.phone.incoming(DEADLINE)?;
    let rest = next.at - ended;
    ensure!(rest >= Duration::from_secs(3), "the member rang again after {rest:?}");
    next.answer()?;
    hear_each_other((&callers[1].0.phone, second.rtp()), (&line.phone, next.rtp()))?;
    second.hang_up()?;
    next.wait_hang_up(DEADLINE).map(drop)
}

fn a_caller_who_overflows_is_shown_a_number(t: &Roles<'_>) -> Result<()> {
    overflows_and_is_shown_a_number(t, false)
}

fn a_caller_who_overflows_to_a_queue_of_another_server_is_shown_a_number(t: &Roles<'_>) -> Result<()> {
    overflows_and_is_shown_a_number(t, true)
}

fn overflows_and_is_shown_a_number(t: &Roles<'_>, is_to_queue: bool) -> Result<()> {
    let (ann, agent) = (t.user("ann", t.near, "")?, ringing_user(t, "agent", t.near)?);
    let desk = ringing_user(t, "desk", t.far)?;
    let flags = format!("--member {} --strategy in-order --node {}", desk.id, t.far.name);
    let target = if is_to_queue {
        add(t, "queue", &flags)?.1
    } else {
        desk.number.clone()
    };
    let flags = format!(
        "--member {} --max-wait 1 --overflow {} --node {}",
        agent.id, target, t.near.name
    );
    let (_, number) = add(t, "queue", &flags)?;
    let mut leg = Leg::Placed(ann.connect(&number)?.into());
    let ringing = desk.incoming()?;
    let until = Instant::now() + Duration::from_secs(1);
    while Instant::now() < until {
        leg.poll()?;
        let shown = leg.display().context("no display")?.number;
        ensure!(
            [&number, &target, &agent.number, &desk.number].contains(&&shown),
            "shown {shown}"
        );
        std::thread::sleep(Duration::from_millis(20));
    }
    ringing.answer()?;
    hear_each_other((&ann.phone, leg.rtp()), (&desk.phone, ringing.rtp()))?;
    eventually(DEADLINE, || {
        leg.poll()?;
        let shown = leg.display().context("no display")?.number;
        ensure!(shown == desk.number, "shown {shown} after the answer");
        Ok(())
    })?;
    leg.end()?;
    ringing.wait_hang_up(DEADLINE).map(drop)
}
