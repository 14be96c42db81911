//! What the users of an office expect. It knows nothing of channels or the product, and of servers only where the phones are.
//!
//! A phone has two lines, of which at most one is not on hold. An action is impossible if a phone has no button for it
//! in its state, or if users would accept several outcomes.

use std::collections::{BTreeMap, BTreeSet};

use crate::action::{Action, Fault, Party, Target, Verb};

pub(crate) type LineId = usize;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum State {
    /// The phone rings for the caller on that line.
    Ringing(LineId),
    /// Other phones ring for it. If all reject the call, a mailbox may take it.
    Calling {
        has_mailbox: bool,
    },
    Talking(LineId),
    /// In a queue, with the order of arrival.
    Queued(usize, usize),
    Room(usize),
    Parked(usize),
    Menu,
    Mailbox,
    Paging,
    /// Hears the pager on that line.
    Paged(LineId),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Line {
    pub(crate) party: Party,
    pub(crate) state: State,
    pub(crate) is_placed: bool,
    pub(crate) is_answered: bool,
    pub(crate) is_held: bool,
    /// Where the phone was registered when the call began.
    pub(crate) server: usize,
    /// Whether it still has what it dialled, without a transfer.
    pub(crate) is_as_dialled: bool,
    /// Whether it is one end of an emergency call.
    pub(crate) is_emergency: bool,
    /// Whether it is the agent's mobile.
    pub(crate) is_mobile: bool,
}

impl Line {
    /// Whose call it is: a mobile that has accepted one stands for its user.
    pub(crate) fn owner(&self) -> Party {
        if self.is_mobile && self.is_answered {
            Party::AGENT
        } else {
            self.party
        }
    }
}

/// An action in terms of one phone's lines.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Gesture {
    Dial(LineId, Target),
    Answer(LineId),
    /// Answers the mobile, and presses its key.
    Accept(LineId),
    End(LineId),
    Hold(LineId, bool),
    Blind(LineId, Target),
    Attended {
        held: LineId,
        active: LineId,
    },
    Press(LineId, char),
    Move(usize),
    Forward(Option<Party>),
    Login(bool),
    Block(bool),
    Mobile(bool),
    Record(LineId, bool),
    Remove(usize),
    Suffer(usize, Fault),
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Model {
    pub(crate) lines: BTreeMap<LineId, Line>,
    /// The lines whose call has lasted as long as they have, and has not been joined with another call.
    pub(crate) plain: BTreeSet<LineId>,
    forwards: BTreeMap<Party, Party>,
    /// Where each phone is registered; 0 if it is not listed.
    pub(crate) servers: BTreeMap<Party, usize>,
    /// Whether Ann has logged out of the desk.
    is_desk_free: bool,
    pub(crate) is_blocking: bool,
    pub(crate) has_mobile: bool,
    /// Whether the phones follow their server's floating address.
    pub(crate) is_floating: bool,
    clock: usize,
}

pub(crate) fn require(condition: bool) -> Option<()> {
    condition.then_some(())
}

impl Model {
    pub(crate) fn new(servers: impl Iterator<Item = (Party, usize)>) -> Self {
        Self {
            servers: servers.collect(),
            ..Self::default()
        }
    }

    pub(crate) fn server(&self, party: Party) -> usize {
        self.servers.get(&party).copied().unwrap_or_default()
    }

    /// The office after an action; `None` if the action is impossible.
    pub(crate) fn after(&self, action: Action) -> Option<(Self, Gesture)> {
        let mut next = self.clone();
        let gesture = next.apply(action)?;
        next.offer_to_agent()?;
        Some((next, gesture))
    }

    pub(crate) fn find(&self, matches: impl Fn(&Line) -> bool) -> Vec<LineId> {
        let found = self.lines.iter().filter(|(_, line)| matches(line));
        found.map(|(id, _)| *id).collect()
    }

    pub(crate) fn is_forwarding(&self, party: Party) -> bool {
        self.forwards.contains_key(&party)
    }

    fn only(&self, matches: impl Fn(&Line) -> bool) -> Option<LineId> {
        let [id] = self.find(matches).try_into().ok()?;
        Some(id)
    }

    fn apply(&mut self, Action(party, verb): Action) -> Option<Gesture> {
        let is_ringing = |line: &Line| matches!(line.state, State::Ringing(_));
        let ringing = self.only(|line| line.party == party && is_ringing(line));
        let held = self.find(|line| line.party == party && line.is_held).first().copied();
        let active = self.only(|line| line.party == party && !line.is_held && !is_ringing(line));
        let is_internal = party != Party::Outsider;
        Some(match verb {
            Verb::Call(target) => {
                require(active.is_none() && self.is_free(party) && self.is_in_use(party))?;
                let id = self.add(party, State::Menu, true);
                if matches!(
                    target,
                    Target::Person(_) | Target::Group | Target::Queue(_) | Target::Menu
                ) {
                    self.plain.insert(id);
                }
                self.dial(id, target)?;
                Gesture::Dial(id, target)
            }
            Verb::Answer => {
                require(active.is_none())?;
                self.take(ringing?, ringing?)?;
                if self.lines[&ringing?].is_mobile {
                    Gesture::Accept(ringing?)
                } else {
                    Gesture::Answer(ringing?)
                }
            }
            Verb::Reject => self.reject(ringing?).map(|()| ringing.map(Gesture::End))??,
            Verb::HangUp => {
                let id = active.or(held)?;
                self.end(id);
                Gesture::End(id)
            }
            Verb::Hold => {
                let line = self.lines.get_mut(&active?)?;
                require(matches!(line.state, State::Talking(_) | State::Room(_)))?;
                line.is_held = true;
                Gesture::Hold(active?, true)
            }
            Verb::Resume => {
                require(active.is_none())?;
                self.lines.get_mut(&held?)?.is_held = false;
                Gesture::Hold(held?, false)
            }
            Verb::Blind(target) => {
                let id = active.or(held).filter(|_| is_internal)?;
                let plain = self.plain.clone();
                let other = self.leave(id)?;
                if plain.contains(&other) && !matches!(target, Target::Park | Target::Room(_)) {
                    self.plain.insert(other);
                }
                self.transfer(other, party, target)?;
                Gesture::Blind(id, target)
            }
            Verb::Attended => {
                let (held, active) = held.zip(active).filter(|_| is_internal)?;
                let other = self.leave(held)?;
                match self.lines[&active].state {
                    State::Room(room) => self.lines.remove(&active).map(|_| self.put(other, State::Room(room)))?,
                    _ => self.leave(active).and_then(|target| self.connect(other, target))?,
                }
                Gesture::Attended { held, active }
            }
            Verb::Press(key) if key == Target::EXIT.0 => {
                require(matches!(self.lines[&active?].state, State::Queued(..)))?;
                self.leave_queue(active?)?;
                Gesture::Press(active?, key)
            }
            Verb::Block(is_on) => {
                require(party == Party::BLOCKS.0 && is_on != std::mem::replace(&mut self.is_blocking, is_on))?;
                Gesture::Block(is_on)
            }
            Verb::Mobile(is_on) => {
                require(party == Party::AGENT && is_on != std::mem::replace(&mut self.has_mobile, is_on))?;
                Gesture::Mobile(is_on)
            }
            Verb::Record(is_on) => {
                require(is_internal && matches!(self.lines[&active?].state, State::Talking(_)))?;
                Gesture::Record(active?, is_on)
            }
            Verb::Removed => {
                let id = self.only(|line| line.party.user() == party.user() && matches!(line.state, State::Room(_)))?;
                let Line {
                    state: State::Room(room),
                    is_as_dialled: true,
                    ..
                } = self.lines.remove(&id)?
                else {
                    return None;
                };
                require(Some(id) == active).map(|()| Gesture::Remove(room))?
            }
            Verb::Press(key) => {
                require(self.lines[&active?].state == State::Menu)?;
                self.route(active?, Target::KEYS.iter().find(|(known, _)| *known == key)?.1)?;
                Gesture::Press(active?, key)
            }
            Verb::Move(server) => {
                require(is_internal && ringing.is_none())?;
                self.servers.insert(party, server);
                Gesture::Move(server)
            }
            Verb::Login(is_in) => {
                require(party == Party::Mobile && is_in == self.is_desk_free)?;
                require(self.find(|line| line.party == party).is_empty())?;
                self.is_desk_free = !is_in;
                Gesture::Login(is_in)
            }
            Verb::Suffer(server, fault) => self.suffer(server, fault).map(|()| Gesture::Suffer(server, fault))?,
            Verb::Forward(to) => {
                require([Party::Bob, Party::Dan].contains(&party) && to != self.forwards.remove(&party))?;
                require(to.is_none_or(|to| to != party && to == to.user() && may_call(party, to)))?;
                self.forwards.extend(to.map(|to| (party, to)));
                Gesture::Forward(to)
            }
        })
    }

    pub(crate) fn is_in_use(&self, phone: Party) -> bool {
        phone != Party::Mobile || !self.is_desk_free
    }

    /// Whether it has a free line, and no call that waits for an answer.
    pub(crate) fn is_free(&self, party: Party) -> bool {
        let lines = self.find(|line| line.party == party);
        lines.len() < 2 && lines.iter().all(|id| self.lines[id].is_answered)
    }

    pub(crate) fn add(&mut self, party: Party, state: State, is_placed: bool) -> LineId {
        self.clock += 1;
        let line = Line {
            party,
            state,
            is_placed,
            is_answered: false,
            is_held: false,
            server: self.server(party),
            is_as_dialled: is_placed,
            is_emergency: false,
            is_mobile: false,
        };
        self.lines.insert(self.clock, line);
        self.clock
    }

    pub(crate) fn put(&mut self, id: LineId, state: State) {
        self.lines.entry(id).and_modify(|line| {
            line.is_answered |= !matches!(state, State::Calling { .. });
            line.state = state;
        });
    }

    pub(crate) fn connect(&mut self, one: LineId, other: LineId) -> Option<()> {
        require(self.lines[&one].party.user() != self.lines[&other].party.user())?;
        self.put(one, State::Talking(other));
        self.put(other, State::Talking(one));
        Some(())
    }

    /// Removes a line from its conversation, and returns the other party's, who must not be holding.
    fn leave(&mut self, id: LineId) -> Option<LineId> {
        let State::Talking(other) = self.lines.remove(&id)?.state else {
            return None;
        };
        self.plain.retain(|plain| ![id, other].contains(plain));
        self.lines.get_mut(&other)?.is_as_dialled = false;
        require(!self.lines[&other].is_held).map(|()| other)
    }

    pub(crate) fn end(&mut self, id: LineId) {
        let is_linked = |line: &Line| [State::Ringing(id), State::Talking(id), State::Paged(id)].contains(&line.state);
        self.lines.retain(|other, line| *other != id && !is_linked(line));
    }

    /// `taker` answers the call that rings on a line.
    fn take(&mut self, ringing: LineId, taker: LineId) -> Option<()> {
        let State::Ringing(caller) = self.lines[&ringing].state else {
            return None;
        };
        self.connect(caller, taker)?;
        self.lines.retain(|_, line| line.state != State::Ringing(caller));
        self.plain.retain(|plain| *plain != caller || ringing == taker);
        Some(())
    }

    fn reject(&mut self, id: LineId) -> Option<()> {
        // Other trunks would be tried.
        require(!self.lines[&id].is_emergency)?;
        let State::Ringing(caller) = self.lines.remove(&id)?.state else {
            return None;
        };
        match self.lines[&caller].state {
            _ if !self.find(|line| line.state == State::Ringing(caller)).is_empty() => {}
            State::Calling { has_mailbox: true } => self.put(caller, State::Mailbox),
            State::Calling { .. } => self.end(caller),
            _ => {}
        }
        Some(())
    }

    fn dial(&mut self, id: LineId, target: Target) -> Option<()> {
        let party = self.lines[&id].party;
        match target {
            Target::Person(callee) if !may_call(party, callee) => self.end(id),
            Target::Person(callee) if self.blocks(callee, id) => self.end(id),
            Target::Page => self.page(id)?,
            Target::Intercom(user) => self.intercom(id, user)?,
            Target::Slot(_) | Target::Pickup(_) | Target::Pull | Target::Emergency if party == Party::Outsider => {
                return None;
            }
            Target::Slot(slot) => self.connect(id, self.only(|line| line.state == State::Parked(slot))?)?,
            Target::Pickup(user) => {
                let ringing = self.find(|line| line.party.user() == user && matches!(line.state, State::Ringing(_)));
                let first = *ringing.first().filter(|_| user != party.user())?;
                require(
                    ringing
                        .iter()
                        .all(|id| self.lines[id].state == self.lines[&first].state),
                )?;
                self.take(first, id)?;
            }
            Target::Emergency => {
                self.route(id, Target::Person(Party::Outsider))?;
                for end in [id, self.only(|line| line.state == State::Ringing(id))?] {
                    self.lines.get_mut(&end)?.is_emergency = true;
                }
            }
            Target::Pull => {
                let old = self.only(|line| line.owner().user() == party.user() && line.party != party)?;
                require(!self.lines[&old].is_held)?;
                let other = self.leave(old)?;
                self.connect(id, other)?;
            }
            _ => self.route(id, target)?,
        }
        Some(())
    }

    fn transfer(&mut self, id: LineId, by: Party, target: Target) -> Option<()> {
        match target {
            Target::Person(callee) if !may_call(by, callee) => self.route(id, Target::Person(by)),
            Target::Park => {
                let slot = (0..2).find(|slot| self.find(|line| line.state == State::Parked(*slot)).is_empty())?;
                self.put(id, State::Parked(slot));
                Some(())
            }
            _ => {
                self.route(id, target)?;
                require(
                    self.find(|line| line.party == by && line.state == State::Ringing(id))
                        .is_empty(),
                )
            }
        }
    }

    pub(crate) fn route(&mut self, id: LineId, target: Target) -> Option<()> {
        let caller = self.lines[&id].party;
        let state = match target {
            Target::Person(user) => {
                self.ring(id, &[user])?;
                self.ring_mobile(id, user)?;
                let has_mailbox = self.forward_chain(user).any(|user| user == Party::Dan);
                State::Calling { has_mailbox }
            }
            Target::Group => {
                self.ring(id, &Party::GROUP)?;
                State::Calling { has_mailbox: false }
            }
            Target::Queue(queue) if caller != Party::AGENT => {
                self.clock += 1;
                State::Queued(queue, self.clock)
            }
            Target::Room(room) => State::Room(room),
            Target::Menu => State::Menu,
            _ => return None,
        };
        self.put(id, state);
        Some(())
    }

    /// At most two phones forward, so a longer chain is a loop.
    fn forward_chain(&self, user: Party) -> impl Iterator<Item = Party> {
        std::iter::successors(Some(user), |user| self.forwards.get(user).copied()).take(3)
    }

    fn ring(&mut self, id: LineId, users: &[Party]) -> Option<()> {
        for user in users {
            require(
                self.forward_chain(*user)
                    .all(|user| user != self.lines[&id].party.user() && !self.blocks(user, id)),
            )?;
            require(!self.has_mobile || self.forward_chain(*user).skip(1).all(|user| user != Party::AGENT))?;
            let user = self.forward_chain(*user).find(|user| !self.is_forwarding(*user))?;
            let phones = Party::ALL
                .into_iter()
                .filter(|phone| phone.user() == user && self.is_in_use(*phone));
            for phone in Vec::from_iter(phones) {
                require(self.is_free(phone))?;
                self.add(phone, State::Ringing(id), false);
            }
        }
        Some(())
    }

    /// An agent without a call gets the longest-waiting caller. Users expect no order between two queues.
    fn offer_to_agent(&mut self) -> Option<()> {
        let mut waiting = BTreeSet::new();
        for (id, line) in &self.lines {
            if let State::Queued(queue, since) = line.state
                && self.find(|line| line.state == State::Ringing(*id)).is_empty()
            {
                waiting.insert((queue, since, *id));
            }
        }
        if let Some((&(queue, _, first), &(last_queue, ..))) = waiting.first().zip(waiting.last()) {
            require(queue == last_queue)?;
            if self.find(|line| line.owner() == Party::AGENT).is_empty() {
                self.add(Party::AGENT, State::Ringing(first), false);
            }
        }
        Some(())
    }
}

fn may_call(caller: Party, callee: Party) -> bool {
    (caller, callee) != (Party::Dan, Party::Outsider)
}
