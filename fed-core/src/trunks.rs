//! Decisions for calls to and from providers: routes, the order of trunks, and the nodes at which trunks run.

mod check;
mod hours;
mod inbound;
mod index;
mod outbound;
mod placement;

pub use check::objection;
pub use hours::LocalTime;
pub(crate) use hours::{Holiday, Hours};
pub use inbound::{Destination, Inbound};
pub(crate) use index::Index;
pub use index::outbound_regex;
pub use outbound::{Attempt, Outbound, authorize, emergency_routes};
pub use placement::Servers;

/// The dialplan context that dials by the outbound routes, without checking the caller.
pub(crate) const CONTEXT: &str = "fed-outbound";

/// The key of the inbound route whose DID the user with this id or number presents. Frozen.
pub(crate) fn caller_id_key(name: &str) -> String {
    format!("caller ID of {name}|")
}

/// How many final `X`s of a number stand for digits. A name such as `FAX` has none.
fn placeholders(template: &str) -> usize {
    let head = template.trim_end_matches('X');
    if head.contains(char::is_alphabetic) {
        0
    } else {
        template.len() - head.len()
    }
}

/// Replaces the placeholders by the last digits of `number`; `None` if it has too few.
fn fill(template: &str, number: &str) -> Option<String> {
    let count = placeholders(template);
    let digits = number.get(number.len().checked_sub(count)?..)?;
    let head = &template[..template.len() - count];
    digits
        .bytes()
        .all(|c| c.is_ascii_digit())
        .then(|| format!("{head}{digits}"))
}
