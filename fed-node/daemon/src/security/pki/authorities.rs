//! The trusted built-in CAs and the nodes that have held each key, as recorded in the map.
//!
//! A node is listed before it receives the key. When a listed node leaves, the leader therefore knows to rotate the CA.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use data_encoding::HEXLOWER;
use fed_core::ids::NodeId;

/// Bytes of its certificate's SHA-256 by which the map names an authority.
const NAMED_BY: usize = 16;

/// The name of an authority in the map, by the SHA-256 of its certificate.
pub(crate) fn name_of(fingerprint: [u8; 32]) -> String {
    HEXLOWER.encode(&fingerprint[..NAMED_BY])
}

/// An authority and the nodes that have had its key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) name: String,
    pub(crate) holders: BTreeSet<NodeId>,
}

/// The value of the setting: `<name>:<node>,<node>`, separated by blanks; the oldest first.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Authorities(pub(crate) Vec<Entry>);

/// How things are at the node that leads.
#[derive(Debug, Clone, Default)]
pub(crate) struct Here {
    /// The authorities that it believes, the one first that signs.
    pub(crate) believed: Vec<String>,
    /// The one that it could have take the place of the others: it has its key.
    pub(crate) next: Option<String>,
    /// Who votes.
    pub(crate) voters: BTreeSet<NodeId>,
    /// Who has left the federation.
    pub(crate) gone: BTreeSet<NodeId>,
    /// Somebody asked for a new one.
    pub(crate) wanted: bool,
}

/// What the leader does next.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Step {
    /// Nothing.
    Rest,
    /// Has the map say this.
    Note(Authorities),
    /// Makes a new authority.
    Make,
    /// Has the one of this name take the place of all others.
    Introduce(String),
}

impl Authorities {
    /// Whether the map counts this one.
    pub(crate) fn count(&self, name: &str) -> bool {
        self.0.iter().any(|entry| entry.name == name)
    }

    /// Whether a node may get the authority's key: it is noted that it has it.
    pub(crate) fn may_have_key(&self, node: NodeId) -> bool {
        !self.0.is_empty() && self.0.iter().all(|entry| entry.holders.contains(&node))
    }

    /// With this one too.
    pub(crate) fn and(mut self, name: String, holders: BTreeSet<NodeId>) -> Self {
        self.0.push(Entry { name, holders });
        self
    }

    /// With this one alone.
    pub(crate) fn only(mut self, name: &str) -> Self {
        self.0.retain(|entry| entry.name == name);
        self
    }

    pub(crate) fn next(&self, here: &Here) -> Step {
        if !here.believed.iter().any(|name| self.count(name)) {
            // Nobody else has the key of the first node's authority. That of a recovered or restored federation is new.
            let nobody_else = self.0.is_empty() && here.voters.len() <= 1 && !here.wanted;
            return match here.believed.first() {
                Some(first) if !nobody_else => Step::Note(Self::default().and(first.clone(), here.voters.clone())),
                _ => Step::Rest,
            };
        }
        if !self.0.iter().all(|entry| entry.holders.is_superset(&here.voters)) {
            let mut noted = self.clone();
            for entry in &mut noted.0 {
                entry.holders.extend(&here.voters);
            }
            return Step::Note(noted);
        }
        match (&self.0[..], &here.next) {
            ([only], _) if here.wanted || !only.holders.is_disjoint(&here.gone) => Step::Make,
            ([_], _) => Step::Rest,
            (_, Some(next)) if self.0[1..].iter().any(|entry| entry.name == *next) => Step::Introduce(next.clone()),
            // Whoever made the last one led before, and nobody here has heard of it.
            _ => Step::Make,
        }
    }
}

impl fmt::Display for Authorities {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, entry) in self.0.iter().enumerate() {
            let holders: Vec<String> = entry.holders.iter().map(ToString::to_string).collect();
            let blank = if at == 0 { "" } else { " " };
            write!(f, "{blank}{}:{}", entry.name, holders.join(","))?;
        }
        Ok(())
    }
}

/// A text that says nothing of authorities.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Unreadable;

impl FromStr for Authorities {
    type Err = Unreadable;

