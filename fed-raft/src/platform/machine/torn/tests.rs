use super::*;
use rocksdb::{DB, Options, WriteBatch, WriteOptions};

/// What RocksDB itself writes: records of many sizes, some over several blocks.
fn written() -> (tempfile::TempDir, PathBuf) {
    let folder = tempfile::tempdir().expect("a folder");
    let mut options = Options::default();
    options.create_if_missing(true);
    let db = DB::open(&options, folder.path()).expect("opens");
    for n in 0..40_usize {
        let mut batch = WriteBatch::default();
        batch.put(n.to_be_bytes(), vec![7; n * n * 50]);
        db.write_opt(batch, &WriteOptions::default()).expect("written");
    }
    db.flush_wal(true).expect("synced");
    drop(db);
    let files = files(folder.path()).expect("readable");
    let largest = files
        .into_iter()
        .max_by_key(|path| path.metadata().map_or(0, |m| m.len()));
    (folder, largest.expect("a write-ahead log"))
}

fn keys(folder: &Path) -> usize {
    let mut options = Options::default();
    options.set_wal_recovery_mode(rocksdb::DBRecoveryMode::TolerateCorruptedTailRecords);
    let db = DB::open(&options, folder).expect("opens");
    (0..40_usize)
        .take_while(|n| matches!(db.get(n.to_be_bytes()), Ok(Some(_))))
        .count()
}

#[test]
fn what_rocksdb_wrote_is_whole() {
    let (folder, path) = written();
    assert_eq!(look(&fs::read(path).expect("readable")).1, End::Whole);
    assert_eq!(cut_torn_tail(folder.path(), 0).expect("whole"), 0);
    assert_eq!(keys(folder.path()), 40);
}

#[test]
fn a_file_that_ends_anywhere_is_cut_after_its_last_whole_record() {
    let (_folder, path) = written();
    let bytes = fs::read(path).expect("readable");
    for end in (0..bytes.len()).step_by(997) {
        match look(&bytes[..end]) {
            (_, End::Whole) => {}
            (sound, End::Torn) => {
                assert!(sound.bytes <= end);
                assert_eq!(look(&bytes[..sound.bytes]), (sound, End::Whole), "cut at {end}");
            }
            (_, End::Damaged { at }) => panic!("cut at {end}: damaged at {at}"),
        }
    }
}

#[test]
fn a_torn_last_record_is_cut_off_and_the_rest_opens() {
    for lost_sector in [false, true] {
        let (folder, path) = written();
        let mut bytes = fs::read(&path).expect("readable");
        let whole = bytes.len();
        if lost_sector {
            let sector = (whole - 2000) / SECTOR * SECTOR;
            bytes[sector..sector + SECTOR].fill(0);
        } else {
            bytes.truncate(whole - 700);
        }
        fs::write(&path, &bytes).expect("written");
        let lost = cut_torn_tail(folder.path(), 0).expect("repaired");
        assert!(lost > 0);
        assert_eq!(cut_torn_tail(folder.path(), 0).expect("whole"), 0, "once");
        assert_eq!(keys(folder.path()), 39);
    }
}

#[test]
fn a_flipped_bit_is_damage_wherever_it_is() {
    let (_folder, path) = written();
    let bytes = fs::read(path).expect("readable");
    let ends = [100, bytes.len() / 3, bytes.len() / 2, bytes.len() - 10];
    for at in ends {
        let mut flipped = bytes.clone();
        flipped[at] ^= 0x10;
        assert!(matches!(look(&flipped).1, End::Damaged { .. }), "at {at}");
    }
    // Every bit of a file that is all last block: lengths that now reach beyond its end among them.
    let short = &bytes[..5_000];
    let (Sound { bytes: whole, .. }, End::Torn) = look(short) else {
        panic!("the file is longer")
    };
    let mut flipped = short[..whole].to_vec();
    for (at, bit) in (0..whole).flat_map(|at| (0..8).map(move |bit| (at, 1 << bit))) {
        flipped[at] ^= bit;
        assert!(matches!(look(&flipped).1, End::Damaged { .. }), "at {at}, {bit}");
        flipped[at] ^= bit;
    }
}

#[test]
fn what_was_synced_is_never_cut_off() {
    for zeros in [false, true] {
        let (folder, path) = written();
        let mut bytes = fs::read(&path).expect("readable");
        let from = bytes.len() / SECTOR * SECTOR - 4 * SECTOR;
        bytes[from..].fill(0);
        if !zeros {
            bytes.truncate(from + 100);
        }
        fs::write(&path, &bytes).expect("written");
        // Each write was one change.
        let refused = cut_torn_tail(folder.path(), 40).expect_err("refused");
        assert!(matches!(refused, DatabaseError::Damaged(_)), "{refused}");
        assert_eq!(fs::read(&path).expect("readable"), bytes, "left as it was");
        assert!(cut_torn_tail(folder.path(), 39).expect("repaired") > 0);
    }
}

