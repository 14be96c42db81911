//! Voice menus.

use anyhow::{Context, Result, ensure};

use crate::runner::{Case, at_edge, full, gate};
use crate::support::carrier::{Public, Scripted, contains, did, route, talk};
use crate::support::office::add;
use crate::support::parties::{dialogue, has_message, hear_each_other, speak};
use crate::support::records::{Menu, sound};
use crate::support::{DEADLINE, Roles};
use crate::topologies::OFFICE;

pub(crate) fn cases() -> Vec<Case> {
    vec![
        gate(&OFFICE).serial(a_provider_hears_the_greeting_and_reaches_a_queue_at_another_server),
        full(&OFFICE).both(keys_lead_to_each_kind_of_destination),
        full(&OFFICE).both(silence_leads_to_the_fallback_or_ends_the_call),
        at_edge().both(direct_dial_reaches_users_and_nothing_else),
        gate(&OFFICE).both(direct_dial_reaches_users_and_nothing_else),
        full(&OFFICE).both(transfers_and_overflows_enter_a_menu),
    ]
}

const INVALID: &str = "pbx-invalid";

fn a_provider_hears_the_greeting_and_reaches_a_queue_at_another_server(t: &Roles<'_>) -> Result<()> {
    let (public, agent) = (Public::new(t.lab)?, t.user("agent", t.third, "")?);
    let (_, queue) = add(t, "queue", &format!("--member {} --node {}", agent.id, t.far.name))?;
    let menu = Menu::add(t, &format!("--key 2={queue}"))?;
    let did = did(t, &format!("--to {}", menu.number))?;
    let plan = t.run(&format!("route {did} --explain"))?;
    ensure!(plan.contains(&menu.name) && !plan.contains("refused"), "{plan}");

    public.phone().enable_keypad();
    let mut call = public.dial(&format!("PJSIP/{did}@{}", t.near.name))?;
    call.wait_answer(DEADLINE)?;
    dialogue(&call, &[(&menu.greeting, "2")])?;
    contains(&talk(call, public.phone(), &agent.phone)?, "15550199")
}

fn keys_lead_to_each_kind_of_destination(t: &Roles<'_>) -> Result<()> {
    let (ann, bob) = (t.user("ann", t.near, "")?, t.user("bob", t.far, "--mailbox 1")?);
    let (notice, line) = (sound(t, "notice")?, Scripted::new(t, &[t.far], "")?);
    let outside = route(t, &format!("--trunk {}", line.trunk))? + "30123";
    let (group, _) = add(t, "group", &format!("--member {}", bob.id))?;
    let (room, _) = add(t, "room", &format!("--node {}", t.far.name))?;
    let submenu = Menu::add(t, &format!("--key 1=announcement:{notice}"))?;
    let keys = format!(
        "--key 1={} --key 2=group:{group} --key 3=forward:{outside} --key 4=menu:{} --key 5=room:{room} \
         --key *=mailbox:{}",
        bob.number, submenu.name, bob.id
    );
    let menu = Menu::add(t, &keys)?;
    let choose = |key: &str| {
        let call = ann.connect(&menu.number)?;
        dialogue(&call, &[(&menu.greeting, key)]).map(|()| call)
    };

    for (key, callee) in [("1", &bob.phone), ("2", &bob.phone), ("3", &line.phone)] {
        talk(choose(key)?, &ann.phone, callee).with_context(|| format!("key {key}"))?;
    }

    let mut call = choose("9")?;
    dialogue(
        &call,
        &[
            (INVALID, ""),
            (&menu.greeting, "4"),
            (&submenu.greeting, "1"),
            (&notice, ""),
        ],
    )?;
    call.wait_hang_up(DEADLINE).context("after the announcement")?;

    dialogue(&choose("5")?, &[("conf-onlyperson", "")])?;

    let mut call = choose("*")?;
    dialogue(&call, &[("beep", "")])?;
    speak(&call)?;
    call.hang_up()?;
    has_message(&bob, &ann)
}

