//! Sounds: recording by phone, and their copies at every server.

use anyhow::{Context, Result, ensure};
use fed_tests::lab::{FedNode, Host, Lab, Version};
use fed_tests::phone::Call;
use fed_tests::{eventually, write_private};

use crate::runner::{Case, at_edge, full, gate};
use crate::support::carrier::{applied, contains, refused, route, talk};
use crate::support::office::{self, explains, wait_extension};
use crate::support::parties::{dialogue, has_heard, speak};
use crate::support::records::{Menu, numbered, sound_with};
use crate::support::{DEADLINE, Roles, User, isolate};
use crate::topologies::OFFICE;

pub(crate) fn cases() -> Vec<Case> {
    vec![
        at_edge().both(a_greeting_is_recorded_by_phone_and_heard_at_another_server),
        gate(&OFFICE).both(a_greeting_is_recorded_by_phone_and_heard_at_another_server),
        gate(&OFFICE).both(providers_and_menus_cannot_reach_the_recorder),
        full(&OFFICE).once(a_node_that_was_down_catches_up_and_runs_the_menu_while_cut_off),
        full(&OFFICE).once(an_edge_that_joins_later_runs_the_menu).consuming(),
    ]
}

/// Adds a sound that can be recorded with the PIN 4711 at `number`.
fn recordable(t: &Roles<'_>, number: &str) -> Result<String> {
    let pin = t.lab.folder().join(t.name("pin"));
    write_private(&pin, "4711")?;
    let name = sound_with(
        t,
        "uploaded",
        &format!("--number {number} --pin-file {}", pin.display()),
    )?;
    wait_extension(t, number).map(|()| name)
}

fn audio_hash(node: &FedNode, sound: &str) -> Result<String> {
    let shown = node.json(&["sound", "show", sound])?;
    Ok(shown["audio"]
        .as_str()
        .with_context(|| format!("no audio in {shown}"))?
        .to_owned())
}

fn wait_copy(host: &Host, hash: &str) -> Result<()> {
    let file = host.asterisk.realtime_folder().join(format!("sounds/{hash}.wav"));
    eventually(DEADLINE, || {
        file.exists()
            .then_some(())
            .with_context(|| format!("no {}", file.display()))
    })
}

fn a_greeting_is_recorded_by_phone_and_heard_at_another_server(t: &Roles<'_>) -> Result<()> {
    let (ann, bob, number) = (t.user("ann", t.near, "")?, t.user("bob", t.far, "")?, t.number());
    let sound = recordable(t, &number)?;
    let (_, menu) = numbered(t, "menu", &format!("--greeting {sound}"))?;
    let record = |call: &Call| {
        dialogue(call, &[("beep", "")])?;
        speak(call)?;
        call.rtp().press("#")?;
        call.rtp().wait_voice(&ann.phone, DEADLINE)
    };
    let log_in = |pin: &str, prompt: &str| {
        let call = ann.connect(&number)?;
        dialogue(&call, &[("vm-password", pin), (prompt, "")]).map(|()| call)
    };
    log_in("1234#", "vm-incorrect")?;

    let mut abandoned = log_in("4711#", "vm-intro")?;
    record(&abandoned)?;
    dialogue(&abandoned, &[("vm-review", "")])?;
    abandoned.hang_up()?;

    let call = log_in("4711#", "vm-intro")?;
    record(&call)?;
    dialogue(&call, &[("vm-review", "3")])?;
    record(&call).context("recording again")?;
    dialogue(&call, &[("vm-review", "2")])?;
    call.rtp().wait_voice(&ann.phone, DEADLINE).context("listening again")?;
    dialogue(&bob.connect(&menu)?, &[(&sound, "")]).context("before the recording is saved")?;
    dialogue(&call, &[("vm-review", "1"), ("vm-msgsaved", "")])?;

    applied(t)?;
    let call = bob.connect(&menu)?;
    eventually(DEADLINE, || has_heard(&call, &ann))?;
    ensure!(call.rtp().prompts().is_empty(), "{:?}", call.rtp().prompts());
    Ok(())
}

