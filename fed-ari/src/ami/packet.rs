//! AMI's wire format: `Name: value` lines, ended by a blank line.

use std::{fmt::Display, io};

use tokio::io::{AsyncBufRead, AsyncBufReadExt, AsyncReadExt};

use super::AmiError;

/// Asterisk discards the start of a line of more than 1,024 bytes, and reads the rest as a header of its own.
const MAX_LINE: usize = 1_000;

/// One response lists all variables of numbers, with about 100 bytes each.
const MAX_PACKET: u64 = 64 << 20;

/// A request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Action {
    pub(super) name: &'static str,
    headers: Vec<(String, String)>,
}

impl Action {
    /// An action without headers.
    pub fn new(name: &'static str) -> Self {
        Self {
            name,
            headers: Vec::new(),
        }
        .with("Action", name)
    }

    /// Appends a header. AMI has no escaping, so an action with a header that is not one short line cannot be sent.
    #[must_use]
    pub fn with(mut self, name: impl AsRef<str>, value: impl Display) -> Self {
        self.headers.push((name.as_ref().to_owned(), value.to_string()));
        self
    }

    pub(super) fn encode(&self, id: &str) -> Result<String, AmiError> {
        let mut text = format!("ActionID: {id}\r\n");
        for (name, value) in &self.headers {
            let is_token = !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
            if !is_token || value.contains(char::is_control) || name.len() + value.len() > MAX_LINE {
                return Err(AmiError::InvalidHeader(name.clone()));
            }
            text.extend([name.as_str(), ": ", value.as_str(), "\r\n"]);
        }
        Ok(text + "\r\n")
    }
}

/// A response or an event.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Packet(pub(crate) Vec<(String, String)>);

impl Packet {
    /// The first value of a header, whatever the case of its name; empty if there is none.
    pub fn get(&self, name: &str) -> &str {
        self.all(name).next().unwrap_or_default()
    }

    /// Every value of a header, in order.
    pub fn all<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a str> {
        let named = self.0.iter().filter(move |(found, _)| found.eq_ignore_ascii_case(name));
        named.map(|(_, value)| value.as_str())
    }

    /// Every header, in order.
    pub fn headers(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// The event's name; empty for a response.
    pub fn event(&self) -> &str {
        self.get("Event")
    }

    /// Reads the next packet. Lines that are not exactly `Name: value` and CRLF, such as the greeting, are skipped.
    pub(super) async fn read(input: &mut (impl AsyncBufRead + Unpin)) -> io::Result<Self> {
        let (mut input, mut packet, mut bytes) = (input.take(MAX_PACKET), Self::default(), Vec::new());
        loop {
            bytes.clear();
            while !bytes.ends_with(b"\r\n") {
                if input.read_until(b'\n', &mut bytes).await? == 0 {
                    return Err(io::ErrorKind::UnexpectedEof.into());
                }
            }
            if bytes == b"\r\n" && !packet.0.is_empty() {
                return Ok(packet);
            }
            if let Some((name, value)) = String::from_utf8_lossy(&bytes).split_once(": ") {
                let one_line = |text: &str| match text.contains('\n') {
                    true => text.replace('\n', "\u{fffd}"),
                    false => text.to_owned(),
                };
                packet.0.push((one_line(name), one_line(value.trim_ascii())));
            }
        }
    }
}
