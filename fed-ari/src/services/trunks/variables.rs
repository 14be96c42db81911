//! The global variables with which the dialplan recognizes external numbers, and works without fed-node.

use std::collections::BTreeMap;

use fed_core::{
    kinds::{Schema, Trunk},
    kv::StoreError,
    trunks::{Servers, emergency_routes, outbound_regex},
};

use super::{line::Line, read};
use crate::{
    ami::{Action, Ami, AmiError},
    limits::split_list,
    port::MapPort,
    router::Router,
};

/// Lists the others, so that a restarted fed-node can clear them.
const NAMES: &str = "FED_LINE_VARIABLES";

/// A value that fits into an AMI header.
const LONGEST: usize = 980;

/// Servers to which an inbound call is offered while this fed-node is down.
const RELAYS: usize = 3;

type Values = BTreeMap<String, String>;

pub(super) async fn render(port: &dyn MapPort, router: &Router) -> Result<Values, StoreError> {
    let (snapshot, mut values) = (port.local(), Values::new());
    if snapshot.view().record_count(Schema::of::<Trunk>())? == 0 {
        return Ok(values);
    }
    let list = |items: Vec<String>| split_list(&items.join("&"), LONGEST).0.to_owned();
    let servers = Servers::read(&snapshot.view(), port.here())?;
    let mut relays = Vec::new();
    for node in servers.others().into_iter().take(RELAYS) {
        relays.extend(router.relay_leg(node.id).await?);
    }
    values.insert("FED_RELAYS".to_owned(), list(relays));
    values.insert("FED_RELAY_KEY".to_owned(), router.relay_key()?);
    let regex = outbound_regex(&snapshot.view(), LONGEST)?;
    if !regex.is_empty() {
        values.insert("FED_OUTBOUND".to_owned(), format!("|{regex}"));
    }
    let routes = emergency_routes(&snapshot.view())?;
    for (dialled, outbound) in routes {
        let (attempts, mut legs) = (outbound.attempts(&snapshot.view(), &servers, "", 0)?, Vec::new());
        for attempt in attempts {
            let (kind, leg) = match attempt.node == port.here() {
                true => (
                    "local",
                    Line::find(port, &attempt.trunk)?.map(|line| line.dial_string(&outbound.number)),
                ),
                false => ("relay", router.relay_leg(attempt.node).await?),
            };
            let caller_id = attempt.caller_id.unwrap_or_default();
            legs.extend(leg.map(|leg| format!("{kind}|{}|{caller_id}|{leg}", attempt.trunk)));
        }
        values.insert(format!("FED_SOS_{dialled}"), list(legs));
    }
    values.insert(NAMES.to_owned(), list(values.keys().cloned().collect()));
    Ok(values)
}

/// What Asterisk is known to hold; `None` at first.
#[derive(Default)]
pub(super) struct Variables(Option<Values>);

impl Variables {
    pub(super) async fn sync(&mut self, ami: &Ami, wanted: Values) -> Result<(), AmiError> {
        if wanted.is_empty() && self.0.as_ref() == Some(&wanted) {
            return Ok(());
        }
        // A reload with `clearglobalvars` removes them all.
        let names = read(ami, NAMES).await?;
        let written = self.0.take().filter(|_| !names.is_empty()).unwrap_or_default();
        let mut changes = Values::new();
        if !names.is_empty() {
            let old = names
                .split('&')
                .chain([NAMES])
                .chain(written.keys().map(String::as_str));
            changes.extend(old.map(|name| (name.to_owned(), String::new())));
        }
        changes.extend(wanted.clone());
        changes.retain(|name, value| written.get(name) != Some(&*value));
        for (name, value) in changes {
            ami.send(Action::new("Setvar").with("Variable", name).with("Value", value))
                .await?;
        }
        self.0 = Some(wanted);
        Ok(())
    }
}
