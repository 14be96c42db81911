//! Types that every other module uses: failures, error codes, addresses, time and terminal output.

pub mod address;
pub(crate) mod bucket;
pub(crate) mod child;
pub mod codes;
pub(crate) mod colour;
pub(crate) mod failure;
pub mod terminal;
pub(crate) mod text;
pub(crate) mod time;

pub use failure::{EXIT_CODES, Exit, Failure, Outcome};
