//! The global variables with which the dialplan recognizes external numbers, and works without fed-node.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use fed_core::{
    features::site::Sites,
    ids::NodeId,
    kinds::{Schema, Trunk},
    kv::StoreError,
    services::{DEFAULT_EMERGENCY_PROGRESS_TIMEOUT, EMERGENCY_PROGRESS_TIMEOUT},
    trunks::{Servers, emergency_routes, outbound_regex},
};
use futures::future::join_all;

use super::drop_repeat;
use crate::{
    ami::{Action, Ami, AmiError},
    call::Router,
    classic::ROUTES,
    features::{
        site,
        trunk::{Line, RECHECK, matters, read},
    },
    limits::split_list,
    port::MapPort,
    runtime::{Fault, Follower, Services},
    sip,
    standby::{Part, Requests, Standby},
};

/// Lists the others, so that a restarted fed-node can clear them.
const NAMES: &str = "FED_LINE_VARIABLES";

/// A value that fits into an AMI header.
const LONGEST: usize = 980;

/// Servers to which an inbound call is offered while this fed-node is down.
const RELAYS: usize = 3;

const PROBE_ATTEMPTS: usize = 2;
const PROBE_TIMEOUT: Duration = Duration::from_millis(400);

type Values = BTreeMap<String, String>;

fn list(items: &[String]) -> String {
    split_list(&items.join("&"), LONGEST).0.to_owned()
}

async fn render(port: &dyn MapPort, router: &Router) -> Result<Values, StoreError> {
    let snapshot = port.local();
    let sites = Sites::read(&snapshot.view())?;
    let mut values = site::variables(&snapshot.view(), &sites, port.here())?;
    if snapshot.view().record_count(Schema::of::<Trunk>())? > 0 {
        let servers = Servers::read(&snapshot.view(), port.here())?;
        let mut relays = Vec::new();
        for node in servers.others().into_iter().take(RELAYS) {
            relays.extend(router.relay_leg(node.id).await?);
        }
        values.insert("FED_RELAYS".to_owned(), list(&relays));
        values.insert("FED_RELAY_KEY".to_owned(), router.relay_key()?);
        let regex = outbound_regex(&snapshot.view(), LONGEST)?;
        if !regex.is_empty() {
            values.insert("FED_OUTBOUND".to_owned(), format!("|{regex}"));
        }
        let wait = snapshot.view().setting(EMERGENCY_PROGRESS_TIMEOUT)?;
        let wait = wait
            .as_ref()
            .map_or(DEFAULT_EMERGENCY_PROGRESS_TIMEOUT, |set| set.value.as_str());
        values.insert("FED_EMERGENCY_WAIT".to_owned(), wait.to_owned());
        values.extend(emergency_legs(port, router, &servers, &sites).await?);
    }
    values.extend(name_lists(&values));
    Ok(values)
}

/// The legs of each emergency number, for callers without a site and for those of each site.
async fn emergency_legs(
    port: &dyn MapPort,
    router: &Router,
    servers: &Servers,
    sites: &Sites,
) -> Result<Values, StoreError> {
    let (snapshot, mut routes) = (port.local(), Vec::new());
    for (dialled, outbound) in emergency_routes(&snapshot.view())? {
        let of_sites = sites.iter().map(|(id, site)| (format!("~{id}"), Some(site)));
        for (suffix, site) in of_sites.chain([(String::new(), None)]) {
            let attempts = outbound.clone().at(site).attempts(&snapshot.view(), servers, "", 0)?;
            routes.push((format!("FED_SOS_{dialled}{suffix}"), outbound.number.clone(), attempts));
        }
    }
    let attempts = routes.iter().flat_map(|(.., attempts)| attempts);
    let (nodes, mut relays) = (BTreeSet::from_iter(attempts.map(|of| of.node)), BTreeMap::new());
    for node in nodes.iter().filter(|node| **node != port.here()) {
        relays.insert(*node, router.relay_leg(*node).await?);
    }
    let (dead, mut values) = (dead(port, nodes).await, Values::new());
    for (name, number, mut attempts) in routes {
        attempts.sort_by_key(|attempt| dead.contains(&attempt.node));
        let mut legs = Vec::new();
        for attempt in attempts {
            let both = |line: Line| format!("{}|{}", line.dial_string(&number), line.forced_dial_string(&number));
            let (kind, leg) = match relays.get(&attempt.node) {
                None => ("local", Line::find(port, &attempt.trunk)?.map(both)),
                Some(leg) => ("relay", leg.clone()),
            };
            let mark = if attempt.takes_callback { "~" } else { "" };
            let caller_id = attempt.caller_id.unwrap_or_default();
            legs.extend(leg.map(|leg| format!("{kind}|{}|{mark}{caller_id}|{leg}", attempt.trunk)));
        }
        while legs.join("&").len() > LONGEST && drop_repeat(&mut legs, |leg| leg.split('|').nth(1).unwrap_or_default())
        {
        }
        values.insert(name, list(&legs));
    }
    // The dialplan recognizes an emergency number by the list for callers without a site, so that must not be empty.
    for (name, legs) in values.clone().iter().filter(|(_, legs)| !legs.is_empty()) {
        let plain = name.split_once('~').and_then(|(plain, _)| values.get_mut(plain));
        if let Some(plain) = plain.filter(|plain| plain.is_empty()) {
            *plain = list(&Vec::from_iter(legs.split('&').map(without_callback)));
        }
    }
    Ok(values)
}

