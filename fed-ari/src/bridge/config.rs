//! Settings of a bridge.

use std::{path::PathBuf, time::Duration};

/// First and longest delay between attempts to reach Asterisk or the map. It doubles in between.
pub(super) const RETRY_DELAYS: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(2));

/// What a bridge needs besides its Asterisk and the map.
#[derive(Clone, Debug)]
pub struct BridgeConfig {
    /// `host:port` at which Asterisk reaches the redirect server, followed by URI parameters such as `;transport=tcp`.
    pub redirect: String,
    /// Identifies this node across restarts and among all federations, for example `<cluster id>/<node id>`.
    pub identity: String,
    /// File for the last revision at which Asterisk and the map agreed. Without it, a registration made while no
    /// bridge was running loses against any binding at another node.
    pub settled_file: Option<PathBuf>,
    /// Intervals and timeouts.
    pub rhythm: Rhythm,
}

impl BridgeConfig {
    /// Uses the default intervals and timeouts.
    pub fn new(redirect: impl Into<String>, identity: impl Into<String>) -> Self {
        Self {
            redirect: redirect.into(),
            identity: identity.into(),
            settled_file: None,
            rhythm: Rhythm::default(),
        }
    }
}

/// Intervals and timeouts of the bridge.
#[derive(Clone, Debug)]
pub struct Rhythm {
    /// Interval between session keep-alives.
    pub keep_alive: Duration,
    /// Interval between pings to Asterisk.
    pub ping: Duration,
    /// Time without a response after which Asterisk counts as down.
    pub silence: Duration,
    /// How long map changes are collected when others have just been applied.
    pub debounce: Duration,
    /// Interval between verifications of all provisioned objects.
    pub look_again: Duration,
    /// Interval between updates of the sync watermark, and delay of background device checks. Must exceed the one
    /// second by which Asterisk's database can lag.
    pub settle: Duration,
}

impl Default for Rhythm {
    fn default() -> Self {
        Self {
            keep_alive: Duration::from_millis(400),
            ping: Duration::from_millis(500),
            silence: Duration::from_millis(2_500),
            debounce: Duration::from_millis(20),
            look_again: Duration::from_secs(300),
            settle: Duration::from_secs(5),
        }
    }
}
