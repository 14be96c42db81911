//! A node's identity and tokens as files: how they are created, read and protected. What a running node does with them
//! is in the daemon's `security`.

pub mod bootstrap;
pub mod connect_back;
pub mod edge;
pub mod files;
pub mod folder;
pub mod hosts;
mod join_token;
mod joining;
pub mod lifetime;
mod local_token;
mod material;
mod token_file;
mod token_text;

pub use bootstrap::found;
pub use files::{CLUSTER_KEY, folder, make_cluster_key, write_private, write_private_bytes};
pub use folder::{FileError, SecurityFolder};
pub use join_token::{BadToken, JoinToken};
pub use joining::{JoinError, join};
pub use local_token::{LOCAL_TOKEN, LocalToken, same};
pub use material::{Source, certificate_expires, security};
pub use token_file::TokenFile;
pub use token_text::{TokenSecret, TokenText, hash_of};
