//! The translation of `voicemail.conf`, `queues.conf` and message envelopes.

use fed_ari::stanzas::ConfigFile;
use fed_core::kinds::{Mailbox, Queue, Schema};
use fed_proto::client as pb;
use rand::prelude::*;
use serde_json::{Value, json};

use super::found::Found;
use super::plan::plan;
use super::spool::Envelope;
use super::{mailboxes, queues};
use crate::dialplan;
use crate::import::directory::Directory;

const VOICEMAIL: &str = "[general]\nformat=wav\nmaxmsg=50\nattach=yes\n[zonemessages]\neu=Europe/Rome|'vm-received'\n\
    [default]\n101 => -0717,Ann,ann@example.com|b@example.com,,maxsecs=900|tz=eu\n\
    102 => 12,Bob,bob at home\n103 => 9999,Cy,,,passwordlocation=spooldir|maxmsg=7\n104 => 4444\n101 => 5555\n";
const QUEUES: &str = "[general]\n[base](!)\ntimeout=0\nretry=5\n\
    [sales](base)\nstrategy=fewestcalls\nwrapuptime=8\nmaxlen=3\nmember => Local/102@from-queue/n,1\n\
    member => PJSIP/Ann-Desk\nmember => SIP/ann-desk\nmember => Local/9@x,0,Cy,PJSIP/cy-desk\nmember => DAHDI/1\n\
    [700]\n[night]\n[fed-own]\n";
const DIALPLAN: &str = "[a]\nexten => 600,1,Queue(Sales,t,,,90)\nsame => n,Queue(night)\n\
    exten => 1,1,Queue(sales,,,,90)\nexten => 101,1,Queue(sales,,,,90)\nexten => _6X,1,Queue(night)\n";
const ENVELOPE: &str = ";\n[message]\ncallerid=\"A; <b>\" <+49 30>\norigtime=1700000000\nduration=3\n";

fn parse(text: &str) -> ConfigFile {
    ConfigFile::parse(text, |_| Vec::new())
}

/// Only ann names her mailbox.
fn directory() -> Directory {
    let people = [("ann", "101"), ("bob", "102"), ("cy", "103")];
    let users = people.map(|(id, number)| pb::User {
        id: id.to_owned(),
        numbers: vec![number.to_owned()],
        mailbox: (id == "ann").then(|| "101@default".to_owned()),
        ..Default::default()
    });
    let devices = people.map(|(id, _)| pb::Device {
        id: format!("{id}-desk"),
        user: id.to_owned(),
        ..Default::default()
    });
    Directory::new(users, devices)
}

fn mailboxes(text: &str) -> Found {
    mailboxes::translate(&parse(text), &directory(), &|_| Ok(Some("2468".to_owned())))
}

fn queues(text: &str, given: &[(String, String)]) -> Found {
    let dialplan = parse(DIALPLAN);
    let numbers = queues::Numbers {
        given,
        existing: Default::default(),
        dialplan: &dialplan::steps(&dialplan),
    };
    queues::translate(&parse(text), &directory(), &numbers)
}

fn bodies(found: &Found) -> Value {
    let bodies = found.entries.iter().map(|entry| (entry.id.clone(), json!(entry.body)));
    Value::Object(bodies.collect())
}

fn output(found: &Found) -> String {
    [found.notes.lines(), found.errors.clone()].concat().join("\n")
}

#[track_caller]
fn expect_output(found: &Found, parts: &[&str]) {
    let output = output(found) + "\n";
    for part in parts {
        assert!(output.contains(part), "no {part:?} in {output}");
    }
}

#[test]
fn mailboxes_keep_their_options_and_the_rest_is_listed() {
    let found = mailboxes(VOICEMAIL);
    let expected = json!({
        "ann": {"pin": "0717", "email": "ann@example.com", "max_messages": 50, "max_seconds": 600},
        "bob": {"max_messages": 50},
        "cy": {"pin": "2468", "max_messages": 7},
    });
    assert_eq!((bodies(&found), found.skipped), (expected, 1));
    let notes = [
        "limit of 600: 101@default\n",
        "--pin-file`): 102@default\n",
        "invalid e-mail address of: 102@default\n",
        "further e-mail addresses of: 101@default\n",
        "BOX@CONTEXT`): 104@default\n",
        "second definition of: 101@default\n",
        "options: attach, tz\n",
    ];
    expect_output(&found, &notes);
}

#[test]
fn a_number_alone_never_selects_between_mailboxes() {
    let found = mailboxes("[a]\n101 => 1111\n102 => 2222\n[b]\n102 => 3333\n");
    assert_eq!((bodies(&found), found.skipped), (json!({}), 3));
}

