//! Load on a lab. One [`Sender`] builds and sends the requests; [`fleet`], [`storm`] and [`flood`] only set their pace.
//! [`traffic`] needs whole calls and uses test phones, and [`crate::sipp::load`] offers calls at high rates.

pub mod fleet;
pub mod flood;
mod sender;
pub mod storm;
pub mod traffic;

use anyhow::Result;
pub use sender::{Accepted, Sender};

use crate::lab::Lab;

/// Turns qualify off. A [`Sender`] reads its socket only while it registers, so it cannot answer OPTIONS.
///
/// # Errors
/// When the setting cannot be changed.
pub fn disable_qualify(lab: &Lab) -> Result<()> {
    lab.hosts[0]
        .node()?
        .run(&["setting", "set", "qualify_frequency", "0"])
        .map(drop)
}
