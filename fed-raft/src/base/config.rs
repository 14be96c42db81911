//! What a node is told at its start.

use std::path::PathBuf;
use std::time::Duration;

use fed_machine::ids::NodeId;

use crate::base::error::ConfigError;
use crate::base::faults::Faults;
use crate::security::Security;

/// The settings of one node. Start from [`Config::new`] and change fields before the start.
#[derive(Debug, Clone)]
pub struct Config {
    /// The data directory: identity, log, state and snapshot. Only one process can open it.
    pub data_dir: PathBuf,
    /// The `host:port` of the peer listener. Port 0 picks a free port, and reuses it after a restart if it is free.
    pub listen: String,
    /// The `host:port` that peers dial (name, IPv4 or `[IPv6]`). If empty, `listen` with the bound port.
    pub advertise: String,
    /// Transport security between peers. Default [`Security::Plaintext`].
    pub security: Security,
    /// If set, the start fails unless the data directory belongs to this node.
    pub expect_node: Option<NodeId>,

    /// The heartbeat interval. Default 150 ms.
    pub heartbeat: Duration,
    /// The lower bound of the randomized election timeout: at least three heartbeats. Default 600 ms, because VM disks
    /// often stall for 100 ms. Beyond a LAN, [`Cluster::margin`](crate::Cluster::margin) is added to both bounds and to
    /// `session_ttl`.
    pub election_min: Duration,
    /// The upper bound of the election timeout, above `election_min`. Default 1,000 ms.
    pub election_max: Duration,
    /// The leader promotes up-to-date learners until there are this many voters: 1, 3, 5 or 7. Default 3.
    pub target_voters: usize,
    /// A voter that is unresponsive for this long swaps roles with an up-to-date learner, if there is one. Zero
    /// disables it. Default 5 min.
    pub replace_dead_after: Duration,
    /// A session expires after this time without a keep-alive. Default 1.5 s.
    pub session_ttl: Duration,

    /// The timeout of [`Cluster::propose`](crate::Cluster::propose), retries included. Default 5 s.
    pub propose_timeout: Duration,
    /// The most queued proposals, and the most pending linearizable reads. Further ones fail with
    /// [`ProposeError::Overloaded`](crate::ProposeError::Overloaded) or
    /// [`ReadError::Overloaded`](crate::ReadError::Overloaded). Default 16,384.
    pub queue_requests: usize,
    /// The most bytes of queued proposals. Default 64 MiB.
    pub queue_bytes: usize,
    /// Most requests in one log entry. Default 1,024.
    pub batch_requests: usize,
    /// Most bytes of requests in one log entry; also the largest single request. Default 256 KiB.
    pub batch_bytes: usize,

    /// A snapshot is built after this many bytes of log since the last one. Default 64 MiB.
    pub snapshot_bytes: u64,
    /// A snapshot is also built after this many entries. Default 0: by bytes only.
    pub snapshot_entries: u64,
    /// Log entries retained after a snapshot, so that a lagging follower can catch up from the log. Default 20,000.
    pub keep_entries: u64,
    /// Limits the retained log in bytes too. A follower that lacks more receives a snapshot. Default 32 MiB.
    pub keep_bytes: u64,
    /// The number of revisions whose events are retained for watches that resume. Default 65,536.
    pub watch_events: usize,
    /// Limits the retained events in bytes too. Default 64 MiB.
    pub watch_bytes: usize,

    /// Below this free space in the data directory, only commands that [shrink](fed_machine::machine::Machine::shrinks)
    /// the state are accepted. Zero disables it. Default 512 MiB.
    pub min_free_bytes: u64,
    /// The interval of the disk probe, which writes and syncs a small file. Default 1 s.
    pub disk_probe_every: Duration,
    /// A leader whose disk probe takes longer transfers leadership. Default 2 s.
    pub disk_late: Duration,
    /// A disk probe that takes longer is a fatal error. Default 10 s.
    pub disk_dead: Duration,

    /// The reaction to a fatal error. Default [`OnFailure::ExitProcess`].
    pub on_failure: OnFailure,
    /// Injected disk faults. Only effective with the feature `testing`.
    pub faults: Faults,
}

/// The reaction to a fatal error: a failed fsync, a corrupt state or a diverged replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OnFailure {
    /// Print and log the reason, then exit with [`OnFailure::STATUS`] or [`OnFailure::STATUS_DAMAGED`].
    ExitProcess,
    /// Stop the node and leave the process running. Each later call returns the reason.
    StopNode,
}

impl OnFailure {
    /// The exit status after an I/O failure (`EX_SOFTWARE`). A supervisor should restart the process.
    pub const STATUS: i32 = 70;
    /// The exit status for corrupt or diverged data (`EX_DATAERR`). A restart does not help.
    pub const STATUS_DAMAGED: i32 = 65;
}

