use std::f64::consts::TAU;

use super::*;

const MP3: &[u8] = include_bytes!("../../../tests/fixtures/sounds/tone.mp3");
const OGG: &[u8] = include_bytes!("../../../tests/fixtures/sounds/tone.ogg");
const ADPCM: &[u8] = include_bytes!("../../../tests/fixtures/sounds/adpcm.wav");
const ALAW: &[u8] = include_bytes!("../../../tests/fixtures/sounds/alaw.wav");
const M4A: &[u8] = include_bytes!("../../../tests/fixtures/sounds/tone.m4a");

/// The fixture with this name, as a client sends it.
fn fixture(name: &str) -> Vec<u8> {
    let path = std::path::Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../tests/fixtures/sounds")
        .join(name);
    labelled(&path, std::fs::read(&path).unwrap())
}

const FIXTURES: [&str; 10] = [
    "tone.m4a",
    "alac.m4a",
    "tone.opus",
    "music.opus",
    "gsm.wav",
    "tone.gsm",
    "tone.ulaw",
    "tone.alaw",
    "tone.g722",
    "tone.sln16",
];

/// A WAV file with half a second of a tone at half of full scale. With 32 bits, the samples are floats.
fn tone(hertz: u32, rate: u32, channels: u16, bits: u16) -> Vec<u8> {
    let mut file = wav(&[]);
    for frame in 0..rate / 2 {
        let level = (TAU * f64::from(hertz) * f64::from(frame) / f64::from(rate)).sin() / 2.0;
        let sample = match bits {
            8 => vec![(level * 128.0 + 128.0).round() as u8],
            32 => (level as f32).to_le_bytes().to_vec(),
            _ => ((level * f64::from(i32::MAX)) as i32).to_le_bytes()[4 - usize::from(bits / 8)..].to_vec(),
        };
        file.extend(sample.repeat(channels.into()));
    }
    let (bytes, block) = ((file.len() - HEADER) as u32, channels * bits / 8);
    for (at, value) in [(4, bytes + 36), (24, rate), (28, rate * u32::from(block)), (40, bytes)] {
        file[at..at + 4].copy_from_slice(&value.to_le_bytes());
    }
    for (at, value) in [
        (20, if bits == 32 { 3 } else { 1 }),
        (22, channels),
        (32, block),
        (34, bits),
    ] {
        file[at..at + 2].copy_from_slice(&value.to_le_bytes());
    }
    file
}

/// The amplitude of one frequency between 0.1 s and 0.4 s of a converted file.
fn amplitude(wav: &[u8], hertz: u32) -> f64 {
    let (mut sine, mut cosine) = (0.0, 0.0);
    for (frame, bytes) in wav[HEADER..].chunks(2).skip(800).take(2_400).enumerate() {
        let sample = f64::from(i16::from_le_bytes([bytes[0], bytes[1]])) / 32_768.0;
        let phase = TAU * f64::from(hertz) * frame as f64 / f64::from(RATE);
        (sine, cosine) = (sine + sample * phase.sin(), cosine + sample * phase.cos());
    }
    f64::hypot(sine, cosine) / 1_200.0
}

#[test]
fn every_format_keeps_its_pitch_level_and_length() {
    let mut files = [MP3, OGG, ADPCM, ALAW].map(<[u8]>::to_vec).to_vec();
    files.extend([6_000, 11_025, 16_000, 22_050, 44_100, 48_000, 96_000].map(|rate| tone(440, rate, 1, 16)));
    files.extend([8, 16, 24, 32].map(|bits| tone(440, 16_000, 2, bits)));
    for (index, file) in files.iter().enumerate() {
        let converted = transcode(file).unwrap();
        let (level, length) = (amplitude(&converted, 440), seconds(&converted));
        assert!((0.46..0.52).contains(&level), "file {index}: level {level}");
        assert!((0.499..0.56).contains(&length), "file {index}: {length} s");
    }
}

