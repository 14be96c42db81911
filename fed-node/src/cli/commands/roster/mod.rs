//! `user import` and `user export`.
//!
//! A [`row`] is one device of one user; a user without a device has one row with an empty device. [`source`] converts
//! every supported format to rows, [`check`](mod@check) validates them, [`plan`] compares them with the map, and
//! [`write`](mod@write) applies the difference.

mod adopt;
mod batches;
mod check;
mod cutover;
mod export;
mod import;
mod lookup;
pub(super) mod numbers;
mod plan;
mod prefix;
mod report;
mod row;
mod source;
mod standalone;
mod write;

pub use check::{LineError, Roster, check};
pub use export::export;
pub(crate) use export::{ExportFlags, export_with};
pub use import::import;
pub(crate) use import::{ImportFlags, import_with};
