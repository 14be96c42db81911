//! Mutual TLS and SRTP between real Asterisk 22 and 16.

use std::fs::{self, File};
use std::net::TcpListener;
use std::process::Stdio;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, ensure};
use fed_tests::lab::{Host, Lab};
use fed_tests::phone::{Call, Incoming, Phone, Transport};
use fed_tests::{both_hear, eventually};

use crate::runner::{Case, Slot, full, gate};
use crate::topologies::NAMED;

const SOON: Duration = Duration::from_secs(30);

pub(crate) fn cases() -> Vec<Case> {
    vec![
        full(&NAMED).once(the_setting_is_refused_while_a_server_is_not_ready),
        encrypted(gate(&NAMED), one_setting_encrypts_signalling_and_media),
        encrypted(gate(&NAMED), a_client_without_a_certificate_is_rejected),
        encrypted(full(&NAMED), an_old_certificate_is_renewed_without_dropping_a_call).consuming(),
        encrypted(full(&NAMED), a_new_capability_key_replaces_the_ca).consuming(),
        encrypted(full(&NAMED), an_occupied_port_is_reported_and_another_can_be_set).consuming(),
        encrypted(full(&NAMED), turning_it_off_restores_unencrypted_calls),
    ]
}

/// Adds a user for each server and turns the encryption on first.
fn encrypted(slot: Slot, body: impl Fn(&mut Lab) -> Result<()> + Send + Sync + 'static) -> Case {
    slot.adapt(body, |lab, body| {
        lab.add_user(0, "user0", &["--number", "1000"])?;
        lab.add_user(0, "user1", &["--number", "1001"])?;
        eventually(SOON, || set(lab, "trunk_encryption", "on"))?;
        wait_for_listeners(lab, 5062)?;
        body(lab)
    })
}

fn the_setting_is_refused_while_a_server_is_not_ready(lab: &mut Lab) -> Result<()> {
    let etc = lab.hosts[1].asterisk.etc();
    fs::rename(etc.join("fed-tls"), etc.join("aside"))?;
    let refused = eventually(SOON, || {
        let node = lab.hosts[0].node()?;
        let output = node.try_run(&["setting", "set", "trunk_encryption", "on", "--dry-run"])?;
        let error = String::from_utf8_lossy(&output.stderr);
        ensure!(error.contains("not ready: h2;"), "{output:?}");
        Ok(())
    });
    fs::rename(etc.join("aside"), etc.join("fed-tls"))?;
    refused
}

fn one_setting_encrypts_signalling_and_media(lab: &mut Lab) -> Result<()> {
    expect_calls(lab, true)?;
    lab.expect_no_drift(2)
}

fn a_client_without_a_certificate_is_rejected(lab: &mut Lab) -> Result<()> {
    for host in &lab.hosts {
        let error = handshake(host, 5062, &[]).err().context("the handshake succeeded")?;
        ensure!(error.to_string().contains("CONNECTED"), "{error}");
    }
    Ok(())
}

fn an_old_certificate_is_renewed_without_dropping_a_call(lab: &mut Lab) -> Result<()> {
    let phones = phones(lab)?;
    let (mut call, incoming) = connect(lab, &phones, 0, "1001")?;
    for host in &lab.hosts {
        let file = host.asterisk.etc().join("fed-tls/identity.pem");
        let before = fs::read(&file)?;
        File::open(&file)?.set_modified(SystemTime::now() - Duration::from_secs(91 * 24 * 3600))?;
        eventually(SOON, || {
            (fs::read(&file)? != before).then_some(()).context("not renewed")
        })?;
    }
    // Asterisk 16 keeps presenting the old one, which is still valid.
    wait_for_listener(&lab.hosts[0], 5062)?;
    let heard = call.rtp().heard();
    eventually(SOON, || {
        (call.rtp().heard() > heard + 50).then_some(()).context("silence")
    })?;
    ensure!(call.is_up(), "the call was dropped");
    incoming.hang_up()?;
    call.wait_hang_up(SOON)?;
    expect_calls(lab, true)
}

fn a_new_capability_key_replaces_the_ca(lab: &mut Lab) -> Result<()> {
    let ca = |host: &Host| fs::read(host.asterisk.etc().join("fed-tls/ca.pem"));
    let before = ca(&lab.hosts[0])?;
    let node = lab.hosts[0].node()?;
    node.run_with_input(&["setting", "set", "capability_key", "-"], &"5a".repeat(32))?;
    for host in &lab.hosts {
        eventually(SOON, || (ca(host)? != before).then_some(()).context("same CA"))?;
    }
    // Asterisk 16 needs a restart, 22 does not.
    lab.hosts[1].asterisk.kill()?;
    lab.hosts[1].restart_asterisk()?;
    lab.wait_healthy(SOON)?;
    wait_for_listeners(lab, 5062)?;
    lab.expect_no_drift(2)?;
    expect_calls(lab, true)
}

