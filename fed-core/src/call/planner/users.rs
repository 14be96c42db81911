//! The steps that ring a user: devices, forwards and do-not-disturb.

use super::{Decided, Follows, Planner};
use crate::call::Action;
use crate::call::actor::diverter;
use crate::call::service::Service;
use crate::features::class::{class_of, may_forward};
use crate::features::floating::FloatingAddress;
use crate::features::voicemail::{has_mailbox, with_mailbox};
use crate::features::{blocklist, home, mobile};
use crate::ids::{DeviceId, NodeId, Number, UserId};
use crate::kinds::UserOptions;
use crate::kv::StoreError;
use crate::records::{Binding, Forwards, RingStrategy, User};
use crate::route::{Cause, Place, StageCondition, Target, places_of};

/// Seconds for which the alert of an emergency call, and the dispatcher's call back, ring.
const ALERT_RING_S: u16 = 60;

impl Planner<'_> {
    pub(crate) fn existing_user(&self, id: &UserId) -> Result<User, StoreError> {
        let user = self.view.user(id)?.map(|user| user.value);
        user.ok_or_else(|| StoreError::Inconsistent(format!("user {id} is referenced but does not exist")))
    }

    pub(super) fn user(&mut self, id: &UserId, follows: Follows) -> Decided {
        if blocklist::blocks(self, id)? {
            // A call that was meant for another user may still reach that user's mailbox.
            return Ok(if self.chain.len() > 1 {
                Err(Cause::Busy)
            } else {
                self.enter(Service::Blocked, "", follows)
            });
        }
        if let Some(decided) = home::enter(self, id, follows)? {
            return Ok(decided);
        }
        let user = self.existing_user(id)?;
        let mailbox = (self.call.services && has_mailbox(self.view, &user)?).then(|| id.clone());
        with_mailbox(self, mailbox, follows, |planner| {
            planner.ring_or_forward(&user, follows)
        })
    }

    /// The forwards that the user's class allows.
    fn allowed_forwards(&mut self, user: &User) -> Result<Forwards, StoreError> {
        let mut all = user.forwards.clone();
        for forward in [&mut all.always, &mut all.busy, &mut all.no_answer, &mut all.offline] {
            if let Some(to) = forward.as_ref()
                && let Err(reason) = may_forward(self.view, user, to)?
            {
                self.explain(format!("the forward to {to} is ignored: {reason}"));
                *forward = None;
            }
        }
        Ok(all)
    }

    fn ring_or_forward(&mut self, user: &User, follows: Follows) -> Decided {
        let (id, forwards) = (&user.id, self.allowed_forwards(user)?);
        if let Some(to) = &forwards.always {
            return self.forward(user, "all calls", to, follows);
        }
        if let Some(cause) = self.busy(user)? {
            return match &forwards.busy {
                Some(to) => self.forward(user, "calls when busy", to, follows),
                None => Ok(Err(cause)),
            };
        }
        let guesses = self.guesses;
        let rang = self.ring_devices(user, follows)?;
        let Some(last) = self.ring_mobile(user, rang, follows)? else {
            return match &forwards.offline {
                Some(to) => self.forward(user, "calls when offline", to, follows),
                None => Ok(Err(Cause::Offline)),
            };
        };
        // Whether the user is offline shows only when the call is put through.
        let may_be_offline = rang.is_none() || self.guesses > guesses && !self.is_registered(id)?;
        let offline = forwards.offline.as_ref().filter(|_| may_be_offline);
        let no_answer = forwards
            .no_answer
            .as_ref()
            .filter(|_| rang.is_some() || offline.is_none());
        for (to, what, on) in [
            (forwards.busy.as_ref(), "calls when busy", StageCondition::Busy),
            (no_answer, "unanswered calls", StageCondition::NoAnswer),
            (offline, "calls when offline", StageCondition::NoAnswer),
        ] {
            // The user rings even if a forward leads nowhere.
            if let Some(to) = to
                && let Err(cause) = self.forward(user, what, to, Some((last, on)))?
            {
                self.explain(format!("the forward to {to} is skipped: {cause}"));
            }
        }
        Ok(Ok(()))
    }

    /// Whether the map knows of a live registration of the user.
    fn is_registered(&self, user: &UserId) -> Result<bool, StoreError> {
        for device in self.view.phones_of(user)? {
            if !self.view.live_bindings_of(&device)?.is_empty() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn forward(&mut self, user: &User, what: &str, to: &Number, follows: Follows) -> Decided {
        self.explain(format!("user {} forwards {what} to {to}", user.id));
        self.divert(to, diverter(self.view, user)?, user.ring_timeout_s, follows)
    }

    /// Returns the last step; `None` if no device can be reached.
    fn ring_devices(&mut self, user: &User, follows: Follows) -> Result<Option<usize>, StoreError> {
        let mut devices = Vec::new();
        for device in self.view.phones_of(&user.id)? {
            let targets = self.targets(&device)?;
            if !targets.is_empty() {
                devices.push((device, targets));
            }
        }
        if devices.len() > 1
            && let Some(own) = &self.call.caller.device
            && let Some(at) = devices.iter().position(|(device, _)| device == own)
        {
            devices.remove(at);
            self.explain(format!("device {own} is skipped: it is the caller"));
        }
        if devices.is_empty() {
            self.explain(format!("no device of user {} is registered at a live node", user.id));
            return Ok(None);
        }
        let timeout_s = user.ring_timeout_s;
        let mut follows = follows;
        let mut last = 0;
        for targets in self.order(user, devices) {
            last = self.ring(targets, timeout_s, follows)?;
            follows = Some((last, StageCondition::Always));
        }
        Ok(Some(last))
    }

    /// Adds the user's mobile to the step that rang, or after the devices that rang in turn. Returns the last step.
    fn ring_mobile(&mut self, user: &User, rang: Option<usize>, follows: Follows) -> Result<Option<usize>, StoreError> {
        let Some(mut leg) = mobile::leg(self, user)? else {
            return Ok(rang);
        };
        let (number, timeout_s) = (&leg.outside.number, user.ring_timeout_s);
        let step = match rang.filter(|_| user.ring == RingStrategy::All) {
            Some(step) if leg.delay_s >= timeout_s.into() => {
                self.explain(format!(
                    "the mobile {number} is skipped: its delay outlasts the ring timeout"
                ));
                return Ok(Some(step));
            }
            Some(step) => {
                self.explain(format!(
                    "the mobile {number} rings too, after {} s, and must accept",
                    leg.delay_s
                ));
                step
            }
            None => {
                leg.delay_s = 0;
                let description = format!("ring the mobile {number} for {timeout_s} s, which must accept");
                let follows = rang.map(|last| (last, StageCondition::Always)).or(follows);
                self.add(Action::Ring(Vec::new()), &description, timeout_s, follows)
            }
        };
        self.steps[step].mobile = Some(leg);
        Ok(Some(step))
    }

    /// The targets of a user's devices, stage by stage.
    fn order(&self, user: &User, devices: Vec<(DeviceId, Vec<Target>)>) -> Vec<Vec<Target>> {
        match user.ring {
            RingStrategy::All => {
                vec![devices.into_iter().flat_map(|(_, targets)| targets).collect()]
            }
            RingStrategy::Sequential => {
                let mut stages: Vec<_> = devices.into_iter().map(|(_, targets)| targets).collect();
                stages.sort_by_key(|targets| {
                    let ranks = targets.iter().filter_map(|target| {
                        let node = target.place.node(self.call.here);
                        user.preferred_nodes.iter().position(|preferred| *preferred == node)
                    });
                    ranks.min().unwrap_or(usize::MAX)
                });
                stages
            }
        }
    }

    pub(super) fn device(&mut self, id: &DeviceId, follows: Follows) -> Decided {
        let targets = self.targets(id)?;
        if targets.is_empty() {
            return Ok(Err(Cause::Offline));
        }
        let timeout_s = crate::call::actor::user_of(self.view, Some(id))?
            .map(|user| user.ring_timeout_s)
            .ok_or_else(|| StoreError::Inconsistent(format!("device {id} is registered but has no user")))?;
        self.ring(targets, timeout_s, follows)?;
        Ok(Ok(()))
    }

    /// Rings these devices, whatever their users have set.
    pub(super) fn urgently(&mut self, devices: impl IntoIterator<Item = DeviceId>, follows: Follows) -> Decided {
        let mut targets = Vec::new();
        for device in devices {
            targets.extend(self.targets(&device)?);
        }
        if targets.is_empty() {
            return Ok(Err(Cause::Offline));
        }
        self.ring(targets, ALERT_RING_S, follows).map(|_| Ok(()))
    }

    /// Adds a step and returns its index.
    pub(crate) fn ring(&mut self, targets: Vec<Target>, timeout_s: u16, follows: Follows) -> Result<usize, StoreError> {
        self.ring_with(targets, Vec::new(), timeout_s, follows)
    }

    /// The same with users whom the dialplans of their homes ring.
    pub(crate) fn ring_with(
        &mut self,
        targets: Vec<Target>,
        at_home: Vec<UserId>,
        timeout_s: u16,
        follows: Follows,
    ) -> Result<usize, StoreError> {
        let mut whom: Vec<String> = targets
            .iter()
            .map(|target| self.describe(target))
            .collect::<Result<_, _>>()?;
        whom.extend(at_home.iter().map(|user| format!("{user} through its home")));
        let action = format!("ring {} for {timeout_s} s", whom.join(", "));
        let step = self.add(Action::Ring(targets), &action, timeout_s, follows);
        self.steps[step].at_home = at_home;
        Ok(step)
    }

    fn describe(&self, target: &Target) -> Result<String, StoreError> {
        Ok(match &target.place {
            Place::Here => format!("{} here", target.device),
            Place::There { node, sip_address } => {
                format!("{} at {} ({sip_address})", target.device, self.node_name(*node)?)
            }
        })
    }

    /// The node that holds the floating address of a binding, if it takes calls.
    fn holder(&self, binding: &Binding) -> Result<Option<NodeId>, StoreError> {
        let address = FloatingAddress::of_contact(binding.contact.as_str());
        let Some(node) = address.and_then(|address| self.call.live?.holder(address)) else {
            return Ok(None);
        };
        Ok((node == self.call.here || self.view.session_of(node)?.is_some()).then_some(node))
    }

    /// Where a device can be rung, by place.
    fn targets(&mut self, device: &DeviceId) -> Result<Vec<Target>, StoreError> {
        let bindings = self.view.bindings_of(device)?;
        if bindings.is_empty() {
            self.explain(format!("device {device} is not registered"));
        }
        let mut live = Vec::with_capacity(bindings.len());
        let mut unconfirmed_here = false;
        for mut binding in bindings {
            if let Some(holder) = self.holder(&binding.value)? {
                if holder != binding.value.node {
                    let node = self.node_name(holder)?;
                    self.explain(format!(
                        "device {device} is at {node}, which holds its floating address"
                    ));
                }
                binding.value.node = holder;
                live.push(binding);
            } else if self.view.session(binding.value.session)?.is_some() {
                live.push(binding);
            } else if binding.value.node == self.call.here {
                unconfirmed_here = true;
            } else {
                let node = self.node_name(binding.value.node)?;
                self.explain(format!(
                    "device {device} is skipped at {node}: its registration is unconfirmed since that node's session ended"
                ));
            }
        }
        let places = places_of(self.view, self.call.here, live)?;
        let target = |place| Target {
            device: device.clone(),
            place,
        };
        let mut targets: Vec<Target> = places.into_iter().map(target).collect();
        let why_here = match self.call.isolated {
            true => Some("this node is cut off, so its replica may be stale"),
            // Asterisk may have kept the registration while this node had no session.
            false if unconfirmed_here && targets.is_empty() => Some("unconfirmed since this node's session ended"),
            false => None,
        };
        if let Some(why) = why_here
            && targets.iter().all(|target| target.place != Place::Here)
        {
            self.explain(format!("device {device} may be registered here: {why}"));
            self.guesses += 1;
            targets.push(target(Place::Here));
        }
        targets.sort();
        Ok(targets)
    }

    /// Why the user counts as busy before any phone rings.
    fn busy(&mut self, user: &User) -> Result<Option<Cause>, StoreError> {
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

    /// Where a member of a group or queue rings. Forwards and the mailbox would take the call from the others.
    pub(crate) fn member(&mut self, id: &UserId) -> Result<Result<Vec<Target>, Cause>, StoreError> {
        let user = self.existing_user(id)?;
        if let Some(cause) = self
            .busy(&user)?
            .or(blocklist::blocks(self, id)?.then_some(Cause::Busy))
        {
            return Ok(Err(cause));
        }
        let mut targets = Vec::new();
        for device in self.view.phones_of(id)? {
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
