//! What Asterisk tells over the event socket, as far as the federation uses it.

use std::borrow::Cow;
use std::time::SystemTime;

use serde::Deserialize;

use super::{Channel, harmless};

/// The name of the user event that measures the delay of events. It is read as [`AriEvent::Other`] of this type.
pub(crate) const PROBE_EVENT: &str = "fed-probe";

/// One event. Every event is a hint to look again: they come at most once and are never replayed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AriEvent {
    /// A registration appeared, changed its reachability or went away.
    ContactStatusChange {
        /// Endpoint id.
        endpoint: String,
        /// Aor id.
        aor: String,
        /// The contact's URI, a `&` in it as `%26`.
        uri: String,
        /// What it became.
        status: ContactStatus,
        /// When, by the clock of Asterisk's host.
        told: Option<SystemTime>,
    },
    /// A peer became reachable or unreachable.
    PeerStatusChange {
        /// `PJSIP`, `IAX2`, `SIP`.
        technology: String,
        /// Endpoint id.
        endpoint: String,
        /// `Reachable`, `Unreachable`, `Registered`, ...
        status: String,
    },
    /// The state of a device changed.
    DeviceStateChanged {
        /// Such as `PJSIP/alice`.
        device: String,
        /// Such as `NOT_INUSE`.
        state: String,
    },
    /// A channel entered the application.
    StasisStart {
        /// The channel.
        channel: Channel,
        /// Arguments of `Stasis()` after the application's name.
        args: Vec<String>,
    },
    /// A channel left the application, or hung up in it.
    StasisEnd {
        /// The channel.
        channel: Channel,
    },
    /// Another socket took this application over; this one gets nothing any more.
    ApplicationReplaced {
        /// Application.
        application: String,
    },
    /// A channel ended.
    ChannelDestroyed {
        /// The channel.
        channel: Channel,
        /// Q.850 cause.
        cause: u16,
    },
    /// Anything else.
    Other {
        /// Its type as Asterisk names it.
        type_: String,
    },
}

/// State of a contact as ContactStatusChange tells it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ContactStatus {
    /// Added, not asked yet.
    Created,
    /// Registered; Asterisk does not ask whether it is there.
    NonQualified,
    /// Answers OPTIONS.
    Reachable,
    /// Does not answer OPTIONS; the registration stands.
    Unreachable,
    /// Gone: unregistered, expired or deleted.
    Removed,
    /// A word this code does not know: look again.
    Unknown,
}

impl ContactStatus {
    fn parse(word: &str) -> Self {
        match word {
            "Created" => Self::Created,
            "NonQualified" => Self::NonQualified,
            "Reachable" | "Updated" => Self::Reachable,
            "Unreachable" => Self::Unreachable,
            "Removed" => Self::Removed,
            _ => Self::Unknown,
        }
    }
}

impl AriEvent {
    /// Reads one message of the socket. Never fails on an unknown event or field, nor on a known event without the fields it needs: these
    /// become [`AriEvent::Other`]. `None` where it is no event at all.
    pub fn parse(text: &str) -> Option<Self> {
        // Nearly all are of this type, thousands a second at times: they are read once.
        if let Some(event) = read(text).and_then(contact_status) {
            return Some(event);
        }
        let Kind { type_ } = serde_json::from_str(text).ok()?;
        Some(Self::known(&type_, text).unwrap_or_else(|| Self::Other {
            type_: type_.into_owned(),
        }))
    }

    fn known(type_: &str, text: &str) -> Option<Self> {
        Some(match type_ {
            "PeerStatusChange" => {
                let wire::Peer { endpoint, peer } = read(text)?;
                Self::PeerStatusChange {
                    technology: endpoint.technology,
                    endpoint: endpoint.resource,
                    status: peer.peer_status,
                }
            }
            "DeviceStateChanged" => {
                let wire::Device { device_state } = read(text)?;
                Self::DeviceStateChanged {
                    device: device_state.name,
                    state: device_state.state,
                }
            }
            "StasisStart" => Self::StasisStart {
                channel: channel(text)?,
                args: read::<wire::Args>(text).unwrap_or_default().args,
            },
            "StasisEnd" => Self::StasisEnd {
                channel: channel(text)?,
            },
            "ApplicationReplaced" => Self::ApplicationReplaced {
                application: read::<wire::Replaced>(text).unwrap_or_default().application,
            },
            "ChannelDestroyed" => Self::ChannelDestroyed {
                channel: channel(text)?,
                cause: read::<wire::Ended>(text).unwrap_or_default().cause,
            },
            "ChannelUserevent" if read::<wire::User>(text)?.eventname == PROBE_EVENT => Self::Other {
                type_: PROBE_EVENT.to_owned(),
            },
            _ => return None,
        })
    }
}

fn contact_status(event: wire::Contact<'_>) -> Option<AriEvent> {
    let info = event.contact_info;
    (event.type_ == "ContactStatusChange").then(|| AriEvent::ContactStatusChange {
        endpoint: event.endpoint.unwrap_or_default().resource,
        aor: info.aor,
        uri: harmless(&info.uri),
        status: ContactStatus::parse(&info.contact_status),
        told: time(&event.timestamp),
    })
}

/// The PJSIP endpoint that an event is about.
pub(super) fn endpoint_of(text: &str) -> Option<String> {
    let wire::OfEndpoint { endpoint } = read(text)?;
    (endpoint.technology == "PJSIP").then_some(endpoint.resource)
}

/// What every event has.
#[derive(Deserialize)]
struct Kind<'a> {
    #[serde(borrow, rename = "type")]
    type_: Cow<'a, str>,
}

