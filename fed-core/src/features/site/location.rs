//! The companion of a device that is always at one place.

use serde::{Deserialize, Serialize};

use super::record::description;
use super::{LEVEL, Site, exist};
use crate::ids::DeviceId;
use crate::kinds::FieldType::Text;
use crate::kinds::{Access, Field, Input, InvalidField, Kind, Owner, RecordRef, rules};
use crate::kv::StoreError;
use crate::map::MapView;

/// Where a device is, whatever network it registers from.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct Location {
    /// The id of its [`Site`].
    pub site: String,
    /// Where it is within the site.
    pub detail: Option<String>,
    /// Replaces [`Site::callback`].
    pub callback: Option<String>,
}

impl Location {
    /// That of a device, if it has one.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    pub fn of(view: &MapView<'_>, device: &DeviceId) -> Result<Option<Self>, StoreError> {
        if !exist(view)? {
            return Ok(None);
        }
        Ok(view.record::<Self>(device.as_str())?.map(|record| record.value))
    }
}

impl Kind for Location {
    const NAME: &'static str = "location";
    const HELP: &'static str = "Sites, rooms and callback numbers of devices that stay in one place";
    const ACCESS: Access = rules::OPERATOR;
    #[rustfmt::skip]
    const FIELDS: &'static [Field] = &[
        Field::new("site", Text, LEVEL, "Site of the device, whatever network it registers from")
            .input(Input::Reference(&["site"])).required(),
        Field::new("detail", Text, LEVEL, "Floor or room, for alerts"),
        Field::new("callback", Text, LEVEL, "Number that its emergency calls present (default: the site's)").phone_number()
            .labelled("Callback number"),
    ];
    const EXAMPLE: &'static str = r#"{"callback":"+12025550112","detail":"Floor 2","site":"example"}"#;
    const OWNER: Option<Owner> = Some(Owner::Device);

    fn validate(&self) -> Result<(), InvalidField> {
        rules::value("site", &self.site, rules::id)?;
        rules::optional("detail", &self.detail, description)?;
        rules::optional("callback", &self.callback, rules::external_number)
    }

    fn references(&self) -> Vec<RecordRef> {
        vec![RecordRef::new(Site::NAME, &self.site)]
    }
}
