//! Rules `OLD=NEW` that replace the prefix of a number. The longest matching prefix wins.

use crate::kinds::{InvalidField, rules};

/// Text that is not a number, such as `anonymous`, stays. So does a number of which nothing would be left.
pub(crate) fn apply(all: &[String], number: &str) -> String {
    let matching = all.iter().filter_map(|rule| {
        let (old, new) = rule.split_once('=')?;
        Some((number.strip_prefix(old)?, new))
    });
    let best = matching.min_by_key(|(rest, _)| rest.len());
    best.filter(|(rest, _)| !rest.is_empty() && rest.bytes().all(|c| c.is_ascii_digit()))
        .map_or_else(|| number.to_owned(), |(rest, new)| format!("{new}{rest}"))
}

pub(super) fn check(field: &str, all: &[String]) -> Result<(), InvalidField> {
    let is_prefix = |text: &str| {
        let digits = text.strip_prefix('+').unwrap_or(text);
        digits.len() <= 20 && digits.bytes().all(|c| c.is_ascii_digit())
    };
    rules::list(field, all, 20, |rule| match rule.split_once('=') {
        Some((old, _))
            if all
                .iter()
                .filter(|other| other.starts_with(&rule[..=old.len()]))
                .count()
                > 1 =>
        {
            Err("that prefix has another rule too".to_owned())
        }
        Some((old, new)) if is_prefix(old) && is_prefix(new) => Ok(()),
        _ => Err("write OLD=NEW, each up to 20 digits, optionally after +".to_owned()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_prefix_is_replaced_once() {
        let all = ["+=00", "+49=0", "=9", "00="].map(String::from);
        assert_eq!(check("rules", &all), Ok(()));
        for (number, expected) in [
            ("+4930123", "030123"),
            ("+3312", "003312"),
            ("030", "9030"),
            ("0049", "49"),
            ("00", "00"),
            ("", ""),
            ("anonymous", "anonymous"),
        ] {
            assert_eq!(apply(&all, number), expected);
        }
        for bad in ["49", "4+=0", "0=1,2", "0=1=2", "0=1 0=2", "ü=1"] {
            assert!(
                check("rules", &Vec::from_iter(bad.split(' ').map(String::from))).is_err(),
                "{bad}"
            );
        }
    }
}