/// A site's leg for other callers, who must not present its callback number.
fn without_callback(leg: &str) -> String {
    let field = |(index, field)| if index == 2 { "" } else { field };
    Vec::from_iter(leg.split('|').enumerate().map(field)).join("|")
}

/// [`NAMES`], and as many further lists as the names need. Each list begins with the name of the next.
fn name_lists(values: &Values) -> Values {
    let (all, mut lists) = (Vec::from_iter(values.keys().cloned()).join("&"), Values::new());
    let (mut name, mut rest) = (NAMES.to_owned(), all.as_str());
    while !rest.is_empty() {
        let next = format!("{NAMES}_{}", lists.len() + 1);
        let names;
        (names, rest) = split_list(rest, LONGEST - next.len() - 1);
        let link = if rest.is_empty() {
            String::new()
        } else {
            format!("{next}&")
        };
        lists.insert(std::mem::replace(&mut name, next), link + names);
    }
    lists
}

/// The nodes whose server is down. One without a session may have lost only its fed-node, and then still relays.
async fn dead(port: &dyn MapPort, mut nodes: BTreeSet<NodeId>) -> BTreeSet<NodeId> {
    nodes.retain(|node| *node != port.here() && matches!(port.local().view().session_of(*node), Ok(None)));
    let probe =
        |node| async move { (!sip::node_answers(port, node, PROBE_ATTEMPTS, PROBE_TIMEOUT).await).then_some(node) };
    join_all(nodes.into_iter().map(probe))
        .await
        .into_iter()
        .flatten()
        .collect()
}

/// Writes the copy that the dialplan of a server without ARI reads, which survives a restart.
async fn store(ami: &Ami, wanted: &Values) -> Result<(), AmiError> {
    let action = |action, name: &str| Action::new(action).with("Family", ROUTES).with("Key", name);
    let mut present = ami.database(ROUTES).await?;
    for (name, value) in wanted.iter().filter(|(_, value)| !value.is_empty()) {
        if present.remove(name).as_ref() != Some(value) {
            ami.send(action("DBPut", name).with("Val", value)).await?;
        }
    }
    for name in present.keys() {
        ami.send(action("DBDel", name)).await?;
    }
    Ok(())
}

/// What Asterisk is known to hold; `None` at first.
#[derive(Default)]
struct Variables(Option<Values>);

impl Variables {
    async fn sync(&mut self, ami: &Ami, wanted: Values) -> Result<(), AmiError> {
        if wanted.is_empty() && self.0.as_ref() == Some(&wanted) {
            return Ok(());
        }
        // A reload with `clearglobalvars` removes them all.
        let mut names = read(ami, NAMES).await?;
        let written = self.0.take().filter(|_| !names.is_empty()).unwrap_or_default();
        for next in (1..).map(|count| format!("{NAMES}_{count}")) {
            if !written.is_empty() || !names.split('&').any(|name| name == next) {
                break;
            }
            names = format!("{names}&{}", read(ami, &next).await?);
        }
        let mut changes = Values::new();
        if !names.is_empty() {
            let old = names
                .split('&')
                .filter(|name| !name.is_empty())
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

/// Uses the AMI connection that opens before the devices are pushed, so that emergency calls work early.
pub(super) async fn keep(services: &Services, router: &Router) -> Result<(), Fault> {
    let ami = services.connected_for_cdr().await;
    let (mut follower, mut variables) = (Follower::new(services, &ami), Variables::default());
    let mut is_first = true;
    while services.is_claimed() {
        let values = render(&*services.port, router).await?;
        // After a reload with `clearglobalvars`, Asterisk has the saved values.
        if services.ari.is_some() && !values.is_empty() && read(&ami, Part::Routes.marker()).await?.is_empty() {
            (variables, is_first) = (Variables::default(), true);
        }
        variables.sync(&ami, values.clone()).await?;
        match &services.ari {
            None => store(&ami, &values).await?,
            Some(ari) => {
                if std::mem::take(&mut is_first) {
                    ari.set_global(Part::Routes.marker(), "1").await?;
                }
                if let Some(standby) = Standby::of(ari) {
                    standby.save_routes(Requests::new(ari), &values).await;
                }
            }
        }
        if !follower.next(Some(RECHECK), matters).await {
            break;
        }
    }
    Ok(())
}

pub(crate) async fn withdraw(ami: &Ami) -> Result<(), Fault> {
    Ok(Variables::default().sync(ami, BTreeMap::new()).await?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_variable_is_listed_however_many_there_are() {
        let values = Values::from_iter((0..500).map(|n| (format!("FED_NET_{n}"), String::new())));
        let (lists, mut listed, mut due) = (name_lists(&values), Vec::new(), vec![NAMES]);
        while let Some(name) = due.pop() {
            match lists.get(name) {
                Some(list) => due.extend(list.split('&')),
                None => listed.push(name),
            }
        }
        listed.sort_unstable();
        assert!(values.keys().eq(listed));
        assert!(lists.values().all(|list| list.len() <= LONGEST));
    }
}
