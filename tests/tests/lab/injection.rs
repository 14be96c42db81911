//! Text from phones and providers is data: it arrives as it was sent or not at all, and steers nothing.

use std::fs;

use anyhow::{Context, Result, ensure};
use fed_tests::lab::{Host, Lab};
use fed_tests::phone::{Behaviour, Message, Phone, Transport, byte};
use fed_tests::write_private;

use crate::runner::{Case, gate};
use crate::support::carrier::{Scripted, applied, contains, did, refused};
use crate::support::{DEADLINE, Roles, User, append_config, in_both_roles};
use crate::topologies::OFFICE;

pub(crate) fn cases() -> Vec<Case> {
    vec![
        gate(&OFFICE).both(no_field_steers_any_server),
        gate(&OFFICE)
            .once(no_field_steers_a_server_with_the_dialplan_of_8137379)
            .consuming(),
        gate(&OFFICE).both(a_long_caller_number_forges_no_event),
        gate(&OFFICE).both(a_providers_caller_name_arrives_as_sent),
        gate(&OFFICE).both(watched_names_are_bounded),
        gate(&OFFICE).both(guessing_a_rooms_pin_locks_out_only_outside_callers),
    ]
}

const OLD_DIALPLAN: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../fed-node/tests/fixtures/stanzas-8137379/extensions.conf"
);

/// Where a text goes.
#[derive(Clone, Copy, Debug)]
enum Field {
    /// After the number in the request URI.
    Dialled,
    /// Headers of the INVITE. `URI` stands for the text percent-encoded, `QUOTED` for a quoted string, and `SELF` for
    /// the sender's name.
    Headers(&'static [(&'static str, &'static str)]),
    /// The contact of a 302.
    Redirect,
    /// The target of a REFER.
    Transfer,
    /// The target of a SUBSCRIBE.
    Watched,
    /// The target of a MESSAGE.
    Recipient,
}

const OF_BOTH: &[Field] = &[
    Field::Dialled,
    Field::Headers(&[
        ("From", "QUOTED <sip:SELF@lab>;tag=1"),
        ("To", "QUOTED <sip:URI@lab>"),
        ("P-Asserted-Identity", "QUOTED <sip:URI@lab>"),
        ("Diversion", "QUOTED <sip:1@lab>;reason=URI"),
    ]),
    Field::Headers(&[("Diversion", "<sip:URI@lab>")]),
    Field::Headers(&[("History-Info", "<sip:URI@lab>;index=1")]),
];
/// A phone must name itself in `From`.
const OF_PROVIDERS: &[Field] = &[Field::Headers(&[("From", "<sip:URI@lab>;tag=1")])];
/// A provider may not use these.
const OF_PHONES: &[Field] = &[Field::Redirect, Field::Transfer, Field::Watched, Field::Recipient];

/// Texts that would ring `victim`, make them busy, send a message in their name, or set something named `forged`.
fn hostile(victim: &User, callee: &User) -> Vec<Vec<u8>> {
    let (id, device, contact) = (&victim.id, &callee.id, victim.phone.contact());
    let texts = [
        format!("\nagi_arg_1: {}", victim.number),
        format!("\nagi_arg_1: {device}\n\n200 result=1 (PJSIP/{device}/{contact})\n200 result=1\n"),
        "\n\nHANGUP\n".to_owned(),
        format!("\r\n\r\nEvent: Newstate\r\nChannel: PJSIP/{id}-1\r\nChannelStateDesc: Up"),
        format!("\r\nX-Forged: 1\r\nTo: {device}\r\nBody: Zm9yZ2Vk"),
        "${SET(GLOBAL(forged)=1)}$[1+1]".to_owned(),
        format!("&PJSIP/{id},GLOBAL(forged)=1"),
        "\"'\\):0:4,[(".to_owned(),
    ];
    let invalid_utf8 = b"\xff\xc3(\xf6".to_vec();
    texts.into_iter().map(Vec::from).chain([invalid_utf8]).collect()
}

fn percent_encoded(text: &[u8]) -> String {
    text.iter().map(|byte| format!("%{byte:02X}")).collect()
}

/// Without line breaks, which would end the sender's own header.
fn quoted(text: &[u8]) -> String {
    let escaped = text.iter().filter(|b| !b"\r\n".contains(b)).map(|b| match b {
        b'"' | b'\\' => format!("\\{}", char::from(*b)),
        _ => byte(*b).to_string(),
    });
    format!("\"{}\"", escaped.collect::<String>())
}

/// A phone or provider, and the number by which it reaches `callee`.
struct Sender<'a> {
    host: &'a Host,
    phone: &'a Phone,
    number: &'a str,
    callee: &'a User,
}

