//! Searches for the most that the servers carry together.

use std::thread;
use std::time::Duration;

use anyhow::{Result, ensure};
use fed_tests::join;
use fed_tests::sipp::load::Load;

use crate::office::{Office, audio_during, calls};

/// Calls with audio begin at this rate, far below any limit.
const RAMP: f64 = 10.0;
const LISTEN: Duration = Duration::from_secs(5);

/// The highest value that passes, to within an eighth.
fn highest(start: f64, mut passes: impl FnMut(f64) -> Result<bool>) -> Result<f64> {
    let (mut low, mut high) = (0.0, start);
    while passes(high)? {
        (low, high) = (high, 2.0 * high);
    }
    while high - low > high / 8.0 {
        ensure!(high > 1.0, "even the lightest load fails");
        let middle = (low + high) / 2.0;
        *(if passes(middle)? { &mut low } else { &mut high }) = middle;
    }
    Ok(low)
}

pub(crate) fn highest_rate(office: &Office<'_>, step: Duration) -> Result<f64> {
    let rate = highest(64.0, |rate| {
        let outcome = office.offer(office.callers.len(), calls(rate, step))?;
        office.clear()?;
        let (failed, all) = (outcome.calls - outcome.completed + outcome.slow, outcome.calls);
        println!(
            "    {rate:.0} calls/s: {failed} of {all} failed or slow, {} with 503",
            outcome.refused
        );
        Ok(failed * 1_000 < all)
    })?;
    println!("  highest rate with under 0.1 % failures: {rate:.0} calls/s");
    Ok(rate)
}

pub(crate) fn most_calls(office: &Office<'_>) -> Result<f64> {
    let most = highest(200.0, |count| {
        let time = Duration::from_secs_f64(count / RAMP);
        let load = Load {
            rate: RAMP,
            time,
            length: time + LISTEN,
            has_audio: true,
        };
        let probe = office.echo_call()?;
        let (audio, outcome) = thread::scope(|scope| {
            let run = scope.spawn(|| office.offer(office.callers.len(), load));
            // Every call is up from the end of the ramp until the first one ends.
            thread::sleep(time);
            // The measuring window.
            (audio_during(&probe, || thread::sleep(LISTEN)).0, join(run))
        });
        let failed = outcome.map(|outcome| outcome.calls - outcome.completed)?;
        office.clear()?;
        println!(
            "    {count:.0} calls: {failed} failed, {:.1} % of the audio",
            100.0 * audio
        );
        Ok((failed as f64) < count / 1_000.0 && audio >= 0.99)
    })?;
    println!("  most concurrent calls with 99 % of their audio: {most:.0}");
    Ok(most)
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_search_ends_just_below_the_limit() {
        for limit in [5.0, 64.0, 333.0] {
            let found = super::highest(64.0, |value| Ok(value <= limit)).expect("found");
            assert!((limit * 7.0 / 8.0..=limit).contains(&found), "{found} for {limit}");
        }
        assert!(super::highest(64.0, |_| Ok(false)).is_err());
    }
}
