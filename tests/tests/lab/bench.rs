//! `make bench-survival`: the times from a server's death until its calls and phones work again. No time is a criterion.

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::{Baresip, Lab};
use fed_tests::phone::{Leg, Transport};

use crate::floating::site::{self, FLOATING, IP, THREE};
use crate::runner::{Case, bench};
use crate::support::carrier::talk;
use crate::support::office::{add, ringing_user};
use crate::support::sql::rows as rows_of;
use crate::support::{DEADLINE, Roles, kill_server, restore};
use crate::survival::conversation::{CALLEE, CALLER, Conversation};
use crate::survival::restart::{PROVISIONING, a_rolling_restart_fails_no_call};
use crate::topologies::OFFICE;

pub(crate) fn cases() -> Vec<Case> {
    vec![
        bench(&OFFICE).once(calls_recover).consuming(),
        bench(&OFFICE).once(phones_return).consuming(),
        bench(&THREE).once(an_heir_takes_over).consuming(),
        bench(&THREE).once(an_heir_takes_a_thousand_phones_over).consuming(),
        bench(&OFFICE)
            .once(a_rolling_restart_beside_ten_thousand_users_fails_no_call)
            .consuming(),
    ]
}

const ROUNDS: usize = 5;
const PHONES: u32 = 12;
/// The registration interval that the manual recommends.
const EXPIRY_S: u32 = 15;

fn print(what: &str, mut times: Vec<Duration>, target_s: u64) {
    times.sort();
    let (median, longest) = (times[times.len() / 2], times[times.len() - 1]);
    let met = times
        .iter()
        .filter(|time| **time <= Duration::from_secs(target_s))
        .count();
    println!(
        "    {what}: median {median:.1?}, longest {longest:.1?}; {met} of {} within {target_s} s",
        times.len()
    );
}

fn calls_recover(lab: &mut Lab) -> Result<()> {
    let (mut stopped, mut rang, mut heard) = (Vec::new(), Vec::new(), Vec::new());
    for _ in 0..ROUNDS {
        restore(lab)?;
        let t = Roles::new(lab, 0, 1);
        let (caller, agent) = (t.user("ann", t.near, "")?, t.user("agent", t.far, "")?);
        let (_, queue) = add(&t, "queue", &format!("--member {} --node {}", agent.id, t.third.name))?;
        let mut through = Conversation::by(&queue, caller, agent)?;
        let mut lost = Conversation::between(&t, t.near, t.third)?;
        let (gone, callee) = (t.user("gone", t.third, "")?, ringing_user(&t, "callee", t.far)?);
        let (_call, ringing) = (gone.call(&callee.number)?, callee.incoming()?);
        sleep(Duration::from_secs(1));

        let killed = Instant::now();
        kill_server(lab, 2)?;
        std::thread::scope(|scope| {
            let cancelled = scope.spawn(move || ringing.wait_cancel(DEADLINE).map(|_| killed.elapsed()));
            through.talk()?;
            heard.push(killed.elapsed());
            stopped.push(cancelled.join().ok().context("panicked")??);
            anyhow::Ok(())
        })?;
        lost.called_back(CALLEE)?;
        if let Leg::Received(incoming) = &lost.legs[CALLEE] {
            rang.push(incoming.at - killed);
        }
        through.hang_up(CALLER)?;
        lost.hang_up(CALLER)?;
    }
    print("a phone stops ringing for a lost caller", stopped, 5);
    print("a lost phone rings", rang, 5);
    print("a call that passed through has audio both ways", heard, 5);
    Ok(())
}

/// Waits until each party has a new packet of the other's voice.
fn first_packets(call: &Conversation) -> Result<()> {
    let heard = || [CALLER, CALLEE].map(|side| call.legs[side].rtp().heard_from(call.users[1 - side].phone.voice()));
    let before = heard();
    eventually(DEADLINE, || {
        ensure!(heard().iter().zip(before).all(|(now, before)| *now > before), "silence");
        Ok(())
    })
}

fn an_heir_takes_over(lab: &mut Lab) -> Result<()> {
    for (failure, is_host) in [("the host dies", true), ("only Asterisk dies", false)] {
        let (mut rang, mut heard) = (Vec::new(), Vec::new());
        for round in 0..=ROUNDS {
            let holder = round % 2;
            restore(lab)?;
            lab.move_address(IP, holder)?;
            let (far, idle) = (site::fixed_phone(lab, "far", 2)?, site::desk_phone(lab, "idle")?);
            let mut calls = [
                site::call(&site::desk_phone(lab, "ann")?, &site::desk_phone(lab, "bob")?)?,
                site::call(&site::fixed_phone(lab, "far", 2)?, &site::desk_phone(lab, "cat")?)?,
            ];
            // At another point of keepalived's intervals each time.
            sleep(Duration::from_millis(1_000 + 170 * round as u64));

            let killed = Instant::now();
            match is_host {
                true => kill_server(lab, holder)?,
                false => lab.hosts[holder].asterisk.kill()?,
            }
            std::thread::scope(|scope| {
                let resumed = calls.each_mut().map(|call| {
                    scope.spawn(move || {
                        site::replaced(call)
                            .and_then(|()| first_packets(call))
                            .map(|()| killed.elapsed())
                    })
                });
                eventually(DEADLINE, || {
                    lab.hosts[1 - holder].holds(IP)?.then_some(()).context("no heir")
                })?;
                let (mut placed, answered) = (far.connect(&idle.number)?, idle.incoming()?);
                rang.push(answered.at - killed);
                placed.hang_up()?;
                answered.wait_hang_up(DEADLINE)?;
                for call in resumed {
                    heard.push(call.join().ok().context("panicked")??);
                }
                anyhow::Ok(())
            })?;
            calls.iter().try_for_each(Conversation::talk)?;
            calls.iter_mut().try_for_each(|call| call.hang_up(CALLER))?;
        }
        print(&format!("{failure}: a phone on its floating address rings"), rang, 2);
        print(&format!("{failure}: a resumed call has audio both ways"), heard, 2);
    }
    Ok(())
}

