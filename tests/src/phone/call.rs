//! A call that a phone placed.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};

use super::sdp::{fax_sdp, hold_offer, media_of, sdp};
use super::{Arrived, Incoming, Inner, LegState, Message, RESEND, Rtp, Transport, token};

/// How a call that was placed ended before it was answered.
#[derive(Debug, Clone)]
pub struct Ended {
    /// The final status.
    pub status: u16,
    /// When it was there.
    pub at: Instant,
    /// The whole response.
    pub response: Message,
}

impl Ended {
    /// The Q.850 cause in the Reason header, when there is one.
    pub fn cause(&self) -> Option<u16> {
        cause_of(&self.response)
    }
}

/// A call this phone placed.
#[derive(Debug)]
pub struct Call {
    pub(super) phone: Arc<Inner>,
    server: SocketAddr,
    pub(super) invite: Message,
    events: Receiver<Arrived>,
    rtp: Arc<Rtp>,
    answer: Option<Message>,
    over: bool,
    /// How many requests it has sent within the dialog.
    requests: u32,
    /// When the INVITE that was not challenged left the phone.
    pub invited: Instant,
    /// When the first 180 or 183 was there.
    pub ringing: Option<Instant>,
    /// The response that did so, which begins an early dialog.
    early: Option<Message>,
    /// When the 200 OK was there.
    pub answered: Option<Instant>,
}

impl Call {
    pub(super) fn place(
        phone: Arc<Inner>,
        server: SocketAddr,
        dialled: &str,
        headers: &[(&str, &str)],
    ) -> Result<Self> {
        let rtp = Arc::new(Rtp::open(&phone)?);
        let uri = format!("sip:{dialled}@{server}");
        let call_id = token();
        let events = phone.listen_to(&call_id, Some(rtp.clone()));
        let mut invite = phone
            .request("INVITE", &uri, &call_id)
            .with("To", format!("<sip:{dialled}@{}>", server.ip()))
            .with("Contact", format!("<{}>", phone.contact()))
            .with("Allow", "INVITE, ACK, CANCEL, BYE, OPTIONS");
        for (name, value) in headers {
            invite = invite.with(name, *value);
        }
        invite = invite.with_body("application/sdp", sdp(&phone, &rtp, &phone.codecs.lock())?);
        let invited = Instant::now();
        phone.wire.send(&invite, server)?;
        let mut call = Self {
            phone,
            server,
            invite,
            events,
            rtp,
            answer: None,
            over: false,
            requests: 0,
            invited,
            ringing: None,
            early: None,
            answered: None,
        };
        let (at, first) = call
            .next(Instant::now() + Duration::from_secs(5))
            .context("the INVITE was not answered at all")?;
        if let Some((name, value)) = call.phone.answer_challenge(&first, "INVITE", &uri) {
            call.acknowledge(&first)?;
            let sequence = call.invite.cseq().map_or(1, |(n, _)| n) + 1;
            for (header, text) in &mut call.invite.headers {
                match header.as_str() {
                    "Via" => *text = call.phone.via(),
                    "CSeq" => *text = format!("{sequence} INVITE"),
                    _ => {}
                }
            }
            call.phone
                .sequence
                .fetch_max(sequence + 1, std::sync::atomic::Ordering::Relaxed);
            call.invite.headers.push((name, value));
            call.invited = Instant::now();
            call.phone.wire.send(&call.invite, server)?;
        } else {
            call.note(at, first)?;
        }
        Ok(call)
    }

    /// Waits for the first ringing.
    ///
    /// # Errors
    /// When the call ends first or the patience does.
    pub fn wait_ringing(&mut self, patience: Duration) -> Result<Instant> {
        let deadline = Instant::now() + patience;
        loop {
            if let Some(at) = self.ringing {
                return Ok(at);
            }
            if let Some(answer) = &self.answer {
                bail!("the call ended before it rang: {}", answer.start);
            }
            self.step(deadline).context("waiting for ringing")?;
        }
    }

    /// Waits for the 200 OK; from then on RTP flows.
    ///
    /// # Errors
    /// When the call is refused or the patience ends.
    pub fn wait_answer(&mut self, patience: Duration) -> Result<Instant> {
        let deadline = Instant::now() + patience;
        loop {
            match (&self.answer, self.answered) {
                (_, Some(at)) => return Ok(at),
                (Some(answer), None) => bail!(
                    "the call was not answered but ended: {} {:?}",
                    answer.start,
                    answer.header("Reason")
                ),
                (None, None) => self.step(deadline).context("waiting for an answer")?,
            }
        }
    }

