//! Floods of SIP messages from many ports, at a rate that is kept whatever the other side does.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow};

use super::Sender;
use crate::lab::Namespace;
use crate::phone::{Message, token};

/// Messages leave in groups, this often.
const ROUND: Duration = Duration::from_millis(10);

/// What is sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// REGISTERs of known and unknown names; each challenge is answered with a guessed password.
    Registers,
    /// INVITEs without a password, of numbers and targets that exist and that do not.
    Invites,
    /// What a redirect server may hear: garbage, OPTIONS and INVITEs.
    Anything,
}

/// What came of a flood.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Flooded {
    /// Messages sent.
    pub sent: u64,
    /// Answers by status.
    pub answers: BTreeMap<u16, u64>,
}

/// A flood under way.
#[derive(Debug)]
pub struct Flood {
    stop: Arc<AtomicBool>,
    sender: JoinHandle<Result<Flooded>>,
}

impl Flood {
    /// Sends to an address from that many ports, until stopped. `names` are names and numbers that exist there.
    ///
    /// # Errors
    /// When a socket cannot be opened.
    pub fn start(
        namespace: &Namespace,
        ip: IpAddr,
        to: SocketAddr,
        kind: Kind,
        (ports, per_second): (usize, u32),
        names: &'static [&'static str],
    ) -> Result<Self> {
        let mut senders = Vec::new();
        for _ in 0..ports.max(1) {
            let sender = Sender::at(namespace, ip)?;
            sender.socket.set_nonblocking(true)?;
            senders.push(sender);
        }
        let stop = Arc::<AtomicBool>::default();
        let stopped = stop.clone();
        let sender = thread::spawn(move || {
            let source = Source {
                senders,
                to,
                kind,
                names,
            };
            source.send_until(&stopped, per_second)
        });
        Ok(Self { stop, sender })
    }

    /// Ends it.
    ///
    /// # Errors
    /// When it could not be sent.
    pub fn stop(self) -> Result<Flooded> {
        self.stop.store(true, Ordering::Relaxed);
        self.sender.join().map_err(|_| anyhow!("the sender panicked"))?
    }
}

struct Source {
    senders: Vec<Sender>,
    to: SocketAddr,
    kind: Kind,
    names: &'static [&'static str],
}

impl Source {
    fn send_until(&self, stopped: &AtomicBool, per_second: u32) -> Result<Flooded> {
        let began = Instant::now();
        let mut flooded = Flooded::default();
        while !stopped.load(Ordering::Relaxed) {
            // What could not be sent in time is not made up for.
            let due = (began.elapsed().as_secs_f64() * f64::from(per_second)) as u64;
            let most = u64::from(per_second / 50).max(1);
            for _ in 0..due.saturating_sub(flooded.sent).min(most) {
                let number = flooded.sent;
                let sender = &self.senders[number as usize % self.senders.len()];
                let message = self.message(number, sender);
                // A full buffer here is a lost datagram, as anywhere else on its way.
                let _ = sender.socket.send_to(&message, self.to);
                flooded.sent += 1;
            }
            for sender in &self.senders {
                self.hear(sender, &mut flooded.answers)?;
            }
            thread::sleep(ROUND);
        }
        Ok(flooded)
    }

    fn message(&self, number: u64, sender: &Sender) -> Vec<u8> {
        let known = self.names[number as usize % self.names.len()];
        let name = if number.is_multiple_of(2) {
            known.to_owned()
        } else {
            format!("nobody{number}")
        };
        let request = |method| sender.request(method, self.to, (&name, 0), (&token(), 1));
        match (self.kind, number % 3) {
            (Kind::Registers, _) => request("REGISTER").to_bytes(),
            (Kind::Anything, 0) => b"\0\xff garbage sip:\r\n\r\n".to_vec(),
            (Kind::Anything, 1) => request("OPTIONS").to_bytes(),
            // The target of a call from another node, with a capability that no node has issued.
            (Kind::Invites, 1) => {
                let mut forged = request("INVITE");
                forged.start = format!("INVITE sip:{name}~{}@{} SIP/2.0", token(), self.to.ip());
                forged.to_bytes()
            }
            _ => request("INVITE").to_bytes(),
        }
    }

    /// Counts the answers, acknowledges what must be, and answers challenges of registrations.
    fn hear(&self, sender: &Sender, answers: &mut BTreeMap<u16, u64>) -> Result<()> {
        let mut buffer = [0u8; 4096];
        while let Ok((length, _)) = sender.socket.recv_from(&mut buffer) {
            let Some(answer) = Message::parse(&buffer[..length]) else {
                continue;
            };
            let (Some(status), Some((sequence, method))) = (answer.status(), answer.cseq()) else {
                continue;
            };
            *answers.entry(status).or_default() += 1;
            let reply = match method {
                "INVITE" if status >= 200 => Some(acknowledgement(&answer, self.to)?),
                "REGISTER" if status == 401 && sequence == 1 => Some(self.guess(&answer, sender)?),
                _ => None,
            };
            if let Some(reply) = reply {
                let _ = sender.socket.send_to(&reply.to_bytes(), self.to);
            }
        }
        Ok(())
    }

    fn guess(&self, challenge: &Message, sender: &Sender) -> Result<Message> {
        let who = challenge.uri_in("From").context("no From")?;
        let name = who.trim_start_matches("sip:").split('@').next().unwrap_or_default();
        sender.authorised(challenge, self.to, (name, 0), "a guess")
    }
}

/// Of a refused INVITE: in its own transaction (RFC 3261 section 17.1.1.3).
fn acknowledgement(answer: &Message, to: SocketAddr) -> Result<Message> {
    let mut ack = Message::new(format!("ACK sip:{to} SIP/2.0"));
    for name in ["Via", "From", "To", "Call-ID"] {
        let value = answer
            .header(name)
            .with_context(|| format!("an answer without {name}"))?;
        ack = ack.with(name, value);
    }
    Ok(ack.with("Max-Forwards", "70").with("CSeq", "1 ACK"))
}
