//! Tickets move an administrator's own `Dial(PJSIP/alice)` onto the trunk when the device is registered elsewhere.
//!
//! Asterisk sends that INVITE to the redirect server, which answers with the dial string
//! `Local/alice~TICKET@fed-trunk`. The call is then routed like one from another node. A ticket stands for a
//! single-use capability, which would not fit into the 79 bytes that Asterisk allows for a forwarding target.

use std::hash::{BuildHasher, RandomState};

use fed_core::{
    capability::{self, Claims, Path},
    ids::DeviceId,
};
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use super::{Ask, Context, Question, Result, Router, Variables, offer, router::unix_s};
use crate::render::{FORWARDING_CONTACT, TRUNK_CONTEXT, allowed_codecs};

/// Seconds for which a ticket can start or reroute a call.
pub(super) const LIFETIME_S: u32 = 30;

/// Headers that are passed on to the phone, besides `X-*`. Asterisk adds none of them by itself.
const PASSED_ON: [&str; 8] = [
    "Alert-Info",
    "Answer-Mode",
    "Call-Info",
    "P-Auto-Answer",
    "Priority",
    "Priv-Answer-Mode",
    "Subject",
    "User-to-User",
];
const MOST_CUSTOM: usize = 8;

/// Bytes of encoded headers per call. They must fit into one AGI command and, with the INVITE, into one SIP packet.
const MAX_HEADER_BYTES: usize = 1_200;

/// What must be kept of the INVITE of an administrator's own `Dial`, because Asterisk drops it when it forwards.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnDial {
    /// `name=value`, with percent-encoded values.
    headers: Vec<String>,
    diverted: bool,
    /// `"Name" <number>`.
    caller: Option<String>,
    /// The audio codecs of the SDP offer.
    offer: Vec<&'static str>,
}

impl OwnDial {
    /// Reads the headers of an INVITE. `None` unless it comes from an endpoint that follows a dial string.
    pub fn from_headers(headers: &[(String, String)]) -> Option<Self> {
        let find = |wanted: &str| headers.iter().find(|(name, _)| name.eq_ignore_ascii_case(wanted));
        let (_, contact) = find("Contact")?;

        contact.contains(&format!(":{FORWARDING_CONTACT}@")).then(|| Self {
            headers: encoded(headers),
            diverted: find("Diversion").is_some(),
            caller: find("From").and_then(|(_, from)| caller_id(from)),
            offer: Vec::new(),
        })
    }

    /// Adds the body of the INVITE.
    #[must_use]
    pub fn with_offer(self, sdp: &[u8]) -> Self {
        let offer = offer::audio_codecs(&String::from_utf8_lossy(sdp));
        Self { offer, ..self }
    }

    fn variables(&self, has_caller: bool) -> Variables {
        let mut variables = vec![("_FED_LEG_HEADERS".to_owned(), leg_headers(&self.headers))];
        // An Originate loses its caller ID when it is forwarded.
        if let Some(caller) = self.caller.clone().filter(|_| !has_caller) {
            variables.push(("CALLERID(all)".to_owned(), caller));
            variables.push(("CALLERID(pres)".to_owned(), "allowed".to_owned()));
        }
        if !self.diverted {
            // Dial has marked the call as diverted, which phones, voicemail and providers would act on.
            variables.push(("REDIRECTING(from-num,i)".to_owned(), String::new()));
        }
        variables
    }
}

/// Those of the headers that are passed on, as `name=value`.
fn encoded(headers: &[(String, String)]) -> Vec<String> {
    let encode = |(name, value): &(String, String)| format!("{name}={}", utf8_percent_encode(value, NON_ALPHANUMERIC));
    headers
        .iter()
        .filter(|(name, value)| is_passed_on(name, value))
        .map(encode)
        .collect()
}

/// The value of `FED_LEG_HEADERS`, with as many as fit.
fn leg_headers(headers: &[String]) -> String {
    let mut kept: Vec<&str> = Vec::new();
    let mut free = MAX_HEADER_BYTES;
    for header in headers {
        if let Some(left) = free.checked_sub(header.len() + 1) {
            free = left;
            kept.push(header);
        } else {
            let name = header.split('=').next();
            tracing::warn!(
                name,
                "SIP header not passed on: the call's headers exceed {MAX_HEADER_BYTES} bytes"
            );
        }
    }
    kept.join("&")
}

/// The value of `FED_LEG_HEADERS` that passes on the headers of the INVITE with which a channel began.
pub(crate) async fn passed_on_headers(cx: &mut Context<'_>) -> Result<String> {
    let [custom] = cx.read(["PJSIP_HEADERS(X-)"]).await?;
    let custom = custom
        .split(',')
        .filter(|name| is_passed_on(name, name))
        .take(MOST_CUSTOM);
    let names = Vec::from_iter(PASSED_ON.into_iter().chain(custom));
    let reads = Vec::from_iter(names.iter().map(|name| format!("${{PJSIP_HEADER(read,{name})}}")));
    let values = cx.channel.evaluate(&reads).await?;
    Ok(leg_headers(&encoded(&Vec::from_iter(
        names.into_iter().map(str::to_owned).zip(values),
    ))))
}

/// The caller in a `From` header as Asterisk writes it, unless the call is anonymous.
fn caller_id(from: &str) -> Option<String> {
    let (name, uri) = from.rsplit_once("<sip:")?;
    let (number, host) = uri.split_once('@')?;
    let caller = format!("{name}<{}>", percent_decode_str(number).decode_utf8_lossy());
    (!host.starts_with("anonymous.invalid") && caller.len() <= MAX_HEADER_BYTES / 2).then_some(caller)
}

