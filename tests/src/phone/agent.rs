//! The phone's user agent: it builds requests, and dispatches what arrives to the dialogs.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::time::{Duration, Instant};

use anyhow::{Result, bail};

use super::{
    Arrived, Behaviour, Identity, Incoming, Inner, Message, Origin, RESEND, Rtp, Transport, digest, sdp, token,
};

/// How long a phone waits for an answer to one request before the test fails. Datagrams are sent again every 500 ms.
const ANSWER: Duration = Duration::from_secs(5);

/// Where the messages with one Call-ID go, and the media that a new offer inside it is answered with.
#[derive(Clone)]
pub(super) struct Dialog {
    events: Sender<Arrived>,
    media: Option<Arc<Rtp>>,
    /// The latest identity that the server has asserted for the other party.
    pub(super) asserted: Option<Identity>,
    /// Whether the server has sent BYE or CANCEL.
    pub(super) is_ended: bool,
    /// This phone's tag and the server's, once the call is answered.
    pub(super) tags: Option<[String; 2]>,
}

impl Inner {
    pub(super) fn advertised(&self) -> SocketAddr {
        let local = self.wire.local();
        SocketAddr::new(self.private_address.lock().unwrap_or(local.ip()), local.port())
    }

    pub(crate) fn contact(&self) -> String {
        let transport = if self.wire.transport() == Transport::Tcp {
            ";transport=tcp"
        } else {
            ""
        };
        format!("sip:{}@{}{transport}", self.id, self.advertised())
    }

    pub(crate) fn address_at(&self, server: SocketAddr) -> String {
        format!("<sip:{}@{}>", self.id, server.ip())
    }

    /// A request outside a dialogue, with everything but To and what is the method's own.
    pub(crate) fn request(&self, method: &str, uri: &str, call_id: &str) -> Message {
        let server = uri
            .rsplit_once('@')
            .map_or_else(|| uri.trim_start_matches("sip:"), |(_, host)| host);
        let host = server.split([':', ';']).next().unwrap_or(server);
        Message::new(format!("{method} {uri} SIP/2.0"))
            .with("Via", self.via())
            .with("Max-Forwards", "70")
            .with("From", format!("<sip:{}@{host}>;tag={}", self.id, token()))
            .with("Call-ID", call_id)
            .with(
                "CSeq",
                format!("{} {method}", self.sequence.fetch_add(1, Ordering::Relaxed)),
            )
            .with("User-Agent", self.user_agent.lock().clone())
    }

    pub(crate) fn via(&self) -> String {
        format!(
            "SIP/2.0/{} {};rport;branch=z9hG4bK{}",
            self.wire.transport().via(),
            self.advertised(),
            token()
        )
    }

    pub(crate) fn answer_challenge(&self, response: &Message, method: &str, uri: &str) -> Option<(String, String)> {
        let (challenge, answer) = match response.status()? {
            401 => ("WWW-Authenticate", "Authorization"),
            407 => ("Proxy-Authenticate", "Proxy-Authorization"),
            _ => return None,
        };
        let value = response
            .all(challenge)
            .find_map(|c| digest::authorise(c, method, uri, &self.auth_name.lock(), &self.password))?;
        Some((answer.to_owned(), value))
    }

    /// Opens the mailbox of a dialogue: everything with that Call-ID goes there.
    pub(crate) fn listen_to(&self, call_id: &str, media: Option<Arc<Rtp>>) -> Receiver<Arrived> {
        let (events, receiver) = mpsc::channel();
        let dialog = Dialog {
            events,
            media,
            asserted: None,
            is_ended: false,
            tags: None,
        };
        self.dialogs.lock().insert(call_id.to_owned(), dialog);
        receiver
    }

    pub(crate) fn forget(&self, call_id: &str) {
        self.dialogs.lock().remove(call_id);
        let unused = self.replacements.lock().remove(call_id);
        drop(unused);
    }

    /// Sends one request and waits for its final answer; also says when it was sent.
    pub(super) fn ask(&self, request: &Message, server: SocketAddr) -> Result<(Arrived, Instant)> {
        let answers = self.listen_to(request.call_id(), None);
        let (sent, deadline) = (Instant::now(), Instant::now() + ANSWER);
        self.wire.send(request, server)?;
        let mut resend = sent + RESEND;
        loop {
            let now = Instant::now();
            if now >= deadline {
                self.forget(request.call_id());
                bail!("{server} did not answer {} within {ANSWER:?}", request.start);
            }
            match answers.recv_timeout(resend.min(deadline).saturating_duration_since(now)) {
                Ok((at, answer)) => {
                    if answer.cseq() == request.cseq() && answer.status().is_some_and(|s| s >= 200) {
                        self.forget(request.call_id());
                        return Ok(((at, answer), sent));
                    }
                }
                Err(RecvTimeoutError::Timeout) => {
                    if self.wire.transport() == Transport::Udp {
                        self.wire.send(request, server)?;
                    }
                    resend = Instant::now() + RESEND;
                }
                Err(RecvTimeoutError::Disconnected) => bail!("the phone {} was closed", self.id),
            }
        }
    }

