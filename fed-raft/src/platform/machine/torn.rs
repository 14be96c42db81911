//! Repairs the end of RocksDB's write-ahead log after a crash, and refuses damage to anything that was synced.
//!
//! Unsynced sectors reach the disk in any order and with any content, so all damage beyond the synced mark is a torn
//! write. Without a mark, a record counts as torn only if the file ends inside it (and no flipped bit explains that),
//! or if it is the last one and contains a zeroed sector.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use super::synced::Sequence;
use crate::platform::DatabaseError;

const BLOCK: usize = 32 << 10;
const HEADER: usize = 7;
/// Records of recycled files also carry the file's number.
const LONG_HEADER: usize = 11;
const SECTOR: usize = 512;
/// A write begins with the number of its first change and how many they are.
const WRITE_HEADER: usize = 12;

/// How a file ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum End {
    Whole,
    /// What follows the sound part never was written completely.
    Torn,
    Damaged {
        at: usize,
    },
}

/// The part of a file, from its beginning, that is whole.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
struct Sound {
    bytes: usize,
    /// The first change in it and the last; 0 when there is none.
    first: Sequence,
    last: Sequence,
}

/// Cuts off what a crash left half written; how many bytes, 0 when there was nothing. All up to the change `synced` was on disk; 0 is not known.
///
/// A new file may have reached the disk before the end of the one before it did: then it is cut off as well.
///
/// # Errors
/// [`DatabaseError::Damaged`] for anything that no crash can have left; nothing has been changed then.
pub(super) fn cut_torn_tail(folder: &Path, synced: Sequence) -> Result<u64, DatabaseError> {
    let failed = |path: &Path, error: io::Error| DatabaseError::Io(format!("{}: {error}", path.display()));
    let mut cuts: Vec<Cut> = Vec::new();
    let mut last = 0;
    let paths = files(folder).map_err(|e| failed(folder, e))?;
    for path in &paths {
        let bytes = fs::read(path).map_err(|e| failed(path, e))?;
        let (sound, end) = look(&bytes);
        let cut = |keep| Cut {
            path: path.clone(),
            keep,
            length: bytes.len(),
        };
        if let Some(before) = cuts.first() {
            let may_be_synced = synced == 0 || (1..=synced).contains(&sound.first);
            if may_be_synced && !bytes.is_empty() {
                return Err(before.is_damage());
            }
            cuts.push(cut(0));
            continue;
        }
        let lacks_some = last != 0 && sound.first > last + 1 && synced != 0;
        if lacks_some && synced < sound.first {
            if last < synced {
                return Err(cut(0).is_damage());
            }
            cuts.push(cut(0));
            continue;
        }
        last = last.max(sound.last);
        match end {
            End::Whole => {}
            // A sector that is lost later looks like one that never was written. Without a whole write nothing tells the two apart before the
            // database is open.
            End::Torn if last == 0 || last >= synced => cuts.push(cut(sound.bytes)),
            End::Torn => return Err(cut(sound.bytes).is_damage()),
            End::Damaged { at } => {
                if last == 0 && synced != 0 {
                    last = flushed(folder, &paths).map_err(|e| failed(folder, e))?;
                }
                if synced == 0 || last < synced {
                    return Err(cut(at).is_damage());
                }
                cuts.push(cut(sound.bytes));
            }
        }
    }
    // A crash in here leaves something that the next start cuts off.
    for cut in cuts.iter().rev() {
        cut.make().map_err(|e| failed(&cut.path, e))?;
    }
    Ok(cuts.iter().map(|cut| (cut.length - cut.keep) as u64).sum())
}

/// The last change that the database has without its write-ahead files; 0 if it does not open without them.
///
/// The files are renamed meanwhile, because RocksDB's own recovery skips over some damage. A crash in here amounts to
/// cutting them off, which the next start checks against the synced mark.
fn flushed(folder: &Path, files: &[PathBuf]) -> io::Result<Sequence> {
    for path in files.iter().rev() {
        fs::rename(path, path.with_extension("torn"))?;
    }
    let mut options = rocksdb::Options::default();
    options.set_track_and_verify_wals_in_manifest(true);
    let last = rocksdb::DB::open_for_read_only(&options, folder, false).map_or(0, |db| db.latest_sequence_number());
    for path in files {
        fs::rename(path.with_extension("torn"), path)?;
    }
    Ok(last)
}

/// A file of which only the beginning is kept.
struct Cut {
    path: PathBuf,
    keep: usize,
    length: usize,
}

impl Cut {
    fn make(&self) -> io::Result<()> {
        let file = File::options().write(true).open(&self.path)?;
        file.set_len(self.keep as u64)?;
        file.sync_all()
    }

    fn is_damage(&self) -> DatabaseError {
        let (name, at, length) = (self.path.display(), self.keep, self.length);
        DatabaseError::Damaged(format!(
            "the write-ahead log {name} is damaged at byte {at} of {length}"
        ))
    }
}

