//! What a running node does for security: certificates ([`pki`]), [`sealing`] of secrets in the map, and [`audit`]
//! entries. TLS itself is in fed-raft.

pub mod audit;
#[cfg(test)]
mod fuzz;
mod pki;
mod sealing;

pub(crate) use audit::membership::{MembersLog, for_whom};
pub use audit::notes::{NOTES_FROM_LEVEL, note_at_start, write_refusals, write_waiting};
pub(crate) use audit::refusals::{REFUSED, Refusal, Refusals};
pub(crate) use pki::admission::{Admission, answer_authority_key, answer_certificate};
pub(crate) use pki::ca_rotation::succeed;
pub(crate) use pki::renewal::{CertificateKeeper, keep_fresh};
pub(crate) use pki::trunk::{RENEW_AFTER, TrunkCa};
pub(crate) use pki::validity::Validity;
pub use sealing::key_manager::keep;
pub(crate) use sealing::key_manager::{by_node, in_the_name_of, names_known, origin};
pub use sealing::vault::{SameDigest, Vault, carries_secret};
