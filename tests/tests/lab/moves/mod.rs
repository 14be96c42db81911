//! Moves on real Asterisks 22, 22 and 16: measured, and seen from a customer's own dialplan, a queue and other SIP software.

mod measured;
mod own_dialplans;

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use fed_tests::figures::Figures;
use fed_tests::lab::Lab;
use fed_tests::phone::{Behaviour, Phone, Transport};
use fed_tests::{both_hear, eventually};

use crate::runner::{Case, Slot, full, gate, stress};
use crate::topologies::MIXED;

/// What is no promise of its own may take this long; other work may have the machine.
pub(crate) const SOON: Duration = Duration::from_secs(15);

pub(crate) fn cases() -> Vec<Case> {
    vec![
        with_users(full(&MIXED), measured::coming_back).named("who_comes_back_at_once_stays"),
        with_users(full(&MIXED), |lab| {
            with_repeated_events(lab, |lab, _| measured::coming_back(lab))
        })
        .named("a_user_who_was_added_again_and_comes_back_at_once_stays"),
        with_users(gate(&MIXED), calls_after_moves).named("calls_placed_right_after_a_move_ring_only_the_new_phone"),
        with_users(gate(&MIXED), calls_after_coming)
            .named("calls_placed_right_after_she_came_from_nowhere_are_answered"),
        with_users(full(&MIXED), stale_contact).named("the_stale_contact_is_gone_from_the_old_server_after_a_move"),
        with_users(gate(&MIXED), |lab| with_repeated_events(lab, added_again))
            .named("a_user_who_was_removed_during_calls_and_added_again_moves"),
        with_users(gate(&MIXED), own_dialplans::unmodified)
            .named("unmodified_dialplan_and_queue_reach_her_before_and_after_a_move"),
        with_users(full(&MIXED), own_dialplans::at_the_server_she_left)
            .named("unmodified_dialplan_and_queue_find_her_who_has_just_left_their_server"),
        with_users(full(&MIXED), name_in_a_file)
            .named("a_device_of_a_name_in_asterisks_own_files_is_named_until_it_is_removed"),
        with_users(full(&MIXED), number_taken_away)
            .named("a_number_taken_away_while_fed_node_was_down_is_taken_from_asterisk_too"),
        with_users(stress(&MIXED), measured::asked).named("moves_are_routable_everywhere_and_measured"),
        with_users(stress(&MIXED), measured::watched).named("moves_are_seen_by_whoever_watches_each_node_and_measured"),
    ]
}

/// Adds alice and carol first.
pub(crate) fn with_users(slot: Slot, body: impl Fn(&mut Lab) -> Result<()> + Send + Sync + 'static) -> Case {
    slot.adapt(body, |lab, body| {
        for (user, number) in [("alice", "1001"), ("carol", "1003")] {
            lab.add_user(0, user, &["--number", number])?;
        }
        body(lab)
    })
}

/// The same device at a socket of its own for each host, as if she carried it from one building to the next.
pub(crate) fn alices(lab: &Lab) -> Result<Vec<Phone>> {
    lab.hosts
        .iter()
        .map(|_| lab.phone_of("alice", Transport::Udp))
        .collect()
}

/// As [`alices`], with TCP at the second host: she moves from UDP to TCP and back.
fn mixed_alices(lab: &Lab) -> Result<Vec<Phone>> {
    (0..lab.hosts.len())
        .map(|at| lab.phone_of("alice", if at == 1 { Transport::Tcp } else { Transport::Udp }))
        .collect()
}