fn an_occupied_port_is_reported_and_another_can_be_set(lab: &mut Lab) -> Result<()> {
    let _occupied = lab.hosts[1].namespace.enter(|| TcpListener::bind("0.0.0.0:5063"))??;
    set(lab, "trunk_tls_port", "5063")?;
    eventually(SOON, || {
        let status = lab.hosts[1].node()?.json(&["status"])?.to_string();
        ensure!(status.contains("TCP port 5063"), "{status}");
        Ok(())
    })?;
    set(lab, "trunk_tls_port", "5064")?;
    wait_for_listeners(lab, 5064)?;
    expect_calls(lab, true)
}

fn turning_it_off_restores_unencrypted_calls(lab: &mut Lab) -> Result<()> {
    set(lab, "trunk_encryption", "off")?;
    lab.expect_no_drift(2)?;
    expect_calls(lab, false)
}

fn set(lab: &Lab, key: &str, value: &str) -> Result<()> {
    lab.own(key);
    lab.hosts[0].node()?.run(&["setting", "set", key, value]).map(drop)
}

fn phones(lab: &Lab) -> Result<[Phone; 2]> {
    Ok([
        lab.registered("user0", Transport::Udp, 0)?,
        lab.registered("user1", Transport::Udp, 1)?,
    ])
}

fn connect(lab: &Lab, phones: &[Phone; 2], from: usize, dialled: &str) -> Result<(Call, Incoming)> {
    let (caller, callee) = (&phones[from], &phones[1 - from]);
    let mut call = caller.call(lab.hosts[from].sip(), dialled)?;
    call.wait_answer(SOON).with_context(|| format!("calling {dialled}"))?;
    let incoming = callee.incoming(SOON)?;
    both_hear(&call, caller, &incoming, callee)?;
    Ok((call, incoming))
}

/// Calls in both directions, by number and by the administrator's own `Dial`, and inspects the trunk at both ends.
fn expect_calls(lab: &Lab, encrypted: bool) -> Result<()> {
    let phones = phones(lab)?;
    for (from, dialled) in [(0, "1001"), (0, "7user1"), (1, "1000"), (1, "7user0")] {
        let (mut call, incoming) = connect(lab, &phones, from, dialled)?;
        for host in &lab.hosts {
            for layer in ["pjsip", "rtp"] {
                let secure = eventually(SOON, || trunk_is_secure(host, layer))?;
                ensure!(
                    secure == encrypted,
                    "{dialled}: {layer} at {}: secure={secure}",
                    host.name
                );
            }
        }
        incoming.hang_up()?;
        call.wait_hang_up(SOON)?;
    }
    Ok(())
}

fn trunk_is_secure(host: &Host, layer: &str) -> Result<bool> {
    let get = |path: &str| {
        anyhow::Ok(serde_json::from_str::<serde_json::Value>(
            &host.asterisk.ari("GET", path)?.1,
        )?)
    };
    let channels = get("/channels")?;
    let mut channels = channels.as_array().into_iter().flatten();
    let trunk = channels.find(|channel| channel["name"].to_string().contains("PJSIP/fed-node-"));
    let id = trunk
        .and_then(|trunk| trunk["id"].as_str())
        .context("no trunk channel")?;
    let secure = get(&format!("/channels/{id}/variable?variable=CHANNEL({layer},secure)"))?;
    Ok(secure["value"].as_str().with_context(|| secure.to_string())? == "1")
}

fn wait_for_listeners(lab: &Lab, port: u16) -> Result<()> {
    lab.hosts.iter().try_for_each(|host| wait_for_listener(host, port))
}

/// Waits until Asterisk presents the certificate that is on disk.
fn wait_for_listener(host: &Host, port: u16) -> Result<()> {
    eventually(SOON, || {
        let identity = fs::read_to_string(host.asterisk.etc().join("fed-tls/identity.pem"))?;
        let certificate = identity.split("-----").nth(2).context("no certificate")?;
        let session = handshake(host, port, &["-cert", "identity.pem"])?;
        ensure!(
            session.contains(certificate),
            "{} presents another certificate",
            host.name
        );
        Ok(())
    })
}

fn handshake(host: &Host, port: u16, options: &[&str]) -> Result<String> {
    let mut openssl = host.namespace.command("openssl");
    openssl.args(["s_client", "-verify_return_error", "-CAfile", "ca.pem", "-connect"]);
    openssl.arg(format!("{}:{port}", host.ip)).args(options);
    let output = openssl
        .current_dir(host.asterisk.etc().join("fed-tls"))
        .stdin(Stdio::null())
        .output()?;
    ensure!(output.status.success(), "{output:?}");
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
