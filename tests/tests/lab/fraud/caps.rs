//! Daily caps hold across the servers.

use std::time::SystemTime;

use anyhow::{Context, Result};
use fed_tests::lab::Lab;
use fed_tests::phone::Behaviour;
use fed_tests::smtp::{self, MailServers};

use crate::runner::{Case, gate};
use crate::support::carrier::{Scripted, applied, contains, has_global, refused, route, talk};
use crate::support::{DEADLINE, Roles, restore};
use crate::topologies::{BRANCH, OFFICE};

pub(crate) fn cases() -> Vec<Case> {
    vec![
        gate(&OFFICE)
            .once(calls_are_counted_across_servers_and_restarts_but_not_in_an_emergency)
            .owning("emergency_numbers"),
        gate(&BRANCH).near(a_call_ends_when_the_minutes_are_used_up),
        gate(&OFFICE).both(a_call_ends_when_the_minutes_are_used_up),
    ]
}

/// Counts start again at midnight UTC, which must not fall into a case.
fn today() -> Result<u64> {
    let left = 86_400 - SystemTime::UNIX_EPOCH.elapsed()?.as_secs() % 86_400;
    if left < 120 {
        // Waits for a time of day, not for the product: a count that resets in mid-case would be right.
        std::thread::sleep(std::time::Duration::from_secs(left + 1));
    }
    Ok(SystemTime::UNIX_EPOCH.elapsed()?.as_secs() / 86_400)
}

fn calls_are_counted_across_servers_and_restarts_but_not_in_an_emergency(lab: &mut Lab) -> Result<()> {
    today()?;
    let (t, mail) = (&Roles::new(lab, 0, 1), MailServers::start(lab)?);
    let (class, server) = (t.name("class"), t.name("mock"));
    t.run(&format!(
        "smtp add {server} --host 127.0.0.1 --port {} --tls none",
        smtp::PORT
    ))?;
    t.run(&format!(
        "class add {class} --daily-calls 2 --cap-alert ops@example.com"
    ))?;
    let provider = Scripted::new(t, &[t.near, t.far], "--daily-calls 3")?;
    // Every call fails over from this one, and still counts once.
    let broken = Scripted::new(t, &[t.near], "")?;
    broken.phone.behave(Behaviour::Refuse(503));
    let number = route(t, &format!("--trunk {} --trunk {}", broken.trunk, provider.trunk))? + "123";
    t.run("setting set emergency_numbers 9111")?;
    t.run(&format!(
        "outbound-route add {class} --pattern 9111 --trunk {}",
        provider.trunk
    ))?;
    let ann = t.user(
        "ann",
        t.near,
        &format!("--service-class {class} --forward-always {number}"),
    )?;
    let (mobile, bob) = (t.device(&ann, t.far)?, t.user("bob", t.far, "")?);

    talk(ann.call(&number)?, &ann.phone, &provider.phone)?;
    t.run(&format!("user set {} --number=", ann.id))?;
    talk(bob.call(&ann.id)?, &bob.phone, &provider.phone)
        .context("a forward, which counts for ann even without a number")?;
    refused(mobile.call(&number)?, 403)?;
    contains(
        &mail.next_session()?,
        &format!("user {} has reached its daily cap of 2 calls", ann.id),
    )?;
    talk(bob.call(&number)?, &bob.phone, &provider.phone)?;

    lab.hosts[0].node_mut()?.kill()?;
    restore(lab)?;
    let t = &Roles::new(lab, 0, 1);
    refused(bob.call(&number)?, 503).context("the trunk's cap, after a restart")?;
    has_global(t.far, "FED_SOS_9111", &provider.trunk)?;
    talk(mobile.call("9111")?, &mobile.phone, &provider.phone)?;
    // The refused calls have not been counted.
    t.run(&format!("trunk set {} --daily-calls 4", provider.trunk))?;
    applied(t)?;
    talk(bob.call(&number)?, &bob.phone, &provider.phone)?;
    refused(bob.call(&number)?, 503)?;
    t.run(&format!("outbound-route remove {class} --yes"))?;
    t.run(&format!("smtp remove {server} --yes")).map(drop)
}

fn a_call_ends_when_the_minutes_are_used_up(t: &Roles<'_>) -> Result<()> {
    let (class, provider) = (t.name("class"), Scripted::named(t, &"s".repeat(35), &[t.far], "")?);
    t.run(&format!("class add {class} --daily-minutes 1"))?;
    let number = route(t, &format!("--trunk {}", provider.trunk))? + "123";
    // Together, the two ids are too long for the name of a channel group.
    let ann = t.user(&"a".repeat(33), t.near, &format!("--service-class {class}"))?;
    // Earlier today, through a third server.
    let earlier = format!("database put fed-usage user/{} {}-1-50", ann.id, today()?);
    t.third.asterisk.cli(&earlier)?;
    let mut call = ann.connect(&number)?;
    let incoming = provider.phone.incoming(DEADLINE)?;
    incoming.rtp().wait_voice(&ann.phone, DEADLINE)?;
    call.wait_hang_up(DEADLINE)?;
    incoming.wait_hang_up(DEADLINE)?;
    contains(
        &t.far.asterisk.cli(&format!("database get fed-usage user/{}", ann.id))?,
        "-1-10",
    )?;
    refused(ann.call(&number)?, 403)
}
