//! Reads a list of MAC addresses, and keeps a file from undoing `phone lock-out`.

use std::collections::HashMap;
use std::time::SystemTime;

use fed_core::features::phone::Phone;
use fed_core::kinds::{Body, Input, Kind, REDACTED, Schema};
use fed_node_base::Outcome;
use fed_node_base::records::fields::choice;
use fed_node_base::records::shape::{DEVICE, Shape, text};
use fed_node_base::text::random;

use super::Feature;
use crate::client::{Client, records};
use crate::import::list::{Form, Known, Line};
use crate::import::table::Row;
use crate::notes::Notes;

pub(super) const FEATURE: Feature = Feature::listed(Form {
    kind: Phone::NAME,
    columns: &[
        "mac macaddress macaddr",
        "vendor brand make manufacturer",
        "device extension ext number user account line",
    ],
    is_key: |cell| Phone::canonical_id(cell).is_some(),
    needs_users: true,
    read,
});

/// Begins the secrets that `lock-out` generates. Files do not replace those, since they may hold the lost phone's.
pub const LOCKED: &str = Phone::LOCKED;
pub const SECRETS: [&str; 2] = ["url_token", "password"];

/// Whether `lock-out` generated this secret of a phone that was read with its secrets.
pub(crate) fn is_locked(stored: &Body, field: &str) -> bool {
    let rest = text(stored, field).strip_prefix(LOCKED);
    rest.is_some_and(|rest| rest.len() == random().len() && rest.bytes().all(|c| c.is_ascii_alphanumeric()))
}

/// The fields with which a file's phone could admit a lost one again.
pub(crate) fn admitting(file: &Body) -> impl Iterator<Item = &'static str> + use<> {
    let is_past = humantime::parse_rfc3339(text(file, "enrol")).is_ok_and(|end| end <= SystemTime::now());
    let fields = SECRETS.into_iter().chain((!is_past).then_some("enrol"));
    Vec::from_iter(fields.filter(|field| !["", REDACTED].contains(&text(file, field)))).into_iter()
}

/// Removes from a file's phone what would undo the lock-out of the `stored` one. Returns a note for each such field.
pub(crate) fn keep_locked_out(mac: &str, file: &mut Body, stored: &Body) -> Vec<String> {
    let mut notes = Vec::new();
    for field in admitting(file) {
        // An open enrolment window hands out the password.
        let secret = if field == "enrol" { "password" } else { field };
        if is_locked(stored, secret) && file.get(field) != stored.get(field) {
            file.remove(field);
            notes.push(ignored(mac, field));
        }
    }
    notes
}

pub(crate) fn ignored(mac: &str, field: &str) -> String {
    let flag = match field {
        "enrol" => "enrol 1h",
        "url_token" => "url-token-file FILE",
        _ => "password-file FILE",
    };
    format!(
        "phone {mac} is locked out, so the file's {field} is ignored: replace or remove it in the file, then run \
         `fed-node phone set {mac} --{flag}`"
    )
}

/// [`keep_locked_out`] for the rows of a table.
pub(crate) async fn keep_lock_outs(client: &Client, rows: &mut [Row]) -> Outcome<Vec<String>> {
    let mut notes = Vec::new();
    if rows.iter().any(|row| admitting(&row.body).next().is_some()) {
        let phones = records::list(client, Schema::of::<Phone>(), true).await?.into_iter();
        let phones: HashMap<_, _> = phones.map(|phone| (phone.id, phone.body)).collect();
        for row in rows {
            if let Some((mac, stored)) = phones.get_key_value(&Shape::of(Phone::NAME).canonical_id(&row.id)) {
                notes.extend(keep_locked_out(mac, &mut row.body, stored));
            }
        }
    }
    Ok(notes)
}

/// The vendor with whose name a text begins, as in `Yealink T46U`.
fn vendor(text: &str) -> Option<&'static str> {
    let Input::Choice(vendors) = Shape::of(Phone::NAME).field("vendor")?.input else {
        return None;
    };
    choice(vendors, text.split([' ', '-', '_', '/']).next()?)
}

fn read(line: &mut Line<'_>, known: &Known<'_>, notes: &mut Notes) -> Result<Option<(String, Body)>, String> {
    let mac = line
        .take(0, |cell| Phone::canonical_id(cell).is_some())
        .and_then(Phone::canonical_id);
    let mac = mac.ok_or("the MAC address must have 12 hexadecimal digits")?;
    let vendor = match line.take(1, |cell| vendor(cell).is_some()) {
        Some(named) => vendor(named).unwrap_or(named),
        None => line
            .find(vendor)
            .ok_or("the vendor is missing: add a column `vendor`")?,
    };
    let directory = &known.directory;
    let is_known = |cell: &str| {
        directory.by_number.contains_key(cell)
            || directory.devices.contains_key(cell)
            || directory.by_device.contains_key(cell)
    };
    let Some(name) = line.take(2, is_known) else {
        notes.add("not imported, phones without a known extension", &mac);
        return Ok(None);
    };
    let device = match directory.id_of(DEVICE, name) {
        None if is_known(name) && !directory.by_device.contains_key(name) => {
            return Err(format!("{name} has several devices or none: name the device"));
        }
        device => device.map_or(name, String::as_str),
    };
    Ok(Some((
        mac,
        Body::from([
            ("vendor".to_owned(), vendor.into()),
            ("device".to_owned(), device.into()),
        ]),
    )))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::import::list::testing;

    #[test]
    fn a_number_stands_for_its_users_only_device() {
        let read = |text| testing::read(&FEATURE.list.unwrap(), text).unwrap();
        for text in [
            "MAC Address;Brand;Ext.\n00:00:5E:00:53:10;Polycom;1001",
            "1001\t00-00-5E-00-53-10\tPoly",
            "mac,vendor,device\n00005e005310,poly,desk",
        ] {
            assert_eq!(read(text)[0], "00005e005310 {device:desk,vendor:poly}", "{text}");
        }
        assert_eq!(
            read("User,Model,MAC\nalice,Polycom VVX 450,0000.5e00.5310"),
            ["00005e005310 {device:desk,model:Polycom VVX 450,vendor:poly}"]
        );
        assert_eq!(
            read("00005e005310,snom,1002"),
            ["line 1: 1002 has several devices or none: name the device"]
        );
        assert_eq!(
            read("00005e005310,1001"),
            ["line 1: the vendor is missing: add a column `vendor`"]
        );
    }
}