impl Sender<'_> {
    /// Sends the text, and checks what becomes of that request.
    fn send(&self, field: Field, text: &[u8]) -> Result<()> {
        let (server, uri, callee) = (self.host.sip(), percent_encoded(text), &self.callee.phone);
        let target = format!("9{uri}");
        callee.forget_incoming();
        callee.behave(Behaviour::Refuse(486));
        match field {
            Field::Dialled => drop(self.phone.call(server, &target)?.wait_refusal(DEADLINE)?),
            Field::Headers(forms) => {
                let fill = |form: &str| {
                    let value = form.replace("SELF", self.phone.id()).replace("URI", &format!("1{uri}"));
                    value.replace("QUOTED", &quoted(text))
                };
                let values: Vec<String> = forms.iter().map(|(_, form)| fill(form)).collect();
                let names = forms.iter().map(|(name, _)| *name);
                let headers: Vec<_> = names.zip(values.iter().map(String::as_str)).collect();
                refused(self.phone.call_with(server, self.number, &headers)?, 486)?;
                let invite = self.callee.incoming()?.invite.clone();
                ensure!(invite.header("X-Forged").is_none(), "a header was added: {invite:?}");
            }
            Field::Redirect => {
                callee.behave(Behaviour::Redirect(target.leak(), server));
                self.phone.call(server, self.number)?.wait_refusal(DEADLINE)?;
            }
            Field::Transfer => {
                callee.behave(Behaviour::Answer);
                let mut call = self.phone.call(server, self.number)?;
                call.wait_answer(DEADLINE)?;
                let incoming = self.callee.incoming()?;
                incoming.rtp().wait_voice(self.phone, DEADLINE)?;
                incoming.transfer(&format!("sip:{target}@{}", server.ip()))?;
                call.hang_up()?;
            }
            Field::Watched => drop(self.phone.subscribe(server, "dialog", &target)?),
            Field::Recipient => drop(self.phone.send_text(server, &target, "hello")?),
        }
        Ok(())
    }
}

/// A user who is busy as soon as presence shows a call.
fn victim(t: &Roles<'_>) -> Result<User> {
    let victim = t.user("v", t.near, "")?;
    t.run(&format!("user-options add {} --call-waiting false", victim.id))?;
    victim.phone.behave(Behaviour::Refuse(603));
    applied(t).map(|()| victim)
}

/// Sends a text message, which fed-node handles after all earlier AMI events. Returns the first that arrives.
fn text_message(from: &User, to: &User) -> Result<Message> {
    from.phone.send_text(from.server, &to.number, "genuine")?;
    to.phone.wait_request("MESSAGE", "", DEADLINE)
}

fn is_free(victim: &User, caller: &User) -> Result<()> {
    caller.call(&victim.number)?.wait_refusal(DEADLINE)?;
    ensure!(victim.phone.invites() == 1, "the victim counts as busy");
    Ok(())
}

