//! A provisioned phone's last fetch and its files, and a resync on request.

use std::collections::BTreeSet;
use std::time::Duration;

use fed_ari::port::{MapSnapshot, fresh_or_stale};
use fed_ari::services::PHONE_RESYNC;
use fed_core::features::phone::Phone;
use fed_core::ids::{DeviceId, NodeId};
use fed_core::kinds::{Kind, Schema};
use fed_proto::client as pb;
use futures::future::join_all;

use super::Feature;
use super::api::api;
use crate::server::http::api::routes::{Verb, route};
use crate::server::phones::activity::{ACTIVITY, Contact};
use crate::server::phones::{file, resync_event};
use crate::service::error::{damaged, refused};
use crate::service::records::lookup::missing;
use crate::service::{ApiService, Caller, ServiceError, ServiceResult};

pub(super) const FEATURE: Feature = Feature::new(&[PHONES]).with_routes(&[
    route(Verb::Get, "/v1/phones/{mac}/activity", "GetPhoneActivity"),
    route(Verb::Get, "/v1/phones/{mac}/file", "GetPhoneFile"),
    route(Verb::Post, "/v1/phones/resync", "ResyncPhone"),
]);

api! {
    PHONES = phones_server::{Phones, PhonesServer} {}
    GetPhoneActivity: get_phone_activity(pb::PhoneRequest) -> pb::PhoneActivity, Admin, Unaudited;
    GetPhoneFile: get_phone_file(pb::PhoneFileRequest) -> pb::PhoneFile, Admin, Audited;
    ResyncPhone: resync_phone(pb::PhoneRequest) -> pb::ResyncPhoneReply, Admin, Audited;
}

const TIMEOUT: Duration = Duration::from_secs(3);

impl ApiService {
    /// The map, and the phone with its id.
    async fn phone(&self, mac: &str) -> ServiceResult<(MapSnapshot, String, Phone)> {
        let id = Schema::of::<Phone>().reference(mac).map_err(|why| refused(&why))?.id;
        let snapshot = fresh_or_stale(&*self.0.services.port, TIMEOUT).await;
        let record = snapshot.view().record::<Phone>(&id).map_err(|error| damaged(&error))?;
        let phone = record.ok_or_else(|| missing(Phone::NAME, &id))?.value;
        Ok((snapshot, id, phone))
    }

    async fn activity(&self, snapshot: &MapSnapshot, mac: String) -> pb::PhoneActivity {
        let services = &self.0.services;
        let ask = async |node| Some((node, services.peers.ask(node, ACTIVITY, &mac, TIMEOUT).await.ok()?));
        let (mut fetches, mut refusals) = (Vec::new(), Vec::new());
        for (node, activity) in join_all(services.members().into_iter().map(ask))
            .await
            .into_iter()
            .flatten()
        {
            fetches.extend(activity.fetch.map(|of| contact(snapshot, node, of)));
            refusals.extend(activity.refusal.map(|of| contact(snapshot, node, of)));
        }
        let mut reply = pb::PhoneActivity::default();
        [reply.fetch, reply.refusal] = [fetches, refusals].map(|all| all.into_iter().max_by_key(|of| of.unix_ms));
        let fetched = reply.fetch.as_ref().map_or(0, |fetch| fetch.unix_ms);
        reply.refusal.take_if(|refusal| refusal.unix_ms < fetched);
        reply
    }

    pub(crate) async fn get_phone_activity(
        &self,
        caller: &Caller,
        request: pb::PhoneRequest,
    ) -> ServiceResult<pb::PhoneActivity> {
        let run = async {
            let (snapshot, mac, _) = self.phone(&request.mac).await?;
            Ok(self.activity(&snapshot, mac).await)
        };
        self.call(caller, "GetPhoneActivity", run).await
    }

    pub(crate) async fn get_phone_file(
        &self,
        caller: &Caller,
        request: pb::PhoneFileRequest,
    ) -> ServiceResult<pb::PhoneFile> {
        let run = async {
            self.may_see(caller, true)?;
            let (snapshot, mac, phone) = self.phone(&request.mac).await?;
            self.0.door.did(&caller.who, &format!("read the file of phone {mac}"));
            let mut reply = pb::PhoneFile::default();
            let fetch = self.activity(&snapshot, mac.clone()).await.fetch;
            let source = fetch.and_then(|fetch| fetch.source.parse().ok());
            let text = tokio::task::block_in_place(|| file(&snapshot, (&mac, phone), &request.name, source));
            reply.text = text.map_err(|why| ServiceError::failed_precondition(why.to_string()))?;
            Ok(reply)
        };
        self.call(caller, "GetPhoneFile", run).await
    }

    pub(crate) async fn resync_phone(
        &self,
        caller: &Caller,
        request: pb::PhoneRequest,
    ) -> ServiceResult<pb::ResyncPhoneReply> {
        let run = async {
            let (snapshot, mac, phone) = self.phone(&request.mac).await?;
            let impossible =
                |why: &str| ServiceError::failed_precondition(format!("phone {mac} cannot be told: {why}"));
            let event = resync_event(&phone.vendor).ok_or_else(|| impossible("it fetches only at its start"))?;
            let device = DeviceId::new(&phone.device).map_err(|why| impossible(&why.to_string()))?;
            let bindings = snapshot
                .view()
                .live_bindings_of(&device)
                .map_err(|error| damaged(&error))?;
            if bindings.is_empty() {
                return Err(impossible("it is not registered; restart it"));
            }
            self.0
                .door
                .did(&caller.who, &format!("requested a resync of phone {mac}"));
            let (notice, mut reply) = ((device, event.to_owned()), pb::ResyncPhoneReply::default());
            for node in BTreeSet::from_iter(bindings.iter().map(|binding| binding.value.node)) {
                let sent = self.0.services.peers.ask(node, PHONE_RESYNC, &notice, TIMEOUT).await;
                sent.map_err(|why| impossible(&format!("{why}; its server needs res_pjsip_notify.so")))?;
                reply.nodes.push(super::node_name(&snapshot, node));
            }
            Ok(reply)
        };
        self.call(caller, "ResyncPhone", run).await
    }
}

fn contact(snapshot: &MapSnapshot, node: NodeId, contact: Contact) -> pb::PhoneContact {
    let mut shown = pb::PhoneContact::default();
    (shown.unix_ms, shown.node) = (contact.unix_ms, super::node_name(snapshot, node));
    (shown.source, shown.detail) = (contact.source.to_string(), contact.detail);
    shown
}