/// The write-ahead files, oldest first.
fn files(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let mut numbered = Vec::new();
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        let number = path.file_stem().and_then(|stem| stem.to_str()?.parse::<u64>().ok());
        if let (Some(number), Some("log")) = (number, path.extension().and_then(|e| e.to_str())) {
            numbered.push((number, path));
        }
    }
    numbered.sort();
    Ok(numbered.into_iter().map(|(_, path)| path).collect())
}

/// What is whole of a file, and how it ends.
fn look(bytes: &[u8]) -> (Sound, End) {
    let (mut position, mut sound) = (0, Sound::default());
    let (mut in_parts, mut begins) = (false, Vec::with_capacity(WRITE_HEADER));
    loop {
        let left = BLOCK - position % BLOCK;
        if left < HEADER {
            position += left;
        }
        if position >= bytes.len() {
            // A record in parts whose last part is missing; or a few bytes that fill up a block.
            return (sound, if in_parts { End::Torn } else { End::Whole });
        }
        let rest = &bytes[position..];
        let record = match record(rest, position) {
            Ok(record) => record,
            Err(end) => return (sound, end),
        };
        position += record.len();
        let (kind, header) = (record[HEADER - 1], header_of(record[HEADER - 1]));
        // Other kinds tell how the file is to be read.
        if matches!(kind, 1..=8) {
            let wanted = WRITE_HEADER - begins.len();
            begins.extend(record[header..].iter().take(wanted));
        }
        in_parts = matches!(kind, 2 | 3 | 6 | 7);
        if !in_parts {
            sound.bytes = position;
            if let Some((first, last)) = changes(&begins) {
                sound.last = sound.last.max(last);
                sound.first = if sound.first == 0 { first } else { sound.first };
            }
            begins.clear();
        }
    }
}

/// The whole record that `rest` begins with, at this position of its file; else how the file ends there.
fn record(rest: &[u8], position: usize) -> Result<&[u8], End> {
    let [_, _, _, _, l0, l1, kind, ..] = *rest else {
        return Err(End::Torn);
    };
    let length = usize::from(u16::from_le_bytes([l0, l1]));
    let damaged = End::Damaged { at: position };
    let torn_if = |torn: bool| Err(if torn { End::Torn } else { damaged });
    if kind == 0 && length == 0 {
        return torn_if(rest.iter().all(|byte| *byte == 0));
    }
    let whole = header_of(kind) + length;
    if whole > BLOCK - position % BLOCK {
        return Err(damaged);
    }
    let Some(record) = rest.get(..whole) else {
        return torn_if(!is_whole_but_for_a_bit(rest));
    };
    if is_whole(record) {
        return Ok(record);
    }
    let is_last = rest[record.len()..].iter().all(|byte| *byte == 0);
    torn_if(is_last && has_lost_sector(record, position))
}

/// The first and the last change of the write that begins so, if there is any in it.
fn changes(begins: &[u8]) -> Option<(Sequence, Sequence)> {
    let (first, count) = begins.split_first_chunk()?;
    let first = Sequence::from_le_bytes(*first);
    let count = u32::from_le_bytes(count.try_into().ok()?);
    (count > 0).then(|| (first, first + u64::from(count) - 1))
}

fn header_of(kind: u8) -> usize {
    if matches!(kind, 5..=8 | 11 | 131) {
        LONG_HEADER
    } else {
        HEADER
    }
}

/// Whether the record, header and all, has the checksum that it says.
fn is_whole(record: &[u8]) -> bool {
    let [c0, c1, c2, c3, _, _, body @ ..] = record else {
        return false;
    };
    masked(crc32c::crc32c(body)) == u32::from_le_bytes([*c0, *c1, *c2, *c3])
}

/// Whether what begins here is a record that says a wrong length or kind, by one bit.
fn is_whole_but_for_a_bit(rest: &[u8]) -> bool {
    let mut bytes = rest.to_vec();
    (4..HEADER)
        .flat_map(|at| (0..8).map(move |bit| (at, 1 << bit)))
        .any(|(at, bit)| {
            bytes[at] ^= bit;
            let length = usize::from(u16::from_le_bytes([bytes[4], bytes[5]]));
            let whole = bytes.get(..header_of(bytes[6]) + length).is_some_and(is_whole);
            bytes[at] ^= bit;
            whole
        })
}

/// RocksDB stores checksums changed, so that a checksum of a checksum is no trivial value.
fn masked(crc: u32) -> u32 {
    crc.rotate_right(15).wrapping_add(0xa282_ead8)
}

/// Whether a sector of the file that lies wholly in the record is zeros.
fn has_lost_sector(record: &[u8], position: usize) -> bool {
    let first = position.next_multiple_of(SECTOR) - position;
    let (sectors, _) = record.get(first..).unwrap_or_default().as_chunks::<SECTOR>();
    sectors.contains(&[0; SECTOR])
}

#[cfg(test)]
mod tests;
