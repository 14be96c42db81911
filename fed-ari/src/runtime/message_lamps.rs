//! Publishes message counts, and shares those of the local `app_voicemail` with other nodes.
//!
//! A phone's lamp adds up two mailboxes: the user's own in the local `app_voicemail`, and `<user>@fed`. The second one
//! is published here. It counts the federation's voicemail, and what `app_voicemail` keeps at other nodes.
//!
//! With realtime provisioning, only the users of the devices that Asterisk has loaded have a lamp here.

use std::{
    collections::{BTreeSet, HashMap, HashSet},
    time::Duration,
};

use fed_core::{
    event::Change,
    features::desk::DeskLogin,
    ids::{DeviceId, UserId},
    kinds::RecordChange,
    kv::StoreError,
    presence::{Entry, Subject},
};
use futures::{FutureExt, StreamExt, stream::FuturesUnordered};
use parking_lot::Mutex;
use tokio::{sync::mpsc, time::sleep};

use super::{
    Fault, Services,
    config_file::unless_refused,
    dirty::Dirty,
    link::Written,
    publisher::{Account, Publisher},
    reload::reload_module,
};
use crate::{
    ami::{Action, Ami, AmiError, Packet},
    client::AriClient,
    render::{
        Meaning,
        lamps::{LAMP_SUFFIX, Mailboxes},
        same_meaning,
    },
};

/// From an authenticated SUBSCRIBE to its subscription.
const SUBSCRIBED: Duration = Duration::from_millis(300);

/// New and old messages.
type Counts = (u32, u32);

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Stale {
    User(UserId),
    Device(DeviceId),
    Mailbox(String),
    All,
}

/// The counts of the federation's voicemail, and what has to be recomputed.
#[derive(Default)]
pub(super) struct MessageLamps {
    counts: Mutex<HashMap<UserId, Counts>>,
    stale: Dirty<Stale>,
    /// Devices that may still show the lamp of a previous user. Asterisk sends nothing to a phone whose user has no
    /// mailbox, so a device stays here until it is cleared or has another lamp, also across connections.
    uncleared: Mutex<BTreeSet<DeviceId>>,
}

impl MessageLamps {
    pub(super) fn set(&self, user: &UserId, counts: Counts) {
        if self.counts.lock().insert(user.clone(), counts) != Some(counts) {
            self.stale.mark(Stale::User(user.clone()));
        }
    }

    pub(super) fn mailbox_changed(&self, mailbox: String) {
        self.stale.mark(Stale::Mailbox(mailbox));
    }

    pub(super) fn refresh_all(&self) {
        self.stale.mark(Stale::All);
    }

    pub(super) fn map_changed(&self, change: &Change) {
        if let Some(device) = DeskLogin::reassigned_by(change) {
            self.stale.mark(Stale::Device(device));
        }
        match change {
            Change::Bound { binding } if self.uncleared.lock().contains(&binding.device) => {
                self.stale.mark(Stale::Device(binding.device.clone()));
            }
            Change::UserPut { id } | Change::UserDeleted { id } => self.stale.mark(Stale::User(id.clone())),
            _ => {
                if let Some(RecordChange { record, .. }) = RecordChange::of(change)
                    && record.kind == "voicemail"
                    && let Ok(user) = UserId::new(record.id)
                {
                    self.stale.mark(Stale::User(user));
                }
            }
        }
    }

    /// The uncleared devices to try in a batch: those that have just lost a lamp, and those that it names.
    fn due_for_clearing(&self, stale: &BTreeSet<Stale>, showed: &BTreeSet<DeviceId>) -> Vec<DeviceId> {
        let is_due = |device: &&DeviceId| {
            showed.contains(*device) || stale.contains(&Stale::All) || stale.contains(&Stale::Device((*device).clone()))
        };
        self.uncleared.lock().iter().filter(is_due).cloned().collect()
    }
}

/// A user's mailboxes, and the devices that show them.
#[derive(PartialEq, Eq)]
struct Lamp {
    mailboxes: Mailboxes,
    devices: Vec<DeviceId>,
}

struct Worker<'a> {
    services: &'a Services,
    publisher: Publisher,
    lamps: HashMap<UserId, Lamp>,
    published: HashMap<UserId, Counts>,
    /// The endpoints that Asterisk has loaded; `None` if it is given all of them.
    loaded: Option<HashSet<String>>,
}

/// The next worker does not know these lamps, so it could not tell which devices have lost theirs in between.
impl Drop for Worker<'_> {
    fn drop(&mut self) {
        let devices = self.lamps.drain().flat_map(|(_, lamp)| lamp.devices);
        self.services.presence.message_lamps.uncleared.lock().extend(devices);
    }
}

