//! The `device-options` records, as the user, device and import commands read and write them.

use std::collections::HashMap;

use fed_core::kinds::{Body, DeviceOptions, Schema};
use fed_node_base::{Exit, Outcome};
use fed_proto::client as pb;
use serde_json::Value;

use super::Client;
use super::records::{self, Fetched};

/// The options of devices as they were read, by device id.
#[derive(Debug, Default)]
pub struct StoredOptions(HashMap<String, Fetched>);

fn schema() -> &'static Schema {
    Schema::of::<DeviceOptions>()
}

impl StoredOptions {
    pub async fn all(client: &Client) -> Outcome<Self> {
        let records = records::list(client, schema(), false).await?.into_iter();
        Ok(Self(records.map(|record| (record.id.clone(), record)).collect()))
    }

    pub async fn of(client: &Client, device: &str) -> Outcome<Self> {
        match records::get(client, schema(), device).await {
            Ok(record) => Ok(Self(HashMap::from([(device.to_owned(), record)]))),
            Err(failure) if failure.exit == Exit::NotFound => Ok(Self::default()),
            Err(failure) => Err(failure),
        }
    }

    pub fn merged(parts: Vec<Self>) -> Self {
        Self(parts.into_iter().flat_map(|part| part.0).collect())
    }

    pub fn get(&self, device: &str) -> DeviceOptions {
        self.edited(device, None, None)
    }

    /// The device's options with these values: `None` keeps the stored one, an empty text clears it.
    pub fn edited(&self, device: &str, profile: Option<&str>, auth_name: Option<&str>) -> DeviceOptions {
        let stored = |field: &str| self.0.get(device)?.body.get(field)?.as_str();
        DeviceOptions::new(profile.or(stored("profile")), auth_name.or(stored("auth_name")))
    }

    /// The write that must accompany a put of the device, if any. An unchanged authentication name is stated again,
    /// because a node accepts a new digest only together with the name that it was computed from.
    pub fn put(&self, device: &str, options: &DeviceOptions) -> Outcome<Option<pb::record_write::What>> {
        if *options == self.get(device) && options.auth_name.is_none() {
            return Ok(None);
        }
        let revision = self.0.get(device).map(|stored| stored.revision);
        records::put(schema(), device, &self.body(device, options), revision).map(Some)
    }

    /// As [`Self::put`], for an import. `restates` is for a device that is written too.
    pub(crate) fn change(
        &self,
        device: &str,
        options: &DeviceOptions,
        restates: bool,
    ) -> Option<(Option<Fetched>, Body)> {
        let is_needed = *options != self.get(device) || restates && options.auth_name.is_some();
        is_needed.then(|| (self.0.get(device).cloned(), self.body(device, options)))
    }

    fn body(&self, device: &str, options: &DeviceOptions) -> Body {
        let mut body = self.0.get(device).map(|stored| stored.body.clone()).unwrap_or_default();
        body.insert("profile".to_owned(), Value::from(options.profile.clone()));
        body.insert("auth_name".to_owned(), Value::from(options.auth_name.clone()));
        body
    }
}
