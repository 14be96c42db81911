//! A call that came in at a phone.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::Receiver;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use parking_lot::Mutex;

use super::call::wait_for_method;
use super::call::{AFTER_CROSSING, CROSSED, refusal_ack};
use super::sdp::{hold_offer, media_of, sdp};
use super::{Arrived, Behaviour, Inner, LegState, Message, Origin, Rtp, token};

/// A call that came in.
#[derive(Debug)]
pub struct Incoming {
    pub(super) phone: Arc<Inner>,
    /// The INVITE.
    pub invite: Message,
    origin: Origin,
    /// When it was there.
    pub at: Instant,
    events: Receiver<Arrived>,
    rtp: Arc<Rtp>,
    tag: String,
    answered: Mutex<bool>,
    is_over: bool,
}

impl Incoming {
    pub(super) fn arrive(
        phone: Arc<Inner>,
        invite: Message,
        origin: Origin,
        at: Instant,
        behaviour: Behaviour,
    ) -> Result<Self> {
        // First the answer that the other side's clock waits for, then what is needed for a conversation.
        let tag = token();
        let own = phone.contact();
        let (status, reason, contact) = match behaviour {
            Behaviour::Answer | Behaviour::Ring => (180, "Ringing", own),
            Behaviour::Stall | Behaviour::Ignore | Behaviour::EarlyMedia => (100, "Trying", own),
            Behaviour::Refuse(status) => (status, "Refused", own),
            Behaviour::BusyWithReason => (486, "Busy Here", own),
            Behaviour::Redirect(user, address) => (302, "Moved Temporarily", format!("sip:{user}@{address}")),
        };
        let contact = format!("<{contact}>");
        let mut answer = invite.response(status, reason, &tag).with("Contact", contact);
        if status == 302 {
            // Without it Asterisk's `rewrite_contact` puts this phone's own address in place of the other.
            answer = answer.with("Record-Route", "<sip:unused.invalid;lr>");
        }
        if behaviour == Behaviour::BusyWithReason {
            answer = answer.with("Reason", "Q.850;cause=17");
        }
        if behaviour != Behaviour::Ignore {
            phone.wire.reply(&answer, &origin)?;
        }
        let rtp = Arc::new(Rtp::open(&phone)?);
        let events = phone.listen_to(invite.call_id(), Some(rtp.clone()));
        let call = Self {
            phone,
            invite,
            origin,
            at,
            events,
            rtp,
            tag,
            answered: Mutex::new(false),
            is_over: status >= 300,
        };
        match behaviour {
            Behaviour::Answer => call.answer()?,
            Behaviour::EarlyMedia => call.play_early_media()?,
            _ => {}
        }
        Ok(call)
    }

    /// Answers; from then on RTP flows. Where the caller speaks no codec of this phone's, it refuses instead.
    ///
    /// # Errors
    /// When the answer cannot be sent.
    pub fn answer(&self) -> Result<()> {
        let media = media_of(&self.invite.body, &self.phone);
        let codecs = match media {
            Some((_, codec)) => vec![codec],
            // The caller chooses, in its ACK.
            None if self.invite.body.is_empty() => self.phone.codecs.lock().clone(),
            None => return self.reply(488, "Not Acceptable Here"),
        };
        let answer = self
            .invite
            .response(200, "OK", &self.tag)
            .with("Contact", format!("<{}>", self.phone.contact()))
            .with_body("application/sdp", sdp(&self.phone, &self.rtp, &codecs)?);
        *self.answered.lock() = true;
        if let Some((remote, codec)) = media {
            self.rtp.talk_to(remote, codec);
        }
        self.phone.wire.reply(&answer, &self.origin)
    }