/// Two kinds of turns. In one the call leaves the moment her 200 OK is there, before any node can have heard of it: the phone she
/// has left may ring for a moment, the new one must ring and be answered. In the other it leaves when every node has heard: only the new phone
/// may ring at all.
fn calls_after_moves(lab: &mut Lab) -> Result<()> {
    const MOVES: usize = 120;
    let phones = mixed_alices(lab)?;
    let callers = carols(lab)?;
    lab.register(&phones[0], 0)?;
    let mut set_up = Figures::default();
    let (mut taken_back, mut at_once) = (0, 0);
    for turn in 1..=MOVES {
        let at = turn % lab.hosts.len();
        // From each host in turn, the new place included.
        let from = (turn / lab.hosts.len()) % lab.hosts.len();
        let waits = turn > MOVES / 2;
        let before: Vec<u64> = phones.iter().map(Phone::invites).collect();
        phones[at].register(lab.hosts[at].sip())?;
        if waits {
            for host in &lab.hosts {
                eventually(SOON, || host.expect_located("alice", &lab.hosts[at]))?;
            }
        }
        let behaviour = if waits { Behaviour::Answer } else { Behaviour::Ring };
        phones.iter().for_each(|phone| phone.behave(behaviour));
        let mut call = callers[from].call(lab.hosts[from].sip(), "1001")?;
        let what = || {
            format!(
                "turn {turn}: {} calls alice, just moved to {}",
                lab.hosts[from].name, lab.hosts[at].name
            )
        };
        call.wait_ringing(SOON).with_context(what)?;
        if !waits {
            phones[at].incoming(SOON).with_context(what)?.answer()?;
        }
        call.wait_answer(SOON).with_context(what)?;
        set_up.add(call.ringing.unwrap_or(call.invited) - call.invited);
        call.hang_up().with_context(what)?;
        let rang: Vec<u64> = phones
            .iter()
            .zip(&before)
            .map(|(phone, before)| phone.invites() - before)
            .collect();
        if waits {
            let only_the_new = rang.iter().enumerate().all(|(n, rings)| *rings == u64::from(n == at));
            ensure!(
                only_the_new,
                "{}: her phones at the three hosts rang {rang:?} times",
                what()
            );
        } else {
            at_once += 1;
            taken_back += usize::from(rang.iter().sum::<u64>() > rang[at]);
        }
        phones.iter().for_each(Phone::forget_incoming);
    }
    println!("    {MOVES} calls, all answered, INVITE -> 180: {}", set_up.words());
    phones.iter().for_each(|phone| phone.behave(Behaviour::Answer));
    println!("    of {at_once} that left with her 200 OK, {taken_back} were taken back from the phone she had left");
    Ok(())
}

/// She was registered nowhere, and is called the moment her 200 OK is there: by her number, and by the customer's own `Dial(PJSIP/alice)`.
fn calls_after_coming(lab: &mut Lab) -> Result<()> {
    const TURNS: usize = 60;
    let phones = mixed_alices(lab)?;
    let callers = carols(lab)?;
    for turn in 0..TURNS {
        let (at, from) = (turn % lab.hosts.len(), turn / lab.hosts.len() % lab.hosts.len());
        let dialled = if turn % 2 == 0 { "1001" } else { "7alice" };
        phones[at].register(lab.hosts[at].sip())?;
        let what = || {
            format!(
                "turn {turn}: {dialled} at {}, alice just at {}",
                lab.hosts[from].name, lab.hosts[at].name
            )
        };
        let mut call = callers[from].call(lab.hosts[from].sip(), dialled)?;
        call.wait_answer(SOON).with_context(what)?;
        call.hang_up().with_context(what)?;
        phones[at].incoming(SOON)?.wait_hang_up(SOON)?;
        phones[at].unregister(lab.hosts[at].sip())?;
        let nowhere = || {
            let found = lab.hosts[0].node()?.run(&["-o", "json", "where", "alice"])?;
            ensure!(!found.contains("\"contact\""), "she is still registered: {found}");
            Ok(())
        };
        eventually(SOON, nowhere)?;
    }
    println!("    {TURNS} calls in the moment of a registration, all answered");
    Ok(())
}

fn stale_contact(lab: &mut Lab) -> Result<()> {
    let phones = mixed_alices(lab)?;
    for at in [0, 2, 1, 0] {
        lab.register(&phones[at], at)?;
        let began = Instant::now();
        one_contact(lab, at)?;
        println!(
            "    moved to {}: one contact in all, seen {} ms after",
            lab.hosts[at].name,
            began.elapsed().as_millis()
        );
    }
    // At the same server, from UDP to TCP and back: another contact, and the first one is gone.
    let caller = carols(lab)?.swap_remove(2);
    let tcp = lab.phone_of("alice", Transport::Tcp)?;
    for (phone, left) in [(&tcp, &phones[0]), (&phones[0], &tcp)] {
        phone.register(lab.hosts[0].sip())?;
        one_contact(lab, 0)?;
        let before = left.invites();
        let mut call = caller.call(lab.hosts[2].sip(), "1001")?;
        call.wait_answer(SOON)?;
        let incoming = phone.incoming(SOON)?;
        both_hear(&call, &caller, &incoming, phone)?;
        call.hang_up()?;
        incoming.wait_hang_up(SOON)?;
        ensure!(left.invites() == before, "the transport that she has left rang");
    }
    lab.expect_no_drift(lab.hosts.len())
}

/// Removes alice during calls and adds her again. They keep her former endpoints alive, so Asterisk repeats each event of
/// the new ones. `body` gets carol's phones.
fn with_repeated_events(lab: &mut Lab, body: impl FnOnce(&mut Lab, &[Phone]) -> Result<()>) -> Result<()> {
    let (before, carols, mut calls) = (alices(lab)?, carols(lab)?, Vec::new());
    for (at, phone) in before.iter().enumerate() {
        lab.register(phone, at)?;
        let mut call = carols[at].call(lab.hosts[at].sip(), "1001")?;
        call.wait_answer(SOON)?;
        calls.push(call);
    }
    lab.hosts[0].node()?.run(&["user", "remove", "alice", "--yes"])?;
    lab.add_user(0, "alice", &["--number", "1001"])?;
    body(lab, &carols)?;
    calls.iter_mut().try_for_each(|call| call.hang_up())
}