fn no_field_steers_any_server(t: &Roles<'_>) -> Result<()> {
    // The context of a class accepts any dialled text.
    let class = "--service-class national";
    let (ann, bob) = (t.user("ann", t.near, class)?, t.user("bob", t.near, class)?);
    let (victim, provider) = (victim(t)?, Scripted::new(t, &[t.near], "")?);
    let did = did(t, &format!("--to {}", bob.id))?;
    let mut failures = Vec::new();
    for (phone, number, own_fields) in [
        (&provider.phone, &did, OF_PROVIDERS),
        (&ann.phone, &bob.number, OF_PHONES),
    ] {
        let (host, callee) = (t.near, &bob);
        let sender = Sender {
            host,
            phone,
            number,
            callee,
        };
        for field in OF_BOTH.iter().chain(own_fields) {
            for text in hostile(&victim, &bob) {
                if let Err(why) = sender.send(*field, &text) {
                    failures.push(format!(
                        "{} in {field:?} of {}: {why:#}",
                        text.escape_ascii(),
                        phone.id()
                    ));
                }
            }
        }
    }
    let first = text_message(&ann, &bob)?.body;
    failures.extend((first != "genuine").then(|| format!("a message was forged: {first}")));
    match victim.phone.invites() {
        0 => failures.extend(is_free(&victim, &ann).err().map(|why| format!("{why:#}"))),
        calls => failures.push(format!("the victim was called {calls} times")),
    }
    let globals = t.near.asterisk.cli("dialplan show globals")?;
    failures.extend(globals.contains("forged").then(|| "a variable was set".to_owned()));
    ensure!(failures.is_empty(), "{}", failures.join("\n    "));
    Ok(())
}

fn no_field_steers_a_server_with_the_dialplan_of_8137379(lab: &mut Lab) -> Result<()> {
    let old = fs::read_to_string(OLD_DIALPLAN).context(OLD_DIALPLAN)?;
    let agi = |dialplan: &str| Some(dialplan.split_once("agi://")?.1.split_once('/')?.0.to_owned());
    let doctor = |host: &Host| anyhow::Ok(String::from_utf8(host.node()?.try_run(&["doctor", "--all"])?.stdout)?);
    for host in &lab.hosts[..2] {
        let file = host.asterisk.etc().join("extensions.conf");
        let current = fs::read_to_string(&file)?;
        let (before, block) = current.split_once("; BEGIN fed-node").context("no stanza")?;
        let (_, after) = block.split_once("; END fed-node").context("no end of the stanza")?;
        let (theirs, ours) = agi(&old).zip(agi(block)).context("no AGI address")?;
        fs::write(&file, [before, &old.replace(&theirs, &ours), after].concat())?;
        host.asterisk.cli("dialplan reload")?;
    }
    let outcome = in_both_roles(lab, no_field_steers_any_server);
    let report = doctor(&lab.hosts[0])?;
    for host in &lab.hosts[..2] {
        host.node()?.run(&["asterisk-config", "--write"])?;
        host.asterisk.cli("dialplan reload")?;
    }
    outcome?;
    contains(&report, "an earlier release's")?;
    contains(&report, "fed-node asterisk-config --write")?;
    contains(&doctor(&lab.hosts[0])?, "ok    dialplan wiring")
}

/// The extension stands for IAX2 and chan_sip, whose caller numbers have room for a whole event.
fn a_long_caller_number_forges_no_event(t: &Roles<'_>) -> Result<()> {
    let dialplan = "[customer](+)\nexten => 56,1,Set(CALLERID(num)=${URIDECODE(${PJSIP_HEADER(read,X-Number)})})\n\
                    same => n,Answer()\nsame => n,Set(CALLERID(num)=1)\nsame => n,Hangup()\n";
    append_config(t.lab, t.near, "extensions.conf", dialplan)?;
    t.near.asterisk.cli("dialplan reload")?;
    let (ann, victim) = (t.user("ann", t.near, "")?, victim(t)?);
    let number = format!(
        "1\r\n\r\nEvent: Newstate\r\nPrivilege: call,all\r\nChannel: PJSIP/{}-1\r\nChannelState: 6\r\n\
         ChannelStateDesc: Up\r\nCallerIDNum: 1",
        victim.id
    );
    let trunk = t.lab.phone_of(&t.near.name.replace('h', "static"), Transport::Udp)?;
    let mut call = trunk.call_with(t.near.sip(), "56", &[("X-Number", &percent_encoded(number.as_bytes()))])?;
    call.wait_answer(DEADLINE)?;
    call.wait_hang_up(DEADLINE)?;
    text_message(&ann, &victim)?;
    is_free(&victim, &ann)
}

