//! What a feature declares in its own folder.

use super::codes::Code;
use crate::kinds::Schema;

/// The parts of one feature that the rest of this crate enumerates.
pub(crate) struct Declaration {
    pub(crate) kinds: &'static [fn() -> Schema],
    pub(crate) codes: &'static [Code],
    pub(crate) permissions: &'static [Permission],
}

impl Declaration {
    pub(crate) const fn new(kinds: &'static [fn() -> Schema]) -> Self {
        Self {
            kinds,
            codes: &[],
            permissions: &[],
        }
    }

    pub(crate) const fn with_codes(self, codes: &'static [Code]) -> Self {
        Self { codes, ..self }
    }

    pub(crate) const fn with_permissions(self, permissions: &'static [Permission]) -> Self {
        Self { permissions, ..self }
    }
}

/// What edge nodes get of a kind. There is no default: too much gives data to a stolen edge, and too little breaks calls.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AtEdges {
    Nothing,
    /// Every record, without its secrets.
    All,
    AllWithSecrets,
    /// For a companion: the records of the users and devices that the edge holds, without their secrets.
    WithOwner,
    /// As [`Self::WithOwner`], and an edge may write those of the users who are registered there.
    WrittenForOwner,
}

/// Something that a service class can withhold.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Permission {
    /// Its name in a class.
    pub(crate) name: &'static str,
    /// The feature level that introduced it.
    pub(crate) level: u32,
    /// Whether its use counts against the class's limit of simultaneous calls.
    pub(crate) adds_call: bool,
}

impl Permission {
    pub(crate) const fn new(name: &'static str, level: u32) -> Self {
        Self {
            name,
            level,
            adds_call: false,
        }
    }

    pub(crate) const fn adding_call(self) -> Self {
        Self {
            adds_call: true,
            ..self
        }
    }
}
