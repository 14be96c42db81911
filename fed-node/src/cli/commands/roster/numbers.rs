//! Distinguishes a list of phone numbers from one number that was typed with blanks.

use fed_node_admin::sheet::is_digits;

/// Whether some of the words look like the groups of one number: `+49 30 1234567`, `020 7946 0112`, `202 555 1234`.
pub(in super::super) fn is_grouped(text: &str) -> bool {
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

/// The numbers of a cell. Blanks separate them, and so does ` & `, which is never ambiguous.
pub(super) fn split(text: &str) -> Result<Vec<String>, String> {
    if text.contains([';', ',']) {
        return Err(format!("numbers {text:?}: separate numbers with spaces"));
    }
    Ok(text
        .split_whitespace()
        .filter(|word| *word != "&")
        .map(str::to_owned)
        .collect())
}

#[cfg(test)]
mod tests {
    use super::is_grouped;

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
