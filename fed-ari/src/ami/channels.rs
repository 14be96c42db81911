//! Follows a call through the channels of one Asterisk.

use super::{Ami, AmiError};

/// Local channels in a row at one server.
const MOST_LOCALS: usize = 8;

/// The other half of a Local channel.
pub(crate) fn other_half(channel: &str) -> Option<String> {
    let (pair, half) = channel.rsplit_once(';').filter(|_| channel.starts_with("Local/"))?;
    Some(format!("{pair};{}", if half == "1" { 2 } else { 1 }))
}

impl Ami {
    /// The channel that carries the audio of `channel` to and from its party. Empty if there is none, and a list with
    /// commas if there are several.
    pub(crate) async fn beyond_locals(&self, channel: &str) -> Result<String, AmiError> {
        let mut channel = channel.to_owned();
        for _ in 0..MOST_LOCALS {
            let Some(half) = other_half(&channel) else { break };
            channel = self.variable(&half, "BRIDGEPEER").await?;
        }
        Ok(channel)
    }

    /// The party with whom `channel` is bridged, as [`Ami::beyond_locals`] returns it.
    pub(crate) async fn party(&self, channel: &str) -> Result<String, AmiError> {
        self.beyond_locals(&self.variable(channel, "BRIDGEPEER").await?).await
    }
}
