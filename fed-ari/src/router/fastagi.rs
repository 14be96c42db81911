//! The FastAGI shell: Asterisk connects for each call, sends its environment, and takes commands one line at a time.
//!
//! Asterisk copies the caller's text into the environment without escaping line breaks, so a caller can add arguments,
//! end the environment early and write replies. Only the lines before that text are read as they come. The real end
//! is found by a command whose reply holds a random marker.

use std::{collections::HashMap, io, net::SocketAddr, sync::Arc, time::Duration};

use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::{
        TcpListener, TcpStream, ToSocketAddrs,
        tcp::{OwnedReadHalf, OwnedWriteHalf},
    },
    time::timeout,
};

use super::places::{FastAgiStats, Place, Places};
use super::{
    AgiReply, Ask, Decision, Question, Router, Session, Source, Told, Turn, at_once, contacts, devices, in_vain,
    session,
    variables::{questions, told_of},
};
use crate::{classic::Drivers, digest::random_hex};

/// Calls asking at the same time; for further ones others give way.
const CONCURRENT: usize = 1_024;

/// Bytes of environment and answers that one call may send.
const LONGEST_TALK: u64 = 256 * 1024;

/// How long one call's whole conversation may take.
const DEADLINE: Duration = Duration::from_secs(5);

/// A FastAGI server that answers `agi://HOST:PORT/route,NAME,RANG`, and `/next`, `/again`, `/trunk` and `/moved` likewise.
pub struct FastAgi {
    listener: TcpListener,
    places: Arc<Places>,
}

impl FastAgi {
    /// Takes the address.
    ///
    /// # Errors
    /// Where it cannot be had, as for a port in use.
    pub async fn bind(address: impl ToSocketAddrs) -> io::Result<Self> {
        Ok(Self {
            listener: TcpListener::bind(address).await?,
            places: Arc::new(Places::new(CONCURRENT)),
        })
    }

    /// With places for that many calls at the same time instead of 1,024.
    #[must_use]
    pub fn with_places(mut self, most: usize) -> Self {
        self.places = Arc::new(Places::new(most.max(1)));
        self
    }

    /// Where it listens.
    ///
    /// # Errors
    /// Where the system cannot tell.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }

    /// The live counters.
    #[must_use]
    pub fn stats(&self) -> Arc<FastAgiStats> {
        self.places.stats.clone()
    }

    /// Answers calls until dropped.
    pub async fn run(self, router: Arc<Router>) {
        loop {
            let stream = match self.listener.accept().await {
                Ok((stream, _)) => stream,
                Err(error) => {
                    // Out of descriptors, say: give calls in progress the time to end.
                    tracing::warn!(%error, "failed to accept a FastAGI connection");
                    tokio::time::sleep(Duration::from_millis(50)).await;
                    continue;
                }
            };
            let place = self.places.take().await;
            let router = Arc::clone(&router);
            tokio::spawn(async move {
                let answered = timeout(DEADLINE, answer(stream, &router, &place));
                let answered = place.cut.run_until_cancelled(answered).await;
                // A session has limits of its own.
                drop(place);
                match answered {
                    Some(Ok(Ok(Some(session)))) => session.run().await,
                    Some(Ok(Ok(None))) => {}
                    Some(Ok(Err(error))) if error.kind() == io::ErrorKind::InvalidData => {
                        tracing::warn!(%error, "FastAGI command failed; the call falls back to local routing");
                    }
                    Some(Ok(Err(error))) => tracing::debug!(%error, "a FastAGI call ended early"),
                    Some(Err(_)) => tracing::warn!("a FastAGI call took longer than {DEADLINE:?}"),
                    None => tracing::debug!("FastAGI connection evicted by a newer one"),
                }
            });
        }
    }
}

/// What a call says of itself before anything else.
pub(super) type Environment = HashMap<String, String>;

/// The line that says what is asked. It is among the first: Asterisk's own, not what the caller can choose.
pub(super) const SCRIPT: &str = "agi_network_script";

/// Asterisk sends this line before any of the caller's text. A client that omits it passes no such text on.
const REQUEST: &str = "agi_request";

const ARGUMENTS: [&str; 3] = ["agi_arg_1", "agi_arg_2", "agi_arg_3"];

/// One call's conversation.
pub(super) struct Talk {
    input: tokio::io::Split<BufReader<tokio::io::Take<OwnedReadHalf>>>,
    output: OwnedWriteHalf,
    /// Ends the reply to each evaluation; empty for a client without [`REQUEST`].
    marker: String,
}

