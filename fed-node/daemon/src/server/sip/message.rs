//! Reads a SIP request: leniently enough to answer what can be answered, strictly enough that nothing copied into an answer can do harm.
//!
//! `fed_ari::sip` splits the message and `sip-header` parses Via and URIs. Limits and validation are decided here.

use std::net::{IpAddr, SocketAddr};

use fed_ari::router::OwnDial;
use fed_ari::sip::{Message, head_end};
use sip_header::sip_uri::{SipUri, Uri, decode_user};
use sip_header::{SipHeaderAddr, SipVia, split_comma_entries};

/// Longest message taken or sent, in bytes.
pub(super) const MAX_MESSAGE: usize = 65_507;
/// Most Via entries that an answer carries back; no path is that long.
const MAX_VIAS: usize = 70;
const SIP_PORT: u16 = 5060;

/// The methods that mean something to a redirect server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Method {
    Invite,
    Ack,
    Cancel,
    Options,
    Other,
}

/// Why a request that can be answered cannot be served.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Flaw {
    /// 400, with the reason.
    Malformed(&'static str),
    /// 416: no `sip` or `tel`.
    UriScheme,
    /// 505
    Version,
}

/// A request that can be answered: everything its answer repeats is there and harmless.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Request {
    pub(super) method: Method,
    /// What is asked for: the user part of the Request-URI, percent-decoded; `None` when it names only a host.
    pub(super) asked: Option<String>,
    pub(super) flaw: Option<Flaw>,
    pub(super) top_via: TopVia,
    /// The Via entries below the topmost, as they came.
    pub(super) lower_vias: Vec<String>,
    pub(super) from: String,
    pub(super) to: String,
    pub(super) to_has_tag: bool,
    pub(super) call_id: String,
    pub(super) cseq: String,
    /// Hops left, where the request says so.
    pub(super) max_forwards: Option<u32>,
    /// Present if the sender expects a dial string instead of a SIP address.
    pub(super) own_dial: Option<OwnDial>,
}

/// The topmost Via: who sent the request, and where the answer goes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct TopVia {
    /// `SIP/2.0/UDP host:port;params`, without `received` and `rport`.
    text: String,
    host: String,
    /// The port in it, or 5060.
    pub(super) port: u16,
    wants_rport: bool,
}

impl Request {
    /// Reads one message. The error says why it deserves no answer: it is no request, or too little of it can be read.
    pub(super) fn parse(bytes: &[u8]) -> Result<Self, &'static str> {
        if bytes.len() > MAX_MESSAGE {
            return Err("message too large");
        }
        let body = head_end(bytes).map(|end| &bytes[end..]);
        let message = Message::parse(bytes).ok_or("empty message")?;
        let line = RequestLine::parse(message.start_line())?;

        let mut vias: Vec<&str> = message
            .all("Via")
            .flat_map(split_comma_entries)
            .map(str::trim)
            .collect();
        if vias.is_empty() || vias.len() > MAX_VIAS {
            return Err("no Via, or too many");
        }
        let lower_vias = vias.split_off(1).into_iter().map(str::to_owned).collect::<Vec<_>>();
        let (from, to) = (required(&message, "From")?, required(&message, "To")?);
        let (call_id, cseq) = (required(&message, "Call-ID")?, required(&message, "CSeq")?);
        if lower_vias
            .iter()
            .map(String::as_str)
            .chain([from, to, call_id, cseq])
            .any(is_harmful)
        {
            return Err("control characters");
        }
        let max_forwards = message.all("Max-Forwards").next();
        let to_address = to.parse::<SipHeaderAddr>();
        let asked = line.asked();
        let flaw = line.flaw.or(asked.as_ref().err().copied()).or_else(|| {
            header_flaw(&message, line.method, cseq, body)
                .or(to_address.is_err().then_some("invalid To header"))
                .or(max_forwards
                    .is_some_and(|text| number(text).is_none())
                    .then_some("invalid Max-Forwards"))
                .map(Flaw::Malformed)
        });
        Ok(Self {
            method: line.method(),
            asked: asked.unwrap_or_default(),
            flaw,
            top_via: TopVia::parse(vias[0])?,
            lower_vias,
            to_has_tag: to_address.is_ok_and(|address| address.tag().is_some()),
            from: from.to_owned(),
            to: to.to_owned(),
            call_id: call_id.to_owned(),
            cseq: cseq.to_owned(),
            max_forwards: max_forwards.and_then(number),
            own_dial: OwnDial::from_headers(message.headers()).map(|dial| dial.with_offer(body.unwrap_or_default())),
        })
    }
}

struct RequestLine<'a> {
    method: &'a str,
    uri: &'a str,
    flaw: Option<Flaw>,
}

