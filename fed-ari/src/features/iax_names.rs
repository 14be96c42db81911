//! Reloads `chan_iax2` when the name of an IAX2 provider gets new addresses. It resolves names only at a reload.

use std::{collections::BTreeSet, net::IpAddr, time::Duration};

use tokio::{net::lookup_host, time::sleep};

use super::trunk::Line;
use crate::{
    call::Feature,
    runtime::{Fault, Services, link},
};

pub(super) const FEATURE: Feature = Feature::new(&[]).with_task(|services, _| {
    Box::pin(async move { link::repeat("lookups of IAX2 providers", || follow(&services)).await })
});

const RESOLVE_EVERY: Duration = Duration::from_secs(10);

async fn follow(services: &Services) -> Result<(), Fault> {
    let ami = services.connected().await;
    let mut known = BTreeSet::new();
    while !ami.is_closed() {
        let providers = Line::all_here(&*services.port)?.into_iter().map(|line| line.provider);
        let named = providers.filter(|provider| provider.is_iax2() && provider.host.parse::<IpAddr>().is_err());
        let mut resolved = BTreeSet::new();
        for name in BTreeSet::from_iter(named.map(|provider| provider.host)) {
            if let Ok(addresses) = lookup_host((name.as_str(), 0)).await {
                resolved.insert((name.clone(), BTreeSet::from_iter(addresses)));
            }
        }
        // A failed lookup causes no reload, so Asterisk keeps the address that it has.
        if !resolved.is_subset(&known) {
            ami.command("iax2 reload").await?;
        }
        known = resolved;
        sleep(RESOLVE_EVERY).await;
    }
    Ok(())
}
