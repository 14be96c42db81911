//! Phones that fetch their configuration from the nodes.

mod provisioning;

use std::collections::BTreeMap;
use std::time::SystemTime;

use serde::{Deserialize, Serialize};

pub use provisioning::Provisioning;

use super::site::LEVEL;
use super::{AtEdges, DETAILS_LEVEL, Declaration};
use crate::call::{Check, Objection};
use crate::ids::DeviceId;
use crate::kinds::FieldType::{List, Map, Text};
use crate::kinds::Schema;
use crate::kinds::{Access, Field, Input, InvalidField, Kind, Owner, RecordRef, SetBy, deadline, rules};
use crate::kv::StoreError;
use crate::map::MapView;
use crate::records::{Role, Technology};

pub(super) const FEATURE: Declaration = Declaration::new(&[
    || Schema::new::<Provisioning>(AtEdges::Nothing),
    || Schema::new::<Phone>(AtEdges::Nothing),
]);

/// A phone. The record's id is its MAC address in lower case, without separators.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct Phone {
    /// One of [`Phone::VENDORS`].
    pub vendor: String,
    /// The id of the device as which it registers.
    pub device: String,
    /// The numbers on its lamp keys.
    pub lamp: Vec<String>,
    /// Further keys of its file, in the vendor's names.
    pub keys: BTreeMap<String, String>,
    /// Until when it may ask by its MAC address alone.
    pub enrol: Option<String>,
    /// The secret part of its URL.
    pub url_token: Option<String>,
    /// The device's password, from which the device's digest is computed.
    pub password: Option<String>,
    /// Its model, such as `GRP2615`.
    pub model: Option<String>,
    /// `site` or `user`: whether its site's servers come first in its DNS name. `None` means `user`.
    pub placement: Option<String>,
    /// The password of its menu and web interface. `None` leaves the phone's own.
    pub admin_password: Option<String>,
}

impl Phone {
    /// The vendors whose files the nodes can write.
    pub const VENDORS: [&str; 7] = ["cisco", "fanvil", "grandstream", "linphone", "poly", "snom", "yealink"];

    /// The [`Phone::placement`] of a new phone.
    pub const AT_SITE: &str = "site";

    /// Begins the secrets that `phone lock-out` generates.
    #[doc(hidden)]
    pub const LOCKED: &str = "Locked";

    /// The MAC address of the device's phone, if it has one.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    pub fn of_device(view: &MapView<'_>, device: &DeviceId) -> Result<Option<String>, StoreError> {
        Ok(view.record_of_key(&device_key(device.as_str()))?.map(|phone| phone.id))
    }

    /// Whether the phone cannot use a digest instead of the password.
    #[must_use]
    pub fn needs_password(&self) -> bool {
        !["linphone", "snom"].contains(&self.vendor.as_str())
    }

    /// Whether its enrolment window is open.
    #[must_use]
    pub fn enrols(&self, now: SystemTime) -> bool {
        deadline::time(&self.enrol).is_some_and(|end| now < end)
    }
}

const PLACEMENTS: &[&str] = &[Phone::AT_SITE, "user"];

fn device_key(device: &str) -> String {
    format!("the phone of device |{device}")
}

fn mac(text: &str) -> Option<String> {
    let digits = text.replace([':', '-', '.'], "").to_ascii_lowercase();
    (digits.len() == 12 && digits.bytes().all(|c| c.is_ascii_hexdigit())).then_some(digits)
}

/// A key becomes the name of an XML element or attribute, or the start of a line.
fn check_key(key: &str, value: &str) -> Result<(), InvalidField> {
    let is_name = key.len() <= 100
        && key.starts_with(|c: char| c.is_ascii_alphabetic())
        && key.split('.').all(|part| !part.is_empty())
        && key.bytes().all(|c| c.is_ascii_alphanumeric() || b"._-".contains(&c));
    let why = match (is_name, value.len() <= 500 && !value.contains(char::is_control)) {
        (true, true) => return Ok(()),
        (false, _) => "use up to 100 of A-Z a-z 0-9 . _ - beginning with a letter",
        (_, false) => "its value must be one line of at most 500 bytes",
    };
    Err(InvalidField::new(&format!("key {key}"), why))
}

