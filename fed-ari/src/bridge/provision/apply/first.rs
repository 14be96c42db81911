//! Decides which objects a returning node provisions before it opens its session.

use std::collections::BTreeSet;

use fed_core::{
    ids::{DeviceId, NodeId},
    kinds::Domain,
    kv::StoreError,
    map::MapView,
};

use super::{Applied, Applier, ApplyError, Before, MANY_SCOPES, Work, endpoint_of};
use crate::{
    bridge::{blocking, registration::drift::read_device_ids},
    client::ObjectType,
    port::MapSnapshot,
    render::{Key, NUMBERS_LOADED, Scope},
};

/// What is provisioned while the node already serves.
pub(crate) struct Deferred {
    /// The most urgent is last. `None` until [`Applier::apply_urgent`] has run.
    pub(crate) devices: Option<Vec<DeviceId>>,
    /// The endpoints among them that Asterisk may have, and for which no binding at this node vouches.
    pub(crate) unverified: BTreeSet<String>,
}

impl Deferred {
    pub(crate) fn is_empty(&self) -> bool {
        self.devices.as_ref().is_some_and(Vec::is_empty)
    }
}

fn bound_at(view: &MapView<'_>, here: NodeId) -> Result<BTreeSet<String>, StoreError> {
    Ok(view
        .bindings_at(here)?
        .into_iter()
        .map(|binding| binding.value.device.into())
        .collect())
}

impl Applier {
    /// The first provisioning of a link. An Asterisk that still has its many devices gets only the trunks.
    pub(crate) async fn apply_first(
        &self,
        snapshot: &MapSnapshot,
        before: Before,
    ) -> Result<(Applied, Deferred), ApplyError> {
        let (map, here) = (snapshot.clone(), self.target.here);
        let read = move || Ok::<_, StoreError>((read_device_ids(&map.view())?, bound_at(&map.view(), here)?));
        if !self.realtime
            && let (all, own) = blocking::run(read).await?
            && all.len() > MANY_SCOPES
            && let Some(sample) = own.first()
            && self.client.get_global(NUMBERS_LOADED).await? == "1"
            && let Ok(Some(_)) = self.client.get_object(ObjectType::Endpoint, sample).await
        {
            let trunks = BTreeSet::from([Scope::Node(here), Scope::Peers]);
            let deferred = Deferred {
                devices: None,
                unverified: all.into_iter().filter(|id| !own.contains(id)).collect(),
            };
            return Ok((self.apply_objects(snapshot, &trunks, |_, _| {}).await?, deferred));
        }
        self.apply_urgent(snapshot, before).await
    }

    /// Surveys all objects, and applies those that cannot wait.
    pub(crate) async fn apply_urgent(
        &self,
        snapshot: &MapSnapshot,
        before: Before,
    ) -> Result<(Applied, Deferred), ApplyError> {
        let mut work = self.survey(snapshot, before).await?;
        let (snapshot, here) = (snapshot.clone(), self.target.here);
        let (deferred, work) = blocking::run(move || (work.defer(&snapshot.view(), here), work)).await;
        Ok((self.reconcile(work.wanted, work.look, &|_| false).await?, deferred?))
    }
}

impl Work {
    /// Takes out what this node's phones need not wait for, if that is much:
    ///
    /// - verifying the devices that Asterisk already has;
    /// - after a restart of Asterisk, the auths and endpoints of the devices that are not bound here. Their aors cannot
    ///   wait, because each would cost a scan of all endpoints. With a domain nothing of this waits, because DNS sends
    ///   phones to every node with a session.
    fn defer(&mut self, view: &MapView<'_>, here: NodeId) -> Result<Deferred, StoreError> {
        let own = bound_at(view, here)?;
        let is_device =
            |id: &String| DeviceId::new(id.as_str()).is_ok_and(|id| matches!(view.device(&id), Ok(Some(_))));
        let endpoints = self.wanted.keys().filter(|(kind, _)| *kind == ObjectType::Endpoint);
        let devices = endpoints.map(|(_, id)| id.clone()).filter(is_device);
        let (mut present, mut absent): (BTreeSet<_>, _) = devices.partition(|id| self.listed.contains(id));
        absent.retain(|id| !own.contains(id));
        if present.len() <= MANY_SCOPES {
            present.clear();
        }
        if absent.len().min(own.len()) <= MANY_SCOPES || !view.records::<Domain>()?.is_empty() {
            absent.clear();
        }
        let waits =
            |(kind, id): &Key| present.contains(endpoint_of(id)) || *kind != ObjectType::Aor && absent.contains(id);
        self.look.retain(|key| !(self.wanted.contains_key(key) && waits(key)));
        self.wanted.retain(|key, _| !waits(key));
        let parse = |id: &String| DeviceId::new(id.as_str()).ok();
        let mut devices = Vec::from_iter(present.iter().filter_map(parse));
        // What has changed during the outage, such as a password, is verified first.
        devices.sort_by_cached_key(|id| {
            let device = view.device(id).ok()??;
            Some(device.modified.max(view.user(&device.value.user).ok()??.modified))
        });
        devices.extend(absent.iter().rev().filter_map(parse));
        Ok(Deferred {
            devices: Some(devices),
            unverified: &present - &own,
        })
    }
}
