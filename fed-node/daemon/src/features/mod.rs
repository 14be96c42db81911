//! What each feature adds to a node: RPCs with their roles, HTTP routes, SQL tables and requests between nodes.
//!
//! A feature builds on `server` and `service`. Those know only the lists in this file.

pub(crate) mod api;
mod base;
mod call_events;
mod calls;
mod checks;
mod floating;
mod homes;
mod phones;
mod queues;
mod recordings;
mod rooms;
mod sounds;
mod voicemail;

use std::sync::Arc;

use fed_ari::port::MapSnapshot;
use fed_ari::services::Services;
use fed_core::ids::NodeId;
use fed_core::records::Role;

use self::api::Api;
use crate::server::http::api::routes::Route;
use crate::service::sql::LiveTable;

pub(crate) const ALL: &[Feature] = &[
    base::FEATURE,
    calls::FEATURE,
    call_events::FEATURE,
    checks::FEATURE,
    floating::FEATURE,
    homes::FEATURE,
    phones::FEATURE,
    queues::FEATURE,
    rooms::FEATURE,
    recordings::FEATURE,
    sounds::FEATURE,
    voicemail::FEATURE,
];

pub(crate) struct Feature {
    pub(crate) apis: &'static [Api],
    /// REST paths. An RPC without one is served at `/v1/rpc/NAME`.
    pub(crate) routes: &'static [Route],
    pub(crate) tables: &'static [LiveTable],
    /// Sets its handlers of peer requests, at members and at edges.
    pub(crate) serve_peers: fn(&Arc<Services>),
}

impl Feature {
    const fn new(apis: &'static [Api]) -> Self {
        Self {
            apis,
            routes: &[],
            tables: &[],
            serve_peers: |_| {},
        }
    }

    const fn with_routes(self, routes: &'static [Route]) -> Self {
        Self { routes, ..self }
    }

    const fn with_tables(self, tables: &'static [LiveTable]) -> Self {
        Self { tables, ..self }
    }

    const fn serving_peers(self, serve_peers: fn(&Arc<Services>)) -> Self {
        Self { serve_peers, ..self }
    }
}

fn node_name(snapshot: &MapSnapshot, node: NodeId) -> String {
    let record = snapshot.view().node(node).ok().flatten();
    record.map_or_else(|| format!("node {node}"), |record| record.value.name)
}

pub(crate) fn apis() -> impl Iterator<Item = &'static Api> {
    ALL.iter().flat_map(|feature| feature.apis)
}

const API_COUNT: usize = {
    let (mut count, mut feature) = (0, 0);
    while feature < ALL.len() {
        count += ALL[feature].apis.len();
        feature += 1;
    }
    count
};

/// Each service with its RPCs, and for each the least role that may call it.
pub const RULES: &[(&str, &[(&str, Role)])] = &{
    let mut rules: [(&str, &[(&str, Role)]); API_COUNT] = [("", &[]); API_COUNT];
    let (mut count, mut feature) = (0, 0);
    while feature < ALL.len() {
        let mut at = 0;
        while at < ALL[feature].apis.len() {
            rules[count] = (ALL[feature].apis[at].name, ALL[feature].apis[at].roles);
            (count, at) = (count + 1, at + 1);
        }
        feature += 1;
    }
    rules
};
