//! One FastAGI conversation: Asterisk sends its environment, and then takes commands one line at a time.
//!
//! Asterisk copies the caller's text into the environment without escaping line breaks, so a caller can add arguments,
//! end the environment early and write replies. Only the lines before that text are trusted as they come. The real end
//! is found by a command whose reply holds a random marker.

use std::{collections::HashMap, io};

use async_trait::async_trait;
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, Split, Take},
    net::{
        TcpStream,
        tcp::{OwnedReadHalf, OwnedWriteHalf},
    },
};

use super::{
    channel::{AgiReply, Channel, marked, unmarked},
    variables::{Variables, at_once},
};
use crate::digest::random_hex;

/// Bytes of environment and replies that one request may send.
const LONGEST_TALK: u64 = 256 * 1024;

/// The path of the AGI URL. It precedes all of the caller's text.
const SCRIPT: &str = "agi_network_script";

/// Asterisk sends this line before any of the caller's text. A client that omits it passes no such text on.
const REQUEST: &str = "agi_request";

const ARGUMENTS: [&str; 3] = ["agi_arg_1", "agi_arg_2", "agi_arg_3"];

pub(super) struct Talk {
    input: Split<BufReader<Take<OwnedReadHalf>>>,
    output: OwnedWriteHalf,
    environment: HashMap<String, String>,
    /// Whether part of the environment is still unread.
    is_opening: bool,
    marker: String,
}

impl Talk {
    /// Reads the part of the environment that precedes the caller's text.
    pub(super) async fn open(stream: TcpStream) -> io::Result<Self> {
        stream.set_nodelay(true)?;
        let (input, output) = stream.into_split();
        let input = BufReader::new(input.take(LONGEST_TALK)).split(b'\n');
        let mut talk = Self {
            input,
            output,
            environment: HashMap::new(),
            is_opening: true,
            marker: random_hex(),
        };
        while talk.is_opening && !talk.environment.contains_key(REQUEST) {
            let line = talk.line().await?;
            talk.is_opening = !line.is_empty();
            talk.record(&line);
        }
        Ok(talk)
    }

    /// Reads the rest. The first evaluation does that too, and so costs no round trip of its own.
    pub(super) async fn read_environment(&mut self) -> io::Result<()> {
        if self.is_opening {
            self.evaluate(&[]).await?;
        }
        Ok(())
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.environment.get(name).map(String::as_str)
    }

    pub(super) fn script(&self) -> &str {
        self.get(SCRIPT).unwrap_or_default().trim_start_matches('/')
    }

    /// A `/`-separated part of the script; empty if absent.
    pub(super) fn segment(&self, index: usize) -> &str {
        self.script().split('/').nth(index).unwrap_or_default()
    }

    /// The caller's text comes after the channel's identity, of which the first value counts, and before the
    /// arguments, of which the last series counts.
    fn record(&mut self, line: &str) {
        let Some((name, value)) = line.split_once(':') else {
            return;
        };
        if name == ARGUMENTS[0] {
            self.environment.retain(|name, _| !ARGUMENTS.contains(&name.as_str()));
        }
        self.environment
            .entry(name.to_owned())
            .or_insert_with(|| value.trim().to_owned());
    }

    /// Asterisk passes on the caller's bytes in whatever encoding they arrived. Routing needs only the ASCII parts.
    async fn line(&mut self) -> io::Result<String> {
        let line = self.input.next_segment().await?.ok_or(io::ErrorKind::UnexpectedEof)?;
        Ok(String::from_utf8_lossy(line.strip_suffix(b"\r").unwrap_or(&line)).into_owned())
    }

    async fn write(&mut self, verb: &str, arguments: &[&str]) -> io::Result<()> {
        let line = arguments
            .iter()
            .fold(verb.to_owned(), |line, argument| line + " " + &quoted(argument));
        self.output.write_all((line + "\n").as_bytes()).await?;
        // Asterisk holds its reply until the rest of its environment is acknowledged (Nagle's algorithm), and after a
        // write the kernel would delay that acknowledgement by 40 ms.
        self.output.as_ref().set_quickack(true)
    }

    /// The first line of the reply to a command.
    async fn reply(&mut self) -> io::Result<String> {
        loop {
            match self.line().await? {
                line if self.is_opening && !line.contains(&self.marker) => self.record(&line),
                line if line == "HANGUP" => return Err(io::Error::other("the caller hung up")),
                line if line.starts_with("511 ") => return Err(io::Error::other("the channel is gone")),
                line if line.starts_with("100 ") => {}
                line if line.starts_with("200 ") => {
                    self.is_opening = false;
                    return Ok(line);
                }
                line => {
                    return Err(io::Error::new(
                        io::ErrorKind::InvalidData,
                        format!("Asterisk answered {line:?}"),
                    ));
                }
            }
        }
    }
}

