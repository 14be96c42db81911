//! The syntax of option values. Asterisk rejects a whole endpoint for some wrong values, and silently truncates or
//! ignores others, so they are checked before they reach it.

use std::net::{IpAddr, Ipv4Addr};

use crate::kinds::field::{printable, suggestion};
use crate::records::CODECS;

pub(super) const VARIABLE_SEPARATOR: char = ';';
/// Longest list, in bytes.
const MAX_LIST: usize = 1000;
/// The dialplan functions that `set_var` may write. Others reach beyond the channel, such as `FILE` and `GLOBAL`.
const FUNCTIONS: [&str; 8] = [
    "AGC",
    "CDR",
    "CHANNEL",
    "DENOISE",
    "GROUP",
    "JITTERBUFFER",
    "TIMEOUT",
    "VOLUME",
];
const DSCP: &str = "ef cs0 cs1 cs2 cs3 cs4 cs5 cs6 cs7 af11 af12 af13 af21 af22 af23 af31 af32 af33 af41 af42 af43";

#[derive(Debug, Clone, Copy)]
pub(super) enum Syntax {
    /// One of these space-separated keywords.
    OneOf(&'static str),
    /// An integer in this inclusive range.
    Integer(u32, u32),
    /// Seconds, with an optional fraction.
    Seconds,
    /// An identifier of at most this many bytes, or nothing.
    Name(usize),
    /// A dialplan context.
    Context,
    /// Printable text of at most this many bytes.
    Text(usize),
    /// A comma-separated list.
    List(&'static Syntax),
    Codec,
    Address,
    Network,
    /// A numeric call group, or a range of them.
    Group,
    /// An IP type of service.
    Tos,
    SipUri,
    /// `NAME=value;OTHER=value`.
    Variables,
}

impl Syntax {
    /// The error says what would be valid.
    pub(super) fn check(self, value: &str) -> Result<(), String> {
        let require = |valid: bool, rule: &str| valid.then_some(()).ok_or_else(|| format!("use {rule}"));
        match self {
            Self::OneOf(words) => require(
                words.split(' ').any(|word| word == value),
                &format!("one of {}", words.replace(' ', ", ")),
            ),
            Self::Integer(min, max) => require(
                integer(value).is_some_and(|n| (min..=max).contains(&n)),
                &format!("a whole number from {min} to {max}"),
            ),
            Self::Seconds => require(is_seconds(value), "seconds, such as 3 or 0.5"),
            Self::Name(max) => require(
                value.len() <= max && is_name(value),
                &format!("up to {max} of A-Z a-z 0-9 . _ - + * # @"),
            ),
            Self::Context => {
                Self::Name(79).check(value)?;
                let internal = value.to_ascii_lowercase().starts_with("fed-") && value != "fed-users";
                require(
                    !value.is_empty() && !internal,
                    "fed-users or a context of your own; other fed- contexts are internal",
                )
            }
            Self::Text(max) => require(
                value.len() <= max && is_text(value),
                &format!("up to {max} printable ASCII characters without $ \" \\ < > and outer spaces"),
            ),
            Self::List(item) => {
                require(value.len() <= MAX_LIST, &format!("at most {MAX_LIST} bytes"))?;
                value.split(',').try_for_each(|part| item.check(part))
            }
            Self::Codec if value == "all" || CODECS.contains(&value) => Ok(()),
            Self::Codec => Err(format!(
                "use codecs such as g722,ulaw: Asterisk has no codec \"{}\"{}",
                printable(value),
                suggestion(value, CODECS.iter().copied())
            )),
            Self::Address => require(value.parse::<IpAddr>().is_ok(), "an IP address"),
            Self::Network => require(
                is_network(value),
                "addresses or networks, such as 192.0.2.0/24,2001:db8::/32",
            ),
            Self::Group => require(is_group(value), "groups from 0 to 63, such as 1,3-5"),
            Self::Tos => require(
                DSCP.split(' ').any(|name| name == value) || integer(value).is_some_and(|n| n <= 255),
                "a DSCP name such as ef or af41, or 0 to 255",
            ),
            Self::SipUri => {
                Self::Text(255).check(value)?;
                let host = value.strip_prefix("sip:").or(value.strip_prefix("sips:"));
                require(
                    host.is_some_and(|host| !host.is_empty() && !host.contains([' ', ','])),
                    "a SIP URI, such as sip:proxy.example.org;lr",
                )
            }
            Self::Variables => {
                Self::Text(MAX_LIST).check(value)?;
                let rule = format!(
                    "A=1;B=2 with variables that do not begin with FED_, or the functions {}",
                    FUNCTIONS.join(", ")
                );
                let assigns = |part: &str| part.split_once('=').is_some_and(|(name, _)| is_variable(name));
                require(value.split(VARIABLE_SEPARATOR).all(assigns), &rule)
            }
        }
    }
}

/// Without a sign or leading zeros: Asterisk would read `010` as octal.
fn integer(text: &str) -> Option<u32> {
    text.parse().ok().filter(|n: &u32| n.to_string() == text)
}

fn is_seconds(text: &str) -> bool {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, "0"));
    integer(whole).is_some_and(|n| n <= 86_400)
        && (1..=6).contains(&fraction.len())
        && fraction.bytes().all(|c| c.is_ascii_digit())
}

fn is_name(text: &str) -> bool {
    text.bytes()
        .all(|c| c.is_ascii_alphanumeric() || b"._-+*#@".contains(&c))
}

fn is_text(text: &str) -> bool {
    text.trim() == text
        && text
            .bytes()
            .all(|c| (b' '..=b'~').contains(&c) && !b"$\"\\<>".contains(&c))
}

/// A leading `!` inverts the entry, as in Asterisk's ACLs.
fn is_network(text: &str) -> bool {
    let text = text.strip_prefix('!').unwrap_or(text);
    let (address, mask) = text.split_once('/').unwrap_or((text, "0"));
    match address.parse() {
        Ok(IpAddr::V4(_)) => integer(mask).is_some_and(|bits| bits <= 32) || mask.parse::<Ipv4Addr>().is_ok(),
        Ok(IpAddr::V6(_)) => integer(mask).is_some_and(|bits| bits <= 128),
        Err(_) => false,
    }
}

fn is_group(text: &str) -> bool {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    integer(first)
        .zip(integer(last))
        .is_some_and(|(first, last)| first <= last && last <= 63)
}

fn is_variable(name: &str) -> bool {
    match name.strip_suffix(')').and_then(|call| call.split_once('(')) {
        Some((function, argument)) => FUNCTIONS.contains(&function) && is_name(argument),
        None => {
            let name = name.trim_start_matches('_').to_ascii_uppercase();
            !name.is_empty() && is_name(&name) && !name.starts_with("FED_")
        }
    }
}