    fn from_str(text: &str) -> Result<Self, Unreadable> {
        let entry = |text: &str| {
            let (name, holders) = text.split_once(':').ok_or(Unreadable)?;
            let holders = holders.split(',').filter(|id| !id.is_empty());
            let holders = holders.map(|id| id.parse().map(NodeId).map_err(|_| Unreadable));
            Ok(Entry {
                name: name.to_owned(),
                holders: holders.collect::<Result<_, _>>()?,
            })
        };
        text.split_whitespace().map(entry).collect::<Result<_, _>>().map(Self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nodes(ids: &[u64]) -> BTreeSet<NodeId> {
        ids.iter().copied().map(NodeId).collect()
    }

    fn noted(text: &str) -> Authorities {
        text.parse().unwrap()
    }

    #[test]
    fn what_the_map_says_survives_being_written() {
        for text in ["", "aa:1", "aa:1,2,3 bb:1,2", "aa:"] {
            assert_eq!(noted(text).to_string(), text);
        }
        for bad in ["aa", "aa:x", "aa:1,,b"] {
            assert_eq!(bad.parse::<Authorities>(), Err(Unreadable), "{bad}");
        }
    }

    #[test]
    fn a_new_authority_is_made_when_somebody_who_had_the_key_has_left() {
        let here = |voters: &[u64], gone: &[u64]| Here {
            believed: vec!["aa".to_owned()],
            voters: nodes(voters),
            gone: nodes(gone),
            ..Here::default()
        };
        let note = |text: &str| Step::Note(noted(text));
        for (map, voters, gone, step) in [
            // The first node alone, and then not any more.
            ("", &[1][..], &[][..], Step::Rest),
            ("", &[1, 2], &[], note("aa:1,2")),
            // Noted before they can get the key.
            ("aa:1,2", &[1, 2, 3], &[], note("aa:1,2,3")),
            ("aa:1,2,3", &[1, 2, 3], &[], Step::Rest),
            // One that never voted, one that did, one that did once.
            ("aa:1,2,3", &[1, 2, 3], &[4], Step::Rest),
            ("aa:1,2,3", &[1, 2], &[3], Step::Make),
            ("aa:1,2,3,4", &[1, 2, 3], &[4], Step::Make),
            ("aa:1,2,3", &[1, 2], &[], Step::Rest),
            // Recovered, or restored: the map is from before.
            ("zz:1,2,3", &[1], &[2, 3], note("aa:1")),
        ] {
            assert_eq!(noted(map).next(&here(voters, gone)), step, "{map} {voters:?} {gone:?}");
        }
        let mut wanted = here(&[1], &[]);
        wanted.wanted = true;
        assert_eq!(noted("").next(&wanted), note("aa:1"));
        assert_eq!(noted("aa:1").next(&wanted), Step::Make);
    }

    #[test]
    fn whoever_leads_goes_on_with_the_new_one_whose_key_it_has() {
        let here = |next: Option<&str>| Here {
            believed: vec!["aa".to_owned()],
            next: next.map(str::to_owned),
            voters: nodes(&[1, 2]),
            gone: nodes(&[3]),
            wanted: false,
        };
        let map = noted("aa:1,2,3 bb:1,2 cc:1,2");
        assert_eq!(map.next(&here(Some("bb"))), Step::Introduce("bb".to_owned()));
        assert_eq!(map.next(&here(Some("cc"))), Step::Introduce("cc".to_owned()));
        for unknown in [None, Some("aa"), Some("zz")] {
            assert_eq!(map.next(&here(unknown)), Step::Make, "{unknown:?}");
        }
        // A voter that came in between is noted for both before it gets a key.
        let mut more = here(Some("cc"));
        more.voters = nodes(&[1, 2, 4]);
        assert_eq!(map.next(&more), Step::Note(noted("aa:1,2,3,4 bb:1,2,4 cc:1,2,4")));
        // One that left in between has had the new key too: another follows.
        let after = map.only("cc");
        assert_eq!(after, noted("cc:1,2"));
        let mut left = here(None);
        (left.believed, left.voters, left.gone) = (vec!["cc".to_owned()], nodes(&[1]), nodes(&[2, 3]));
        assert_eq!(after.next(&left), Step::Make);
    }

    #[test]
    fn the_key_is_given_to_those_alone_who_are_noted_for_it() {
        let map = noted("aa:1,2,3 bb:1,2");
        assert!(map.may_have_key(NodeId(2)) && !map.may_have_key(NodeId(3)) && !map.may_have_key(NodeId(9)));
        assert!(!noted("").may_have_key(NodeId(1)));
    }
}
