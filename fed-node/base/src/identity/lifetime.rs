//! Certificate lifetimes.

use std::time::{Duration, SystemTime};

use fed_raft::security::Credentials;

use crate::identity::folder::FileError;

/// A week, renewed after two thirds of it. Removal of a node does not depend on expiry, so less would gain little.
pub const DEFAULT: Duration = Duration::from_secs(7 * 24 * 3600);

/// Whether it is time for a new certificate: two thirds of the time between its making and its end are over.
pub fn is_due(expires: SystemTime, lifetime: Duration, now: SystemTime) -> bool {
    expires.duration_since(now).unwrap_or_default() < lifetime / 3
}

/// Whether the certificate was issued by a clock that was more than a day ahead of this one.
pub fn is_from_the_future(expires: SystemTime, now: SystemTime) -> bool {
    expires > now + DEFAULT + Duration::from_secs(24 * 3600)
}

/// Refuses a new certificate that has already expired. Installing it could lock this node out for good.
pub fn check_fresh(credentials: &Credentials) -> Result<(), FileError> {
    if credentials.expires() > SystemTime::now() {
        return Ok(());
    }
    let why = "the new certificate has already expired: the clock of this server or of the issuing node is wrong";
    Err(FileError(why.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_is_renewed_when_a_third_of_its_life_is_left() {
        let made = SystemTime::UNIX_EPOCH + Duration::from_secs(1_000_000);
        let hours = |count: u64| Duration::from_secs(count * 3600);
        let expires = made + DEFAULT;
        assert!(!is_due(expires, DEFAULT, made));
        assert!(!is_due(expires, DEFAULT, made + hours(111)));
        assert!(is_due(expires, DEFAULT, made + hours(113)));
        assert!(is_due(expires, DEFAULT, expires + hours(1)), "also when it is over");
    }
}
