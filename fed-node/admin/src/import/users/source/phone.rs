//! Derives users and numbers from the phones of an Asterisk, which has neither.

use std::collections::HashMap;

use fed_node_base::records::numbers::is_digits;

use super::super::row::Row;
use super::{Entry, Notes};

/// A longer caller ID is a public number, which unrelated phones may share.
const MAX_EXTENSION: usize = 6;
const MAC_ADDRESS: usize = 12;
const DROPPED: &str = "not imported, caller ID number of";

/// Sets the name and number from `"Name" <number>`, a bare name or a bare number.
pub(super) fn set_caller_id(row: &mut Row, text: &str) {
    let number = |text: &str| text.replace([' ', '-', '(', ')', '.', '>', '"'], "");
    let (name, number) = match text.rsplit_once('<') {
        Some((name, rest)) => (name, number(rest)),
        None if text == "asreceived" => return,
        None if is_digits(number(text).trim_start_matches('+')) => ("", number(text)),
        None => (text, String::new()),
    };
    row.name = name.replace("\\\"", "'").replace('"', "").trim().to_owned();
    row.numbers = number;
}

/// A phone with a numeric name has that number, any other its caller ID. Phones with the same extension and the same
/// caller name become devices of one user.
pub(super) fn assign_users(entries: &mut [Entry], notes: &mut Notes) {
    let mut claims: HashMap<String, Vec<usize>> = HashMap::new();
    for (at, Entry { row, .. }) in entries.iter_mut().enumerate() {
        if is_digits(&row.device) && row.device.len() != MAC_ADDRESS {
            if !row.numbers.is_empty() && row.numbers != row.device {
                notes.add(DROPPED, &row.device);
            }
            row.numbers.clone_from(&row.device);
        }
        if row.numbers.is_empty() {
            notes.add("no number found (add it with `user set --number`)", &row.device);
        } else {
            claims.entry(row.numbers.clone()).or_default().push(at);
        }
    }
    for (number, phones) in claims.into_iter().filter(|(_, phones)| phones.len() > 1) {
        let first = &entries[phones[0]].row;
        let same = |at: &usize| entries[*at].row.name == first.name;
        let one_user = number.len() <= MAX_EXTENSION && phones.iter().all(same);
        let mailbox = phones
            .iter()
            .map(|at| &entries[*at].row.mailbox)
            .find(|mailbox| !mailbox.is_empty());
        let mailbox = mailbox.cloned().unwrap_or_default();
        for at in phones {
            let row = &mut entries[at].row;
            if one_user {
                notes.add("phones with the same caller ID became one user", &number);
                row.user.clone_from(&number);
                row.mailbox.clone_from(&mailbox);
            } else if row.device != number {
                notes.add(DROPPED, &row.device);
                row.numbers.clear();
            }
        }
    }
}
