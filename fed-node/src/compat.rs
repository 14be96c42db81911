//! Released public paths of items that have moved, and the two released signatures of the service layer that name gRPC
//! types. Code in this crate uses the new paths.

use fed_core::audit::Actor;
use fed_core::ids::NodeId;
use tonic::Status;

pub use crate::base::{address, codes as explain, terminal as talk};
pub use crate::cli::commands::{dev, doctor, recover as recovery, roster};
pub use crate::datadir::owner;
pub use crate::server::http::metrics;
pub use crate::server::sip as redirect;
use crate::service::auth::caller::Caller;
use crate::service::{Authenticator, Credentials, Removal};

/// The client API of a node.
pub mod api {
    pub use super::Leave;
    pub use crate::security::audit::refusals::{Refusal, Refusals};
    pub use crate::server::listener::{ServeError, serve};
    pub use crate::service::records::{convert, settings};
    pub use crate::service::{
        ApiService, AsteriskSide, Authenticator as Door, BadRequest, Credentials as Shown, Drift, Guard, Limits,
        NodeView, RULES, Removal, rule,
    };
}

/// The in-memory event log of a node.
pub mod diary {
    pub use crate::telemetry::event_log::{
        AsteriskSeen, ClusterEvent as Happening, ClusterView as Sight, EventLog as Diary, Line, LineLayer, Ring, Seen,
        Since, Standing, State, lines,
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

/// Re-exported by [`crate::install`].
pub(crate) mod in_install {
    pub use crate::cli::commands::asterisk_config::command;
}

/// Removes nodes from the federation.
#[async_trait::async_trait]
pub trait Leave: Send + Sync + 'static {
    /// Removes `node` from the map and the cluster on behalf of `who`, and returns the resulting revision. A node that
    /// removes itself stops serving.
    ///
    /// # Errors
    /// The status to return to the client.
    async fn remove(&self, who: Actor, node: NodeId, how: Removal) -> Result<u64, Status>;
}

impl Authenticator {
    /// Authenticates a request and authorizes it for the gRPC method `path`.
    ///
    /// # Errors
    /// If the token is missing or invalid, its role is insufficient, or it has exceeded a limit.
    pub async fn admit(&self, path: &str, shown: Credentials<'_>) -> Result<Caller, Status> {
        let caller = self.authenticate(path, shown).await?;
        Ok(self.authorize(&caller, path)?)
    }
}
