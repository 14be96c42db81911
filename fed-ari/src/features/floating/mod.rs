//! What a candidate of a floating address does besides taking its phones, which is the registration machine's job.

mod dialogs;
pub(crate) mod handover;
pub(super) mod inspect;
pub(crate) mod lamps;
mod mirror;
pub(crate) mod rehearsal;
mod resume;
pub(super) mod switched;
mod witness;

use std::sync::Arc;

use self::{dialogs::Dialog, lamps::Subscription, mirror::Mirror};
use crate::{
    call::{Feature, Router},
    live::Key,
    runtime::{Services, floating::Address, link},
};

pub(super) const FEATURE: Feature = Feature::new(&[]).with_task(|services, router| {
    Mirror::<Dialog>::serve(&services);
    Mirror::<Subscription>::serve(&services);
    rehearsal::serve(&services);
    Box::pin(async move { run(&services, &router).await })
});

/// Does nothing unless this node is a candidate.
async fn run(services: &Arc<Services>, router: &Router) {
    let mut addresses = services.floating.own.subscribe();
    loop {
        let own = addresses.borrow_and_update().clone();
        let work = async {
            if !own.is_empty() {
                Box::pin(as_candidate(services, router, &own)).await;
            }
            std::future::pending().await
        };
        tokio::select! {
            () = work => {}
            _ = addresses.changed() => {}
        }
    }
}

async fn as_candidate(services: &Arc<Services>, router: &Router, own: &[Address]) {
    let (calls, subscriptions) = (
        services.state::<Mirror<Dialog>>(),
        services.state::<Mirror<Subscription>>(),
    );
    tokio::join!(
        link::repeat("the dialogs of floating addresses", || {
            calls.share(services, own, dialogs::collect(services, own))
        }),
        link::repeat("the subscriptions of floating addresses", || {
            subscriptions.share(services, own, lamps::collect(services, own))
        }),
        resume::follow(services, router),
        lamps::follow(services),
        switched::follow(services),
        handover::follow(services, own),
    );
}

/// The channel of one of this server's own dialogs on a floating address.
pub(super) fn own_channel(services: &Services, key: &Key) -> Option<String> {
    let mirror = services.state::<Mirror<Dialog>>();
    let channel = mirror.own.borrow().as_ref()?.get(key)?.channel.clone();
    Some(channel)
}

/// A floating address as one of its candidates sees it.
#[derive(Debug)]
#[non_exhaustive]
pub struct Candidature {
    /// The address.
    pub address: std::net::IpAddr,
    /// For how long this server has held it.
    pub held_for: Option<std::time::Duration>,
    /// How many servers hold it, as far as this one can reach them.
    pub holders: usize,
    /// Whether another candidate has reported that it could take it over.
    pub has_heir: bool,
}

impl Services {
    /// The floating addresses for which this node is a candidate.
    #[doc(hidden)]
    pub fn candidatures(&self) -> Vec<Candidature> {
        let (holdings, own) = (self.floating.current(), self.floating.own.borrow().clone());
        Vec::from_iter(own.into_iter().map(|address| Candidature {
            address: address.ip,
            held_for: (holdings.held().find(|(held, _)| *held == address.ip)).map(|(_, of)| of.began.elapsed()),
            holders: self.holders(address.ip).len(),
            has_heir: self.floating.is_any_ready(&address.candidates),
        }))
    }
}
