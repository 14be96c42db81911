//! Asterisk's fixed buffer sizes, in bytes. Asterisk truncates longer values silently, even inside a character.

/// The name in an endpoint's `callerid` (`caller_id_handler`).
pub(crate) const CALLER_NAME: usize = 79;

/// A variable's value when the dialplan expands it (`VAR_BUF_SIZE`).
pub(crate) const VARIABLE: usize = 4_095;

/// A percent-encoded value in an ARI query. The whole HTTP request line holds 4,095.
pub(crate) const QUERY_VALUE: usize = 3_600;

/// A value that fits both an ARI query, where encoding can triple it, and an AGI line, which holds 2,047 before 20.16,
/// 21.11 and 22.6.
pub(crate) const COMMAND_VALUE: usize = QUERY_VALUE / 3;

/// A value that fits into an AMI header.
pub(crate) const AMI_VALUE: usize = 980;

/// The devices in one registration query. Each takes up to 105 bytes in AGI and 120 in a URL.
pub(crate) const DEVICES_PER_QUERY: usize = 16;

/// Splits an `&`-separated list into the whole items that fit in `limit` bytes, and the rest. The first item is
/// always taken.
pub(crate) fn split_list(list: &str, limit: usize) -> (&str, &str) {
    if list.len() <= limit {
        return (list, "");
    }
    let fitting = list.as_bytes()[..=limit].iter().rposition(|byte| *byte == b'&');
    fitting
        .or_else(|| list.find('&'))
        .map_or((list, ""), |at| (&list[..at], &list[at + 1..]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_are_split_between_items() {
        for (list, limit, expected) in [
            ("", 0, ("", "")),
            ("ab&cd", 5, ("ab&cd", "")),
            ("ab&cd&e", 5, ("ab&cd", "e")),
            ("ab&cd&e", 4, ("ab", "cd&e")),
            ("ää&b", 1, ("ää", "b")),
            ("abc", 1, ("abc", "")),
        ] {
            assert_eq!(split_list(list, limit), expected, "{list} in {limit}");
        }
    }
}