    /// Waits for a final refusal.
    ///
    /// # Errors
    /// When the call is answered instead or the patience ends.
    pub fn wait_refusal(&mut self, patience: Duration) -> Result<Ended> {
        let deadline = Instant::now() + patience;
        loop {
            if self.answered.is_some() {
                bail!("the call was answered instead of refused");
            }
            if let Some(response) = self.answer.clone() {
                let status = response.status().unwrap_or_default();
                return Ok(Ended {
                    status,
                    at: Instant::now(),
                    response,
                });
            }
            self.step(deadline).context("waiting for a refusal")?;
        }
    }

    /// Gives up a call that is not answered yet and waits for the 487.
    ///
    /// # Errors
    /// When the server does not end the call.
    pub fn cancel(&mut self) -> Result<Ended> {
        let mut cancel = Message::new(self.invite.start.replacen("INVITE", "CANCEL", 1));
        for name in ["Via", "Max-Forwards", "From", "To", "Call-ID"] {
            cancel = cancel.with(name, self.invite.header(name).unwrap_or_default());
        }
        let sequence = self.invite.cseq().map_or(1, |(n, _)| n);
        self.phone
            .wire
            .send(&cancel.with("CSeq", format!("{sequence} CANCEL")), self.server)?;
        self.wait_refusal(Duration::from_secs(5))
    }

    /// Ends an answered call and waits until the server has said so.
    ///
    /// # Errors
    /// When the call was never answered or the server does not confirm.
    pub fn hang_up(&mut self) -> Result<()> {
        let bye = self.next_request("BYE")?;
        self.phone.wire.send(&bye, self.server)?;
        let mut deadline = Instant::now() + RESEND;
        let last = Instant::now() + Duration::from_secs(5);
        loop {
            match self
                .events
                .recv_timeout(deadline.saturating_duration_since(Instant::now()))
            {
                Ok((_, message)) if message.cseq() == bye.cseq() && message.status().is_some() => break,
                Ok((_, message)) if message.method() == Some("BYE") => break,
                Ok(_) => {}
                Err(_) if Instant::now() < last => {
                    if self.phone.wire.transport() == Transport::Udp {
                        self.phone.wire.send(&bye, self.server)?;
                    }
                    deadline = Instant::now() + RESEND;
                }
                Err(_) => bail!("the server did not confirm the end of the call"),
            }
        }
        self.rtp.end();
        self.over = true;
        Ok(())
    }

    /// Holds or resumes an answered call. The phone keeps sending media.
    ///
    /// # Errors
    /// If the server does not accept the offer.
    pub fn hold(&mut self, is_held: bool) -> Result<()> {
        let offer = hold_offer(&self.phone, &self.rtp, is_held, self.requests + 2)?;
        self.offer(offer).map(drop)
    }

    /// Switches an answered call to T.38, and returns the SDP of the answer. Needs [`super::Phone::enable_fax`].
    ///
    /// # Errors
    /// If the server does not accept the offer.
    pub fn switch_to_fax(&mut self) -> Result<String> {
        self.offer(fax_sdp(&self.phone, self.requests + 2).context("the phone is no fax")?)
    }

    fn offer(&mut self, sdp: String) -> Result<String> {
        let mut invite = self.next_request("INVITE")?.with_body("application/sdp", sdp.clone());
        self.phone.wire.send(&invite, self.server)?;
        let (mut deadline, mut has_crossed) = (Instant::now() + Duration::from_secs(5), false);
        loop {
            let (at, message) = self.next(deadline)?;
            match message.status().filter(|_| message.cseq() == invite.cseq()) {
                Some(200) => return self.confirm(&message).map(|()| message.body),
                Some(CROSSED) if !std::mem::replace(&mut has_crossed, true) => {
                    self.phone.wire.send(&refusal_ack(&invite, &message), self.server)?;
                    std::thread::sleep(AFTER_CROSSING);
                    deadline += AFTER_CROSSING;
                    invite = self.next_request("INVITE")?.with_body("application/sdp", sdp.clone());
                    self.phone.wire.send(&invite, self.server)?;
                }
                Some(201..) => bail!("the offer was refused: {}", message.start),
                Some(_) => {}
                None => self.note(at, message)?,
            }
        }
    }

