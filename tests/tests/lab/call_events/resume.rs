//! Readers that reconnect: the command, and the manual's relay to a webhook.

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use fed_chaos::process::Process;
use fed_tests::eventually;
use fed_tests::lab::Lab;
use serde_json::{Value, json};

use super::Watch;
use crate::runner::{Case, gate};
use crate::support::carrier::{contains, talk};
use crate::support::{DEADLINE, Roles};
use crate::topologies::OFFICE;

pub(crate) fn cases() -> Vec<Case> {
    vec![
        gate(&OFFICE).both(a_reader_resumes_at_another_node_or_is_told_that_it_cannot),
        gate(&OFFICE).once(the_manuals_relay_delivers_what_happened_while_it_was_stopped),
    ]
}

fn a_reader_resumes_at_another_node_or_is_told_that_it_cannot(t: &Roles<'_>) -> Result<()> {
    let (ann, bob) = (t.user("ann", t.near, "--mailbox 1")?, t.user("bob", t.far, "")?);
    let watch = Watch::open(t.third, &ann, "")?;
    talk(ann.call(&bob.number)?, &ann.phone, &bob.phone)?;
    let (all, mut call) = (watch.until("ended")?, ann.connect(&bob.number)?);
    let resume = |id: &str| {
        let flags = ["-o", "json", "call", "watch", "--user", &ann.id, "--after", id];
        t.far.node()?.follow(&flags).map(Watch)
    };
    // The parties leave in any order, at different servers.
    let told = |events: &[Value]| {
        let told = events.iter().filter(|event| event["kind"] != "left");
        (
            events.len(),
            Vec::from_iter(told.map(|event| json!([event["kind"], event["party"], event["account"]["legs"]]))),
        )
    };
    for (index, last) in all[..all.len() - 1].iter().enumerate() {
        let rest = resume(last["id"].as_str().context("no id")?)?.until("ended")?;
        ensure!(told(&rest) == told(&all[index + 1..]), "{rest:#?} after {last:#}");
    }

    let events = resume("e_1.ab.7")?.until("ongoing")?;
    ensure!(events[0]["kind"] == "gap" && events[0]["node"] == "", "{events:#?}");
    let refusal = t.run("call watch --after 17").err().context("any id is accepted")?;
    contains(&refusal.to_string(), "must be the id of a call event")?;
    call.hang_up()
}

/// Answers the next request with this status, and returns its body.
fn receive(webhook: &TcpListener, status: u16) -> Result<Value> {
    let (stream, _) = eventually(DEADLINE, || Ok(webhook.accept()?))?;
    let (mut reader, mut line, mut length) = (BufReader::new(&stream), String::new(), 0);
    while reader.read_line(&mut line)? > 2 {
        let header = std::mem::take(&mut line).to_ascii_lowercase();
        length = (header.strip_prefix("content-length:")).map_or(Ok(length), |value| value.trim().parse())?;
    }
    let mut body = vec![0; length];
    reader.read_exact(&mut body)?;
    write!(
        &stream,
        "HTTP/1.1 {status} Status\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"
    )?;
    Ok(serde_json::from_slice(&body)?)
}

fn the_manuals_relay_delivers_what_happened_while_it_was_stopped(lab: &mut Lab) -> Result<()> {
    let t = Roles::new(lab, 0, 1);
    let (ann, bob) = (t.user("ann", t.near, "")?, t.user("bob", t.far, "")?);
    let manual = include_str!("../../../../docs/integration/call-events.md");
    let script = manual
        .split("```")
        .find_map(|block| block.strip_prefix("bash\n#!/bin/sh\n"));
    let (script, folder) = (
        script.context("no relay in the manual")?,
        lab.folder().join(t.name("relay")),
    );
    fs::create_dir(&folder)?;
    fs::copy(t.near.node()?.data_dir().join("security/ca.crt"), folder.join("ca.crt"))?;
    let token = t.run(&format!(
        "token create --name {} --role reader --without-certificate",
        t.name("relay")
    ))?;
    fs::write(folder.join("token"), format!("Authorization: Bearer {}", token.trim()))?;
    let webhook = t.third.namespace.enter(|| TcpListener::bind("127.0.0.1:0"))??;
    webhook.set_nonblocking(true)?;
    let relay = |node: &str| {
        // In a process namespace of its own, so that its children end with it.
        let mut command = t.third.namespace.command("unshare");
        command
            .args(["--pid", "--kill-child", "sh", "-c", script])
            .current_dir(&folder)
            .stdin(Stdio::null());
        command
            .env("NODES", format!("https://{node}:7400"))
            .env("FILTER", format!("user={}", bob.id));
        command
            .env("WEBHOOK", format!("http://{}/", webhook.local_addr()?))
            .env("no_proxy", "*");
        anyhow::Ok(Process::spawn("the relay", &mut command)?)
    };
    let first = relay(&t.near.ip.to_string())?;
    eventually(DEADLINE, || {
        contains(&fs::read_to_string(folder.join("last-id"))?, "e_")
    })?;
    drop(first);

    talk(ann.call(&bob.number)?, &ann.phone, &bob.phone)?;
    let _second = relay(&t.far.ip.to_string())?;
    let (refused, mut events) = (receive(&webhook, 503)?, vec![receive(&webhook, 200)?]);
    while events.last().is_some_and(|last| last["kind"] != "ended") {
        events.push(receive(&webhook, 200)?);
    }
    let kinds = Vec::from_iter(events.iter().map(|event| &event["kind"]));
    ensure!(
        json!(kinds) == json!(["ringing", "answered", "left", "left", "ended"]),
        "{events:#?}"
    );
    ensure!(
        refused == events[0] && events[4]["account"]["answered_by"]["user"] == bob.id,
        "{events:#?}"
    );
    Ok(())
}
