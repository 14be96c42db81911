//! A contact on a floating address belongs to the holder of that address.
//!
//! The holder places the contact of another node's binding in its own Asterisk, which needs no session, and then takes
//! the binding. A placed contact is no REGISTER: it is marked as inherited, and loses to every real one.

use std::{cmp::Ordering, time::SystemTime};

use fed_core::{
    ids::ContactUri,
    records::{Binding, Record},
};

use super::{
    bindings::DeviceBindings,
    device::{Claim, ContactState, DeviceState, Stage, State, Step},
    order::{Answer, Evidence},
    plan::Progress,
};
use crate::{
    client::{Contact, ContactStatus::Removed, Fields},
    runtime::floating::{Hold, Inheritance},
};

/// The default of an aor's `maximum_expiration`.
const LONGEST_S: u64 = 7_200;

/// What the registrar copies from the aor. Older versions lack the last two.
const OF_AOR: [&str; 4] = [
    "qualify_frequency",
    "authenticate_qualify",
    "qualify_timeout",
    "qualify_2xx_only",
];

/// The mark is in the contact's Call-ID, which a refresh keeps, and names the expiry, which a refresh changes.
const MARK: &str = "fed-inherited-";

/// `None` once the phone has refreshed the contact.
pub(super) fn inheritance(contact: &Contact) -> Option<Inheritance> {
    let (origin, expiry) = contact.call_id.as_deref()?.strip_prefix(MARK)?.split_once('-')?;
    let (origin, expiry) = (fed_core::ids::Revision(origin.parse().ok()?), expiry.parse().ok()?);
    (contact.expires_unix_s == Some(expiry)).then_some(Inheritance { origin, expiry })
}

/// Without a session nothing is read, so the events count too.
fn is_present(contact: &ContactState) -> bool {
    match (contact.hint, contact.last_event) {
        (Some(_), _) => true,
        (_, Some((Removed, ..))) if contact.needs_read => false,
        _ => matches!(contact.state, State::Unbound(_) | State::Bound(_)),
    }
}

impl DeviceState {
    /// The next binding whose contact this node has to place.
    pub(crate) fn unplaced<'m>(&self, map: &'m DeviceBindings) -> Option<&'m Record<Binding>> {
        map.heritable().find(|source| {
            let uri = &source.value.contact;
            let here = self.contacts.iter().filter(|other| {
                other.uri != *uri
                    && is_present(other)
                    && !matches!(other.state, State::Unbound(Claim::Superseded(_) | Claim::Missing))
                    && !matches!(map.hold(&other.uri), Hold::Away)
            });
            let elsewhere = map
                .rivals()
                .filter(|b| !matches!(map.hold(&b.value.contact), Hold::Held(_)));
            self.find(uri).is_none_or(|own| own.taken != Some(source.created))
                && Some(here.count() + elsewhere.count()) < map.max_contacts
        })
    }

    /// What the next holder must know about this node's inherited contacts.
    pub(crate) fn inherited(&self) -> Vec<(ContactUri, Inheritance)> {
        let unrefreshed = self.contacts.iter().filter(|c| is_present(c) && c.hint.is_none());
        Vec::from_iter(unrefreshed.filter_map(|contact| Some((contact.uri.clone(), contact.stored?.inherited?))))
    }
}

/// Chooses the next request of a takeover. It follows a listing directly, because a write is not conditional.
pub(super) fn next(step: &mut Step<'_>, progress: &mut Option<(ContactUri, Progress)>) -> Option<(ContactUri, Stage)> {
    let map = step.map;
    while !step.device.takeover_failed
        && let Some(source) = step.device.unplaced(map)
    {
        let uri = source.value.contact.clone();
        let (Some((_, Progress::Surveyed(aor))), Hold::Held(tenure)) = (&*progress, map.hold(&uri)) else {
            return Some((uri, Stage::Survey));
        };
        let earlier = tenure.inherited.get(&map.id).into_iter().flatten();
        let earlier = earlier.filter(|(other, _)| *other == uri).map(|(_, of)| *of).next();
        let now_s = step.now.wall.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        let longest = aor.get("maximum_expiration").and_then(|s| s.parse().ok());
        let latest = now_s.as_secs().saturating_add(longest.unwrap_or(LONGEST_S));
        let wanted = Inheritance {
            origin: earlier.map_or(source.created, |earlier| earlier.origin),
            expiry: earlier.map_or(latest, |earlier| earlier.expiry.min(latest)),
        };
        let contact = step.contact(&uri);
        // One that is left from an earlier tenure would expire before the phone's next REGISTER.
        let registered = contact.stored.and_then(|stored| stored.registered);
        let is_current = registered.or(contact.hint.map(|hint| hint.arrival.at)) >= Some(tenure.began)
            || contact
                .stored
                .and_then(|stored| stored.inherited)
                .is_some_and(|own| own.origin >= source.created);
        if !(is_current && is_present(contact)) {
            contact.is_restored = !is_present(contact);
            return Some((uri, Stage::Place(source.created, fields(&source.value, aor, wanted))));
        }
        contact.taken = Some(source.created);
    }
    None
}

fn fields(binding: &Binding, aor: &Fields, Inheritance { origin, expiry }: Inheritance) -> Fields {
    let own = [
        ("uri", Some(binding.contact.as_str().replace("%26", "&"))),
        ("endpoint", Some(binding.device.to_string())),
        ("expiration_time", Some(expiry.to_string())),
        ("call_id", Some(format!("{MARK}{origin}-{expiry}"))),
        ("user_agent", binding.user_agent.clone()),
        ("path", binding.path.clone()),
    ];
    let copied = OF_AOR.map(|name| (name, aor.get(name).map(str::to_owned)));
    let all = own.into_iter().chain(copied);
    Fields(
        all.filter_map(|(name, value)| Some((name.to_owned(), value?)))
            .collect(),
    )
}

/// Another node's binding of a contact that has ended here. Only its own node may unbind it, so it is taken first.
pub(super) fn ended<'m>(step: &Step<'m>, has_room: impl Fn(&ContactUri) -> bool) -> Option<&'m ContactUri> {
    let has_ended = |source: &&Record<Binding>| {
        let own = step.device.find(&source.value.contact);
        own.is_some_and(|own| own.taken == Some(source.created) && own.state == State::Absent && !own.needs_read)
            && step.map.may_take(source)
            && has_room(&source.value.contact)
    };
    Some(&step.map.heritable().find(has_ended)?.value.contact)
}

/// Whether a contact on an address that is elsewhere can go. One that was never bound is bound for the holder first.
pub(super) fn is_obsolete(map: &DeviceBindings, contact: &ContactState) -> bool {
    let is_news = !contact.was_bound && contact.stored.is_some_and(|stored| stored.registered.is_some());
    matches!(map.hold(&contact.uri), Hold::Away) && (map.elsewhere(&contact.uri).is_some() || !is_news)
}

/// Orders a real contact against an inherited one, whose REGISTER is older than both its origin and its placement.
pub(super) fn order(contact: &ContactState, ours: Evidence, theirs: &Answer) -> Option<Ordering> {
    let origin = theirs.evidence.origin?;
    let is_younger = ours.age_us.is_some_and(|age| Some(age) < theirs.evidence.age_us);
    Some((is_younger || contact.after >= Some(origin)).cmp(&false))
}
