//! One aor of a model Asterisk: what it stores, and which events it raises.

use std::{
    collections::VecDeque,
    time::{Duration, SystemTime},
};

use fed_core::ids::ContactUri;

use crate::{
    bridge::registration::state::Now,
    client::{Contact, ContactStatus, Fields, has_run_out},
};

pub(super) struct Registrar {
    contacts: Vec<(ContactUri, Fields, ContactStatus)>,
    pub(super) events: VecDeque<(ContactUri, ContactStatus, Now)>,
    /// What phones ask for, in seconds.
    pub(super) interval: u64,
    pub(super) reports_refreshes: bool,
    /// Like `chan_sip` and IAX2, it shows no expiry and takes no write.
    pub(super) is_classic: bool,
    /// How often each event is delivered; 0 for a realtime aor that is not tracked.
    pub(super) deliveries: usize,
}

impl Registrar {
    pub(super) fn new() -> Self {
        Self {
            contacts: Vec::new(),
            events: VecDeque::new(),
            interval: 3_600,
            reports_refreshes: true,
            is_classic: false,
            deliveries: 1,
        }
    }

    pub(super) fn report(&mut self, uri: &ContactUri, status: ContactStatus, now: Now) {
        self.events.extend(vec![(uri.clone(), status, now); self.deliveries]);
    }

    pub(super) fn read(&self, uri: &ContactUri) -> Option<Fields> {
        Some(self.contacts.iter().find(|contact| contact.0 == *uri)?.1.clone())
    }

    pub(super) fn uris(&self) -> Vec<ContactUri> {
        self.contacts.iter().map(|contact| contact.0.clone()).collect()
    }

    pub(super) fn list(&mut self, now: Now) -> Vec<Contact> {
        self.purge(now);
        let contacts = self.contacts.iter();
        let contacts = contacts.map(|(uri, fields, _)| Contact::from_fields("alice", uri.as_str(), fields));
        contacts.collect()
    }

    pub(super) fn register(&mut self, uri: &ContactUri, now: Now) {
        let expiry = now.wall + Duration::from_secs(self.interval);
        let expiry = expiry.duration_since(SystemTime::UNIX_EPOCH).expect("after 1970");
        self.purge(now);
        let stored = if self.is_classic {
            Fields(Vec::new())
        } else {
            fields(expiry.as_secs())
        };
        self.write(uri, stored, now);
    }

    pub(super) fn expire(&mut self, uri: &ContactUri, now: Now) -> bool {
        !self.is_classic && self.read(uri).inspect(|_| self.write(uri, fields(1), now)).is_some()
    }

    pub(super) fn write(&mut self, uri: &ContactUri, fields: Fields, now: Now) {
        match self.contacts.iter_mut().find(|contact| contact.0 == *uri) {
            Some((_, stored, status)) => {
                let status = *status;
                *stored = fields;
                if self.reports_refreshes {
                    self.report(uri, status, now);
                }
            }
            None => {
                self.contacts.push((uri.clone(), fields, ContactStatus::NonQualified));
                self.report(uri, ContactStatus::NonQualified, now);
            }
        }
    }

    pub(super) fn remove(&mut self, now: Now, which: impl Fn(&ContactUri, &Fields) -> bool) {
        let removed = Vec::from_iter(self.contacts.extract_if(.., |(uri, fields, _)| which(uri, fields)));
        for (uri, ..) in removed {
            self.report(&uri, ContactStatus::Removed, now);
        }
    }

    pub(super) fn purge(&mut self, now: Now) {
        self.remove(now, |_, fields| has_run_out(fields));
    }

    /// Probes all contacts with this result. Only a change is reported.
    pub(super) fn qualify(&mut self, result: ContactStatus, now: Now) {
        for index in 0..self.contacts.len() {
            if std::mem::replace(&mut self.contacts[index].2, result) != result {
                self.report(&self.contacts[index].0.clone(), result, now);
            }
        }
    }

    /// The contacts survive, and their status does not.
    pub(super) fn restart(&mut self) {
        self.contacts
            .iter_mut()
            .for_each(|contact| contact.2 = ContactStatus::NonQualified);
    }
}

fn fields(expiry: u64) -> Fields {
    Fields(vec![
        ("expiration_time".into(), expiry.to_string()),
        ("user_agent".into(), "phone".into()),
    ])
}
