//! The registrars: PJSIP's over ARI, and those of the classic drivers over AMI.

use std::{collections::BTreeSet, time::SystemTime};

use async_trait::async_trait;
use fed_core::ids::DeviceId;
use futures::{StreamExt, stream};
use tokio::task::coop::consume_budget;

use super::{contact_list, queue::MANY};
use crate::{
    bridge::backend::{BackendResult, ContactSource},
    classic::{Classic, Driver},
    client::{AriClient, Contact, Ended, Fields, IN_BULK, Listing, patiently},
    port::MapPort,
};

#[async_trait]
impl ContactSource for AriClient {
    async fn candidates(&self) -> BackendResult<Vec<String>> {
        let endpoints = self.endpoints("PJSIP").await?;
        Ok(endpoints.into_iter().map(|endpoint| endpoint.resource).collect())
    }

    async fn list(&self, port: &dyn MapPort, devices: &BTreeSet<String>) -> BackendResult<Listing> {
        let (contacts, to_read) = if devices.len() > MANY
            && let Some(all) = contact_list::list_all(self).await
        {
            contact_list::select(all, devices, SystemTime::now())
        } else {
            (Vec::new(), devices.clone())
        };
        let (mut listing, mut foreign) = (self.live_contacts(to_read).await?, BTreeSet::new());
        listing.contacts.extend(contacts);
        let registered = BTreeSet::from_iter(listing.contacts.iter().map(|contact| contact.aor.as_str()));
        let mut to_check = Vec::from_iter(devices.iter().filter_map(|id| DeviceId::new(id.as_str()).ok()));
        to_check.retain(|device| registered.contains(device.as_str()) || !self.is_unverified(device));
        let check = |device| async move { (self.check_foreign(port, &device).await, device) };
        let mut checks = stream::iter(to_check).map(check).buffer_unordered(IN_BULK);
        while let Some((is_foreign, device)) = checks.next().await {
            consume_budget().await;
            match is_foreign {
                Ok(false) => continue,
                Ok(true) => {}
                Err(error) if error.concerns_one_object() => listing.unread.push((device.to_string(), error)),
                Err(error) => return Err(error.into()),
            }
            foreign.insert(String::from(device));
        }
        listing.contacts.retain(|contact| !foreign.contains(&contact.aor));
        Ok(listing)
    }

    async fn read(&self, device: &str, uri: &str) -> BackendResult<Option<Fields>> {
        Ok(patiently(|| self.contact_fields(device, uri)).await?)
    }

    async fn delete(&self, device: &str, uri: &str) -> BackendResult<bool> {
        Ok(self.delete_contact(device, uri).await?)
    }

    // Not retried: each attempt may cause an event, which the state machine has to expect.
    async fn expire(&self, device: &str, uri: &str) -> BackendResult<bool> {
        Ok(self.run_out(device, uri).await?)
    }

    async fn purge(&self, device: &str, uri: &str) -> BackendResult<Ended> {
        Ok(patiently(|| self.clear_away(device, uri)).await?)
    }

    async fn restore(&self, device: &str, uri: &str, fields: &Fields) -> BackendResult<bool> {
        patiently(|| self.put_contact_back(device, uri, fields)).await?;
        Ok(true)
    }
}

#[async_trait]
impl ContactSource for Classic {
    async fn candidates(&self) -> BackendResult<Vec<String>> {
        let mut peers = Vec::new();
        for driver in self.drivers.classic() {
            peers.extend(driver.registered(&self.ami()?).await?);
        }
        Ok(peers)
    }

    async fn list(&self, port: &dyn MapPort, devices: &BTreeSet<String>) -> BackendResult<Listing> {
        let (ami, mut listing) = (self.ami()?, Listing::default());
        for driver in self.drivers.classic() {
            for device in devices {
                if self.drivers.has_peer(port, driver, device)
                    && let Some(uri) = driver.contact(&ami, device).await?
                {
                    listing
                        .contacts
                        .push(Contact::from_fields(device, &uri, &Fields(Vec::new())));
                    self.reported.lock().entry((driver, device.clone())).or_insert(uri);
                }
            }
        }
        Ok(listing)
    }

    async fn read(&self, device: &str, uri: &str) -> BackendResult<Option<Fields>> {
        let Some(driver) = Driver::of_contact(uri) else {
            return Ok(None);
        };
        let current = driver.contact(&self.ami()?, device).await?;
        Ok((current.as_deref() == Some(uri)).then(|| Fields(Vec::new())))
    }

    async fn delete(&self, device: &str, uri: &str) -> BackendResult<bool> {
        let Some(driver) = Driver::of_contact(uri) else {
            return Ok(false);
        };
        driver.unregister(&self.ami()?, device).await?;
        Ok(true)
    }
}