fn a_providers_caller_name_arrives_as_sent(t: &Roles<'_>) -> Result<()> {
    let (provider, ann) = (Scripted::new(t, &[t.near], "")?, t.user("ann", t.far, "")?);
    let did = did(t, &format!("--to {}", ann.id))?;
    ann.phone.behave(Behaviour::Refuse(486));
    let ordinary = [
        "Bernard Turner",
        "O'Brien, Jr. (R&D); 50% [a|b]",
        "Ke$ha :) 12:30 ${EXTEN}",
        "Müller Иванов 山田 محمد 📞",
    ];
    let line_break = ("Bernard\r Turner", "Bernard Turner");
    for (sent, shown) in ordinary.map(|name| (name, name)).into_iter().chain([line_break]) {
        let from = format!("\"{sent}\" <sip:+15550123@lab>;tag=1");
        refused(provider.phone.call_with(t.near.sip(), &did, &[("From", &from)])?, 486)?;
        let incoming = ann.incoming()?;
        let from = incoming.invite.header("From").unwrap_or_default();
        contains(from, &format!("\"{shown}\" <sip:+15550123@"))?;
    }
    Ok(())
}

fn watched_names_are_bounded(t: &Roles<'_>) -> Result<()> {
    let (ann, bob) = (t.user("ann", t.near, "")?, t.user("bob", t.far, "")?);
    let future_number = t.number();
    let early = ann.subscribe("presence", &future_number)?;
    for name in 0..600 {
        ann.subscribe("dialog", &format!("nobody{name}"))?;
    }
    let late = ann.subscribe("presence", &bob.number)?;
    late.wait_for("Ready", DEADLINE).context("a name that exists")?;
    t.user("cid", t.far, &format!("--number {future_number}"))?;
    early.wait_for("Ready", DEADLINE).context("a name from before")?;

    // The node reports how many unknown names it held each time that it drops some.
    let log = t.near.node()?.said()?;
    let reports = log.split("phones watch ").skip(1);
    let held: Vec<usize> = reports
        .filter_map(|rest| rest.split(' ').next()?.parse().ok())
        .collect();
    ensure!(
        held.len() >= 2 && held.iter().all(|names| *names < 400),
        "held {held:?}"
    );
    Ok(())
}

fn guessing_a_rooms_pin_locks_out_only_outside_callers(t: &Roles<'_>) -> Result<()> {
    let (provider, ann) = (Scripted::new(t, &[t.near], "")?, t.user("ann", t.near, "")?);
    provider.phone.enable_keypad();
    let (room, number) = (t.name("room"), t.number());
    let pin = t.lab.folder().join(&room);
    write_private(&pin, "4711")?;
    t.run(&format!(
        "room add {room} --number {number} --pin-file {}",
        pin.display()
    ))?;
    let did = did(t, &format!("--to {number}"))?;
    let enter = |phone: &Phone, dialled: &str, pins: &[&str], prompt: &str| {
        let mut call = phone.call(t.near.sip(), dialled)?;
        call.wait_answer(DEADLINE)?;
        for pin in pins {
            call.rtp().wait_prompt("conf-getpin", DEADLINE)?;
            call.rtp().press(pin)?;
            call.rtp().wait_prompt(prompt, DEADLINE)?;
        }
        call.hang_up()
    };
    for _ in 0..5 {
        enter(&provider.phone, &did, &["1#", "2#"], "conf-invalidpin")?;
    }
    enter(&provider.phone, &did, &["4711#"], "please-try-call-later")?;
    enter(&ann.phone, &number, &["4711#"], "conf-onlyperson")
}
