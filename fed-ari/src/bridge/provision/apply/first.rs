//! Decides which objects a returning node provisions before it opens its session.

use std::collections::BTreeSet;

use fed_core::{
    ids::{DeviceId, NodeId, Revision},
    kv::StoreError,
    map::MapView,
};

use super::{Applied, Applier, ApplyError, Before, MANY_SCOPES, Work, endpoint_of};
use crate::{
    bridge::blocking,
    client::ObjectType,
    port::MapSnapshot,
    render::{Key, NUMBERS_LOADED, Scope},
};

/// What is provisioned while the node already serves.
pub(crate) struct Deferred {
    pub(crate) stage: Stage,
    /// The endpoints among them that Asterisk may have, and for which no binding at this node vouches.
    pub(crate) unverified: BTreeSet<String>,
}

/// What remains of the first provisioning.
#[derive(PartialEq, Eq)]
pub(crate) enum Stage {
    /// [`Applier::apply_skipped`] has yet to run.
    Survey,
    /// These devices, with the most urgent last, and then a pass over everything.
    Devices(Vec<DeviceId>),
    Complete,
}

impl Stage {
    pub(crate) fn has_devices(&self) -> bool {
        matches!(self, Self::Devices(devices) if !devices.is_empty())
    }
}

fn bound_at(view: &MapView<'_>, here: NodeId) -> Result<BTreeSet<String>, StoreError> {
    Ok(view
        .bindings_at(here)?
        .into_iter()
        .map(|binding| binding.value.device.into())
        .collect())
}

/// The device, if it has changed after `since`. Its old password must not work once the node routes calls.
fn changed(view: &MapView<'_>, id: &str, since: Option<Revision>) -> Option<Scope> {
    let device = view.device(&id.parse().ok()?).ok()??;
    (device.modified > since?).then_some(Scope::Device(device.value.id))
}

impl Applier {
    /// The first provisioning of a link. An Asterisk that still has its many devices gets only the trunks, and
    /// the devices that have changed after the sync `watermark`.
    pub(crate) async fn apply_first(
        &self,
        snapshot: &MapSnapshot,
        before: Before,
        watermark: Option<Revision>,
    ) -> Result<(Applied, Deferred), ApplyError> {
        let (map, here) = (snapshot.clone(), self.target.here);
        let read = move || {
            let view = map.view();
            let all = blocking::device_ids(&view)?;
            let scopes = BTreeSet::from_iter(all.iter().filter_map(|id| changed(&view, id, watermark)));
            Ok::<_, StoreError>((all, bound_at(&view, here)?, scopes))
        };
        if !self.realtime
            && watermark.is_some()
            && let (all, own, mut scopes) = blocking::run(read).await?
            && all.len() > MANY_SCOPES
            && scopes.len() <= MANY_SCOPES
            && let Some(sample) = own.first()
            && self.client.get_global(NUMBERS_LOADED).await? == "1"
            && let Ok(Some(_)) = self.client.get_object(ObjectType::Endpoint, sample).await
        {
            scopes.extend([Scope::Node(here), Scope::Peers]);
            let deferred = Deferred {
                stage: Stage::Survey,
                unverified: all.into_iter().filter(|id| !own.contains(id)).collect(),
            };
            return Ok((self.apply_objects(snapshot, &scopes, |_, _| {}).await?, deferred));
        }
        self.apply_urgent(snapshot, before, watermark).await
    }

    /// Makes up for the survey that [`Applier::apply_first`] has skipped. The changed devices are applied already.
    pub(crate) async fn apply_skipped(&self) -> Result<(Applied, Deferred), ApplyError> {
        let snapshot = self.port.local();
        self.apply_urgent(&snapshot, Before::Somebody, Some(snapshot.revision))
            .await
    }

    /// Surveys all objects, and applies those that cannot wait.
    async fn apply_urgent(
        &self,
        snapshot: &MapSnapshot,
        before: Before,
        watermark: Option<Revision>,
    ) -> Result<(Applied, Deferred), ApplyError> {
        let mut work = self.survey(snapshot, before).await?;
        let (snapshot, here) = (snapshot.clone(), self.target.here);
        let (deferred, work) = blocking::run(move || (work.defer(&snapshot.view(), here, watermark), work)).await;
        Ok((self.reconcile(work.wanted, work.look, &|_| false).await?, deferred?))
    }
}

impl Work {
    /// Takes out the verification of the devices that Asterisk already has, if those are many. A missing device never
    /// waits: its phone gets 401 meanwhile, also for an emergency call. Without a watermark, any password may be old.
    fn defer(&mut self, view: &MapView<'_>, here: NodeId, watermark: Option<Revision>) -> Result<Deferred, StoreError> {
        let own = bound_at(view, here)?;
        let is_device =
            |id: &String| DeviceId::new(id.as_str()).is_ok_and(|id| matches!(view.device(&id), Ok(Some(_))));
        let endpoints = self.wanted.keys().filter(|(kind, _)| *kind == ObjectType::Endpoint);
        let devices = endpoints.map(|(_, id)| id.clone()).filter(is_device);
        let is_unchanged = |id: &String| self.listed.contains(id) && changed(view, id, watermark).is_none();
        let mut present = BTreeSet::from_iter(devices.filter(is_unchanged));
        if present.len() <= MANY_SCOPES {
            present.clear();
        }
        let waits =
            |(kind, id): &Key| present.contains(endpoint_of(id)) && (*kind != ObjectType::Auth || watermark.is_some());
        self.look.retain(|key| !(self.wanted.contains_key(key) && waits(key)));
        self.wanted.retain(|key, _| !waits(key));
        let parse = |id: &String| DeviceId::new(id.as_str()).ok();
        let mut devices = Vec::from_iter(present.iter().filter_map(parse));
        // What has changed most recently is verified first.
        devices.sort_by_cached_key(|id| {
            let device = view.device(id).ok()??;
            Some(device.modified.max(view.user(&device.value.user).ok()??.modified))
        });
        Ok(Deferred {
            stage: if devices.is_empty() {
                Stage::Complete
            } else {
                Stage::Devices(devices)
            },
            unverified: &present - &own,
        })
    }
}
