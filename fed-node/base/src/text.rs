//! Text as people search for it.

/// In lower case and transliterated to ASCII, on one line: `muller` for `Müller`.
pub fn fold(text: &str) -> String {
    deunicode::deunicode(text).to_ascii_lowercase().replace('\n', " ")
}

/// A random password or token of 24 letters and digits.
pub fn random() -> String {
    use rand::distr::{Alphanumeric, SampleString};
    Alphanumeric.sample_string(&mut rand::rng(), 24)
}