fn silence_leads_to_the_fallback_or_ends_the_call(t: &Roles<'_>) -> Result<()> {
    let (ann, bob) = (t.user("ann", t.near, "")?, t.user("bob", t.far, "")?);
    let attended = Menu::add(t, &format!("--timeout 1 --retries 1 --fallback {}", bob.number))?;
    let unattended = Menu::add(t, "--timeout 1 --retries 2")?;
    let away = t.offline_user("away", "")?;
    let deserted = Menu::add(t, &format!("--timeout 1 --retries 0 --fallback {}", away.id))?;
    let mut unanswered = ann.connect(&deserted.number)?;
    let first = Menu::add(t, "--timeout 1 --retries 0")?;
    let second = Menu::add(t, &format!("--timeout 1 --retries 0 --fallback menu:{}", first.name))?;
    t.run(&format!("menu set {} --fallback {}", first.name, second.number))?;
    let (mut circling, mut ended) = (ann.connect(&first.number)?, ann.connect(&unattended.number)?);

    let call = ann.connect(&attended.number)?;
    hear_each_other((&ann.phone, call.rtp()), (&bob.phone, bob.incoming()?.rtp()))?;
    assert_eq!(call.rtp().prompts(), [attended.greeting.as_str(); 2]);

    ended.wait_hang_up(DEADLINE)?;
    let greeting = unattended.greeting.as_str();
    assert_eq!(ended.rtp().prompts(), [greeting, greeting, greeting, "vm-goodbye"]);

    unanswered.wait_hang_up(DEADLINE)?;
    assert_eq!(
        unanswered.rtp().prompts(),
        [deserted.greeting.as_str(), "vm-nobodyavail"]
    );

    circling.wait_hang_up(DEADLINE).context("the circle of fallbacks")?;
    let mut passes = circling.rtp().prompts();
    passes.retain(|prompt| prompt != "vm-goodbye");
    ensure!(
        passes.starts_with(&[first.greeting, second.greeting]) && passes.len() <= 6,
        "{passes:?}"
    );
    Ok(())
}

fn direct_dial_reaches_users_and_nothing_else(t: &Roles<'_>) -> Result<()> {
    let (ann, bob) = (t.user("ann", t.near, "")?, t.user("bob", t.far, "")?);
    let (notice, line) = (sound(t, "notice")?, Scripted::new(t, &[t.member(t.near)], "")?);
    let outside = route(t, &format!("--trunk {}", line.trunk))? + "1";
    let (_, room) = add(t, "room", "")?;
    let slot = format!("5{}", t.number());
    t.run(&format!(
        "parking-lot add lot{slot} --first {slot} --last {slot} --member {}",
        bob.id
    ))?;
    let flags = format!("--timeout 3 --retries 1 --fallback announcement:{notice}");
    let (closed, open) = (Menu::add(t, &flags)?, Menu::add(t, &format!("{flags} --direct-dial"))?);
    let enter = |menu: &Menu, keys: &str| {
        let call = ann.connect(&menu.number)?;
        dialogue(&call, &[(&menu.greeting, keys)]).map(|()| call)
    };

    let barred = [
        (&closed, &*bob.number),
        (&open, &outside),
        (&open, "*78"),
        (&open, &room),
        (&open, &slot),
    ];
    let calls = barred.map(|(menu, keys)| enter(menu, keys));
    for (call, (menu, keys)) in calls.into_iter().zip(barred) {
        let mut call = call?;
        dialogue(&call, &[(INVALID, ""), (&notice, "")]).with_context(|| format!("{keys} in {}", menu.name))?;
        call.wait_hang_up(DEADLINE)?;
    }
    ensure!(bob.phone.invites() + line.phone.invites() == 0, "a barred number rang");
    talk(enter(&open, &bob.number)?, &ann.phone, &bob.phone).map(drop)
}

fn transfers_and_overflows_enter_a_menu(t: &Roles<'_>) -> Result<()> {
    let (ann, bob) = (t.user("ann", t.near, "")?, t.user("bob", t.near, "")?);
    let (reception, absent) = (t.user("reception", t.far, "")?, t.offline_user("absent", "")?);
    let menu = Menu::add(t, &format!("--key 1={}", bob.id))?;
    let choose_bob = |call| {
        dialogue(&call, &[(&menu.greeting, "1")])?;
        talk(call, &ann.phone, &bob.phone).map(drop)
    };

    let (call, incoming) = (ann.connect(&reception.number)?, reception.incoming()?);
    incoming.rtp().wait_voice(&ann.phone, DEADLINE)?;
    incoming.transfer(&format!("sip:{}@{}", menu.number, t.far.ip))?;
    choose_bob(call).context("after a blind transfer")?;

    let flags = format!("--member {} --overflow menu:{}", absent.id, menu.name);
    for (kind, more) in [
        ("group", String::new()),
        ("queue", format!("--max-wait 1 --node {}", t.far.name)),
    ] {
        let (_, number) = add(t, kind, &format!("{flags} {more}"))?;
        choose_bob(ann.connect(&number)?).with_context(|| format!("after the overflow of a {kind}"))?;
    }
    Ok(())
}
