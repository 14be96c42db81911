//! Texts of the program that are committed: a change of what people read is seen in review. `UPDATE_HELP=1` writes them anew.

#[allow(dead_code, reason = "not every crate that includes this file uses all of it")]
pub(crate) mod status;

use std::path::Path;

/// Fails unless the file, named from fed-node's folder, holds this text.
pub(crate) fn is_committed(file: &str, now: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR").trim_end_matches("/admin")).join(file);
    if std::env::var_os("UPDATE_HELP").is_some() {
        std::fs::create_dir_all(path.parent().expect("it is in a folder")).unwrap();
        std::fs::write(&path, now).unwrap();
    }
    let committed = std::fs::read_to_string(&path).unwrap_or_default();
    let differs = now.lines().zip(committed.lines()).find(|(now, then)| now != then);
    assert!(
        now == committed,
        "{}: run with UPDATE_HELP=1 and review the difference, which begins with (now, committed) {differs:?}",
        path.display()
    );
}

/// The same of several texts, each under its name, in `tests/texts`.
pub(crate) fn are_committed(file: &str, texts: &[(impl std::fmt::Display, String)]) {
    let sections = texts.iter().map(|(name, text)| format!("## {name}\n\n{text}\n"));
    is_committed(
        &format!("tests/texts/{file}.txt"),
        &sections.collect::<Vec<_>>().join("\n"),
    );
}

/// The text with each time of day and date of it as zeros, to be compared with one of another day.
#[allow(dead_code, reason = "not every crate that includes this file prints times")]
pub(crate) fn timeless(text: &str) -> String {
    const SHAPES: [&str; 3] = ["00:00", "00:00:00.000", "0000-00-00"];
    let zeros = |word: &str| word.replace(|c: char| c.is_ascii_digit(), "0");
    let words = text.split_inclusive(|c: char| c.is_whitespace() || ",;)".contains(c));
    words
        .map(|word| {
            let core = word.trim_end_matches(|c: char| !c.is_ascii_digit());
            if SHAPES.contains(&zeros(core).as_str()) {
                zeros(word)
            } else {
                word.to_owned()
            }
        })
        .collect()
}
