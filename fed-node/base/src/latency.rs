//! Measures the disk, and summarises measured times.

use std::fs::File;
use std::io::Write;
use std::path::Path;
use std::time::{Duration, Instant};

use fed_proto::client as pb;

pub const SAMPLES: usize = 60;
/// One measurement ends after this time with the samples it has.
pub const AT_MOST: Duration = Duration::from_secs(10);
/// What is written and synced each time.
const BLOCK: [u8; 4096] = [0x5a; 4096];
/// Times of a small write with its sync, in the folder's file system.
///
/// # Errors
/// When the folder cannot be written to.
pub fn fsync(folder: &Path) -> std::io::Result<Vec<Duration>> {
    let path = folder.join("perf-probe");
    let measured = measure_file(&path);
    let removed = std::fs::remove_file(&path);
    let measured = measured?;
    removed?;
    Ok(measured)
}

fn measure_file(path: &Path) -> std::io::Result<Vec<Duration>> {
    let mut file = File::create(path)?;
    let begun = Instant::now();
    let mut times = Vec::new();
    while times.len() < SAMPLES && begun.elapsed() < AT_MOST {
        let one = Instant::now();
        file.write_all(&BLOCK)?;
        file.sync_data()?;
        times.push(one.elapsed());
    }
    Ok(times)
}

/// How long another member took to answer, to 2 ms.
pub fn round_trip_ms(answer: &pb::NodeAnswer) -> Option<u64> {
    Some(answer.clock_within_ms.checked_sub(1)?.saturating_mul(2) + 1)
}

/// The distribution of some times; none of no times.
pub fn latency(mut times: Vec<Duration>) -> Option<pb::Latency> {
    times.sort_unstable();
    let micros = |time: &Duration| u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
    let at = |percent: usize| times.get((times.len() * percent / 100).min(times.len() - 1));
    Some(pb::Latency {
        samples: u32::try_from(times.len()).unwrap_or(u32::MAX),
        max_us: times.last().map(micros)?,
        p50_us: at(50).map(micros)?,
        p99_us: at(99).map(micros)?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_distribution_has_its_middle_and_its_end() {
        let latency = latency((1..=100).rev().map(Duration::from_micros).collect()).unwrap();
        assert_eq!(
            (latency.samples, latency.p50_us, latency.p99_us, latency.max_us),
            (100, 51, 100, 100)
        );
        assert!(super::latency(Vec::new()).is_none());
    }

    #[test]
    fn measuring_leaves_nothing_behind() {
        let folder = tempfile::tempdir().unwrap();
        assert!(!fsync(folder.path()).unwrap().is_empty());
        assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0);
    }
}
