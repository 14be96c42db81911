//! Reads a list of blocked callers: one number or pattern in each line.

use fed_core::features::blocklist::Blocklist;
use fed_core::kinds::{Body, Kind};
use fed_core::services::Pattern;
use fed_node_base::records::numbers::compact;
use fed_node_base::records::shape::CALLERS;

use super::Feature;
use crate::import::list::{Form, Known, Line};
use crate::notes::Notes;
use crate::sheet::is_scientific;

pub(super) const FEATURE: Feature = Feature::listed(Form {
    kind: Blocklist::NAME,
    columns: &[
        "caller callers number numbers phonenumber callerid callernumber cidnum cid phone telephone tel blockednumber",
    ],
    is_key: |cell| is_scientific(cell) || callers(cell).is_some(),
    needs_users: false,
    read,
});

/// A shorter word may be only a group of a number.
const WHOLE: usize = 9;

fn read(line: &mut Line<'_>, known: &Known<'_>, _: &mut Notes) -> Result<Option<(String, Body)>, String> {
    // Not a row number, if there is another.
    let is_long = |cell: &str| callers(cell).is_some_and(|all| all[0].len() > 5 || all[0].ends_with('.'));
    let cell = line
        .take(0, is_long)
        .or_else(|| line.take(0, |cell| is_scientific(cell) || callers(cell).is_some()));
    let callers = match cell {
        Some(cell) if is_scientific(cell) => Err("a spreadsheet has rewritten the number: enter it as text"),
        cell => cell
            .and_then(callers)
            .ok_or("this is no number or pattern: correct it, or begin the line with #"),
    }?;
    let name = known.name.unwrap_or("imported").chars();
    let name = String::from_iter(
        name.map(|c| {
            if c.is_ascii_alphanumeric() || "._".contains(c) {
                c
            } else {
                '-'
            }
        })
        .take(36),
    );
    let id = Some(name.trim_matches(['-', '.', '_']))
        .filter(|id| !id.is_empty())
        .unwrap_or("imported");
    Ok(Some((
        id.to_owned(),
        Body::from([(CALLERS.to_owned(), callers.into())]),
    )))
}

/// The callers with which a cell begins. A comment may follow them.
fn callers(cell: &str) -> Option<Vec<String>> {
    let is_numeric = |word: &&str| word.chars().all(|c| c.is_ascii_digit() || "+()-./*_XZN[]!".contains(c));
    let words = Vec::from_iter(cell.split_whitespace().take_while(is_numeric));
    let words = &words[..=words
        .iter()
        .rposition(|word| word.contains(|c: char| c.is_ascii_digit()))?];
    let whole = words
        .iter()
        .take_while(|word| word.chars().filter(char::is_ascii_digit).count() >= WHOLE);
    let whole = Vec::from_iter(whole.filter(|word| !is_date(word)).map(|word| (*word).to_owned()));
    let all = if whole.is_empty() { vec![words.join(" ")] } else { whole };
    let caller = |text: String| {
        // Other lists end a prefix with `*`.
        let text = text
            .strip_suffix('*')
            .map_or(text.clone(), |prefix| format!("{prefix}."));
        compact(&text)
            .or(Some(text))
            .filter(|text| Pattern::parse(text).is_ok())
    };
    all.into_iter()
        .map(|text| caller(text).filter(|_| !is_date(words[0])))
        .collect()
}

fn is_date(word: &str) -> bool {
    let lengths = Vec::from_iter(word.split(['-', '.', '/']).map(str::len));
    matches!(lengths[..], [4, 2, 2] | [1 | 2, 1 | 2, 4])
        && word
            .split(['-', '.', '/'])
            .any(|part| part.len() == 4 && part.starts_with("20"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::import::list::testing;

    fn read(text: &str) -> Option<Vec<String>> {
        testing::read(&FEATURE.list.unwrap(), text)
    }

    #[test]
    fn numbers_are_found_whatever_surrounds_them() {
        let expected = "list {caller:[01632960001,+441632960002]}";
        for text in [
            "01632960001\n+441632960002",
            "# Unwanted\n01632960001;surveys, phone\n\n// more\n+44 1632 960002 # energy",
            "01632960001 24 calls\n+44 (0)1632 960002 energy offers",
            "1,2024-01-05,\"Acme, Inc\",01632-960001\n2,5.1.2024,x,'+441632960002",
            "id\tPhone Number\n1234567\t01632 960001\n1234568\t+441632960002",
            "01632960001 +441632960002",
        ] {
            assert_eq!(read(text).unwrap()[0], expected, "{text}");
        }
        assert_eq!(
            read("0900*\n_190XXXX\n118").unwrap(),
            ["list {caller:[0900.,_190XXXX,118]}"]
        );
    }

    #[test]
    fn a_line_without_a_number_is_a_problem_and_our_own_table_is_no_list() {
        let found = read("01632960001\nnobody\n4.41633E+11").unwrap();
        assert!(
            found[1].starts_with("line 2: this is no number") && found[2].contains("rewritten"),
            "{found:?}"
        );
        assert_eq!(read("id,caller\nspam,01632960001"), None);
    }
}
