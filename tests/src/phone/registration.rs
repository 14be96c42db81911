//! Many devices behind one phone's socket, for benchmarks. The phone answers their calls and OPTIONS.

use std::net::SocketAddr;

use anyhow::{Context, Result};

use super::{Message, Phone, Registered, authorise, registered, token};
use crate::lab::password_of;

impl Phone {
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
