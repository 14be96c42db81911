//! Registrations: the contacts of an aor, their details, and how to remove a stale one.
//!
//! ARI lists no contacts. What it has: an aor read back names the URIs of its contacts, live ones
//! included, and a contact's id can be computed from its aor and URI.
//!
//! Phones put `&` into the parameters of their URIs (RFC 8599: `pn-param=...&remote`), and to a dial string it begins another destination.
//! Asterisk never writes `%26`: what arrives so it reads, and writes, as `&`. So everywhere on this side of the client a `&` of a contact
//! is `%26` ([`harmless`]), which can be dialled, and stands for the same contact.
//!
//! Push parameters can also make a URI longer than the map allows. Such a contact goes by an [`alias`]. Calls take the
//! whole URI from Asterisk.

use std::collections::BTreeSet;

use data_encoding::HEXLOWER;
use fed_core::{
    ids::{ContactUri, DeviceId},
    records::as_it_reads,
};
use futures::{StreamExt, TryStreamExt, stream};
use md5::{Digest, Md5};

use super::{AriClient, AriError, Fields, IN_BULK, ObjectType, patiently};
use crate::names::is_stand_in;

/// An expiration in the past; 0 would be taken for none.
const RUN_OUT: &str = "1";

/// The longest [`ContactUri`].
const LONGEST: usize = 255;

/// Precedes the digest in an alias. PJSIP writes no escape where none is needed, so a phone cannot imitate this.
const DIGEST: &str = ";fed%5Fdigest=";

/// Looks at an aor whose registrations change between two calls: a phone that goes on changing them is told of by events.
const READS: u32 = 5;

/// The registrations of some aors.
#[derive(Clone, Debug, Default)]
pub struct Listing {
    /// Those that are there.
    pub contacts: Vec<Contact>,
    /// Aors of which they cannot be told, and why.
    pub unread: Vec<(String, AriError)>,
}

/// One registration as Asterisk's registrar stores it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Contact {
    /// The aor it belongs to.
    pub aor: String,
    /// The URI that the phone registered, a `&` in it as `%26`. If it is over 255 bytes, a digest replaces its parameters.
    pub uri: String,
    /// When it expires, in Unix seconds by Asterisk's clock; `None` for a static contact.
    pub expires_unix_s: Option<u64>,
    /// Address the REGISTER came from.
    pub via_address: Option<String>,
    /// Port the REGISTER came from.
    pub via_port: Option<u16>,
    /// Path headers, if any.
    pub path: Option<String>,
    /// What the phone calls itself.
    pub user_agent: Option<String>,
    /// Call-ID of the registration.
    pub call_id: Option<String>,
}

/// What came of [`AriClient::clear_away`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ended {
    /// The registration is gone.
    Gone,
    /// There was none.
    NotThere,
    /// Its phone has renewed it meanwhile: it stands.
    Renewed,
}

/// Whether these fields of a contact are those that [`AriClient::run_out`] or [`AriClient::recreate_expired`] leaves.
pub(crate) fn has_run_out(fields: &Fields) -> bool {
    matches!(fields.get("expiration_time"), Some(RUN_OUT | "0"))
}

/// The id of a contact object: `{aor};@{md5 of the URI}`, as Asterisk writes that.
pub fn contact_id(aor: &str, uri: &str) -> String {
    match uri.split_once(DIGEST) {
        Some((_, digest)) => format!("{aor};@{digest}"),
        None => format!("{aor};@{}", digest(uri)),
    }
}

fn digest(uri: &str) -> String {
    HEXLOWER.encode(&Md5::digest(uri.replace("%26", "&")))
}

/// The name in the map of a URI that Asterisk wrote. A long one keeps its address and its transport.
pub(crate) fn alias(uri: &str) -> String {
    let uri = harmless(uri);
    if uri.len() <= LONGEST || !ContactUri::has_safe_syntax(&uri) {
        return uri;
    }
    let mut parts = uri.split(';');
    let kept = parts
        .next()
        .into_iter()
        .chain(parts.find(|part| part.starts_with("transport=")));
    format!("{}{DIGEST}{}", Vec::from_iter(kept).join(";"), digest(&uri))
}

/// The URI of a contact that Asterisk wrote, without the `&` that would mean something where it is dialled.
pub(crate) fn harmless(uri: &str) -> String {
    uri.replace('&', "%26")
}

