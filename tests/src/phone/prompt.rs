//! Labelled prompts: mu-law audio whose frames spell the prompt's name. They survive any path without a lossy codec.

use anyhow::{Context, Result};

const MARK: &[u8] = b"PROMPT";
const SILENCE: u8 = 0xff;

/// Five frames of 20 ms, each with the mark, its position and the name.
pub(crate) fn labelled(name: &str) -> Vec<u8> {
    let frame = |position: u8| {
        let mut frame = [MARK, &[position], name.as_bytes()].concat();
        frame.resize(160, SILENCE);
        frame
    };
    (0..5).flat_map(frame).collect()
}

/// The prompts heard in one call.
#[derive(Debug, Default)]
pub(super) struct Prompts {
    pub(super) names: Vec<String>,
    last_position: u8,
    consumed: usize,
}

impl Prompts {
    pub(super) fn receive(&mut self, frame: &[u8]) {
        let Some([position, rest @ ..]) = frame.strip_prefix(MARK) else {
            return;
        };
        let name: String = rest
            .iter()
            .take_while(|byte| **byte != SILENCE)
            .map(|byte| char::from(*byte))
            .collect();
        if *position <= self.last_position || self.names.last() != Some(&name) {
            self.names.push(name);
        }
        self.last_position = *position;
    }

    /// Consumes the prompts up to the next one with this name.
    pub(super) fn advance_to(&mut self, name: &str) -> Result<()> {
        let (earlier, later) = self.names.split_at(self.consumed);
        let found = later.iter().position(|heard| heard == name);
        self.consumed += 1 + found.with_context(|| format!("no prompt {name} in {later:?}, after {earlier:?}"))?;
        Ok(())
    }
}
