//! The released public paths. Each item is named, so that nothing else of the private crates becomes public. Code in this
//! crate uses the real paths.

pub use crate::cli::commands::{dev, doctor, recover as recovery, roster};

/// Network addresses as people write them.
pub mod address {
    pub use fed_node_base::address::{Address, BadAddress, Spelt};
}

/// The client API of a node.
pub mod api {
    pub use fed_node_base::records::convert::BadRequest;
    pub use fed_node_daemon::security::audit::refusals::{Refusal, Refusals};
    pub use fed_node_daemon::server::listener::{ServeError, serve};
    pub use fed_node_daemon::service::{
        ApiService, AsteriskSide, Authenticator as Door, Credentials as Shown, Drift, Guard, Leave, Limits, NodeView,
        RULES, Removal, rule,
    };

    /// Conversions between the API's messages and the map's records.
    pub mod convert {
        pub use fed_node_base::records::convert::{
            BadRequest, device, device_out, expect, expect_out, ring, user, user_out,
        };
    }

    /// The settings of a federation.
    pub mod settings {
        pub use fed_node_base::records::settings::{
            KNOWN, Known, NOTE, check_dialplan_context, check_locate, check_outside_context, check_qualify_frequency,
            check_realm, check_sip_peers, check_trunk_codecs, is_capability_key, known, names, nearest,
        };
    }
}

/// Encrypted backups.
pub mod backup {
    pub use fed_node_daemon::backup::{Head, Making, Schedule, Scheduled, Source, at_path};

    pub use crate::cli::commands::backup::{
        BackupArgs, BackupCommand, RestoreArgs, create, inspect, key_of, restore, verify,
    };
}

/// The configuration of a node.
pub mod config {
    pub use fed_node_base::config::{
        AgiConfig, AsteriskConfig, AsteriskUser, BackupConfig, ClientConfig, Config, ConfigError, ConfigErrors,
        ConfigFlags, DEFAULT_FILE, DiskConfig, FLAGS_HEADING, GENERATED_PASSWORD, KEYS, Key, LogConfig, LogFormat,
        MetricsConfig, NodeConfig, Origin, PeerConfig, RaftConfig, RedirectConfig, RedirectTransport, Secret,
        SipConfig, effective, example, load, load_with, read_secret_file,
    };
}

/// The in-memory event log of a node.
pub mod diary {
    pub use fed_node_daemon::telemetry::event_log::{
        AsteriskSeen, ClusterEvent as Happening, ClusterView as Sight, EventLog as Diary, Line, LineLayer, Ring, Seen,
        Since, Standing, State, lines,
    };
}

/// Error codes and their explanations.
pub mod explain {
    pub use fed_node_base::codes::{Code, Coded, Explanation, NoSuchCode, attach, complete, explanations, of_status};
}

/// Creating the data folder of a node: `init` and `join`.
pub mod founding {
    pub use fed_node_base::datadir::{cluster_dir, founding_realm, raft_config};

    pub use crate::cli::commands::init::{adopt_cluster_key, check_invitation, init, join, start_failure, would_make};
}

/// Asterisk's configuration files.
pub mod install {
    pub use fed_node_base::install::{
        InstallError, Installed, Plan, Wiring, has_transport, plan, redirect_transport, wiring,
    };

    pub use crate::cli::commands::asterisk_config::command;
}

/// Planning of membership changes.
pub mod membership {
    pub use fed_node_daemon::service::cluster::membership::{
        Action, Basis, Federation, Member, NoPlan, Plan, PlanId, Shape, plan,
    };

    pub use crate::cli::args::PlanCommand;
}

/// The metrics of a node.
pub mod metrics {
    pub use fed_node_daemon::server::http::metrics::Sources;
}

/// The owner of the data folder.
pub mod owner {
    pub use fed_node_base::datadir::owner::{act_as_owner, as_owner, give_to_owner, refuse_root};
}

/// The SIP redirect server.
pub mod redirect {
    pub use fed_node_daemon::server::sip::{
        Counts, LOOPBACK, Located, Locator, MapLocator, Place, RedirectConfig, RedirectServer, Stamp, Stamper,
        StartError, Stats, SystemStamper, Target, TargetTransport,
    };
}

/// A running node.
pub mod run {
    pub use fed_node_daemon::run::{RaftPort, RunError, Running, run};
}

/// A node's secrets and identity.
pub mod security {
    pub use fed_node_base::identity::files::folder;
    pub use fed_node_base::identity::{
        BadToken, CLUSTER_KEY, FileError, JoinToken, LOCAL_TOKEN, LocalToken, SecurityFolder, TokenFile, TokenSecret,
        TokenText, hash_of, make_cluster_key, write_private,
    };
    pub use fed_node_daemon::security::{SameDigest, Vault, carries_secret, keep};
}

/// Messages on stderr.
pub mod talk {
    pub use fed_node_base::terminal::{ask, line};
}
