//! Tests of the model: scripted situations, events that real Asterisks have sent, and random events.

mod accounts;
mod random;
mod situations;
mod traces;

use super::{Change, Event, Model, Party, Role, channel::Attendance};
use crate::ami::{Packet, tests::packets, text::endpoint};

const NOW_MS: u64 = 1_798_620_770_000;

/// An event as Asterisk writes it. `more` holds further lines, each followed by `|`.
pub(crate) fn packet(event: &str, channel: &str, state: &str, more: &str) -> Packet {
    let text = format!(
        "Event: {event}|Privilege: call,all|{more}Channel: {channel}|ChannelState: 0|ChannelStateDesc: {state}|\
         CallerIDNum: 100|CallerIDName: A|ConnectedLineNum: |ConnectedLineName: |Language: en|AccountCode: |\
         Context: c|Exten: 200|Priority: 1|Uniqueid: {channel}|Linkedid: {channel}||"
    );
    packets(text.replace('|', "\r\n").as_bytes()).remove(0)
}

/// Takes each endpoint for a user's only phone.
fn identify(channel: &str) -> Option<Party> {
    let mut party = Party::default();
    match Role::of(channel) {
        Role::Endpoint => (party.user, party.device) = (endpoint(channel)?.to_owned(), endpoint(channel)?.to_owned()),
        Role::Mobile(user) => (party.user, party.is_mobile) = (user.to_owned(), true),
        Role::Trunk(trunk) => trunk.clone_into(&mut party.trunk),
        Role::Helper | Role::Local | Role::Node(_) => return None,
    }
    Some(party)
}

/// Applies an event, and checks what must always hold.
fn apply(model: &mut Model, now_ms: u64, name: &str, event: Event) -> Vec<Change> {
    let ((), changes) = model.at(now_ms, |model| model.apply(name, event, &identify));
    for (name, channel) in &model.channels {
        assert!(model.calls[&channel.call].channels.contains(name), "{name}");
        assert!(
            channel
                .bridge
                .as_ref()
                .is_none_or(|id| model.bridges[id].members.contains(name)),
            "{name}"
        );
        assert!(
            channel.party.is_some() || channel.attendance == Attendance::Unannounced,
            "{name}"
        );
    }
    let members: usize = model.bridges.values().map(|bridge| bridge.members.len()).sum();
    assert_eq!(
        members,
        model
            .channels
            .values()
            .filter(|channel| channel.bridge.is_some())
            .count()
    );
    assert_eq!(
        model.calls.values().map(|call| call.channels.len()).sum::<usize>(),
        model.channels.len()
    );
    assert!(model.aliases.values().all(|id| model.calls.contains_key(id)));
    changes
}

/// Checks that a model without channels holds nothing.
fn assert_empty(model: &mut Model) {
    assert!(model.channels.is_empty(), "{:?}", model.channels.keys());
    model.at(u64::MAX, |model| model.audit(Vec::new()));
    assert!(
        model.calls.is_empty() && model.bridges.is_empty() && model.aliases.is_empty(),
        "{model:?}"
    );
    assert!(
        model.legs.is_empty() && model.early_notes.is_empty() && model.suspects.is_empty(),
        "{model:?}"
    );
}

/// Each fact as `call kind party detail`.
fn facts(changes: &[Change]) -> Vec<String> {
    let line = |change: &Change| {
        let Change::Fact(fact, _) = change else { return None };
        let who = fact
            .party
            .as_ref()
            .map(|(_, party)| [&*party.user, &party.trunk].concat());
        let outcome = fact
            .outcome
            .filter(|_| fact.kind == super::Kind::Ended)
            .map(|outcome| format!("{outcome:?}"));
        let words = [
            fact.call.clone(),
            format!("{:?}", fact.kind),
            who.unwrap_or_default(),
            fact.detail.clone(),
            outcome.unwrap_or_default(),
        ];
        Some(Vec::from_iter(words.into_iter().filter(|word| !word.is_empty())).join(" "))
    };
    changes.iter().filter_map(line).collect()
}
