//! Subscriptions (RFC 6665), and requests that reach a phone outside a dialog.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::mpsc::Receiver;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use parking_lot::Mutex;

use super::{Arrived, Inner, Message, Phone, token};
use crate::eventually;

const RESPONSE: Duration = Duration::from_secs(20);

/// An accepted subscription. The phone answers each NOTIFY.
#[derive(Debug)]
pub struct Subscription {
    phone: Arc<Inner>,
    call_id: String,
    events: Receiver<Arrived>,
    current: Mutex<Option<Arrived>>,
}

impl Phone {
    /// Subscribes for an hour to the `dialog`, `presence` or `message-summary` events of `target`.
    ///
    /// # Errors
    /// If the server refuses or does not respond; the text holds the status.
    pub fn subscribe(&self, server: SocketAddr, event: &str, target: &str) -> Result<Subscription> {
        let accept = match event {
            "dialog" => "application/dialog-info+xml",
            "presence" => "application/pidf+xml",
            "message-summary" => "application/simple-message-summary",
            _ => bail!("unknown event package {event}"),
        };
        let (phone, call_id) = (&self.inner, token());
        let uri = format!("sip:{target}@{}", server.ip());
        let request = || {
            phone
                .request("SUBSCRIBE", &uri, &call_id)
                .with("To", format!("<{uri}>"))
                .with("Contact", format!("<{}>", phone.contact()))
                .with("Event", event)
                .with("Accept", accept)
                .with("Expires", "3600")
        };
        let subscription = Subscription {
            phone: phone.clone(),
            call_id: call_id.clone(),
            events: phone.listen_to(&call_id, None),
            current: Mutex::default(),
        };
        let mut response = subscription.send(&request(), server)?;
        if let Some((name, value)) = phone.answer_challenge(&response, "SUBSCRIBE", &uri) {
            response = subscription.send(&request().with(&name, value), server)?;
        }
        ensure!(
            matches!(response.status(), Some(200..=299)),
            "SUBSCRIBE to {event} of {target}: {}",
            response.start
        );
        Ok(subscription)
    }

    /// Takes the first out-of-dialog request with this method whose body contains `text`, and discards earlier ones
    /// with that method.
    ///
    /// # Errors
    /// If none arrives in time.
    pub fn wait_request(&self, method: &str, text: &str, timeout: Duration) -> Result<Message> {
        let mut discarded = Vec::new();
        eventually(timeout, || {
            let mut requests = self.inner.requests.lock();
            while let Some(index) = requests.iter().position(|request| request.method() == Some(method)) {
                let request = requests.remove(index);
                if request.body.contains(text) {
                    return Ok(request);
                }
                discarded.push(request.body);
            }
            bail!("{} got no {method} with {text:?}, only {discarded:?}", self.id())
        })
    }
}

impl Subscription {
    /// Returns when a NOTIFY whose body contains `text` arrived: the one last waited for, or a later one.
    ///
    /// # Errors
    /// If none arrives in time.
    pub fn wait_for(&self, text: &str, timeout: Duration) -> Result<Instant> {
        let deadline = Instant::now() + timeout;
        loop {
            let last = match &*self.current.lock() {
                Some((at, notify)) if notify.body.contains(text) => return Ok(*at),
                other => other.as_ref().map(|(_, notify)| notify.body.clone()),
            };
            self.receive(deadline)
                .with_context(|| format!("{} got no NOTIFY with {text:?}; the last was {last:?}", self.phone.id))?;
        }
    }

    /// Waits for the NOTIFY of this dialog that makes a phone subscribe again at once.
    ///
    /// # Errors
    /// If none arrives in time, or it does not continue the dialog.
    pub fn wait_deactivated(&self, timeout: Duration) -> Result<()> {
        self.wait_state(&["terminated;reason=deactivated"], timeout)
    }

    /// The same for a NOTIFY after which a phone may subscribe again at once.
    ///
    /// # Errors
    /// If none arrives in time, or it does not continue the dialog.
    pub fn wait_terminated(&self, timeout: Duration) -> Result<()> {
        self.wait_state(&["terminated", "terminated;reason=timeout"], timeout)
    }

    fn wait_state(&self, states: &[&str], timeout: Duration) -> Result<()> {
        let (deadline, mut earlier) = (Instant::now() + timeout, None);
        loop {
            if let Some((_, notify)) = &*self.current.lock() {
                let header = |name| notify.header(name).unwrap_or_default();
                let tags = ["From", "To"].map(|name| header(name).split_once(";tag=").map(|(_, tag)| tag.to_owned()));
                let cseq: u32 = header("CSeq").trim_end_matches(" NOTIFY").parse()?;
                if states.contains(&header("Subscription-State")) {
                    let continues = earlier.is_some_and(|(own, last)| own == tags && last < cseq);
                    ensure!(continues, "{notify:?}");
                    return Ok(());
                }
                earlier = Some((tags, cseq));
            }
            self.receive(deadline).context("the subscription was not ended")?;
        }
    }

    /// The body of the latest NOTIFY.
    pub fn latest(&self) -> String {
        while self.receive(Instant::now()).is_ok() {}
        let current = self.current.lock();
        current
            .as_ref()
            .map(|(_, notify)| notify.body.clone())
            .unwrap_or_default()
    }

    /// Returns the final response. The first NOTIFY may overtake it.
    fn send(&self, request: &Message, server: SocketAddr) -> Result<Message> {
        self.phone.wire.send(request, server)?;
        let deadline = Instant::now() + RESPONSE;
        loop {
            let message = self.receive(deadline).context("no response to SUBSCRIBE")?;
            if message.cseq() == request.cseq() && message.status() >= Some(200) {
                return Ok(message);
            }
        }
    }

    fn receive(&self, deadline: Instant) -> Result<Message> {
        let (at, message) = self
            .events
            .recv_timeout(deadline.saturating_duration_since(Instant::now()))?;
        if message.method() == Some("NOTIFY") {
            *self.current.lock() = Some((at, message.clone()));
        }
        Ok(message)
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.phone.forget(&self.call_id);
    }
}
