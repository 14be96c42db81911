//! Distinguishes a list of phone numbers from one number that was typed with blanks.

use fed_core::kinds::{Field, FieldType, Input};

pub fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Whether some of the words look like the groups of one number: `+49 30 1234567`, `020 7946 0112`, `202 555 1234`.
pub fn is_grouped(text: &str) -> bool {
    let words: Vec<&str> = text.split_whitespace().collect();
    let country_code = words.len() > 1 && words.iter().any(|word| word.starts_with('+') && word.len() <= 4);
    let is_group = |word: &str| {
        let mut parts = word.trim_start_matches('+').split('-');
        parts.all(|part| part.len() <= 8 && is_digits(part))
    };
    let mut runs = words.split(|word| !is_group(word));
    country_code || runs.any(|run| has_trunk_prefix(run) || is_north_american(run))
}

/// An area code such as `020`, followed by enough digits for a public number.
fn has_trunk_prefix(run: &[&str]) -> bool {
    let prefix = |word: &&str| word.starts_with(['0', '+']) && (2..=5).contains(&word.len());
    run.iter().position(prefix).is_some_and(|start| {
        let groups = &run[start..];
        // Extensions of one numbering plan, such as `0312 0313`.
        let alike = groups.iter().all(|group| group.len() == groups[0].len())
            && (groups.len() == 2 || groups.iter().all(prefix));
        groups.concat().len() >= 8 && !alike
    })
}

/// `NXX NXX XXXX`, where N is 2 to 9, unless the groups are related extensions: `201 202 5000`, `201 301 4001`.
fn is_north_american(run: &[&str]) -> bool {
    let [.., area, exchange, line] = *run else {
        return false;
    };
    let is_code = |group: &str| group.len() == 3 && !group.starts_with(['0', '1', '+']);
    is_code(area) && is_code(exchange) && line.len() == 4 && area[..2] != exchange[..2] && area[1..] != exchange[1..]
}

/// Whether some of the words could be the groups of one number, in any country. They cannot if each is a whole
/// number or resembles another, as the extensions of one office do, or if the others have too few digits.
pub fn is_ambiguous(text: &str) -> bool {
    let digits = |word: &str| word.trim_start_matches('+').replace('-', "");
    let words = Vec::from_iter(text.split_whitespace());
    let is_whole = |word: &str| digits(word).len() >= if word.starts_with(['0', '+']) { 9 } else { 10 };
    let is_prefixed = |pair: &[&str]| {
        let longest = if pair[0].starts_with(['0', '+']) { 5 } else { 2 };
        is_digits(&digits(pair[0])) && pair[0].len() <= longest && is_digits(pair[1]) && is_whole(pair[1])
    };
    let could_be_one = |run: &[&str]| {
        // More than a user has. Comparing all would take long.
        let near = |at: usize| &run[at.saturating_sub(100)..run.len().min(at + 100)];
        let is_alone = |at: &usize| !near(*at).iter().any(|other| are_alike(run[*at], other));
        let alone = Vec::from_iter((0..run.len()).filter(is_alone).map(|at| digits(run[at])));
        let is_padded = |word: &String| word.starts_with('0') && (2..7).contains(&word.len());
        let is_long = alone.concat().len() >= 7 || alone.concat().len() >= 6 && alone.iter().any(is_padded);
        alone.len() > 1 && alone.iter().any(|word| word.len() < 7) && (is_long || alone[1..].iter().any(is_padded))
    };
    is_grouped(text)
        || words
            .windows(2)
            .any(|pair| !pair[1].starts_with('0') && is_prefixed(pair))
        || words
            .split(|word| !is_digits(&digits(word)) || is_whole(word))
            .flat_map(|run| run.chunk_by(|_, next| !next.starts_with('+')))
            .any(could_be_one)
}

/// Neighbours such as `1001` and `1012`, or one extension in two ranges, such as `101` and `2001`.
fn are_alike(a: &str, b: &str) -> bool {
    if a == b || a.len().min(b.len()) < 3 || !is_digits(a) || !is_digits(b) {
        return false;
    }
    let stem = (a.len() - 2).max(2);
    let [end_a, end_b] = [a, b].map(|word| word[1..].trim_start_matches('0'));
    let is_padded = a.starts_with('0') || b.starts_with('0');
    a.len() == b.len() && a[..stem] == b[..stem] || !is_padded && !end_a.is_empty() && end_a == end_b
}

