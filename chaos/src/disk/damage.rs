//! Damage to what was synced: what a disk gives back years later, or after a write that it acknowledged and carried out in part.

use super::inode::{Change, Content, Inode};
use super::volume::{ROOT, Volume};
use crate::seeded::Seeded;

/// What a disk writes at once.
const SECTOR: usize = 512;

/// What happens to a file that was synced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Harm {
    /// One bit in its middle flips.
    FlippedBit,
    /// A sector in its middle is zeros: that part of a write never arrived, and what came after it did.
    LostSector,
    /// Its second half is not there.
    LostHalf,
}

impl Volume {
    /// Does harm to the biggest synced file whose path contains one of these words and whose name ends so; its path, and those of its other names after
    /// it. `None` when there is none, or it is too small for that.
    pub fn harm(&mut self, words: &[&str], ending: &str, harm: Harm, random: &mut Seeded) -> Option<Vec<String>> {
        let mut files = Vec::new();
        self.walk(ROOT, "", &mut |path, number| files.push((path.to_owned(), number)));
        let wanted = |path: &str| words.iter().any(|word| path.contains(word)) && path.ends_with(ending);
        let (path, number, _) = files
            .iter()
            .filter(|(path, _)| wanted(path))
            .filter_map(|(path, number)| match self.inodes.get(number)? {
                Inode::File(content) => Some((path, *number, content.synced_length())),
                Inode::Folder(_) => None,
            })
            .max_by_key(|(path, _, length)| (*length, *path))?;
        let Some(Inode::File(content)) = self.inodes.get_mut(&number) else {
            return None;
        };
        let others = files.iter().filter(|(other, same)| *same == number && other != path);
        let names = std::iter::once(path).chain(others.map(|(other, _)| other));
        self.harmed = Some(number);
        content.harm(harm, random).then(|| names.cloned().collect())
    }

    /// Whether the file that was harmed last still has a name, be it one that it got later.
    pub(crate) fn has_harmed_file(&self) -> bool {
        let mut found = false;
        self.walk(ROOT, "", &mut |_, number| found |= Some(number) == self.harmed);
        found
    }
}

impl Content {
    fn synced_length(&self) -> usize {
        self.kept.len().min(self.now.len())
    }

    /// Both what is there now and what a power cut would leave; false when there is too little of it.
    fn harm(&mut self, harm: Harm, random: &mut Seeded) -> bool {
        let length = self.synced_length();
        match harm {
            Harm::FlippedBit => {
                if length < 8 {
                    return false;
                }
                let at = length / 4 + random.below(length as u64 / 2) as usize;
                let bit = 1 << random.below(8);
                self.now[at] ^= bit;
                self.kept[at] ^= bit;
            }
            Harm::LostSector => {
                // One that was zeros before would be no loss.
                let middle = length / 4 / SECTOR..length * 3 / 4 / SECTOR;
                let sectors: Vec<usize> = middle
                    .map(|sector| sector * SECTOR)
                    .filter(|at| self.kept[*at..at + SECTOR].iter().any(|byte| *byte != 0))
                    .collect();
                if sectors.is_empty() {
                    return false;
                }
                let at = sectors[random.below(sectors.len() as u64) as usize];
                self.now[at..at + SECTOR].fill(0);
                self.kept[at..at + SECTOR].fill(0);
            }
            Harm::LostHalf => {
                if length < 2 {
                    return false;
                }
                self.change(Change::Resized(length / 2));
                self.sync();
            }
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use std::ffi::OsStr;

    use super::*;

    /// `/log/1.sst`, which is also `/2`, synced and all ones, harmed, after a power cut.
    fn harmed(length: usize, harm: Harm, seed: u64) -> Option<Vec<u8>> {
        let mut volume = Volume::default();
        let folder = volume.make(ROOT, OsStr::new("log"), true).unwrap();
        let file = volume.make(folder, OsStr::new("1.sst"), false).unwrap();
        volume.write(file, 0, &vec![0xFF; length]).unwrap();
        volume.link(file, ROOT, OsStr::new("2")).unwrap();
        for number in [file, folder, ROOT] {
            volume.sync(number).unwrap();
        }
        // The output of a compaction that a kill has interrupted.
        let unsynced = volume.make(folder, OsStr::new("3.sst"), false).unwrap();
        volume.write(unsynced, 0, &vec![0xFF; 2 * length]).unwrap();
        let mut random = Seeded::new(seed);
        assert_eq!(volume.harm(&["/state/"], ".sst", harm, &mut random), None);
        let names = volume.harm(&["/log/"], ".sst", harm, &mut random)?;
        assert_eq!(names, ["/log/1.sst", "/2"]);
        volume.power_cut(None);
        Some(volume.bytes(file, 0, length).unwrap().to_vec())
    }

    #[test]
    fn a_harmed_file_is_there_until_its_last_name_is_gone() {
        let (mut volume, [first, second]) = (Volume::default(), ["1.sst", "2.sst"].map(OsStr::new));
        let file = volume.make(ROOT, first, false).unwrap();
        volume.write(file, 0, &[0xFF; 100]).unwrap();
        volume.sync(file).unwrap();
        volume
            .harm(&["/"], ".sst", Harm::FlippedBit, &mut Seeded::new(1))
            .unwrap();
        volume.link(file, ROOT, second).unwrap();
        volume.unlink(ROOT, first, false).unwrap();
        assert!(volume.has_harmed_file());
        volume.unlink(ROOT, second, false).unwrap();
        volume.make(ROOT, first, false).unwrap();
        assert!(!volume.has_harmed_file());
    }

    #[test]
    fn one_bit_is_flipped_and_stays_flipped() {
        let bytes = harmed(100, Harm::FlippedBit, 1).unwrap();
        assert_eq!(bytes.iter().map(|byte| byte.count_zeros()).sum::<u32>(), 1);
    }

    #[test]
    fn one_sector_is_lost_with_something_before_and_behind_it() {
        for seed in 0..50 {
            let bytes = harmed(4_000, Harm::LostSector, seed).unwrap();
            let first = bytes.iter().position(|byte| *byte == 0).unwrap();
            assert_eq!((first % SECTOR, bytes.len()), (0, 4_000));
            assert!(first > 0 && first + SECTOR < bytes.len(), "{first}");
            assert_eq!(bytes.iter().filter(|byte| **byte == 0).count(), SECTOR);
        }
        assert_eq!(harmed(600, Harm::LostSector, 1), None, "there is no middle");
    }

    #[test]
    fn half_of_a_file_is_lost() {
        assert_eq!(harmed(101, Harm::LostHalf, 1).unwrap(), [0xFF; 50]);
    }
}
