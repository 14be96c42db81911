//! Feeds the model from AMI, and lists its calls in presence.
//!
//! Device state events would not do for presence: they echo what this node publishes, and hide a local call behind a
//! remote one.

use std::time::Duration;

use fed_core::{
    features::home::HomeExtension,
    ids::{DeviceId, UserId},
    kv::StoreError,
    presence::{CallState, Entry, Subject},
};
use futures::future::join_all;
use tokio::time::{sleep, timeout};

use super::{State, exchange, hooks, now_ms};
use crate::{
    ami::{Action, Ami, AmiError, Packet, text::endpoint},
    live::{self, Adopted, Change, EVENTS, Event, Kind, Listed, Note, Party, Role},
    names::VISIT,
    runtime::{Fault, Services, presence},
};

const LOOKUP: Duration = Duration::from_millis(200);
const AUDIT_EVERY: Duration = Duration::from_secs(60);
/// Longer than Asterisk takes to deliver the events that precede a list.
const AUDIT_AGAIN: Duration = Duration::from_secs(3);

/// Lists what exists, then follows events until the connection ends.
pub(in crate::runtime) async fn run(services: &Services, ami: &Ami) -> Result<(), Fault> {
    let mut events = ami.events(EVENTS);
    adopt(services, ami, list(ami).await?).await;
    // Without res_parking the action is refused, and nothing is parked.
    for parked in ami.list(Action::new("ParkedCalls")).await.unwrap_or_default() {
        if let Some((_, Event::Slot(slot, _))) = Event::parse(&parked) {
            show_slot(services, slot, true);
        }
    }
    services.calls.source.send_replace(Some(ami.clone()));
    services.restart.listed.notify_one();
    let read = async {
        while let Some(packet) = events.recv().await {
            match Event::parse(&packet) {
                // Later events wait, because the call may end at once.
                Some((channel, Event::MailboxChanged)) if leaves_message(ami, &packet).await => {
                    services.apply(channel, Event::MessageRecorded);
                }
                Some((channel, event)) => services.apply(channel, event),
                None => {}
            }
        }
    };
    tokio::select! {
        biased;
        () = read => Ok(()),
        result = audit(services, ami) => Ok(result?),
        () = exchange::run(services, ami) => Ok(()),
        result = relabel(services) => result,
        result = hooks::run(services, ami) => result,
    }
}

/// Whether the dialplan step at which a channel has changed a mailbox is not one that plays its messages.
async fn leaves_message(ami: &Ami, event: &Packet) -> bool {
    let steps = Action::new("ShowDialPlan").with("Context", event.get("Context"));
    let steps = timeout(LOOKUP, ami.list(steps.with("Extension", event.get("Exten")))).await;
    let mut steps = steps.into_iter().flatten().flatten();
    let step = steps.find(|step| step.get("Priority") == event.get("Priority"));
    step.is_some_and(|step| {
        let text = [step.get("Application"), step.get("AppData")].concat();
        !text.to_ascii_lowercase().contains("voicemailmain")
    })
}

async fn list(ami: &Ami) -> Result<Vec<Listed>, AmiError> {
    let items = ami.list(Action::new("CoreShowChannels")).await?;
    Ok(items.iter().filter_map(Listed::parse).collect())
}

async fn adopt(services: &Services, ami: &Ami, channels: Vec<Listed>) {
    // A channel that has ended meanwhile cannot be read.
    let describe = async |listed: Listed| {
        let has_media = listed.is_up() && listed.name.starts_with("PJSIP/");
        let is_outside = matches!(Role::of(&listed.name), Role::Trunk(_));
        Some(Adopted {
            is_withheld: is_outside
                && ami
                    .variable(&listed.name, "CALLERID(num-pres)")
                    .await
                    .ok()?
                    .starts_with("prohib"),
            call: ami.variable(&listed.name, "FED_CALL").await.ok()?,
            is_holding: has_media && ami.variable(&listed.name, "CHANNEL(rtp,hold)").await.ok()? == "1",
            listed,
        })
    };
    let found = join_all(channels.into_iter().map(describe)).await.into_iter().flatten();
    services.update_calls(|model| model.adopt(found.collect(), &|name| identify(services, name)));
}

/// Corrects the model where an event was lost, as when AMI has withheld one that contained a forgery.
async fn audit(services: &Services, ami: &Ami) -> Result<(), AmiError> {
    loop {
        for pause in [AUDIT_EVERY, AUDIT_AGAIN] {
            sleep(pause).await;
            let listed = list(ami).await?;
            adopt(services, ami, services.update_calls(|model| model.audit(listed))).await;
            if !services.calls(live::Model::has_suspects) {
                break;
            }
        }
    }
}

/// Makes the next legs of a channel carry the id of its present call.
async fn relabel(services: &Services) -> Result<(), Fault> {
    let relabel = async |ami: Ami, change| match change {
        Change::Relabelled(channel, call) => Ok(ami.set_variable(&channel, "__FED_CALL", &call).await?),
        _ => Ok(()),
    };
    services
        .react_to_calls(|change| matches!(change, Change::Relabelled(..)), relabel)
        .await
}

impl Services {
    #[cfg(test)]
    pub(crate) fn apply_event(&self, packet: &Packet) {
        if let Some((channel, event)) = Event::parse(packet) {
            self.apply(channel, event);
        }
    }

    fn apply(&self, channel: &str, event: Event) {
        self.update_calls(|model| model.apply(channel, event, &|name| identify(self, name)));
    }

    /// Notes that a client of the API has placed a channel's call to a number.
    #[doc(hidden)]
    pub fn note_requested(&self, channel: &str, number: &str) {
        self.note(channel, Note::Step(Kind::Requested, number.to_owned()));
    }

