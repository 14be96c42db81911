//! Follows a call through the channels of one Asterisk.

use super::{Ami, AmiError};

/// Local channels in a row at one server.
const MOST_LOCALS: usize = 8;

impl Ami {
    /// The channel that carries the audio of `channel` to and from its party. Empty if there is none, and a list with
    /// commas if there are several.
    pub(crate) async fn beyond_locals(&self, channel: &str) -> Result<String, AmiError> {
        let mut channel = channel.to_owned();
        for _ in 0..MOST_LOCALS {
            let other_half = match channel.rsplit_once(';').filter(|_| channel.starts_with("Local/")) {
                Some((pair, "1")) => format!("{pair};2"),
                Some((pair, _)) => format!("{pair};1"),
                None => break,
            };
            channel = self.variable(&other_half, "BRIDGEPEER").await?;
        }
        Ok(channel)
    }

    /// The party with whom `channel` is bridged, as [`Ami::beyond_locals`] returns it.
    pub(crate) async fn party(&self, channel: &str) -> Result<String, AmiError> {
        self.beyond_locals(&self.variable(channel, "BRIDGEPEER").await?).await
    }
}