fn is_passed_on(name: &str, value: &str) -> bool {
    let name = name.to_ascii_lowercase();
    let custom = name.starts_with("x-") && name.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_".contains(&b));
    (custom || PASSED_ON.iter().any(|known| known.eq_ignore_ascii_case(&name)))
        && !value.is_empty()
        && !value.contains(char::is_control)
}

/// What a ticket stands for.
#[derive(Clone)]
pub(super) struct Ticket {
    capability: String,
    dial: OwnDial,
}

impl Router {
    /// Whether the caller's `Dial` has a leg to the device's contact here. `PJSIP_DIAL_CONTACTS` also lists the redirect
    /// server, whereas `Dial(PJSIP/alice)` asks it only if there is no such contact.
    #[doc(hidden)]
    pub fn rings_already(&self, device: &DeviceId) -> bool {
        let bindings = self.port.local().view().live_bindings_of(device).unwrap_or_default();
        !self.registering.holds(device) && bindings.iter().any(|binding| binding.value.node == self.port.here())
    }

    /// The dial string by which this node's Asterisk reaches `device`, once. `None` if the map has no capability key.
    pub fn forward(&self, device: &DeviceId, dial: &OwnDial) -> Option<String> {
        let snapshot = self.port.local();
        let key = snapshot.view().capability_key().ok()??;
        let mut dial = dial.clone();
        if let Ok(Some(allow)) = allowed_codecs(&snapshot.view(), device)
            && offer::differs(&dial.offer, &allow)
        {
            dial.headers
                .insert(0, format!("X-Fed-Offer={}", dial.offer.join("%2C")));
        }
        let claims = Claims {
            device: device.clone(),
            path: Path::default(),
            expires_unix_s: unix_s().saturating_add(LIFETIME_S),
            nonce: self.next_nonce(),
            hops: 0,
        };
        let capability = capability::mint(&key, self.port.here(), &claims);
        // Unguessable, because the capability contains a MAC and never leaves this process.
        let name = format!("{device}~{:016x}", RandomState::new().hash_one(&capability));
        let target = format!("Local/{name}@{TRUNK_CONTEXT}");
        self.tickets.insert(name, Ticket { capability, dial });
        Some(target)
    }

    /// The request with the capability in place of its ticket; `None` if it has no ticket.
    pub(super) fn redeem(&self, ask: &Ask) -> Option<Ask> {
        let ticket = self
            .tickets
            .get(&ask.dialled)
            .filter(|_| ask.question != Question::Route)?;
        Some(Ask {
            dialled: ticket.capability,
            ..ask.clone()
        })
    }

    /// The channel variables to set before the decision, when a call arrives with a ticket.
    pub(super) fn ticket_variables(&self, ask: &Ask) -> Variables {
        let ticket = self
            .tickets
            .get(&ask.dialled)
            .filter(|_| ask.question == Question::Trunk);
        ticket
            .map(|ticket| ticket.dial.variables(ask.number.is_some()))
            .unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONTACT: (&str, &str) = ("Contact", "<sip:fed-device@192.0.2.1>");

    fn variables(headers: &[(&str, &str)]) -> Option<Vec<String>> {
        let headers: Vec<_> = headers
            .iter()
            .map(|&(name, value)| (name.to_owned(), value.to_owned()))
            .collect();
        let variables = OwnDial::from_headers(&headers)?.variables(true);
        Some(
            variables
                .iter()
                .map(|(name, value)| format!("{name}={value}"))
                .collect(),
        )
    }

    #[test]
    fn other_sip_clients_get_no_dial_string() {
        assert_eq!(variables(&[("Contact", "<sip:asterisk@192.0.2.1>")]), None);
        assert_eq!(variables(&[]), None);
    }

    #[test]
    fn only_harmless_dialplan_headers_that_fit_are_kept() {
        let long = "x".repeat(MAX_HEADER_BYTES);
        let headers = [
            CONTACT,
            ("alert-info", "<a>&${B}"),
            ("Route", "<sip:x>"),
            ("X-Long", &long),
            ("X-a)=b", "1"),
            ("X-Split", "a\rVia: b"),
            ("X-Id", "7"),
        ];
        assert_eq!(
            variables(&headers).expect("an own Dial"),
            [
                "_FED_LEG_HEADERS=alert-info=%3Ca%3E%26%24%7BB%7D&X-Id=7",
                "REDIRECTING(from-num,i)="
            ]
        );
    }

    #[test]
    fn the_caller_is_kept_unless_anonymous() {
        assert_eq!(caller_id("A <sip:%231@h>;tag=1").as_deref(), Some("A <#1>"));
        assert_eq!(caller_id("<sip:anonymous@anonymous.invalid>"), None);
    }

    #[test]
    fn a_real_diversion_is_kept() {
        let set = variables(&[CONTACT, ("Diversion", "<sip:1001@h>")]);
        assert_eq!(set.expect("an own Dial"), ["_FED_LEG_HEADERS="]);
    }

    mod fuzz {
        #[test]
        fn damaged_headers_are_bounded_or_dropped() {
            let corpus = [b"\"A\" <sip:%231@host>;tag=1".to_vec()];
            crate::fuzzing::fuzz(
                "headers of a Dial",
                &corpus,
                &["<sip:", "@", "%", "\r\n", "${"],
                |bytes| {
                    let text = String::from_utf8_lossy(bytes);
                    let set =
                        super::variables(&[super::CONTACT, ("X-Id", &text), ("From", &text)]).expect("an own Dial");
                    assert!(set.iter().all(|variable| variable.len() < 2 * super::MAX_HEADER_BYTES));
                    super::caller_id(&text).is_some()
                },
            );
        }
    }
}
