//! Decodes Asterisk's own formats. Most have no header, so a line with the file's extension is put before them.

use std::path::Path;

use audio_codec::Decoder;
use audio_codec::g722::G722Decoder;
use audio_codec::pcma::PcmaDecoder;
use audio_codec::pcmu::PcmuDecoder;
use fed_core::kinds::Sound;
use oxideav_gsm::decoder::DecoderState;
use oxideav_gsm::{GSM_BYTE_FRAME_LEN, MSGSM_BLOCK_LEN, UnpackedFrame};

use super::AudioError;
use super::resample::Resampler;

/// Begins the line that names the format. The API documents it.
const LABEL: &[u8] = b"Asterisk .";
/// The format tag of GSM in a WAV file, Asterisk's `.WAV` and `.wav49`.
const WAV_GSM: [u8; 2] = [0x31, 0];

#[derive(Clone, Copy)]
enum Format {
    /// With its sample rate.
    Linear(u32),
    Ulaw,
    Alaw,
    G722,
    Gsm,
    WavGsm,
}

impl Format {
    fn of_extension(extension: &str) -> Option<Self> {
        Some(match extension {
            "sln" | "slin" => Self::Linear(8_000),
            "sln44" => Self::Linear(44_100),
            "sln12" | "sln16" | "sln24" | "sln32" | "sln48" | "sln96" | "sln192" => {
                Self::Linear(extension[3..].parse::<u32>().ok()? * 1_000)
            }
            "ulaw" | "ul" | "mu" | "ulw" => Self::Ulaw,
            "alaw" | "al" | "alw" => Self::Alaw,
            "g722" => Self::G722,
            "gsm" => Self::Gsm,
            _ => return None,
        })
    }

    /// Samples and bytes per second.
    fn rates(self) -> (u32, u64) {
        match self {
            Self::Linear(rate) => (rate, 2 * u64::from(rate)),
            Self::Ulaw | Self::Alaw => (8_000, 8_000),
            Self::G722 => (16_000, 8_000),
            Self::Gsm => (8_000, 1_650),
            Self::WavGsm => (8_000, 1_625),
        }
    }

    fn samples(self, data: &[u8]) -> Result<Vec<i16>, oxideav_gsm::Error> {
        let (mut gsm, mut samples) = (DecoderState::new(), Vec::new());
        match self {
            Self::Linear(_) => samples.extend(data.as_chunks().0.iter().copied().map(i16::from_le_bytes)),
            Self::Ulaw => samples = PcmuDecoder::new().decode(data),
            Self::Alaw => samples = PcmaDecoder::new().decode(data),
            Self::G722 => samples = G722Decoder::new().decode(data),
            Self::Gsm => {
                for frame in data.as_chunks::<GSM_BYTE_FRAME_LEN>().0 {
                    samples.extend(gsm.decode_frame(&UnpackedFrame::from_gsm_byte_frame(frame)?));
                }
            }
            Self::WavGsm => {
                for block in data.as_chunks::<MSGSM_BLOCK_LEN>().0 {
                    let (first, second) = UnpackedFrame::pair_from_msgsm_block(block)?;
                    samples.extend([gsm.decode_frame(&first), gsm.decode_frame(&second)].concat());
                }
            }
        }
        Ok(samples)
    }
}

/// The content of the file at `path`, after the line that names its format if it has no header.
#[must_use]
pub fn labelled(path: &Path, content: Vec<u8>) -> Vec<u8> {
    let extension = path
        .extension()
        .unwrap_or_default()
        .to_string_lossy()
        .to_ascii_lowercase();
    match Format::of_extension(&extension) {
        Some(_) => [LABEL, extension.as_bytes(), b"\n", &content].concat(),
        None => content,
    }
}

/// The format and the audio of a file that is one of these.
fn recognize(file: &[u8]) -> Option<(Format, &[u8])> {
    if let Some(rest) = file.strip_prefix(LABEL) {
        let (extension, data) = rest.split_at(rest.iter().position(|byte| *byte == b'\n')?);
        // A file of another format is often just renamed, and would be noise.
        let marks: [&[u8]; 4] = [b"RIFF", b"OggS", b"fLaC", b"ID3"];
        return match marks.iter().any(|mark| data[1..].starts_with(mark)) {
            true => None,
            false => Some((Format::of_extension(str::from_utf8(extension).ok()?)?, &data[1..])),
        };
    }
    let (mut chunks, mut is_gsm) = (file.strip_prefix(b"RIFF")?.get(8..)?, false);
    loop {
        let (&[a, b, c, d, size @ ..], rest) = chunks.split_first_chunk::<8>()?;
        let size = u32::from_le_bytes(size) as usize;
        match &[a, b, c, d] {
            b"fmt " => is_gsm = rest.starts_with(&WAV_GSM) && rest.get(2..8)? == b"\x01\0\x40\x1f\0\0",
            b"data" => return is_gsm.then(|| (Format::WavGsm, rest.get(..size).unwrap_or(rest))),
            _ => {}
        }
        chunks = rest.get(size + size % 2..)?;
    }
}

/// The samples at 8 kHz; `None` if the file has another format.
pub(super) fn decode(file: &[u8]) -> Option<Result<Vec<i16>, AudioError>> {
    let decoded = |(format, data): (Format, &[u8])| {
        let (rate, bytes_per_second) = format.rates();
        if data.len() as u64 > Sound::MAX_SECONDS * bytes_per_second {
            return Err(AudioError::TooLong);
        }
        let samples = format
            .samples(data)
            .map_err(|error| AudioError::Damaged(error.to_string()))?;
        let mut resampler = Resampler::new(rate)?;
        for part in samples.chunks(4_096) {
            resampler.push(part.iter().map(|sample| f32::from(*sample) / 32_768.0))?;
        }
        resampler.finish(samples.len() as u64)
    };
    recognize(file).map(decoded)
}

/// The file without a label that does not apply.
pub(super) fn unlabelled(file: &[u8]) -> &[u8] {
    let start = file
        .iter()
        .position(|byte| *byte == b'\n')
        .filter(|_| file.starts_with(LABEL));
    start.map_or(file, |at| &file[at + 1..])
}