impl Config {
    /// The default settings, with this data directory and listen address.
    #[must_use]
    pub fn new(data_dir: impl Into<PathBuf>, listen: impl Into<String>) -> Self {
        Self {
            data_dir: data_dir.into(),
            listen: listen.into(),
            advertise: String::new(),
            security: Security::Plaintext,
            expect_node: None,
            heartbeat: Duration::from_millis(150),
            election_min: Duration::from_millis(600),
            election_max: Duration::from_millis(1000),
            target_voters: 3,
            replace_dead_after: Duration::from_secs(300),
            session_ttl: Duration::from_millis(1500),
            propose_timeout: Duration::from_secs(5),
            queue_requests: 16_384,
            queue_bytes: 64 << 20,
            batch_requests: 1024,
            batch_bytes: 256 << 10,
            snapshot_bytes: 64 << 20,
            snapshot_entries: 0,
            keep_entries: 20_000,
            keep_bytes: 32 << 20,
            watch_events: 65_536,
            watch_bytes: 64 << 20,
            min_free_bytes: 512 << 20,
            disk_probe_every: Duration::from_secs(1),
            disk_late: Duration::from_secs(2),
            disk_dead: Duration::from_secs(10),
            on_failure: OnFailure::ExitProcess,
            faults: Faults::default(),
        }
    }

    /// Validates the settings.
    ///
    /// # Errors
    /// [`ConfigError`] for the first invalid field.
    pub fn check(&self) -> Result<(), ConfigError> {
        let wrong = |field: &'static str, rule: &'static str| Err(ConfigError { field, rule });
        if self.data_dir.as_os_str().is_empty() {
            return wrong("data_dir", "name a folder");
        }
        if !has_port(&self.listen) {
            return wrong("listen", "write host:port, [IPv6]:port for IPv6");
        }
        if !self.advertise.is_empty() && !has_port(&self.advertise) {
            return wrong("advertise", "write host:port, [IPv6]:port for IPv6");
        }
        let told = if self.advertise.is_empty() {
            &self.listen
        } else {
            &self.advertise
        };
        if ["0.0.0.0:", "[::]:"].iter().any(|wildcard| told.starts_with(wildcard)) {
            return wrong(
                "advertise",
                "set the address that other nodes connect to when listening on a wildcard address",
            );
        }
        if self.heartbeat < Duration::from_millis(5) {
            return wrong("heartbeat", "at least 5 ms");
        }
        if self.election_min < self.heartbeat * 3 {
            return wrong("election_min", "at least three heartbeats");
        }
        if self.election_max <= self.election_min {
            return wrong("election_max", "more than election_min");
        }
        if !matches!(self.target_voters, 1 | 3 | 5 | 7) {
            return wrong("target_voters", "1, 3, 5 or 7");
        }
        if self.session_ttl < self.heartbeat * 3 {
            return wrong("session_ttl", "at least three heartbeats");
        }
        if self.propose_timeout.is_zero() {
            return wrong("propose_timeout", "more than zero");
        }
        if self.queue_requests == 0 || self.batch_requests == 0 {
            return wrong("queue_requests, batch_requests", "at least 1");
        }
        if self.queue_bytes < self.batch_bytes {
            return wrong("queue_bytes", "at least batch_bytes");
        }
        if !(1 << 10..=1 << 20).contains(&self.batch_bytes) {
            return wrong("batch_bytes", "1 KiB to 1 MiB");
        }
        if self.disk_probe_every.is_zero() || self.disk_late.is_zero() {
            return wrong("disk_probe_every, disk_late", "more than zero");
        }
        if self.disk_dead <= self.disk_late {
            return wrong("disk_dead", "more than disk_late");
        }
        if self.watch_events == 0 || self.watch_bytes == 0 {
            return wrong("watch_events, watch_bytes", "at least 1");
        }
        Ok(())
    }
}

pub(crate) fn has_port(address: &str) -> bool {
    address.rsplit_once(':').is_some_and(|(host, port)| {
        !host.is_empty()
            && port.parse::<u16>().is_ok()
            && (!host.contains(':') || (host.starts_with('[') && host.ends_with(']')))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_defaults_are_valid() {
        assert_eq!(Config::new("/somewhere", "127.0.0.1:0").check(), Ok(()));
    }

    #[test]
    fn a_wrong_field_is_named_with_its_rule() {
        let mut config = Config::new("/somewhere", "127.0.0.1:7401");
        config.election_min = Duration::from_millis(200);
        let text = config.check().expect_err("too short").to_string();
        assert!(
            text.contains("election_min") && text.contains("three heartbeats"),
            "{text}"
        );
    }

    #[test]
    fn addresses_may_be_names_and_both_kinds_of_ip() {
        for good in ["host.example:7401", "10.0.0.1:1", "[::1]:7401"] {
            assert!(has_port(good), "{good}");
        }
        for bad in ["host", "::1:7401", ":7401", "host:", "host:99999"] {
            assert!(!has_port(bad), "{bad}");
        }
    }
}
