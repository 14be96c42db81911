//! Has the IAX2 trunks rewritten when a provider's name gets new addresses. `chan_iax2` resolves names only when it
//! reloads a changed file.

use std::{collections::BTreeSet, net::IpAddr, sync::atomic::Ordering, time::Duration};

use tokio::{net::lookup_host, time::sleep};

use super::{Line, State};
use crate::runtime::{Fault, Services};

const RESOLVE_EVERY: Duration = Duration::from_secs(10);

pub(super) async fn follow(services: &Services) -> Result<(), Fault> {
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
            services.state::<State>().is_iax_stale.store(true, Ordering::Relaxed);
        }
        known = resolved;
        sleep(RESOLVE_EVERY).await;
    }
    Ok(())
}
