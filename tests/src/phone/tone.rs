//! Pure tones, which a listener can tell apart after transcoding and in the mix of a conference.

use std::collections::{BTreeSet, VecDeque};
use std::f64::consts::TAU;
use std::time::{Duration, Instant};

use super::{Codec, prompt};

/// Each has whole periods in a frame, so no tone leaks into another's measurement. None is a key or a ringing tone.
const HERTZ: [f64; 7] = [1_050.0, 1_750.0, 1_950.0, 2_250.0, 2_500.0, 2_750.0, 3_100.0];
const SAMPLES: usize = 160;
/// Low enough that the sum of all does not clip.
const AMPLITUDE: f64 = 4_000.0;
/// What a listener hears "now".
const WINDOW: Duration = Duration::from_millis(240);
/// A tone counts if it is in this many of the window's twelve frames.
const FRAMES: usize = 4;

/// One of seven tones, from 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Tone(pub usize);

impl Tone {
    fn angle(self) -> f64 {
        TAU * HERTZ[self.0] / 8_000.0
    }

    fn levels(self) -> impl Iterator<Item = i32> + Clone {
        (0..SAMPLES).map(move |sample| (AMPLITUDE * (self.angle() * sample as f64).sin()) as i32)
    }

    /// A WAV file with ten seconds of it.
    pub fn wav(self) -> Vec<u8> {
        self.wav_of(10)
    }

    /// A WAV file with this many seconds of it.
    pub fn wav_of(self, seconds: usize) -> Vec<u8> {
        prompt::wav(self.levels().cycle().take(seconds * 50 * SAMPLES))
    }

    /// The tones in 20 ms of mu-law.
    pub fn in_ulaw(frame: &[u8]) -> BTreeSet<Self> {
        let levels: Vec<i32> = frame.iter().filter_map(|sample| Codec::Ulaw.level(*sample)).collect();
        (0..HERTZ.len()).map(Self).filter(|tone| tone.is_in(&levels)).collect()
    }

    /// 20 ms in a G.711 codec.
    pub(super) fn frame(self, codec: Codec) -> Vec<u8> {
        let distance = |sample: u8, level: i32| codec.level(sample).map(|decoded| (decoded - level).abs());
        let nearest = |level| (0..=u8::MAX).min_by_key(|sample| distance(*sample, level));
        self.levels().filter_map(nearest).collect()
    }

    /// The Goertzel algorithm.
    fn is_in(self, levels: &[i32]) -> bool {
        let factor = 2.0 * self.angle().cos();
        let step = |(last, before): (f64, f64), level: &i32| (f64::from(*level) + factor * last - before, last);
        let (last, before) = levels.iter().fold((0.0, 0.0), step);
        let magnitude = (last * last + before * before - factor * last * before).sqrt();
        magnitude * 2.0 / SAMPLES as f64 > AMPLITUDE / 3.0
    }
}

/// The tones of the latest frames.
#[derive(Debug, Default)]
pub(super) struct Tones(VecDeque<(Instant, Tone)>);

impl Tones {
    pub(super) fn receive(&mut self, codec: Codec, frame: &[u8]) {
        let levels: Vec<i32> = frame.iter().filter_map(|sample| codec.level(*sample)).collect();
        let (now, all) = (Instant::now(), (0..HERTZ.len()).map(Tone));
        while self.0.pop_front_if(|(at, _)| now - *at > WINDOW).is_some() {}
        self.0
            .extend(all.filter(|tone| tone.is_in(&levels)).map(|tone| (now, tone)));
    }

    pub(super) fn current(&self) -> BTreeSet<Tone> {
        let recent: Vec<Tone> = (self.0.iter().filter(|(at, _)| at.elapsed() <= WINDOW))
            .map(|(_, tone)| *tone)
            .collect();
        let is_steady = |tone: &Tone| recent.iter().filter(|other| *other == tone).count() >= FRAMES;
        recent.iter().copied().filter(is_steady).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_two_tones_are_told_apart_in_their_mix() {
        let all = || (0..HERTZ.len()).map(Tone);
        for (one, other) in all().flat_map(|one| all().map(move |other| (one, other))) {
            let decoded = |tone: Tone, codec: Codec| tone.frame(codec).into_iter().filter_map(move |s| codec.level(s));
            let parts = decoded(one, Codec::Ulaw).zip(decoded(other, Codec::Alaw));
            let mix: Vec<i32> = parts.map(|(one, other)| one + other).collect();
            let found: BTreeSet<Tone> = all().filter(|tone| tone.is_in(&mix)).collect();
            assert_eq!(found, BTreeSet::from([one, other]));
        }
    }
}
