//! Splits a SIP request or response into its start line and headers.
//!
//! Parsing is lenient: it accepts bare line feeds, folded lines and compact header names, and validates no value.

use sip_header::{SipHeader, extract_all_headers};

/// The start line and headers of a SIP message.
#[derive(Clone, Debug)]
pub struct Message {
    start_line: String,
    headers: Vec<(String, String)>,
}

impl Message {
    /// Parses `bytes` up to the first blank line. Returns `None` if the start line is incomplete.
    pub fn parse(bytes: &[u8]) -> Option<Self> {
        let head = &bytes[..head_end(bytes).unwrap_or(bytes.len())];
        // Old phones send Latin-1 display names. A one-byte replacement keeps a response from outgrowing its request.
        let head = String::from_utf8_lossy(head).replace(char::REPLACEMENT_CHARACTER, "?");
        let (start_line, rest) = head.split_once('\n')?;
        let mut headers = extract_all_headers(rest);
        for (name, _) in &mut headers {
            if let [letter] = name.as_bytes()
                && let Some(header) = SipHeader::from_compact(*letter)
            {
                *name = header.as_str().to_owned();
            }
        }
        let start_line = start_line.trim_end_matches('\r').to_owned();
        Some(Self { start_line, headers })
    }

    /// The request line or status line.
    pub fn start_line(&self) -> &str {
        &self.start_line
    }

    /// The method of a request.
    pub fn method(&self) -> &str {
        self.start_line.split(' ').next().unwrap_or_default()
    }

    /// The status code of a response; `None` for anything else.
    pub fn status(&self) -> Option<u16> {
        self.start_line
            .strip_prefix("SIP/2.0 ")?
            .split(' ')
            .next()?
            .parse()
            .ok()
    }

    /// All headers in order, with long names.
    pub fn headers(&self) -> &[(String, String)] {
        &self.headers
    }

    /// Every value of a header, in order. `name` is the long form, in any case.
    pub fn all<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a str> {
        let named = self
            .headers
            .iter()
            .filter(move |(found, _)| found.eq_ignore_ascii_case(name));
        named.map(|(_, value)| value.as_str())
    }

    /// The first value of a header; empty if there is none.
    pub fn get(&self, name: &str) -> &str {
        self.all(name).next().unwrap_or_default()
    }

    /// The declared body length, saturating. `None` unless there is exactly one numeric `Content-Length`.
    pub fn content_length(&self) -> Option<usize> {
        let mut lengths = self.all("Content-Length");
        let length = lengths.next()?;
        let valid = lengths.next().is_none() && !length.is_empty() && length.bytes().all(|b| b.is_ascii_digit());
        valid.then(|| length.parse().unwrap_or(usize::MAX))
    }
}

/// The offset just past the blank line that ends the headers, if `bytes` contains it.
pub fn head_end(bytes: &[u8]) -> Option<usize> {
    let mut line_feeds = bytes.iter().enumerate().filter(|(_, byte)| **byte == b'\n');
    line_feeds.find_map(|(at, _)| match &bytes[at + 1..] {
        [b'\n', ..] => Some(at + 2),
        [b'\r', b'\n', ..] => Some(at + 3),
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const REQUEST: &[u8] = b"INVITE sip:b@h SIP/2.0\nV: one\r\nvia: two\nf: \xf6\n <sip:a@h>\nl: 5\n\nTo: x";
    const RESPONSE: &[u8] = b"SIP/2.0 302 Moved\r\nContent-Length: 0\r\nl: 0\r\n\r\n";

    #[test]
    fn compact_folded_and_repeated_headers_are_read_and_the_body_is_not() {
        let request = Message::parse(REQUEST).expect("a request");
        assert_eq!((request.method(), request.status()), ("INVITE", None));
        assert_eq!(request.all("Via").collect::<Vec<_>>(), ["one", "two"]);
        assert_eq!((request.get("From"), request.get("To")), ("? <sip:a@h>", ""));
        assert_eq!(request.content_length(), Some(5));
        let response = Message::parse(RESPONSE).expect("a response");
        assert_eq!((response.status(), response.content_length()), (Some(302), None));
    }

    mod fuzz {
        use super::*;
        use crate::fuzzing::fuzz;

        #[test]
        fn header_values_never_span_lines() {
            let corpus = [REQUEST.to_vec(), RESPONSE.to_vec()];
            fuzz("SIP head", &corpus, &["\r\n", "\n ", ":", "l:"], |bytes| {
                Message::parse(bytes).is_some_and(|message| {
                    assert!(message.headers.iter().all(|(_, value)| !value.contains('\n')));
                    message.content_length().is_some() || message.status().is_some()
                })
            });
        }
    }
}
