//! The legs to other servers, and what the nodes at their two ends report to each other.
//!
//! A node reports only to the other end of a leg, so the work does not grow with the federation. A change travels along
//! a call from server to server.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use fed_core::ids::{DeviceId, NodeId};
use serde::{Deserialize, Serialize};

use super::{Change, End, Model, Party, Role, Side, calls::MOST_IDS, fact::is_call_id};
use crate::digest::md5_hex;

/// A report can arrive before this node has read its own end of the leg.
const UNMATCHED_MS: u64 = 60_000;
/// From one node. An edge is not trusted to bound them.
const MOST_UNMATCHED: usize = 5_000;
/// Each transfer or pickup can add a server to a call.
const MOST_HOPS: usize = 32;

/// Names a leg at both of its ends.
pub(crate) type Key = String;

/// The key of the leg with this SIP Call-ID.
pub(crate) fn key_of(dialog: &str) -> Key {
    md5_hex(dialog)
}

/// What follows a leg at the server of its other end. Nodes exchange it as JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Next {
    Phone(DeviceId),
    /// A provider, or an endpoint that is not the federation's.
    Outside,
    /// The call passes on by this leg to this node.
    Leg(NodeId, Key),
}

/// What a node says about its end of a leg. Earlier releases report only `next`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Report {
    /// `None` for an application, such as a room or a mailbox.
    pub(crate) next: Option<Next>,
    /// If `next` is a leg, what follows at each further server.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) onward: Vec<Next>,
    pub(crate) end: Option<End>,
    /// The id of the call, and those of the calls that were joined into it.
    pub(crate) call: String,
    pub(crate) merged: Vec<String>,
}

impl Report {
    /// The rest of the call, server by server. It ends in a leg if an application or an earlier release is at that leg's end.
    pub(crate) fn route(&self) -> impl Iterator<Item = &Next> {
        self.next.iter().chain(&self.onward)
    }

    fn is_plausible(&self) -> bool {
        let is_end = match &self.end {
            Some(End::Party(party)) => party.is_plausible(),
            Some(End::Room(id)) => is_call_id(id),
            _ => true,
        };
        is_end
            && self.onward.len() <= MOST_HOPS
            && self.merged.len() <= MOST_IDS
            && self.merged.iter().chain([&self.call]).all(|id| is_call_id(id))
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Leg {
    pub(crate) node: NodeId,
    /// Its SIP Call-ID and its key, once they have been read.
    pub(crate) dialog: Option<(String, Key)>,
    sent: Option<Report>,
}

impl Leg {
    pub(super) fn to(node: NodeId) -> Self {
        let (dialog, sent) = (None, None);
        Self { node, dialog, sent }
    }
}

/// What concerns one other node.
#[derive(Debug, Default)]
struct Link {
    channels: BTreeSet<String>,
    by_key: BTreeMap<Key, String>,
    /// Each with the time of its arrival.
    reports: BTreeMap<Key, (Report, u64)>,
}

#[derive(Debug, Default)]
pub(super) struct Legs {
    links: BTreeMap<NodeId, Link>,
    /// The PJSIP channels whose report may have changed, if they are legs.
    changed: BTreeSet<String>,
}

impl Legs {
    pub(super) fn add(&mut self, node: NodeId, name: &str) {
        if name.starts_with("PJSIP/") {
            self.links.entry(node).or_default().channels.insert(name.to_owned());
        }
    }

    pub(super) fn remove(&mut self, name: &str, leg: Option<&Leg>) {
        self.changed.remove(name);
        let Some((leg, link)) = leg.and_then(|leg| Some((leg, self.links.get_mut(&leg.node)?))) else {
            return;
        };
        link.channels.remove(name);
        if let Some((_, key)) = &leg.dialog {
            link.by_key.remove(key);
            link.reports.remove(key);
        }
    }

    pub(super) fn into_reports(mut self, now_ms: u64) -> Self {
        for link in self.links.values_mut() {
            link.reports.values_mut().for_each(|(_, at)| *at = now_ms);
            (link.channels, link.by_key) = Default::default();
        }
        self.changed.clear();
        self
    }

    pub(super) fn expire(&mut self, now_ms: u64) {
        self.links.retain(|_, link| {
            let is_kept = |key: &Key, at: u64| link.by_key.contains_key(key) || now_ms.abs_diff(at) < UNMATCHED_MS;
            link.reports.retain(|key, (_, at)| is_kept(key, *at));
            !(link.channels.is_empty() && link.reports.is_empty())
        });
    }

    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.links.is_empty() && self.changed.is_empty()
    }
}

impl Model {
    /// Notes that the reports at the ends of a channel's path may have changed.
    pub(super) fn mark_legs(&mut self, name: &str, is_connected: bool) {
        for side in [Side::Behind, Side::Bridge] {
            if let Some(terminal) = self.terminal(name, side) {
                self.mark_leg(&terminal, is_connected);
            }
        }
    }