    /// Everything that reaches the phone, on the reading thread.
    pub(super) fn receive(self: &Arc<Self>, message: Message, origin: Origin, at: Instant) {
        let known = self.dialogs.lock().get_mut(message.call_id()).map(|dialog| {
            dialog.is_ended |= matches!(message.method(), Some("BYE" | "CANCEL"));
            if let (Some("BYE"), Some(media)) = (message.method(), &dialog.media) {
                media.end();
            }
            let order = match (message.method(), message.status(), message.cseq()) {
                (Some("ACK"), ..) => Some(["To", "From"]),
                (_, Some(200), Some((_, "INVITE"))) => Some(["From", "To"]),
                _ => None,
            };
            let tag = |name| {
                Some(
                    message
                        .header(name)?
                        .split_once(";tag=")?
                        .1
                        .split(';')
                        .next()?
                        .to_owned(),
                )
            };
            dialog.tags = (dialog.tags.take()).or(order.and_then(|[own, other]| Some([tag(own)?, tag(other)?])));
            dialog.asserted = Identity::asserted(&message).or(dialog.asserted.take());
            dialog.clone()
        });
        match (message.method(), known) {
            (None, Some(dialog)) => {
                let _ = dialog.events.send((at, message));
            }
            (None, None) => {}
            (Some("INVITE"), None) => self.ring(message, origin, at),
            (Some(method), Some(dialog)) => {
                let answer = match method {
                    "ACK" => None,
                    "INVITE" => sdp::answer_new_offer(self, &message, dialog.media.as_deref()),
                    _ => Some(message.response(200, "OK", &token())),
                };
                if let Some(answer) = answer {
                    let _ = self.wire.reply(&answer, &origin);
                }
                let _ = dialog.events.send((at, message));
            }
            (Some("ACK"), None) => {}
            (Some("OPTIONS"), None) if self.ignores_options.load(Ordering::Relaxed) => {}
            (Some("CANCEL" | "BYE"), None) => {
                let _ = self
                    .wire
                    .reply(&message.response(481, "Call Does Not Exist", &token()), &origin);
            }
            (Some(method), None) => {
                if method == "OPTIONS" {
                    self.questions.fetch_add(1, Ordering::SeqCst);
                } else {
                    self.requests.lock().push(message.clone());
                }
                let _ = self.wire.reply(&message.response(200, "OK", &token()), &origin);
            }
        }
    }

    /// RFC 3891, section 3.
    fn replace(self: &Arc<Self>, replaces: &str, invite: Message, origin: Origin, at: Instant) {
        let old = replaces.split(';').next().unwrap_or_default();
        let dialog = self.dialogs.lock().get(old).cloned().filter(|dialog| {
            let expected = (dialog.tags.as_ref()).map(|[own, other]| format!("{old};to-tag={own};from-tag={other}"));
            !dialog.is_ended && expected.as_deref() == Some(replaces)
        });
        let Some(dialog) = dialog else {
            let _ = self
                .wire
                .reply(&invite.response(481, "Call Does Not Exist", &token()), &origin);
            return;
        };
        if let Ok(call) = Incoming::arrive(self.clone(), invite, origin, at, Behaviour::Stall)
            && call.answer().is_ok()
        {
            dialog.media.inspect(|media| media.end());
            self.replacements.lock().insert(old.to_owned(), call);
        }
    }

    fn ring(self: &Arc<Self>, invite: Message, origin: Origin, at: Instant) {
        if let Some(replaces) = invite.header("Replaces").map(str::to_owned)
            && self.supports_replaces.load(Ordering::Relaxed)
        {
            return self.replace(&replaces, invite, origin, at);
        }
        self.invites.fetch_add(1, Ordering::SeqCst);
        let behaviour = *self.behaviour.lock();
        if let Ok(call) = Incoming::arrive(self.clone(), invite, origin, at, behaviour) {
            let _ = self.incoming.lock().send(call);
        }
    }
}
