//! Decodes a file packet by packet. Symphonia does not bound the memory or the stack that a file's tags take.

use std::io::{Cursor, ErrorKind};
use std::ops::RangeInclusive;

use fed_core::kinds::Sound;
use opus_rs::OpusDecoder;
use symphonia::core::codecs::audio::well_known::CODEC_ID_OPUS;
use symphonia::core::codecs::audio::{AudioDecoder, AudioDecoderOptions};
use symphonia::core::errors::Error;
use symphonia::core::formats::probe::Hint;
use symphonia::core::formats::{FormatReader, Track, TrackType};
use symphonia::core::io::{MediaSource, MediaSourceStream, ReadOnlySource};
use symphonia::core::packet::Packet;

use super::AudioError;
use super::resample::Resampler;

const RATES: RangeInclusive<u32> = 4_000..=192_000;
const CHANNELS: RangeInclusive<usize> = 1..=8;
const OPUS_RATE: u32 = 48_000;
/// In frames: 120 ms.
const LONGEST_OPUS_PACKET: usize = 5_760;
/// An MP3 file that was cut or tagged by an editor often has a few frames that cannot be decoded.
const MAX_BAD_MP3_FRAMES: usize = 8;
/// A program that writes WAV to a pipe declares a length above this, because it cannot know the real one.
const PLACEHOLDER_FRAMES: u64 = 1 << 27;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Container {
    Wav,
    Mp3,
    Ogg,
    Mp4,
}

impl Container {
    /// Symphonia alone would search the whole file, and find MP3 frames in any binary data.
    fn of(file: &[u8]) -> Result<Self, AudioError> {
        let unsupported = |name: &str| Err(AudioError::Unsupported(name.to_owned()));
        let has = |offset: usize, marker: &[u8]| file.get(offset..).is_some_and(|rest| rest.starts_with(marker));
        let padding = file.iter().take_while(|byte| **byte == 0).count();
        match file[padding..] {
            _ if file.is_empty() => Err(AudioError::Empty),
            _ if has(0, b"RIFF") && has(8, b"WAVE") => Ok(Self::Wav),
            _ if has(0, b"OggS") => Ok(Self::Ogg),
            _ if has(0, b"fLaC") => unsupported("FLAC"),
            _ if has(4, b"ftyp") => Ok(Self::Mp4),
            // A tag, or the header of a Layer III frame.
            [b'I', b'D', b'3', ..] => Ok(Self::Mp3),
            [0xff, second, ..] if second & 0xe6 == 0xe2 => Ok(Self::Mp3),
            _ => Err(AudioError::NotAudio),
        }
    }

    fn open(self, file: &[u8]) -> Result<Box<dyn FormatReader + '_>, Error> {
        let source: Box<dyn MediaSource + '_> = match self {
            // Given a seekable source, Symphonia estimates the length of an MP3 file that does not declare it.
            Self::Mp3 => Box::new(ReadOnlySource::new(file)),
            Self::Wav | Self::Ogg | Self::Mp4 => Box::new(Cursor::new(file)),
        };
        let stream = MediaSourceStream::new(source, Default::default());
        symphonia::default::get_probe().probe(&Hint::new(), stream, Default::default(), Default::default())
    }
}

impl From<Error> for AudioError {
    fn from(error: Error) -> Self {
        match error {
            Error::IoError(error) if error.kind() == ErrorKind::UnexpectedEof => Self::Truncated,
            // The index of an M4A file is usually at its end.
            Error::Unsupported(what) if what.contains("missing moov") => Self::Truncated,
            Error::Unsupported(what) => Self::Unsupported(format!("this encoding ({what})")),
            Error::ResetRequired => Self::Unsupported("a file with several streams".to_owned()),
            error => Self::Damaged(error.to_string()),
        }
    }
}