fn added_again(lab: &mut Lab, carols: &[Phone]) -> Result<()> {
    let phones = alices(lab)?;
    for at in [0, 2, 1, 0] {
        lab.register(&phones[at], at)?;
        one_contact(lab, at)?;
        let mut call = carols[at].call(lab.hosts[at].sip(), "1001")?;
        call.wait_answer(SOON)?;
        both_hear(&call, &carols[at], &phones[at].incoming(SOON)?, &phones[at])?;
        call.hang_up()?;
        one_contact(lab, at)?;
    }
    Ok(())
}

/// Waits until alice has one contact, at this host, and none elsewhere.
fn one_contact(lab: &Lab, at: usize) -> Result<()> {
    for (number, host) in lab.hosts.iter().enumerate() {
        eventually(SOON, || {
            let contacts = host.asterisk.contacts()?;
            let here = contacts.iter().filter(|(device, _)| device == "alice").count();
            ensure!(
                here == usize::from(number == at),
                "{} has {here} contacts of alice, who is at {}",
                host.name,
                lab.hosts[at].name
            );
            Ok(())
        })?;
    }
    Ok(())
}

/// Carol's phone at each host, one device each, all allowed to call.
fn carols(lab: &Lab) -> Result<Vec<Phone>> {
    let mut phones = Vec::new();
    for at in 0..lab.hosts.len() {
        let user = format!("carol{at}");
        if lab.hosts[0].node()?.run(&["user", "show", &user]).is_err() {
            lab.add_user(0, &user, &[])?;
        }
        phones.push(lab.registered(&user, Transport::Udp, at)?);
    }
    Ok(phones)
}

/// The lab's own trunks between the hosts stand in `pjsip.conf`: at the third one that to the first.
fn name_in_a_file(lab: &mut Lab) -> Result<()> {
    let at = lab.hosts.len() - 1;
    let says_so = |lab: &Lab| -> Result<bool> {
        let status = lab.hosts[at].node()?.run(&["-o", "json", "status"])?;
        Ok(status.contains("is defined in Asterisk's own configuration files"))
    };
    ensure!(!says_so(lab)?, "before there is such a device");
    lab.add_device(0, "static-h1", "alice")?;
    let changed = lab.hosts[0]
        .node()?
        .try_run(&["device", "set", "static-h1", "--max-contacts", "2"])?;
    let said = String::from_utf8_lossy(&changed.stderr).into_owned();
    let refused = format!("not provisioned on {}: PJSIP ", lab.hosts[at].name);
    ensure!(
        said.matches(&refused).count() == 1 && said.contains("remove it there"),
        "who changes it is not told: {said:?}"
    );
    eventually(SOON, || {
        ensure!(says_so(lab)?, "nobody says that the name is taken");
        Ok(())
    })?;
    lab.hosts[0].node()?.run(&["device", "remove", "static-h1", "--yes"])?;
    eventually(SOON, || {
        ensure!(!says_so(lab)?, "it is still said");
        Ok(())
    })?;
    let endpoints = lab.hosts[at].asterisk.endpoints()?.join(" ");
    ensure!(endpoints.contains("static-h1"), "the trunk is gone");
    Ok(())
}

fn number_taken_away(lab: &mut Lab) -> Result<()> {
    const NUMBER: &str = "1987";
    let at = 2;
    lab.hosts[0]
        .node()?
        .run(&["user", "set", "alice", "--number", NUMBER])?;
    let there = |lab: &Lab| -> Result<bool> {
        Ok(!crate::support::office::number_variable(&lab.hosts[at], &format!("FED_DEVICES_{NUMBER}"))?.is_empty())
    };
    eventually(SOON, || {
        ensure!(there(lab)?, "the number is not known in Asterisk");
        Ok(())
    })?;
    lab.hosts[at].node_mut()?.kill()?;
    lab.hosts[0].node()?.run(&["user", "set", "alice", "--number", ""])?;
    ensure!(there(lab)?, "nobody could have taken it away");
    lab.hosts[at].restart_node()?;
    eventually(SOON, || {
        ensure!(!there(lab)?, "the number still rings her without fed-node");
        Ok(())
    })?;
    lab.hosts[0]
        .node()?
        .run(&["user", "set", "alice", "--number", "1001"])?;
    Ok(())
}