impl<'a> RequestLine<'a> {
    fn parse(line: &'a str) -> Result<Self, &'static str> {
        let (method, rest) = line.split_once(' ').ok_or("no request line")?;
        let (uri, version) = rest.rsplit_once(' ').ok_or("no request line")?;
        let token = |c: char| c.is_ascii_alphanumeric() || "-.!%*_+`'~".contains(c);
        if method.is_empty() || method.len() > 32 || !method.chars().all(token) {
            return Err("no method");
        }
        let number = version.strip_prefix("SIP/").ok_or("not SIP, or a response")?;
        let spaced = uri
            .contains(char::is_whitespace)
            .then_some(Flaw::Malformed("spaces in the Request-URI"));
        Ok(Self {
            method,
            uri,
            flaw: if number == "2.0" { spaced } else { Some(Flaw::Version) },
        })
    }

    fn method(&self) -> Method {
        match self.method {
            "INVITE" => Method::Invite,
            "ACK" => Method::Ack,
            "CANCEL" => Method::Cancel,
            "OPTIONS" => Method::Options,
            _ => Method::Other,
        }
    }

    fn asked(&self) -> Result<Option<String>, Flaw> {
        let scheme = self.uri.split(':').next().unwrap_or_default().to_ascii_lowercase();
        let malformed = Flaw::Malformed("the Request-URI cannot be read");
        match scheme.as_str() {
            // What a `sips` asks for is TLS to the end (RFC 3261 section 26.2.2), which no target has: never send it on without.
            "sip" => {
                let uri: SipUri = self.uri.parse().map_err(|_| malformed)?;
                uri.user()
                    .map(|user| String::from_utf8(decode_user(user).into_owned()).map_err(|_| malformed))
                    .transpose()
            }
            "tel" => match self.uri.parse() {
                Ok(Uri::Tel(tel)) => Ok(Some(tel.number().chars().filter(|c| !"-.()".contains(*c)).collect())),
                _ => Err(malformed),
            },
            _ => Err(Flaw::UriScheme),
        }
    }
}

fn required<'a>(message: &'a Message, name: &str) -> Result<&'a str, &'static str> {
    Some(message.get(name))
        .filter(|value| !value.is_empty())
        .ok_or("a required header is missing")
}

fn header_flaw(message: &Message, method: &str, cseq: &str, body: Option<&[u8]>) -> Option<&'static str> {
    let Some(body) = body else {
        return Some("unterminated headers");
    };
    let twice = |name| message.all(name).nth(1).is_some();
    if twice("From") || twice("To") || twice("Call-ID") || twice("CSeq") {
        return Some("duplicate header");
    }
    let mut words = cseq.split_ascii_whitespace();
    if words
        .next()
        .and_then(number)
        .is_none_or(|n| n > i32::MAX.unsigned_abs())
        || words.next() != Some(method)
        || words.next().is_some()
    {
        return Some("CSeq does not match the request");
    }
    match message.all("Content-Length").map(number).collect::<Vec<_>>().as_slice() {
        [] => None,
        [Some(length)] if usize::try_from(*length).is_ok_and(|length| length <= body.len()) => None,
        [Some(_)] => Some("the body is shorter than Content-Length says"),
        _ => Some("invalid Content-Length"),
    }
}

impl TopVia {
    fn parse(value: &str) -> Result<Self, &'static str> {
        if is_harmful(value) {
            return Err("control characters");
        }
        let parsed = SipVia::parse(value).map_err(|_| "the topmost Via cannot be read")?;
        let [entry] = parsed.entries() else {
            return Err("the topmost Via cannot be read");
        };
        let plain =
            |text: &str| !text.is_empty() && text.bytes().all(|b| b.is_ascii_alphanumeric() || b"-._:%".contains(&b));
        if entry.protocol() != "SIP" || entry.version() != "2.0" || !plain(entry.transport()) || !plain(entry.host()) {
            return Err("the topmost Via cannot be read");
        }
        let host = if entry.host().contains(':') {
            format!("[{}]", entry.host())
        } else {
            entry.host().to_owned()
        };
        let mut text = format!("SIP/2.0/{} {host}", entry.transport());
        if let Some(port) = entry.port() {
            text.push_str(&format!(":{port}"));
        }
        for (name, value) in entry
            .params()
            .iter()
            .filter(|(name, _)| name != "received" && name != "rport")
        {
            text.push(';');
            text.push_str(name);
            if let Some(value) = value {
                text.push('=');
                text.push_str(value);
            }
        }
        Ok(Self {
            text,
            host: entry.host().to_owned(),
            port: entry.port().filter(|port| *port != 0).unwrap_or(SIP_PORT),
            wants_rport: entry.rport().is_some(),
        })
    }

    /// What is the same in every repetition of one request.
    pub(super) fn identity(&self) -> &str {
        &self.text
    }

    /// The entry as the answer repeats it: with the address the request really came from (RFC 3261 18.2.1, RFC 3581).
    pub(super) fn answered(&self, source: SocketAddr) -> String {
        let ip = source.ip().to_canonical();
        let mut text = self.text.clone();
        if self.wants_rport || self.host.parse::<IpAddr>().map(|host| host.to_canonical()) != Ok(ip) {
            text.push_str(&format!(";received={ip}"));
        }
        if self.wants_rport {
            text.push_str(&format!(";rport={}", source.port()));
        }
        text
    }

    /// Where an answer goes that is sent as a datagram. Always the address the request came from (a `maddr` is not followed: it
    /// would let anybody aim our answers at others).
    pub(super) fn datagram_destination(&self, source: SocketAddr) -> SocketAddr {
        let mut destination = source;
        if !self.wants_rport {
            destination.set_port(self.port);
        }
        destination
    }
}

fn number(text: &str) -> Option<u32> {
    (!text.is_empty() && text.bytes().all(|b| b.is_ascii_digit()))
        .then(|| text.parse().ok())
        .flatten()
}

/// A line break or the like inside a value would let it forge headers of the answer.
fn is_harmful(value: &str) -> bool {
    value.chars().any(|c| c.is_control() && c != '\t')
}