impl Contact {
    /// Reads a contact object's fields.
    pub(crate) fn from_fields(aor: &str, uri: &str, fields: &Fields) -> Self {
        let text = |name: &str| fields.get(name).filter(|v| !v.is_empty()).map(str::to_owned);
        Self {
            aor: aor.to_owned(),
            uri: text("uri").map_or_else(|| uri.to_owned(), |uri| alias(&uri)),
            expires_unix_s: text("expiration_time").and_then(|v| v.parse().ok()).filter(|s| *s > 0),
            via_address: text("via_addr"),
            via_port: text("via_port").and_then(|v| v.parse().ok()).filter(|p| *p > 0),
            path: text("path"),
            user_agent: text("user_agent")
                .map(|said| as_it_reads(&said))
                .filter(|said| !said.is_empty()),
            call_id: text("call_id"),
        }
    }
}

impl AriClient {
    /// Details of one registration, or `None` where it is not there (any more).
    ///
    /// # Errors
    /// As every call.
    pub async fn get_contact(&self, aor: &str, uri: &str) -> Result<Option<Contact>, AriError> {
        let fields = self.get_object(ObjectType::Contact, &contact_id(aor, uri)).await?;
        Ok(fields.map(|f| Contact::from_fields(aor, uri, &f)))
    }