#[test]
fn m4a_opus_and_asterisks_formats_keep_their_pitch_level_and_length() {
    for name in FIXTURES {
        let converted = transcode(&fixture(name)).expect(name);
        let (level, length) = (amplitude(&converted, 440), seconds(&converted));
        assert!((0.44..0.54).contains(&level), "{name}: level {level}");
        assert!((0.499..0.56).contains(&length), "{name}: {length} s");
    }
    let renamed = labelled("greeting.ULAW".as_ref(), ALAW.to_vec());
    assert!(transcode(&renamed) == transcode(ALAW));
}

#[test]
fn the_telephone_band_passes_and_higher_frequencies_do_not_alias() {
    for rate in [16_000, 44_100] {
        let level = |input, output| amplitude(&transcode(&tone(input, rate, 1, 16)).unwrap(), output);
        assert!(level(3_400, 3_400) > 0.48, "{rate}");
        assert!(level(4_200, 3_800) < 0.0005, "{rate}");
        assert!(level(7_000, 1_000) < 0.0005, "{rate}");
    }
}

#[test]
fn the_stored_format_is_unchanged_even_if_it_was_written_to_a_pipe() {
    let stored = wav(&(i16::MIN..=i16::MAX).collect::<Vec<_>>());
    assert!(transcode(&stored).unwrap() == stored);
    // The lengths that FFmpeg and SoX declare.
    for (riff, data) in [(u32::MAX, u32::MAX), (0x7fff_f024, 0x7fff_f000)] {
        let mut piped = stored.clone();
        piped[4..8].copy_from_slice(&riff.to_le_bytes());
        piped[40..44].copy_from_slice(&data.to_le_bytes());
        assert!(transcode(&piped).unwrap() == stored);
    }
}

#[test]
fn the_length_limit_is_exact() {
    let mut samples = vec![0; Sound::MAX_SECONDS as usize * RATE as usize];
    assert_eq!(transcode(&wav(&samples)).unwrap().len() as u64, MAX_WAV_BYTES);
    samples.push(0);
    assert_eq!(transcode(&wav(&samples)).err(), Some(AudioError::TooLong));
}

#[test]
fn unusable_files_are_refused_with_the_reason() {
    let cases: [(&[u8], &str); 12] = [
        (b"", "no audio"),
        (&wav(&[]), "no audio"),
        (b"Welcome to our firm", "not WAV, MP3 or Ogg"),
        (b"fLaC", "FLAC is not supported: convert it with `ffmpeg"),
        (b"Asterisk .gsm\nno frame of GSM begins with such a letter", "damaged"),
        (&M4A[..M4A.len() / 2], "the file is"),
        (&tone(440, 1_000, 1, 16), "1000 Hz"),
        (&tone(440, 8_000, 9, 16), "9 channels"),
        (&tone(440, 8_000, 1, 16)[..2_000], "truncated"),
        (&MP3[..MP3.len() / 2], "truncated"),
        (&OGG[..OGG.len() - 100], "truncated"),
        (&OGG.repeat(2), "several streams"),
    ];
    for (index, (file, reason)) in cases.into_iter().enumerate() {
        let refusal = transcode(file).err().map(|why| why.to_string()).unwrap_or_default();
        assert!(refusal.contains(reason), "case {index}: {refusal:?}");
    }
}

mod fuzz {
    use super::*;
    use crate::fuzzing::fuzz;

    #[test]
    fn a_damaged_file_is_refused_or_becomes_a_valid_sound() {
        let mut corpus = [MP3, OGG, ADPCM, ALAW, &tone(440, 8_000, 1, 8)]
            .map(<[u8]>::to_vec)
            .to_vec();
        corpus.extend(FIXTURES.map(fixture));
        fuzz("audio", &corpus, &["data", "fmt ", "LIST", "OggS", "ID3"], |file| {
            let converted = transcode(file);
            converted
                .inspect(|wav| assert!(transcode(wav).as_ref() == Ok(wav)))
                .is_ok()
        });
    }
}
