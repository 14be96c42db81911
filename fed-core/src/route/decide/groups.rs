//! Ring groups and queues in a route.

use std::collections::BTreeSet;

use super::{Decided, Follows, Router};
use crate::ids::{Number, UserId};
use crate::kinds::{Group, Queue, RecordRef};
use crate::kv::StoreError;
use crate::route::{Cause, StageCondition, Target};
use crate::services::{Origin, Service, ServiceCall, logged_in};

/// The longest that a stage may ring. A queue ends a member's leg by its own timeout.
const LONGEST_RING_S: u16 = 300;

impl Router<'_> {
    pub(super) fn group(&mut self, record: &RecordRef, follows: Follows) -> Decided {
        let group: Group = self.view.record_or_default(&record.id)?;
        self.explain(format!("{record} has the strategy {}", group.strategy));
        let mut available = Vec::new();
        let mut cause = Cause::Offline;
        for member in self.members(&group)? {
            match self.member(&member)? {
                Ok(targets) => available.push(targets),
                Err(Cause::Offline) => {}
                Err(_) => cause = Cause::Busy,
            }
        }
        if let Some(live) = self.call.live
            && group.strategy == Group::ROUND_ROBIN
            && !available.is_empty()
        {
            let first = live.turn(&record.id) % available.len();
            available.rotate_left(first);
        }
        if group.strategy == Group::ALL && !available.is_empty() {
            available = vec![available.concat()];
        }
        let timeout_s = u16::try_from(group.ring_timeout).unwrap_or(LONGEST_RING_S);
        let mailbox = self.mailbox_of(group.mailbox.as_deref())?;
        self.with_mailbox(mailbox, follows, |router| {
            let mut next = follows;
            for targets in available {
                next = Some((router.stage(targets, timeout_s, next)?, StageCondition::Always));
            }
            let overflowed = router.overflow(record, &group.number, group.overflow.as_deref(), next)?;
            Ok(if overflowed || next != follows {
                Ok(())
            } else {
                Err(cause)
            })
        })
    }

    pub(super) fn queue(&mut self, record: &RecordRef, follows: Follows) -> Decided {
        let queue: Queue = self.view.record_or_default(&record.id)?;
        let members = logged_in(self.view, &record.id, &queue)?;
        let paused = members.iter().filter(|(_, paused)| *paused).count();
        self.explain(format!(
            "{record}: {} of {} members logged in, {paused} paused",
            members.len(),
            queue.member.len()
        ));
        let unserved = self.call.origin == Origin::Overflow && self.chain.len() == 1;
        if !members.is_empty() && !unserved {
            self.explain_host(record)?;
            return Ok(self.service(ServiceCall::new(Service::Queue, &record.id, None), follows));
        }
        let mailbox = self.mailbox_of(queue.mailbox.as_deref())?;
        self.with_mailbox(mailbox, follows, |router| {
            let overflowed = router.overflow(record, &queue.number, queue.overflow.as_deref(), follows)?;
            Ok(if overflowed { Ok(()) } else { Err(Cause::Offline) })
        })
    }

    /// A queue's call to one member.
    pub(super) fn agent(&mut self, id: &UserId) -> Decided {
        match self.member(id)? {
            Ok(targets) => self.stage(targets, LONGEST_RING_S, None).map(|_| Ok(())),
            Err(cause) => Ok(Err(cause)),
        }
    }

    /// Whether the overflow added a stage.
    fn overflow(
        &mut self,
        record: &RecordRef,
        numbers: &[String],
        to: Option<&str>,
        follows: Follows,
    ) -> Result<bool, StoreError> {
        let Some(to) = to else { return Ok(false) };
        self.explain(format!("{record} overflows to {to}"));
        let by = numbers.first().cloned().map(Number::stored);
        let diverted = self.divert(&Number::stored(to.to_owned()), by, 30, follows)?;
        if let Err(cause) = diverted {
            self.explain(format!("the overflow to {to} is skipped: {cause}"));
        }
        Ok(diverted.is_ok())
    }

    /// The users of a group and of its nested groups, in order, each once.
    fn members(&self, group: &Group) -> Result<Vec<UserId>, StoreError> {
        let mut open: Vec<String> = group.member.iter().rev().cloned().collect();
        let (mut seen, mut users) = (BTreeSet::new(), Vec::new());
        while let Some(member) = open.pop() {
            match Group::nested(&member) {
                _ if !seen.insert(member.clone()) => {}
                Some(id) => open.extend(self.view.record_or_default::<Group>(id)?.member.into_iter().rev()),
                None => users.push(UserId::stored(member)),
            }
        }
        Ok(users)
    }

    /// Where a member rings. Forwards and the mailbox would take the call from the others, so they do not apply.
    fn member(&mut self, id: &UserId) -> Result<Result<Vec<Target>, Cause>, StoreError> {
        let user = self.existing_user(id)?;
        if let Some(cause) = self.busy(&user)? {
            return Ok(Err(cause));
        }
        let mut targets = Vec::new();
        for device in self.view.device_ids_of(id)? {
            if self.call.caller.device.as_ref() == Some(&device) {
                self.explain(format!("device {device} is skipped: it is the caller"));
            } else {
                targets.extend(self.targets(&device)?);
            }
        }
        Ok(if targets.is_empty() {
            Err(Cause::Offline)
        } else {
            Ok(targets)
        })
    }
}
