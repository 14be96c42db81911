//! What the map has of a home, and how the federation's own users meet it.

use std::time::Instant;

use anyhow::{Context, Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::{Lab, password_of};
use fed_tests::phone::{Behaviour, Leg, Transport};
use serde_json::{Value, json};

use super::site::{Site, dialable, displays, native, pbx, phone, reaches, run, visit};
use crate::support::carrier::{contains, refused, talk};
use crate::support::parties::hear_each_other;
use crate::support::sql::expect;
use crate::support::{DEADLINE, Roles, User};

fn revision(lab: &Lab) -> Result<Value> {
    Ok(lab.hosts[0].node()?.json(&["status"])?["revision"].take())
}

pub(super) fn the_mirror_follows_each_reload(lab: &mut Lab) -> Result<()> {
    let sites = Site::both(lab)?;
    for (at, site) in sites.iter().enumerate() {
        let (home, mut pbx, new) = (&lab.hosts[at], pbx(at), site.number("x04"));
        let registers = |password| {
            lab.phone(&new, password, Transport::Udp)?
                .register(lab.hosts[1 - at].sip())
        };
        pbx.extensions.push((new.clone(), "first-password".to_owned()));
        pbx.apply(home)?;
        eventually(DEADLINE, || registers("first-password")).context("a new extension")?;
        pbx.extensions[4].1 = "second-password".to_owned();
        pbx.apply(home)?;
        eventually(DEADLINE, || registers("second-password")).context("a new password")?;
        ensure!(registers("first-password").is_err(), "the old password still registers");
        let added = phone(lab, &new, "second-password", at)?;
        dialable(lab, &new)?;
        eventually(DEADLINE, || lab.hosts[2].expect_located(&new, home))?;
        reaches(&sites[1 - at].second, &new, &added, &sites[1 - at].second.id)?;

        for change in [
            "user set {} --name Other",
            "user remove {} --yes",
            "device set {} --max-contacts 2",
            "voicemail add {}",
        ] {
            let error = run(&lab.hosts[2], &change.replace("{}", &new)).err().context(change)?;
            contains(&format!("{error:#}"), &format!("of its home {}", home.name))?;
        }
        let before = revision(lab)?;
        pbx.apply(home)?;
        // It waits until the node has nothing left to write.
        run(home, "adopt")?;
        ensure!(
            before.is_u64() && revision(lab)? == before,
            "a reload that changed nothing wrote {:?}",
            run(home, &format!("watch --after {before} --count 1"))
        );

        home.wait_one_ami_session(DEADLINE)?;

        // A group keeps the user, but not the password.
        let group = lab.name("group");
        run(home, &format!("group add {group} --member {new}"))?;
        pbx.extensions.pop();
        pbx.apply(home)?;
        eventually(DEADLINE, || {
            registers("second-password")
                .err()
                .map(drop)
                .context("it still registers")
        })?;
        run(home, &format!("group remove {group} --yes"))?;
        eventually(DEADLINE, || {
            run(home, &format!("user show {new}"))
                .err()
                .map(drop)
                .context("the user stays")
        })?;
    }
    let home = &lab.hosts[1];
    home.asterisk.cli("dialplan remove context office")?;
    home.asterisk.cli("module reload res_pjsip.so")?;
    eventually(DEADLINE, || {
        contains(&home.node()?.said()?, "the context office does not exist")
    })?;
    run(home, "user show 201").context("a failed listing has deleted it")?;
    pbx(1).apply(home)
}

pub(super) fn sites_with_the_same_number_dial_a_prefix(lab: &mut Lab) -> Result<()> {
    let ([one, two], [a, b]) = (Site::both(lab)?, [&lab.hosts[0], &lab.hosts[1]]);
    let before = revision(lab)?;
    let plan = run(b, "adopt --dry-run")?;
    for line in [
        "150 is not published, because 150 is taken by user 150 of h1: give this server a --prefix",
        "150 does not roam: its name is taken by user 150 of h1",
        "150 of h1 cannot be dialled here, because this server has 150 too: give h1 a --prefix",
        "emergency numbers for visitors: 911",
        "extensions: 4, other numbers: 2",
        "trunks: carrier",
    ] {
        contains(&plan, line)?;
    }
    ensure!(
        !plan.lines().any(|line| line.starts_with(" 520")) && revision(lab)? == before,
        "{plan}"
    );

    run(a, "adopt --prefix 7")?;
    run(b, "adopt --prefix 8")?;
    ["7150", "8150"]
        .into_iter()
        .try_for_each(|number| dialable(lab, number))?;
    let (here, there) = (phone(lab, "150", "shared-1", 0)?, phone(lab, "150", "shared-2", 1)?);
    let lamp = one.second.subscribe("dialog", "8150")?;
    reaches(&here, "8150", &there, "7150")?;
    reaches(&there, "7150", &here, "8150")?;
    reaches(&one.second, "150", &here, "102")?;
    reaches(&two.second, "150", &there, "202")?;
    talk(two.second.call("7610")?, &two.second.phone, &one.first.phone).context("a group")?;
    one.second.connect("*728150")?.wait_hang_up(DEADLINE)?;
    reaches(&here, "102", &there, "7150").context("behind a Local channel")?;
    one.second.connect("*73")?.wait_hang_up(DEADLINE)?;
    // Whichever side has dialled, the display has the prefix, also after a transfer.
    for is_caller in [true, false] {
        let (mut line, mut other) = match is_caller {
            true => (
                Leg::Placed(here.connect("8150")?.into()),
                Leg::Received(there.incoming()?.into()),
            ),
            false => {
                let call = there.connect("7150")?;
                (Leg::Received(here.incoming()?.into()), Leg::Placed(call.into()))
            }
        };
        hear_each_other((&here.phone, line.rtp()), (&there.phone, other.rtp()))?;
        displays(&mut line, 2, "150", "8150")?;
        other.transfer(&format!("sip:202@{}", there.server))?;
        let passed = two.second.incoming()?;
        displays(&mut line, 2, "202", "8202").with_context(|| format!("after a transfer; caller: {is_caller}"))?;
        hear_each_other((&here.phone, line.rtp()), (&two.second.phone, passed.rtp()))?;
        line.end()?;
        passed.wait_hang_up(DEADLINE)?;
    }
    let mut call = there.connect("201")?;
    lamp.wait_for("confirmed", DEADLINE)?;
    call.hang_up()?;
    lamp.wait_for("terminated", DEADLINE)?;
    for host in [a, b] {
        run(host, &format!("home set {} --prefix=", host.name))?;
        run(host, "adopt")?;
    }
    Ok(())
}

pub(super) fn mirrored_and_native_users_share_groups_queues_and_records(lab: &mut Lab) -> Result<()> {
    let ([mut one, two], t) = (Site::both(lab)?, Roles::new(lab, 0, 1));
    let ann = native(lab, &t.name("ann"), &t.number(), 2)?;
    visit(lab, &mut one.first, 2)?;
    for user in [&one.first, &one.second, &two.second] {
        reaches(&ann, &user.id, user, &ann.number)?;
        reaches(user, &ann.number, &ann, &user.id)?;
    }
    for (site, user) in [(1, &one.first), (1, &one.second), (2, &two.second)] {
        let (mut line, taken) = (Leg::Placed(ann.connect(&user.id)?.into()), user.incoming()?);
        displays(&mut line, site, &user.id, &user.id)?;
        line.end()?;
        taken.wait_hang_up(DEADLINE)?;
    }
    talk(ann.call("420")?, &ann.phone, &two.first.phone).context("a home's queue")?;
    for (kind, member) in [("group", &two.first), ("queue", &one.first)] {
        let number = t.number();
        t.run(&format!(
            "{kind} add {} --number {number} --member {}",
            t.name(kind),
            member.id
        ))?;
        dialable(lab, &number)?;
        talk(one.second.call(&number)?, &one.second.phone, &member.phone).context(kind)?;
    }
    // The mailbox of a group's member at the other site does not take the call.
    two.first.phone.behave(Behaviour::Refuse(486));
    one.first.phone.behave(Behaviour::Ring);
    let mut call = one.second.call("611")?;
    let (ringing, _refused) = (one.first.incoming()?, two.first.incoming()?);
    call.wait_ringing(DEADLINE)?;
    eventually(DEADLINE, || {
        lab.hosts[1]
            .asterisk
            .channels()?
            .is_empty()
            .then_some(())
            .context("a mailbox")
    })?;
    ringing.answer()?;
    call.wait_answer(DEADLINE)?;
    hear_each_other((&one.second.phone, call.rtp()), (&one.first.phone, ringing.rtp()))?;
    call.hang_up()?;
    one.first.phone.behave(Behaviour::Answer);
    refused(ann.call("520")?, 404).context("a page is not published")?;
    is_one_call(&t, &two.second, &one.first)
}

/// A call that passes the callee's home on its way to a third server.
fn is_one_call(t: &Roles<'_>, caller: &User, callee: &User) -> Result<()> {
    let watch = t
        .third
        .node()?
        .follow(&["-o", "json", "call", "watch", "--user", &caller.id])?;
    let event = || Ok::<Value, anyhow::Error>(serde_json::from_str(&watch.next(DEADLINE)?.1)?);
    let mut probe = caller.connect("*97")?;
    while event()?["kind"] == "gap" {}
    probe.hang_up()?;
    while event()?["kind"] != "ended" {}
    reaches(caller, &callee.id, callee, &caller.id)?;
    let mut events = Vec::<Value>::new();
    while events.last().is_none_or(|last| last["kind"] != "ended") {
        events.push(event()?);
    }
    let told = events.iter().filter(|event| event["kind"] != "left");
    let told = Vec::from_iter(told.map(|event| json!([event["kind"], event["party"]["user"]])));
    let expected = json!([["started", caller.id], ["ringing", callee.id], ["answered", callee.id]]);
    ensure!(json!(told[..told.len() - 1]) == expected, "{events:#?}");
    let id = events[0]["call_id"].as_str().context("no id")?;
    ensure!(events.iter().all(|event| event["call_id"] == id), "{events:#?}");
    let row = format!("SELECT caller_device, callee_device, call_outcome FROM cdr_calls WHERE call_id = '{id}'");
    expect(t, &row, json!([[caller.id, callee.id, "answered"]]))
}

/// Each number with its password.
type Extensions = Vec<(String, String)>;

/// Prints how long a change takes from the end of the reload to the other site.
pub(super) fn a_thousand_extensions(lab: &mut Lab) -> Result<()> {
    let (home, mut pbx) = (&lab.hosts[0], pbx(0));
    let with_password = |number: u32| (number.to_string(), password_of(&number.to_string()));
    let mut measure = |what: &str, number: &str, change: &dyn Fn(&mut Extensions), registers: bool| {
        change(&mut pbx.extensions);
        pbx.apply(home)?;
        let (started, phone) = (Instant::now(), lab.phone(number, "changed-password", Transport::Udp)?);
        eventually(4 * DEADLINE, || {
            let status = phone.registration_status(lab.hosts[1].sip(), &phone.contact(), 600)?;
            ensure!((status == 200) == registers, "{what}: {status}");
            Ok(())
        })?;
        println!("{what}: {:.1} s", started.elapsed().as_secs_f64());
        run(home, "adopt").map(drop)
    };
    let changed = |number: &str| (number.to_owned(), "changed-password".to_owned());
    run(home, "ban-policy add none --failures 0")?;
    let all = |all: &mut Vec<_>| all.extend((3_000..3_999).map(with_password).chain([changed("3999")]));
    measure("1,000 new extensions", "3999", &all, true)?;
    measure("a new extension", "4000", &|all| all.push(changed("4000")), true)?;
    measure("a new password", "3000", &|all| all[4] = changed("3000"), true)?;
    measure("a deletion", "4000", &|all| drop(all.pop()), false)
}
