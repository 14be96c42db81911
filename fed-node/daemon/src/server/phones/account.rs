//! What a phone's files are made of. It depends only on the map and the phone's address, not on the node.

use std::collections::BTreeMap;
use std::net::IpAddr;

use fed_core::features::phone::{Phone, Provisioning};
use fed_core::features::site::{Location, Sites};
use fed_core::ids::{DeviceId, Number, UserId};
use fed_core::kinds::{self, Domain, FeatureCodes};
use fed_core::kv::StoreError;
use fed_core::map::MapView;
use fed_core::records::User;
use fed_core::route::{Dialled, resolve};
use serde::Serialize;

use super::Fault;
use super::time_zone::Zone;
use crate::server::dns::{user_labels, zone_label};

/// Seconds. A phone follows a move or a failure at its next registration.
const EXPIRY: u32 = 60;

/// Seconds. A lamp works again at its next SUBSCRIBE if the server has lost the subscription.
const LAMP_EXPIRY: u32 = 300;

/// What the smallest of the vendors' phonebooks holds.
const PHONEBOOK: usize = 1_000;

#[derive(Hash, Serialize)]
pub(super) struct Entry {
    name: String,
    number: String,
}

impl From<User> for Entry {
    fn from(user: User) -> Self {
        Self {
            number: user.numbers.first().map_or(user.id.as_str(), Number::as_str).to_owned(),
            name: Some(user.display_name)
                .filter(|name| !name.is_empty())
                .unwrap_or(user.id.into()),
        }
    }
}

/// The variables of the templates.
#[derive(Hash, Serialize)]
pub(super) struct Account {
    pub(super) vendor: String,
    /// In upper case, without separators or the vendor's name; empty if it is unknown.
    model: String,
    mac: String,
    /// The folder with the phone's token.
    url: String,
    device: String,
    auth_name: String,
    realm: String,
    ha1: String,
    password: String,
    server: String,
    transport: String,
    expiry: u32,
    lamp_expiry: u32,
    /// Empty values leave the phone's own.
    admin_password: String,
    time_server: String,
    /// SRTP with SDES keys: 0 is off, 1 optional and 2 required.
    srtp: u8,
    dtls: bool,
    user: Entry,
    lamps: Vec<Entry>,
    /// The feature codes; empty if there is none.
    voicemail: String,
    pickup: String,
    zone: Option<Zone>,
    #[serde(skip)]
    pub(super) keys: BTreeMap<String, String>,
}

pub(super) fn service(view: &MapView<'_>) -> Result<Option<Provisioning>, StoreError> {
    Ok(view.records::<Provisioning>()?.pop().map(|(_, record)| record.value))
}