    /// Notes that a client of the API hangs up a channel.
    #[doc(hidden)]
    pub fn note_dropped(&self, channel: &str) {
        self.note(channel, Note::Step(Kind::Dropped, String::new()));
    }

    /// The device on whose endpoint a channel runs, unless the administrator's own endpoint has that name.
    fn device_of(&self, channel: &str) -> Option<DeviceId> {
        let drivers = self.asterisk.as_ref().map(|asterisk| asterisk.drivers());
        let is_foreign = |device: &_| self.ari.as_ref().is_some_and(|ari| ari.is_foreign(device));
        let device = drivers.unwrap_or_default().device_of_channel(channel);
        device.filter(|device| !(channel.starts_with("PJSIP/") && is_foreign(device)))
    }
}

fn identify(services: &Services, channel: &str) -> Option<Party> {
    let snapshot = services.port.local();
    let view = snapshot.view();
    let of_user = |id: &UserId| {
        let user = view.user(id).ok()??.value;
        Some(Party {
            user: id.to_string(),
            number: user.numbers.first().map_or(id.to_string(), ToString::to_string),
            name: user.display_name,
            ..Party::default()
        })
    };
    match Role::of(channel) {
        Role::Helper | Role::Local => None,
        Role::Mobile(user) => Some(Party {
            is_mobile: true,
            ..of_user(&UserId::new(user).ok()?)?
        }),
        // A node beside a SIP proxy knows no channels, so the leg stands for its phone.
        Role::Node(node) => {
            let is_proxy = matches!(view.node(node), Ok(Some(node)) if node.value.asterisk_version.is_none());
            is_proxy.then(Party::default)
        }
        Role::Trunk(trunk) => Some(Party {
            trunk: trunk.to_owned(),
            ..Party::default()
        }),
        Role::Endpoint if endpoint(channel) == Some(VISIT) => None,
        Role::Endpoint => {
            let phone = services.device_of(channel).and_then(|device| {
                let user = of_user(&view.user_at_id(&device).ok()??)?;
                let device = device.to_string();
                Some(Party { device, ..user })
            });
            // An extension of this home has no device if another holds its name.
            let name = endpoint(channel).unwrap_or_default();
            let extension = || of_user(&HomeExtension::user_at(&view, services.port.here(), name).ok()??);
            Some(phone.or_else(extension).unwrap_or_default())
        }
    }
}

/// The device under which a channel counts as a call. That of a mobile is its user's first phone.
fn subject(services: &Services, channel: &str) -> Result<Option<DeviceId>, StoreError> {
    let Role::Mobile(user) = Role::of(channel) else {
        return Ok(services.device_of(channel));
    };
    let phones = UserId::new(user).map(|user| services.port.local().view().phones_of(&user));
    Ok(phones.ok().transpose()?.into_iter().flatten().next())
}

pub(super) fn show_in_presence(services: &Services, state: &mut State, change: &Change) {
    let name = match change {
        Change::State(name) | Change::Ended(name, _) => name,
        Change::Slot(slot, is_taken) => return show_slot(services, *slot, *is_taken),
        _ => return,
    };
    let call = state.model.channel(name).and_then(|channel| match channel.state {
        live::State::Up if channel.is_holding => Some(CallState::Held),
        live::State::Up => Some(CallState::Up),
        // A mobile counts once it has accepted the call.
        _ if name.starts_with("Local/") => None,
        live::State::Calling => Some(CallState::Calling),
        live::State::Ringing => Some(CallState::Ringing),
        // Such a leg may only be asking the redirect server.
        live::State::Down => None,
    });
    let listed = state.listed.remove(name);
    let Some(device) = listed.or_else(|| call.and_then(|_| subject(services, name).ok()?)) else {
        return;
    };
    if call.is_some() {
        presence::follow_limit(services, &device);
        state.listed.insert(name.clone(), device.clone());
    }
    let entry = call.map(|call| Entry::Call(call, now_ms()));
    services.presence.set((Subject::Device(device), name.clone()), entry);
}

fn show_slot(services: &Services, slot: u32, is_taken: bool) {
    let key = (Subject::Slot(slot), String::new());
    services.presence.set(key, is_taken.then_some(Entry::Parked));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::call::testing::Office;

    #[tokio::test]
    async fn only_phones_that_ring_or_talk_and_mobiles_that_have_accepted_are_calls() {
        let (office, ann) = (Office::new(), UserId::new("ann").expect("an id"));
        let mobile = "Local/ann~0@fed-mobile-01;1";
        for (event, channel, state, expected) in [
            ("Newchannel", "PJSIP/ann-01", "Down", None),
            ("Newstate", "PJSIP/ann-01", "Ringing", Some(CallState::Ringing)),
            ("Newstate", "PJSIP/ann-01", "Up", Some(CallState::Up)),
            ("Hold", "PJSIP/ann-01", "Up", Some(CallState::Held)),
            ("Unhold", "PJSIP/ann-01", "Up", Some(CallState::Up)),
            ("Hangup", "PJSIP/ann-01", "Up", None),
            ("Newchannel", "PJSIP/ann-02", "Ring", Some(CallState::Calling)),
            ("Hangup", "PJSIP/ann-02", "Ring", None),
            ("Newchannel", "PJSIP/fed-node-2-03", "Up", None),
            ("Newchannel", "Local/ann@fed-users-01;1", "Up", None),
            ("Newchannel", mobile, "Ringing", None),
            ("Newstate", mobile, "Up", Some(CallState::Up)),
            ("Hangup", mobile, "Up", None),
        ] {
            office.event(event, channel, state, "");
            let states = Vec::from_iter(office.services.calls_of_user(&ann).iter().map(|call| call.state));
            assert_eq!(states, Vec::from_iter(expected), "{event} {channel} {state}");
        }
    }
}
