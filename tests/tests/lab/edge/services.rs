//! The telephone services of an edge node.

use anyhow::{Context, Result, ensure};
use fed_tests::lab::Lab;
use fed_tests::phone::{Behaviour, Phone, Transport};
use fed_tests::{eventually, write_private};

use super::support::{CORE, DEADLINE, EDGES, User, run};

pub(crate) fn forwards_groups_queues_and_rooms_reach_other_servers(lab: &mut Lab) -> Result<()> {
    let (ann, bob, cat) = (
        User::at(lab, "ann", EDGES[0])?,
        User::at(lab, "bob", EDGES[1])?,
        User::at(lab, "cat", CORE)?,
    );
    run(
        lab,
        &format!("group add sales --number 3001 --member {}", cat.phone.id()),
    )?;
    ann.reaches(lab, "3001", &cat)?;
    bob.connect(lab, &format!("*72{}", cat.number))?
        .rtp()
        .wait_prompt("activated", DEADLINE)?;
    ann.reaches(lab, &bob.number, &cat)?;
    // The forward would outlive the edge that stored it, and no other.
    let kept = format!("user {}, who keeps: forward to {} (always)", bob.phone.id(), cat.number);
    for edge in EDGES {
        let plan = run(lab, &format!("leave {} --dry-run", lab.hosts[edge].name))?;
        ensure!(plan.contains(&kept) == (edge == bob.host), "{plan}");
    }

    run(
        lab,
        &format!("queue add help --number 3002 --member {}", ann.phone.id()),
    )?;
    bob.reaches(lab, "3002", &ann)?;

    let pin = lab.folder().join("pin");
    write_private(&pin, "4711")?;
    run(
        lab,
        &format!("room add board --number 3003 --pin-file {}", pin.display()),
    )?;
    let mut calls = [ann.connect(lab, "3003")?, bob.connect(lab, "3003")?];
    for call in &calls {
        call.rtp().wait_prompt("conf-getpin", DEADLINE)?;
        call.rtp().press("4711#")?;
    }
    calls[0].rtp().wait_voice(&bob.phone, DEADLINE)?;
    calls.iter_mut().try_for_each(|call| call.hang_up())
}

pub(crate) fn lamps_pickup_and_texts_work_between_edges(lab: &mut Lab) -> Result<()> {
    let (ann, bob, cat) = (
        User::at(lab, "ann", EDGES[0])?,
        User::at(lab, "bob", EDGES[1])?,
        User::at(lab, "cat", CORE)?,
    );
    let server = lab.hosts[ann.host].sip();
    let lamp = ann.phone.subscribe(server, "dialog", &bob.number)?;
    bob.phone.behave(Behaviour::Ring);
    let mut ringing = cat.call(lab, &bob.number)?;
    lamp.wait_for("<state>early", DEADLINE)?;
    let mut taken = ann.connect(lab, &format!("**{}", bob.number))?;
    ringing.wait_answer(DEADLINE).context("the picked-up call")?;
    taken.rtp().wait_voice(&cat.phone, DEADLINE)?;
    taken.hang_up()?;
    bob.phone.incoming(DEADLINE)?.wait_cancel(DEADLINE)?;
    lamp.wait_for("<state>terminated", DEADLINE)?;
    for recipient in [&bob, &cat] {
        ann.phone.send_text(server, &recipient.number, "hello")?;
        recipient.phone.wait_request("MESSAGE", "hello", DEADLINE)?;
    }
    Ok(())
}

pub(crate) fn voicemail_is_left_and_heard_at_a_member(lab: &mut Lab) -> Result<()> {
    let (ann, mut bob) = (
        User::at(lab, "ann", EDGES[0])?,
        User::offline(lab, "bob", &["--mailbox", "1"])?,
    );
    let mut call = ann.connect(lab, &bob.number)?;
    call.rtp().wait_prompt("beep", DEADLINE)?;
    let enough = call.rtp().sent() + 75;
    eventually(DEADLINE, || {
        (call.rtp().sent() >= enough)
            .then_some(())
            .context("the phone is silent")
    })?;
    call.hang_up()?;

    bob.move_to(lab, EDGES[1])?;
    let lamp = bob
        .phone
        .subscribe(lab.hosts[bob.host].sip(), "message-summary", bob.phone.id())?;
    lamp.wait_for("Voice-Message: 1/0", DEADLINE)?;
    let mut menu = bob.connect(lab, "*97")?;
    menu.rtp().wait_prompt("vm-helpexit", DEADLINE)?;
    menu.rtp().press("1")?;
    menu.rtp().wait_voice(&ann.phone, DEADLINE)?;
    menu.rtp().wait_prompt("vm-starmain", DEADLINE)?;
    menu.hang_up()?;
    lamp.wait_for("Voice-Message: 0/1", DEADLINE).map(drop)
}