/// Answers a routing request, or returns the session of a service request.
async fn answer<'r>(stream: TcpStream, router: &'r Router, place: &Place) -> io::Result<Option<Session<'r>>> {
    stream.set_nodelay(true)?;
    let (input, output) = stream.into_split();
    let mut talk = Talk {
        input: BufReader::new(input.take(LONGEST_TALK)).split(b'\n'),
        output,
        marker: String::new(),
    };
    let mut environment = Environment::new();
    let Some(question) = talk.question(&mut environment).await? else {
        if !environment
            .get(SCRIPT)
            .is_some_and(|script| script.starts_with(session::PREFIX))
        {
            return Err(asked_nothing());
        }
        talk.environment(&mut environment).await?;
        return Ok(Some(Session {
            router,
            talk,
            environment,
        }));
    };
    // What it wants to know comes before the rest of what it says: the map is asked meanwhile.
    let rest = async {
        talk.environment(&mut environment).await?;
        place.has_asked();
        io::Result::Ok(())
    };
    let look = async { io::Result::Ok(router.look(question).await) };
    let ((), snapshot) = tokio::try_join!(rest, look)?;
    let ask = ask(&environment, router.drivers()).ok_or_else(asked_nothing)?;
    let channel = environment.get("agi_channel").map_or("", String::as_str);
    let source = Source::read(channel, environment.get("agi_arg_3"), router.drivers());
    let (decision, noting) = router.answer(&ask, &source, snapshot).await;
    let (told, ()) = tokio::join!(talk.tell(router, &decision), noting.done());
    let mut told = told?;
    if told.in_vain
        && let Some(next) = in_vain(&ask)
    {
        let decision = router.ask_from(&next, &source).await;
        told = talk.tell(router, &decision).await?;
    }
    let mut set = router
        .ticket_variables(&ask)
        .into_iter()
        .chain(at_once(told.set))
        .peekable();
    while let Some((name, value)) = set.next() {
        talk.write(&format!("SET VARIABLE {name} {}", quoted(&value))).await?;
        if set.peek().is_none() {
            // The dialplan goes on as soon as that is done, and need not wait for this node to hear of it.
            talk.output.shutdown().await?;
        }
        talk.answered().await?;
    }
    Ok(None)
}

impl Talk {
    async fn tell(&mut self, router: &Router, decision: &Decision) -> io::Result<Told> {
        let devices = devices(decision);
        let mut registered = String::new();
        let drivers = router.drivers();
        if drivers.has_pjsip() {
            for question in questions(&devices) {
                registered += &self.evaluate(&question).await?;
            }
        }
        let mut contacts = contacts(&devices, &registered);
        for driver in drivers.classic() {
            for device in &devices {
                if drivers.has_peer(&*router.port, driver, device.as_str()) {
                    let leg = self.evaluate(&driver.leg(device.as_str())).await?;
                    if let Some(only) = leg.strip_prefix('&') {
                        contacts
                            .entry(device)
                            .and_modify(|dial| dial.push_str(&leg))
                            .or_insert(only.to_owned());
                    }
                }
            }
        }
        Ok(told_of(decision, &devices, contacts))
    }

    /// Reads until it says what is asked; `None` where it never does, or asks what there is not.
    async fn question(&mut self, environment: &mut Environment) -> io::Result<Option<Question>> {
        while !environment.contains_key(SCRIPT) {
            match self.line().await? {
                line if line.is_empty() => return Ok(None),
                line => record(environment, &line),
            }
        }
        Ok(asked(&environment[SCRIPT]).map(|(question, _)| question))
    }

    /// Reads the rest of the environment.
    async fn environment(&mut self, environment: &mut Environment) -> io::Result<()> {
        while !environment.contains_key(REQUEST) {
            match self.line().await? {
                line if line.is_empty() => return Ok(()),
                line => record(environment, &line),
            }
        }
        // Asterisk finds the command waiting when it has written the environment, so this costs no round trip.
        self.marker = random_hex();
        self.write(&format!("GET FULL VARIABLE {}", self.marker)).await?;
        loop {
            match self.line().await? {
                line if line.contains(&self.marker) => return Ok(()),
                line => record(environment, &line),
            }
        }
    }

    async fn line(&mut self) -> io::Result<String> {
        Ok(self.read_line().await?.ok_or(io::ErrorKind::UnexpectedEof)?)
    }

    /// Asterisk passes on the caller's bytes in whatever encoding they arrived. Routing needs only the ASCII parts.
    async fn read_line(&mut self) -> io::Result<Option<String>> {
        let line = self.input.next_segment().await?;
        Ok(line.map(|line| String::from_utf8_lossy(line.strip_suffix(b"\r").unwrap_or(&line)).into_owned()))
    }

    pub(super) async fn write(&mut self, command: &str) -> io::Result<()> {
        self.output.write_all(format!("{command}\n").as_bytes()).await
    }

