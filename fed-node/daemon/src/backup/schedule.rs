//! Backups by themselves: the leader makes them, the other nodes do not.
//!
//! When one is due is read off the names of those in the folder, so that a restart does not make one early. A new leader whose
//! folder lacks them makes one at once: let the nodes share the folder, or take the few more. A name from the future was given while a
//! clock was wrong: such a backup puts none off, and is the first to go.
//!
//! A backup that lacks audio or was made without a quorum is named as incomplete, and never displaces a complete one.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use fed_ari::services::Metric;
use fed_core::map::{FederationMap, MapView};
use fed_node_base::codes::Code;
use fed_node_base::config::{BackupConfig, Secret};
use fed_node_base::time::unix_now;
use fed_raft::Cluster;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use super::file::Writing;
use super::head::Head;
use super::source::{Making, Source};
use super::{rehearsal, scratch, space};

const PREFIX: &str = "federation-";
const SUFFIX: &str = ".fedbackup";
/// Precedes the suffix.
const INCOMPLETE: &str = ".incomplete";
/// A temporary file that has not changed for this long belongs to no running process.
const ABANDONED: Duration = Duration::from_secs(3_600);
/// Between two looks whether one is due, and after a failure.
const LOOK: Duration = Duration::from_secs(1);
const AFTER_FAILURE: Duration = Duration::from_secs(60);

/// What became of them, for metrics.
#[derive(Debug, Clone, Default)]
pub struct Scheduled(Arc<Mutex<Record>>);

#[derive(Debug, Clone, Copy, Default)]
struct Record {
    made: u64,
    incomplete: u64,
    failed: u64,
    last_made_at: u64,
    last_revision: u64,
    every: Duration,
}

impl Scheduled {
    /// Begins with the newest backup that is in the folder, so that a restart forgets none.
    #[must_use]
    pub fn of(config: &BackupConfig) -> Self {
        let mut record = Record {
            every: config.every,
            ..Record::default()
        };
        if !config.every.is_zero()
            && let Some(newest) = past(&config.dir, unix_now()).rfind(|kept| kept.complete)
        {
            (record.last_made_at, record.last_revision) = (newest.made_at, newest.revision);
        }
        Self(Arc::new(Mutex::new(record)))
    }

    /// In the text format that Prometheus reads.
    #[must_use]
    pub fn metrics(&self) -> String {
        let record = *self.0.lock();
        let results = [
            ("made", record.made),
            ("incomplete", record.incomplete),
            ("failed", record.failed),
        ];
        let newest = "Creation time of the newest complete scheduled backup known to this node; 0 if there is none.";
        let interval = "Time between two scheduled backups (backup.every); 0: none are made.";
        [
            Metric::counter("fed_node_backups", "Scheduled backups that this node made, by result.")
                .by("result", results),
            Metric::gauge("fed_node_backup_last_timestamp_seconds", newest).of(record.last_made_at),
            Metric::gauge(
                "fed_node_backup_last_revision",
                "Revision of the newest scheduled backup.",
            )
            .of(record.last_revision),
            Metric::gauge("fed_node_backup_interval_seconds", interval).of(record.every.as_secs()),
        ]
        .concat()
    }
}

/// Everything the schedule needs.
pub struct Schedule {
    /// Whose leader makes them.
    pub cluster: Cluster<FederationMap>,
    /// What they are made of.
    pub source: Source,
    /// When, how many, and where.
    pub config: BackupConfig,
    /// What became of them.
    pub scheduled: Scheduled,
}

impl Schedule {
    /// Makes them until `stop`.
    pub async fn run(self, stop: CancellationToken) {
        let dir = self.config.dir.clone();
        // Another node may be writing to a shared folder.
        tokio::task::spawn_blocking(move || sweep(&dir, ABANDONED));
        // Not only when the first one is due, which may be tomorrow.
        if let Err(why) = self.config.key() {
            tracing::error!(why, "cannot create backups [{}]", Code::BackupNotMade);
        }
        loop {
            let pause = if self.leads() && self.is_due() {
                // Not at the start: a node that has just joined does not have the map yet.
                if rehearsal::is_marked(&MapView::new(&self.cluster.local())) {
                    return tracing::warn!("this federation is a rehearsal: it makes no scheduled backups");
                }
                self.make_one().await
            } else {
                LOOK
            };
            tokio::select! {
                () = stop.cancelled() => return,
                () = tokio::time::sleep(pause) => {}
            }
        }
    }

