//! A node's secrets and identity: certificates ([`pki`]), [`tokens`], [`sealing`] of secrets in the map, and [`audit`]
//! entries. [`files`] and [`folder`](mod@folder) store them on disk. TLS itself is in fed-raft.

pub(crate) mod audit;
pub(crate) mod edge;
mod files;
mod folder;
#[cfg(test)]
mod fuzz;
mod pki;
mod sealing;
mod tokens;

pub(crate) use audit::membership::{MembersLog, for_whom};
pub(crate) use audit::notes::{NOTES_FROM_LEVEL, note_at_start, write_refusals, write_waiting};
pub(crate) use audit::refusals::{REFUSED, Refusal, Refusals};
pub(crate) use files::write_private_bytes;
pub use files::{CLUSTER_KEY, folder, make_cluster_key, write_private};
pub use folder::{FileError, SecurityFolder};
pub(crate) use pki::admission::{Admission, answer_authority_key, answer_certificate};
pub(crate) use pki::bootstrap::found;
pub(crate) use pki::ca_rotation::succeed;
pub(crate) use pki::joining::{JoinError, join};
pub(crate) use pki::material::{Source, certificate_expires, security};
pub(crate) use pki::renewal::{CertificateKeeper, keep_fresh};
pub(crate) use pki::trunk::{RENEW_AFTER, TrunkCa};
pub(crate) use pki::validity::Validity;
pub use sealing::key_manager::keep;
pub(crate) use sealing::key_manager::{by_node, in_the_name_of, names_known, origin};
pub use sealing::vault::{SameDigest, Vault, carries_secret};
pub use tokens::join_token::{BadToken, JoinToken};
pub(crate) use tokens::local_token::same;
pub use tokens::local_token::{LOCAL_TOKEN, LocalToken};
pub use tokens::text::{TokenSecret, TokenText, hash_of};
pub use tokens::token_file::TokenFile;