/// Publishes every count, then the changes, until the connection ends.
pub(super) async fn run(
    services: &Services,
    ari: &AriClient,
    ami: &Ami,
    account: &Account<'_>,
    mut written: Written,
) -> Result<(), Fault> {
    let shared = &services.presence.message_lamps;
    let queue = &shared.stale;
    let mut events = ami.events(&["MessageWaiting"]);
    let (mut logins, mut subscribing) = (logins_if_polling(ami).await?, FuturesUnordered::new());

    let (sender, mut loads) = mpsc::unbounded_channel();
    let mut worker = Worker {
        services,
        publisher: account.publisher().await?,
        lamps: HashMap::new(),
        published: HashMap::new(),
        loaded: ari.loaded_endpoints(sender).await?,
    };
    queue.mark(Stale::All);
    loop {
        let stale = tokio::select! {
            biased;
            Some(event) = events.recv() => {
                worker.observe(&event);
                continue;
            }
            Some(login) = logins.recv() => {
                subscribing.extend(worker.lit_by(login.get("AccountID"))?.map(|user| sleep(SUBSCRIBED).map(|()| user)));
                continue;
            }
            Some(user) = subscribing.next() => {
                worker.republish(user);
                continue;
            }
            stale = queue.take() => stale,

            Some(endpoint) = loads.recv() => {
                worker.endpoint_loaded(ami, endpoint).await?;
                continue;
            }
        };
        // Asterisk has no subscription to update for a new lamp, unless a phone is registered already.
        let (mut rewired, mut subscribed) = (Vec::new(), stale.contains(&Stale::All));
        let (mut elsewhere, mut showed) = (Vec::new(), BTreeSet::new());
        for user in worker.affected(&stale).await? {
            // A batch may hold every user, and the other tasks of the connection must not wait for it.
            tokio::task::consume_budget().await;
            if !worker.serves(&user)? {
                elsewhere.extend(worker.explicit_mailbox(&user)?);
                continue;
            }
            let existed = worker.lamps.contains_key(&user);
            let before = worker.lamps.get(&user).map(|lamp| lamp.devices.clone());
            if worker.read_lamp(ami, &user).await? {
                shared.uncleared.lock().extend(before.iter().flatten().cloned());
                showed.extend(before.into_iter().flatten());
                rewired.push(user.clone());
                subscribed |= existed;
            }
            worker.publish(&user).await?;
        }
        for mailbox in elsewhere {
            worker.count_and_share(ami, &mailbox).await?;
        }
        let due = shared.due_for_clearing(&stale, &showed);
        if rewired.is_empty() && due.is_empty() {
            continue;
        }
        let revision = services.port.applied();
        written.wait_for(|written| *written >= Some(revision)).await?;
        for user in rewired {
            if worker.is_registered_here(ari, &user).await {
                worker.republish(user);
                subscribed = true;
            }
        }
        // Only a reload makes Asterisk notice an endpoint's changed `mailboxes`. It notifies nobody; republishing does.
        if subscribed {
            let _complete = ari.lock_listing().await;
            reload_module(ari, "res_pjsip_mwi.so").await?;
        }
        for device in due {
            tokio::task::consume_budget().await;
            if worker.try_clear(ari, ami, &device).await? {
                shared.uncleared.lock().remove(&device);
            }
        }
    }
}

/// With `pollmailboxes`, Asterisk silently forgets a published count when its last subscription ends or is replaced. A
/// phone authenticates before it gets another one. Without that option, the result has no events.
async fn logins_if_polling(ami: &Ami) -> Result<mpsc::UnboundedReceiver<Packet>, AmiError> {
    let read = Action::new("GetConfig").with("Filename", "voicemail.conf");
    let general = unless_refused(ami.send(read.with("Category", "general")).await)?.unwrap_or_default();
    let mut values = general
        .headers()
        .filter_map(|(_, line)| line.strip_prefix("pollmailboxes="));
    if !values.any(|value| same_meaning(Meaning::Flag, "yes", value)) {
        return Ok(ami.events(&[]));
    }
    Ok(ami.events(&["SuccessfulAuth"]))
}

