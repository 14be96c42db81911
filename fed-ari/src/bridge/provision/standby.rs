//! Keeps the pushed objects and the variables of numbers in the [standby configuration](crate::standby).

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use tokio::{
    task::coop::consume_budget,
    time::{Instant, sleep, timeout},
};

use super::apply::{ApplyError, Probes, told};
use crate::{
    bridge::blocking,
    client::AriClient,
    plan::payload::{self, Probed},
    port::{MapPort, MapSnapshot},
    render::{Scope, Target},
    standby::{Part, Requests, Standby},
};

/// How often the folder and the ARI password are checked.
const RECHECK: Duration = Duration::from_secs(5);

/// Each save renders the whole map, so the pause after it is this many times as long as it took.
const PAUSE_FACTOR: u32 = 20;
const SHORTEST_PAUSE: Duration = Duration::from_secs(1);

/// Runs until it is dropped. In `realtime` mode the users are on disk already.
pub(crate) async fn keep_saved(client: AriClient, port: Arc<dyn MapPort>, target: Target, realtime: bool) {
    let probes = Probes::default();
    loop {
        let Some(standby) = Standby::of(&client) else {
            sleep(RECHECK).await;
            continue;
        };
        let (snapshot, password, began) = (port.local(), client.password(), Instant::now());
        let matters = move |change: &_| Scope::of_change(change).is_some_and(|scope| !(realtime && scope.is_of_user()));
        let mut watch = port.watch_only(snapshot.revision, Box::new(matters));
        let is_saved = match requests(&client, &probes, &snapshot, &target, realtime).await {
            Ok(requests) => standby.save(Part::Objects, requests).await,
            Err(error) => {
                tracing::warn!(%error, "failed to render the standby configuration");
                false
            }
        };
        drop(snapshot);
        sleep(SHORTEST_PAUSE.max(began.elapsed() * PAUSE_FACTOR)).await;
        while timeout(RECHECK, watch.next()).await.is_err()
            && is_saved
            && standby.has(Part::Objects)
            && password == client.password()
        {}
    }
}

async fn requests(
    client: &AriClient,
    probes: &Probes,
    snapshot: &MapSnapshot,
    target: &Target,
    realtime: bool,
) -> Result<Requests, ApplyError> {
    let (desired, mut requests) = (
        blocking::render(snapshot, target, realtime).await?,
        Requests::new(client),
    );
    for object in desired.objects.into_values() {
        consume_budget().await;
        let probed = match payload::needs_probe(&object, None) {
            true => probes.of(client, &object).await,
            false => Ok(Arc::new(Probed::default())),
        };
        // The applier reports the objects that are left out here.
        let probed = match probed {
            Err(error) if error.concerns_one_object() => continue,
            probed => probed?,
        };
        if !probed.rejected.iter().any(|name| payload::is_security_option(name)) {
            requests.put(
                object.kind.as_str(),
                &object.id,
                &payload::to_create(&object, &probed).0,
            );
        }
    }
    let names: BTreeSet<&str> = desired.globals.keys().map(String::as_str).collect();
    for (list, listed) in told::lists(names.iter().copied(), &names) {
        requests.set_global(&told::variable(list), &listed);
    }
    for (name, global) in &desired.globals {
        consume_budget().await;
        requests.set_global(name, global.value());
    }
    Ok(requests)
}
