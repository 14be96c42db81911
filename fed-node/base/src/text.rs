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

/// The beginning and the length of a list that is too long to show.
pub fn abridged(list: String) -> String {
    let length = list.split(' ').count();
    match length > 400 {
        true => format!(
            "{} ... ({length} in all)",
            Vec::from_iter(list.split(' ').take(3)).join(" ")
        ),
        false => list,
    }
}
