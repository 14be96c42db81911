//! The small office that a `dev` federation starts with.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use fed_node_base::Outcome;

/// Their phones are left to the console's command `register`.
pub(super) const OFFLINE: [&str; 3] = ["alice", "bob", "carol"];
/// Their phones are registered at the start.
pub(super) const ONLINE: [&str; 3] = ["dave", "erin", "frank"];

pub(super) const SUMMARY: &str = "users: alice (1001), bob (1002), carol (1003); registered: dave (1004), erin (1005), \
    frank (1006)\nalso a trunk, and a DID that leads through opening hours and a menu to a ring group and a queue";

/// Writes its configuration file and its greeting, and returns the path of the former.
pub(super) fn write(folder: &Path) -> Outcome<PathBuf> {
    fs::write(folder.join("greeting.wav"), tone())?;
    let file = folder.join("office.yaml");
    fs::write(&file, include_str!("office.yaml"))?;
    fs::set_permissions(&file, fs::Permissions::from_mode(0o600))?;
    Ok(file)
}

/// One second at 440 Hz, as a WAV file with 16-bit samples.
fn tone() -> Vec<u8> {
    const RATE: u32 = 8000;
    let sample = |index| (f64::from(index) * 440.0 * std::f64::consts::TAU / f64::from(RATE)).sin() * 8000.0;
    let mut wav = [&b"RIFF"[..], &(36 + 2 * RATE).to_le_bytes(), b"WAVEfmt "].concat();
    // The length of the format, PCM with one channel, the two rates, and 2 bytes or 16 bits for a sample.
    wav.extend([16, 0x1_0001, RATE, 2 * RATE, 0x10_0002].map(u32::to_le_bytes).concat());
    wav.extend([*b"data", (2 * RATE).to_le_bytes()].concat());
    wav.extend((0..RATE).flat_map(|index| (sample(index) as i16).to_le_bytes()));
    wav
}