/// What is read of each kind of event.
mod wire {
    use std::borrow::Cow;

    use serde::Deserialize;

    use crate::client::Channel;

    #[derive(Deserialize)]
    pub(super) struct Contact<'a> {
        #[serde(borrow, rename = "type")]
        pub type_: Cow<'a, str>,
        pub endpoint: Option<Endpoint>,
        pub contact_info: ContactInfo<'a>,
        #[serde(borrow, default)]
        pub timestamp: Cow<'a, str>,
    }

    #[derive(Deserialize)]
    pub(super) struct ContactInfo<'a> {
        pub aor: String,
        #[serde(borrow)]
        pub uri: Cow<'a, str>,
        #[serde(borrow)]
        pub contact_status: Cow<'a, str>,
    }

    #[derive(Deserialize, Default)]
    #[serde(default)]
    pub(super) struct Endpoint {
        pub technology: String,
        pub resource: String,
    }

    #[derive(Deserialize)]
    pub(super) struct User {
        pub eventname: String,
    }

    #[derive(Deserialize)]
    pub(super) struct Peer {
        pub endpoint: Endpoint,
        pub peer: PeerStatus,
    }

    #[derive(Deserialize)]
    pub(super) struct PeerStatus {
        pub peer_status: String,
    }

    #[derive(Deserialize)]
    pub(super) struct Device {
        pub device_state: DeviceState,
    }

    #[derive(Deserialize)]
    pub(super) struct DeviceState {
        pub name: String,
        pub state: String,
    }

    #[derive(Deserialize)]
    pub(super) struct OfEndpoint {
        pub endpoint: Endpoint,
    }

    #[derive(Deserialize)]
    pub(super) struct OfChannel {
        pub channel: Channel,
    }

    #[derive(Deserialize, Default)]
    pub(super) struct Args {
        pub args: Vec<String>,
    }

    #[derive(Deserialize, Default)]
    pub(super) struct Replaced {
        pub application: String,
    }

    #[derive(Deserialize, Default)]
    pub(super) struct Ended {
        pub cause: u16,
    }
}

fn read<'a, T: Deserialize<'a>>(text: &'a str) -> Option<T> {
    serde_json::from_str(text).ok()
}

fn channel(text: &str) -> Option<Channel> {
    let channel = read::<wire::OfChannel>(text)?.channel;
    (!channel.id.is_empty()).then_some(channel)
}

/// `2026-01-01T00:00:00.000+0000`, which is no RFC 3339 for want of a colon.
fn time(text: &str) -> Option<SystemTime> {
    jiff::Timestamp::strptime("%Y-%m-%dT%H:%M:%S%.f%z", text)
        .ok()?
        .try_into()
        .ok()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_contact_event_of_asterisk_16_is_understood() {
        let event = AriEvent::parse(
            r#"{"application":"fed","contact_info":{"uri":"sip:alice@127.0.0.1:6001","roundtrip_usec":"0","aor":"alice","contact_status":"NonQualified"},
               "type":"ContactStatusChange","endpoint":{"channel_ids":[],"resource":"alice","technology":"PJSIP"},"timestamp":"2026-01-01T01:00:00.250+0100"}"#,
        );
        assert_eq!(
            event,
            Some(AriEvent::ContactStatusChange {
                endpoint: "alice".into(),
                aor: "alice".into(),
                uri: "sip:alice@127.0.0.1:6001".into(),
                status: ContactStatus::NonQualified,
                told: Some(SystemTime::UNIX_EPOCH + Duration::from_millis(1_767_225_600_250)),
            })
        );
    }

    #[test]
    fn a_contact_event_is_one_whatever_else_it_lacks() {
        let told = |more: &str| {
            let info = r#""contact_info":{"aor":"a\u0062","uri":"sip:a&b@h","contact_status":"Remo\u0076ed"}"#;
            AriEvent::parse(&format!(r#"{{"type":"ContactStatusChange",{info}{more}}}"#))
        };
        let expected = Some(AriEvent::ContactStatusChange {
            endpoint: String::new(),
            aor: "ab".into(),
            uri: "sip:a%26b@h".into(),
            status: ContactStatus::Removed,
            told: None,
        });
        for more in ["", r#","endpoint":null"#, r#","timestamp":"yesterday","endpoint":{}"#] {
            assert_eq!(told(more), expected, "{more}");
        }
    }

    #[test]
    fn unknown_events_and_fields_are_tolerated() {
        assert_eq!(
            AriEvent::parse(r#"{"type":"BrandNew","x":[1]}"#),
            Some(AriEvent::Other {
                type_: "BrandNew".into()
            })
        );
        let event = AriEvent::parse(
            r#"{"type":"StasisStart","args":["100"],"channel":{"id":"1.2","name":"PJSIP/a-1","future":{}}}"#,
        );
        assert!(matches!(event, Some(AriEvent::StasisStart { channel, args })
            if channel.id == "1.2" && args == ["100"]));
    }

    #[test]
    fn a_known_event_without_its_fields_becomes_other() {
        assert_eq!(
            AriEvent::parse(r#"{"type":"ContactStatusChange"}"#),
            Some(AriEvent::Other {
                type_: "ContactStatusChange".into()
            })
        );
    }

    #[test]
    fn what_is_no_event_is_dropped() {
        for text in ["", "[]", "{}", "not json", r#"{"message":"x"}"#] {
            assert_eq!(AriEvent::parse(text), None, "{text}");
        }
    }
}
