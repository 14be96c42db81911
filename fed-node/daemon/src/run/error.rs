//! Startup errors and their codes.

use fed_ari::client::AriError;
use fed_node_base::address::remedy;
use fed_node_base::codes::{Code, Coded};
use fed_node_base::identity::FileError;
use fed_raft::StartError;

use crate::server::listener::ServeError;
use crate::server::sip;

/// Why a node does not start.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// The data folder, or the peers' address.
    #[error(transparent)]
    Cluster(#[from] StartError),
    /// The client API's address.
    #[error(transparent)]
    Api(#[from] ServeError),
    /// The redirect server's address.
    #[error(transparent)]
    Redirect(#[from] sip::StartError),
    /// The FastAGI server's address.
    #[error(
        "cannot serve FastAGI on {address}: {source}; {}, or set another address with agi.listen",
        remedy(source)
    )]
    Agi {
        /// The address.
        address: String,
        /// Why.
        source: std::io::Error,
    },
    /// What is said of the Asterisk cannot be used.
    #[error("{0}")]
    Asterisk(#[from] AriError),
    /// No password for the Asterisk.
    #[error(
        "there is no password for the ARI user {user:?}: run `fed-node asterisk-config --write`, or set asterisk.password_file (a node without an Asterisk: asterisk.enabled = false)"
    )]
    NoPassword {
        /// The ARI user.
        user: String,
    },
    /// A secret of this node.
    #[error("{0}")]
    Secret(String),
    /// Certificates or keys.
    #[error(transparent)]
    Security(#[from] FileError),
    /// A file of the data folder.
    #[error("{path}: {source}")]
    File {
        /// The file or folder.
        path: String,
        /// Why.
        source: std::io::Error,
    },
}

impl Coded for RunError {
    fn code(&self) -> Code {
        match self {
            Self::Cluster(error) => error.code(),
            Self::Api(_) => Code::ClientAddressTaken,
            Self::Redirect(error) => match error {
                sip::StartError::Address { .. } | sip::StartError::Bind { .. } => Code::RedirectAddressTaken,
            },
            Self::Agi { .. } => Code::AgiAddressTaken,
            Self::Asterisk(error) => error.code(),
            Self::NoPassword { .. } => Code::AriPasswordMissing,
            Self::Security(error) => error.code(),
            Self::File { .. } => Code::FolderUnusable,
            Self::Secret(_) => Code::SecretsUnusable,
        }
    }
}