    fn leads(&self) -> bool {
        let status = self.cluster.status();
        status.quorum && status.leader == Some(status.node)
    }

    fn is_due(&self) -> bool {
        is_due(&self.config.dir, self.config.every, unix_now())
    }

    async fn make_one(&self) -> Duration {
        match self.make().await {
            Ok((path, _, Some(why))) => {
                self.scheduled.0.lock().incomplete += 1;
                tracing::error!(file = %path.display(), why, "the scheduled backup is incomplete; the complete ones are kept");
                LOOK
            }
            Ok((path, head, None)) => {
                tracing::info!(file = %path.display(), "backup saved and verified to {}", head.summary());
                let mut record = self.scheduled.0.lock();
                record.made += 1;
                (record.last_made_at, record.last_revision) = (unix_now(), head.revision);
                LOOK
            }
            Err(why) => {
                self.scheduled.0.lock().failed += 1;
                tracing::error!(folder = %self.config.dir.display(), %why, "the scheduled backup failed; retrying in a minute [{}]", Code::BackupNotMade);
                AFTER_FAILURE
            }
        }
    }

    async fn make(&self) -> Result<Saved, String> {
        let key = self.config.key()?;
        space::check(&self.source.staging(), 0, &self.source.disk).map_err(|error| error.to_string())?;
        let made = self.source.make().await?;
        let (config, source) = (self.config.clone(), self.source.clone());
        let saved = tokio::task::spawn_blocking(move || save(&made, &source, &config, &key));
        saved.await.map_err(|error| error.to_string())?
    }
}

/// The file, its head, and why it is incomplete, if it is.
type Saved = (PathBuf, Head, Option<String>);

/// Writes and verifies a backup, and then deletes old ones. Blocks.
fn save(made: &Making, source: &Source, config: &BackupConfig, key: &Secret) -> Result<Saved, String> {
    let (dir, staging, state) = (&config.dir, source.staging(), made.head().bytes);
    std::fs::create_dir_all(dir).map_err(|error| error.to_string())?;
    sweep(dir, Duration::ZERO);
    // Verification unpacks the state again, perhaps on the same disk.
    space::check(dir, made.most_bytes() + state, &source.disk)
        .and_then(|()| space::check(&staging, state, &source.disk))
        .map_err(|error| error.to_string())?;
    let stem = format!("{PREFIX}{}-r{}", unix_now(), made.head().revision);
    let path = |mark: &str| dir.join(format!("{stem}{mark}{SUFFIX}"));
    let mut writing = Writing::begin(&path(""), key).map_err(|failure| failure.message)?;
    let defect = match made.pack_counting(space::Guarded::new(&mut writing, dir, &source.disk)) {
        Ok(0) if made.head().complete => None,
        Ok(0) => Some("the node had no quorum".to_owned()),
        Ok(missing) => Some(format!(
            "no reachable node has the audio of {missing} voicemail message(s) or sound(s)"
        )),
        Err(error) => {
            writing.discard();
            return Err(error.to_string());
        }
    };
    let path = path(if defect.is_some() { INCOMPLETE } else { "" });
    let (head, _) = writing.keep(&path, key, &staging).map_err(|failure| failure.message)?;
    drop_old(dir, config.keep, unix_now());
    Ok((path, head, defect))
}

