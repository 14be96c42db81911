//! Resamples one channel to 8 kHz through a low-pass filter, so that higher frequencies do not alias.

use rubato::audioadapter_buffers::direct::InterleavedSlice;
use rubato::{Async, FixedAsync, Resampler as _, SincInterpolationParameters, SincInterpolationType, WindowFunction};

use super::{AudioError, RATE};

/// Input frames per step.
const CHUNK: usize = 1024;
/// With this length in output samples and this cutoff, the filter passes 3.4 kHz and stops 4 kHz.
const FILTER_LENGTH: u32 = 96;
const CUTOFF: f32 = 0.92;

pub(super) struct Resampler {
    rate: u32,
    /// `None` if the input already has the right rate.
    filter: Option<Async<f32>>,
    pending: Vec<f32>,
    output: Vec<i16>,
}

impl Resampler {
    pub(super) fn new(rate: u32) -> Result<Self, AudioError> {
        let length = FILTER_LENGTH * rate.max(RATE) / RATE;
        let parameters = SincInterpolationParameters::new(length as usize, WindowFunction::BlackmanHarris)
            .f_cutoff(CUTOFF)
            .oversampling_factor(32)
            .interpolation(SincInterpolationType::Linear);
        let ratio = f64::from(RATE) / f64::from(rate);
        let filter = (rate != RATE).then(|| Async::new_sinc(ratio, 1.0, &parameters, CHUNK, 1, FixedAsync::Input));
        Ok(Self {
            rate,
            filter: filter.transpose().map_err(failed)?,
            pending: Vec::new(),
            output: Vec::new(),
        })
    }

    pub(super) fn push(&mut self, samples: impl IntoIterator<Item = f32>) -> Result<(), AudioError> {
        let Some(filter) = &mut self.filter else {
            self.output.extend(samples.into_iter().map(quantize));
            return Ok(());
        };
        self.pending.extend(samples);
        for chunk in self.pending.as_chunks::<CHUNK>().0 {
            let input = InterleavedSlice::new(chunk, 1, CHUNK).map_err(failed)?;
            let output = filter.process(&input, None).map_err(failed)?;
            self.output.extend(output.take_data().into_iter().map(quantize));
        }
        self.pending.drain(..self.pending.len() / CHUNK * CHUNK);
        Ok(())
    }

    /// Flushes the filter and removes its delay. `frames` is the number of samples that were pushed.
    pub(super) fn finish(mut self, frames: u64) -> Result<Vec<i16>, AudioError> {
        let delay = self.filter.as_ref().map_or(0, |filter| filter.output_delay());
        let end = delay + (frames * u64::from(RATE) / u64::from(self.rate)) as usize;
        while self.output.len() < end {
            self.push([0.0; CHUNK])?;
        }
        self.output.truncate(end);
        self.output.drain(..delay);
        Ok(self.output)
    }
}

/// The cast saturates.
fn quantize(sample: f32) -> i16 {
    (sample * 32_768.0).round() as i16
}

fn failed(error: impl std::fmt::Display) -> AudioError {
    AudioError::Damaged(format!("failed to resample it: {error}"))
}
