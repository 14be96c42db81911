//! Providers and trunks, the nodes at which trunks run, and the number patterns of both kinds of route.

mod check;
mod index;
mod placement;
mod provider;
mod record;
pub(crate) mod rewrite;

use super::{AtEdges, Declaration};
use crate::kinds::Schema;
pub use check::objection;
pub(crate) use index::{Index, Shape};
pub use index::{outbound_patterns, outbound_regex};
pub use placement::Servers;
pub use provider::Provider;
pub use record::Trunk;

pub(super) const FEATURE: Declaration = Declaration::new(&[
    || Schema::new::<Provider>(AtEdges::All),
    || Schema::new::<Trunk>(AtEdges::All),
]);

/// The key of the inbound route whose DID the user with this id or number presents. Frozen.
pub(crate) fn caller_id_key(name: &str) -> String {
    format!("caller ID of {name}|")
}

/// How many final `X`s of a number stand for digits. A name such as `FAX` has none.
pub(crate) fn placeholders(template: &str) -> usize {
    let head = template.trim_end_matches('X');
    if head.contains(char::is_alphabetic) {
        0
    } else {
        template.len() - head.len()
    }
}

/// Replaces the placeholders by the last digits of `number`; `None` if it has too few.
pub(crate) fn fill(template: &str, number: &str) -> Option<String> {
    let count = placeholders(template);
    let digits = number.get(number.len().checked_sub(count)?..)?;
    let head = &template[..template.len() - count];
    digits
        .bytes()
        .all(|c| c.is_ascii_digit())
        .then(|| format!("{head}{digits}"))
}
