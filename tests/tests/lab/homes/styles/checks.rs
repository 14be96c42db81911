//! What is particular to each style, with the remedies that `adopt` prints for it.

use std::fs;

use anyhow::{Context, Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::password_of;
use fed_tests::phone::{Phone, Transport};

use super::super::site::{phone, reaches, recorded_numbers, records, run};
use super::{Office, execute, load};
use crate::support::carrier::{contains, refused, talk};
use crate::support::parties::{hear_each_other, speak};
use crate::support::{DEADLINE, no_channels};

/// The command between backticks that follows a text in a report, without `fed-node`.
fn remedy<'t>(report: &'t str, after: &str) -> Result<&'t str> {
    let (_, rest) = report
        .split_once(after)
        .with_context(|| format!("{after:?} is not in {report}"))?;
    rest.split('`')
        .nth(1)
        .and_then(|command| command.strip_prefix("fed-node "))
        .context("no command")
}

pub(super) fn a_group_with_an_emergency_number(office: &mut Office<'_>) -> Result<()> {
    // The other site's general route takes 110 to its carrier.
    office.with_phone_away(|office| {
        office.expect(&office.first, "110", "desk rings")?;
        office.expect(&office.first, "911", "the other carrier gets 911")
    })?;
    let other = &office.lab.hosts[0];
    let report = run(other, "adopt --dry-run")?;
    run(other, remedy(&report, "110 of h2 cannot be dialled here")?)?;
    office.adopt("")?;
    office.adopt("")?;
    office.expect(&office.other.first, "110", "desk rings")?;
    office.expect(&office.other.first, "911", "the other carrier gets 911")?;
    office.own_calls()?;

    // An open question shows afterwards, at every server.
    office.adopt("--extension away=")?;
    eventually(DEADLINE, || {
        contains(&run(other, "home show h2")?, "away is not adopted: no number is known")
    })?;
    let doctor = office.host().node()?.try_run(&["doctor"])?;
    contains(
        &String::from_utf8_lossy(&doctor.stdout),
        "WARN  home: away is not adopted",
    )?;
    run(other, "setting unset emergency_numbers").map(drop)
}

pub(super) fn lamps_and_a_prefix(office: &mut Office<'_>) -> Result<()> {
    let (first, other) = (&office.first, &office.other.first);
    let lamp = first.subscribe("dialog", "101")?;
    let mut call = other.connect("202")?;
    lamp.wait_for("confirmed", DEADLINE)?;
    call.hang_up()?;
    office.second.incoming()?.wait_hang_up(DEADLINE)?;
    contains(&talk(first.call("101")?, &first.phone, &other.phone)?, "Passed")?;

    // The caller 102 is not taken for this dialplan's, and can be called back.
    let namesake = &office.other.second;
    reaches(namesake, "201", first, "h1.102")?;
    reaches(first, "h1.102", namesake, "201")?;
    run(&office.lab.hosts[0], "adopt --prefix 7")?;
    office.adopt("")?;
    reaches(first, "7102", namesake, "201")?;
    office.own_calls()?;
    run(&office.lab.hosts[0], "home set h1 --prefix=")?;
    office.adopt("").map(drop)
}

pub(super) fn wrong_answers_change_nothing(office: &mut Office<'_>) -> Result<()> {
    let (host, table) = (office.host(), office.lab.logs().join("extensions.csv"));
    let before = run(host, "home show h2")?;
    fs::write(&table, "Endpoint;Number\naway;203\nhal;204\n")?;
    for (options, error) in [
        (
            format!("--extensions {}", table.display()),
            "--extension hal=204 is wrong: Asterisk has no endpoint hal",
        ),
        (
            "--extension away=7".to_owned(),
            "7 does not ring away: it finds no extension lua,7,1",
        ),
        ("--extension away".to_owned(), "write ENDPOINT=NUMBER"),
    ] {
        let refusal = run(host, &format!("adopt {options}")).err().context(options)?;
        contains(&format!("{refusal:#}"), error)?;
    }
    ensure!(run(host, "home show h2")? == before, "the record has changed");
    fs::write(&table, "Endpoint;Number\naway;203\n")?;
    contains(
        &office.adopt(&format!("--extensions {}", table.display()))?,
        "extensions: 3",
    )?;
    office.own_calls()
}

/// The table is read for each call, so no reload tells fed-node of it.
pub(super) fn a_new_row_wins(office: &mut Office<'_>) -> Result<()> {
    execute(
        office.host(),
        "INSERT INTO own_extensions VALUES ('office', '101', '1', 'Playback', 'hello-world')",
    )?;
    office.expect(&office.first, "101", "hello-world")?;
    execute(
        office.host(),
        "DELETE FROM own_extensions WHERE exten IN ('101', '102')",
    )?;
    // A reload keeps the other servers' numbers.
    load(office.host(), office.style.dialplan)?;
    office.expect(&office.first, "101", "101 rings")
}

