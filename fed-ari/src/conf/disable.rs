//! Comments out whole sections with a mark, and restores them byte for byte.

use super::block::without_block;
use super::comment::Comments;

/// Begins each disabled line.
pub const MARK: &str = ";imported by fed-node; ";
const BOM: char = '\u{feff}';

/// Marks the sections whose headers are on these lines, in ascending order.
/// Comments, directives and fed-node's block stay as they are.
///
/// # Errors
/// The number of a line on which a block comment begins or ends, which the mark would change.
pub fn disable(text: &str, headers: &[u32]) -> Result<String, u32> {
    let body = text.trim_start_matches(BOM);
    let mut result = text[..text.len() - body.len()].to_owned();
    let (mut comments, mut is_inside) = (Comments::default(), false);
    let own = without_block(body);
    for ((number, raw), own) in (1..).zip(body.split_inclusive('\n')).zip(own.lines()) {
        let was_open = comments.is_open();
        let line = comments.without(own);
        let line = line.trim_ascii();
        if line.starts_with('[') {
            is_inside = headers.binary_search(&number).is_ok();
        }
        if is_inside && !line.is_empty() && !line.starts_with('#') {
            if was_open || comments.is_open() {
                return Err(number);
            }
            result.push_str(MARK);
        }
        result.push_str(raw);
    }
    Ok(result)
}

/// Removes the marks.
pub fn restore(text: &str) -> String {
    let body = text.trim_start_matches(BOM);
    let lines = body
        .split_inclusive('\n')
        .map(|line| line.strip_prefix(MARK).unwrap_or(line));
    text[..text.len() - body.len()].to_owned() + &String::from_iter(lines)
}

/// Whether an option comes before the first header, and so belongs to a section of the including file.
pub fn continues_section(text: &str) -> bool {
    let mut comments = Comments::default();
    let lines = text.trim_start_matches(BOM).lines().map(|line| comments.without(line));
    let mut content = lines.filter_map(|line| line.trim_ascii().chars().next());
    content.find(|first| *first != '#').is_some_and(|first| first != '[')
}
