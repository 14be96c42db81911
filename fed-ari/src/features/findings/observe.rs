//! Feeds the account from the live model, and from what other features receive anyway.

use std::net::IpAddr;

use fed_core::{features::site::address_of, ids::DeviceId};

use super::{
    IN_A_ROW, State,
    account::{Aspect, Attempt, Entry, REJECTED, Subject, Symptom, network},
    now_ms,
};
use crate::{
    ami::text::endpoint,
    call::Result,
    client::ContactStatus,
    live::{Change, Channel, Role},
    names::{PREFIX, is_stand_in},
    runtime::Services,
};

pub(super) async fn follow(services: &Services) -> Result {
    let is_evidence = |change: &_| match change {
        Change::Answered(name) | Change::Entered(name) | Change::Ended(name, _) => !name.starts_with("Local/"),
        _ => false,
    };
    let (_, mut changes) = services.follow_calls(is_evidence).await;
    while let Some(change) = changes.recv().await {
        match change {
            Change::Entered(_) => services.record(Subject::Server, Aspect::Bridging, "", None),
            Change::Ended(name, channel) => services.note_leg(&name, &channel),
            Change::Answered(name) => {
                let channel = services.calls(|model| model.channel(&name).cloned());
                channel.inspect(|channel| services.note_leg(&name, channel));
            }
            _ => {}
        }
    }
    Ok(())
}

impl Services {
    fn record(&self, subject: Subject, aspect: Aspect, id: &str, symptom: Option<Symptom>) {
        let attempt = Attempt { id, at_ms: now_ms() };
        let state = self.state::<State>();
        state.account.lock().note(subject, aspect, attempt, symptom);
    }

    /// `None` for a phone that is not registered here, and for the federation's helpers.
    fn subject_of(&self, name: &str, channel: &Channel) -> Option<(Subject, Option<DeviceId>)> {
        let subject = match Role::of(name) {
            Role::Trunk(trunk) => Subject::Trunk(trunk.to_owned()),
            Role::Node(node) => Subject::Peer(node),
            Role::Endpoint => match DeviceId::new(&channel.party.as_ref()?.device) {
                Ok(device) => {
                    let bindings = self.port.local().view().bindings_of(&device).ok()?;
                    let own = bindings.into_iter().find(|of| of.value.node == self.port.here())?;
                    let address = address_of(own.value.contact.as_str())?;
                    return Some((Subject::Network(network(address)), Some(device)));
                }
                // Anybody can call through an anonymous endpoint, and other drivers name a guest after its address.
                Err(_) => {
                    let id = endpoint(name).filter(|id| !id.starts_with(PREFIX) && !id.starts_with("anonymous"))?;
                    Subject::Endpoint(name.starts_with("PJSIP/").then(|| id.to_owned())?)
                }
            },
            _ => return None,
        };
        Some((subject, None))
    }

    fn note_leg(&self, name: &str, channel: &Channel) {
        let Some((fate, (subject, phone))) = channel.fate().zip(self.subject_of(name, channel)) else {
            return;
        };
        let (id, at_ms) = (channel.call.as_str(), channel.created_ms);
        let state = self.state::<State>();
        (state.account.lock()).note_leg(&subject, phone, Attempt { id, at_ms }, fate);
    }

    /// Whether RTP arrives on an answered leg.
    pub(crate) fn note_audio(&self, name: &str, has_audio: bool) {
        let channel = self.calls(|model| model.channel(name).cloned());
        if let Some(channel) = channel
            && let Some((subject, _)) = self.subject_of(name, &channel)
        {
            self.record(
                subject,
                Aspect::Audio,
                &channel.call,
                (!has_audio).then_some(Symptom::Other),
            );
        }
    }

    /// What the channel `caller` has met at a trunk. Its handler has the SIP status, which the model lacks.
    pub(crate) fn note_attempt(&self, trunk: &str, caller: &str, symptom: Option<Symptom>) {
        let call = self.calls(|model| model.channel(caller).map(|channel| channel.call.clone()));
        let subject = Subject::Trunk(trunk.to_owned());
        self.record(subject, Aspect::Outgoing, &call.unwrap_or_default(), symptom);
    }

