//! The names of extensions. Unlike the federation's number patterns, they can have letters.

use fed_core::features::home::is_number;

/// Asterisk ignores the dashes outside a set.
pub(super) fn without_dashes(name: &str) -> String {
    let mut is_in_set = false;
    let is_kept = |c: &char| {
        is_in_set = (is_in_set || *c == '[') && *c != ']';
        is_in_set || *c != '-'
    };
    name.chars().filter(is_kept).collect()
}

/// One position of a pattern.
enum Position<'t> {
    /// Characters and ranges, as between brackets.
    Set(&'t [u8]),
    /// `.` or `!`: the rest, of at least this length.
    Rest(usize),
}

fn positions(mut pattern: &[u8]) -> impl Iterator<Item = Position<'_>> {
    std::iter::from_fn(move || {
        pattern = &pattern[pattern.iter().position(|c| !b"- ".contains(c))?..];
        let (first, rest) = pattern.split_at(1);
        pattern = rest;
        Some(match first[0].to_ascii_uppercase() {
            b'X' => Position::Set(b"0-9"),
            b'Z' => Position::Set(b"1-9"),
            b'N' => Position::Set(b"2-9"),
            b'.' => Position::Rest(1),
            b'!' => Position::Rest(0),
            b'[' => {
                let end = rest.iter().position(|c| *c == b']');
                pattern = end.map_or(&[], |end| &rest[end + 1..]);
                Position::Set(&rest[..end.unwrap_or(0)])
            }
            _ => Position::Set(first),
        })
    })
}

fn is_in(set: &[u8], c: u8) -> bool {
    match set {
        [] => false,
        [low, b'-', high, rest @ ..] => (*low..=*high).contains(&c) || is_in(rest, c),
        [one, rest @ ..] => *one == c || is_in(rest, c),
    }
}

/// Whether an extension with this name takes a call to `exten`.
pub(super) fn matches(name: &str, exten: &str) -> bool {
    let Some(pattern) = name.strip_prefix('_') else {
        return without_dashes(name) == without_dashes(exten);
    };
    let mut rest = exten.bytes().filter(|c| *c != b'-');
    for position in positions(pattern.as_bytes()) {
        match position {
            Position::Rest(least) => return rest.count() >= least,
            Position::Set(set) if rest.next().is_some_and(|c| is_in(set, c)) => {}
            Position::Set(_) => return false,
        }
    }
    rest.next().is_none()
}

/// The numbers that a name matches, in order. `.` stands for one digit, and `!` for none.
pub(super) fn numbers(name: &str) -> impl Iterator<Item = String> + use<> {
    let keys = |position| match position {
        Position::Set(set) => Some(Vec::from_iter(b"0123456789+*#".iter().filter(|c| is_in(set, **c)))),
        Position::Rest(least) => (least > 0).then(|| vec![&b'0']),
    };
    let pattern = name.strip_prefix('_').unwrap_or(name);
    let keys = Vec::from_iter(positions(pattern.as_bytes()).filter_map(keys));
    let count = keys
        .iter()
        .fold(1_usize, |count, keys| count.saturating_mul(keys.len()));
    (0..count).map(move |mut index| {
        let backwards = Vec::from_iter(keys.iter().rev().map(|keys| {
            let key = *keys[index % keys.len()];
            index /= keys.len();
            char::from(key)
        }));
        backwards.into_iter().rev().collect()
    })
}

/// The runs of digits in a text, each with a `+` that precedes it.
pub(super) fn numbers_in(text: &str) -> impl Iterator<Item = &str> {
    let runs = text.split(|c: char| !c.is_ascii_digit() && c != '+');
    runs.filter(|run| is_number(run))
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, test_runner::RngSeed};

    use super::*;

    #[test]
    fn a_name_matches_as_in_asterisk() {
        for (name, exten, expected) in [
            ("555-0100", "5550100", true),
            ("_s-.", "s-BUSY", true),
            ("_[a-c1]x!", "b5", true),
            ("_+49Z.", "+493", false),
            ("_NXX", "112", false),
            ("_[12", "1", false),
            ("1XX", "101", false),
        ] {
            assert_eq!(matches(name, exten), expected, "{name} {exten}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(98), failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn it_agrees_with_the_federations_patterns_and_with_its_own_numbers(
            name in r"_([0-9XZN*+]|\[[1-4]-[5-8]0?\]){1,4}[.!]?",
            exten in "[0-9*+]{1,5}",
        ) {
            let known = fed_core::services::Pattern::parse(&name).expect("a pattern");
            prop_assert_eq!(matches(&name, &exten), known.matches(&exten));
            prop_assert!(numbers(&name).count() > 0 && numbers(&name).all(|number| matches(&name, &number)));
        }
    }
}
