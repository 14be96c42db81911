//! The primitives of AMI and SIP authentication.

use std::hash::{BuildHasher, RandomState};

use data_encoding::HEXLOWER;
use md5::{Digest, Md5};

pub(crate) fn md5_hex(text: &str) -> String {
    HEXLOWER.encode(&Md5::digest(text))
}

/// 32 unpredictable hexadecimal digits: SipHash under a key from the operating system.
pub(crate) fn random_hex() -> String {
    let key = RandomState::new();
    format!("{:016x}{:016x}", key.hash_one(0), key.hash_one(1))
}
