//! Builds a [`Plan`]. This file follows users, devices and destinations; each feature adds its own steps.

use super::actor::user_of;
use super::service::{Service, ServiceCall};
use super::{Action, Call, Destination, Origin, Plan, Step};
use crate::features::Permission;
use crate::features::class::allows;
use crate::features::codes::Code;
use crate::features::{blocklist, home, outbound, recording, site};
use crate::ids::{DeviceId, NodeId, Number, UserId};
use crate::kinds::{self, Owner, RecordRef};
use crate::kv::StoreError;
use crate::map::MapView;
use crate::route::{Cause, Dialled, StageCondition, resolve};

mod users;

/// How many forwards a call may follow, one after another.
pub const MOST_FORWARDS: usize = 5;

/// Seconds for which an external number rings if no user's timeout applies.
const OVERFLOW_RING_S: u16 = 30;

/// The longest that a step may ring.
pub(crate) const LONGEST_RING_S: u16 = 300;

/// The step that a step follows, and how that one must have ended; `None` for the first.
pub(crate) type Follows = Option<(usize, StageCondition)>;

/// `Err` holds the cause for which nothing was added to the plan.
pub(crate) type Decided = Result<Result<(), Cause>, StoreError>;

/// How a call enters the records of a kind.
#[derive(Debug, Clone, Copy)]
pub struct Entry {
    pub(crate) reach: Reach,
    /// What the caller's class must include.
    pub(crate) feature: Option<Permission>,
    /// Adds the steps for a record, given what was dialled.
    pub(crate) plan: fn(&mut Planner<'_>, &RecordRef, &str, Follows) -> Decided,
}

/// Who can enter a record, and what follows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reach {
    /// Any caller. The plan continues with its destinations, so they must not lead back to it.
    Relay,
    /// Any caller. The plan ends there.
    Terminal,
    /// Only callers who dial its number. It cannot be a destination.
    Internal,
}

impl Entry {
    /// Hands the call to the handler that has the name of the kind.
    pub(crate) const fn handler(reach: Reach) -> Self {
        Self {
            reach,
            feature: None,
            plan: |planner, record, _, follows| {
                planner.invoke(
                    Service::Record,
                    None,
                    &format!("{}~{}", record.kind, record.id),
                    follows,
                )
            },
        }
    }

    pub(crate) fn of(record: &RecordRef) -> Option<Self> {
        kinds::named(record.kind)?.entry
    }
}

impl Plan {
    /// Decides a call. The numbers that the actor may dial are checked earlier, by [`admit`](crate::services::admit),
    /// because the administrator's dialplan may rewrite them in between.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    pub fn of(view: &MapView<'_>, call: &Call<'_>) -> Result<Self, StoreError> {
        Self::by(view, call, |planner| planner.start())
    }

    /// The plan that `decide` builds.
    pub(super) fn by(
        view: &MapView<'_>,
        call: &Call<'_>,
        decide: impl FnOnce(&mut Planner<'_>) -> Decided,
    ) -> Result<Self, StoreError> {
        let mut planner = Planner {
            view,
            call,
            has_mailbox: !call.mailboxes,
            guesses: 0,
            name_prefix: None,
            group: None,
            steps: Vec::new(),
            chain: Vec::new(),
            explanation: Vec::new(),
        };
        let cause = match decide(&mut planner)? {
            Ok(()) if planner.guesses == 0 && !call.isolated => Cause::NoAnswer,
            Ok(()) => Cause::Offline,
            Err(cause) => {
                planner.explain(format!("refused: {cause} (SIP {})", cause.sip_status()));
                planner.steps.clear();
                cause
            }
        };
        Ok(Self {
            steps: planner.steps,
            cause,
            explanation: planner.explanation,
        })
    }
}

pub(crate) struct Planner<'p> {
    pub(crate) view: &'p MapView<'p>,
    pub(crate) call: &'p Call<'p>,
    /// A mailbox earlier in the chain takes unanswered calls.
    pub(crate) has_mailbox: bool,
    pub(crate) steps: Vec<Step>,
    /// The users and records that led here, first to last.
    pub(crate) chain: Vec<RecordRef>,
    /// That of the first group in the chain.
    pub(crate) name_prefix: Option<String>,
    /// The id of the last group in the chain.
    pub(crate) group: Option<String>,
    /// Targets that are here only if Asterisk says so.
    guesses: usize,
    explanation: Vec<String>,
}

