//! The demo's voice menu: an uploaded greeting, a provider's call, and a server that is cut off.

use std::fs;
use std::time::Instant;

use anyhow::{Result, ensure};
use fed_tests::lab::{Host, Lab};
use fed_tests::phone::{Call, Phone, Transport, labelled_wav};
use fed_tests::{both_hear, eventually};

use super::done;
use super::services::{DEADLINE, configure};

/// Carol is at h3, which runs Asterisk 16.
pub(super) fn show(lab: &mut Lab, carol: &Phone) -> Result<()> {
    println!("\nA provider's call reaches a menu at h1, and by a key a queue at h2");
    let (place, ip) = lab.extra_place("provider", 100)?;
    let provider = Phone::new(&place, ip, "15550199", "none", Transport::Udp)?;
    provider.enable_keypad();
    let (file, port) = (lab.folder().join("welcome.wav"), provider.address().port());
    fs::write(&file, labelled_wav("welcome"))?;
    for command in [
        &format!("sound add welcome --file {}", file.display()),
        "queue add helpdesk --number 501 --member carol --node h2",
        "menu add main --number 700 --greeting welcome --key 1=1001 --key 2=501",
        "inbound-route add main --did 15550100 --to 700",
        &format!("provider add telco --host {ip} --port {port} --transport transport-udp --qualify 0"),
        "trunk add telco --provider telco --node h1",
    ] {
        configure(lab, command)?;
    }
    eventually(DEADLINE, || {
        let identifies = lab.hosts[0].asterisk.cli("pjsip show identifies")?;
        ensure!(
            identifies.contains(&ip.to_string()),
            "h1 does not know the provider yet"
        );
        Ok(())
    })?;

    let mut call = greeted(&provider, &lab.hosts[0], "15550100")?;
    done(
        call.invited,
        "the provider calls 15550100 at h1 and hears the uploaded greeting",
    );
    let clock = Instant::now();
    call.rtp().press("2")?;
    both_hear(&call, &provider, &carol.incoming(DEADLINE)?, carol)?;
    done(
        clock,
        "the caller presses 2: the queue at h2 rings carol at h3, and they talk",
    );
    call.hang_up()?;

    println!("\nThe same greeting on Asterisk 16, also while h3 is cut off");
    done(
        greeted(carol, &lab.hosts[2], "700")?.invited,
        "carol at h3 dials 700 and hears the greeting",
    );
    let clock = Instant::now();
    for other in ["h1", "h2"] {
        lab.network.cut("h3", other)?;
    }
    lab.hosts[0].wait_peer_down(&lab.hosts[2], DEADLINE)?;
    done(clock, "h3 is cut off, and the others report it as down");
    done(
        greeted(carol, &lab.hosts[2], "700")?.invited,
        "carol dials 700 again and hears the greeting",
    );
    lab.network.heal()?;
    lab.wait_healthy(DEADLINE)
}

/// Dials, and waits for the greeting.
fn greeted(caller: &Phone, host: &Host, dialled: &str) -> Result<Call> {
    let mut call = caller.call(host.sip(), dialled)?;
    call.wait_answer(DEADLINE)?;
    call.rtp().wait_prompt("welcome", DEADLINE)?;
    Ok(call)
}