impl Worker<'_> {
    /// The user of a device, if a count other than zero is published for it.
    fn lit_by(&self, device: &str) -> Result<Option<UserId>, StoreError> {
        let Ok(device) = DeviceId::new(device) else {
            return Ok(None);
        };
        let user = self.services.port.local().view().user_at_id(&device)?;
        Ok(user.filter(|user| self.published.get(user).is_some_and(|counts| *counts != (0, 0))))
    }

    async fn affected(&self, stale: &BTreeSet<Stale>) -> Result<BTreeSet<UserId>, Fault> {
        let snapshot = self.services.port.local();
        let (mut users, mut mailboxes) = (BTreeSet::new(), BTreeSet::new());
        for item in stale {
            match item {
                Stale::User(user) => users.extend([user.clone()]),
                Stale::Device(device) => users.extend(snapshot.view().user_at_id(device)?),
                Stale::Mailbox(mailbox) => mailboxes.extend([Some(mailbox)]),
                Stale::All => {
                    users.extend(self.lamps.keys().cloned());
                    let snapshot = snapshot.clone();
                    let all = tokio::task::spawn_blocking(move || snapshot.view().users(None, usize::MAX)).await??;
                    users.extend(all.into_iter().map(|user| user.value.id));
                }
            }
        }
        if stale.iter().any(|item| matches!(item, Stale::Device(_))) {
            // Those who had the device until now.
            let is_stale = |device: &DeviceId| stale.contains(&Stale::Device(device.clone()));
            let former = self.lamps.iter().filter(|(_, lamp)| lamp.devices.iter().any(is_stale));
            users.extend(former.map(|(user, _)| user.clone()));
        }
        if !mailboxes.is_empty() {
            let showing = self
                .lamps
                .iter()
                .filter(|(_, lamp)| mailboxes.contains(&lamp.mailboxes.own.as_ref()));
            users.extend(showing.map(|(user, _)| user.clone()));
        }
        Ok(users)
    }

    /// Whether a phone of the user may have a lamp at this Asterisk.
    fn serves(&self, user: &UserId) -> Result<bool, StoreError> {
        let Some(loaded) = self.loaded.as_ref().filter(|_| !self.lamps.contains_key(user)) else {
            return Ok(true);
        };
        let devices = self.services.port.local().view().phones_of(user)?;
        Ok(devices.iter().any(|device| loaded.contains(device.as_str())))
    }

    /// The user's mailbox if it names a context, and so is one of `app_voicemail`.
    fn explicit_mailbox(&self, user: &UserId) -> Result<Option<String>, StoreError> {
        let user = self.services.port.local().view().user(user)?;
        let mailbox = user.and_then(|user| user.value.mailbox);
        Ok(mailbox.filter(|name| name.contains('@') && !name.ends_with(LAMP_SUFFIX)))
    }

    /// Asterisk has just read the endpoint's `mailboxes`, so this needs no reload.
    async fn endpoint_loaded(&mut self, ami: &Ami, endpoint: String) -> Result<(), Fault> {
        let is_new = self
            .loaded
            .as_mut()
            .is_some_and(|loaded| loaded.insert(endpoint.clone()));
        let (true, Ok(id)) = (is_new, DeviceId::new(endpoint)) else {
            return Ok(());
        };
        let user = self.services.port.local().view().user_at_id(&id)?;
        if let Some(user) = user
            && !self.lamps.contains_key(&user)
        {
            self.read_lamp(ami, &user).await?;
            self.publish(&user).await?;
        }
        Ok(())
    }

    fn lamp_in_map(&self, id: &UserId) -> Result<Option<Lamp>, StoreError> {
        let snapshot = self.services.port.local();
        let view = snapshot.view();
        let Some(user) = view.user(id)? else { return Ok(None) };
        let Some(mailboxes) = Mailboxes::of(&view, &user.value)? else {
            return Ok(None);
        };
        let devices = view.phones_of(id)?;
        Ok(Some(Lamp { mailboxes, devices }))
    }

    /// Reads a user's lamp from the map, and returns whether it has changed.
    async fn read_lamp(&mut self, ami: &Ami, user: &UserId) -> Result<bool, Fault> {
        let Some(lamp) = self.lamp_in_map(user)? else {
            return Ok(self.lamps.remove(user).is_some());
        };
        if self.lamps.get(user) == Some(&lamp) {
            return Ok(false);
        }
        if let Some(mailbox) = &lamp.mailboxes.own {
            self.count_and_share(ami, mailbox).await?;
        }
        self.lamps.insert(user.clone(), lamp);
        Ok(true)
    }

    async fn count_and_share(&self, ami: &Ami, mailbox: &str) -> Result<(), Fault> {
        let reply = ami.send(Action::new("MailboxCount").with("Mailbox", mailbox)).await?;
        let new = count(&reply, "NewMessages").saturating_add(count(&reply, "UrgMessages"));
        self.share(mailbox, (new, count(&reply, "OldMessages")));
        Ok(())
    }

    async fn publish(&mut self, user: &UserId) -> Result<(), Fault> {
        let presence = &self.services.presence;
        let stored = presence
            .message_lamps
            .counts
            .lock()
            .get(user)
            .copied()
            .unwrap_or_default();
        let counts = match self.lamps.get(user).map(|lamp| &lamp.mailboxes.own) {
            Some(Some(own)) => presence.table.lock().add_remote_messages(own, stored),
            Some(None) => stored,
            None if self.published.contains_key(user) => (0, 0),
            None => return Ok(()),
        };
        if self.published.insert(user.clone(), counts) != Some(counts) {
            self.publisher
                .mailbox_state(&format!("{user}{LAMP_SUFFIX}"), counts)
                .await?;
        }
        Ok(())
    }

    /// Turns off the lamp of a device that no longer has one. Returns `false` if that must be tried again.
    async fn try_clear(&self, ari: &AriClient, ami: &Ami, device: &DeviceId) -> Result<bool, Fault> {
        let Some(user) = self.services.port.local().view().user_at_id(device)? else {
            return Ok(true);
        };
        if self
            .lamp_in_map(&user)?
            .is_some_and(|lamp| lamp.devices.contains(device))
        {
            return Ok(true);
        }
        // Asking would make a realtime Asterisk load the device.
        let is_loaded = self
            .loaded
            .as_ref()
            .is_none_or(|loaded| loaded.contains(device.as_str()));
        if !is_loaded || !may_have_contact(ari, device).await {
            return Ok(false);
        }
        let notify = Action::new("PJSIPNotify")
            .with("Endpoint", device)
            .with("Variable", "Event=message-summary")
            .with("Variable", "Content-Type=application/simple-message-summary")
            .with("Variable", "Content=Messages-Waiting: no")
            .with("Variable", "Content=");
        match ami.send(notify).await {
            // The other lamps must work without that module.
            Err(error @ AmiError::Refused { .. }) => {
                tracing::warn!(%device, %error, "failed to clear a message lamp; is res_pjsip_notify.so loaded?");
                Ok(false)
            }
            sent => Ok(sent.map(|_| true)?),
        }
    }

    fn republish(&mut self, user: UserId) {
        self.published.remove(&user);
        self.services.presence.message_lamps.stale.mark(Stale::User(user));
    }

    async fn is_registered_here(&self, ari: &AriClient, user: &UserId) -> bool {
        let Some(lamp) = self.lamps.get(user) else { return false };
        for device in &lamp.devices {
            if may_have_contact(ari, device).await {
                return true;
            }
        }
        false
    }

    fn observe(&mut self, event: &Packet) {
        let (mailbox, counts) = (event.get("Mailbox"), (count(event, "New"), count(event, "Old")));
        match mailbox.strip_suffix(LAMP_SUFFIX).map(UserId::new) {
            None => self.share(mailbox, counts),
            // With `pollmailboxes`, app_voicemail resets the mailboxes that it does not know.
            Some(Ok(user)) if self.published.get(&user) != Some(&counts) => self.republish(user),
            Some(_) => {}
        }
    }

    fn share(&self, mailbox: &str, (new, old): Counts) {
        let entry = ((new, old) != (0, 0)).then_some(Entry::Messages(new, old));
        self.services
            .presence
            .set((Subject::Mailbox(mailbox.to_owned()), String::new()), entry);
    }
}

