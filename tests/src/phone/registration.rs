//! REGISTER requests.

use std::net::SocketAddr;
use std::time::Instant;

use anyhow::{Context, Result, anyhow};

use super::{Arrived, Message, Phone, authorise, token};
use crate::lab::password_of;

/// When a registration happened.
#[derive(Debug, Clone, Copy)]
pub struct Registered {
    /// The REGISTER that was accepted left the phone.
    pub sent: Instant,
    /// Its 200 OK was there.
    pub ok: Instant,
}

impl Phone {
    /// Registers at a server for ten minutes.
    ///
    /// # Errors
    /// When no answer comes, or the server refuses; the text holds the status.
    pub fn register(&self, server: SocketAddr) -> Result<Registered> {
        self.register_for(server, 600)
    }

    /// Takes the registration away again.
    ///
    /// # Errors
    /// As [`Phone::register`].
    pub fn unregister(&self, server: SocketAddr) -> Result<Registered> {
        self.register_for(server, 0)
    }

    /// Registers for that many seconds; the status of a refusal is in the error.
    ///
    /// # Errors
    /// As [`Phone::register`].
    pub fn register_for(&self, server: SocketAddr, expires: u32) -> Result<Registered> {
        self.register_contact(server, &self.inner.contact(), expires)
    }

    /// Registers for that many seconds with a contact of the test's choosing, whatever that is.
    ///
    /// # Errors
    /// As [`Phone::register`].
    pub fn register_contact(&self, server: SocketAddr, contact: &str, expires: u32) -> Result<Registered> {
        let ((at, answer), sent) = self.send_register(server, contact, expires)?;
        registered(&answer, sent, at).with_context(|| format!("{} at {server}", self.id()))
    }

    /// As [`Phone::register_contact`], but returns the final status, even of a refusal.
    ///
    /// # Errors
    /// If the server does not respond.
    pub fn registration_status(&self, server: SocketAddr, contact: &str, expires: u32) -> Result<u16> {
        let ((_, answer), _) = self.send_register(server, contact, expires)?;
        answer.status().context("a response without a status")
    }

    /// Returns the final response, and when its request was sent.
    fn send_register(&self, server: SocketAddr, contact: &str, expires: u32) -> Result<(Arrived, Instant)> {
        let inner = &self.inner;
        let uri = format!("sip:{}", server.ip());
        let build = |authorization: Option<(String, String)>| {
            let request = inner
                .request("REGISTER", &uri, &inner.registration)
                .with("To", inner.address_at(server))
                .with("Contact", format!("<{contact}>"))
                .with("Expires", expires.to_string());
            match authorization {
                Some((name, value)) => request.with(&name, value),
                None => request,
            }
        };
        let (first, sent) = inner.ask(&build(None), server)?;
        match inner.answer_challenge(&first.1, "REGISTER", &uri) {
            Some(authorization) => inner.ask(&build(Some(authorization)), server),
            None => Ok((first, sent)),
        }
    }

    /// Registers another device at this phone's address for ten minutes, with the lab's password for it.
    ///
    /// # Errors
    /// As [`Phone::register`].
    pub fn register_line(&self, server: SocketAddr, device: &str) -> Result<Registered> {
        let (uri, call_id) = (format!("sip:{}", server.ip()), token());
        let request = |sequence: u32| {
            Message::new(format!("REGISTER {uri} SIP/2.0"))
                .with("Via", self.inner.via())
                .with("Max-Forwards", "70")
                .with("From", format!("<sip:{device}@{server}>;tag={call_id}"))
                .with("To", format!("<sip:{device}@{server}>"))
                .with("Call-ID", call_id.as_str())
                .with("CSeq", format!("{sequence} REGISTER"))
                .with("Contact", format!("<sip:{device}@{}>", self.address()))
                .with("Expires", "600")
        };
        let ((_, challenge), _) = self.inner.ask(&request(1), server)?;
        let header = challenge.header("WWW-Authenticate").context("no challenge")?;
        let credentials = authorise(header, "REGISTER", &uri, device, &password_of(device)).context("bad challenge")?;
        let ((at, answer), sent) = self.inner.ask(&request(2).with("Authorization", credentials), server)?;
        registered(&answer, sent, at).with_context(|| format!("{device} at {server}"))
    }
}

fn registered(answer: &Message, sent: Instant, ok: Instant) -> Result<Registered> {
    match answer.status() {
        Some(200) => Ok(Registered { sent, ok }),
        _ => Err(anyhow!("registration refused: {}", answer.start)),
    }
}