    /// Requests a blind transfer to a URI and returns the status of the response.
    ///
    /// # Errors
    /// If the server does not respond.
    pub fn transfer(&mut self, uri: &str) -> Result<u16> {
        self.request("REFER", |refer| {
            refer.with("Refer-Sub", "false").with("Refer-To", format!("<{uri}>"))
        })
    }

    /// Sends a request within the dialog, and returns the status of its response.
    pub(super) fn request(&mut self, method: &str, complete: impl FnOnce(Message) -> Message) -> Result<u16> {
        let request = complete(self.next_request(method)?);
        self.phone.wire.send(&request, self.server)?;
        let deadline = Instant::now() + Duration::from_secs(20);
        loop {
            let (at, message) = self.next(deadline)?;
            match message.status() {
                Some(status) if message.cseq() == request.cseq() => return Ok(status),
                _ => self.note(at, message)?,
            }
        }
    }

    /// Completes an attended transfer: connects this call's other party to that of `other`.
    ///
    /// # Errors
    /// If the server does not take this phone out of the call.
    pub fn transfer_to(&mut self, other: &Incoming) -> Result<()> {
        let replaces = other.replaces().context("the other call has no From tag")?;
        let refer = self.next_request("REFER")?.with(
            "Refer-To",
            format!("<sip:transfer@{}?Replaces={replaces}>", self.server),
        );
        self.phone.wire.send(&refer, self.server)?;
        other.wait_hang_up(Duration::from_secs(20)).map(drop)
    }

    /// Waits until the other side hangs up.
    ///
    /// # Errors
    /// When it does not.
    pub fn wait_hang_up(&mut self, patience: Duration) -> Result<Instant> {
        let at = wait_for_method(&self.events, "BYE", patience)?;
        self.over = true;
        Ok(at)
    }

    /// Whether the other side has not hung up so far (looks at everything that came in).
    pub fn is_up(&mut self) -> bool {
        while let Ok((_, message)) = self.events.try_recv() {
            self.over |= message.method() == Some("BYE");
        }
        self.answered.is_some() && !self.over
    }

    /// The media of this side.
    pub fn rtp(&self) -> &Rtp {
        &self.rtp
    }

    /// The final response, once there is one.
    pub fn answer(&self) -> Option<&Message> {
        self.answer.as_ref()
    }

    pub(super) fn poll(&mut self) -> Result<LegState> {
        while let Ok((at, message)) = self.events.try_recv() {
            self.note(at, message)?;
        }
        Ok(match (&self.answer, self.answered) {
            (None, _) => LegState::Early,
            (_, Some(_)) if !self.over => LegState::Up,
            _ => LegState::Ended,
        })
    }

    /// This dialog as the value of `Replaces` in a URI (RFC 3891).
    pub(super) fn replaces(&self) -> Option<String> {
        let (_, server_tag) = self
            .answer
            .as_ref()
            .or(self.early.as_ref())?
            .header("To")?
            .split_once(";tag=")?;
        let (_, own_tag) = self.invite.header("From")?.split_once(";tag=")?;
        let id = self.invite.call_id();
        Some(format!("{id}%3Bto-tag%3D{server_tag}%3Bfrom-tag%3D{own_tag}"))
    }

    fn next(&self, deadline: Instant) -> Result<Arrived> {
        let started = Instant::now();
        let mut resend = started + RESEND;
        loop {
            let now = Instant::now();
            if now >= deadline {
                bail!("nothing came within {:?}", now - started);
            }
            match self
                .events
                .recv_timeout(resend.min(deadline).saturating_duration_since(now))
            {
                Ok(arrived) => return Ok(arrived),
                Err(RecvTimeoutError::Timeout) => {
                    if self.ringing.is_none() && self.answer.is_none() && self.phone.wire.transport() == Transport::Udp
                    {
                        self.phone.wire.send(&self.invite, self.server)?;
                    }
                    resend = now + RESEND * 4;
                }
                Err(RecvTimeoutError::Disconnected) => bail!("the phone was closed"),
            }
        }
    }

    fn step(&mut self, deadline: Instant) -> Result<()> {
        let (at, message) = self.next(deadline)?;
        self.note(at, message)
    }