    fn play_early_media(&self) -> Result<()> {
        let codecs = Vec::from_iter(media_of(&self.invite.body, &self.phone).map(|(_, codec)| codec));
        let response = (self.invite.response(183, "Session Progress", &self.tag))
            .with("Contact", format!("<{}>", self.phone.contact()))
            .with_body("application/sdp", sdp(&self.phone, &self.rtp, &codecs)?);
        self.phone.wire.reply(&response, &self.origin)
    }

    /// Refuses with this status.
    ///
    /// # Errors
    /// When the refusal cannot be sent.
    pub fn refuse(&self, status: u16) -> Result<()> {
        self.reply(status, if status == 486 { "Busy Here" } else { "Refused" })
    }

    /// Forwards the call to a URI (302), with this `Diversion` header.
    ///
    /// # Errors
    /// When the response cannot be sent.
    pub fn forward(&self, uri: &str, diversion: &str) -> Result<()> {
        let response = self
            .invite
            .response(302, "Moved Temporarily", &self.tag)
            .with("Contact", format!("<{uri}>"))
            .with("Diversion", diversion);
        self.phone.wire.reply(&response, &self.origin)
    }

    /// Waits for the CANCEL of a call that was not answered; gives the CANCEL itself.
    ///
    /// # Errors
    /// When none comes.
    pub fn wait_cancel(&self, patience: Duration) -> Result<Message> {
        let deadline = Instant::now() + patience;
        loop {
            let (_, message) = self
                .events
                .recv_timeout(deadline.saturating_duration_since(Instant::now()))
                .with_context(|| format!("{} was not cancelled within {patience:?}", self.phone.id))?;
            if message.method() == Some("CANCEL") {
                self.reply(487, "Request Terminated")?;
                return Ok(message);
            }
        }
    }

    /// Hangs up an answered call.
    ///
    /// # Errors
    /// When the other side does not confirm.
    pub fn hang_up(&self) -> Result<()> {
        self.request("BYE", |bye| bye)
            .context("the end of the call was not confirmed")?;
        self.rtp.end();
        *self.answered.lock() = false;
        Ok(())
    }

    /// Requests a blind transfer to a URI and returns the status of the response.
    ///
    /// # Errors
    /// If the server does not respond.
    pub fn transfer(&self, uri: &str) -> Result<u16> {
        self.request("REFER", |refer| {
            refer
                // Without a subscription, the response itself tells the outcome (RFC 4488).
                .with("Refer-Sub", "false")
                .with("Refer-To", format!("<{uri}>"))
                .with("Referred-By", format!("<{}>", self.phone.contact()))
                .with("Contact", format!("<{}>", self.phone.contact()))
        })
    }

    /// Holds or resumes an answered call. The phone keeps sending media.
    ///
    /// # Errors
    /// If the server does not accept the offer.
    pub fn hold(&self, is_held: bool) -> Result<()> {
        let mut status = self.offer_hold(is_held)?;
        if status == CROSSED {
            std::thread::sleep(AFTER_CROSSING);
            status = self.offer_hold(is_held)?;
        }
        ensure!(status == 200, "the offer got {status}");
        Ok(())
    }

    fn offer_hold(&self, is_held: bool) -> Result<u16> {
        let sequence = self.phone.sequence.fetch_add(1, Ordering::Relaxed);
        let invite = self
            .within(
                "INVITE",
                sequence,
                &[("Contact", format!("<{}>", self.phone.contact()))],
            )?
            .with_body(
                "application/sdp",
                hold_offer(&self.phone, &self.rtp, is_held, sequence + 1)?,
            );
        let status = self.exchange(&invite)?;
        let ack = match status {
            200 => self.within("ACK", sequence, &[])?,
            _ => refusal_ack(&invite, &invite),
        };
        self.phone.wire.reply(&ack, &self.origin).map(|()| status)
    }

    /// Sends a request within the dialog and returns the status of its response.
    pub(super) fn request(&self, method: &str, complete: impl FnOnce(Message) -> Message) -> Result<u16> {
        let sequence = self.phone.sequence.fetch_add(1, Ordering::Relaxed);
        self.exchange(&complete(self.within(method, sequence, &[])?))
    }

