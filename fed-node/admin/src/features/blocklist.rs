//! Reads a list of blocked callers: one number or pattern in each line.

use fed_core::features::blocklist::Blocklist;
use fed_core::kinds::{Body, Kind};
use fed_core::services::Pattern;
use fed_node_base::records::fields::flag;
use fed_node_base::records::numbers::compact;
use fed_node_base::records::shape::CALLERS;
use fed_node_base::text::fold;

use super::Feature;
use crate::import::list::{Form, Known, Line};
use crate::notes::Notes;
use crate::sheet::{is_scientific, key};

pub(super) const FEATURE: Feature = Feature::listed(Form {
    kind: Blocklist::NAME,
    columns: &[
        "caller callers number numbers phonenumber callerid callernumber cidnum cid phone telephone tel blockednumber",
    ],
    is_key: |cell| is_scientific(cell) || callers(cell).is_some(),
    needs_users: false,
    read,
});

/// The fewest digits of a word that is certainly no group of a number, nor a date.
const WHOLE: usize = 9;
/// The same for a number without its area code.
const LOCAL: usize = 7;

/// Words that say of a caller the opposite of being blocked, in any column.
const ALLOWS: &str = "allow allowed allowlist permit permitted accept accepted whitelist whitelisted unblock unblocked \
    trusted";
const BLOCKS: &str = "block blocked blocklist blacklist blacklisted deny denied reject rejected refuse drop hangup \
    busy bar barred ban banned add voicemail";

/// Whether a cell says that the caller in its row is not to be blocked; `None` if it is silent on that.
pub(crate) fn allows(column: &str, cell: &str) -> Result<Option<bool>, String> {
    let is_in = |all: &str, word: &str| all.split_whitespace().any(|known| known == word);
    let words = cell.split_whitespace().filter(|word| digits(word) == 0);
    let word = String::from_iter(words.flat_map(str::chars).filter(|c| c.is_alphabetic())).to_lowercase();
    match key(column).as_str() {
        _ if is_in(ALLOWS, &word) => Ok(Some(true)),
        name if is_in(ALLOWS, name) => Ok(flag(cell)),
        name if is_in(BLOCKS, name) && name != "voicemail" => Ok(flag(cell).map(|blocks| !blocks)),
        "type" | "list" | "mode" | "status" | "state" => {
            Ok(is_in("white pass inactive disabled off expired", &word).then_some(true))
        }
        "action" | "policy" | "treatment" if !cell.trim().is_empty() => match is_in(BLOCKS, &word) {
            true => Ok(Some(false)),
            false => Err(format!(
                "the {column} {:?} is unknown: write block or allow",
                format!("{cell:.60}")
            )),
        },
        _ => Ok(None),
    }
}

fn digits(text: &str) -> usize {
    text.chars().filter(char::is_ascii_digit).count()
}

