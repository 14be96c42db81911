//! Text as people search for it.

/// In lower case and transliterated to ASCII, on one line: `muller` for `Müller`.
pub(crate) fn fold(text: &str) -> String {
    deunicode::deunicode(text).to_ascii_lowercase().replace('\n', " ")
}
