//! Reads a file or stdin within the size limits, and decodes it.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use encoding_rs::{Encoding, UTF_16BE, UTF_16LE, WINDOWS_1252};

use super::{Unreadable, is_json};

pub(crate) const MAX_BYTES: u64 = 128 << 20;
pub(super) const MAX_LINE: usize = 64 << 10;
pub(crate) const TOO_LARGE: &str = "larger than the limit of 128 MiB: split the file";
pub const GUESSED: &str = "the text is not UTF-8 and was read as Windows-1252: check names with accents";

/// A decoded file.
pub enum Content {
    /// Lines end in `\n`.
    Text(String),
    Workbook(Vec<u8>),
}

pub fn is_stdin(path: &Path) -> bool {
    path.as_os_str() == "-"
}

/// Refuses if the input was uploaded through the console, whose users have no access to the server's files.
pub fn refuse_upload(what: &str) -> Result<(), String> {
    let refusal = |_| {
        Err(format!(
            "{what} can be used only on the server's command line, not in an upload"
        ))
    };
    std::env::var_os(fed_node_base::config::CONSOLE_SESSION).map_or(Ok(()), refusal)
}

/// The bytes of a file, or of stdin for `-`.
pub fn read(path: &Path) -> io::Result<Vec<u8>> {
    let within_limit = |size: u64| {
        (size <= MAX_BYTES)
            .then_some(())
            .ok_or_else(|| io::Error::other(TOO_LARGE))
    };
    let source: Box<dyn Read> = if is_stdin(path) {
        Box::new(io::stdin())
    } else {
        within_limit(path.metadata()?.len())?;
        Box::new(File::open(path)?)
    };
    let mut bytes = Vec::new();
    within_limit(source.take(MAX_BYTES + 1).read_to_end(&mut bytes)? as u64)?;
    Ok(bytes)
}

/// The content, and whether its encoding is [`GUESSED`].
pub fn decode(bytes: Vec<u8>, encoding: Option<&'static Encoding>) -> Result<(Content, bool), Unreadable> {
    if bytes.starts_with(b"PK\x03\x04") {
        return Ok((Content::Workbook(bytes), false));
    }
    text(&bytes, encoding).map(|(text, guessed)| (Content::Text(text), guessed))
}

/// As [`decode`], for text only.
pub fn text(bytes: &[u8], encoding: Option<&'static Encoding>) -> Result<(String, bool), Unreadable> {
    let binary = || {
        Unreadable::new(
            1,
            "this is neither text nor an unencrypted .xlsx workbook: save it as CSV or .xlsx",
        )
    };
    let marked = Encoding::for_bom(bytes).map(|(encoding, _)| encoding);
    let (mut text, guessed) = match (marked.or(encoding).or_else(|| utf_16(bytes)), str::from_utf8(bytes)) {
        (Some(encoding), _) => {
            let (text, malformed) = encoding.decode_with_bom_removal(bytes);
            if malformed {
                let before = text.split('\u{fffd}').next().unwrap_or_default();
                return Err(undecodable(before.split('\n').count() as u64, encoding.name()));
            }
            (text.into_owned(), false)
        }
        _ if bytes.contains(&0) => return Err(binary()),
        (None, Ok(text)) => (text.to_owned(), false),
        (None, Err(_)) => (western(bytes)?, true),
    };
    if text.contains('\0') {
        return Err(binary());
    }
    if text.contains('\r') {
        text = text.replace("\r\n", "\n").replace('\r', "\n");
    }
    // The end-of-file mark of DOS.
    text.truncate(text.trim_end_matches('\x1a').len());
    match text.lines().position(|line| line.len() > MAX_LINE) {
        Some(at) if !is_json(&text) => Err(too_long(at as u64 + 1)),
        _ => Ok((text, guessed)),
    }
}

pub(super) fn too_long(line: u64) -> Unreadable {
    Unreadable::new(line, "the line is longer than the limit of 64 KiB")
}

fn undecodable(line: u64, encoding: &str) -> Unreadable {
    Unreadable::new(
        line,
        format!("is not {encoding} text: save the file as UTF-8, or use `user import --encoding`"),
    )
}

/// UTF-16 without a byte-order mark.
fn utf_16(bytes: &[u8]) -> Option<&'static Encoding> {
    match bytes {
        [1..=255, 0, 1..=255, 0, ..] => Some(UTF_16LE),
        [0, 1..=255, 0, 1..=255, ..] => Some(UTF_16BE),
        _ => None,
    }
}

/// Decodes line by line, because a file that several editors have saved mixes UTF-8 with Windows-1252.
fn western(bytes: &[u8]) -> Result<String, Unreadable> {
    let mut text = String::with_capacity(bytes.len());
    for (number, line) in (1..).zip(bytes.split_inclusive(|byte| *byte == b'\n')) {
        match str::from_utf8(line) {
            Ok(line) => text.push_str(line),
            // Whole words outside ASCII are another script.
            Err(_) if line.split(u8::is_ascii).any(|run| run.len() > 3) => return Err(undecodable(number, "UTF-8")),
            Err(_) => text.push_str(&WINDOWS_1252.decode_without_bom_handling(line).0),
        }
    }
    Ok(text)
}
