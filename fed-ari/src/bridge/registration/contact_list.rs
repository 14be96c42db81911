//! Lists all PJSIP contacts with one AMI action. ARI needs a request for each aor, and another for each contact.

use std::{
    collections::BTreeSet,
    time::{Duration, SystemTime},
};

use tokio::time::timeout;

use crate::{
    ami::{Action, Packet},
    client::{AriClient, Contact, Fields, contact_id},
    names::is_stand_in,
    runtime::{Fault, link},
};

const TIMEOUT: Duration = Duration::from_secs(20);

/// The headers that are used, and their names in ARI.
const FIELDS: [(&str, &str); 4] = [
    ("Uri", "uri"),
    ("ExpirationTime", "expiration_time"),
    ("Path", "path"),
    ("UserAgent", "user_agent"),
];

pub(crate) struct Item {
    pub(crate) aor: String,
    pub(crate) id: String,
    /// `None` if the item is incomplete, or a phone's text may have added headers.
    contact: Option<Contact>,
}

impl Item {
    fn of(packet: &Packet) -> Option<Self> {
        let id = packet.get("ObjectName");
        let aor = id.split_once(";@")?.0;
        let fields = FIELDS.map(|(header, name)| (name.to_owned(), packet.get(header).to_owned()));
        let contact = Contact::from_fields(aor, "", &Fields(fields.into()));
        let is_intact =
            FIELDS.iter().all(|(header, _)| packet.all(header).count() == 1) && contact_id(aor, &contact.uri) == id;
        Some(Self {
            aor: aor.to_owned(),
            id: id.to_owned(),
            contact: is_intact.then_some(contact),
        })
    }
}

/// `None` without AMI. Uses a connection of its own, because a listing holds back events.
pub(crate) async fn list_all(client: &AriClient) -> Option<Vec<Item>> {
    let list = async {
        let Some(ami) = link::connect(client).await? else {
            return Ok(None);
        };
        ami.send(Action::new("Events").with("EventMask", "off")).await?;
        match ami.list(Action::new("PJSIPShowContacts")).await {
            Err(error) if error.to_string().contains("No Contacts") => Ok(Some(Vec::new())),
            listed => Ok(Some(listed?.iter().filter_map(Item::of).collect())),
        }
    };
    let listed = timeout(TIMEOUT, list).await.map_err(Fault::from).flatten();
    listed
        .inspect_err(|error| tracing::warn!(%error, "failed to list Asterisk's contacts"))
        .ok()?
}

/// The contacts of `aors`, and those aors that have to be read over ARI instead. That also removes expired contacts.
pub(super) fn select(
    mut items: Vec<Item>,
    aors: &BTreeSet<String>,
    now: SystemTime,
) -> (Vec<Contact>, BTreeSet<String>) {
    let now = now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs();
    items.retain(|item| aors.contains(&item.aor));
    let is_doubtful = |item: &&Item| {
        item.contact
            .as_ref()
            .is_none_or(|contact| contact.expires_unix_s <= Some(now))
    };
    let doubtful = BTreeSet::from_iter(items.iter().filter(is_doubtful).map(|item| item.aor.clone()));
    let contacts = items.into_iter().filter_map(|item| item.contact);
    let contacts = contacts.filter(|contact| !doubtful.contains(&contact.aor) && !is_stand_in(&contact.uri));
    (contacts.collect(), doubtful)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ami::tests::packets;

    pub(super) fn item(aor: &str, uri: &str, agent: &str, expires: u64) -> String {
        let id = contact_id(aor, uri);
        format!(
            "Event: ContactList\r\nObjectName: {id}\r\nPath: \r\nUserAgent: {agent}\r\nUri: {uri}\r\nExpirationTime: {expires}\r\n\r\n"
        )
    }

    pub(super) fn selected(text: &[u8]) -> (Vec<Contact>, BTreeSet<String>) {
        let items = packets(text).iter().filter_map(Item::of).collect();
        let aors = ["ann", "bob", "cat", "dan", "eve"].map(String::from).into();
        select(items, &aors, SystemTime::UNIX_EPOCH + Duration::from_secs(100))
    }

    #[test]
    fn an_aor_with_an_expired_or_doubtful_item_is_left_to_ari() {
        let items = [
            item("ann", "sip:ann@h;a=1&2", "Phone", 101),
            item("bob", "sip:bob@new", "", 101),
            item("bob", "sip:bob@old", "", 100),
            item("cat", "sip:cat@h", "x\r\nExpirationTime: 999", 101),
            item(
                "dan",
                "sip:dan@h",
                "x\r\nUri: sip:other@h\r\nExpirationTime: 999\r\n",
                101,
            ),
            item("not-a-device", "sip:x@h", "", 1),
        ];
        let (contacts, doubtful) = selected(items.concat().as_bytes());
        let found = Vec::from_iter(
            contacts
                .iter()
                .map(|contact| (&*contact.uri, contact.user_agent.as_deref())),
        );
        assert_eq!(found, [("sip:ann@h;a=1%262", Some("Phone"))]);
        assert_eq!(Vec::from_iter(doubtful), ["bob", "cat", "dan"]);
    }
}

#[cfg(test)]
mod fuzz {
    use super::tests::{item, selected};

    #[test]
    fn a_damaged_item_yields_no_other_uri() {
        let corpus = [item("ann", "sip:ann@h", "Phone", 999).into_bytes()];
        crate::fuzzing::fuzz(
            "the contact list",
            &corpus,
            &["\r\n", "Uri: sip:x@y\r\n", ";@"],
            |bytes| {
                let (contacts, _) = selected(bytes);
                assert!(contacts.iter().all(|contact| contact.uri == "sip:ann@h"));
                !contacts.is_empty()
            },
        );
    }
}
