//! Distinguishes a list of phone numbers from one number that was typed with blanks.

use crate::cli::sheet::is_digits;

/// Whether some of the words look like the groups of one number: `+49 30 1234567`, `020 7946 0112`, `202 555 1234`.
pub(super) fn is_grouped(text: &str) -> bool {
    let words: Vec<&str> = text.split_whitespace().collect();
    let country_code = words.len() > 1 && words.iter().any(|word| word.starts_with('+') && word.len() <= 4);
    let mut runs = words.split(|word| word.len() > 8 || !is_digits(word.trim_start_matches('+')));
    country_code
        || runs.any(|run| {
            let lengths: Vec<usize> = run.iter().map(|word| word.len()).collect();
            let prefix = |word: &&str| word.starts_with(['0', '+']) && (2..=5).contains(&word.len());
            // Extensions of one numbering plan, such as `0312 0313`.
            let alike =
                lengths.iter().all(|length| *length == lengths[0]) && (run.len() == 2 || run.iter().all(prefix));
            let prefixed = run.iter().rev().skip(1).any(prefix) && lengths.iter().sum::<usize>() >= 8;
            let north_american = lengths.ends_with(&[3, 3, 4]) && run[run.len() - 3][..1] != run[run.len() - 2][..1];
            (prefixed && !alike) || north_american
        })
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