impl Kind for Phone {
    const NAME: &'static str = "phone";
    const HELP: &'static str = "Phones that configure themselves, by MAC address";
    // Its file holds the device's digest, and further keys may be passwords.
    const ACCESS: Access = Access {
        read: Role::Admin,
        write: Role::Admin,
    };
    #[rustfmt::skip]
    const FIELDS: &'static [Field] = &[
        Field::new("vendor", Text, LEVEL, "cisco, fanvil, grandstream, linphone, poly, snom or yealink")
            .input(Input::Choice(&Self::VENDORS)).required(),
        Field::new("device", Text, LEVEL, "Device as which it registers")
            .input(Input::Reference(&["device"])).required(),
        Field::new("lamp", List, LEVEL, "Number for the next lamp key").labelled("Lamp keys").input(Input::Dialled),
        Field::new("keys", Map, LEVEL, "Further key of its file, in the vendor's names").advanced(),
        Field::deadline("enrol", LEVEL, "How long it may ask by its MAC address alone (at first: 1h)")
            .labelled("Enrolment").advanced().set_by(SetBy::Use),
        Field::secret("url_token", LEVEL, "Secret part of its URL (default: a random one)", |text| {
            let valid = (20..=64).contains(&text.len()) && text.bytes().all(|c| c.is_ascii_alphanumeric());
            valid.then_some(()).ok_or("use 20 to 64 letters and digits")
        }).labelled("URL token").advanced(),
        Field::secret("password", LEVEL, "Password of its device (default: a random one, if needed)", |text| {
            let valid = (1..=64).contains(&text.len()) && text.bytes().all(|c| c.is_ascii_graphic());
            valid.then_some(()).ok_or("use 1 to 64 printable ASCII characters, without spaces")
        }).advanced(),
        Field::new("model", Text, DETAILS_LEVEL, "Its model, such as GRP2615; it decides the keys for lamps"),
        Field::new("placement", Text, DETAILS_LEVEL, "Its server: one of its site (site; at first) or its user's (user)")
            .input(Input::Choice(PLACEMENTS)).advanced().set_by(SetBy::Node),
        Field::secret("admin_password", DETAILS_LEVEL, "Password of its menu and web page (at first: random)", |text| {
            let valid = (6..=30).contains(&text.len()) && text.bytes().all(|c| c.is_ascii_alphanumeric());
            valid.then_some(()).ok_or("use 6 to 30 letters and digits")
        }).labelled("Administrator's password").advanced(),
    ];
    const EXAMPLE: &'static str = concat!(
        r#"{"admin_password":"246813579024","device":"example","enrol":"2030-01-31T18:00:00Z","#,
        r#""keys":{"lang.gui":"German"},"lamp":["1002"],"model":"T54W","#,
        r#""password":"correct-horse","placement":"site","url_token":"0123456789abcdefghij","vendor":"yealink"}"#
    );

    fn canonical_id(text: &str) -> Option<String> {
        mac(text)
    }

    fn validate(&self) -> Result<(), InvalidField> {
        rules::value("vendor", &self.vendor, |text| rules::one_of(text, &Self::VENDORS))?;
        rules::value("device", &self.device, rules::id)?;
        rules::list("lamp", &self.lamp, 20, rules::number)?;
        rules::optional("enrol", &self.enrol, deadline::rule)?;
        rules::optional("model", &self.model, rules::display_name)?;
        rules::optional("placement", &self.placement, |text| rules::one_of(text, PLACEMENTS))?;
        self.keys.iter().try_for_each(|(key, value)| check_key(key, value))
    }

    fn references(&self) -> Vec<RecordRef> {
        vec![Owner::Device.reference(&self.device)]
    }

    fn keys(&self) -> Vec<String> {
        vec![device_key(&self.device)]
    }

    fn objection(&self, check: &Check<'_>) -> Objection {
        if mac(&check.record.id).is_none() {
            return Ok(Some("name it by its MAC address, such as 00:15:65:aa:bb:cc".to_owned()));
        }
        let device = check.view.device(&DeviceId::stored(self.device.clone()))?;
        let is_iax2 = device.is_some_and(|device| device.value.technology == Technology::Iax2);
        Ok(is_iax2.then(|| format!("device {} uses IAX2, and a phone needs SIP", self.device)))
    }
}