    pub(super) fn mark_leg(&mut self, name: &str, is_connected: bool) {
        let Some(channel) = self.channels.get(name).filter(|_| name.starts_with("PJSIP/")) else {
            return;
        };
        self.legs.changed.insert(name.to_owned());
        let is_urgent = is_connected && channel.leg.as_ref().is_some_and(|leg| leg.sent.is_some());
        self.changes.push(Change::LegsChanged { is_urgent });
    }

    /// The channels for which [`Model::next_report`] may have one.
    pub(crate) fn take_changed(&mut self) -> BTreeSet<String> {
        std::mem::take(&mut self.legs.changed)
    }

    /// Treats a channel on a device's endpoint as a leg. The administrator's own `Dial` can reach another server so.
    pub(crate) fn assume_leg(&mut self, name: &str, node: NodeId) {
        if let Some(channel) = self.channels.get_mut(name).filter(|channel| channel.leg.is_none()) {
            channel.leg = Some(Leg::to(node));
            self.legs.add(node, name);
        }
    }

    /// Sets the SIP Call-ID of a leg.
    pub(crate) fn set_dialog(&mut self, name: &str, dialog: &str) {
        let leg = self.channels.get_mut(name).and_then(|channel| channel.leg.as_mut());
        let Some(leg) = leg.filter(|leg| leg.dialog.is_none() && !dialog.is_empty()) else {
            return;
        };
        let (key, link) = (key_of(dialog), self.legs.links.entry(leg.node).or_default());
        leg.dialog = Some((dialog.to_owned(), key.clone()));
        link.by_key.insert(key.clone(), name.to_owned());
        if link.reports.contains_key(&key) {
            self.follow_report(name);
        }
    }

    /// The report about a leg with its node and key, unless that node has it already.
    pub(crate) fn next_report(&mut self, name: &str) -> Option<(NodeId, Key, Report)> {
        let call = self.channels.get(name)?.call.clone();
        let last = self.terminal(name, Side::Bridge);
        let onward = last.iter().filter_map(|last| self.report(last)).flat_map(Report::route);
        let report = Report {
            onward: onward.take(MOST_HOPS).cloned().collect(),
            next: last.and_then(|last| self.next(&last)),
            end: Some(self.end(name, Side::Bridge)),
            merged: self.calls.get(&call)?.merged.clone(),
            call,
        };
        let leg = self.channels.get_mut(name)?.leg.as_mut()?;
        let (_, key) = leg.dialog.clone()?;
        (leg.sent.replace(report.clone()).as_ref() != Some(&report)).then_some((leg.node, key, report))
    }

    fn next(&self, name: &str) -> Option<Next> {
        let channel = self.channels.get(name)?;
        if let Some(leg) = channel.leg.as_ref().filter(|_| self.is_confirmed_leg(name)) {
            return Some(Next::Leg(leg.node, leg.dialog.clone()?.1));
        }
        let party = channel.party.as_ref().filter(|_| name.starts_with("PJSIP/"));
        let device = party.and_then(|party| DeviceId::new(&party.device).ok());
        Some(device.map_or(Next::Outside, Next::Phone))
    }

