//! A user's caller ID.

use fed_core::records::User;

use crate::limits::CALLER_NAME;

pub(super) fn caller_id(user: &User) -> String {
    let number = user.numbers.first().map_or(user.id.as_str(), |n| n.as_str());
    quoted(&user.display_name, number)
}

/// `"Name" <number>`, with the name as typed, truncated on a character boundary to what Asterisk stores.
pub(crate) fn quoted(name: &str, number: &str) -> String {
    // Nothing else can end a quoted string or a header.
    let name = name.replace(|c: char| c.is_control() || "\"\\<>".contains(c), " ");
    let name = name.trim_start();
    match name[..name.floor_char_boundary(CALLER_NAME)].trim_end() {
        "" => format!("<{number}>"),
        name => format!("\"{name}\" <{number}>"),
    }
}

#[cfg(test)]
mod tests {
    use fed_core::ids::{Number, UserId};

    use super::*;

    fn named(name: &str) -> String {
        let mut user = User::new(UserId::new("alice").expect("an id"));
        user.display_name = name.to_owned();
        user.numbers = vec![Number::new("1001").expect("a number")];
        caller_id(&user)
    }

    #[test]
    fn names_are_kept_as_typed() {
        for name in ["Müller, Hans (R&D)", "O'Brien; [A|B]", "Ke$ha {2}", "山田\u{3000}太郎"] {
            assert_eq!(named(name), format!("\"{name}\" <1001>"));
        }
    }

    #[test]
    fn long_names_are_truncated_between_characters() {
        for (letter, kept) in [("a", 79), ("я", 39), ("山", 26), ("📞", 19)] {
            assert_eq!(named(&letter.repeat(80)), format!("\"{}\" <1001>", letter.repeat(kept)));
        }
    }

    #[test]
    fn a_name_cannot_leave_its_quotes() {
        for c in ('\0'..' ').chain("\"\\<>\u{7f}\u{85}".chars()) {
            assert_eq!(named(&format!("A{c}B")), "\"A B\" <1001>", "{c:?}");
        }
    }

    #[test]
    fn a_blank_name_leaves_the_number() {
        for name in ["", "  ", "\n\t"] {
            assert_eq!(named(name), "<1001>", "{name:?}");
        }
    }
}