    pub(super) fn poll(&mut self) -> Result<LegState> {
        let dialog = self.phone.dialogs.lock().get(self.invite.call_id()).cloned();
        if dialog.is_some_and(|dialog| dialog.is_ended)
            && !std::mem::replace(&mut self.is_over, true)
            && !std::mem::take(self.answered.get_mut())
        {
            self.reply(487, "Request Terminated")?;
        }
        Ok(match (self.is_over, *self.answered.get_mut()) {
            (true, _) => LegState::Ended,
            (_, true) => LegState::Up,
            (_, false) => LegState::Early,
        })
    }

    fn within(&self, method: &str, sequence: u32, headers: &[(&str, String)]) -> Result<Message> {
        let target = self.invite.uri_in("Contact").context("the INVITE has no Contact")?;
        let mut request = Message::new(format!("{method} {target} SIP/2.0"))
            .with("Via", self.phone.via())
            .with("Max-Forwards", "70")
            .with(
                "From",
                format!("{};tag={}", self.invite.header("To").unwrap_or_default(), self.tag),
            )
            .with("To", self.invite.header("From").unwrap_or_default())
            .with("Call-ID", self.invite.call_id())
            .with("CSeq", format!("{sequence} {method}"));
        for route in self.invite.all("Record-Route") {
            request = request.with("Route", route);
        }
        for (name, value) in headers {
            request = request.with(name, value.as_str());
        }
        Ok(request)
    }

    fn exchange(&self, request: &Message) -> Result<u16> {
        self.phone.wire.reply(request, &self.origin)?;
        let deadline = Instant::now() + Duration::from_secs(5);
        loop {
            let (_, message) = self
                .events
                .recv_timeout(deadline.saturating_duration_since(Instant::now()))?;
            if let Some(status @ 200..) = message.status()
                && message.cseq() == request.cseq()
            {
                return Ok(status);
            }
        }
    }

    /// Waits until the caller's side has acknowledged the answer.
    ///
    /// # Errors
    /// When it does not.
    pub fn wait_acknowledged(&self, patience: Duration) -> Result<Instant> {
        wait_for_method(&self.events, "ACK", patience)
    }

    /// Waits until the caller hangs up.
    ///
    /// # Errors
    /// When it does not.
    pub fn wait_hang_up(&self, patience: Duration) -> Result<Instant> {
        let at = wait_for_method(&self.events, "BYE", patience)?;
        *self.answered.lock() = false;
        Ok(at)
    }

    /// Waits until the caller hangs up or gives up, whichever the call has come to, and answers either as a phone does.
    ///
    /// # Errors
    /// When neither happens.
    pub fn wait_end(&self, patience: Duration) -> Result<()> {
        if *self.answered.lock() {
            self.wait_hang_up(patience).map(drop)
        } else {
            self.wait_cancel(patience).map(drop)
        }
    }

    /// The media of this side.
    pub fn rtp(&self) -> &Rtp {
        &self.rtp
    }

    /// This dialog as the value of `Replaces` in a URI (RFC 3891).
    pub(super) fn replaces(&self) -> Option<String> {
        let (_, server_tag) = self.invite.header("From")?.split_once(";tag=")?;
        Some(format!(
            "{}%3Bto-tag%3D{server_tag}%3Bfrom-tag%3D{}",
            self.invite.call_id(),
            self.tag
        ))
    }

    fn reply(&self, status: u16, reason: &str) -> Result<()> {
        let response = self
            .invite
            .response(status, reason, &self.tag)
            .with("Contact", format!("<{}>", self.phone.contact()));
        self.phone.wire.reply(&response, &self.origin)
    }
}

impl Drop for Incoming {
    fn drop(&mut self) {
        if *self.answered.lock() {
            let _ = self.hang_up();
        }
        self.phone.forget(self.invite.call_id());
    }
}
