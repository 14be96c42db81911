//! Labelled prompts: mu-law audio whose frames spell the prompt's name. They survive any path without a lossy codec.

use anyhow::{Context, Result};

use super::Codec;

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

/// A WAV file (8 kHz, mono, 16 bits) that a phone hears as the labelled prompt `name` once it is encoded to mu-law.
pub fn labelled_wav(name: &str) -> Vec<u8> {
    let levels = labelled(name)
        .into_iter()
        .filter_map(|sample| Codec::Ulaw.level(sample));
    wav(levels)
}

pub(super) fn wav(levels: impl Iterator<Item = i32>) -> Vec<u8> {
    let data: Vec<u8> = levels.flat_map(|level| (level as i16).to_le_bytes()).collect();
    let chunk = |id: &[u8], body: &[u8]| [id, &(body.len() as u32).to_le_bytes(), body].concat();
    // PCM and one channel; samples a second; bytes a second; bytes and bits a sample.
    let format = [0x0001_0001_u32, 8_000, 16_000, 0x0010_0002]
        .map(u32::to_le_bytes)
        .concat();
    let wave = [b"WAVE".to_vec(), chunk(b"fmt ", &format), chunk(b"data", &data)];
    chunk(b"RIFF", &wave.concat())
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