/// The file's samples at 8 kHz, with all channels mixed.
pub(super) fn decode(file: &[u8]) -> Result<Vec<i16>, AudioError> {
    let container = Container::of(file)?;
    let mut reader = container.open(file)?;
    let track = reader.default_track(TrackType::Audio).ok_or(AudioError::Empty)?.clone();
    let (mut decoder, rate) = decoder(&track, container)?;
    let mut resampler = Resampler::new(rate)?;
    let (mut frames, mut bad_frames, mut samples) = (0, 0, Vec::<f32>::new());
    loop {
        let packet = match reader.next_packet() {
            Ok(Some(packet)) if packet.track_id != track.id => continue,
            Ok(Some(packet)) => packet,
            Ok(None) => break,
            // The declared length decides below whether audio is missing.
            Err(Error::IoError(_)) if container == Container::Wav => break,
            Err(error) => return Err(error.into()),
        };
        let channels = match decoder.decode(&packet, &mut samples) {
            Err(Error::DecodeError(_)) if container == Container::Mp3 && bad_frames < MAX_BAD_MP3_FRAMES => {
                bad_frames += 1;
                continue;
            }
            channels => channels?,
        };
        frames += (samples.len() / channels) as u64;
        if frames > Sound::MAX_SECONDS * u64::from(rate) {
            return Err(AudioError::TooLong);
        }
        let mix = |frame: &[f32]| frame.iter().sum::<f32>() / channels as f32;
        resampler.push(samples.chunks_exact(channels).map(mix))?;
    }
    // Encoders disagree by a few milliseconds about what the declared length includes.
    let declared = track.num_frames.filter(|declared| *declared < PLACEHOLDER_FRAMES);
    if declared.is_some_and(|declared| declared > frames + u64::from(rate / 10)) {
        return Err(AudioError::Truncated);
    }
    resampler.finish(frames)
}

enum Decoder {
    Symphonia(Box<dyn AudioDecoder>),
    /// With its channels. Symphonia reads the container, but has no decoder.
    Opus(Box<OpusDecoder>, usize),
}

impl Decoder {
    /// Replaces `samples` with the interleaved ones of the packet, and returns the number of channels.
    fn decode(&mut self, packet: &Packet, samples: &mut Vec<f32>) -> Result<usize, Error> {
        match self {
            Self::Symphonia(decoder) => {
                let audio = decoder.decode(packet)?;
                audio.copy_to_vec_interleaved(samples);
                Ok(audio.num_planes())
            }
            Self::Opus(decoder, channels) => {
                samples.resize(LONGEST_OPUS_PACKET * *channels, 0.0);
                let frames = decoder
                    .decode(&packet.data, LONGEST_OPUS_PACKET, samples)
                    .map_err(Error::DecodeError)?;
                samples.truncate(frames * *channels);
                Ok(*channels)
            }
        }
    }
}

/// A decoder for the track, and its sample rate.
fn decoder(track: &Track, container: Container) -> Result<(Decoder, u32), AudioError> {
    let parameters = track.codec_params.as_ref().and_then(|parameters| parameters.audio());
    let parameters = parameters.ok_or(AudioError::Empty)?;
    let rate = parameters.sample_rate.unwrap_or_default();
    if !RATES.contains(&rate) {
        return Err(AudioError::Unsupported(format!("a sample rate of {rate} Hz")));
    }
    // An MP4 file may leave the number to the decoder.
    let unstated = usize::from(container == Container::Mp4);
    let channels = parameters
        .channels
        .as_ref()
        .map_or(unstated, |channels| channels.count());
    if !CHANNELS.contains(&channels) {
        return Err(AudioError::Unsupported(format!("audio with {channels} channels")));
    }
    if parameters.codec == CODEC_ID_OPUS {
        let unsupported = |_| AudioError::Unsupported(format!("Opus with {channels} channels"));
        let opus = OpusDecoder::new(OPUS_RATE as i32, channels).map_err(unsupported)?;
        return Ok((Decoder::Opus(Box::new(opus), channels), OPUS_RATE));
    }
    // Trimming to the declared length would drop all but the first of several concatenated MP3 files.
    let options = AudioDecoderOptions::default().gapless(container != Container::Mp3);
    let decoder = symphonia::default::get_codecs().make_audio_decoder(parameters, &options)?;
    Ok((Decoder::Symphonia(decoder), rate))
}
