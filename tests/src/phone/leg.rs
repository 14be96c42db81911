//! One line of a phone, whichever side placed the call, as its user sees it.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};

use super::{Call, Incoming, Inner, Message, Rtp};

/// What a display shows of the other party.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identity {
    /// Empty if there is none.
    pub name: String,
    /// The user part of the URI.
    pub number: String,
}

impl Identity {
    pub(super) fn asserted(message: &Message) -> Option<Self> {
        Self::of(message, "P-Asserted-Identity")
    }

    fn of(message: &Message, header: &str) -> Option<Self> {
        let (name, uri) = message.header(header)?.rsplit_once("<sip:")?;
        Some(Self {
            name: name.trim().trim_matches('"').to_owned(),
            number: uri.split('@').next()?.to_owned(),
        })
    }
}

/// The state of a [`Leg`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LegState {
    /// Not answered yet.
    Early,
    /// Answered.
    Up,
    /// Refused, cancelled or hung up.
    Ended,
}

/// A call in either direction.
#[derive(Debug)]
pub enum Leg {
    /// This phone dialled.
    Placed(Box<Call>),
    /// This phone rang.
    Received(Box<Incoming>),
}

impl Leg {
    /// Processes what has arrived, without waiting.
    ///
    /// # Errors
    /// If a reply cannot be sent.
    pub fn poll(&mut self) -> Result<LegState> {
        match self {
            Self::Placed(call) => call.poll(),
            Self::Received(call) => call.poll(),
        }
    }

    fn dialog(&self) -> (&Inner, &str) {
        match self {
            Self::Placed(call) => (&call.phone, call.invite.call_id()),
            Self::Received(call) => (&call.phone, call.invite.call_id()),
        }
    }

    /// Waits until an INVITE with `Replaces` has taken the place of this leg's dialog, which the phone then hangs up.
    ///
    /// # Errors
    /// If none arrives in time.
    pub fn wait_replaced(&mut self, timeout: Duration) -> Result<()> {
        let (phone, call_id) = self.dialog();
        let taken = || {
            phone
                .replacements
                .lock()
                .remove(call_id)
                .context("the call was not replaced")
        };
        *self = Self::Received(Box::new(crate::eventually(timeout, taken)?));
        Ok(())
    }

    /// Ends the call at the phone alone, as if its BYE were lost.
    pub fn forget(&mut self) {
        let (phone, call_id) = self.dialog();
        phone.forget(call_id);
    }

    /// The latest asserted identity, or else that of the INVITE.
    pub fn display(&self) -> Option<Identity> {
        let (phone, invite, header) = match self {
            Self::Placed(call) => (&call.phone, &call.invite, "To"),
            Self::Received(call) => (&call.phone, &call.invite, "From"),
        };
        let asserted = phone.dialogs.lock().get(invite.call_id())?.asserted.clone();
        asserted
            .or_else(|| Identity::asserted(invite))
            .or_else(|| Identity::of(invite, header))
    }

    /// The media of this side.
    pub fn rtp(&self) -> &Rtp {
        match self {
            Self::Placed(call) => call.rtp(),
            Self::Received(call) => call.rtp(),
        }
    }

    /// Hangs up, cancels or rejects as busy, whichever applies.
    ///
    /// # Errors
    /// If the server does not confirm.
    pub fn end(&mut self) -> Result<()> {
        match (self.poll()?, self) {
            (LegState::Ended, _) => Ok(()),
            (LegState::Early, Self::Placed(call)) => call.cancel().map(drop),
            (LegState::Early, Self::Received(call)) => call.refuse(486),
            (LegState::Up, Self::Placed(call)) => call.hang_up(),
            (LegState::Up, Self::Received(call)) => call.hang_up(),
        }
    }

    /// Holds or resumes.
    ///
    /// # Errors
    /// If the server does not accept the offer.
    pub fn hold(&mut self, is_held: bool) -> Result<()> {
        match self {
            Self::Placed(call) => call.hold(is_held),
            Self::Received(call) => call.hold(is_held),
        }
    }

    /// Transfers the other party to a URI, and hangs up.
    ///
    /// # Errors
    /// If the server refuses.
    pub fn transfer(&mut self, uri: &str) -> Result<()> {
        let status = match self {
            Self::Placed(call) => call.transfer(uri)?,
            Self::Received(call) => call.transfer(uri)?,
        };
        ensure!(status / 100 == 2, "the transfer got {status}");
        self.end()
    }

    /// The URI for an attended transfer to this leg's other party.
    ///
    /// # Errors
    /// If the call neither rings nor is answered.
    pub fn replacing_uri(&self) -> Result<String> {
        let replaces = match self {
            Self::Placed(call) => call.replaces(),
            Self::Received(call) => call.replaces(),
        };
        let Some(replaces) = replaces else {
            bail!("the dialog has no tags yet")
        };
        Ok(format!("sip:transfer@server.invalid?Replaces={replaces}"))
    }

    /// Sends a key as a SIP INFO request.
    ///
    /// # Errors
    /// If the server does not accept it.
    pub fn send_key(&mut self, key: char) -> Result<()> {
        let add = |info: Message| info.with_body("application/dtmf-relay", format!("Signal={key}\r\nDuration=120\r\n"));
        let status = match self {
            Self::Placed(call) => call.request("INFO", add)?,
            Self::Received(call) => call.request("INFO", add)?,
        };
        ensure!(status == 200, "INFO got {status}");
        Ok(())
    }
}
