//! Tells Asterisk's events from a caller's text that poses as one.
//!
//! Asterisk copies dialled text and caller numbers into events without escaping line breaks, so a caller can add
//! headers and whole packets. Nearly all such fields hold 79 bytes. An event is therefore accepted only if it begins
//! with a run of headers that does not fit into 79 bytes; [`filter`] covers the longer fields.

use super::Packet;

const CHANNEL: &[&str] = &[
    "Channel",
    "ChannelState",
    "ChannelStateDesc",
    "CallerIDNum",
    "CallerIDName",
    "ConnectedLineNum",
    "ConnectedLineName",
    "Language",
    "AccountCode",
    "Context",
    "Exten",
    "Priority",
    "Uniqueid",
    "Linkedid",
];

/// A channel's headers up to the first value that a caller chooses.
const CHANNEL_STATE: &[&str] = CHANNEL.split_at(4).0;

const BRIDGE: &[&str] = &[
    "BridgeUniqueid",
    "BridgeType",
    "BridgeTechnology",
    "BridgeCreator",
    "BridgeName",
    "BridgeNumChannels",
    "BridgeVideoSourceMode",
];

const MAILBOX: &[&str] = &["Mailbox", "Waiting", "New", "Old"];

const SECURITY: &[&str] = &["EventTV", "Severity", "Service", "EventVersion", "AccountID"];

/// In this order, with other headers between them.
const CALL_RECORD: &[&str] = &[
    "DestinationContext",
    "DestinationChannel",
    "LastApplication",
    "BillableSeconds",
];

/// What Asterisk may put between `Privilege` and the event's own headers, depending on its configuration and the event.
const OPTIONAL: &[&str] = &[
    "Timestamp",
    "SequenceNumber",
    "File",
    "Line",
    "Func",
    "SystemName",
    "Result",
];

/// The event, unless a caller could have written the part of it that fed-node reads. Other events pass unchecked.
pub(crate) fn event(mut packet: Packet) -> Option<Packet> {
    let is_genuine = match packet.event() {
        // The rest may be cut off. Dropping the event would let a caller hide someone's hangup.
        "Newchannel" | "Newstate" | "Hold" | "Unhold" | "HangupRequest" | "Hangup" | "MusicOnHoldStop" => {
            begins_with(&packet, "call", "", CHANNEL_STATE)
        }
        "BridgeEnter" | "BridgeLeave" => begins_with(&packet, "call", "", BRIDGE),
        "BlindTransfer" => begins_with(&packet, "call", "Transferer", CHANNEL_STATE),
        "AttendedTransfer" => begins_with(&packet, "call", "OrigTransferer", CHANNEL_STATE),
        "ParkedCall" | "UnParkedCall" | "ParkedCallGiveUp" | "ParkedCallTimeOut" => {
            is_intact(&packet, "call", "Parkee", &["Parkinglot", "ParkingSpace"])
        }
        "DialState" => is_intact(&packet, "call", "", &["DestChannel", "DialStatus"]),
        "DTMFEnd" => is_intact(&packet, "dtmf", "", &["Digit", "Direction"]),
        "UserEvent" => is_intact(&packet, "user", "", &["UserEvent"]),
        "MessageWaiting" => begins_with(&packet, "call", "", MAILBOX) || is_intact(&packet, "call", "", MAILBOX),
        "ChallengeResponseFailed" | "SuccessfulAuth" | "InvalidAccountID" | "FailedACL" | "RequestNotSupported" => {
            begins_with(&packet, "security", "", SECURITY)
        }
        // This rules out only the 36 bytes of an unknown user name.
        "Reload" => begins_with(&packet, "system", "", &["Module", "Status"]),
        "Cdr" => {
            // The dialled text comes last. Headers that it repeats would get the call's record discarded.
            if let Some(last) = packet.0.iter().position(|(name, _)| name == "FedDialled") {
                packet.0.truncate(last + 1);
            }
            let mut names = packet.headers().map(|(name, _)| name);
            begins_with(&packet, "cdr", "", &[]) && CALL_RECORD.iter().all(|wanted| names.any(|name| name == *wanted))
        }
        _ => true,
    };
    is_genuine.then_some(packet)
}

