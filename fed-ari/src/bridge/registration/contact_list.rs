//! Lists all PJSIP contacts with one AMI action. ARI needs a request for each aor, and another for each contact.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, SystemTime},
};

use fed_core::ids::DeviceId;
use tokio::time::timeout;

use crate::{
    ami::{Action, Ami, Packet},
    bridge::blocking,
    client::{AriClient, Contact, Fields, contact_id},
    names::is_stand_in,
    runtime::{Fault, config_file::unless_refused, link},
};

const TIMEOUT: Duration = Duration::from_secs(20);

/// How many of AstDB's newest contacts are looked up to confirm that it is the registrar's store.
const SAMPLES: usize = 3;

/// The headers that are used, and their names in ARI and AstDB.
const FIELDS: [(&str, &str); 5] = [
    ("CallId", "call_id"),
    ("Uri", "uri"),
    ("ExpirationTime", "expiration_time"),
    ("Path", "path"),
    ("UserAgent", "user_agent"),
];

pub(crate) struct Item {
    pub(crate) aor: String,
    pub(crate) id: String,
    /// `None` if the item is incomplete, or a phone's text may have added headers.
    pub(super) contact: Option<Contact>,
}

impl Item {
    fn new(id: &str, fields: [Option<&str>; 5]) -> Option<Self> {
        let aor = id.split_once(";@")?.0;
        let named = FIELDS.iter().zip(fields);
        let named = named.map(|((_, name), value)| Some(((*name).to_owned(), value?.to_owned())));
        let contact = Option::from_iter(named).map(|fields| Contact::from_fields(aor, "", &Fields(fields)));
        Some(Self {
            aor: aor.to_owned(),
            id: id.to_owned(),
            contact: contact.filter(|contact| contact_id(aor, &contact.uri) == id),
        })
    }

    fn of_event(packet: &Packet) -> Option<Self> {
        let fields = FIELDS.map(|(header, _)| (packet.all(header).count() == 1).then(|| packet.get(header)));
        Self::new(packet.get("ObjectName"), fields)
    }

    fn of_row(id: &str, json: &str) -> Option<Self> {
        let row: BTreeMap<&str, String> = serde_json::from_str(json).unwrap_or_default();
        Self::new(id, FIELDS.map(|(_, name)| row.get(name).map(String::as_str)))
    }
}

/// `None` without AMI. Uses a connection of its own, because a listing holds back events.
pub(crate) async fn list_all(client: &AriClient) -> Option<Vec<Item>> {
    let list = async {
        let Some(ami) = link::connect(client).await? else {
            return Ok(None);
        };
        ami.send(Action::new("Events").with("EventMask", "off")).await?;
        if let Some(items) = read_astdb(client, &ami).await? {
            return Ok(Some(items));
        }
        match ami.list(Action::new("PJSIPShowContacts")).await {
            Err(error) if error.to_string().contains("No Contacts") => Ok(Some(Vec::new())),
            listed => Ok(Some(listed?.iter().filter_map(Item::of_event).collect())),
        }
    };
    let listed = timeout(TIMEOUT, list).await.map_err(Fault::from).flatten();
    listed
        .inspect_err(|error| tracing::warn!(%error, "failed to list Asterisk's contacts"))
        .ok()?
}

/// Costs Asterisk a twentieth of `PJSIPShowContacts`, and raises no events. `None` if the contacts may be stored elsewhere.
async fn read_astdb(client: &AriClient, ami: &Ami) -> Result<Option<Vec<Item>>, Fault> {
    let rows = unless_refused(ami.database("registrar/contact").await)?;
    let parse = move || Vec::from_iter(rows.iter().flatten().filter_map(|(id, json)| Item::of_row(id, json)));
    let items = blocking::run(parse).await;
    let mut contacts = Vec::from_iter(items.iter().filter_map(|item| item.contact.as_ref()));
    contacts.sort_unstable_by_key(|contact| contact.expires_unix_s);
    for stored in contacts.into_iter().rev().take(SAMPLES) {
        if let Ok(Some(fields)) = client.contact_fields(&stored.aor, &stored.uri).await
            && Contact::from_fields(&stored.aor, &stored.uri, &fields).expires_unix_s == stored.expires_unix_s
        {
            return Ok(Some(items));
        }
    }
    Ok(None)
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

/// Has an entry for each of `aors`, also without contacts.
pub(super) fn by_device(aors: &BTreeSet<String>, contacts: Vec<Contact>) -> BTreeMap<DeviceId, Vec<Contact>> {
    let mut found = BTreeMap::from_iter(aors.iter().filter_map(|aor| Some((aor.parse().ok()?, Vec::new()))));
    for contact in contacts {
        if let Ok(device) = contact.aor.parse() {
            found.entry(device).or_default().push(contact);
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ami::tests::packets;

    pub(super) fn item(aor: &str, uri: &str, agent: &str, expires: u64) -> String {
        let id = contact_id(aor, uri);
        format!(
            "Event: ContactList\r\nObjectName: {id}\r\nCallId: c\r\nPath: \r\nUserAgent: {agent}\r\nUri: {uri}\r\nExpirationTime: {expires}\r\n\r\n"
        )
    }

    pub(super) fn selected(text: &[u8]) -> (Vec<Contact>, BTreeSet<String>) {
        let items = packets(text).iter().filter_map(Item::of_event).collect();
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
    use super::{Item, contact_id};

    #[test]
    fn a_damaged_row_yields_no_other_uri() {
        let row = r#"{"uri":"sip:ann@h","call_id":"c","path":"","user_agent":"a\r\n\"b","expiration_time":"9"}"#;
        let id = contact_id("ann", "sip:ann@h");
        let read = |json: &str| Item::of_row(&id, json).expect("the id names the aor").contact;
        assert_eq!(read(row).and_then(|contact| contact.expires_unix_s), Some(9));
        crate::fuzzing::fuzz("a contact in AstDB", &[row.into()], &[r#","uri":"sip:x@y""#], |bytes| {
            let contact = read(&String::from_utf8_lossy(bytes));
            contact
                .inspect(|contact| assert_eq!(contact.uri, "sip:ann@h"))
                .is_some()
        });
    }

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