#[async_trait]
impl Channel for Talk {
    fn name(&self) -> &str {
        self.get("agi_channel").unwrap_or_default()
    }

    fn unique_id(&self) -> &str {
        self.get("agi_uniqueid").unwrap_or_default()
    }

    async fn evaluate(&mut self, expressions: &[String]) -> io::Result<Vec<String>> {
        self.write("GET FULL VARIABLE", &[&marked(expressions, &self.marker)])
            .await?;
        let mut reply = self.reply().await?;
        // A value may have line breaks, which must not pass for the next reply.
        while reply.matches(&self.marker).count() <= expressions.len() {
            reply = reply + "\n" + &self.line().await?;
        }
        Ok(unmarked(&reply, &self.marker))
    }

    async fn command(&mut self, verb: &str, arguments: &[&str]) -> io::Result<AgiReply> {
        self.write(verb, arguments).await?;
        Ok(AgiReply::parse(&self.reply().await?))
    }

    async fn finish(&mut self, variables: Variables) -> io::Result<()> {
        let mut variables = at_once(variables).into_iter().peekable();
        while let Some((name, value)) = variables.next() {
            self.write("SET VARIABLE", &[&name, &value]).await?;
            if variables.peek().is_none() {
                // The dialplan then continues without waiting for this node to read the reply.
                self.output.shutdown().await?;
            }
            self.reply().await?;
        }
        Ok(())
    }
}

/// A value as one AGI argument.
fn quoted(value: &str) -> String {
    let escaped: String = value
        .chars()
        .filter(|c| !c.is_control())
        .flat_map(|c| if "\"\\".contains(c) { vec!['\\', c] } else { vec![c] })
        .collect();
    format!("\"{escaped}\"")
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]
mod tests {
    use super::*;

    #[test]
    fn a_value_stays_one_argument() {
        assert_eq!(quoted("a b\"c\\d\ne"), "\"a b\\\"c\\\\de\"");
    }

    /// The environment and the value of one expression, from an Asterisk that passes `text` on in both.
    async fn converse(text: &[u8]) -> (HashMap<String, String>, String) {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut asterisk = BufReader::new(TcpStream::connect(listener.local_addr().unwrap()).await.unwrap());
        let stream = listener.accept().await.unwrap().0;
        let send = async {
            let head = b"agi_network_script: route\nagi_request: x\nagi_channel: real\nagi_rdnis: ";
            let environment = [head, text, b"\nagi_arg_1: real\nagi_arg_2: real\n\n"].concat();
            asterisk.write_all(&environment).await.unwrap();
            for values in [&[][..], &[text]] {
                let mut command = String::new();
                asterisk.read_line(&mut command).await.unwrap();
                let marker = &command.as_bytes()["GET FULL VARIABLE \"".len()..][..random_hex().len()];
                let marked = values
                    .iter()
                    .flat_map(|value| [value, marker])
                    .collect::<Vec<_>>()
                    .concat();
                asterisk
                    .write_all(&[b"200 result=1 (", marker, &marked, b")\n"].concat())
                    .await
                    .unwrap();
            }
        };
        let receive = async {
            let mut talk = Talk::open(stream).await.unwrap();
            talk.read_environment().await.unwrap();
            let value = talk.evaluate(&[String::new()]).await.unwrap().remove(0);
            (talk.environment, value)
        };
        tokio::join!(receive, send).0
    }

    mod fuzz {
        #[test]
        fn a_callers_text_changes_no_argument_and_no_reply() {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_io()
                .build()
                .unwrap();
            let corpus = [b"1\nagi_channel: x\nagi_arg_1: x\nagi_arg_3: x\n\n200 result=1 (x)\nHANGUP\n".to_vec()];
            crate::fuzzing::fuzz(
                "AGI environment",
                &corpus,
                &["\n", "\n\n", ")", "agi_arg_2: "],
                |text| {
                    let (environment, value) = runtime.block_on(super::converse(text));
                    let get = |name| environment.get(name).map(String::as_str);
                    let found = ["agi_channel", "agi_arg_1", "agi_arg_2", "agi_arg_3"].map(get);
                    assert_eq!(found, [Some("real"), Some("real"), Some("real"), None]);
                    assert_eq!(value, String::from_utf8_lossy(text).replace("\r\n", "\n"));
                    value.contains('\n')
                },
            );
        }
    }
}