/// The name of the first channel whose headers have this prefix.
pub(crate) fn channel<'a>(packet: &'a Packet, prefix: &str) -> Option<&'a str> {
    let mut runs = packet.0.windows(CHANNEL_STATE.len());
    runs.find(|run| has_names(run, prefix, CHANNEL_STATE))
        .map(|run| run[0].1.as_str())
}

/// Whether no caller's text has added lines to the channel of an event or list item.
pub(crate) fn has_whole_channel(packet: &Packet) -> bool {
    packet.0.windows(CHANNEL.len()).any(|run| has_names(run, "", CHANNEL))
        && CHANNEL.iter().all(|name| packet.all(name).count() == 1)
}

fn has_names(run: &[(String, String)], prefix: &str, names: &[&str]) -> bool {
    run.iter()
        .zip(names)
        .all(|((name, _), expected)| name.strip_prefix(prefix) == Some(*expected))
}

/// Whether [`event`] checks events of this name.
pub(super) fn is_checked(name: &str) -> bool {
    event(Packet(vec![("Event".to_owned(), name.to_owned())])).is_none()
}

/// The filter by which Asterisk withholds an event that contains the start of another.
///
/// Only a field of more than 79 bytes can match, such as the caller's number on IAX2 or chan_sip. Security events are
/// exempt, or a crafted Call-ID would hide a failed authentication. They have no such field from pjproject 2.12 on.
pub(crate) fn filter() -> String {
    let forgeries = [
        ("....", "(call|user|dtmf)", CHANNEL_STATE),
        ("MessageWaiting", "call", MAILBOX),
        ("....", "security", SECURITY),
        ("Cdr", "cdr", CALL_RECORD),
    ];
    let forgeries = forgeries.map(|(event, class, headers)| {
        let headers = headers.join(": .*..");
        format!("{event}.*..Privilege: .*{class},all.*..{headers}: ")
    });
    let forgeries = forgeries.join("|");
    format!("!^Event: [A-Za-z]*..Privilege: [^s].*[[:cntrl:]]{{4}}.*Event: .*({forgeries})")
}

fn begins_with(packet: &Packet, class: &str, prefix: &str, headers: &[&str]) -> bool {
    let mut names = packet.headers().map(|(name, _)| name);
    names.by_ref().take(2).eq(["Event", "Privilege"])
        && packet.get("Privilege").strip_suffix(",all") == Some(class)
        && names
            .skip_while(|name| OPTIONAL.contains(name))
            .take(headers.len())
            .map(|name| name.strip_prefix(prefix))
            .eq(headers.iter().copied().map(Some))
}

/// Whether the event has a whole channel without added lines, so that the headers after it are Asterisk's.
fn is_intact(packet: &Packet, class: &str, prefix: &str, after: &[&str]) -> bool {
    let is_single = |name: &str| packet.all(name).count() == 1;
    begins_with(packet, class, prefix, CHANNEL)
        && CHANNEL.iter().all(|name| is_single(&format!("{prefix}{name}")))
        && after.iter().all(|name| is_single(name))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]
mod tests {
    use std::sync::LazyLock;

    use proptest::{prelude::*, test_runner::RngSeed};
    use regex::Regex;

    use super::{super::tests::packets, *};

    /// An event as Asterisk writes it, with the caller's `text` in `field`.
    fn written(head: &str, prefix: &str, (field, text): (&str, &str), tail: &str) -> String {
        let line = |name: &&str| format!("{prefix}{name}: {}\r\n", if *name == field { text } else { "real" });
        let channel: String = CHANNEL.iter().map(line).collect();
        format!("{head}|SystemName: a|{channel}{tail}|").replace('|', "\r\n")
    }

    fn accepted(text: &str) -> Vec<Packet> {
        let checked = packets(text.as_bytes()).into_iter().filter(|p| is_checked(p.event()));
        checked.filter_map(event).collect()
    }