    /// Makes one registration run out, the first half of its end; `false` where there is none, or this Asterisk takes no change of it. The phone is
    /// not told; events tell of it as of a refresh, where refreshes are told at all.
    ///
    /// With [`AriClient::clear_away`] Asterisk clears away what has run out: that, and what its registrar does for a REGISTER, exclude each other. A
    /// contact that is deleted as an object may be one that the registrar is just writing: it answers 200 all the same, and the registration is
    /// gone ("Failed to update contact" in Asterisk's log).
    ///
    /// # Errors
    /// As every call.
    pub async fn run_out(&self, aor: &str, uri: &str) -> Result<bool, AriError> {
        let run_out = [("expiration_time", RUN_OUT)];
        match self
            .put_object(ObjectType::Contact, &contact_id(aor, uri), &run_out)
            .await
        {
            Ok(_) => Ok(true),
            Err(error) if error.is_transient() => Err(error),
            // What is not there would have to be made, and has no URI.
            Err(AriError::Refused { .. } | AriError::NotFound { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Has a registration that was made to run out cleared away, unless its phone has renewed it. Events tell that it is gone.
    ///
    /// # Errors
    /// As every call.
    pub async fn clear_away(&self, aor: &str, uri: &str) -> Result<Ended, AriError> {
        // Read for what Asterisk does for it.
        let Some(left) = self.contact_uris(aor).await? else {
            return Ok(Ended::NotThere);
        };
        if !left.iter().any(|left| alias(left) == alias(uri)) {
            return Ok(Ended::Gone);
        }
        match self.contact_fields(aor, uri).await? {
            None => Ok(Ended::Gone),
            Some(fields) if !has_run_out(&fields) => Ok(Ended::Renewed),
            Some(_) if self.delete_contact(aor, uri).await? => Ok(Ended::Gone),
            Some(_) => Ok(Ended::NotThere),
        }
    }

    /// Recreates a removed contact without a lifetime, so that the next listing of its aor removes it again. If the phone
    /// has registered it meanwhile, the write changes nothing, unless only an alias of its URI is known.
    pub(crate) async fn recreate_expired(&self, aor: &str, uri: &str) -> Result<(), AriError> {
        let original = uri.replace("%26", "&");
        let mut fields = vec![("uri", original.as_str())];
        // A contact with an alias for its URI would be unreachable, and no refresh would correct it.
        fields.extend(uri.contains(DIGEST).then_some(("expiration_time", RUN_OUT)));
        let id = contact_id(aor, uri);
        self.put_object(ObjectType::Contact, &id, &fields).await.map(drop)
    }

    /// Ends all registrations of a device.
    pub(crate) async fn unregister(&self, device: &DeviceId) -> Result<(), AriError> {
        let (_turn, aor) = (self.turn(device).await, device.as_str());
        for uri in self.contact_uris(aor).await?.unwrap_or_default() {
            self.run_out(aor, &uri).await?;
            self.clear_away(aor, &uri).await?;
        }
        Ok(())
    }

    /// Removes one registration as an object; `false` where there was none. The phone is not told. What its phone does meanwhile may be
    /// lost: see [`AriClient::run_out`].
    ///
    /// # Errors
    /// As every call.
    pub async fn delete_contact(&self, aor: &str, uri: &str) -> Result<bool, AriError> {
        self.delete_object(ObjectType::Contact, &contact_id(aor, uri)).await
    }

    /// What Asterisk keeps of one registration, as it is; `None` where it is not there (any more). For [`AriClient::put_contact_back`].
    ///
    /// # Errors
    /// As every call.
    pub async fn contact_fields(&self, aor: &str, uri: &str) -> Result<Option<Fields>, AriError> {
        self.get_object(ObjectType::Contact, &contact_id(aor, uri)).await
    }

    /// Makes a registration that was removed again. Asterisk tells of it as of one that a phone made.
    ///
    /// # Errors
    /// As every call.
    pub async fn put_contact_back(&self, aor: &str, uri: &str, fields: &Fields) -> Result<(), AriError> {
        // An empty value stands for none, and is refused for some of them.
        let fields: Vec<(&str, &str)> = fields.iter().filter(|(_, value)| !value.is_empty()).collect();
        self.put_object(ObjectType::Contact, &contact_id(aor, uri), &fields)
            .await
            .map(drop)
    }

    /// URIs of all contacts of an aor, static and live; `None` where there is no such aor.
    ///
    /// # Errors
    /// As every call.
    pub async fn contact_uris(&self, aor: &str) -> Result<Option<Vec<String>>, AriError> {
        let fields = self.get_object(ObjectType::Aor, aor).await?;
        Ok(fields.map(|f| {
            f.all("contact")
                .flat_map(|list| list.split(','))
                .filter(|uri| !uri.is_empty())
                .map(harmless)
                .collect()
        }))
    }

    /// Every live registration of these aors with its details, a few calls at a time, transient errors tried again. An aor that does not
    /// exist has none; a static contact is no registration.
    ///
    /// # Errors
    /// The first that keeps Asterisk from answering anything. What it does not answer of one aor alone is in [`Listing::unread`]: a
    /// caller that took that for none would unbind phones that are there.
    pub async fn live_contacts(&self, aors: impl IntoIterator<Item = String>) -> Result<Listing, AriError> {
        stream::iter(aors)
            .map(|aor| async move {
                match self.live_contacts_of(&aor).await {
                    Err(error) if error.is_transient() || matches!(error, AriError::Unauthorized { .. }) => Err(error),
                    listed => Ok((aor, listed)),
                }
            })
            .buffer_unordered(IN_BULK)
            .try_fold(Listing::default(), |mut all, (aor, listed)| async move {
                match listed {
                    Ok(contacts) => all.contacts.extend(contacts),
                    Err(error) => all.unread.push((aor, error)),
                }
                Ok(all)
            })
            .await
    }

    pub(crate) async fn live_contacts_of(&self, aor: &str) -> Result<Vec<Contact>, AriError> {
        let mut uris = self.distinct_uris(aor).await?;
        let mut live = Vec::new();
        for _ in 0..READS {
            live.clear();
            for uri in &uris {
                live.extend(patiently(|| self.get_contact(aor, uri)).await?);
            }
            if live.len() == uris.len() {
                break;
            }
            // Static, or gone meanwhile: then another may have come in its place.
            let now = self.distinct_uris(aor).await?;
            if now == uris {
                break;
            }
            uris = now;
        }
        Ok(live)
    }

    /// One that is static as well is named twice.
    async fn distinct_uris(&self, aor: &str) -> Result<BTreeSet<String>, AriError> {
        let uris = patiently(|| self.contact_uris(aor)).await?;
        Ok(uris.into_iter().flatten().filter(|uri| !is_stand_in(uri)).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_contact_that_could_be_two_destinations_is_one_and_the_same_to_asterisk() {
        let asterisks = "sip:alice@192.0.2.1;pn-prid=a:remote&b:voip";
        let ours = harmless(asterisks);
        assert_eq!(ours, "sip:alice@192.0.2.1;pn-prid=a:remote%26b:voip");
        assert_eq!(contact_id("alice", &ours), contact_id("alice", asterisks));
        let fields = Fields(vec![("uri".to_owned(), asterisks.to_owned())]);
        assert_eq!(Contact::from_fields("alice", &ours, &fields).uri, ours);
    }

    #[test]
    fn a_long_contact_has_a_valid_alias_with_the_same_id() {
        let long = |token: &str| format!("sip:a@192.0.2.1:5061;pn-prid=a&{};transport=TLS", token.repeat(300));
        let short = alias(&long("x"));
        assert!(short.starts_with("sip:a@192.0.2.1:5061;transport=TLS;"), "{short}");
        assert!(ContactUri::new(short.as_str()).is_ok(), "{short}");
        assert_eq!(contact_id("a", &short), contact_id("a", &long("x")));
        assert_eq!(alias(&short), short);
        assert_ne!(alias(&long("y")), short);
        assert!(ContactUri::new(alias(&long("$"))).is_err());
    }

    #[test]
    fn what_a_phone_calls_itself_is_read_as_it_stands() {
        for (said, kept) in [("Desk \u{202e}7 phone", Some("Desk 7 phone")), ("\u{2067}", None)] {
            let fields = Fields(vec![("user_agent".to_owned(), said.to_owned())]);
            let contact = Contact::from_fields("alice", "sip:alice@192.0.2.1", &fields);
            assert_eq!(contact.user_agent.as_deref(), kept);
        }
    }
}