/// Whether the words of a list cell may be the groups of one number or pattern.
pub fn could_be_one_number(field: &Field, cell: &str) -> bool {
    let words = Vec::from_iter(cell.split_whitespace());
    let is_list = field.ty == FieldType::List && matches!(field.input, Input::Plain | Input::Dialled);
    let is_group = |word: &str| word.trim_start_matches('+').split('-').all(is_digits);
    // Perhaps after the digit for an outside line: `0110 0112 110 112`.
    let is_emergency = |word: &&str| {
        let number = word.get(usize::from(word.len() == 4)..).unwrap_or_default();
        number.len() == 3 && (number.starts_with("11") || ["000", "911", "999"].contains(&number))
            || ["15", "17", "18"].contains(word)
    };
    let [first, .., last] = words[..] else { return false };
    if !is_list || words.iter().all(is_emergency) {
        return false;
    }
    // These hold public numbers, so short words are a list only if they resemble each other: `100 101 102`.
    let is_public = field.is_phone_number()
        && words[..words.len() - 1].iter().all(|word| is_group(word))
        && !last.starts_with('+')
        && (7..=16).contains(&words.concat().len())
        && words.iter().any(|word| word.len() <= 5)
        && words
            .iter()
            .any(|word| word.len() != first.len() || word.get(..1) != first.get(..1));
    // A pattern such as `+1.` is complete, and no country code.
    let groups = words.iter().map(|word| if is_group(word) { *word } else { "pattern" });
    is_public || is_ambiguous(&Vec::from_iter(groups).join(" "))
}

/// A public number without the blanks and punctuation with which people write it: `(202) 555-0178`, `+49 (0)30 123456`.
/// `None` if the text is no such number. A final `.` stays, because it makes a pattern.
pub fn compact(text: &str) -> Option<String> {
    let (number, tail) = text.strip_suffix('.').map_or((text, ""), |number| (number, "."));
    let (plus, rest) = match number.trim_start_matches('(').strip_prefix('+') {
        Some(rest) => ("+", rest),
        None => ("", number),
    };
    // After a country code, `(0)` is the trunk prefix, which is not dialled.
    let rest = if number.starts_with("(0)") {
        rest.to_owned()
    } else {
        rest.replace("(0)", "")
    };
    let is_separator = |c: char| c.is_whitespace() || "()-./\u{2011}\u{2013}".contains(c);
    // What follows a whole number is another number, or the end of a range.
    if rest.split(is_separator).rev().skip(1).any(|group| group.len() >= 10) {
        return None;
    }
    let digits = rest.replace(is_separator, "");
    let least = if tail.is_empty() { 7 } else { 3 };
    // E.164 allows 15 digits, which may follow 00 or 011. A national number has fewer.
    let exit = ["00", "011"].iter().find(|exit| digits.starts_with(*exit));
    let most = exit.map_or(if plus.is_empty() { 13 } else { 15 }, |exit| 15 + exit.len());
    (is_digits(&digits) && (least..=most).contains(&digits.len())).then(|| format!("{plus}{digits}{tail}"))
}

#[cfg(test)]
mod tests {
    use rand::prelude::*;

    use super::{is_ambiguous, is_grouped};

    #[test]
    fn hardly_any_number_in_groups_passes_for_a_list_and_neighbours_always_do() {
        let random = &mut StdRng::seed_from_u64(20);
        for layout in [
            "NXX XXXX",
            "0NXX XXXX",
            "NXXX XXXX",
            "NX XX XX XX",
            "NXX XXX XXX",
            "0NXXX XXXXXX",
            "NXXXX XXXXX",
        ] {
            let mut typed = || {
                String::from_iter(layout.chars().map(|c| match c {
                    'N' => random.random_range('2'..='9'),
                    'X' => random.random_range('0'..='9'),
                    c => c,
                }))
            };
            let missed = (0..1_000).filter(|_| !is_ambiguous(&typed())).count();
            assert!(missed <= 70, "{layout}: {missed}");
        }
        for first in (100..20_000).step_by(70) {
            assert!(
                !is_ambiguous(&format!("{first} {} {}", first + 1, first + 7)),
                "{first}"
            );
        }
    }

    #[test]
    fn only_what_looks_like_one_public_number_is_grouped() {
        let lists = "101 201 1001,201 101 1001,201 301 4001,201 202 5000,1001 1002,0312 0313,100 0312 2001,0 100 2001,\
            1001 02079460112,+442079460112 1001,1001 1002 01 9";
        for list in lists.split(',') {
            assert!(!is_grouped(list), "{list}");
        }
        let numbers = "020 7946 0112,020 7946-0112,1001 020 7946 0112,+49 30 123456,01 99 00 12 34,202 555 0100,\
            503 555 0100,1 800 555 0100";
        for number in numbers.split(',') {
            assert!(is_grouped(number), "{number}");
        }
    }
}