#[test]
fn queues_get_their_members_by_device_and_their_numbers_from_the_dialplan() {
    let found = queues(QUEUES, &[]);
    let expected = json!({
        "sales": {
            "number": ["600"], "member": ["bob", "ann", "cy"], "strategy": "least-recent",
            "ring_timeout": 300, "wrap_up": 8, "max_callers": 3, "max_wait": 90, "priority": ["bob=2"],
        },
        "700": {"number": ["700"], "member": [], "strategy": "all", "ring_timeout": 15, "wrap_up": 0, "max_callers": 0},
    });
    assert_eq!(bodies(&found), expected);
    let notes = [
        "fewestcalls became least-recent: sales\n",
        "not users: DAHDI/1\n",
        "belong to a user: 101\n",
        "QUEUE=NUMBER): night\n",
        "options: retry\n",
    ];
    expect_output(&found, &notes);
    let given = [("night".to_owned(), "601".to_owned())];
    assert_eq!(bodies(&queues(QUEUES, &given))["night"]["number"], json!(["601"]));
}

#[test]
fn invalid_entries_are_errors() {
    let found = mailboxes("[default]\n101 => 1234,,,,maxmsg=many\n[..]\n1 => 1234\n");
    expect_output(
        &found,
        &["101@default: maxmsg is not a whole number", "entry 1 of [..]"],
    );
    let found = queues("[700]\nstrategy=loudest\n[701]\ntimeout=-1\n", &[]);
    expect_output(&found, &["queue 700: strategy is not", "queue 701: timeout is not"]);
}

#[test]
fn an_envelope_gives_the_number_of_the_caller() {
    let (caller, received) = ("+4930".to_owned(), Some(1_700_000_000));
    assert_eq!(Envelope::parse(ENVELOPE), Envelope { caller, received });
    for (caller_id, number) in [("Unknown", ""), ("Room 5", ""), ("102", "102"), ("\"B\" <bob>", "bob")] {
        assert_eq!(Envelope::parse(&format!("callerid={caller_id}")).caller, number);
    }
}

#[test]
fn a_pin_is_imported_and_never_printed_however_its_line_is_broken() {
    for seed in 0..300 {
        let random = &mut StdRng::seed_from_u64(seed);
        let pin = format!("{:08}", random.random_range(0..100_000_000));
        let rest = [
            ",",
            ",Ann",
            ",a@example.com",
            ",attach=yes",
            "|",
            " ",
            "=",
            ",maxmsg=",
            &format!(",{pin}"),
        ];
        let rest: String = (0..seed % 7)
            .map(|_| rest.choose(random).unwrap().to_string())
            .collect();
        let arrow = *[" => ", "=", " ", ","].choose(random).unwrap();
        let found = mailboxes(&format!("[default]\n101{arrow}{pin},{rest}\n"));
        assert!(!output(&found).contains(&pin), "seed {seed}: {}", output(&found));
        if arrow.contains('=') && found.errors.is_empty() {
            assert_eq!(bodies(&found)["ann"]["pin"], pin, "seed {seed}");
        }
    }
}

#[test]
fn any_numeric_options_give_a_valid_queue_with_each_member_once() {
    for seed in 0..200 {
        let random = &mut StdRng::seed_from_u64(seed);
        let mut text = "[700]\n".to_owned();
        for option in ["timeout", "wrapuptime", "maxlen"] {
            let member = ["PJSIP/ann-desk", "Local/101@a", "SIP/bob-desk", "PJSIP/x", ""].choose(random);
            let value = random.random::<u64>() >> random.random_range(40..64);
            text += &format!("{option}={value}\nmember={}\n", member.unwrap());
        }
        let plan = plan(Schema::of::<Queue>(), queues(&text, &[]).entries, &[], false);
        assert_eq!((plan.changes.len(), plan.invalid), (1, Vec::new()), "{text}");
    }
}

mod fuzz {
    use fed_core::command::Expect;
    use fed_core::ids::UserId;
    use fed_core::kinds::{RecordCommand, VoiceMessage};

    use super::*;
    use crate::fuzzing::fuzz;

    const WORDS: [&str; 10] = [",", "|", "=", "\n", "@", "/", "[", "é", "<", "99999999999999999999"];

    #[test]
    fn damaged_mailboxes_are_valid_or_refused() {
        fuzz("voicemail.conf", &[VOICEMAIL.into()], &WORDS, |bytes| {
            let found = mailboxes(&String::from_utf8_lossy(bytes));
            assert!(found.entries.iter().all(|entry| !entry.name.contains('/')));
            assert_eq!(
                plan(Schema::of::<Mailbox>(), found.entries, &[], false).invalid,
                [""; 0]
            );
            found.errors.is_empty()
        });
    }

    #[test]
    fn damaged_queues_are_read_or_refused() {
        fuzz("queues.conf", &[QUEUES.into()], &WORDS, |bytes| {
            queues(&String::from_utf8_lossy(bytes), &[]).errors.is_empty()
        });
    }

    #[test]
    fn damaged_envelopes_give_a_valid_message() {
        fuzz("voicemail envelope", &[ENVELOPE.into()], &WORDS, |bytes| {
            let envelope = Envelope::parse(&String::from_utf8_lossy(bytes));
            let mut message = VoiceMessage::new(&UserId::new("ann").unwrap(), b"");
            message.caller = envelope.caller;
            RecordCommand::put("a", &message, Expect::Any).unwrap();
            envelope.received.is_some()
        });
    }
}
