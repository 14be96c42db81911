//! What spreadsheets do to the text of a cell, and how to protect it.

use fed_node_base::records::numbers::is_digits;

/// `4.42079E+11`. Without a point or a sign, `12E4` is part of a MAC address.
pub fn is_scientific(text: &str) -> bool {
    text.split_once(['e', 'E']).is_some_and(|(mantissa, exponent)| {
        let (whole, fraction) = mantissa.split_once(['.', ',']).unwrap_or((mantissa, "0"));
        whole.len() == 1
            && [whole, fraction, exponent.trim_start_matches('+')]
                .into_iter()
                .all(is_digits)
            && text.contains(['.', ',', '+'])
    })
}

/// Scientific notation, `309.0` or `1.001`.
pub fn is_rewritten(text: &str) -> bool {
    let decimal = text.split_once(['.', ',']).is_some_and(|(whole, rest)| {
        let thousands = whole.len() <= 3 && rest.split(['.', ',']).all(|group| group.len() == 3 && is_digits(group));
        is_digits(whole) && !whole.starts_with('0') && (matches!(rest, "0" | "00") || thousands)
    });
    decimal || is_scientific(text)
}

/// What a spreadsheet saves for a failed formula, such as a password that begins with `=`.
pub fn is_error(text: &str) -> bool {
    let mut errors = "#N/A #NAME? #REF! #VALUE! #DIV/0! #NUM! #NULL! #SPILL! #ERROR!".split(' ');
    errors.any(|error| error == text)
}

/// Looks past apostrophes, which makes [`escape`] reversible.
fn needs_escape(text: &str) -> bool {
    let text = text.trim_start_matches(|c: char| c == '\'' || c.is_whitespace());
    text.starts_with(['=', '+', '-', '@']) || is_rewritten(text)
}

/// Puts an apostrophe before a text that a spreadsheet would evaluate, or that an import would take as rewritten.
pub fn escape(text: &str) -> String {
    format!("{}{text}", if needs_escape(text) { "'" } else { "" })
}

/// The inverse of [`escape`]. Other apostrophes, as in `'t Hoen`, stay.
pub fn unescape(text: &str) -> &str {
    text.strip_prefix('\'')
        .filter(|rest| needs_escape(rest))
        .unwrap_or(text)
}
