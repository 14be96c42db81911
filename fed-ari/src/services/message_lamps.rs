//! Publishes message counts, and shares those of the local `app_voicemail` with other nodes.
//!
//! A phone's lamp adds up two mailboxes: the user's own in the local `app_voicemail`, and `<user>@fed`. The second one
//! is published here. It counts the federation's voicemail, and what `app_voicemail` keeps at other nodes.

use std::collections::{BTreeSet, HashMap};

use fed_core::{
    event::Change,
    ids::{DeviceId, UserId},
    kinds::RecordChange,
    kv::StoreError,
    presence::{Entry, Subject},
};
use parking_lot::Mutex;

use super::{
    Fault, Services,
    dirty::Dirty,
    link::Written,
    publisher::{Account, Publisher},
};
use crate::{
    ami::{Action, Ami, Packet},
    client::AriClient,
    render::lamps::{LAMP_SUFFIX, Mailboxes},
};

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
        match change {
            Change::UserPut { id } | Change::UserDeleted { id } => self.stale.mark(Stale::User(id.clone())),
            Change::DevicePut { id } => self.stale.mark(Stale::Device(id.clone())),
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
}

/// Publishes every count, then the changes, until the connection ends.
pub(super) async fn run(
    services: &Services,
    ari: &AriClient,
    ami: &Ami,
    account: &Account<'_>,
    mut written: Written,
) -> Result<(), Fault> {
    let queue = &services.presence.message_lamps.stale;
    let mut events = ami.events(&["MessageWaiting"]);
    let mut worker = Worker {
        services,
        publisher: account.publisher().await?,
        lamps: HashMap::new(),
        published: HashMap::new(),
    };
    queue.mark(Stale::All);
    loop {
        let stale = tokio::select! {
            biased;
            Some(event) = events.recv() => {
                worker.observe(&event);
                continue;
            }
            stale = queue.take() => stale,
        };
        // Asterisk has no subscription to update for a new lamp, unless a phone is registered already.
        let (mut rewired, mut subscribed) = (Vec::new(), stale.contains(&Stale::All));
        for user in worker.affected(&stale).await? {
            let existed = worker.lamps.contains_key(&user);
            if worker.read_lamp(ami, &user).await? {
                rewired.push(user.clone());
                subscribed |= existed;
            }
            worker.publish(&user).await?;
        }
        if rewired.is_empty() {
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
            ari.reload_module("res_pjsip_mwi.so").await?;
        }
    }
}

impl Worker<'_> {
    async fn affected(&self, stale: &BTreeSet<Stale>) -> Result<BTreeSet<UserId>, Fault> {
        let snapshot = self.services.port.local();
        let (mut users, mut mailboxes) = (BTreeSet::new(), BTreeSet::new());
        for item in stale {
            match item {
                Stale::User(user) => users.extend([user.clone()]),
                Stale::Device(device) => users.extend(snapshot.view().device(device)?.map(|device| device.value.user)),
                Stale::Mailbox(mailbox) => mailboxes.extend([Some(mailbox)]),
                Stale::All => {
                    users.extend(self.lamps.keys().cloned());
                    let snapshot = snapshot.clone();
                    let all = tokio::task::spawn_blocking(move || snapshot.view().users(None, usize::MAX)).await??;
                    users.extend(all.into_iter().map(|user| user.value.id));
                }
            }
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

    fn lamp_in_map(&self, id: &UserId) -> Result<Option<Lamp>, StoreError> {
        let snapshot = self.services.port.local();
        let view = snapshot.view();
        let Some(user) = view.user(id)? else { return Ok(None) };
        let Some(mailboxes) = Mailboxes::of(&view, &user.value)? else {
            return Ok(None);
        };
        let devices = view.device_ids_of(id)?;
        Ok(Some(Lamp { mailboxes, devices }))
    }

    /// Reads a user's lamp from the map, and returns whether it has changed.
    async fn read_lamp(&mut self, ami: &Ami, user: &UserId) -> Result<bool, Fault> {
        // A batch may hold every user, and the other tasks of the connection must not wait for it.
        tokio::task::consume_budget().await;
        let Some(lamp) = self.lamp_in_map(user)? else {
            return Ok(self.lamps.remove(user).is_some());
        };
        if self.lamps.get(user) == Some(&lamp) {
            return Ok(false);
        }
        if let Some(mailbox) = &lamp.mailboxes.own {
            let reply = ami.send(Action::new("MailboxCount").with("Mailbox", mailbox)).await?;
            let new = count(&reply, "NewMessages").saturating_add(count(&reply, "UrgMessages"));
            self.share(mailbox, (new, count(&reply, "OldMessages")));
        }
        self.lamps.insert(user.clone(), lamp);
        Ok(true)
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

    fn republish(&mut self, user: UserId) {
        self.published.remove(&user);
        self.services.presence.message_lamps.stale.mark(Stale::User(user));
    }

    /// Asks Asterisk, because a binding is missing from the map for a moment after its aor has changed.
    async fn is_registered_here(&self, ari: &AriClient, user: &UserId) -> bool {
        let Some(lamp) = self.lamps.get(user) else { return false };
        for device in &lamp.devices {
            if matches!(ari.contact_uris(device.as_str()).await, Ok(Some(uris)) if !uris.is_empty()) {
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

fn count(packet: &Packet, header: &str) -> u32 {
    packet.get(header).parse().unwrap_or(0)
}
