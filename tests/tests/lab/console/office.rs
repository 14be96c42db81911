//! An office that is set up in the web console, and the calls that then follow it.

use std::fs;

use anyhow::{Context, Result};
use fed_tests::lab::{Host, Lab, password_of};
use fed_tests::phone::{Behaviour, Transport, labelled_wav};
use serde_json::json;

use crate::runner::{Case, gate};
use crate::support::browser::browse;
use crate::support::carrier::{PASSWORD, Public, applied};
use crate::support::office::wait_extension;
use crate::support::parties::{dialogue, hear_each_other, speak};
use crate::support::sql::expect;
use crate::support::{DEADLINE, Roles, User};
use crate::topologies::OFFICE;

pub(crate) fn cases() -> Vec<Case> {
    vec![
        gate(&OFFICE)
            .once(calls_follow_an_office_that_was_set_up_in_the_console)
            .consuming(),
    ]
}

const PEOPLE: [(&str, &str, &str); 3] = [
    ("anna", "Anna Müller", "7001"),
    ("boris", "Boris Novak", "7002"),
    ("carla", "Carla Rossi", "7003"),
];
const DID: &str = "+15557000";
const GREETING: &str = "office-hello";
const CLOSED: &str = "office-closed";

fn calls_follow_an_office_that_was_set_up_in_the_console(lab: &mut Lab) -> Result<()> {
    let t = Roles::new(lab, 0, 1);
    let people = PEOPLE
        .map(|(id, name, number)| json!({ "id": id, "name": name, "number": number, "password": password_of(id) }));
    let mut fixture = json!({
        "provider": { "host": lab.controls[0].ip.to_string(), "account": "shared", "password": PASSWORD },
        "people": people,
        "did": DID,
        "outside": "15550199",
    });
    for sound in [GREETING, CLOSED] {
        let file = lab.folder().join(format!("{sound}.wav"));
        fs::write(&file, labelled_wav(sound))?;
        fixture["sounds"][sound] = json!(file);
    }
    browse(lab, 0, "office", fixture.clone())?;

    let register = |(id, _, number): (&str, &str, &str), host: &Host| {
        let mut user = User {
            id: id.to_owned(),
            number: number.to_owned(),
            phone: lab.phone_of(id, Transport::Udp)?,
            server: host.sip(),
        };
        t.register(&mut user, host).map(|()| user)
    };
    let (anna, boris) = (register(PEOPLE[0], t.far)?, register(PEOPLE[1], t.third)?);
    wait_extension(&t, "7900")?;
    t.run(&format!("recording-policy add sales --user {}", boris.id))?;
    applied(&t)?;
    let mut recorded = anna.connect(&boris.number)?;
    let answered = boris.incoming()?;
    hear_each_other((&anna.phone, recorded.rtp()), (&boris.phone, answered.rtp()))?;
    speak(&recorded)?;
    recorded.hang_up()?;
    answered.wait_hang_up(DEADLINE)?;
    expect(
        &t,
        "SELECT count(*) FROM recordings WHERE policy = 'sales'",
        json!([[1]]),
    )?;
    t.run("recording-policy remove sales --yes")?;
    anna.phone.behave(Behaviour::Ring);
    let mut abandoned = boris.connect("7600")?;
    let ringing = anna.incoming()?;
    abandoned.hang_up()?;
    ringing.wait_cancel(DEADLINE)?;
    anna.phone.behave(Behaviour::Answer);
    let public = Public::new(lab)?;
    public.phone().enable_keypad();
    let dial = || {
        let mut call = public.dial(&format!("PJSIP/{DID}@shared"))?;
        call.wait_answer(DEADLINE).map(|_| call)
    };

    let mut message = dial()?;
    dialogue(&message, &[(GREETING, "2"), ("beep", "")])?;
    speak(&message)?;
    message.hang_up()?;

    let mut call = dial()?;
    dialogue(&call, &[(GREETING, "1")])?;
    let incoming = anna.incoming().context("the queue's first agent")?;
    hear_each_other((public.phone(), call.rtp()), (&anna.phone, incoming.rtp()))?;
    let mut conference = boris.connect("7900")?;
    browse(lab, 1, "office-day", fixture)?;
    conference.hang_up()?;
    call.hang_up()?;
    incoming.wait_hang_up(DEADLINE)?;

    applied(&t)?;
    let mut late = dial()?;
    dialogue(&late, &[(CLOSED, "")]).context("after the night switch")?;
    late.wait_hang_up(DEADLINE)?;
    Ok(())
}