impl Planner<'_> {
    fn start(&mut self) -> Decided {
        let Call {
            caller,
            dialled,
            origin,
            ..
        } = *self.call;
        if caller.hops >= self.view.hop_limit()? {
            self.explain(format!(
                "the call has reached the hop limit after {} nodes",
                caller.hops
            ));
            return Ok(Err(Cause::TooManyHops));
        }
        if self.call.is_dry_run
            && let Some(user) = user_of(self.view, caller.device.as_ref())?
        {
            recording::explain(self, Owner::User.name(), user.id.as_str())?;
        }
        if let Some(blocked) = blocklist::screen(self)? {
            return blocked;
        }
        match origin {
            Origin::Inbound | Origin::Overflow => self.send(&Destination::parse(dialled), None, None),
            _ => match site::expand(self.view, self.call)? {
                Some(full) => {
                    self.explain(format!("{dialled} is short for {full} at the caller's site"));
                    self.dial(&full, None)
                }
                None => self.dial(dialled, None),
            },
        }
    }

    /// Continues at a destination. `by` is the number that an external party sees as the diverter.
    pub(crate) fn send(&mut self, to: &Destination, by: Option<Number>, follows: Follows) -> Decided {
        if let Some(fault) = to.fault(self.view)? {
            self.explain(fault);
            return Ok(Err(Cause::UnknownUser));
        }
        match to {
            Destination::Internal(name) => self.dial(name, follows),
            Destination::Number(number) => self.divert(&Number::stored(number.clone()), by, OVERFLOW_RING_S, follows),
            Destination::Forward(number) => {
                outbound::forward(self, &Number::stored(number.clone()), by, LONGEST_RING_S, follows)
            }
            Destination::Mailbox(user) => Ok(self.enter(Service::MailboxUnavailable, user, follows)),
            Destination::Announcement(sound) => Ok(self.enter(Service::Announcement, sound, follows)),
            Destination::Closed => Ok(self.enter(Service::Closed, "", follows)),
            Destination::Record(record) => self.record(record, &record.id, follows),
            Destination::Phone(device) => self.urgently([DeviceId::stored(device.clone())], follows),
            Destination::Phones(user) => {
                let (user, except) = user.split_once(':').unwrap_or((user, ""));
                let phones = self.view.alerted_phones_of(&UserId::stored(user.to_owned()))?;
                self.urgently(phones.into_iter().filter(|phone| phone.as_str() != except), follows)
            }
        }
    }

    /// Continues at a number that may be internal or external.
    fn divert(&mut self, to: &Number, by: Option<Number>, timeout_s: u16, follows: Follows) -> Decided {
        match outbound::is_internal(self.view, to.as_str())? {
            true => self.dial(to.as_str(), follows),
            false => outbound::forward(self, to, by, timeout_s, follows),
        }
    }

    pub(crate) fn dial(&mut self, dialled: &str, follows: Follows) -> Decided {
        match resolve(self.view, dialled)? {
            // The queue ends a member's leg by its own timeout.
            Some(Dialled::User(id)) if self.call.origin == Origin::Queue && !home::rings_at_home(self, &id)? => {
                match self.member(&id)? {
                    Ok(targets) => self.ring(targets, LONGEST_RING_S, None).map(|_| Ok(())),
                    Err(cause) => Ok(Err(cause)),
                }
            }
            Some(Dialled::User(id)) => {
                self.explain(format!("{dialled} leads to user {id}"));
                self.visit(Owner::User.reference(id.as_str()), |planner| planner.user(&id, follows))
            }
            Some(Dialled::Device(id)) => {
                self.explain(format!(
                    "{dialled} is a device: forwards and do-not-disturb do not apply"
                ));
                self.device(&id, follows)
            }
            None => {
                if let Some((code, number)) = Code::parse(self.view, dialled)? {
                    self.explain(format!("{dialled} is the feature code {}", code.action));
                    return match home::restriction(self.view, self.call.actor.as_ref())? {
                        Some(why) => Ok(self.bar(why, follows)),
                        None => (code.plan)(self, code, number, follows),
                    };
                }
                let Some(record) = self.view.record_of_number(&Number::stored(dialled.to_owned()))? else {
                    return outbound::dial(self, dialled, follows);
                };
                self.explain(format!("{dialled} leads to {record}"));
                self.record(&record, dialled, follows)
            }
        }
    }

    fn record(&mut self, record: &RecordRef, dialled: &str, follows: Follows) -> Decided {
        let Some(Entry { reach, plan, .. }) = Entry::of(record) else {
            return Ok(Err(Cause::UnknownUser));
        };
        match reach {
            Reach::Relay => self.visit(record.clone(), |planner| plan(planner, record, dialled, follows)),
            Reach::Internal if self.call.origin == Origin::Inbound => Ok(Err(Cause::UnknownUser)),
            _ => plan(self, record, dialled, follows),
        }
    }

    /// Routes through a user or record, unless the call has been there or has come too far.
    fn visit(&mut self, place: RecordRef, route: impl FnOnce(&mut Self) -> Decided) -> Decided {
        if self.chain.contains(&place) {
            self.explain(format!("the forwards loop back to {place}"));
            return Ok(Err(Cause::Loop));
        }
        if self.chain.len() > MOST_FORWARDS {
            self.explain(format!("more than {MOST_FORWARDS} consecutive forwards"));
            return Ok(Err(Cause::Loop));
        }
        recording::explain(self, place.kind, &place.id)?;
        self.chain.push(place);
        let decided = route(self);
        self.chain.pop();
        decided
    }

    /// Continues at the overflow of a group or queue. Returns whether that added a step.
    pub(crate) fn overflow(
        &mut self,
        record: &RecordRef,
        numbers: &[String],
        to: Option<&str>,
        follows: Follows,
    ) -> Result<bool, StoreError> {
        let Some(to) = to else { return Ok(false) };
        self.explain(format!("{record} overflows to {to}"));
        let by = numbers.first().cloned().map(Number::stored);
        let sent = self.send(&Destination::of_overflow(to), by, follows)?;
        if let Err(cause) = sent {
            self.explain(format!("the overflow to {to} is skipped: {cause}"));
        }
        Ok(sent.is_ok())
    }

    /// Enters a service in the actor's name, if the actor's class has the feature.
    pub(crate) fn invoke(
        &mut self,
        service: Service,
        feature: Option<Permission>,
        argument: &str,
        follows: Follows,
    ) -> Decided {
        let user = user_of(self.view, self.call.actor.as_ref())?;
        if let Some((user, feature)) = user.as_ref().zip(feature)
            && !allows(self.view, user, feature)?
        {
            let why = format!("the class of user {} lacks the feature {}", user.id, feature.name);
            return Ok(self.bar(why, follows));
        }
        Ok(self.enter_as(user.map(|user| user.id), service, argument, follows))
    }

    pub(crate) fn bar(&mut self, why: String, follows: Follows) -> Result<(), Cause> {
        self.explain(why);
        self.enter(Service::Barred, "", follows)
    }

    pub(crate) fn enter(&mut self, service: Service, argument: &str, follows: Follows) -> Result<(), Cause> {
        self.enter_as(None, service, argument, follows)
    }

    fn enter_as(
        &mut self,
        user: Option<UserId>,
        service: Service,
        argument: &str,
        follows: Follows,
    ) -> Result<(), Cause> {
        let call = ServiceCall::new(service, argument, user);
        if !self.call.services {
            self.explain(format!("cannot {call}: that needs the current generated dialplan"));
            return Err(Cause::Unavailable);
        }
        let description = call.to_string();
        self.add(Action::Enter(call), &description, 1, follows);
        Ok(())
    }

    /// Adds a step and returns its index.
    pub(crate) fn add(&mut self, action: Action, description: &str, timeout_s: u16, follows: Follows) -> usize {
        let index = self.steps.len();
        let (after, on) = follows.unwrap_or((index, StageCondition::Always));
        let when = match (follows, on) {
            (None, _) => "first".to_owned(),
            (_, StageCondition::Always) => format!("after stage {}", after + 1),
            (_, StageCondition::Busy) => format!("when stage {} is busy", after + 1),
            (_, StageCondition::NoAnswer) => format!("when stage {} does not answer", after + 1),
        };
        self.explain(format!("stage {}, {when}: {description}", index + 1));
        let name_prefix = self.name_prefix.clone().filter(|_| matches!(action, Action::Ring(_)));
        self.steps.push(Step {
            name_prefix,
            group: self.group.clone(),
            ..Step::new(action, timeout_s, after, on)
        });
        index
    }

    pub(crate) fn node_name(&self, node: NodeId) -> Result<String, StoreError> {
        let record = self.view.node(node)?.filter(|record| !record.value.name.is_empty());
        Ok(record.map_or_else(|| format!("node {node}"), |record| record.value.name))
    }

    pub(crate) fn explain(&mut self, line: String) {
        self.explanation.push(line);
    }
}