    pub(super) async fn answered(&mut self) -> io::Result<String> {
        loop {
            match self.read_line().await? {
                Some(line) if line == "HANGUP" => return Err(io::Error::other("the caller hung up")),
                Some(line) if line.starts_with("511 ") => return Err(io::Error::other("the channel is gone")),
                Some(line) if line.starts_with("200 ") => return Ok(line),
                Some(line) if line.starts_with("100 ") => {}
                Some(line) => {
                    return Err(io::Error::new(
                        io::ErrorKind::InvalidData,
                        format!("Asterisk answered {line:?}"),
                    ));
                }
                None => return Err(io::ErrorKind::UnexpectedEof.into()),
            }
        }
    }

    /// What an expression of the dialplan gives now; empty where it gives nothing.
    pub(super) async fn evaluate(&mut self, expression: &str) -> io::Result<String> {
        let marked = quoted(&format!("{expression}{}", self.marker));
        self.write(&format!("GET FULL VARIABLE {marked}")).await?;
        let mut reply = self.answered().await?;
        // The value may have line breaks, which must not pass for the next reply.
        while !reply.contains(&self.marker) {
            reply.push('\n');
            reply += &self.line().await?;
        }
        let value = AgiReply::parse(&reply).data;
        Ok(value.strip_suffix(&self.marker).unwrap_or(&value).to_owned())
    }
}

/// Adds a line to the environment. The caller's text comes after the channel's identity, of which the first value
/// counts, and before the arguments, of which the last series counts.
fn record(environment: &mut Environment, line: &str) {
    let Some((name, value)) = line.split_once(':') else {
        return;
    };
    if name == ARGUMENTS[0] {
        for argument in ARGUMENTS {
            environment.remove(argument);
        }
    }
    environment
        .entry(name.to_owned())
        .or_insert_with(|| value.trim().to_owned());
}

fn asked_nothing() -> io::Error {
    io::Error::other("unknown FastAGI request; run `fed-node asterisk-config --write`")
}

/// The question, and whether it is asked a second time, in the last part of the address that the dialplan called.
fn asked(script: &str) -> Option<(Question, bool)> {
    Question::parse(script.trim_matches('/'))
}

/// What the call asks, from its environment.
fn ask(environment: &Environment, drivers: Drivers) -> Option<Ask> {
    let get = |name: &str| {
        environment
            .get(name)
            .map(String::as_str)
            .filter(|value| !value.is_empty())
    };
    let (question, again) = asked(get(SCRIPT)?)?;
    Some(Ask {
        question,
        again,
        dialled: get("agi_arg_1").unwrap_or_default().to_owned(),
        rang: Turn::read(get("agi_arg_2").unwrap_or_default()),
        device: get("agi_channel").and_then(|channel| drivers.device_of_channel(channel)),
        number: get("agi_callerid")
            .filter(|number| *number != "unknown")
            .map(str::to_owned),
    })
}

/// A value as one AGI argument.
pub(super) fn quoted(value: &str) -> String {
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
    async fn converse(text: &[u8]) -> (Environment, String) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut asterisk = BufReader::new(TcpStream::connect(listener.local_addr().unwrap()).await.unwrap());
        let (input, output) = listener.accept().await.unwrap().0.into_split();
        let mut talk = Talk {
            input: BufReader::new(input.take(LONGEST_TALK)).split(b'\n'),
            output,
            marker: String::new(),
        };
        let send = async {
            let head = b"agi_network_script: route\nagi_request: x\nagi_channel: real\nagi_rdnis: ";
            let environment = [head, text, b"\nagi_arg_1: real\nagi_arg_2: real\n\n"].concat();
            asterisk.write_all(&environment).await.unwrap();
            for value in [b"", text] {
                let mut command = String::new();
                asterisk.read_line(&mut command).await.unwrap();
                let marker = command.trim_end().rsplit(' ').next().unwrap().trim_matches('"');
                let reply = [b"200 result=1 (", value, marker.as_bytes(), b")\n"].concat();
                asterisk.write_all(&reply).await.unwrap();
            }
        };
        let receive = async {
            let mut environment = Environment::new();
            talk.question(&mut environment).await.unwrap();
            talk.environment(&mut environment).await.unwrap();
            (environment, talk.evaluate("").await.unwrap())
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

    #[test]
    fn the_environment_says_who_asks_what() {
        let environment = [
            ("agi_network_script", "route"),
            ("agi_channel", "PJSIP/alice-00000001"),
            ("agi_callerid", "1001"),
            ("agi_arg_1", "1002"),
        ];
        let environment = environment
            .into_iter()
            .map(|(n, v)| (n.to_owned(), v.to_owned()))
            .collect();
        let ask = ask(&environment, Drivers::default()).expect("asks");
        assert_eq!(ask.question, Question::Route);
        assert_eq!(ask.dialled, "1002");
        assert_eq!(ask.device.map(|d| d.to_string()).as_deref(), Some("alice"));
        assert_eq!(ask.number.as_deref(), Some("1001"));
    }
}
