//! Released public paths of items that have moved. Code in this crate uses the new paths.

pub use crate::base::{address, codes as explain, terminal as talk};
pub use crate::cli::commands::{dev, doctor, recover as recovery, roster};
pub use crate::datadir::owner;
pub use crate::server::http::metrics;
pub use crate::server::sip as redirect;
pub use crate::telemetry::event_log as diary;

/// The client API of a node.
pub mod api {
    pub use crate::security::audit::refusals::{Refusal, Refusals};
    pub use crate::server::grpc::{ServeError, serve};
    pub use crate::service::records::{convert, settings};
    pub use crate::service::{
        ApiService, AsteriskSide, BadRequest, Door, Drift, Guard, Leave, Limits, NodeView, RULES, Removal, Shown, rule,
    };
}

/// Creating the data folder of a node: `init` and `join`.
pub mod founding {
    pub use crate::cli::commands::init::{adopt_cluster_key, check_invitation, init, join, start_failure, would_make};
    pub use crate::datadir::{cluster_dir, founding_realm, raft_config};
}

/// Planning of membership changes.
pub mod membership {
    pub use crate::cli::args::PlanCommand;
    pub use crate::service::cluster::membership::{
        Action, Basis, Federation, Member, NoPlan, Plan, PlanId, Shape, plan,
    };
}

/// Re-exported by [`crate::backup`].
pub(crate) mod in_backup {
    pub use crate::cli::commands::backup::{
        BackupArgs, BackupCommand, RestoreArgs, create, inspect, key_of, restore, verify,
    };
}

/// Re-exported by [`crate::cli`].
pub(crate) mod in_cli {
    pub use crate::base::{EXIT_CODES, Exit, Failure, Outcome};
}
