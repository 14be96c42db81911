//! The name of a recording's file, which is all that is stored about it.

use std::fmt;

use fed_core::ids::NodeId;

/// A recording of a call.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Recording {
    /// When it began, in milliseconds since 1970. Unique at a node.
    pub started_ms: u64,
    /// The node that has its audio.
    pub node: NodeId,
    /// The node that made it. It has handed the audio over if it has left.
    pub(super) origin: NodeId,
    /// The id of the call.
    pub call_id: String,
    /// The id of the policy.
    pub policy: String,
    /// The policy's retention at that time.
    pub days: u64,
    /// `user`, `queue` or `trunk`.
    pub kind: String,
    /// The id of that user, queue or trunk.
    pub subject: String,
    /// The number of the party whose channel was recorded first.
    pub number: String,
    /// The number of the other party.
    pub other_number: String,
}

/// The start of `text`, with only the characters that are safe in a file name and in an argument of `MixMonitor`.
pub(super) fn plain(text: &str, most: usize) -> String {
    text.chars()
        .filter(|c| c.is_ascii_alphanumeric() || "+._-".contains(*c))
        .take(most)
        .collect()
}

impl Recording {
    /// Identifies it in the federation. Older recordings sort first.
    #[must_use]
    pub fn id(&self) -> String {
        format!("{:013}-{}", self.started_ms, self.origin)
    }

    pub(super) fn node_of(id: &str) -> Option<NodeId> {
        Some(NodeId(id.split_once('-')?.1.parse().ok()?))
    }

    pub(super) fn parse(name: &str) -> Option<Self> {
        let parts: Vec<String> = name.split('~').map(|part| plain(part, usize::MAX)).collect();
        let [id, call_id, policy, days, kind, subject, number, other_number] = <[String; 8]>::try_from(parts).ok()?;
        let recording = Self {
            started_ms: id.split_once('-')?.0.parse().ok()?,
            node: Self::node_of(&id)?,
            origin: Self::node_of(&id)?,
            days: days.parse().ok()?,
            call_id,
            policy,
            kind,
            subject,
            number,
            other_number,
        };
        (recording.to_string() == name).then_some(recording)
    }
}

/// Frozen: it is the name of the stored file.
impl fmt::Display for Recording {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            call_id,
            policy,
            days,
            kind,
            subject,
            number,
            other_number,
            ..
        } = self;
        write!(
            f,
            "{}~{call_id}~{policy}~{days}~{kind}~{subject}~{number}~{other_number}",
            self.id()
        )
    }
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, test_runner::RngSeed};

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(48), failure_persistence: None, ..Default::default() })]

        #[test]
        fn a_callers_text_neither_leaves_its_field_nor_the_folder(text in "(?s)[~/,.]{0,3}.{0,12}") {
            let name = |number: &str| format!("1798450000123-2~1-1798450000.7~all~30~user~ann~1001~{number}");
            let parsed = Recording::parse(&name(&plain(&text, 20))).expect("valid");
            prop_assert_eq!((parsed.id(), parsed.other_number), ("1798450000123-2".to_owned(), plain(&text, 20)));
            prop_assert_eq!(Recording::parse(&name(&text)).is_some(), plain(&text, 20) == text);
        }
    }

    mod fuzz {
        #[test]
        fn a_damaged_name_stays_in_its_folder() {
            let corpus = [b"1798450000123-2~1-1798450000.7~all~30~user~ann~1001~+4930123".to_vec()];
            crate::fuzzing::fuzz(
                "call recording name",
                &corpus,
                &["~", "-", "../", "18446744073709551615"],
                |bytes| {
                    let text = String::from_utf8_lossy(bytes);
                    let is_read = super::Recording::parse(&text).is_some();
                    assert!(!is_read || !text.contains(['/', '\0', ',']) && !text.starts_with('.'));
                    is_read
                },
            );
        }
    }
}