impl Account {
    pub(super) fn read(
        view: &MapView<'_>,
        service: &Provisioning,
        (mac, phone): (&str, Phone),
        address: Option<IpAddr>,
    ) -> Result<Self, Fault> {
        let id = DeviceId::new(&phone.device)?;
        let device = view.device(&id)?.ok_or("its device does not exist")?.value;
        let user = view
            .user(&view.user_at(&device)?)?
            .ok_or("its user does not exist")?
            .value;
        let domain = view
            .record::<Domain>(&service.domain)?
            .ok_or("the domain does not exist")?
            .value;
        let (sites, location) = (Sites::read(view)?, Location::of(view, &id)?);
        let site = match location {
            Some(location) => sites.find(Some(&location.site), "", ""),
            None => address.and_then(|address| sites.at(address)),
        };
        let zone = site
            .and_then(|(_, site)| site.time_zone.as_ref())
            .or(service.time_zone.as_ref());
        let place = match site.filter(|_| phone.placement.as_deref() == Some(Phone::AT_SITE)) {
            Some((id, site)) if !site.node.is_empty() => format!("{}.site", zone_label(id)),
            _ => "user".to_owned(),
        };
        let sets = view.records::<FeatureCodes>()?;
        let code = |action: &str| sets.iter().find_map(|(_, set)| set.value.codes.get(action)).cloned();
        let prefix = format!("{}.", phone.vendor);
        let shared = service.keys.iter();
        let shared = shared.filter_map(|(key, value)| Some((key.strip_prefix(&prefix)?.to_owned(), value.clone())));
        let lamps = match user.id == device.user {
            true => phone.lamp,
            false => lamps_of(view, &user.id)?.unwrap_or(phone.lamp),
        };
        let options = view.device_options(&id)?;
        let profile = view.profile_of(&options)?;
        let has = |option| profile.endpoint_options().any(|own| own == option);
        Ok(Self {
            mac: mac.to_owned(),
            url: service.url_of(mac, &phone.url_token.ok_or("it has no token")?),
            auth_name: options.auth_name_or(id.as_str()).to_owned(),
            ha1: view.ha1(&device)?,
            password: phone.password.unwrap_or_default(),
            // The owner's, so that a login does not move the phone.
            server: format!("{}.{place}.{}", user_labels(device.user.as_str()), service.domain).to_ascii_lowercase(),
            model: (phone
                .model
                .unwrap_or_default()
                .replace([' ', '-'], "")
                .to_ascii_uppercase())
            .trim_start_matches(&phone.vendor.to_ascii_uppercase())
            .to_owned(),
            lamp_expiry: LAMP_EXPIRY,
            admin_password: phone.admin_password.unwrap_or_default(),
            time_server: service.time_server.clone().unwrap_or_default(),
            transport: domain.transport.into_iter().next().unwrap_or_default(),
            expiry: EXPIRY,
            srtp: match has(("media_encryption", "sdes")) {
                true if has(("media_encryption_optimistic", "yes")) => 1,
                true => 2,
                false => 0,
            },
            dtls: has(("media_encryption", "dtls")),
            user: user.into(),
            lamps: lamps
                .into_iter()
                .map(|number| lamp(view, number))
                .collect::<Result<_, _>>()?,
            voicemail: code("voicemail").unwrap_or_default(),
            pickup: code("pickup-directed").unwrap_or_default(),
            zone: zone.map(|name| Zone::named(name)).transpose()?,
            keys: shared.chain(phone.keys).collect(),
            realm: device.credentials.realm,
            device: phone.device,
            vendor: phone.vendor,
        })
    }
}

/// The lamp keys of a user's first own phone, which follow the user to a desk.
fn lamps_of(view: &MapView<'_>, user: &UserId) -> Result<Option<Vec<String>>, StoreError> {
    for device in view.device_ids_of(user)? {
        if let Some(mac) = Phone::of_device(view, &device)? {
            return Ok(view.record::<Phone>(&mac)?.map(|phone| phone.value.lamp));
        }
    }
    Ok(None)
}

fn lamp(view: &MapView<'_>, number: String) -> Result<Entry, StoreError> {
    let user = match resolve(view, &number)? {
        Some(Dialled::User(id)) => view.user(&id)?,
        _ => None,
    };
    let record = Number::new(&number).ok().map(|number| view.record_of_number(&number));
    let body = record
        .transpose()?
        .flatten()
        .and_then(|of| Some(view.record_body(kinds::named(of.kind)?, &of.id)));
    let of_record = body
        .transpose()?
        .flatten()
        .and_then(|body| Some(body.value.get("name")?.as_str()?.to_owned()));
    let name = user.map(|user| Entry::from(user.value).name).or(of_record);
    Ok(Entry {
        name: name.unwrap_or_else(|| number.clone()),
        number,
    })
}

/// The first users by id, without those who have no number, by name.
pub(super) fn phonebook(view: &MapView<'_>) -> Result<Vec<Entry>, StoreError> {
    let users = view.users(None, PHONEBOOK)?.into_iter().map(|user| user.value);
    let mut entries = Vec::from_iter(users.filter(|user| !user.numbers.is_empty()).map(Entry::from));
    entries.sort_by_cached_key(|entry| entry.name.to_lowercase());
    Ok(entries)
}
