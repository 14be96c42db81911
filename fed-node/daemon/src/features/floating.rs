//! Which server holds each floating address, and the rehearsal of a takeover.

use fed_ari::services::Moved;
use fed_core::features::floating::FloatingAddress;
use fed_core::kinds::Schema;
use fed_core::records::Role;
use fed_proto::client as pb;

use super::Feature;
use super::api::api;
use crate::server::http::api::routes::{Verb, route};
use crate::service::error::damaged;
use crate::service::sql::{Column, LiveTable, row};
use crate::service::{ApiService, Caller, ServiceError, ServiceResult};

pub(super) const FEATURE: Feature = Feature::new(&[FLOATING_ADDRESSES])
    .with_routes(&[route(Verb::Post, "/v1/floating-addresses/rehearse", "RehearseTakeover")])
    .with_tables(&[FLOATING_HOLDERS]);

api! {
    FLOATING_ADDRESSES = floating_addresses_server::{FloatingAddresses, FloatingAddressesServer} {}
    RehearseTakeover: rehearse_takeover(pb::RehearseTakeoverRequest) -> pb::Takeover, Admin, Audited;
}

impl ApiService {
    pub(crate) async fn rehearse_takeover(
        &self,
        caller: &Caller,
        request: pb::RehearseTakeoverRequest,
    ) -> ServiceResult<pb::Takeover> {
        let run = async {
            let (services, address) = (&self.0.services, FloatingAddress::address(&request.address));
            let address = address.ok_or_else(|| ServiceError::invalid_argument("the address is no IP address"))?;
            let snapshot = services.port.local();
            let record = (snapshot.view()).record_body(Schema::of::<FloatingAddress>(), &FloatingAddress::id(address));
            if record.map_err(|error| damaged(&error))?.is_none() {
                return Err(ServiceError::not_found(format!("{address} is no floating address")));
            }
            let found = services.rehearse_takeover(address).await;
            let (found, mut reply) = (
                found.map_err(ServiceError::failed_precondition)?,
                pb::Takeover::default(),
            );
            [reply.from, reply.to] = [found.from, found.to].map(|node| super::node_name(&snapshot, node));
            [reply.phones, reply.calls] = [found.phones, found.calls].map(|moved| Some(part(moved)));
            reply.address_ms = found.address_ms;
            Ok(reply)
        };
        self.call(caller, "RehearseTakeover", run).await
    }
}

fn part(moved: Moved) -> pb::TakeoverPart {
    let mut part = pb::TakeoverPart::default();
    (part.total, part.left, part.ms) = (moved.total, moved.left, moved.ms);
    part
}

const FLOATING_HOLDERS: LiveTable = LiveTable {
    name: "floating_holders",
    help: "Each floating address at each of its candidates",
    role: Role::Reader,
    columns: &[
        Column::text("address", "The floating address"),
        Column::integer("holds", "1 if this server has it"),
        Column::integer("held_for", "Seconds since this server's node found it there"),
        Column::integer("holders", "How many servers have it, of those that this one reaches"),
        Column::integer("ready", "1 if another candidate has its Asterisk, and is not drained"),
    ],
    rows: |services| {
        let rows = services.candidatures().into_iter().map(|one| {
            let held_for = one.held_for.map(|time| time.as_secs());
            row![
                one.address.to_string(),
                held_for.is_some(),
                held_for,
                one.holders as u64,
                one.has_heir
            ]
        });
        Box::pin(std::future::ready(Ok(rows.collect())))
    },
};
