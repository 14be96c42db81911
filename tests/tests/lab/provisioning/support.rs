//! Helpers that the cases share.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::{Host, Lab};
use fed_tests::phone::{Message, Phone};
use serde_json::json;

pub(crate) const DEADLINE: Duration = Duration::from_secs(30);

/// The ARI path of an object such as `endpoint/alice`.
pub(crate) fn path(object: &str) -> String {
    format!("/asterisk/config/dynamic/res_pjsip/{object}")
}

/// Writes an object directly to Asterisk and returns the HTTP status.
pub(crate) fn put(host: &Host, object: &str, fields: &[(&str, &str)]) -> Result<u16> {
    let fields: Vec<_> = fields
        .iter()
        .map(|(name, value)| json!({ "attribute": name, "value": value }))
        .collect();
    let body = json!({ "fields": fields }).to_string();
    Ok(host.asterisk.ari_with_body("PUT", &path(object), &body)?.0)
}

/// An object's attributes, without annotations.
pub(crate) fn get(host: &Host, object: &str) -> Result<BTreeMap<String, String>> {
    let (status, body) = host.asterisk.ari("GET", &path(object))?;
    ensure!(status == 200, "{object} at {}: {status}", host.name);
    let tuples: Vec<BTreeMap<String, String>> = serde_json::from_str(&body)?;
    let fields = tuples
        .iter()
        .map(|tuple| (tuple["attribute"].clone(), tuple["value"].clone()));
    Ok(fields.filter(|(name, _)| !name.starts_with('@')).collect())
}

pub(crate) fn wait_for_value(host: &Host, object: &str, attribute: &str, expected: &str) -> Result<()> {
    eventually(DEADLINE, || {
        let value = get(host, object)?.remove(attribute);
        ensure!(
            value.as_deref() == Some(expected),
            "{object} at {}: {attribute} is {value:?}",
            host.name
        );
        Ok(())
    })
}

/// Runs a command, given as words separated by spaces, at the first node.
pub(crate) fn run(lab: &Lab, command: &str) -> Result<String> {
    lab.hosts[0].node()?.run(&Vec::from_iter(command.split(' ')))
}

/// Everything that a command prints, whether or not it succeeds.
pub(crate) fn output(host: &Host, command: &str) -> Result<String> {
    let output = host.node()?.try_run(&Vec::from_iter(command.split(' ')))?;
    Ok(String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

/// Waits until a command's output contains `text`, or no longer does.
pub(crate) fn wait_for_output(host: &Host, command: &str, text: &str, present: bool) -> Result<()> {
    eventually(DEADLINE, || {
        let printed = output(host, command)?;
        ensure!(
            printed.contains(text) == present,
            "{text:?} in `{command}` at {}: {printed}",
            host.name
        );
        Ok(())
    })
}

pub(crate) fn wait_for_no_drift(lab: &mut Lab) -> Result<()> {
    eventually(DEADLINE, || lab.expect_no_drift(2))
}

/// Completes a call and returns the INVITE that the callee received.
pub(crate) fn call(
    caller: &Phone,
    at: &Host,
    dialled: &str,
    headers: &[(&str, &str)],
    callee: &Phone,
) -> Result<Message> {
    let mut call = caller.call_with(at.sip(), dialled, headers)?;
    call.wait_answer(DEADLINE)
        .with_context(|| format!("calling {dialled} at {}", at.name))?;
    let incoming = callee.incoming(DEADLINE)?;
    call.hang_up()?;
    incoming.wait_hang_up(DEADLINE)?;
    Ok(incoming.invite.clone())
}
