//! The stream of call events in programs that use fed-client.

use std::fs;
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;
use std::sync::mpsc;
use std::{io::Write, thread};

use anyhow::{Context, Result, anyhow, ensure};
use fed_client::{CallWatch, Client, pb};
use fed_tests::lab::Lab;
use tokio::time::timeout;

use crate::runner::{Case, full, gate};
use crate::support::carrier::contains;
use crate::support::office::ringing_user;
use crate::support::parties::hear_each_other;
use crate::support::{DEADLINE, Roles, restore};
use crate::topologies::OFFICE;

#[allow(dead_code, reason = "its main reads the process's arguments")]
#[path = "../../../../proto/client/examples/who_is_calling.rs"]
mod example;

pub(crate) fn cases() -> Vec<Case> {
    vec![
        gate(&OFFICE).once(the_example_prints_who_is_calling_wherever_the_phone_is),
        full(&OFFICE).once(a_watch_continues_at_another_node_after_a_gap),
    ]
}

/// The files of the CA and of a reader's token.
fn credentials(t: &Roles<'_>) -> Result<(PathBuf, PathBuf)> {
    let token = t.lab.folder().join(t.name("token"));
    let mut file = fs::OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(&token)?;
    file.write_all(
        t.run(&format!("token create --name {} --role reader", t.name("crm")))?
            .as_bytes(),
    )?;
    Ok((t.near.node()?.data_dir().join("security/ca.crt"), token))
}

fn the_example_prints_who_is_calling_wherever_the_phone_is(lab: &mut Lab) -> Result<()> {
    let t = Roles::new(lab, 0, 1);
    let (ann, mut bob) = (t.user("ann", t.near, "--name Ann")?, ringing_user(&t, "bob", t.far)?);
    let (ca, token) = credentials(&t)?;
    let args = [
        bob.id.clone(),
        ca.display().to_string(),
        token.display().to_string(),
        format!("{}:7400", t.near.ip),
    ];
    let ((print, lines), (stop, stopped)) = (mpsc::channel(), tokio::sync::oneshot::channel::<()>());
    let run = move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(async {
            tokio::select! {
                result = example::run(&args, |line| drop(print.send(line))) => result.map_err(|why| anyhow!("{why}")),
                _ = stopped => Ok(()),
            }
        })
    };
    thread::scope(|scope| {
        let example = scope.spawn(|| t.near.namespace.enter(run));
        let mut calls = || {
            contains(&lines.recv_timeout(DEADLINE)?, "waiting")?;
            [t.far, t.third].into_iter().try_for_each(|host| {
                t.register(&mut bob, host)?;
                let mut call = ann.call(&bob.number)?;
                let (line, expected) = (
                    lines.recv_timeout(DEADLINE)?,
                    format!("Ann <{}> is calling {} at {}", ann.number, bob.id, host.name),
                );
                ensure!(line == expected, "{line}");
                call.cancel().map(drop)
            })
        };
        let called = calls();
        drop(stop);
        example.join().map_err(|_| anyhow!("the example panicked"))???;
        called
    })
}

fn a_watch_continues_at_another_node_after_a_gap(lab: &mut Lab) -> Result<()> {
    let t = Roles::new(lab, 0, 1);
    let (ann, bob) = (t.user("ann", t.near, "")?, t.user("bob", t.far, "")?);
    let (ca, token) = credentials(&t)?;
    let builder = Client::builder([t.third, t.far].map(|host| format!("{}:7400", host.ip)));
    let mut request = pb::WatchCallsRequest::default();
    request.user.push(bob.id.clone());
    let until = async |watch: &mut CallWatch, kind: &str| loop {
        let event = timeout(DEADLINE, watch.next())
            .await
            .with_context(|| format!("no {kind}"))??;
        if event.kind == kind {
            return anyhow::Ok(event);
        }
    };
    let namespace = t.near.namespace.clone();
    let follow = async {
        let client = builder.ca_file(ca).token_file(token).connect().await?;
        let mut watch = client.watch_calls(request).await?;
        let mut call = ann.connect(&bob.number)?;
        let (answered, id) = (bob.incoming()?, until(&mut watch, "answered").await?.call_id);
        lab.hosts[2].node_mut()?.kill()?;
        let gap = timeout(DEADLINE, watch.next()).await??;
        ensure!(gap.kind == "gap" && gap.node.is_empty(), "{gap:?}");
        let ongoing = until(&mut watch, "ongoing").await?;
        ensure!(ongoing.call_id == id && ongoing.parties.len() == 2, "{ongoing:?}");
        hear_each_other((&ann.phone, call.rtp()), (&bob.phone, answered.rtp()))?;
        call.hang_up()?;
        let ended = until(&mut watch, "ended").await?;
        ensure!(ended.call_id == id && ended.outcome == "answered", "{ended:?}");
        Ok(())
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let followed = namespace.enter(|| runtime.block_on(follow));
    restore(lab).and(followed?)
}