    fn note(&mut self, at: Instant, message: Message) -> Result<()> {
        if message.cseq() != self.invite.cseq() {
            self.over |= message.method() == Some("BYE");
            return Ok(());
        }
        match message.status() {
            Some(180 | 183) => {
                self.ringing.get_or_insert(at);
                self.early = Some(message.clone());
                if let Some((remote, codec)) = media_of(&message.body, &self.phone) {
                    self.rtp.talk_to(remote, codec);
                }
            }
            Some(200..=299) => {
                if self.answered.is_none() {
                    self.answered = Some(at);
                    if let Some((remote, codec)) = media_of(&message.body, &self.phone) {
                        self.rtp.talk_to(remote, codec);
                    }
                }
                self.confirm(&message)?;
                self.answer = Some(message);
            }
            Some(300..) => {
                self.acknowledge(&message)?;
                self.answer = Some(message);
            }
            _ => {}
        }
        Ok(())
    }

    fn acknowledge(&self, response: &Message) -> Result<()> {
        self.phone.wire.send(&refusal_ack(&self.invite, response), self.server)
    }

    /// Acknowledges a 2xx response. The route set is that of the first one.
    fn confirm(&self, response: &Message) -> Result<()> {
        let sequence = response.cseq().map_or(1, |(n, _)| n);
        let ack = self.within("ACK", sequence, self.answer.as_ref().unwrap_or(response));
        self.phone.wire.send(&ack, self.server)
    }

    fn next_request(&mut self, method: &str) -> Result<Message> {
        self.requests += 1;
        let answer = self.answer.as_ref().filter(|_| self.answered.is_some());
        let sequence = self.invite.cseq().map_or(1, |(n, _)| n) + self.requests;
        let request = self.within(method, sequence, answer.context("the call was never answered")?);
        Ok(match method {
            "INVITE" | "REFER" => request.with("Contact", format!("<{}>", self.phone.contact())),
            _ => request,
        })
    }

    fn within(&self, method: &str, sequence: u32, answer: &Message) -> Message {
        let target = answer
            .uri_in("Contact")
            .unwrap_or_else(|| format!("sip:{}", self.server));
        let routes: Vec<&str> = answer.all("Record-Route").collect();
        let request = Message::new(format!("{method} {target} SIP/2.0"));
        routes
            .into_iter()
            .rfold(request, |request, route| request.with("Route", route))
            .with("Via", self.phone.via())
            .with("Max-Forwards", "70")
            .with("From", self.invite.header("From").unwrap_or_default())
            .with("To", answer.header("To").unwrap_or_default())
            .with("Call-ID", self.invite.call_id())
            .with("CSeq", format!("{sequence} {method}"))
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        if self.answered.is_some() && !self.over {
            let _ = self.hang_up();
        } else if self.answer.is_none() {
            let _ = self.cancel();
        }
        self.phone.forget(self.invite.call_id());
    }
}

/// The response to a re-INVITE that has crossed one of the server's, such as a display update.
pub(super) const CROSSED: u16 = 491;
/// RFC 3261, section 14.1, then has the phone send it once more, after a pause of about this length.
pub(super) const AFTER_CROSSING: Duration = Duration::from_millis(2_100);

/// The ACK of a refusal belongs to the INVITE's own transaction. `to` holds the final `To` header.
pub(super) fn refusal_ack(invite: &Message, to: &Message) -> Message {
    let mut ack = Message::new(invite.start.replacen("INVITE", "ACK", 1));
    for name in ["Via", "Max-Forwards", "From", "Call-ID"] {
        ack = ack.with(name, invite.header(name).unwrap_or_default());
    }
    let sequence = invite.header("CSeq").unwrap_or_default().replace("INVITE", "ACK");
    ack.with("To", to.header("To").unwrap_or_default())
        .with("CSeq", sequence)
}

/// Waits for a request of this method.
pub(super) fn wait_for_method(events: &Receiver<Arrived>, method: &str, patience: Duration) -> Result<Instant> {
    let deadline = Instant::now() + patience;
    loop {
        let (at, message) = events
            .recv_timeout(deadline.saturating_duration_since(Instant::now()))
            .with_context(|| format!("no {method} within {patience:?}"))?;
        if message.method() == Some(method) {
            return Ok(at);
        }
    }
}

/// The Q.850 cause of a message's Reason header.
fn cause_of(message: &Message) -> Option<u16> {
    message
        .all("Reason")
        .find(|r| r.starts_with("Q.850"))?
        .split("cause=")
        .nth(1)?
        .split(';')
        .next()?
        .trim()
        .parse()
        .ok()
}