fn an_heir_takes_a_thousand_phones_over(lab: &mut Lab) -> Result<()> {
    let ids = Vec::from_iter((0..1_000).map(|n| format!("u{n}")));
    lab.import_users(&ids)?;
    eventually(PROVISIONING, || lab.expect_no_drift(3))?;
    let (far, lines) = (
        site::fixed_phone(lab, "far", 2)?,
        lab.phone_of("lines", Transport::Udp)?,
    );
    ids.iter()
        .try_for_each(|id| lines.register_line(FLOATING, id).map(drop))?;
    let all_at = |lab: &Lab, holder: usize| {
        let count = format!(
            "SELECT count(*) FROM bindings WHERE node = '{}'",
            lab.hosts[holder].name
        );
        eventually(DEADLINE, || {
            // The count must not load the heir that is being measured.
            sleep(Duration::from_millis(100));
            let found = rows_of(&Roles::new(lab, 0, 1), &count)?;
            ensure!(found[0][0] == ids.len(), "{found} phones are there");
            Ok(())
        })
    };
    let mut times = Vec::new();
    for holder in [0, 1, 0] {
        restore(lab)?;
        lab.move_address(IP, holder)?;
        all_at(lab, holder)?;
        eventually(PROVISIONING, || lab.expect_no_drift(3))?;
        let killed = Instant::now();
        kill_server(lab, holder)?;
        all_at(lab, 1 - holder)?;
        times.push(killed.elapsed());
        for id in ids.iter().step_by(333) {
            talk(far.call(id)?, &far.phone, &lines)?;
        }
    }
    print("1,000 phones are bound at the heir", times, 5);
    Ok(())
}

/// The phones' registrations are spread over one interval.
fn phones_return(lab: &mut Lab) -> Result<()> {
    let t = Roles::new(lab, 0, 1);
    t.run("domain add sip.test --ttl 1")?;
    t.run(&format!("profile add quick --set aor.minimum_expiration={EXPIRY_S}"))?;
    let partner = t.user("partner", t.near, "")?;
    let mut users = Vec::new();
    for _ in 0..PHONES {
        let user = t.user("bea", t.third, "--profile quick")?;
        t.run(&format!("user move {} --to {} --no-wait", user.id, t.third.name))?;
        users.push(user.id);
    }
    let (start, mut phones) = (Instant::now(), Vec::new());
    for (index, id) in (0..).zip(users) {
        let turn = Duration::from_secs(EXPIRY_S.into()) * 9 / 10 * index / PHONES;
        sleep(turn.saturating_sub(start.elapsed()));
        phones.push((
            Baresip::by_name(lab, &id, &format!("{id}.user.sip.test"), EXPIRY_S)?,
            id,
        ));
    }

    let killed = Instant::now();
    kill_server(lab, 2)?;
    let (mut waiting, mut times) = (Vec::from_iter(&phones), Vec::new());
    eventually(6 * DEADLINE, || {
        let is_back = |id: &str| {
            lab.hosts[..2]
                .iter()
                .any(|at| lab.hosts[0].expect_located(id, at).is_ok())
        };
        times.extend(waiting.extract_if(.., |(_, id)| is_back(id)).map(|_| killed.elapsed()));
        waiting.is_empty().then_some(()).context("a phone has not returned")
    })?;
    for (phone, id) in &phones {
        let mut call = partner.connect(id)?;
        phone.hears()?;
        call.hang_up()?;
        phone.dial(&partner.number)?;
        let answered = partner.incoming()?;
        phone.hears()?;
        answered.hang_up()?;
    }
    print("baresip is registered again, and can call and be called", times, 20);
    Ok(())
}

fn a_rolling_restart_beside_ten_thousand_users_fails_no_call(lab: &mut Lab) -> Result<()> {
    lab.import_csv(
        "user,device,password",
        (10_000..20_000).map(|n| format!("u{n},u{n},password-of-{n}")),
    )?;
    for host in &lab.hosts {
        eventually(PROVISIONING, || {
            sleep(Duration::from_secs(1));
            let shown = host.asterisk.cli("pjsip show endpoint u19999")?;
            ensure!(shown.contains("ParameterName"), "{} is not provisioned", host.name);
            Ok(())
        })?;
    }
    eventually(PROVISIONING, || lab.expect_no_drift(3))?;
    a_rolling_restart_fails_no_call(lab)
}
