//! Learns of the emergency calls at this server. The dialplan places them by itself, so nothing here can delay one.

use std::{sync::Arc, time::Duration};

use fed_core::{
    features::site::Sites,
    ids::{DeviceId, NodeId},
    kv::StoreError,
    map::MapView,
};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::{alert, callback};
use crate::{
    ami::Action,
    call::behind::has_sites,
    runtime::{Fault, Recent, Services},
};

/// The latest calls, newest first; see `fed-site`.
const CALLS: &str = "FED_EMERGENCY_CALLS";

/// The newest of those that a fed-node has handled, so that its successor does not alert again.
const HANDLED: &str = "FED_EMERGENCY_HANDLED";

/// AMI withholds an event that a caller's text could have forged.
const RECHECK: Duration = Duration::from_secs(5);

/// A caller who dials again within this time causes no further alert.
const REDIAL: Duration = Duration::from_secs(30);

/// One emergency call. Nodes exchange it as JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Emergency {
    /// Unix seconds.
    pub(super) at: i64,
    pub(super) dialled: String,
    pub(super) site: String,
    /// The endpoint of the channel, which need not be a device.
    pub(super) device: Option<DeviceId>,
    /// Instead, an endpoint of the server's own files that is another phone than the device of this name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) namesake: Option<DeviceId>,
    /// The caller ID, for a caller without a device.
    pub(super) caller: String,
}

impl Emergency {
    /// Reads `time~number~site~device~caller&`. The last entry of a list may be cut off.
    pub(super) fn parse(entry: &str) -> Option<Self> {
        let [at, dialled, site, device, caller] = Vec::from_iter(entry.strip_suffix('&')?.split('~'))[..] else {
            return None;
        };
        Some(Self {
            at: at.parse().ok()?,
            dialled: dialled.to_owned(),
            site: site.to_owned(),
            device: DeviceId::new(device).ok(),
            namesake: device.strip_prefix('+').and_then(|name| name.parse().ok()),
            caller: caller.to_owned(),
        })
    }

    /// The endpoint that has called.
    pub(super) fn endpoint(&self) -> Option<&DeviceId> {
        self.device.as_ref().or(self.namesake.as_ref())
    }

    /// Whether the node `from` may report it. An edge node may do so only for its own site, or for one of its phones.
    pub(super) fn is_credible(&self, view: &MapView<'_>, from: NodeId) -> Result<bool, StoreError> {
        let is_number =
            |text: &str| text.len() <= 25 && text.bytes().all(|c| c.is_ascii_digit() || b"+*#".contains(&c));
        if !is_number(&self.caller) || !is_number(&self.dialled) {
            return Ok(false);
        }
        if view
            .node(from)?
            .is_some_and(|node| !fed_core::edge::is_edge(&node.value))
        {
            return Ok(true);
        }
        let device = self.device.as_ref().map(|id| view.device(id)).transpose()?.flatten();
        let device = device.map(|device| device.value.id);
        let bindings = device.as_ref().map(|id| view.bindings_of(id)).transpose()?;
        let is_there = bindings.is_none_or(|bindings| bindings.iter().any(|binding| binding.value.node == from));
        let sites = Sites::read(view)?;
        Ok(is_there
            && sites
                .of_caller(view, device.as_ref(), from)?
                .is_some_and(|(id, _)| id == self.site))
    }
}

pub(super) fn now() -> i64 {
    jiff::Timestamp::now().as_second()
}

/// The callers who were the subject of an alert just now.
struct Alerted(Recent<(Option<DeviceId>, String)>);

impl Default for Alerted {
    fn default() -> Self {
        Self(Recent::new(REDIAL))
    }
}

/// Alerts the site's recipients, and prepares for the dispatcher's call back. Returns at once.
pub(crate) fn report(services: &Arc<Services>, call: Emergency) {
    callback::expect(services, &call);
    let (alerted, caller) = (services.state::<Alerted>(), (call.device.clone(), call.caller.clone()));
    if !alerted.0.holds(&caller) {
        alerted.0.note(caller);
        tracing::warn!(dialled = call.dialled, site = call.site, device = ?call.device, "emergency call");
        alert::raise(services, &call);
    }
}

/// Splits a list of [`CALLS`] into those after the entry `handled` and the others, each oldest first.
fn split(list: &str, handled: &str) -> [Vec<Emergency>; 2] {
    let known = list.find(handled).filter(|_| !handled.is_empty());
    let (new, old) = list.split_at(known.unwrap_or(list.len()));
    [new, old].map(|part| part.split_inclusive('&').rev().filter_map(Emergency::parse).collect())
}

/// Runs until the AMI connection ends. Calls that were made while fed-node was down are reported late.
pub(super) async fn follow(services: &Arc<Services>) -> Result<(), Fault> {
    let ami = services.connected_for_cdr().await;
    let (mut events, mut is_first) = (ami.events(&["UserEvent"]), true);
    loop {
        if has_sites(&services.port.local().view()) {
            let list = ami.variable("", CALLS).await?;
            let [new, old] = split(&list, &ami.variable("", HANDLED).await?);
            for call in old.iter().filter(|_| is_first) {
                callback::expect(services, call);
            }
            if let Some(newest) = list.split_inclusive('&').next().filter(|_| !new.is_empty()) {
                new.into_iter().for_each(|call| report(services, call));
                ami.send(Action::new("Setvar").with("Variable", HANDLED).with("Value", newest))
                    .await?;
            }
            is_first = false;
        }
        let next = async {
            while let Some(event) = events.recv().await {
                if (event.get("UserEvent"), event.get("Context")) == ("FedEmergency", "fed-site") {
                    return Some(Emergency::parse(event.get("Call")));
                }
            }
            None
        };
        match timeout(RECHECK, next).await {
            // Of two simultaneous calls, the list can lack one.
            Ok(Some(Some(call))) => report(services, call),
            Ok(None) => return Ok(()),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, test_runner::RngSeed};

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(47), failure_persistence: None, ..Default::default() })]

        #[test]
        fn a_list_that_is_cut_anywhere_yields_its_whole_entries_once(count in 0..9_i64, handled in 0..9_i64, length in 0..300_usize) {
            let entry = |at: i64| format!("{}~112~berlin~ann~1001&", 1_800_000_000 + at);
            let mut list: String = (0..count).rev().map(entry).collect();
            list.truncate(length);
            let kept = count - list.matches('&').count() as i64..count;
            let [new, old] = split(&list, &entry(handled)).map(|calls| Vec::from_iter(calls.iter().map(|call| call.at % 10)));
            prop_assert_eq!([old.clone(), new].concat(), Vec::from_iter(kept.clone()));
            prop_assert_eq!(old.last().copied(), kept.contains(&handled).then_some(handled));
        }
    }

    mod fuzz {
        #[test]
        fn damaged_lists_of_emergency_calls_are_skipped() {
            let corpus = [b"1800000000~112~berlin~ann~1001&1700000000~911~nyc~~+1555&".to_vec()];
            crate::fuzzing::fuzz("emergency calls", &corpus, &["~", "&", "-"], |bytes| {
                !super::split(&String::from_utf8_lossy(bytes), "~911")[0].is_empty()
            });
        }
    }
}