fn providers_and_menus_cannot_reach_the_recorder(t: &Roles<'_>) -> Result<()> {
    let number = t.number();
    let recorder = recordable(t, &number)?;
    let menu = Menu::add(t, "")?;
    for to in [number.clone(), format!("sound:{recorder}")] {
        for line in [
            format!("menu set {} --key 1={to}", menu.name),
            format!("inbound-route add to{number} --did 1666{number} --to {to}"),
        ] {
            let refusal = t
                .run(&line)
                .err()
                .with_context(|| format!("accepted: {line}"))?
                .to_string();
            ensure!(refusal.contains("use a user"), "{refusal}");
        }
    }
    Ok(())
}

fn reaches_by_menu(caller: &User, menu: &Menu, callee: &User) -> Result<()> {
    let call = caller.connect(&menu.number)?;
    dialogue(&call, &[(&menu.greeting, "1")])?;
    talk(call, &caller.phone, &callee.phone).map(drop)
}

fn a_node_that_was_down_catches_up_and_runs_the_menu_while_cut_off(lab: &mut Lab) -> Result<()> {
    let t = &Roles::new(lab, 0, 1);
    let (ann, bob, cat) = (
        t.user("ann", t.far, "")?,
        t.user("bob", t.far, "")?,
        t.user("cat", t.near, "")?,
    );
    let outside = route(t, &format!("--trunk {}", t.far.name))? + "30123";

    lab.hosts[1].node_mut()?.kill()?;
    let menu = Menu::add(&Roles::new(lab, 0, 1), &format!("--key 1={}", bob.number))?;
    lab.hosts[1].restart_node()?;
    let t = &Roles::new(lab, 0, 1);
    wait_copy(t.far, &audio_hash(t.near.node()?, &menu.greeting)?)?;
    wait_extension(t, &menu.number)?;

    isolate(lab, 1)?;
    let t = &Roles::new(lab, 0, 1);
    t.near.wait_peer_down(t.far, DEADLINE)?;
    reaches_by_menu(&ann, &menu, &bob)?;

    // The route's only trunk is at the server that is cut off. The explanation agrees with the call.
    explains(t, &cat, &outside, "503")?;
    refused(cat.call(&outside)?, 503)
}

fn an_edge_that_joins_later_runs_the_menu(lab: &mut Lab) -> Result<()> {
    let t = &Roles::new(lab, 0, 1);
    let (mut ann, bob) = (t.offline_user("ann", "")?, t.user("bob", t.near, "")?);
    let earlier = Menu::add(t, &format!("--key 1={}", bob.number))?;

    lab.add_control(Version::V22, |_| Ok(()))?;
    let edge = &mut lab.controls[1];
    edge.asterisk.kill()?;
    let mut node = edge.prepare_node(&edge.name, 0)?;
    node.run(&["join", "--edge", &lab.hosts[0].node()?.invitation()?])?;
    node.run(&[
        "asterisk-config",
        "--write",
        "--asterisk-version",
        Version::V22.release(),
    ])?;
    node.start()?;
    edge.restart_asterisk()?;

    let (t, edge) = (&Roles::new(lab, 0, 1), &lab.controls[1]);
    t.register(&mut ann, edge)?;
    let later = Menu::add(t, &format!("--key 1={}", bob.number))?;
    for menu in [earlier, later] {
        wait_copy(edge, &audio_hash(t.near.node()?, &menu.greeting)?)?;
        reaches_by_menu(&ann, &menu, &bob).with_context(|| menu.name.clone())?;
    }
    office::refused(&ann, &t.number(), 404)?;
    contains(&edge.asterisk.cli("dialplan show fed-lookup")?, "Context 'fed-lookup'")
}