    /// Forgets what was reported to a node, because it has missed or lost that. Returns the legs.
    pub(crate) fn forget_reported(&mut self, node: NodeId) -> Vec<String> {
        let names = self.legs.links.get(&node).into_iter().flat_map(|link| &link.channels);
        let forget = |name: &String| {
            self.channels
                .get_mut(name)?
                .leg
                .as_mut()?
                .sent
                .take()
                .map(|_| name.clone())
        };
        names.filter_map(forget).collect()
    }

    pub(crate) fn receive(&mut self, from: NodeId, key: Key, report: Report) {
        let link = self.legs.links.entry(from).or_default();
        let name = link.by_key.get(&key).cloned();
        if !report.is_plausible() || name.is_none() && link.reports.len() >= link.by_key.len() + MOST_UNMATCHED {
            return;
        }
        let before = link.reports.insert(key, (report.clone(), self.now_ms));
        if let Some(name) = name.filter(|_| before.is_none_or(|(before, _)| before != report)) {
            self.follow_report(&name);
        }
    }

    fn follow_report(&mut self, name: &str) {
        let Some((report, channel)) = self.report(name).zip(self.channels.get(name)) else {
            return;
        };
        if report.merged.contains(&channel.call) && !report.call.is_empty() {
            let (from, into) = (channel.call.clone(), report.call.clone());
            self.merge(&from, &into, true, None);
        } else if channel.awaits_id && self.is_connected(name) && !report.call.is_empty() {
            // An INVITE with `Replaces` runs no dialplan, which would have brought the id.
            let id = report.call.clone();
            self.arrive_late(name, &id);
        }
        let path = self.path(name);
        self.follow_path(&path);
        self.changes.push(Change::PartyChanged(Arc::new(path)));
        if let Some(other) = self.terminal(name, Side::Bridge) {
            self.mark_leg(&other, true);
        }
    }

    /// The last report from the other end of a leg.
    pub(crate) fn report(&self, name: &str) -> Option<&Report> {
        let leg = self.channels.get(name)?.leg.as_ref()?;
        let (report, _) = self.legs.links.get(&leg.node)?.reports.get(&leg.dialog.as_ref()?.1)?;
        Some(report)
    }

    pub(super) fn far_end(&self, name: &str) -> End {
        match self.report(name) {
            Some(Report { end: Some(end), .. }) => end.clone(),
            Some(Report {
                next: Some(Next::Phone(device)),
                ..
            }) => End::Party(Party {
                device: device.to_string(),
                ..Party::default()
            }),
            _ => End::Unknown,
        }
    }

    /// A leg on a device's endpoint counts only if the other node has reported it: the phone may have moved instead.
    fn is_confirmed_leg(&self, name: &str) -> bool {
        name.starts_with("PJSIP/") && (matches!(Role::of(name), Role::Node(_)) || self.report(name).is_some())
    }

    /// The nodes to which this server may have a leg.
    pub(crate) fn linked_nodes(&self) -> impl Iterator<Item = NodeId> {
        let links = self.legs.links.iter();
        links
            .filter(|(_, link)| !link.channels.is_empty())
            .map(|(node, _)| *node)
    }

    /// The PJSIP legs to a node.
    pub(crate) fn legs_to(&self, node: NodeId) -> impl Iterator<Item = &String> {
        let names = self.legs.links.get(&node).into_iter().flat_map(|link| &link.channels);
        names.filter(|name| self.is_confirmed_leg(name))
    }

    /// Whether the dialog of each bridged leg has been read.
    pub(crate) fn has_dialogs(&self) -> bool {
        let legs = self.legs.links.values().flat_map(|link| &link.channels);
        let mut bridged = legs
            .filter(|name| self.is_connected(name))
            .filter_map(|name| self.channels.get(name));
        bridged.all(|channel| channel.leg.as_ref().is_some_and(|leg| leg.dialog.is_some()))
    }

    /// The leg to a node that has this key, if its dialog has been read.
    pub(crate) fn leg_with(&self, node: NodeId, key: &Key) -> Option<&String> {
        self.legs.links.get(&node)?.by_key.get(key)
    }
}
