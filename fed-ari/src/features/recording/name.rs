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
    /// The numbers of the other parties that transfers have brought into it or taken out of it.
    pub further_numbers: Vec<String>,
}

/// Between the numbers in the last field, which earlier releases read as one.
const AND: &str = "..";
/// A file name holds 255 bytes, with the number of a segment and an extension.
const LONGEST_NAME: usize = 240;

/// A number as a name holds it.
pub(super) fn number(text: &str) -> String {
    plain(&text.replace('.', ""), 20)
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

    /// The numbers of all its parties.
    pub fn numbers(&self) -> impl Iterator<Item = &String> {
        let all = [&self.number, &self.other_number]
            .into_iter()
            .chain(&self.further_numbers);
        all.filter(|number| !number.is_empty())
    }

    /// The same recording with the present id of its call and with new parties, as far as a name holds them.
    pub(super) fn continued<'a>(&self, call_id: &str, numbers: impl Iterator<Item = &'a String>) -> Self {
        let fits = |recording: &Self| recording.to_string().len() <= LONGEST_NAME;
        let call_id = plain(call_id, 70);
        let mut all = Some(Self {
            call_id,
            ..self.clone()
        })
        .filter(fits)
        .unwrap_or_else(|| self.clone());
        for mut new in numbers.map(|text| number(text)).filter(|new| !new.is_empty()) {
            let mut next = all.clone();
            // The recording of a consultation has become that of the call with the transferred party.
            if all.call_id != self.call_id && all.other_number == self.other_number {
                std::mem::swap(&mut next.other_number, &mut new);
            }
            next.further_numbers.extend(Some(new).filter(|new| !new.is_empty()));
            if fits(&next) && next.numbers().any(|number| all.numbers().all(|known| known != number)) {
                all = next;
            }
        }
        all
    }

    pub(super) fn node_of(id: &str) -> Option<NodeId> {
        Some(NodeId(id.split_once('-')?.1.parse().ok()?))
    }

    pub(super) fn parse(name: &str) -> Option<Self> {
        let parts: Vec<String> = name.split('~').map(|part| plain(part, usize::MAX)).collect();
        let [id, call_id, policy, days, kind, subject, number, others] = <[String; 8]>::try_from(parts).ok()?;
        let mut others = others.split(AND).map(str::to_owned);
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
            other_number: others.next()?,
            further_numbers: others.collect(),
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
        )?;
        self.further_numbers
            .iter()
            .try_for_each(|number| write!(f, "{AND}{number}"))
    }
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, test_runner::RngSeed};

    use super::*;

    #[test]
    fn a_transfer_adds_its_party_and_a_joined_call_takes_the_place_of_the_consultation() {
        let first = Recording::parse("1798450000123-2~1-9.7~all~30~user~ann~1001~1002").expect("valid");
        let present = ["1001", "+4930123"].map(str::to_owned);
        for (call, end) in [("1-9.7", "~1001~1002..+4930123"), ("2-8.1", "~1001~+4930123..1002")] {
            let continued = first.continued(call, present.iter());
            assert!(
                continued.call_id == call && continued.to_string().ends_with(end),
                "{continued}"
            );
            assert_eq!(Recording::parse(&continued.to_string()), Some(continued));
        }
        let many = Vec::from_iter((0..99).map(|n| format!("555{n}")));
        assert!(first.continued("1-9.7", many.iter()).to_string().len() <= LONGEST_NAME);
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(48), failure_persistence: None, ..Default::default() })]

        #[test]
        fn a_callers_text_neither_leaves_its_field_nor_the_folder(text in "(?s)[~/,.]{0,3}.{0,12}") {
            let name = |number: &str| format!("1798450000123-2~1-1798450000.7~all~30~user~ann~1001~{number}");
            let parsed = Recording::parse(&name(&number(&text))).expect("valid");
            prop_assert_eq!((parsed.id(), parsed.other_number), ("1798450000123-2".to_owned(), number(&text)));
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
