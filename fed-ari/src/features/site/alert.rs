//! Tells a site's recipients of an emergency call.

use crate::runtime::peers::{MAIL, PeerRequest, Senders};
use std::{sync::Arc, time::Duration};

use fed_core::{
    features::site::{Location, Recipient, Site},
    ids::{Number, UserId},
    kv::StoreError,
    map::MapView,
    records::Binding,
    services::CAPABILITY,
};
use jiff::{Timestamp, tz::TimeZone};
use serde_json::json;

use super::{callback, emergency::Emergency};
use crate::{
    features::texts,
    render::caller_id,
    runtime::{Fault, Services, retry},
};

const SERVICE: PeerRequest<(Emergency, String), ()> = PeerRequest::new("emergency-alert", Senders::AllNodes);

/// Longer than a mail server may take.
const TIMEOUT: Duration = Duration::from_secs(40);

/// How many other nodes are asked if this one cannot deliver an alert: an edge node has no mail server, for example.
const DEPUTIES: usize = 2;

/// What an alert says.
struct Alert {
    number: String,
    /// For a phone's display and a mail's subject.
    title: String,
    text: String,
}

impl Alert {
    fn new(view: &MapView<'_>, call: &Emergency, site: &Site) -> Result<Self, StoreError> {
        let device = call.device.as_ref().map(|id| view.device(id)).transpose()?.flatten();
        let device = device.map(|device| device.value);
        let user = device.as_ref().map(|device| view.user(&view.user_at(device)?));
        let user = user.transpose()?.flatten().map(|user| user.value);
        let location = device.as_ref().map(|device| Location::of(view, &device.id));
        let detail = location.transpose()?.flatten().and_then(|location| location.detail);
        let (name, number) = match &user {
            Some(user) => (
                Some(user.display_name.as_str())
                    .filter(|name| !name.is_empty())
                    .unwrap_or(user.id.as_str()),
                user.numbers.first().map_or(user.id.as_str(), Number::as_str),
            ),
            None => ("an unknown caller", call.caller.as_str()),
        };
        let known = |name| Some((crate::runtime::time_zone(name).ok()?, name));
        let (zone, zone_name) = site
            .time_zone
            .as_deref()
            .and_then(known)
            .unwrap_or((TimeZone::UTC, "UTC"));
        let time = Timestamp::from_second(call.at).map(|at| zone.to_datetime(at).to_string().replace('T', " "));
        let lines = [
            ("Caller", Some(format!("{name} {number}"))),
            ("Site", Some(call.site.clone())),
            ("Address", site.address.clone()),
            ("Location", detail.clone()),
            ("Device", device.map(|device| device.id.into())),
            ("Callback number", callback::number_of(view, call)?),
            ("Time", time.ok().map(|time| format!("{time} {zone_name}"))),
        ];
        let mut text = format!("Emergency call to {}\n", call.dialled);
        for (label, value) in lines {
            text.extend(value.map(|value| format!("{label}: {}\n", value.trim())));
        }
        let place = [Some(call.site.clone()), detail].into_iter().flatten();
        Ok(Self {
            number: number.to_owned(),
            title: format!("SOS {} {}: {name}", call.dialled, Vec::from_iter(place).join(", ")),
            text,
        })
    }
}

/// Alerts all recipients at once, in the background.
pub(super) fn raise(services: &Arc<Services>, call: &Emergency) {
    let site = services.port.local().view().record::<Site>(&call.site).ok().flatten();
    for to in site.into_iter().flat_map(|site| site.value.alert) {
        let (services, call) = (Arc::downgrade(services), call.clone());
        tokio::spawn(async move {
            let is_mail = matches!(Recipient::parse(&to), Some(Recipient::Mail(_)));
            let pauses = if is_mail { retry::MAIL } else { retry::PHONE };
            if let Err(errors) = retry::deliver(services, pauses, |services| ask_nodes(services, &call, &to)).await {
                tracing::error!(
                    site = call.site,
                    to,
                    errors,
                    "failed to deliver the alert of an emergency call"
                );
            }
        });
    }
}

/// Has this node deliver the alert, or else one of its deputies.
async fn ask_nodes(services: Arc<Services>, call: &Emergency, to: &str) -> Result<(), String> {
    let (snapshot, here) = (services.port.local(), services.port.here());
    let mut deputies = Vec::from_iter(services.members().into_iter().filter(|node| *node != here));
    let has_ari = |node: &_| matches!(snapshot.view().node(*node), Ok(Some(of)) if of.value.capabilities.iter().any(|name| name == CAPABILITY));
    deputies.sort_by_key(|node| !has_ari(node));
    let mut errors = Vec::new();
    for node in [here].into_iter().chain(deputies.into_iter().take(DEPUTIES)) {
        match services
            .peers
            .ask(node, SERVICE, &(call.clone(), to.to_owned()), TIMEOUT)
            .await
        {
            Ok(()) => return Ok(()),
            Err(error) => errors.push(error.to_string()),
        }
    }
    Err(errors.join("; "))
}

pub(super) fn serve(services: &Arc<Services>) {
    let shared = Arc::clone(services);
    services
        .peers
        .handle(SERVICE, move |from, (call, to): (Emergency, String)| {
            let services = Arc::clone(&shared);
            async move {
                if from != services.port.here() && call.is_credible(&services.port.local().view(), from) != Ok(true) {
                    return Err("the caller is not at that node".to_owned());
                }
                deliver(&services, &call, &to).await.map_err(|fault| fault.to_string())
            }
        });
}

