//! Tests of the model: scripted situations, traces of real Asterisks, and random events.

use crate::ami::{Packet, tests::packets};

/// An event as Asterisk writes it. `more` holds further lines, each followed by `|`.
pub(crate) fn packet(event: &str, channel: &str, state: &str, more: &str) -> Packet {
    let text = format!(
        "Event: {event}|Privilege: call,all|{more}Channel: {channel}|ChannelState: 0|ChannelStateDesc: {state}|\
         CallerIDNum: 100|CallerIDName: A|ConnectedLineNum: |ConnectedLineName: |Language: en|AccountCode: |\
         Context: c|Exten: 200|Priority: 1|Uniqueid: {channel}|Linkedid: {channel}||"
    );
    packets(text.replace('|', "\r\n").as_bytes()).remove(0)
}
