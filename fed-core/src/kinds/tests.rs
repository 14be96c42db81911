//! The generic mechanisms, on a kind that uses all of them. `tests/logic/kinds.rs` walks the real registry.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on should fail")]

use serde::Deserialize;
use serde_json::{Value, json};

use super::*;
use crate::command::{Command, Expect, Reply};
use crate::ids::Revision;
use crate::kv::MemStore;
use crate::machine::Machine;
use crate::map::{FederationMap, MapView};
use crate::records::User;
use crate::sealing::SealKey;

#[derive(Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Room {
    numbers: Vec<Number>,
    hosts: Vec<String>,
    pin: Option<String>,
    seats: u16,
}

impl Kind for Room {
    const NAME: &'static str = "test-room";
    const HELP: &'static str = "Rooms";
    const ACCESS: Access = Profile::ACCESS;
    const FIELDS: &'static [Field] = &[
        Field::new("numbers", FieldType::List, 5, "Number"),
        Field::new("hosts", FieldType::List, 5, "User"),
        Field::secret("pin", 5, "PIN", |pin| (pin.len() >= 4).then_some(()).ok_or("too short")),
        Field::new("seats", FieldType::Integer, 6, "Seats"),
    ];
    const EXAMPLE: &'static str = r#"{"hosts":["example"],"numbers":["800"],"pin":"1234","seats":2}"#;

    fn validate(&self) -> Result<(), InvalidField> {
        Ok(())
    }

    fn references(&self) -> Vec<RecordRef> {
        self.hosts.iter().map(|id| Owner::User.reference(id)).collect()
    }

    fn numbers(&self) -> Vec<Number> {
        self.numbers.clone()
    }
}

fn room(id: &str, body: Value) -> RecordCommand {
    Schema::of::<Room>().put(id, &body.to_string(), Expect::Any).unwrap()
}

fn user(id: &str, number: &str) -> Command {
    let mut user = User::new(id.parse().unwrap());
    user.numbers.push(number.parse().unwrap());
    Command::PutUser {
        user,
        expect: Expect::Any,
    }
}

fn apply(store: &mut MemStore, command: impl Into<Command>) -> Result<(), String> {
    let before = store.clone();
    match FederationMap
        .apply(Revision(1), command.into(), store, &mut Vec::new())
        .unwrap()
    {
        Reply::Refused(why) => {
            assert_eq!(*store, before, "a refused command wrote");
            Err(why.to_string())
        }
        _ => Ok(()),
    }
}

#[test]
fn users_and_records_share_one_number_space() {
    let store = &mut MemStore::new();
    apply(store, user("alice", "100")).unwrap();
    for taken in ["100", "alice"] {
        let why = apply(store, room("a", json!({"numbers": [taken]}))).unwrap_err();
        assert!(why.contains("leads to user alice"), "{why}");
    }
    apply(store, room("a", json!({"numbers": ["800", "801"]}))).unwrap();
    for rival in [
        user("bob", "800"),
        user("800", "1"),
        room("b", json!({"numbers": ["800"]})).into(),
    ] {
        assert!(
            apply(store, rival)
                .unwrap_err()
                .contains("800 is in use by test-room a")
        );
    }
    apply(store, room("a", json!({"numbers": ["801"]}))).unwrap();
    apply(store, user("bob", "800")).unwrap();
    let holder = MapView::new(store).record_of_number(&"801".parse().unwrap());
    assert_eq!(holder.unwrap(), Some(RecordRef::new(Room::NAME, "a")));
    apply(store, RecordCommand::delete::<Room>("a", Expect::Any)).unwrap();
    apply(store, user("carol", "801")).unwrap();
}

#[test]
fn a_referenced_user_must_exist_and_cannot_be_deleted() {
    let store = &mut MemStore::new();
    let hosted = room("a", json!({"hosts": ["alice"]}));
    assert!(
        apply(store, hosted.clone())
            .unwrap_err()
            .starts_with("user alice does not exist")
    );
    apply(store, user("alice", "100")).unwrap();
    apply(store, hosted).unwrap();
    let delete = Command::DeleteUser {
        id: "alice".parse().unwrap(),
        expect: Expect::Any,
    };
    assert!(
        apply(store, delete.clone())
            .unwrap_err()
            .starts_with("user alice is in use by test-room a")
    );
    apply(store, room("a", json!({}))).unwrap();
    apply(store, delete).unwrap();
}

#[test]
fn a_record_needs_the_levels_of_the_fields_it_uses() {
    let level = |command: RecordCommand| FederationMap.level_of(&Command::Each(vec![command.into()]));
    assert_eq!(level(room("a", json!({"seats": 0}))), 5);
    assert_eq!(level(room("a", json!({"seats": 1}))), 6);
    let unknown = Schema::of::<Room>().command("a", Some(r#"{"later":1}"#.to_owned()), Expect::Any);
    assert_eq!(level(unknown), u32::MAX);
}

#[test]
fn secrets_are_sealed_redacted_kept_and_resealed() {
    let (schema, store) = (Schema::of::<Room>(), &mut MemStore::new());
    let (old, new) = (SealKey::new([1; 32]), SealKey::new([2; 32]));
    let stored = |store: &MemStore| MapView::new(store).record_body(schema, "a").unwrap().unwrap();
    let pin = |store: &MemStore, key: &SealKey| {
        let room = MapView::new(store).with_key(Some(key)).record::<Room>("a");
        room.ok().map(|room| room.unwrap().value.pin.unwrap())
    };
    let mut put = room("a", json!({"pin": "canary"}));
    assert!(put.carries_secret() && !format!("{put:?}").contains("canary"));
    put.seal(&old, || [0; 24]);
    assert!(!put.carries_secret());
    apply(store, put).unwrap();

    let mut body = stored(store).value;
    let sealed = json!(body).to_string();
    assert!(!sealed.contains("canary"));
    assert!(schema.open("b", &mut body, Some(&old)).is_err(), "bound to its record");
    for refused in [sealed.as_str(), r#"{"pin":"1"}"#] {
        assert!(schema.put("a", refused, Expect::Any).is_err());
    }
    schema.redact(&mut body);
    assert_eq!(body["pin"], REDACTED);

    let mut keep = room("a", json!({"pin": REDACTED, "seats": 3}));
    assert!(keep.keep_secrets(None).is_err());
    keep.keep_secrets(Some(&stored(store))).unwrap();
    assert_eq!(keep.expect, Expect::Revision(Revision(1)));
    apply(store, keep).unwrap();
    assert_eq!((pin(store, &old).as_deref(), pin(store, &new)), (Some("canary"), None));

    let reseal = |store: &MemStore| {
        schema
            .reseal("a", stored(store), &new.opening(&old), || [1; 24])
            .unwrap()
    };
    let command = reseal(store).unwrap();
    apply(store, command).unwrap();
    assert_eq!((pin(store, &new).as_deref(), pin(store, &old)), (Some("canary"), None));
    assert!(reseal(store).is_none());
}
