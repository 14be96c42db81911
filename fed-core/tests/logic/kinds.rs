//! Every registered kind, and the rules of profiles and device options.

use std::collections::BTreeSet;

use crate::common::{Federation, by, device_id, user_id};
use fed_core::command::{Command, Expect, Refusal, Reply};
use fed_core::ids::NodeId;
use fed_core::kinds::{self, Body, DeviceOptions, FieldType, Profile, RecordCommand, Schema};
use fed_core::machine::Machine;
use fed_core::map::FederationMap;

fn profile(id: &str, option: &str, value: &str) -> Result<Command, Refusal> {
    RecordCommand::put(id, &Profile::from_iter([(option, value)]), Expect::Any).map(Into::into)
}

fn refusal(federation: &mut Federation, command: impl Into<Command>) -> String {
    match federation.reply(command.into()) {
        Reply::Refused(why) => why.to_string(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn every_kind_describes_its_struct() {
    let mut names = BTreeSet::from(["user", "device"]);
    for schema in kinds::all() {
        assert!(names.insert(schema.name), "{} is taken", schema.name);
        assert!(schema.access.write.holds(schema.access.read));
        let described: BTreeSet<_> = schema.fields.iter().map(|field| field.name).collect();
        let example: Body = serde_json::from_str(schema.example).unwrap();
        for body in [&schema.defaults, &example] {
            assert_eq!(body.keys().map(String::as_str).collect::<BTreeSet<_>>(), described);
        }
        let levels = 5..=FederationMap.newest_level();
        assert!(schema.fields.iter().all(|field| levels.contains(&field.level)));
        assert!(schema.fields.iter().filter(|field| field.ty == FieldType::Map).count() <= 1);
        let unknown = schema.put("example", r#"{"unknown":null}"#, Expect::Any).unwrap_err();
        assert!(unknown.to_string().contains("no such field"), "{unknown}");
    }
}

#[test]
fn every_kind_has_compare_and_set_counts_audit_and_a_feature_level() {
    let mut federation = Federation::of(1);
    federation.provision("example", &[]);
    for schema in kinds::all() {
        let put = |expect| Command::from(schema.put("example", schema.example, expect).unwrap());
        assert!(FederationMap.level_of(&put(Expect::Any)) >= 5);
        let revision = federation.done(by(1, put(Expect::Absent)));
        let entry = federation.view().audit(0, usize::MAX).unwrap().pop().unwrap();
        assert_eq!(entry.what, [format!("{}_put example", schema.name.replace('-', "_"))]);
        assert_eq!(federation.done(put(Expect::Revision(revision))), revision, "no change");
        assert!(refusal(&mut federation, put(Expect::Absent)).starts_with(&format!("{} example exists", schema.name)));
        assert!(refusal(&mut federation, put(Expect::Revision(revision.next()))).contains("has changed"));
    }
    assert!(federation.view().setting_keys().unwrap().is_empty());
    for schema in kinds::all() {
        let page = |after| federation.view().record_bodies(schema, after, 10).unwrap().len();
        assert_eq!(
            (page(""), page("example"), federation.view().record_count(schema)),
            (1, 0, Ok(1))
        );
    }
    for schema in kinds::all().iter().rev() {
        let delete = Command::from(schema.delete("example", Expect::Any).unwrap());
        assert!(FederationMap.shrinks(&delete));
        federation.done(delete.clone());
        assert_eq!(federation.view().record_count(schema), Ok(0));
        assert!(refusal(&mut federation, delete).contains("does not exist"));
    }
}

#[test]
fn a_companion_needs_its_owner_holds_its_profile_and_is_deleted_with_its_owner() {
    let expect = Expect::Any;
    for delete_owner in [
        Command::DeleteUser {
            id: user_id("alice"),
            expect,
        },
        Command::DeleteDevice {
            id: device_id("alice"),
            expect,
        },
    ] {
        let mut federation = Federation::of(1);
        let language = |federation: &Federation| {
            let options = federation.view().device_options(&device_id("alice")).unwrap();
            federation
                .view()
                .profile_of(&options)
                .unwrap()
                .options
                .remove("language")
        };
        let assign = RecordCommand::put("alice", &DeviceOptions::new(Some("french"), None), expect).unwrap();
        assert!(refusal(&mut federation, assign.clone()).starts_with("device alice does not exist"));
        federation.provision("alice", &[]);
        assert!(refusal(&mut federation, assign.clone()).starts_with("profile french does not exist"));
        assert_eq!(language(&federation), None);
        federation.done(profile("default", "language", "de").unwrap());
        assert_eq!(language(&federation).unwrap(), "de");
        federation.done(Command::Batch(vec![
            profile("french", "language", "fr").unwrap(),
            assign.into(),
        ]));
        assert_eq!(language(&federation).unwrap(), "fr");

        let delete = RecordCommand::delete::<Profile>("french", expect);
        assert!(
            refusal(&mut federation, delete.clone()).starts_with("profile french is in use by device-options alice")
        );
        federation.done(delete_owner);
        assert_eq!(federation.events[0].kind(), "device_options_deleted");
        assert_eq!(federation.view().record_count(Schema::of::<DeviceOptions>()), Ok(0));
        federation.done(delete.into());
    }
}

#[test]
fn deleting_a_setting_never_deletes_a_record() {
    let mut federation = Federation::of(1);
    federation.done(profile("p", "language", "de").unwrap());
    let key = "record/profile/p".to_owned();
    assert!(
        refusal(
            &mut federation,
            Command::DeleteSetting {
                key,
                expect: Expect::Any
            }
        )
        .starts_with("key of")
    );
}

#[test]
fn the_leader_validates_records_from_other_members() {
    let federation = Federation::of(1);
    let check = |command| FederationMap.may_propose(NodeId(1), 5, &federation.store, &command);
    let valid = profile("p", "language", "de").unwrap();
    assert_eq!(check(by(1, valid.clone())), Ok(()));
    assert!(check(valid).is_err(), "it would not be audited");
    let owned = Command::PutSetting {
        key: "record/profile/p".to_owned(),
        value: r#"{"options":{"auth":""}}"#.into(),
        expect: Expect::Any,
    };
    assert!(check(by(1, owned)).unwrap_err().contains("the federation sets it"));
}

#[test]
fn members_write_only_internal_kinds_without_an_audit_entry() {
    let federation = Federation::of(1);
    for schema in kinds::all() {
        let put = Command::Batch(vec![schema.put("example", schema.example, Expect::Any).unwrap().into()]);
        let allowed = FederationMap.may_propose(NodeId(1), 6, &federation.store, &put).is_ok();
        assert_eq!(
            allowed,
            schema.internal && !schema.name.starts_with("home-"),
            "{}",
            schema.name
        );
    }
}

#[test]
fn a_voicemail_receipt_is_kept_while_its_recording_is_in_the_spool() {
    let mut receipts = kinds::VoicemailReceipts::default();
    for id in 0..100 {
        receipts.add(&id.to_string(), |id| id == "7");
    }
    let expected: Vec<_> = (68..100).rev().chain([7]).map(|id| id.to_string()).collect();
    assert_eq!(receipts.messages, expected);
}

#[test]
fn profile_options_are_checked_by_name_and_value() {
    for valid in [
        "dtmf_mode=info",
        "context=from-internal",
        "pickup_group=1,3-5",
        "named_call_group=sales,support",
        "deny=0.0.0.0/0.0.0.0,::/0",
        "t38_udptl=yes",
        "allow=g722,h264",
        "tos_audio=ef",
        "aor.qualify_timeout=0.5",
        "outbound_proxy=sip:proxy.example.org;lr",
        "set_var=CHANNEL(parkinglot)=a",
        "moh_suggest=",
        "tenantid=a",
    ] {
        let (option, value) = valid.split_once('=').unwrap();
        profile("p", option, value).unwrap();
        for suffix in ["\r\nX: 1", "${EXTEN}", "\0", "\"", &"1".repeat(1001)] {
            assert!(
                profile("p", option, &format!("{value}{suffix}")).is_err(),
                "{valid}{suffix}"
            );
        }
    }
    for (option, value, why) in [
        ("media_encrytion", "sdes", "did you mean media_encryption?"),
        ("qualify_frequency", "30", "did you mean aor.qualify_frequency?"),
        ("aor.language", "de", "did you mean language?"),
        ("auth", "", "the federation sets it"),
        ("aor.max_contacts", "2", "--max-contacts"),
        ("direct_media", "ys", "one of yes, no"),
        ("allow", "ulwa", "did you mean ulaw?"),
        ("context", "Fed-Trunk", "internal"),
        ("call_group", "64", "0 to 63"),
        ("permit", "10.0.0.0/33", "networks"),
        ("aor.qualify_frequency", "86401", "0 to 86400"),
        ("aor.maximum_expiration", "30", "aor.minimum_expiration, which is 60"),
        ("set_var", "FILE(x)=1", "functions"),
        ("set_var", "__FED_HOPS=0", "FED_"),
    ] {
        let error = profile("p", option, value).unwrap_err().to_string();
        assert!(
            error.starts_with(&format!("option {option} of profile p")) && error.contains(why),
            "{error}"
        );
    }
}

#[test]
fn options_are_split_by_object_and_variables_repeat() {
    let profile = Profile::from_iter([("set_var", "A=1;B=2"), ("aor.outbound_proxy", "sip:p;lr"), ("auth", "")]);
    assert!(profile.endpoint_options().eq([("set_var", "A=1"), ("set_var", "B=2")]));
    assert!(profile.aor_options().eq([("outbound_proxy", "sip:p;lr")]));
}

#[test]
fn records_hold_what_the_manual_says_and_no_more() {
    use serde_json::{Value, json};
    let numbers: fn(usize) -> Value = |count| Value::from_iter((0..count).map(|n| (10_000 + n).to_string()));
    let digits: fn(usize) -> Value = |count| "7".repeat(count).into();
    let count: fn(usize) -> Value = Value::from;
    for (kind, field, value, last, beyond) in [
        ("blocklist", "caller", numbers, 400, 401),
        ("user-blocklist", "caller", numbers, 400, 401),
        ("outbound-route", "pattern", numbers, 500, 501),
        ("phone", "lamp", numbers, 20, 21),
        ("voicemail", "pin", digits, 4, 3),
        ("voicemail", "pin", digits, 12, 13),
        ("voicemail", "max_messages", count, 500, 501),
        ("voicemail", "max_seconds", count, 600, 601),
    ] {
        let schema = kinds::named(kind).unwrap();
        let is_accepted = |size| {
            let mut body: Body = serde_json::from_str(schema.example).unwrap();
            body.insert(field.to_owned(), value(size));
            schema.put("a", &json!(body).to_string(), Expect::Any).is_ok()
        };
        assert_eq!([last, beyond].map(is_accepted), [true, false], "{kind} {field}");
    }
    let padded = |size: usize| {
        Schema::of::<Profile>()
            .put("a", &format!("{:size$}", "{}"), Expect::Any)
            .is_ok()
    };
    assert_eq!([12 << 10, (12 << 10) + 1].map(padded), [true, false]);
    let named = |length| {
        Schema::of::<kinds::Domain>()
            .reference(&format!("{:a>length$}", ".test"))
            .is_ok()
    };
    assert_eq!([40, 41].map(named), [true, false]);
}
