//! Rejects new names that Asterisk's dialplan reserves, and device ids that differ only in case. Existing records with
//! such names stay editable; `doctor` reports them.

pub use fed_core::call::RESERVED_NAMES as RESERVED;

use super::convert::BadRequest;

/// Checks the id and the numbers of a user; `had` are the numbers of the one that is there.
///
/// # Errors
/// [`BadRequest`] for the first name that the dialplan keeps for itself and the user does not have yet.
pub fn user<'n>(id: &str, numbers: impl IntoIterator<Item = &'n str>, had: Option<&[&str]>) -> Result<(), BadRequest> {
    let bad = |field, name: &str| BadRequest::field(format!("user {}", id.escape_debug()), field, why(name));
    if had.is_none() && RESERVED.contains(&id) {
        return Err(bad("id", id));
    }
    let had = had.unwrap_or_default();
    let mut numbers = numbers.into_iter();
    match numbers.find(|number| RESERVED.contains(number) && !had.contains(number)) {
        Some(number) => Err(bad("numbers", number)),
        None => Ok(()),
    }
}

/// Checks the id of a device that is not there yet.
///
/// # Errors
/// [`BadRequest`] when the dialplan keeps it for itself.
pub fn new_device(id: &str) -> Result<(), BadRequest> {
    if !RESERVED.contains(&id) {
        return Ok(());
    }
    let object = format!("device {}", id.escape_debug());
    Err(BadRequest::field(object, "id", why(id)))
}

/// What is said of a device that is not there yet, where another has its id in other letters. Asterisk would take the registrations of each for
/// the other's.
pub fn spelt_otherwise(id: &str, other: &str) -> BadRequest {
    let why =
        format!("differs only in case from the existing device {other}, and Asterisk ignores case: choose another");
    BadRequest::field(format!("device {}", id.escape_debug()), "id", why)
}

fn why(name: &str) -> String {
    format!("{name:?} is a reserved extension in Asterisk's dialplan: choose another")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_that_the_dialplan_keeps_for_itself_go_to_nobody() {
        for taken in ["a", "e", "failed", "fax", "h", "i", "o", "s", "t", "T"] {
            for refused in [
                user(taken, [], None),
                user("alice", ["1001", taken], None),
                user("alice", ["1001", taken], Some(&["1001"])),
                new_device(taken),
            ] {
                let error = refused.unwrap_err().to_string();
                assert!(error.contains(&format!("{taken:?} is a reserved extension")), "{error}");
            }
        }
        for free in ["A", "aa", "fax1", "Failed"] {
            user(free, [free], None).unwrap();
            new_device(free).unwrap();
        }
    }

    #[test]
    fn who_has_such_a_name_keeps_it_and_gets_no_second_one() {
        user("fax", ["1001", "o"], Some(&["o", "1001"])).unwrap();
        user("fax", ["1001"], Some(&["o"])).unwrap();
        let second = user("fax", ["o", "t"], Some(&["o"])).unwrap_err().to_string();
        assert!(
            second.starts_with("numbers of user fax: \"t\" is a reserved extension"),
            "{second}"
        );
    }
}
