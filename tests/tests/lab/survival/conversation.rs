//! Two phones that talk, as the survival cases check them.

use anyhow::{Context, Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::Host;
use fed_tests::phone::{Leg, LegState};

use crate::support::{DEADLINE, Roles, User};

pub(crate) const PLEASE_WAIT: &str = "one-moment-please";
pub(crate) const SORRY: &str = "im-sorry";
pub(crate) const CALLER: usize = 0;
pub(crate) const CALLEE: usize = 1;

pub(crate) struct Conversation {
    pub(crate) users: [User; 2],
    pub(crate) legs: [Leg; 2],
}

impl Conversation {
    pub(crate) fn between(t: &Roles<'_>, from: &Host, to: &Host) -> Result<Self> {
        let (caller, callee) = (t.user("ann", from, "")?, t.user("bob", to, "")?);
        Self::by(&callee.number.clone(), caller, callee)
    }

    pub(crate) fn by(dialled: &str, caller: User, callee: User) -> Result<Self> {
        let placed = Leg::Placed(Box::new(caller.connect(dialled)?));
        let this = Self {
            legs: [placed, Leg::Received(Box::new(callee.incoming()?))],
            users: [caller, callee],
        };
        this.talk().map(|()| this)
    }

    pub(crate) fn talk(&self) -> Result<()> {
        [CALLER, CALLEE].into_iter().try_for_each(|side| {
            let heard = self.legs[side].rtp().wait_voice(&self.users[1 - side].phone, DEADLINE);
            heard.with_context(|| format!("{} listens", self.users[side].id))
        })
    }

    pub(crate) fn hears(&self, side: usize, prompt: &str) -> Result<()> {
        let heard = self.legs[side].rtp().wait_prompt(prompt, DEADLINE);
        heard.with_context(|| format!("{} listens", self.users[side].id))
    }

    /// Takes the call back to the phone of `lost`, which must show the other party.
    pub(crate) fn called_back(&mut self, lost: usize) -> Result<()> {
        let incoming = self.users[lost].incoming();
        self.legs[lost] = Leg::Received(Box::new(incoming.with_context(|| self.users[lost].id.clone())?));
        self.hears(1 - lost, PLEASE_WAIT)?;
        self.talk()?;
        self.shows_each_other()
    }

    pub(crate) fn shows_each_other(&self) -> Result<()> {
        eventually(DEADLINE, || {
            let shown = self.legs.each_ref().map(|leg| leg.display().map(|party| party.number));
            let expected = [CALLEE, CALLER].map(|side| Some(self.users[side].number.clone()));
            ensure!(shown == expected, "the phones show {shown:?} instead of {expected:?}");
            Ok(())
        })
    }

    /// How often each phone has rung.
    pub(crate) fn rung(&self) -> [u64; 2] {
        self.users.each_ref().map(|user| user.phone.invites())
    }

    pub(crate) fn hold_and_resume(&mut self) -> Result<()> {
        for side in [CALLER, CALLEE] {
            self.legs[side].hold(true)?;
            self.legs[side].hold(false)?;
            self.talk()?;
        }
        Ok(())
    }

    pub(crate) fn ends(&mut self, side: usize) -> Result<()> {
        eventually(DEADLINE, || {
            let state = self.legs[side].poll()?;
            ensure!(
                state == LegState::Ended,
                "the call of {} is {state:?}",
                self.users[side].id
            );
            Ok(())
        })
    }

    pub(crate) fn hang_up(&mut self, side: usize) -> Result<()> {
        self.legs[side].end()?;
        self.ends(1 - side)
    }
}