/// The recipient must be one of the site's, so that an edge node cannot have a member write to anybody else.
async fn deliver(services: &Services, call: &Emergency, to: &str) -> Result<(), Fault> {
    let dialled = Number::new(&call.dialled)?;
    let snapshot = services.port.local();
    let site = snapshot.view().record::<Site>(&call.site)?.map(|site| site.value);
    let site = site.filter(|site| site.alert.iter().any(|known| known == to));
    let alert = Alert::new(&snapshot.view(), call, &site.ok_or("the site has no such recipient")?)?;
    match Recipient::parse(to) {
        Some(Recipient::Mail(address)) => {
            let mail = [address.to_owned(), alert.title.clone(), alert.text.clone()];
            Ok(services.peers.ask(services.port.here(), MAIL, &mail, TIMEOUT).await?)
        }
        Some(Recipient::Text(user)) => {
            let bindings = registrations(services, user).await?;
            let from = Number::new(&alert.number).unwrap_or(dialled);
            texts::send(services, &from, bindings, &alert.text).await
        }
        Some(Recipient::Call(user)) => {
            // Ringing the caller's phone would disturb the emergency call.
            let (bindings, caller) = (registrations(services, user).await?, call.device.as_ref());
            if bindings.iter().all(|binding| Some(&binding.device) == caller) {
                return Ok(());
            }
            let ari = services.ari.as_ref().ok_or("this node has no Asterisk with ARI")?;
            let number = Number::new(&alert.number).unwrap_or(dialled.clone());
            let variables = json!({
                "FED_ALERTED": caller.map_or(user.to_owned(), |device| format!("{user}:{device}")),
                format!("__{}", super::IS_EMERGENCY): "1",
                "FED_ORIGIN": "inbound",
                "FED_SOUNDS": announcement(&dialled, &number),
                // For the stanzas of 3f22859.
                "FED_DIALLED": dialled.as_str(),
                "FED_CALLER": number.as_str(),
            });
            let caller_id = caller_id::quoted(&alert.title, number.as_str());
            let target = ["Local/ring@fed-alert/n", "fed-alert", &caller_id];
            Ok(ari.originate_into(target, variables).await.map(drop)?)
        }
        _ => Err("this node does not know the kind of recipient".into()),
    }
}

/// The stock sounds that say which number was dialled, and by whom.
fn announcement(dialled: &Number, caller: &Number) -> String {
    let say = |number: &Number| {
        let sounds = number.as_str().chars().filter_map(|key| match key {
            '*' => Some("digits/star&".to_owned()),
            '#' => Some("digits/pound&".to_owned()),
            _ => key.is_ascii_digit().then(|| format!("digits/{key}&")),
        });
        String::from_iter(sounds)
    };
    format!("beep&beep&{}vm-from&{}silence/1", say(dialled), say(caller))
}

/// At least one.
async fn registrations(services: &Services, user: &str) -> Result<Vec<Binding>, Fault> {
    // Only an edge node has to fetch the user.
    let snapshot = services
        .port
        .lookup(user)
        .await
        .unwrap_or_else(|| services.port.local());
    let mut bindings = Vec::new();
    for device in snapshot.view().alerted_phones_of(&UserId::new(user)?)? {
        bindings.extend(snapshot.view().bindings_of(&device)?.into_iter().map(|of| of.value));
    }
    Ok(Some(bindings)
        .filter(|all| !all.is_empty())
        .ok_or("the recipient is offline")?)
}

#[cfg(test)]
mod tests {
    use fed_core::ids::DeviceId;

    use super::*;
    use crate::call::testing::Office;

    #[test]
    fn an_alert_says_the_keys_of_both_numbers() {
        let [dialled, caller] = ["*9", "+41"].map(|number| Number::new(number).expect("a number"));
        assert_eq!(
            announcement(&dialled, &caller),
            "beep&beep&digits/star&digits/9&vm-from&digits/4&digits/1&silence/1"
        );
    }

    #[tokio::test]
    async fn an_alert_names_the_caller_and_the_place_and_goes_only_to_the_sites_recipients() {
        let office = Office::new();
        let site = r#"{"address":"Weg 1","callback":"+49301","time_zone":"Europe/Berlin","alert":["mail:a@b.c"]}"#;
        office.put("site", "berlin", site);
        office.put("location", "ann", r#"{"site":"berlin","detail":"Floor 2"}"#);
        let (sent, mut mails) = tokio::sync::mpsc::unbounded_channel();
        office.services.peers.handle(MAIL, move |_, mail: [String; 3]| {
            std::future::ready(sent.send(mail).map_err(|error| error.to_string()))
        });
        let call = Emergency {
            at: 1_800_000_000,
            dialled: "112".to_owned(),
            site: "berlin".to_owned(),
            device: DeviceId::new("ann").ok(),
            namesake: None,
            caller: "666".to_owned(),
        };
        assert!(deliver(&office.services, &call, "mail:x@b.c").await.is_err());
        deliver(&office.services, &call, "mail:a@b.c").await.expect("sends");
        let text = "Emergency call to 112\nCaller: ann 1001\nSite: berlin\nAddress: Weg 1\nLocation: Floor 2\n\
            Device: ann\nCallback number: +49301\nTime: 2027-01-15 09:00:00 Europe/Berlin\n";
        assert_eq!(
            mails.recv().await.expect("a mail"),
            ["a@b.c", "SOS 112 berlin, Floor 2: ann", text]
        );
    }
}
