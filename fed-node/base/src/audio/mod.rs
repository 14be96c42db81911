//! Converts audio files to the one format that sounds are stored in: WAV with 8 kHz, 16 bits and one channel.

mod decode;
mod resample;
mod telephone;
#[cfg(test)]
mod tests;
mod worker;

use fed_core::kinds::Sound;

pub use self::telephone::labelled;
pub use self::worker::{convert, serve_if_worker};

const RATE: u32 = 8_000;
const CONVERT: &str = "convert it with `ffmpeg -i FILE -ar 8000 -ac 1 sound.wav`";
const HEADER: usize = 44;
/// The size of the longest converted file.
pub const MAX_WAV_BYTES: u64 = HEADER as u64 + Sound::MAX_SECONDS * 2 * RATE as u64;

/// Why a file cannot be used as a sound.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum AudioError {
    #[error("the file contains no audio")]
    Empty,
    #[error("the file is not WAV, MP3 or Ogg audio, M4A, or one of Asterisk's formats: {CONVERT}")]
    NotAudio,
    #[error("{0} is not supported: {CONVERT}")]
    Unsupported(String),
    #[error("the audio is longer than the limit of {} minutes", Sound::MAX_SECONDS / 60)]
    TooLong,
    #[error("the file is truncated: part of its audio is missing")]
    Truncated,
    #[error("the file is damaged: {0}")]
    Damaged(String),
}

/// [`convert`] in this process.
fn transcode(file: &[u8]) -> Result<Vec<u8>, AudioError> {
    let samples = std::panic::catch_unwind(|| {
        telephone::decode(file).unwrap_or_else(|| decode::decode(telephone::unlabelled(file)))
    });
    let samples = samples.map_err(|_| AudioError::Damaged("the decoder failed".to_owned()))??;
    if samples.is_empty() {
        return Err(AudioError::Empty);
    }
    Ok(wav(&samples))
}

/// The length of a converted file.
pub fn seconds(wav: &[u8]) -> f64 {
    wav.len().saturating_sub(HEADER) as f64 / f64::from(2 * RATE)
}

fn wav(samples: &[i16]) -> Vec<u8> {
    let bytes = 2 * samples.len() as u32;
    let mut wav = [
        b"RIFF".as_slice(),
        &(HEADER as u32 - 8 + bytes).to_le_bytes(),
        // A format chunk of 16 bytes: PCM, one channel.
        b"WAVEfmt \x10\0\0\0\x01\0\x01\0",
        &RATE.to_le_bytes(),
        &(2 * RATE).to_le_bytes(),
        // Two bytes per frame, 16 bits per sample.
        b"\x02\0\x10\0data",
        &bytes.to_le_bytes(),
    ]
    .concat();
    wav.extend(samples.iter().flat_map(|sample| sample.to_le_bytes()));
    wav
}