/// Removes what interrupted backups left: the schedule's partial files of at least this age, and the unencrypted folders
/// of older versions or of a killed `backup create`.
fn sweep(dir: &Path, partial_age: Duration) {
    for entry in std::fs::read_dir(dir).into_iter().flatten().flatten() {
        let (name, path) = (entry.file_name().to_string_lossy().into_owned(), entry.path());
        let modified = entry.metadata().and_then(|found| found.modified()).ok();
        let age = modified.and_then(|at| at.elapsed().ok()).unwrap_or_default();
        let random = name.strip_prefix(scratch::PREFIX).unwrap_or_default();
        let is_scratch = random.len() == 16 && random.bytes().all(|byte| byte.is_ascii_hexdigit());
        let removed = if is_scratch && age >= ABANDONED {
            std::fs::remove_dir_all(&path)
        } else if name.strip_suffix(".part").and_then(named).is_some() && age >= partial_age {
            std::fs::remove_file(&path)
        } else {
            continue;
        };
        if let Err(error) = removed {
            tracing::warn!(file = %path.display(), %error, "failed to remove what an interrupted backup left");
        }
    }
}

/// A backup that a schedule made, by its name.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Kept {
    /// Seconds since 1970.
    made_at: u64,
    revision: u64,
    complete: bool,
    path: PathBuf,
}

/// The backups in the folder that a schedule made, by when.
fn kept(dir: &Path) -> Vec<Kept> {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    let mut found: Vec<_> = entries
        .filter_map(|entry| {
            let (made_at, revision, complete) = named(entry.file_name().to_str()?)?;
            let path = entry.path();
            Some(Kept {
                made_at,
                revision,
                complete,
                path,
            })
        })
        .collect();
    found.sort();
    found
}

/// When a backup of this name was made, of which revision, and whether it is complete.
fn named(name: &str) -> Option<(u64, u64, bool)> {
    let stem = name.strip_prefix(PREFIX)?.strip_suffix(SUFFIX)?;
    let incomplete = stem.strip_suffix(INCOMPLETE);
    let (made_at, revision) = incomplete.unwrap_or(stem).split_once("-r")?;
    Some((made_at.parse().ok()?, revision.parse().ok()?, incomplete.is_none()))
}

/// How far the clocks of the nodes that lead in turn may lie apart, in seconds: a name so much ahead is not yet one from the future.
const CLOCKS_APART: u64 = 300;

/// Whether a backup is due at this time, in seconds since 1970.
fn is_due(dir: &Path, every: Duration, now: u64) -> bool {
    past(dir, now)
        .next_back()
        .is_none_or(|newest| now >= newest.made_at.saturating_add(every.as_secs()))
}

/// Those that are not dated in the future, oldest first.
fn past(dir: &Path, now: u64) -> impl DoubleEndedIterator<Item = Kept> {
    kept(dir)
        .into_iter()
        .filter(move |kept| !is_of_the_future(kept.made_at, now))
}

fn is_of_the_future(made_at: u64, now: u64) -> bool {
    made_at > now.saturating_add(CLOCKS_APART)
}

