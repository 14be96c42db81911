use super::*;
use crate::command::{Command, Expect, Reply};
use crate::ids::ClientId;
use crate::kinds::RecordCommand;
use crate::kv::MemStore;
use crate::machine::{Request, apply_batch};
use crate::map::FederationMap;
use crate::records::{Node, NodeState, User};

/// The homes `n1` and `n2`, and the user `ann`.
struct Federation(MemStore, u64);

impl Federation {
    fn new() -> Self {
        let (mut this, expect) = (Self(MemStore::default(), 0), Expect::Any);
        let (key, value) = ("capability_key".into(), "09".repeat(32).into());
        assert!(this.apply(Command::PutSetting { key, value, expect }));
        for id in [1, 2] {
            let node = Node {
                id: NodeId(id),
                name: format!("n{id}"),
                peer_address: format!("192.0.2.{id}:7401"),
                client_address: format!("192.0.2.{id}:7400"),
                sip_address: format!("192.0.2.{id}:5060"),
                asterisk_version: None,
                capabilities: Vec::new(),
                state: NodeState::Up,
                weight: 100,
                zone: None,
            };
            let put = RecordCommand::put(&node.name, &home(None), expect).expect("a home");
            assert!(this.apply(Command::PutNode { node, expect }) && this.apply(put.into()));
        }
        assert!(this.apply(put_user("ann")));
        this
    }

    fn view(&self) -> MapView<'_> {
        MapView::new(&self.0)
    }

    fn apply(&mut self, command: Command) -> bool {
        self.1 += 1;
        let (client, sequence) = (ClientId(1), self.1);
        let request = Request {
            client,
            sequence,
            command,
        };
        let outcomes = apply_batch(&FederationMap, &mut self.0, vec![request]).expect("a store in memory");
        !matches!(outcomes[0].reply, Reply::Refused(_))
    }

    fn may(&self, node: u64, command: &Command) -> bool {
        let Command::Batch(commands) = command else {
            panic!("no batch")
        };
        may_mirror(&self.view(), NodeId(node), commands).expect("readable")
    }

    /// Mirrors the extensions, each an endpoint and its number, and checks that a second plan is empty.
    fn mirror(&mut self, node: u64, prefix: Option<&str>, phones: &[(&str, &str)]) -> Mirror {
        let phones = phones.iter().map(|(endpoint, number)| Phone {
            endpoint: (*endpoint).to_owned(),
            number: (*number).to_owned(),
            name: String::new(),
            mailbox: None,
            max_contacts: Some(1),
            login: Ok(Login {
                auth_name: (*endpoint).to_owned(),
                realm: "asterisk".to_owned(),
                md5_ha1: node.to_string().repeat(32),
                ..Login::default()
            }),
        });
        let survey = Survey {
            phones: phones.collect(),
            ..Survey::default()
        };
        let plan = |this: &Self| Mirror::of(&this.view(), &format!("n{node}"), &home(prefix), &survey).expect("a plan");
        let first = plan(self);
        for command in first.removals.iter().map(|of| &of.command).chain(&first.commands) {
            assert!(self.may(node, command) && !self.may(3 - node, command));
            assert!(self.apply(command.clone()), "{command:?}");
        }
        let second = plan(self);
        assert!(second.commands.is_empty() && second.removals.is_empty());
        first
    }

    fn holder(&self, number: &str) -> Option<String> {
        let number = crate::ids::Number::stored(number.to_owned());
        self.view().number(&number).expect("readable").map(String::from)
    }
}

fn home(prefix: Option<&str>) -> Home {
    Home {
        context: "office".to_owned(),
        prefix: prefix.map(str::to_owned),
        ..Home::default()
    }
}

fn put_user(id: &str) -> Command {
    let mut user = User::new(UserId::stored(id.to_owned()));
    user.display_name = "Changed".to_owned();
    Command::PutUser {
        user,
        expect: Expect::Any,
    }
}

#[test]
fn the_mirror_follows_swapped_numbers_a_prefix_and_a_deletion() {
    let mut map = Federation::new();
    map.mirror(1, None, &[("desk", "101"), ("hall", "102")]);
    map.mirror(1, None, &[("desk", "102"), ("hall", "101")]);
    assert_eq!(map.holder("101").as_deref(), Some("hall"));
    map.mirror(1, Some("7"), &[("desk", "102")]);
    let holders = ["101", "102", "7101", "7102"].map(|number| map.holder(number));
    assert_eq!(holders, [None, None, None, Some("desk".to_owned())]);
}

#[test]
fn a_number_with_a_star_or_a_plus_is_published_once_and_removed() {
    let (mut map, home) = (Federation::new(), home(Some("7")));
    let mut survey = Survey {
        services: vec!["*101".to_owned(), "+4930".to_owned()],
        ..Survey::default()
    };
    let first = Mirror::of(&map.view(), "n1", &home, &survey).expect("a plan");
    assert!(
        first
            .commands
            .into_iter()
            .all(|command| map.may(1, &command) && map.apply(command))
    );
    let own = ["*7101", "+4930"].map(|number| {
        HomeNumber::of(&map.view(), number)
            .expect("readable")
            .map(|of| of.number)
    });
    assert_eq!(own.map(Option::unwrap_or_default), ["*101", "+4930"]);
    survey.services.pop();
    let second = Mirror::of(&map.view(), "n1", &home, &survey).expect("a plan");
    assert_eq!((second.commands.len(), second.removals.len()), (0, 1));
}

#[test]
fn a_name_or_number_that_is_taken_stays_with_its_holder() {
    let mut map = Federation::new();
    map.mirror(1, None, &[("150", "150")]);
    let second = map.mirror(2, None, &[("150", "150"), ("ann", "201"), ("alarm", "112")]);
    let rows = Vec::from_iter(
        second
            .numbers
            .iter()
            .map(|of| (of.published.as_str(), of.user.as_str(), of.roams)),
    );
    assert_eq!(
        rows,
        [("", "alarm", true), ("", "n2.150", false), ("201", "n2.ann", false)]
    );
    assert_eq!((second.conflicts.len(), map.holder("150")), (4, Some("150".to_owned())));
}

#[test]
fn only_its_home_changes_a_mirrored_user_and_no_other_user() {
    let mut map = Federation::new();
    map.mirror(1, None, &[("101", "101")]);
    let may = |map: &Federation, node, id| map.may(node, &Command::Batch(vec![put_user(id)]));
    assert_eq!(
        [may(&map, 1, "101"), may(&map, 2, "101"), may(&map, 1, "ann")],
        [true, false, false]
    );
    let why = |id| objection(&map.view(), &put_user(id)).expect("readable");
    assert!(why("101").is_some_and(|why| why.contains("its home n1")) && why("ann").is_none());

    assert!(map.apply(RecordCommand::delete::<Home>("n1", Expect::Any).into()));
    let former = Mirror::of_former_homes(&map.view()).expect("a plan");
    assert!(map.may(2, &former.removals[0].command) && map.apply(former.removals[0].command.clone()));
    assert_eq!(map.holder("101"), None);
}
