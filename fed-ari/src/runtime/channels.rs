//! Turns the channels and parked calls of this node's Asterisk into presence entries.
//!
//! Device state events would not do: they echo what this node publishes, and hide a local call behind a remote one.

use std::time::{SystemTime, UNIX_EPOCH};

use fed_core::presence::{CallState, Entry, Key, Subject};

use super::{Fault, Services, presence};
use crate::{
    ami::{Action, Ami, Packet},
    classic::Drivers,
    names::PARKING_LOT,
};

const EVENTS: &[&str] = &[
    "Newchannel",
    "Newstate",
    "Hold",
    "Unhold",
    "Hangup",
    "ParkedCall",
    "UnParkedCall",
    "ParkedCallGiveUp",
    "ParkedCallTimeOut",
];

/// Lists what exists, then follows events until the connection ends.
pub(super) async fn track(services: &Services, ami: &Ami, drivers: Drivers) -> Result<(), Fault> {
    let apply = |event: &Packet| {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        if let Some((key, entry)) = entry_of(event, now.as_millis() as u64, drivers) {
            if let (Subject::Device(device), Some(_)) = (&key.0, entry) {
                if key.1.starts_with("PJSIP/") && services.ari.as_ref().is_some_and(|ari| ari.is_foreign(device)) {
                    return;
                }
                presence::follow_limit(services, device);
            }
            services.presence.set(key, entry);
        }
    };
    let mut events = ami.events(EVENTS);
    let channels = ami.list(Action::new("CoreShowChannels")).await?;
    // Without res_parking the action is refused, and nothing is parked.
    let parked = ami.list(Action::new("ParkedCalls")).await.unwrap_or_default();
    channels.iter().chain(&parked).for_each(apply);
    services.restart.listed.notify_one();
    while let Some(event) = events.recv().await {
        apply(&event);
    }
    Ok(())
}

/// The entry that an event sets or removes.
fn entry_of(event: &Packet, now_ms: u64, drivers: Drivers) -> Option<(Key, Option<Entry>)> {
    // In other events, such a header can only be a caller's text.
    if event.event().contains("ParkedCall") && event.get("Parkinglot") == PARKING_LOT {
        let slot = Subject::Slot(event.get("ParkingSpace").parse().ok()?);
        let entry = (event.event() == "ParkedCall").then_some(Entry::Parked);
        return Some(((slot, String::new()), entry));
    }
    let channel = event.get("Channel");
    let key = (Subject::Device(drivers.device_of_channel(channel)?), channel.to_owned());
    let state = match (event.event(), event.get("ChannelStateDesc")) {
        ("Hangup", _) => None,
        ("Hold", "Up") => Some(CallState::Held),
        (_, "Up") => Some(CallState::Up),
        (_, "Ring") => Some(CallState::Calling),
        (_, "Ringing") => Some(CallState::Ringing),
        // A leg that is still `Down` may only be asking the redirect server.
        _ => None,
    };
    Some((key, state.map(|state| Entry::Call(state, now_ms))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_channels_of_devices_that_ring_or_talk_are_calls() {
        for (event, channel, state, expected) in [
            ("Newchannel", "PJSIP/ann-01", "Ring", Some(CallState::Calling)),
            ("Newchannel", "PJSIP/ann-01", "Down", None),
            ("Hold", "PJSIP/ann-01", "Up", Some(CallState::Held)),
            ("Unhold", "PJSIP/ann-01", "Up", Some(CallState::Up)),
            ("Hangup", "PJSIP/ann-01", "Up", None),
            ("Newstate", "PJSIP/fed-node-2-01", "Up", None),
            ("Newstate", "Local/ann@fed-users-01;1", "Up", None),
        ] {
            let headers = [("Event", event), ("Channel", channel), ("ChannelStateDesc", state)];
            let packet = Packet(headers.map(|(name, value)| (name.to_owned(), value.to_owned())).into());
            let entry = entry_of(&packet, 7, Drivers::default()).and_then(|(_, entry)| entry);
            assert_eq!(entry, expected.map(|state| Entry::Call(state, 7)), "{packet:?}");
        }
    }
}
