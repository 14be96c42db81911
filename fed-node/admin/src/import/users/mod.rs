//! `user import` and `user export`.
//!
//! A [`row`] is one device of one user; a user without a device has one row with an empty device. [`source`] converts
//! every supported format to rows, [`check`](mod@check) validates them, and [`plan`] compares them with the map.

mod adopt;
pub mod check;
mod cutover;
mod export;
mod import;
mod lookup;
mod plan;
mod prefix;
mod row;
mod source;
mod standalone;

pub use check::{LineError, Roster, check};
pub use cutover::OldStanza;
pub use export::{ExportFormat, Exported, export};
pub use import::{Import, Options, plan, plan_cutover};
pub(crate) use lookup::service_numbers;
pub use source::{Files, Format};
