//! Decides which objects a returning node provisions before it opens its session.

use std::collections::BTreeSet;

use fed_core::{
    ids::{DeviceId, NodeId},
    kinds::Domain,
    kv::StoreError,
    map::MapView,
};

use super::{Applied, Applier, ApplyError, Before, MANY_SCOPES, Work, endpoint_of};
use crate::{bridge::blocking, client::ObjectType, port::MapSnapshot, render::Key};

/// What is provisioned while the node already serves.
pub(crate) struct Deferred {
    pub(crate) devices: BTreeSet<DeviceId>,
    /// The endpoints among them that Asterisk has, and for which no binding at this node vouches.
    pub(crate) unverified: BTreeSet<String>,
}

impl Applier {
    /// The first provisioning of a link.
    pub(crate) async fn apply_first(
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
        let own = BTreeSet::from_iter(
            view.bindings_at(here)?
                .into_iter()
                .map(|binding| String::from(binding.value.device)),
        );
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
        Ok(Deferred {
            devices: present.union(&absent).filter_map(|id| id.parse().ok()).collect(),
            unverified: &present - &own,
        })
    }
}