    /// A provider answers 403 for a barred number too, so the same number twice counts once.
    pub(crate) fn note_forbidden_number(&self, trunk: &str, number: &str) {
        let symptom = Some(Symptom::Cause(REJECTED));
        self.record(Subject::Trunk(trunk.to_owned()), Aspect::Outgoing, number, symptom);
    }

    /// The same number twice counts once.
    pub(crate) fn note_unknown_number(&self, trunk: &str, number: &str) {
        self.record(
            Subject::Trunk(trunk.to_owned()),
            Aspect::Numbering,
            number,
            Some(Symptom::Other),
        );
    }

    /// The trunk's settings have changed, so its earlier calls say nothing.
    pub(crate) fn forget_trunk(&self, trunk: &str) {
        let state = self.state::<State>();
        let mut account = state.account.lock();
        for aspect in [
            Aspect::Outgoing,
            Aspect::Incoming,
            Aspect::Audio,
            Aspect::Dialog,
            Aspect::Numbering,
        ] {
            account.forget(Subject::Trunk(trunk.to_owned()), aspect);
        }
    }

    /// The failed calls through a trunk since the last that worked; `None` without recent calls.
    pub(crate) fn calls_through(&self, trunk: &str) -> Option<(u32, Option<Symptom>)> {
        let state = self.state::<State>();
        let account = state.account.lock();
        let entry = account.get(Subject::Trunk(trunk.to_owned()), Aspect::Outgoing, now_ms())?;
        Some((entry.failures, entry.symptom))
    }

    /// A REGISTER, or the result of a qualify.
    pub(crate) fn note_contact(&self, aor: &str, uri: &str, status: ContactStatus) {
        let Some(phone) = DeviceId::new(aor).ok().filter(|_| !is_stand_in(uri)) else {
            return;
        };
        if status == ContactStatus::Unreachable {
            // A refresh repeats the status.
            let known = self
                .state::<State>()
                .account
                .lock()
                .get(Subject::Phone(phone.clone()), Aspect::Outgoing, now_ms())
                .cloned();
            let is_on = matches!(known.and_then(|entry| entry.symptom), Some(Symptom::Unreachable { .. }));
            let symptom = Symptom::Unreachable { is_on };
            return self.record(Subject::Phone(phone), Aspect::Outgoing, "", Some(symptom));
        }
        let (state, phone) = (self.state::<State>(), Subject::Phone(phone));
        let mut account = state.account.lock();
        // Behind NAT, every REGISTER can pass while every INVITE fails.
        let keeps_failing =
            |entry: &Entry| entry.failures >= IN_A_ROW && !matches!(entry.symptom, Some(Symptom::Unreachable { .. }));
        let entry = account.get(phone.clone(), Aspect::Outgoing, now_ms());
        if status == ContactStatus::Removed || !entry.is_some_and(keeps_failing) {
            account.forget(phone, Aspect::Outgoing);
        }
    }

    /// An endpoint of the administrator's has authenticated, which a provider does not.
    pub(crate) fn note_own_phone(&self, endpoint: &str) {
        for subject in [Subject::Endpoint(endpoint.to_owned()), Subject::Server] {
            self.record(subject, Aspect::Registration, "", None);
        }
    }

    /// A phone's request, with the reason and the sender if Asterisk has refused it.
    pub(crate) fn note_authentication(&self, device: DeviceId, refusal: Option<(&'static str, IpAddr)>) {
        let Some((reason, source)) = refusal else {
            (self.state::<State>().account.lock()).note_request(Subject::Phone(device));
            return self.record(Subject::Server, Aspect::Registration, "", None);
        };
        let symptom = Symptom::Refused(reason, source);
        self.record(Subject::Phone(device), Aspect::Registration, "", Some(symptom));
    }
}
