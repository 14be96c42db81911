//! Originate and hang up over HTTP, at a node that has no part in the call.

use anyhow::{Context, Result, ensure};
use fed_tests::eventually;
use serde_json::{Value, json};

use crate::pickup::talk;
use crate::runner::{Case, at_edge, full, gate};
use crate::support::office::{OUTSIDE, prepare, ringing_user};
use crate::support::sql::expect;
use crate::support::{DEADLINE, Roles};
use crate::topologies::OFFICE;

pub(crate) fn cases() -> Vec<Case> {
    vec![
        at_edge().both(a_call_is_originated_and_hung_up_from_a_third_server),
        gate(&OFFICE).both(a_call_is_originated_and_hung_up_from_a_third_server),
        gate(&OFFICE).both(an_originated_call_has_the_context_and_class_of_its_phone),
        full(&OFFICE).both(a_guests_call_starts_at_the_desk),
    ]
}

/// A function that posts JSON to the third server as an operator.
pub(crate) fn poster(t: &Roles<'_>) -> Result<impl Fn(&str, Value) -> Result<Value>> {
    let name = t.name("crm");
    let token = t.third.node()?.run(&[
        "token",
        "create",
        "--name",
        &name,
        "--role",
        "operator",
        "--without-certificate",
    ])?;
    let (header, namespace) = (
        format!("Authorization: Bearer {}", token.trim()),
        t.third.namespace.clone(),
    );
    Ok(move |path: &str, body: Value| {
        let mut curl = namespace.command("curl");
        curl.args([
            "-sS",
            "--fail-with-body",
            "--noproxy",
            "*",
            "-H",
            &header,
            "-d",
            &body.to_string(),
        ]);
        let output = curl.arg(format!("http://127.0.0.1:7380{path}")).output()?;
        ensure!(output.status.success(), "{path} {body}: {output:?}");
        Ok(serde_json::from_slice(&output.stdout)?)
    })
}

fn a_call_is_originated_and_hung_up_from_a_third_server(t: &Roles<'_>) -> Result<()> {
    let post = poster(t)?;
    let (ann, bob) = (ringing_user(t, "ann", t.near)?, t.user("bob", t.far, "")?);
    let call = post("/v1/calls", json!({"from": ann.number, "to": bob.number}))?;
    let ringing = ann.incoming()?;
    let hangup = json!({"node": call["node"], "channel": call["channel"]});
    post("/v1/hangup", hangup.clone())?;
    ringing.wait_cancel(DEADLINE)?;
    eventually(DEADLINE, || {
        let error = post("/v1/hangup", hangup.clone())
            .err()
            .context("the channel still exists")?;
        ensure!(error.to_string().contains("NOT_FOUND"), error);
        Ok(())
    })?;

    post("/v1/calls", json!({"from": ann.id, "to": bob.number}))?;
    let first = ann.incoming()?;
    first.answer()?;
    let second = bob.incoming()?;
    for (leg, other) in [(&first, &bob), (&second, &ann)] {
        let from = leg.invite.header("From").unwrap_or_default();
        ensure!(
            from.contains(&format!("sip:{}@", other.number)),
            "{from} is not {}",
            other.number
        );
    }
    talk((&ann, first.rtp()), (&bob, second.rtp()))?;
    let (channels, prefix) = (
        t.far.asterisk.cli("core show channels concise")?,
        format!("PJSIP/{}-", bob.id),
    );
    let name = channels
        .lines()
        .filter_map(|line| line.split('!').next())
        .find(|name| name.starts_with(&prefix));
    post("/v1/hangup", json!({"node": t.far.name, "channel": name}))?;
    second.wait_hang_up(DEADLINE)?;
    first.wait_hang_up(DEADLINE)?;
    let sql = format!(
        "SELECT dialled, call_outcome FROM cdr_calls WHERE caller_number = '{}' AND call_outcome = 'answered'",
        ann.number
    );
    expect(t, &sql, json!([[bob.number, "answered"]]))?;
    eventually(DEADLINE, || {
        let audit = post("/v1/rpc/ListAudit", json!({}))?.to_string();
        ensure!(
            audit.contains(&format!("originate {} to {}", ann.id, bob.number)) && audit.contains(&prefix),
            audit
        );
        Ok(())
    })
}

fn an_originated_call_has_the_context_and_class_of_its_phone(t: &Roles<'_>) -> Result<()> {
    prepare(t)?;
    let (post, class) = (poster(t)?, t.name("class"));
    eventually(DEADLINE, || {
        t.run(&format!("class add {class} --allow 0Z. --deny 0900."))
    })?;
    let lobby = t.user("lobby", t.near, &format!("--profile lines --service-class {class}"))?;
    post("/v1/calls", json!({"from": lobby.id, "to": "0900123"}))?;
    let barred = lobby.incoming()?;
    barred.wait_hang_up(DEADLINE)?;
    ensure!(!barred.rtp().prompts().contains(&OUTSIDE.to_owned()));
    post("/v1/calls", json!({"from": lobby.id, "to": "030123"}))?;
    let allowed = lobby.incoming()?;
    allowed.rtp().wait_prompt(OUTSIDE, DEADLINE)?;
    allowed.hang_up()
}

fn a_guests_call_starts_at_the_desk(t: &Roles<'_>) -> Result<()> {
    let (desk, guest) = (t.user("desk", t.near, "")?, t.offline_user("guest", "")?);
    let bob = t.user("bob", t.far, "")?;
    t.run(&format!("desk-login add {} --user {}", desk.id, guest.id))?;
    let post = poster(t)?;
    let owners = post("/v1/calls", json!({"from": desk.number, "to": bob.number}));
    ensure!(owners.is_err_and(|why| why.to_string().contains("no registered")));

    post("/v1/calls", json!({"from": guest.id, "to": bob.number}))?;
    let (first, second) = (desk.incoming()?, bob.incoming()?);
    let from = second.invite.header("From").unwrap_or_default();
    ensure!(
        from.contains(&format!("sip:{}@", guest.number)),
        "{from} is not the guest"
    );
    talk((&desk, first.rtp()), (&bob, second.rtp()))?;
    first.hang_up()?;
    second.wait_hang_up(DEADLINE).map(drop)
}