/// Keeps `keep` complete backups, and up to `keep` incomplete ones that are newer than the oldest of those. Backups from
/// the future count as the oldest.
fn drop_old(dir: &Path, keep: usize, now: u64) {
    let mut found = kept(dir);
    found.sort_by_key(|kept| (!is_of_the_future(kept.made_at, now), kept.made_at));
    let (mut complete_kept, mut incomplete_kept) = (0, 0);
    for Kept { path, complete, .. } in found.into_iter().rev() {
        if complete_kept < keep && complete {
            complete_kept += 1;
        } else if complete_kept < keep && incomplete_kept < keep {
            incomplete_kept += 1;
        } else if let Err(error) = std::fs::remove_file(&path) {
            tracing::warn!(file = %path.display(), %error, "failed to remove an old backup");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_schedules_own_files_count_and_the_oldest_go() {
        let folder = tempfile::tempdir().unwrap();
        for name in [
            "federation-100-r7.fedbackup",
            "federation-300-r9.fedbackup",
            "federation-200-r8.fedbackup",
            "federation-400-r9.fedbackup.part",
            "mine.fedbackup",
            "federation-1-rx.fedbackup",
        ] {
            std::fs::write(folder.path().join(name), "").unwrap();
        }
        let times = |folder: &Path| kept(folder).into_iter().map(|kept| kept.made_at).collect::<Vec<_>>();
        assert_eq!(times(folder.path()), [100, 200, 300]);
        drop_old(folder.path(), 2, 300);
        assert_eq!(times(folder.path()), [200, 300]);
        assert!(folder.path().join("mine.fedbackup").exists());
    }

    #[test]
    fn a_backup_that_a_wrong_clock_dated_in_the_future_puts_none_off_and_is_the_first_to_go() {
        let folder = tempfile::tempdir().unwrap();
        let make = |at: u64| std::fs::write(folder.path().join(format!("{PREFIX}{at}-r7{SUFFIX}")), "").unwrap();
        let hour = Duration::from_secs(3_600);
        let now = 1_000_000;
        make(now - 7_200);
        make(now + 10 * 365 * 86_400);
        assert!(
            is_due(folder.path(), hour, now),
            "the last one that counts is two hours old"
        );
        make(now);
        assert!(!is_due(folder.path(), hour, now));
        drop_old(folder.path(), 2, now);
        let times: Vec<u64> = kept(folder.path()).into_iter().map(|kept| kept.made_at).collect();
        assert_eq!(times, [now - 7_200, now]);
        // Another node's clock, a little ahead.
        make(now + 60);
        assert!(!is_due(folder.path(), hour, now + 3_600), "made 59 minutes ago");
        assert!(is_due(folder.path(), hour, now + 3_660));
    }

    #[test]
    fn a_node_that_starts_again_knows_the_newest_backup_of_its_folder() {
        let folder = tempfile::tempdir().unwrap();
        let now = unix_now();
        for name in [
            format!("{PREFIX}{}-r7{SUFFIX}", now - 7_200),
            format!("{PREFIX}{}-r9{SUFFIX}", now - 3_600),
            format!("{PREFIX}{}-r8{SUFFIX}", now + 86_400),
        ] {
            std::fs::write(folder.path().join(name), "").unwrap();
        }
        let mut config = BackupConfig {
            every: Duration::from_secs(3_600),
            keep: 3,
            dir: folder.path().to_owned(),
            key_file: None,
        };
        let text = Scheduled::of(&config).metrics();
        for line in [
            format!("fed_node_backup_last_timestamp_seconds {}\n", now - 3_600),
            "fed_node_backup_last_revision 9\n".to_owned(),
            "fed_node_backup_interval_seconds 3600\n".to_owned(),
        ] {
            assert!(text.contains(&line), "{line}: {text}");
        }
        config.every = Duration::ZERO;
        let none = Scheduled::of(&config).metrics();
        assert!(
            none.contains("fed_node_backup_interval_seconds 0\n") && none.contains("last_timestamp_seconds 0\n"),
            "{none}"
        );
    }

    #[test]
    fn incomplete_backups_rotate_among_themselves_until_complete_ones_replace_them() {
        let folder = tempfile::tempdir().unwrap();
        let mut left = Vec::new();
        for (at, mark) in (1..).zip(["", "", INCOMPLETE, INCOMPLETE, INCOMPLETE, "", ""]) {
            std::fs::write(folder.path().join(format!("{PREFIX}{at}-r7{mark}{SUFFIX}")), "").unwrap();
            drop_old(folder.path(), 2, at);
            left.push(kept(folder.path()).iter().map(|kept| kept.made_at).collect::<Vec<_>>());
        }
        assert_eq!(left[4..], [vec![1, 2, 4, 5], vec![2, 4, 5, 6], vec![6, 7]]);
    }

    #[test]
    fn results_are_metrics() {
        let scheduled = Scheduled::default();
        scheduled.0.lock().failed = 2;
        let text = scheduled.metrics();
        assert!(text.contains("fed_node_backups_total{result=\"failed\"} 2\n"), "{text}");
        assert!(text.contains("fed_node_backup_last_timestamp_seconds 0\n"), "{text}");
    }
}
