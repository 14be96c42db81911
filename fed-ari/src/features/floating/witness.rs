//! Tells an heir from a candidate that has got an address only by being cut off.
//!
//! Such a candidate must send no INVITE: Asterisk would repeat it until the network has healed, and take a living call.

use fed_core::{edge::is_edge, ids::DeviceId, kv::StoreError, map::MapView};

use super::{dialogs::Dialog, mirror::Table};
use crate::{
    ami::Action,
    runtime::{Services, floating::Witness},
};

/// How many phones are asked at a time. One answer is enough.
const ASKED: usize = 4;

/// Whether this node may resume these dialogs now. If a phone's answer is missing, it asks for one.
pub(super) async fn confirms(services: &Services, table: &Table<Dialog>) -> bool {
    let has_answered = |witness| (table.values()).all(|dialog| services.floating.is_confirmed(dialog.address, witness));
    if has_answered(Witness::Node) {
        return true;
    }
    let Some(phones) = phones_to_ask(&services.port.local().view(), table) else {
        return false;
    };
    if phones.is_empty() || has_answered(Witness::Phone) {
        return true;
    }
    services.inherit(&phones).await;
    if let Some(ami) = services.ami() {
        // Asterisk qualifies a new contact once, and then only after its interval.
        for phone in &phones {
            let _ = ami
                .send(Action::new("PJSIPQualify").with("Endpoint", phone.as_str()))
                .await;
        }
    }
    has_answered(Witness::Phone)
}

/// `None` if there is a third node, which is the witness instead. Empty if no phone of the table is qualified.
fn phones_to_ask(view: &MapView<'_>, table: &Table<Dialog>) -> Option<Vec<DeviceId>> {
    let is_pair = view.nodes().ok()?.iter().filter(|node| !is_edge(&node.value)).count() <= 2;
    let phones = table.values().map(|dialog| &dialog.device);
    let phones = phones.filter(|phone| is_qualified(view, phone).unwrap_or(false));
    is_pair.then(|| phones.take(ASKED).cloned().collect())
}

fn is_qualified(view: &MapView<'_>, device: &DeviceId) -> Result<bool, StoreError> {
    let profile = view.profile_of(&view.device_options(device)?)?;
    let own = profile.aor_options().find(|(name, _)| *name == "qualify_frequency");
    let own = own.and_then(|(_, seconds)| seconds.parse().ok());
    Ok(own.unwrap_or(view.qualify_frequency()?) > 0)
}