/// Asks Asterisk: a change of `mailboxes` removes and restores the aor's contacts, and the map follows with a delay, so
/// the binding can be missing just when the lamp changes. An error counts as a contact, since a spare NOTIFY is harmless.
async fn may_have_contact(ari: &AriClient, device: &DeviceId) -> bool {
    match ari.contact_uris(device.as_str()).await {
        Ok(uris) => uris.is_some_and(|uris| !uris.is_empty()),
        Err(_) => true,
    }
}

fn count(packet: &Packet, header: &str) -> u32 {
    packet.get(header).parse().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use fed_core::{
        ids::{ContactUri, NodeId, SessionId},
        records::Binding,
    };

    use super::*;

    fn bound(device: &str) -> Change {
        let binding = Binding {
            device: DeviceId::new(device).expect("an id"),
            contact: ContactUri::new("sip:phone@192.0.2.1").expect("an id"),
            node: NodeId(1),
            session: SessionId(1),
            user_agent: None,
            path: None,
        };
        Change::Bound { binding }
    }

    #[test]
    fn an_uncleared_lamp_is_due_again_when_its_phone_registers_and_after_a_restart() {
        let (lamps, desk) = (MessageLamps::default(), DeviceId::new("desk").expect("an id"));
        let due = || lamps.due_for_clearing(&lamps.stale.take_now(), &BTreeSet::new());
        lamps.uncleared.lock().insert(desk.clone());

        lamps.map_changed(&bound("other"));
        assert!(lamps.stale.take_now().is_empty() && due().is_empty());
        lamps.map_changed(&bound("desk"));
        assert_eq!(due(), std::slice::from_ref(&desk));
        lamps.refresh_all();
        assert_eq!(due(), [desk]);
    }
}
