//! Finds the federation's users by the numbers and names that files have for them.

use std::collections::{BTreeSet, HashMap};

use fed_core::kinds::Body;
use fed_node_base::records::fields::{numbered_references, spell};
use fed_node_base::records::shape::{Shape, USER};
use fed_node_base::{Exit, Outcome};
use fed_proto::client as pb;

use crate::client::Client;
use crate::client::reads::{all_devices, all_users, place_of};

/// In FreePBX and Issabel, `NUMBER@device` only stands for that extension's mailbox, if it has one.
pub(crate) const ALIAS: &str = "@device";
/// For more numbers, listing all users is cheaper than asking for each.
const FEW: usize = 30;

/// Every value is a user id.
#[derive(Default)]
pub(crate) struct Directory {
    pub(crate) by_number: HashMap<String, String>,
    /// By the device's id in lower case.
    pub(crate) by_device: HashMap<String, String>,
    /// By a mailbox of `app_voicemail`, as `box@context`.
    pub(crate) by_mailbox: HashMap<String, Vec<String>>,
    /// The ids of the devices of each user.
    pub(crate) devices: HashMap<String, Vec<String>>,
}

impl Directory {
    pub(crate) fn new(
        users: impl IntoIterator<Item = pb::User>,
        devices: impl IntoIterator<Item = pb::Device>,
    ) -> Self {
        let mut all = Self::default();
        for user in users {
            let numbers = user.numbers.into_iter().map(|number| (number, user.id.clone()));
            all.by_number.extend(numbers);
            if let Some(mailbox) = user.mailbox.filter(|name| name.contains('@') && !name.ends_with(ALIAS)) {
                all.by_mailbox.entry(mailbox).or_default().push(user.id);
            }
        }
        devices.into_iter().for_each(|device| all.add_device(device));
        all
    }

    pub(crate) fn add_device(&mut self, device: pb::Device) {
        self.by_device
            .insert(device.id.to_ascii_lowercase(), device.user.clone());
        let own = self.devices.entry(device.user).or_default();
        if !own.contains(&device.id) {
            own.push(device.id);
        }
    }

    pub(crate) async fn read(client: &Client) -> Outcome<Self> {
        let users = all_users(client).await?.into_iter().filter_map(|record| record.user);
        let devices = all_devices(client, "", false).await?.into_iter();
        Ok(Self::new(users, devices.filter_map(|record| record.device)))
    }

    /// At least the users who have these numbers.
    pub(crate) async fn of(client: &Client, numbers: BTreeSet<String>) -> Outcome<Self> {
        if numbers.len() > FEW {
            return Self::read(client).await;
        }
        let mut found = Self::default();
        for number in numbers {
            match place_of(client, &number).await {
                Ok(place) => {
                    found.by_number.insert(number, place.user);
                    place
                        .devices
                        .into_iter()
                        .filter_map(|record| record.device)
                        .for_each(|device| found.add_device(device));
                }
                Err(failure) if matches!(failure.exit, Exit::NotFound | Exit::Usage) => {}
                Err(failure) => return Err(failure),
            }
        }
        Ok(found)
    }

    /// The user with this number, or that user's only device. The id of a device stands for itself.
    pub(crate) fn id_of(&self, kind: &str, number: &str) -> Option<&String> {
        let user = self.by_number.get(number);
        match kind {
            USER => user,
            _ if self.by_device.contains_key(&number.to_ascii_lowercase()) => None,
            _ => self
                .devices
                .get(user.map_or(number, String::as_str))
                .filter(|all| all.len() == 1)?
                .first(),
        }
    }

    /// Replaces each number that stands for a user or a device by that id.
    pub(crate) fn resolve(&self, shape: &Shape, body: &mut Body) {
        for (kind, text) in numbered_references(shape, body) {
            if let Some(id) = self.id_of(kind, text) {
                text.clone_from(id);
            }
        }
    }
}

/// The numbers for which [`Directory::resolve`] would look.
pub(crate) fn numbers_in(shape: &Shape, body: &mut Body) -> Vec<String> {
    numbered_references(shape, body)
        .into_iter()
        .map(|(_, text)| text.clone())
        .collect()
}

/// Gives the values of one record their stored spelling, and its references their ids.
pub async fn interpret(client: &Client, shape: &Shape, body: &mut Body) -> Outcome {
    spell(shape, body);
    Directory::of(client, numbers_in(shape, body).into_iter().collect())
        .await?
        .resolve(shape, body);
    Ok(())
}