pub(super) fn every_context_and_the_callers_steps(office: &mut Office<'_>) -> Result<()> {
    let (host, first, other) = (office.host(), &office.first, &office.other.first);
    let third = phone(office.lab, "away", &password_of("away"), 1)?;
    reaches(other, "3001", &third, "101")?;
    reaches(&third, "101", other, "3001")?;
    // The pattern of the second context would ring the phone directly.
    other.connect("*72102")?.wait_hang_up(DEADLINE)?;
    office.expect(&office.second, "101", "102 rings")?;
    other.connect("*73")?.wait_hang_up(DEADLINE)?;

    let recording = host.asterisk.spool().join("to-102.wav");
    let before = recorded_numbers(host).len();
    office.expect(first, "102", "102 rings")?;
    records(host, before, "102")?;
    eventually(DEADLINE, || {
        ensure!(recording.metadata()?.len() > 44, "the recording is empty");
        contains(&host.asterisk.cli("dialplan show globals")?, "ENDED=yes")
    })?;
    let (call, taken) = (first.connect("101")?, other.incoming()?);
    hear_each_other((&first.phone, call.rtp()), (&other.phone, taken.rtp()))?;
    call.rtp().press("##")?;
    call.rtp().wait_prompt("pbx-transfer", DEADLINE)?;
    speak(&call)?;
    call.rtp().press("202")?;
    let passed = office.second.incoming().context("the caller's transfer key")?;
    hear_each_other((&other.phone, taken.rtp()), (&office.second.phone, passed.rtp()))?;
    taken.hang_up()
}

pub(super) fn a_route_for_any_caller(office: &mut Office<'_>) -> Result<()> {
    // The stated route has answered with an announcement before the call went on.
    let open = office.style.dialplan.replace(
        "exten => 999,1",
        "exten => 911,1,Dial(PJSIP/911@carrier)\nexten => 999,1",
    );
    load(office.host(), &open)?;
    ensure!(!office.adopt("")?.contains("does not leave here"), "the conflict stays");
    office.own_calls()?;
    office.with_visitor(|office, visitor| {
        office.expect(visitor, "911", "carrier gets 911")?;
        office.expect(visitor, "999", "the other carrier gets 999")?;
        // Nor does a trunk that is down end the call.
        office.carrier.phone.unregister(office.carrier.server)?;
        office.expect(visitor, "911", "the other carrier gets 911")
    })
}

pub(super) fn barred_phones_and_a_call_back(office: &mut Office<'_>) -> Result<()> {
    let (asterisk, barred) = (
        &office.host().asterisk,
        phone(office.lab, "203", &password_of("203"), 1)?,
    );
    refused(barred.call("202")?, 403)?;
    refused(barred.call("101")?, 403)?;
    asterisk.cli("database put lock 201 1")?;
    office.expect(&office.first, "101", "hello-world")?;
    asterisk.cli("database del lock 201")?;
    office.with_visitor(|office, visitor| {
        office.expect(visitor, "911", "carrier gets 911")?;
        no_channels(&[office.host()])?;
        office.expect(&office.carrier, "55520000", "101 rings")
    })
}

pub(super) fn the_acl_holds_everywhere(office: &mut Office<'_>) -> Result<()> {
    let lab = office.lab;
    office.with_phone_away(|office| office.expect(&office.first, "202", "202 rings"))?;
    let (place, address) = lab.extra_place("barred", 201)?;
    let barred = Phone::new(&place, address, "203", &password_of("203"), Transport::Udp)?;
    for host in &lab.hosts {
        ensure!(
            barred.register(host.sip()).is_err(),
            "a barred address registers at {}",
            host.name
        );
    }
    phone(lab, "203", &password_of("203"), 0).context("a permitted address")?;

    let file = office.host().asterisk.etc().join("pjsip_additional.conf");
    let narrow = fs::read_to_string(&file)?.replace("10.77.0.0/25,", "10.77.0.12,");
    fs::write(&file, &narrow)?;
    load(office.host(), office.style.dialplan)?;
    contains(
        &office.adopt("")?,
        "bars the calls of the server h1: end its list with permit=10.77.0.11",
    )?;
    fs::write(
        &file,
        narrow.replace("10.77.0.200\n", "10.77.0.200\npermit=10.77.0.11\n"),
    )?;
    load(office.host(), office.style.dialplan)?;
    ensure!(!office.adopt("")?.contains("bars the calls"), "the conflict stays");
    office.expect(&office.other.first, "202", "202 rings")?;
    office.own_calls()
}

pub(super) fn the_old_route_can_go(office: &mut Office<'_>) -> Result<()> {
    let (host, first, other) = (office.host(), &office.first, &office.other.first);
    let takes = |trunk: &str| {
        let (mut call, taken) = (first.connect("101")?, other.incoming()?);
        hear_each_other((&first.phone, call.rtp()), (&other.phone, taken.rtp()))?;
        contains(&host.asterisk.channels()?.concat(), &format!("PJSIP/{trunk}"))?;
        call.hang_up()?;
        taken.wait_hang_up(DEADLINE)?;
        office
            .own_calls()
            .map(|()| taken.invite.header("From").unwrap_or_default().to_owned())
    };
    takes("old-")?;
    office
        .expect(other, "8202", "202 rings")
        .context("the other site's old route")?;
    let report = office.adopt("")?;
    let step = report
        .split("replace only its Dial by ")
        .nth(1)
        .and_then(|rest| rest.lines().next());
    let dial = "Dial(PJSIP/${EXTEN}@old)";
    load(host, &office.style.dialplan.replace(dial, step.context("no remedy")?))?;
    office.adopt("")?;
    contains(&takes("fed-node-")?, "Passed")?;
    load(host, super::PLAIN.dialplan)?;
    office.adopt("")?;
    takes("fed-node-").map(drop)
}
