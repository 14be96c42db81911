//! The numeric identifiers of a replicated state machine.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

macro_rules! number_id {
    ($(#[$doc:meta])* $name:ident($inner:ty)) => {
        $(#[$doc])*
        #[derive(
            Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize,
        )]
        pub struct $name(pub $inner);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }

        impl FromStr for $name {
            type Err = std::num::ParseIntError;

            fn from_str(text: &str) -> Result<Self, Self::Err> {
                text.parse().map(Self)
            }
        }
    };
}

number_id! {
    /// A node of the federation. Given by the cluster, never used a second time.
    NodeId(u64)
}
number_id! {
    /// One span of a node's life: the revision that opened it.
    SessionId(u64)
}
number_id! {
    /// How many changing commands the map has seen. Fencing token, watch position and compare-and-set
    /// operand in one; 0 is the empty map.
    Revision(u64)
}
number_id! {
    /// Who sends requests: drawn at random once in the life of a process, so that its retries are known.
    ClientId(u128)
}

impl Revision {
    /// The revision after this one.
    #[must_use]
    pub fn next(self) -> Self {
        Self(self.0 + 1)
    }

    /// The revision before this one; that of the empty map is itself.
    #[must_use]
    pub fn previous(self) -> Self {
        Self(self.0.saturating_sub(1))
    }
}