pub(crate) fn an_outbound_call_uses_a_members_trunk_and_is_parked_and_recorded(lab: &mut Lab) -> Result<()> {
    let (place, ip) = lab.extra_place("provider", 100)?;
    let carrier = Phone::new(&place, ip, "carrier", "none", Transport::Udp)?;
    let port = carrier.address().port();
    run(
        lab,
        &format!("provider add carrier --host {ip} --port {port} --transport transport-udp --qualify 0"),
    )?;
    run(lab, "trunk add main --provider carrier --caller-id 15550100")?;
    run(lab, "outbound-route add out --pattern 0Z. --strip 1 --trunk main")?;
    run(lab, "parking-lot add lot --first 5001 --last 5002")?;
    let (ann, bob) = (User::at(lab, "ann", EDGES[0])?, User::at(lab, "bob", EDGES[1])?);
    let slot = bob.phone.subscribe(lab.hosts[bob.host].sip(), "dialog", "5001")?;
    let mut call = eventually(DEADLINE, || ann.connect(lab, "05550123"))?;
    call.rtp().wait_voice(&carrier, DEADLINE)?;
    call.transfer(&format!("sip:*70@{}", lab.hosts[ann.host].ip))?;
    slot.wait_for("<state>confirmed", DEADLINE)?;
    let mut retrieved = bob.connect(lab, "5001")?;
    retrieved.rtp().wait_voice(&carrier, DEADLINE)?;
    retrieved.hang_up()?;
    let query = format!("select node from cdr where caller_device = '{}'", ann.phone.id());
    eventually(DEADLINE, || {
        let result = lab.hosts[CORE].node()?.json(&["sql", &query])?;
        ensure!(result["rows"][0][0] == "h2", "{result}");
        Ok(())
    })
}

pub(crate) fn emergency_calls_need_no_fed_node(lab: &mut Lab) -> Result<()> {
    let (place, ip) = lab.extra_place("dispatch", 101)?;
    let carrier = Phone::new(&place, ip, "dispatch", "none", Transport::Udp)?;
    let port = carrier.address().port();
    run(
        lab,
        &format!("provider add dispatch --host {ip} --port {port} --transport transport-udp --qualify 0"),
    )?;
    run(lab, "trunk add sos --provider dispatch --caller-id 15550101")?;
    run(lab, "setting set emergency_numbers 112")?;
    run(lab, "outbound-route add sos --pattern 112 --trunk sos")?;
    let users = [User::at(lab, "ann", EDGES[0])?, User::at(lab, "bob", EDGES[1])?];
    let reach = |lab: &Lab| {
        users.iter().try_for_each(|user| {
            let mut call = user.connect(lab, "112")?;
            call.rtp().wait_voice(&carrier, DEADLINE)?;
            call.hang_up()
        })
    };
    eventually(DEADLINE, || reach(lab))?;

    lab.hosts[CORE].node_mut()?.kill()?;
    let without_leader = reach(lab).context("without a leader");
    for edge in EDGES {
        lab.hosts[edge].node_mut()?.kill()?;
    }
    let without_any = EDGES
        .iter()
        .try_for_each(|edge| lab.hosts[*edge].wait_lease(false, DEADLINE));
    let without_any = without_any.and_then(|()| reach(lab)).context("without any fed-node");
    lab.hosts[CORE].restart_node()?;
    EDGES.iter().try_for_each(|edge| lab.hosts[*edge].node_mut()?.start())?;
    without_leader.and(without_any)
}

pub(crate) fn a_desk_at_an_edge_acts_for_its_guest(lab: &mut Lab) -> Result<()> {
    let (ann, desk) = (User::at(lab, "ann", EDGES[0])?, User::at(lab, "desk", EDGES[1])?);
    let guest = User::offline(lab, "guest", &[])?;
    // The first edge holds the guest before the login.
    ann.call(lab, &guest.number)?.wait_refusal(DEADLINE)?;
    run(
        lab,
        &format!("desk-login add {} --user {}", desk.phone.id(), guest.phone.id()),
    )?;
    ann.reaches(lab, &guest.number, &desk)?;
    let mut call = desk.connect(lab, &ann.number)?;
    let invite = ann.phone.incoming(DEADLINE)?.invite.clone();
    ensure!(
        invite.header("From").is_some_and(|from| from.contains(&guest.number)),
        "{invite:?}"
    );
    call.hang_up()?;
    run(lab, &format!("desk-login remove {} --yes", desk.phone.id()))?;
    ann.reaches(lab, &desk.number, &desk)?;
    ann.call(lab, &guest.number)?.wait_refusal(DEADLINE).map(drop)
}
