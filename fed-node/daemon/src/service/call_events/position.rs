//! The id of an event: how far a reader has come in the facts of each node.
//!
//! Its text is `e`, or `o` within an overview, and `_NODE.SERIES.NEXT` for each node. `.NUMBER-COUNT` follows for an
//! earlier fact of which only that many events have been sent.

use std::collections::BTreeMap;
use std::fmt::Write;

use fed_ari::services::Cursor;
use fed_core::ids::NodeId;

/// With more, an id goes back to the first, and a reader that resumes there gets some events twice.
const MOST_PENDING: usize = 8;
const MOST_NODES: usize = 10_000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Place {
    pub(super) cursor: Cursor,
    /// The facts before the cursor whose events are incomplete, each with the count of those that were sent.
    pub(super) pending: BTreeMap<u64, usize>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Position(pub(super) BTreeMap<NodeId, Place>);

impl Place {
    pub(super) fn at(cursor: Cursor) -> Self {
        let pending = BTreeMap::new();
        Self { cursor, pending }
    }

    /// The cursor of the first fact that has events to send.
    pub(super) fn first(&self) -> Cursor {
        Cursor {
            next: self.pending.keys().next().copied().unwrap_or(self.cursor.next),
            ..self.cursor.clone()
        }
    }

    pub(super) fn has_sent(&self, number: u64) -> bool {
        number < self.cursor.next && !self.pending.contains_key(&number)
    }

    fn parse(text: &str) -> Option<(NodeId, Self)> {
        let mut parts = text.split('.');
        let (node, series, next) = (parts.next()?.parse().ok()?, parts.next()?, parts.next()?.parse().ok()?);
        let pending = |part: &str| {
            let (number, count) = part.split_once('-')?;
            Some((
                number.parse().ok().filter(|number| *number < next)?,
                count.parse().ok()?,
            ))
        };
        let pending: BTreeMap<_, _> = parts.map(pending).collect::<Option<_>>()?;
        let is_series = series.len() <= 64 && series.bytes().all(|c| c.is_ascii_alphanumeric());
        let series = series.to_owned();
        let cursor = Cursor { series, next };
        (is_series && pending.len() <= MOST_PENDING).then_some((NodeId(node), Self { cursor, pending }))
    }
}

impl Position {
    /// With whether the reader was in an overview.
    pub(super) fn parse(id: &str) -> Option<(Self, bool)> {
        let mut parts = id.split('_');
        let is_overview = parts.next().filter(|mark| ["e", "o"].contains(mark))? == "o";
        let places: BTreeMap<_, _> = parts.map(Place::parse).collect::<Option<_>>()?;
        (places.len() <= MOST_NODES).then_some((Self(places), is_overview))
    }

    pub(super) fn id(&self, is_overview: bool) -> String {
        let mut id = String::from(if is_overview { "o" } else { "e" });
        for (node, place) in &self.0 {
            let is_short = place.pending.len() <= MOST_PENDING;
            let next = if is_short {
                place.cursor.next
            } else {
                place.first().next
            };
            // Writing to a string cannot fail.
            let _ = write!(id, "_{node}.{}.{next}", place.cursor.series);
            for (number, count) in place.pending.iter().filter(|_| is_short) {
                let _ = write!(id, ".{number}-{count}");
            }
        }
        id
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::btree_map;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(101), failure_persistence: None, ..Default::default() })]

        #[test]
        fn an_id_skips_no_fact_that_has_events_to_send(
            places in btree_map(any::<u64>(), ("[0-9a-f]{8}", btree_map(0..50_u64, 0..3_usize, 0..12)), 0..4),
            is_overview: bool,
        ) {
            let place = |(node, (series, pending))| (NodeId(node), Place { cursor: Cursor { series, next: 50 }, pending });
            let position = Position(places.into_iter().map(place).collect());
            let (read, was_overview) = Position::parse(&position.id(is_overview)).expect("its own id");
            prop_assert_eq!((was_overview, read.0.len()), (is_overview, position.0.len()));
            for (place, read) in position.0.values().zip(read.0.values()) {
                prop_assert!(place == read || place.pending.len() > MOST_PENDING && place.first() == read.cursor);
            }
        }
    }

    mod fuzz {
        use super::*;

        #[test]
        fn damaged_event_ids_are_read_or_refused() {
            let corpus = [b"e_1.ab12.17.15-1_2.cd34.0".to_vec()];
            crate::fuzzing::fuzz("event id", &corpus, &["_", ".", "-", "18446744073709551615"], |bytes| {
                let read = Position::parse(&String::from_utf8_lossy(bytes));
                read.is_some_and(|(position, is_overview)| Position::parse(&position.id(is_overview)).is_some())
            });
        }
    }
}
