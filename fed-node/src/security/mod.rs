//! What keeps a node's secrets, and what it proves itself with.
//!
//! [`files`] is the folder and how files in it are read and written, [`folder`] names them. Tokens of the client API: [`tokens::text`],
//! [`tokens::token_file`], [`tokens::local_token`]. The key that seals what the map holds of passwords: [`sealing::vault`], [`sealing::key_manager`]. What is in the audit log beside changes: [`audit::notes`], and [`audit::membership`] for the members. Certificates, and how a node comes by
//! its own, for which [`pki::hosts`], keeps it fresh and hands others theirs: [`tokens::join_token`] is the text that brings a node in, [`pki::admission`] the leader's part
//! of a join and [`pki::joining`] the newcomer's, [`pki::renewal`] what goes on while a node runs, [`pki::ca_rotation`] how a new authority takes the place of the old one, with
//! what the map says of them ([`pki::authorities`]), [`pki::validity`] what is told of it. What is done with certificates on the wire is fed-raft's.

pub(crate) mod audit;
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
pub use files::{CLUSTER_KEY, folder, make_cluster_key, write_private};
pub use folder::{FileError, SecurityFolder};
pub(crate) use pki::admission::{Admission, answer_authority_key, answer_certificate};
pub(crate) use pki::bootstrap::found;
pub(crate) use pki::ca_rotation::succeed;
pub(crate) use pki::joining::{JoinError, join};
pub(crate) use pki::material::{Source, certificate_expires, security};
pub(crate) use pki::renewal::{CertificateKeeper, keep_fresh};
pub(crate) use pki::validity::Validity;
pub use sealing::key_manager::keep;
pub(crate) use sealing::key_manager::{by_node, in_the_name_of, names_known, origin};
pub use sealing::vault::{SameDigest, Vault, carries_secret};
pub use tokens::join_token::{BadToken, JoinToken};
pub(crate) use tokens::local_token::same;
pub use tokens::local_token::{LOCAL_TOKEN, LocalToken};
pub use tokens::text::{TokenSecret, TokenText, hash_of};
pub use tokens::token_file::TokenFile;
