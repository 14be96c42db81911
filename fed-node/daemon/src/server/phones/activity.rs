//! The last fetch and the last refusal of each phone at this node, in memory.

use std::collections::HashMap;
use std::net::IpAddr;
use std::time::UNIX_EPOCH;

use fed_ari::services::{PeerRequest, Senders};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

/// Takes a MAC address.
pub(crate) const ACTIVITY: PeerRequest<String, Activity> = PeerRequest::new("phone-activity", Senders::Members);

/// Only phones with a record are noted. Beyond this many, the log starts again, which drops the removed ones.
const MOST_PHONES: usize = 200_000;

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Activity {
    pub(crate) fetch: Option<Contact>,
    pub(crate) refusal: Option<Contact>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Contact {
    pub(crate) unix_ms: u64,
    pub(crate) source: IpAddr,
    /// The file, or the reason for the refusal.
    pub(crate) detail: String,
}

#[derive(Default)]
pub(super) struct ActivityLog(Mutex<HashMap<String, Activity>>);

impl ActivityLog {
    pub(super) fn of(&self, mac: &str) -> Activity {
        self.0.lock().get(mac).cloned().unwrap_or_default()
    }

    pub(super) fn refused(&self, mac: &str, source: IpAddr, why: String) {
        self.update(mac, |activity| activity.refusal = contact(source, why));
    }

    /// Phones also ask for optional files, so a missing one counts only if the phone has fetched nothing.
    pub(super) fn answered(&self, mac: &str, source: IpAddr, file: String, is_found: bool) {
        self.update(mac, |activity| match (is_found, &activity.fetch) {
            (true, _) => activity.fetch = contact(source, file),
            (false, None) => {
                activity.refusal = contact(source, format!("its vendor has no file {file}; check --vendor"))
            }
            (false, Some(_)) => {}
        });
    }

    fn update(&self, mac: &str, change: impl FnOnce(&mut Activity)) {
        let mut phones = self.0.lock();
        if phones.len() >= MOST_PHONES {
            phones.clear();
        }
        change(phones.entry(mac.to_owned()).or_default());
    }
}

fn contact(source: IpAddr, detail: String) -> Option<Contact> {
    let unix_ms = UNIX_EPOCH.elapsed().ok()?.as_millis() as u64;
    Some(Contact {
        unix_ms,
        source,
        detail,
    })
}
