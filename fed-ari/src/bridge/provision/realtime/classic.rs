//! Translates rendered PJSIP objects into peers. Pure.

use std::net::SocketAddr;

use fed_core::{ids::DeviceId, kinds::Iax2Secret, kv::StoreError, map::MapView};

use crate::{
    classic::{Driver, Drivers, FROM_USER},
    client::ObjectType,
    digest::md5_hex,
    plan::payload::is_security_option,
    realtime::Row,
    render::{Desired, NO_MESSAGES, Object},
};

/// Endpoint attributes, and their names in a peer. A driver ignores those that it does not know.
const TRANSLATED: &[(&str, &str)] = &[
    ("accountcode", "accountcode"),
    ("acl", "acl"),
    ("allow", "allow"),
    ("allow_transfer", "allowtransfer"),
    ("callerid", "callerid"),
    ("contact_acl", "contactacl"),
    ("contact_deny", "contactdeny"),
    ("contact_permit", "contactpermit"),
    ("context", "context"),
    ("deny", "deny"),
    ("language", "language"),
    ("moh_suggest", "mohsuggest"),
    ("permit", "permit"),
    ("trust_id_inbound", "trustrpid"),
    ("trust_id_outbound", "trust_id_outbound"),
];

const SIP: &[(&str, &str)] = &[
    ("directmedia", "no"),
    ("nat", "force_rport,comedia"),
    ("outofcall_message_context", NO_MESSAGES),
    ("promiscredir", "no"),
    ("sendrpid", "pai"),
];

/// Without a `regseconds` in the future, loading a peer would end its registration.
const DEVICE: &[(&str, &str)] = &[("type", "friend"), ("host", "dynamic"), ("regseconds", "99999999999")];

/// A device that does not get the peer that its technology asks for, and why.
pub(crate) type Unserved = (String, String);

/// The peers of the devices among `desired`.
pub(crate) fn of_devices(
    view: &MapView<'_>,
    drivers: Drivers,
    desired: &Desired,
) -> Result<(Vec<Row>, Vec<Unserved>), StoreError> {
    let (mut rows, mut unserved) = (Vec::new(), Vec::new());
    for driver in drivers.classic() {
        for auth in desired
            .objects
            .values()
            .filter(|object| object.kind == ObjectType::Auth)
        {
            let id = &auth.id;
            let device = DeviceId::new(id).ok().map(|id| view.device(&id)).transpose()?.flatten();
            let endpoint = desired.objects.get(&(ObjectType::Endpoint, id.clone()));
            let (Some(technology), Some(endpoint)) = (device.map(|device| device.value.technology), endpoint) else {
                continue;
            };
            if driver == Driver::Sip && !drivers.has_pjsip() {
                rows.push(Row::variable(&format!("FED_DEVICE_{id}"), "1"));
            }
            if drivers.serves(driver, technology) {
                let secret = view.record::<Iax2Secret>(id)?.and_then(|record| record.value.secret);
                match of_device(driver, endpoint, auth, secret.as_deref()) {
                    Ok(row) => rows.push(row),
                    Err(why) if Driver::of_technology(technology) == Some(driver) => unserved.push((id.clone(), why)),
                    Err(_) => {}
                }
            }
        }
    }
    Ok((rows, unserved))
}

fn of_device(driver: Driver, endpoint: &Object, auth: &Object, secret: Option<&str>) -> Result<Row, String> {
    let (id, module) = (endpoint.id.as_str(), driver.module());
    let [name, realm, ha1] = ["username", "realm", "md5_cred"].map(|field| auth.get(field).unwrap_or_default());
    if name != id {
        return Err(format!(
            "{module} authenticates by the device id; clear the device's --auth-name"
        ));
    }
    let is_lost = |name: &&str| is_security_option(name) && TRANSLATED.iter().all(|(known, _)| known != name);
    let lost = endpoint
        .base_and_options()
        .1
        .iter()
        .map(|(name, _)| *name)
        .find(is_lost);
    if let Some(option) = lost.or((endpoint.get("webrtc") == Some("yes")).then_some("webrtc")) {
        return Err(format!(
            "{module} cannot enforce {option}; remove it from the device or its profile"
        ));
    }
    match (
        driver,
        secret.filter(|secret| md5_hex(&format!("{id}:{realm}:{secret}")) == ha1),
    ) {
        (Driver::Sip, _) => Ok(row(
            driver,
            endpoint,
            &[DEVICE, SIP, &[("md5secret", ha1), ("insecure", "no")]],
        )),
        (Driver::Iax2, Some(secret)) => {
            let own = [
                ("secret", secret),
                ("username", id),
                ("auth", "md5"),
                ("transfer", "no"),
            ];
            Ok(row(driver, endpoint, &[DEVICE, &own]))
        }
        (Driver::Iax2, None) => Err(format!(
            "IAX2 needs the device's current password; run `fed-node device set {id} --password-stdin`"
        )),
    }
}

/// The `chan_sip` peer for another node.
pub(crate) fn of_trunk(endpoint: &Object, address: SocketAddr) -> Row {
    let (host, port) = (address.ip().to_string(), address.port().to_string());
    let own = [
        ("type", "peer"),
        ("host", host.as_str()),
        ("port", port.as_str()),
        ("insecure", "port"),
        ("fromuser", FROM_USER),
        ("setvar", crate::render::NO_NATIVE_BRIDGE),
    ];
    row(Driver::Sip, endpoint, &[SIP, &own])
}

fn row(driver: Driver, endpoint: &Object, own: &[&[(&str, &str)]]) -> Row {
    let mut fields = own.concat();
    fields.push(("name", &endpoint.id));
    fields.extend(
        TRANSLATED
            .iter()
            .filter_map(|(from, to)| Some((*to, endpoint.get(from)?))),
    );
    // The dialplan reads the rules of the service class from these.
    let extended = endpoint.fields.iter().filter(|(name, _)| name.starts_with('@'));
    fields.extend(extended.map(|(name, value)| (*name, value.as_str())));
    let set = fields.into_iter().filter(|(_, value)| !value.is_empty());
    Row::new(
        driver.table(),
        &endpoint.id,
        set.map(|(name, value)| (name.to_owned(), value.to_owned())),
    )
}
