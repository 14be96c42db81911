//! Placeholders that a template tool should have filled in, and that must not become secrets.

use std::borrow::Cow;

const BRACKETS: [(&str, &str); 9] = [
    ("${", "}"),
    ("{{", "}}"),
    ("{%", "%}"),
    ("<%", "%>"),
    ("$(", ")"),
    ("((", "))"),
    ("#{", "}"),
    ("%{", "}"),
    ("ENC[", "]"),
];
/// These occur in random passwords, so the name between them must look like that of a secret.
const MARKS: [(&str, &str); 6] = [("$", ""), ("@", "@"), ("%", "%"), ("<", ">"), ("{", "}"), ("__", "__")];

/// `${NAME}`, `{{ name }}`, `$ALICE_PASSWORD`, `<password>` and the like. Leading apostrophes do not count.
pub fn is_placeholder(text: &str) -> bool {
    let text = text.trim_start_matches('\'').trim();
    let inner = |(open, close): (&str, &str)| text.strip_prefix(open)?.strip_suffix(close);
    let is_name =
        |name: &str| !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || "_-. ".contains(c));
    let names_secret = |name: &str| {
        let name = format!("_{}", name.to_ascii_lowercase());
        is_name(&name)
            && ["password", "secret", "token", "pin", "pass", "_pw", "_pwd"]
                .iter()
                .any(|word| name.ends_with(word) || name[1..].starts_with(&format!("{word}_")))
    };
    let is_embedded = |&(open, close): &(&str, &str)| {
        let mut rests = text.split(open).skip(1);
        rests.any(|rest| {
            rest.split_once(close)
                .is_some_and(|(name, _)| name.len() > 2 && is_name(name))
        })
    };
    BRACKETS.into_iter().any(|pair| inner(pair).is_some())
        || BRACKETS[..2].iter().any(is_embedded)
        || MARKS.into_iter().filter_map(inner).any(names_secret)
}

/// The secret in a cell. An apostrophe before a placeholder makes that literal.
pub fn secret(cell: &str) -> Result<&str, &'static str> {
    match is_placeholder(cell) {
        true => cell
            .strip_prefix('\'')
            .ok_or("looks like an unfilled placeholder: fill it in, or put ' before a value that is correct"),
        false => Ok(cell),
    }
}

/// The inverse of [`secret`].
pub fn escape_secret(text: &str) -> Cow<'_, str> {
    match is_placeholder(text) {
        true => format!("'{text}").into(),
        false => text.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn placeholders_are_told_from_passwords() {
        let placeholders = "${A}|${A:-b}|pre-${SITE}-1|{{ a }}|{{ lookup('env', 'A') }}|${{ secrets.A }}|<%= @a %>|$(A)|\
            $ALICE_PW|$PASSWORD_ALICE|@A_PASSWORD@|ENC[AES256_GCM,data:x]|$ALICE_PASSWORD|%ALICE_PIN%|%PW%|<password>|__SECRET__|((a))|'${A}";
        for text in placeholders.split('|') {
            assert!(is_placeholder(text), "{text}");
            assert_eq!(secret(&escape_secret(text)), Ok(text));
        }
        for text in "$ecret|pa$$word|$2y$10$abc|a{b}c|x${!9}k|%a7%|<k3>|'t Hoen|$|{}".split('|') {
            assert_eq!(secret(text), Ok(text));
        }
    }
}
