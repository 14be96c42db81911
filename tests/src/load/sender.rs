//! Sends the requests of many phones from one UDP socket.

use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};

use crate::lab::{Lab, Namespace, password_of};
use crate::phone::{Message, authorise, token};

/// How long a phone waits for a response.
const ANSWER: Duration = Duration::from_secs(1);

/// Many phones behind one socket.
#[derive(Debug)]
pub struct Sender {
    pub(super) socket: UdpSocket,
    me: SocketAddr,
}

/// A registration that was accepted in the end.
#[derive(Debug, Clone, Copy)]
pub struct Accepted {
    /// When its first REGISTER left.
    pub sent: Instant,
    /// When the 200 was there.
    pub at: Instant,
    /// How often it was sent again, since nothing came in time or it was refused.
    pub retries: u32,
}

impl Sender {
    /// Opens the socket, where the phones are.
    ///
    /// # Errors
    /// When it cannot.
    pub fn open(lab: &Lab) -> Result<Self> {
        Self::at(lab.phones(), lab.phones_ip())
    }

    pub(super) fn at(namespace: &Namespace, ip: IpAddr) -> Result<Self> {
        let socket = namespace.enter(move || UdpSocket::bind((ip, 0)))??;
        socket.set_read_timeout(Some(ANSWER))?;
        let me = socket.local_addr()?;
        Ok(Self { socket, me })
    }

    /// The contact of a device here. Asterisk puts the address that a REGISTER comes from into its contact, so that contacts of a device differ by
    /// `rinstance` alone, to which softphones give a new value at each of their starts.
    pub fn contact(&self, device: &str, instance: u32) -> String {
        format!("sip:{device}@{};rinstance={instance}", self.me)
    }

    /// Registers a device once: a REGISTER and the one that answers its challenge. False where it is refused.
    ///
    /// # Errors
    /// When no answer comes within a second.
    pub fn register(&self, server: SocketAddr, device: &str, instance: u32) -> Result<bool> {
        self.attempt(server, device, instance, &token(), 1)
    }

    /// Registers a device as a phone does that wants to be registered: what is not answered or is refused is sent again, with the same contact
    /// and Call-ID and higher CSeqs.
    ///
    /// # Errors
    /// When nothing was accepted within `patience`.
    pub fn register_until_accepted(
        &self,
        server: SocketAddr,
        device: &str,
        instance: u32,
        patience: Duration,
    ) -> Result<Accepted> {
        let (call_id, sent) = (token(), Instant::now());
        let mut retries = 0;
        loop {
            let outcome = self.attempt(server, device, instance, &call_id, 1 + 2 * retries);
            if matches!(outcome, Ok(true)) {
                let at = Instant::now();
                return Ok(Accepted { sent, at, retries });
            }
            if sent.elapsed() > patience {
                outcome?;
                bail!("{server} refuses {device} after {retries} retries");
            }
            if outcome.is_ok() {
                // A phone that is refused does not ask again at once.
                thread::sleep(ANSWER);
            }
            retries += 1;
        }
    }

    /// A REGISTER with that CSeq, and the answer to its challenge with the next one.
    fn attempt(&self, server: SocketAddr, device: &str, instance: u32, call_id: &str, sequence: u32) -> Result<bool> {
        let request = self.request("REGISTER", server, (device, instance), (call_id, sequence));
        let challenge = self.ask(server, &request)?;
        let answer = self.authorised(&challenge, server, (device, instance), &password_of(device))?;
        Ok(self.ask(server, &answer)?.status() == Some(200))
    }

    /// A request from and to `name`. Each has a branch of its own, or Asterisk would take it for a retransmission.
    pub(super) fn request(
        &self,
        method: &str,
        server: SocketAddr,
        (name, instance): (&str, u32),
        (call_id, sequence): (&str, u32),
    ) -> Message {
        let (host, user) = (format!("sip:{}", server.ip()), format!("sip:{name}@{}", server.ip()));
        let uri = if method == "INVITE" { &user } else { &host };
        Message::new(format!("{method} {uri} SIP/2.0"))
            .with(
                "Via",
                format!("SIP/2.0/UDP {};rport;branch=z9hG4bK{}", self.me, token()),
            )
            .with("Max-Forwards", "70")
            .with("From", format!("<{user}>;tag={call_id}"))
            .with("To", format!("<{}>", if method == "OPTIONS" { &host } else { &user }))
            .with("Call-ID", call_id)
            .with("CSeq", format!("{sequence} {method}"))
            .with("Contact", format!("<{}>", self.contact(name, instance)))
            .with("Expires", "3600")
    }

    /// The REGISTER that answers a challenge.
    pub(super) fn authorised(
        &self,
        challenge: &Message,
        server: SocketAddr,
        phone: (&str, u32),
        password: &str,
    ) -> Result<Message> {
        let header = challenge.header("WWW-Authenticate").context("no challenge")?;
        let answer = authorise(header, "REGISTER", &format!("sip:{}", server.ip()), phone.0, password);
        let (sequence, _) = challenge.cseq().context("no CSeq")?;
        let request = self.request("REGISTER", server, phone, (challenge.call_id(), sequence + 1));
        Ok(request.with("Authorization", answer.context("an unsupported challenge")?))
    }

    fn ask(&self, server: SocketAddr, request: &Message) -> Result<Message> {
        self.socket.send_to(&request.to_bytes(), server)?;
        let mut buffer = [0u8; 4096];
        loop {
            let (length, _) = self.socket.recv_from(&mut buffer).context("no answer")?;
            if let Some(answer) = Message::parse(&buffer[..length])
                && answer.call_id() == request.call_id()
                && answer.cseq() == request.cseq()
            {
                return Ok(answer);
            }
        }
    }
}
