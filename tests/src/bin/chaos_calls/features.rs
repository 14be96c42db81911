//! What users expect of paging, blocklists, mobiles, exit keys and a room's commands.

use crate::action::{Party, Target};
use crate::model::{LineId, Model, State, require};

impl Model {
    /// The phones that a page from this line reaches: those of `users` that have no call, unless their user blocks the
    /// caller. One that forwards would ring for a moment.
    fn paged_phones(&self, id: LineId, users: &[Party]) -> Option<Vec<Party>> {
        let caller = self.lines[&id].party;
        require(caller != Party::Outsider && users.iter().all(|user| !self.is_forwarding(*user)))?;
        let is_paged = |user: Party| users.contains(&user) && user != caller.user() && !self.blocks(user, id);
        let is_meant = |phone: &Party| is_paged(phone.user()) && self.is_in_use(*phone);
        let is_idle = |phone: &Party| self.find(|line| line.owner() == *phone).is_empty();
        Some(Party::ALL.into_iter().filter(is_meant).filter(is_idle).collect())
    }

    pub(crate) fn page(&mut self, id: LineId) -> Option<()> {
        let phones = self.paged_phones(id, &Party::PAGED)?;
        self.put(id, State::Paging);
        for phone in &phones {
            let paged = self.add(*phone, State::Paging, false);
            self.put(paged, State::Paged(id));
        }
        if phones.is_empty() {
            self.end(id);
        }
        Some(())
    }

    pub(crate) fn intercom(&mut self, id: LineId, user: Party) -> Option<()> {
        match self.paged_phones(id, &[user])?[..] {
            [] => self.end(id),
            [phone] => {
                let answered = self.add(phone, State::Paging, false);
                self.connect(id, answered)?;
            }
            // Either may be quicker.
            _ => return None,
        }
        Some(())
    }

    /// Whether the user blocks the caller on this line.
    pub(crate) fn blocks(&self, user: Party, id: LineId) -> bool {
        self.is_blocking && (user, self.lines[&id].party) == Party::BLOCKS
    }

    /// Rings the agent's mobile for a call to the agent's own number, unless the mobile's owner is the caller.
    pub(crate) fn ring_mobile(&mut self, id: LineId, user: Party) -> Option<()> {
        let caller = &self.lines[&id];
        match (self.has_mobile && user == Party::AGENT, caller.party) {
            (false, _) => {}
            (true, Party::Outsider) => require(caller.is_placed)?,
            (true, _) => {
                require(self.is_free(Party::Outsider))?;
                let mobile = self.add(Party::Outsider, State::Ringing(id), false);
                self.lines.get_mut(&mobile)?.is_mobile = true;
                // The records count the time from the mobile's answer, before its key.
                self.plain.remove(&id);
            }
        }
        Some(())
    }

    pub(crate) fn leave_queue(&mut self, id: LineId) -> Option<()> {
        self.lines.retain(|_, line| line.state != State::Ringing(id));
        self.route(id, Target::EXIT.1)
    }
}