fn read(line: &mut Line<'_>, known: &Known<'_>, _: &mut Notes) -> Result<Option<(String, Body)>, String> {
    // The last line of Asterisk's `database show blacklist`.
    if line
        .find(|cell| cell.ends_with(" results found.").then_some(()))
        .is_some()
    {
        return Ok(None);
    }
    // The longest kind of number in the line, so that no row number or date is taken.
    let has = |cell: &str, least| callers(cell).is_some_and(|all| digits(&all[0]) >= least || all[0].ends_with('.'));
    let mut lengths = [WHOLE, LOCAL - 1].into_iter();
    let least = lengths.find(|least| line.find(|cell| has(cell, *least).then_some(())).is_some());
    let fits = |cell: &str| is_scientific(cell) || has(cell, least.unwrap_or(0));
    if line.has_several(fits) {
        return Err(
            "several cells could be the caller: write one in each line, or name its column `number`".to_owned(),
        );
    }
    let callers = match line.take(0, fits) {
        Some(cell) if is_scientific(cell) => Err("a spreadsheet has rewritten the number: enter it as text"),
        cell => cell.and_then(callers).ok_or(
            "this is no number or pattern, or its end is unclear: correct it, put ; before its comment, or begin the \
             line with #",
        ),
    }?;
    line.is_exception = line.any(allows)?;
    let name = known.name.unwrap_or("imported");
    let name = if name.is_ascii() { name.to_owned() } else { fold(name) };
    let name = String::from_iter(
        name.chars()
            .map(|c| {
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
    // Contact lists surround a number with marks for the direction of writing.
    let cell = cell
        .replace(['\u{202a}', '\u{202c}', '\u{202d}', '\u{200e}'], "")
        .replace('\u{2011}', "-");
    let all = Vec::from_iter(cell.trim_start_matches("/blacklist/").split_whitespace());
    let is_numeric = |word: &&&str| word.chars().all(|c| c.is_ascii_digit() || "+()-./*_XZN[]!".contains(c));
    let numeric = all
        .iter()
        .take_while(is_numeric)
        .take_while(|word| !is_date(word))
        .count();
    let words = &all[..=all[..numeric].iter().rposition(|word| digits(word) > 0)?];
    let (has_comment, last) = (words.len() < all.len(), words[words.len() - 1]);
    let is_complete = |word: &&str| digits(word) >= LOCAL || word.ends_with(['.', '*']);
    let whole = words.iter().take_while(|word| digits(word) >= WHOLE).count();
    let all = match words {
        _ if words.iter().all(is_complete) => Vec::from_iter(words.iter().map(|word| (*word).to_owned())),
        // Its comment begins with a count.
        _ if whole > 0 && has_comment && whole + 1 == words.len() => {
            Vec::from_iter(words[..whole].iter().map(|word| (*word).to_owned()))
        }
        _ if whole > 0 || (has_comment && digits(&words.concat()) < LOCAL) => return None,
        [.., group, _] if has_comment && digits(last) <= 3 && digits(group) >= 4 => return None,
        _ => vec![words.join(" ")],
    };
    let caller = |text: String| {
        // Other lists end a prefix with `*`.
        let text = text
            .strip_suffix('*')
            .map_or(text.clone(), |prefix| format!("{prefix}."));
        compact(&text)
            .or(Some(text))
            .filter(|text| Pattern::parse(text).is_ok())
    };
    all.into_iter().map(caller).collect()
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
            "100000,20240105,01632960001\n\u{202a}+44 1632\u{2011}960002\u{202c}",
            "/blacklist/01632960001   : 1\n/blacklist/+441632960002 : survey\n2 results found.",
        ] {
            assert_eq!(read(text).unwrap()[0], expected, "{text}");
        }
        assert_eq!(
            read("0900*\n_190XXXX\n118").unwrap(),
            ["list {caller:[0900.,_190XXXX,118]}"]
        );
    }

    #[test]
    fn a_line_that_allows_its_caller_or_is_switched_off_blocks_nobody() {
        for text in [
            "number,action\n01632960001,block\n01632960002,allow",
            "Type;Phone;Note\nBlacklist;01632960001;x\nWhite list;01632960002;y",
            "number,blocked\n01632960001,yes\n01632960002,no",
            "number,allowed\n01632960001,0\n01632960002,1",
            "number,enabled\n01632960001,TRUE\n01632960002,FALSE",
            "number,status\n01632960001,active\n01632960002,inactive",
            "01632960001,deny\n01632960002,permit",
            "01632960001 reject\n01632960002 allow",
        ] {
            let found = read(text).unwrap();
            assert_eq!(found[0], "list {caller:[01632960001]}", "{text}");
            assert!(!found.concat().contains("columns: action"), "{found:?}");
            assert!(
                found
                    .iter()
                    .any(|note| note.ends_with("lines: 2") || note.ends_with("lines: 3")),
                "{found:?}"
            );
        }
        for text in [
            "0900*,block\n09001234567,allow",
            "0900*,block\n09001*,allow",
            "0900*,block\n0163296001,ring",
        ] {
            let found = read(&format!("number,action\n{text}")).unwrap();
            assert!(found.iter().any(|found| found.starts_with("line 3: ")), "{found:?}");
        }
    }

    #[test]
    fn a_line_with_several_readings_is_a_problem() {
        let lines = "01632960001,01632960002|20240105,5550101|01632 960001 24 calls|0301234567 89|2 numbers in total|\
            2O25550101|0900xxxxxx";
        for line in lines.split('|') {
            let found = read(&format!("{line}\n01632960009")).unwrap();
            assert!(
                found.iter().any(|found| found.starts_with("line 1: ")),
                "{line}: {found:?}"
            );
        }
        assert_eq!(
            read("5551234 5551235 1900.").unwrap(),
            ["list {caller:[5551234,5551235,1900.]}"]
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
