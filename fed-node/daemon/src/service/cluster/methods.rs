//! Service methods for nodes, membership and backups.

use fed_core::ids::NodeId;
use fed_proto::client as pb;

use super::{backup, members, ready};
use crate::service::records::lookup::found;
use crate::service::records::write;
use crate::service::{ApiService, Caller, Removal, Replies, ServiceResult};

impl ApiService {
    pub(crate) async fn list_nodes(
        &self,
        caller: &Caller,
        request: pb::ListRequest,
    ) -> ServiceResult<pb::ListNodesReply> {
        let run = async { self.read(request.consistency, false, |reader| reader.nodes()).await };
        self.call(caller, "ListNodes", run).await
    }

    pub(crate) async fn get_node(&self, caller: &Caller, request: pb::GetRequest) -> ServiceResult<pb::NodeRecord> {
        let run = async {
            write::node_name(&request.id)?;
            let record = self
                .read(request.consistency, false, |reader| reader.node_named(&request.id))
                .await?;
            found("node", &request.id, record)
        };
        self.call(caller, "GetNode", run).await
    }

    pub(crate) async fn remove_node(
        &self,
        caller: &Caller,
        request: pb::RemoveNodeRequest,
    ) -> ServiceResult<pb::WriteReply> {
        let run = async {
            let who = caller.who.clone();
            let pb::RemoveNodeRequest {
                id,
                lose_quorum,
                cut_off,
            } = request;
            let node = if id == 0 { self.0.cluster.id() } else { NodeId(id) };
            let how = Removal {
                lose_quorum,
                cut_off,
                if_members_at: None,
            };
            let revision = self.0.leave.remove(who, node, how).await?;
            Ok(pb::WriteReply { revision })
        };
        self.call(caller, "RemoveNode", run).await
    }

    pub(crate) async fn plan_members(
        &self,
        caller: &Caller,
        request: pb::PlanMembersRequest,
    ) -> ServiceResult<pb::MembersPlan> {
        let run = async {
            use pb::plan_members_request::Action::Leave;
            let action = members::action(&request)?;
            let cut_off = matches!(request.action, Some(Leave(removal)) if removal.cut_off);
            let plan = self.plan_members_now(action, cut_off).await?;
            Ok(members::plan_out(plan))
        };
        self.call(caller, "PlanMembers", run).await
    }

    pub(crate) async fn apply_plan(
        &self,
        caller: &Caller,
        request: pb::ApplyPlanRequest,
    ) -> ServiceResult<pb::WriteReply> {
        let run = async {
            let who = caller.who.clone();
            let pb::ApplyPlanRequest { plan, dry_run } = request;
            let revision = self.apply_plan_now(who, &plan, dry_run).await?;
            Ok(pb::WriteReply { revision })
        };
        self.call(caller, "ApplyPlan", run).await
    }

    pub(crate) async fn transfer_leadership(
        &self,
        caller: &Caller,
        request: pb::TransferLeadershipRequest,
    ) -> ServiceResult<pb::TransferLeadershipReply> {
        let run = async {
            let revision = self.lead(caller.who.clone(), NodeId(request.id)).await?;
            Ok(pb::TransferLeadershipReply { revision })
        };
        self.call(caller, "TransferLeadership", run).await
    }

    pub(crate) async fn backup(&self, caller: &Caller, _: pb::BackupRequest) -> ServiceResult<Replies<pb::BackupPart>> {
        let run = async {
            self.must_hold_now(caller)?;
            let stream = backup::start(&self.0.backups).await?;
            self.0.door.did(&caller.who, "made a backup");
            Ok(stream)
        };
        self.stream(caller, "Backup", run).await
    }

    pub(crate) async fn ready(&self, caller: &Caller, request: pb::ReadyRequest) -> ServiceResult<pb::ReadyReply> {
        let run = async { ready::everywhere(&self.0, request).await };
        self.call(caller, "Ready", run).await
    }
}