#[test]
fn any_damage_is_repaired_beyond_the_synced_mark_and_refused_before_it() {
    for (offset, length, fill) in [(0, 7, 0), (20, 100, 0), (4, 2, 0xff), (30, 1, 6), (0, 40_000, 0x5a)] {
        let (folder, path) = written();
        let mut bytes = fs::read(&path).expect("readable");
        let (sound, _) = look(&bytes[..bytes.len() / 2]);
        bytes[sound.bytes + offset..][..length].fill(fill);
        fs::write(&path, &bytes).expect("written");
        cut_torn_tail(folder.path(), sound.last + 1).expect_err("the record was synced");
        assert_eq!(fs::read(&path).expect("readable"), bytes);
        cut_torn_tail(folder.path(), sound.last).expect("repaired");
        assert_eq!(keys(folder.path()) as u64, sound.last);
    }
}

#[test]
fn a_damaged_first_record_is_judged_by_what_was_flushed() {
    let (folder, _) = written();
    let db = DB::open_default(folder.path()).expect("opens, and flushes 40 changes");
    db.put("first", [7; 100]).expect("written");
    db.put("second", [7; 100]).expect("written");
    drop(db);
    let path = files(folder.path()).expect("readable").pop().expect("a file");
    let mut bytes = fs::read(&path).expect("readable");
    bytes[..50].fill(0);
    fs::write(&path, &bytes).expect("written");
    cut_torn_tail(folder.path(), 41).expect_err("the record was synced");
    assert_eq!(fs::read(&path).expect("readable"), bytes);
    cut_torn_tail(folder.path(), 40).expect("repaired");
    assert_eq!(keys(folder.path()), 40);
}

#[test]
fn zeros_where_nothing_was_written_are_cut_off() {
    let (folder, path) = written();
    let mut bytes = fs::read(&path).expect("readable");
    bytes.extend([0; 5000]);
    fs::write(&path, &bytes).expect("written");
    assert_eq!(cut_torn_tail(folder.path(), 0).expect("repaired"), 5000);
    assert_eq!(keys(folder.path()), 40);
}

#[test]
fn a_torn_file_before_another_is_damage() {
    let (folder, path) = written();
    let bytes = fs::read(&path).expect("readable");
    fs::write(&path, &bytes[..bytes.len() - 700]).expect("written");
    fs::write(folder.path().join("999999.log"), &bytes).expect("written");
    let refused = cut_torn_tail(folder.path(), 0).expect_err("refused");
    assert!(matches!(refused, DatabaseError::Damaged(_)), "{refused}");
}

/// A log in several files: what one column family still has in memory keeps them all.
fn in_files(folder: &Path, files_wanted: usize) -> Vec<PathBuf> {
    let mut options = Options::default();
    options.create_if_missing(true);
    options.create_missing_column_families(true);
    let db = DB::open_cf(&options, folder, ["default", "kept"]).expect("opens");
    let kept = db.cf_handle("kept").expect("there");
    db.put_cf(kept, "first", "").expect("written");
    for n in 0..files_wanted {
        let mut batch = WriteBatch::default();
        batch.put(n.to_be_bytes(), vec![7; 3_000]);
        batch.delete_range(&b"a"[..], &b"b"[..]);
        db.write_opt(batch, &WriteOptions::default()).expect("written");
        db.write_opt(WriteBatch::default(), &WriteOptions::default())
            .expect("of nothing");
        db.flush_wal(true).expect("synced");
        if n + 1 < files_wanted {
            db.flush().expect("a new file");
        }
    }
    drop(db);
    let files = files(folder).expect("readable");
    files
        .into_iter()
        .filter(|path| path.metadata().is_ok_and(|m| m.len() > 0))
        .collect()
}

fn changes_of(path: &Path) -> (Sequence, Sequence) {
    let (sound, end) = look(&fs::read(path).expect("readable"));
    assert_eq!(end, End::Whole);
    (sound.first, sound.last)
}

#[test]
fn each_file_goes_on_where_the_one_before_it_ended() {
    let folder = tempfile::tempdir().expect("a folder");
    let files = in_files(folder.path(), 6);
    assert!(files.len() >= 5, "{files:?}");
    let changes: Vec<_> = files.iter().map(|path| changes_of(path)).collect();
    for pair in changes.windows(2) {
        assert_eq!(pair[0].1 + 1, pair[1].0, "{changes:?}");
    }
    assert_eq!(cut_torn_tail(folder.path(), changes[5].1).expect("whole"), 0);
}

#[test]
fn what_follows_a_file_that_ends_early_is_cut_off_unless_it_was_synced() {
    for torn in [false, true] {
        let folder = tempfile::tempdir().expect("a folder");
        let files = in_files(folder.path(), 3);
        let (last, before) = (files.last().expect("three"), &files[files.len() - 2]);
        let (first_after, synced_all) = changes_of(last);
        let bytes = fs::read(before).expect("readable");
        // Of its one write nothing is left, or a part.
        fs::write(before, &bytes[..if torn { 1_000 } else { 0 }]).expect("written");
        assert!(
            cut_torn_tail(folder.path(), first_after - 1).is_err(),
            "that write had been synced"
        );
        if torn {
            assert!(cut_torn_tail(folder.path(), synced_all).is_err(), "and what follows");
        }
        let synced = changes_of(&files[files.len() - 3]).1;
        let lost = cut_torn_tail(folder.path(), synced).expect("repaired");
        assert!(lost > 3_000, "{lost}");
        assert_eq!(last.metadata().expect("still there").len(), 0);
        assert_eq!(cut_torn_tail(folder.path(), synced).expect("whole"), 0, "once");
    }
}