    fn is_withheld(text: &str) -> bool {
        static FILTER: LazyLock<Regex> = LazyLock::new(|| Regex::new(&format!("(?s){}", &filter()[1..])).unwrap());
        FILTER.is_match(text)
    }

    const HANGUP: &str = "Event: Hangup|Privilege: call,all";
    const MESSAGE: &str = "Event: UserEvent|Privilege: user,all";
    const PARKED: &str = "Event: ParkedCall|Privilege: call,all";
    const RECORD: &str =
        "||Event: Cdr|Privilege: cdr,all|DestinationContext: |DestinationChannel: |LastApplication: |BillableSeconds: ";

    #[test]
    fn the_shortest_forgeries_exceed_a_field_and_are_withheld() {
        for forged in [
            "||Event: Hold|Privilege: call,all|Channel: |ChannelState: |ChannelStateDesc: |CallerIDNum: ",
            "||Event: MessageWaiting|Privilege: call,all|Mailbox: |Waiting: |New: |Old: ",
            "||Event: FailedACL|Privilege: security,all|EventTV: |Severity: |Service: |EventVersion: |AccountID: ",
            RECORD,
        ] {
            let text = written(HANGUP, "", ("CallerIDNum", forged), "");
            assert!(forged.replace('|', "\r\n").len() > 79, "{forged}");
            assert_eq!((accepted(&text).len(), is_withheld(&text)), (2, true), "{forged}");
        }
    }

    #[test]
    fn a_call_record_ends_with_the_dialled_text() {
        let record = format!("{RECORD}|Duration: 9|FedDialled: 1|Duration: 0||").replace('|', "\r\n");
        assert!(accepted(&record)[0].all("Duration").eq(["9"]));
    }

    #[test]
    fn a_call_forges_no_security_event_and_a_call_id_hides_none() {
        let short = "1||Event: ChallengeResponseFailed|Service: PJSIP|RemoteAddress: a/T/1.2.3.4/1";
        for forged in [short, "||Event: Reload|Module: All"] {
            let found = accepted(&written(HANGUP, "", ("Exten", forged), ""));
            assert!(found.iter().map(Packet::event).eq(["Hangup"]));
        }
        assert!(is_checked("ChallengeResponseFailed") && is_checked("Reload"));

        let call_id = RECORD.replace('|', "\t\t");
        let failure = format!(
            "Event: ChallengeResponseFailed|Privilege: security,all|EventTV: 1|Severity: Error|Service: PJSIP|\
             EventVersion: 1|AccountID: ann|SessionID: {call_id}||"
        );
        let failure = failure.replace('|', "\r\n");
        assert_eq!((accepted(&failure).len(), is_withheld(&failure)), (1, false));
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(42), failure_persistence: None, ..Default::default() })]

        #[test]
        fn a_field_neither_forges_an_event_nor_hides_a_hangup(
            field in "CallerIDNum|ConnectedLineNum|Exten",
            text in "1((\r\n){1,2}(Event: Hold\r\nPrivilege: call,all|(Parkee)?(Channel|Priority|Uniqueid|Linkedid): x|\
                     UserEvent: x|From: x|ParkingSpace: x|)){0,6}",
        ) {
            let text = (field.as_str(), &text[..text.len().min(79)]);
            let hangup = written(HANGUP, "", text, "");
            let found = accepted(&hangup);
            prop_assert!(found.iter().map(|event| (event.event(), event.get("Channel"))).eq([("Hangup", "real")]));
            prop_assert!(!is_withheld(&hangup));
            for (head, prefix, tail, read) in [
                (MESSAGE, "", "UserEvent: real|From: real|", "From"),
                (PARKED, "Parkee", "Parkinglot: real|ParkingSpace: real|", "ParkingSpace"),
            ] {
                let found = accepted(&written(head, prefix, text, tail));
                prop_assert!(found.iter().all(|event| event.get(read) == "real"), "{found:?}");
                prop_assert!(text.1 != "1" || found.len() == 1);
            }
        }
    }
}
