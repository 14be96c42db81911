//! Feature codes, rooms, parking and mailboxes in a route.

use super::{Decided, Follows, Router};
use crate::ids::{Number, UserId};
use crate::kinds::{Group, Kind, ParkingLot, Queue, RecordRef, Room, UserOptions};
use crate::kv::StoreError;
use crate::records::User;
use crate::route::{Cause, Dialled, StageCondition, resolve};
use crate::services::{Code, Feature, Origin, Service, ServiceCall, class_of, has_mailbox, hosts, permits, user_of};

impl Router<'_> {
    /// Routes what is neither a user nor a device.
    pub(super) fn other(&mut self, dialled: &str, follows: Follows) -> Decided {
        if let Some((code, number)) = Code::parse(self.view, dialled)? {
            self.explain(format!("{dialled} is the feature code {}", code.action));
            return self.code(code, number, follows);
        }
        let Some(record) = self.view.record_of_number(&Number::stored(dialled.to_owned()))? else {
            if let Some(outbound) = self.outbound_route(dialled)? {
                return self.dial_out(dialled, &outbound, follows);
            }
            let shown: String = dialled.chars().take(60).collect();
            self.explain(format!(
                "{} is not a number or name in the federation",
                shown.escape_debug()
            ));
            return Ok(Err(Cause::UnknownUser));
        };
        self.explain(format!("{dialled} leads to {record}"));
        match record.kind {
            Group::NAME => self.visit(record.clone(), |router| router.group(&record, follows)),
            Queue::NAME => self.visit(record.clone(), |router| router.queue(&record, follows)),
            Room::NAME => {
                self.explain_host(&record)?;
                self.invoke(Service::Room, Feature::Room, &record.id, follows)
            }
            ParkingLot::NAME if self.call.origin != Origin::Inbound => {
                self.invoke(Service::Unpark, Feature::Park, dialled, follows)
            }
            _ => Ok(Err(Cause::UnknownUser)),
        }
    }

    fn code(&mut self, code: &Code, number: &str, follows: Follows) -> Decided {
        // Otherwise a user could have somebody else's call act in that caller's name, or in the user's own.
        let parks = code.service == Service::Park && self.call.origin == Origin::Transferred;
        if !self.chain.is_empty() || !(parks || self.call.origin == Origin::Dialled) {
            self.explain("a call cannot be forwarded or transferred to this code".to_owned());
            return Ok(Err(Cause::UnknownUser));
        }
        let user = user_of(self.view, self.call.actor.as_ref())?;
        let names_mailbox = code.service == Service::Voicemail && !number.is_empty();
        if user.is_none() && !parks && !names_mailbox {
            self.explain("only a device of the federation can dial this code".to_owned());
            return Ok(self.service(ServiceCall::new(Service::Barred, "", None), follows));
        }
        let target = match code.service {
            Service::Voicemail if !names_mailbox => user.map(|user| user.id),
            Service::Voicemail | Service::DirectedPickup => match resolve(self.view, number)? {
                Some(Dialled::User(id)) => Some(id),
                Some(Dialled::Device(id)) => user_of(self.view, Some(&id))?.map(|user| user.id),
                None => None,
            },
            _ => return self.invoke(code.service, code.feature, number, follows),
        };
        let Some(target) = target else {
            self.explain("the code is not followed by the number of a user".to_owned());
            return Ok(Err(Cause::UnknownUser));
        };
        self.invoke(code.service, code.feature, target.as_str(), follows)
    }

    /// Adds a service in the actor's name, if the actor's class has the feature.
    fn invoke(&mut self, service: Service, feature: Feature, argument: &str, follows: Follows) -> Decided {
        let user = user_of(self.view, self.call.actor.as_ref())?;
        if let Some(user) = &user
            && !permits(self.view, user, feature)?
        {
            self.explain(format!(
                "the class of user {} lacks the feature {}",
                user.id,
                feature.name()
            ));
            return Ok(self.service(ServiceCall::new(Service::Barred, "", None), follows));
        }
        Ok(self.service(ServiceCall::new(service, argument, user.map(|user| user.id)), follows))
    }

    pub(super) fn service(&mut self, call: ServiceCall, follows: Follows) -> Result<(), Cause> {
        if !self.call.services {
            self.explain(format!("cannot {call}: that needs the current generated dialplan"));
            return Err(Cause::Unavailable);
        }
        let action = call.to_string();
        self.add(Vec::new(), Some(call.into()), &action, 1, follows);
        Ok(())
    }

    pub(super) fn explain_host(&mut self, record: &RecordRef) -> Result<(), StoreError> {
        let names = hosts(self.view, record)?
            .into_iter()
            .take(3)
            .map(|node| self.called(node));
        let names = names.collect::<Result<Vec<_>, _>>()?;
        if !names.is_empty() {
            self.explain(format!("{record} is hosted at {}", names.join(", failing that at ")));
        }
        Ok(())
    }

    /// Why the user counts as busy before any phone rings.
    pub(super) fn busy(&mut self, user: &User) -> Result<Option<Cause>, StoreError> {
        let id = &user.id;
        if user.do_not_disturb {
            self.explain(format!("user {id} has do-not-disturb on"));
            return Ok(Some(Cause::DoNotDisturb));
        }
        let calls = self.call.live.map_or(0, |live| live.calls(id));
        if calls == 0 {
            return Ok(None);
        }
        if !self.view.record_or_default::<UserOptions>(id.as_str())?.call_waiting {
            self.explain(format!("user {id} is in a call and has call waiting off"));
        } else if class_of(self.view, user)?.is_some_and(|class| class.is_at_limit(calls)) {
            self.explain(format!("user {id} has as many calls as the class allows ({calls})"));
        } else {
            return Ok(None);
        }
        Ok(Some(Cause::Busy))
    }

    /// The user whose mailbox a group or queue names, if that user has one.
    pub(super) fn mailbox_of(&mut self, id: Option<&str>) -> Result<Option<UserId>, StoreError> {
        let Some(id) = id else { return Ok(None) };
        let user = self.existing_user(&UserId::stored(id.to_owned()))?;
        let exists = has_mailbox(self.view, &user)?;
        if !exists {
            self.explain(format!("user {id} has no mailbox"));
        }
        Ok(exists.then_some(user.id))
    }

    /// Sends every call that `ring` leaves unanswered to `mailbox`. Along forwards, the first mailbox wins.
    pub(super) fn with_mailbox(
        &mut self,
        mailbox: Option<UserId>,
        follows: Follows,
        ring: impl FnOnce(&mut Self) -> Decided,
    ) -> Decided {
        let Some(mailbox) = mailbox.filter(|_| self.call.services && !self.has_mailbox) else {
            return ring(self);
        };
        let message = |busy: bool| {
            let service = if busy {
                Service::MailboxBusy
            } else {
                Service::MailboxUnavailable
            };
            ServiceCall::new(service, mailbox.as_str(), None)
        };
        let first = self.stages.len();
        self.has_mailbox = true;
        let rang = ring(self)?;
        self.has_mailbox = false;
        if let Err(cause) = rang {
            return Ok(self.service(message(matches!(cause, Cause::Busy | Cause::DoNotDisturb)), follows));
        }
        for index in first..self.stages.len() {
            for on in [StageCondition::Busy, StageCondition::NoAnswer] {
                if self.ends_call(index, on)
                    && let Err(cause) = self.service(message(on == StageCondition::Busy), Some((index, on)))
                {
                    return Ok(Err(cause));
                }
            }
        }
        Ok(Ok(()))
    }

    /// Whether the stage rings, and nothing follows it when it ends in this way.
    fn ends_call(&self, index: usize, on: StageCondition) -> bool {
        let mut later = self.stages[index + 1..].iter();
        self.stages[index].outside.as_ref().and_then(ServiceCall::of).is_none()
            && !later.any(|stage| stage.after == index && [on, StageCondition::Always].contains(&stage.on))
    }
}
