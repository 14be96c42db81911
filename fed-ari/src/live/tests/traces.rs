//! Replays what Asterisk 16.28 and 22.10 sent over AMI during `chaos-calls`, reduced to the model's [`EVENTS`].
//! `FED_GOLDEN=write` renews the expected facts.

use fed_core::ids::NodeId;

use super::{NOW_MS, apply, assert_empty, facts};
use crate::{
    ami::{genuine, tests::packets},
    live::{EVENTS, Event, Model},
};

const TRACES: [(&str, NodeId, &str); 2] = [
    ("16", NodeId(2), include_str!("asterisk-16.events")),
    ("22", NodeId(3), include_str!("asterisk-22.events")),
];

fn replay(model: &mut Model, bytes: &[u8]) -> Vec<String> {
    let mut all = Vec::new();
    for packet in packets(bytes).into_iter().filter_map(genuine::event) {
        let created = packet
            .get("Uniqueid")
            .split(['-', '.'])
            .nth(1)
            .and_then(|time| time.parse::<u32>().ok());
        if let Some((name, event)) = Event::parse(&packet) {
            all.extend(facts(&apply(
                model,
                created.map_or(NOW_MS, |at| u64::from(at) * 1_000),
                name,
                event,
            )));
        }
    }
    all
}

#[test]
fn real_calls_give_their_facts_and_leave_nothing_behind() {
    for (version, node, trace) in TRACES {
        let (mut model, trace) = (Model::new(node), trace.replace('\n', "\r\n"));
        for packet in packets(trace.as_bytes()) {
            assert!(
                EVENTS.contains(&packet.event()) && genuine::event(packet.clone()).is_some(),
                "{packet:?}"
            );
        }
        let found = replay(&mut model, trace.as_bytes()).join("\n") + "\n";
        let file = format!("{}/src/live/tests/asterisk-{version}.facts", env!("CARGO_MANIFEST_DIR"));
        if std::env::var("FED_GOLDEN").is_ok_and(|mode| mode == "write") {
            std::fs::write(&file, &found).expect("writes");
        }
        assert_eq!(
            found,
            std::fs::read_to_string(file).expect("reads"),
            "Asterisk {version}"
        );
        assert_empty(&mut model);
    }
}

mod fuzz {
    use super::*;

    #[test]
    fn damaged_events_keep_the_model_consistent() {
        let events = Vec::from_iter(
            TRACES[1]
                .2
                .split_inclusive("\n\n")
                .map(|event| event.replace('\n', "\r\n")),
        );
        let corpus = [events[..22].concat().into_bytes()];
        let words = [
            "\r\n",
            "\r\n\r\n",
            "Channel: ",
            "Local/a@b;2",
            "PJSIP/fed-node-1-0",
            "Linkedid: ",
        ];
        crate::fuzzing::fuzz("AMI events of calls", &corpus, &words, |bytes| {
            let facts = replay(&mut Model::new(NodeId(3)), bytes);
            !facts.is_empty()
        });
    }
}
