//! Plans and applies membership changes.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use fed_core::audit::Actor;
use fed_core::ids::NodeId;
use fed_core::map::MapView;
use fed_proto::client as pb;
use fed_raft::{MembersChange, MembersOrder, Role};

use crate::security::for_whom;
use crate::service::cluster::membership::{Action, Basis, Federation, Member, Plan, PlanId, Shape, plan};
use crate::service::error::{damaged, not_changed};
use crate::service::node::Removal;
use crate::service::{ApiService, ServiceError, edge, holdings};

/// Longest wait for the leader to say from whom it hears.
const ANSWERING_WITHIN: Duration = Duration::from_secs(1);

/// Longest wait for a change of voters to be whole.
const SETTLED_WITHIN: Duration = Duration::from_secs(2);

/// What is asked for, as an action.
pub(crate) fn action(request: &pb::PlanMembersRequest) -> Result<Action, ServiceError> {
    use pb::plan_members_request::Action as Asked;
    match request.action {
        Some(Asked::Leave(pb::RemoveNodeRequest { id, lose_quorum, .. })) => Ok(if lose_quorum {
            Action::LeaveLosingQuorum(id)
        } else {
            Action::Leave(id)
        }),
        Some(Asked::Lead(id)) => Ok(Action::Lead(id)),
        Some(Asked::Replace(pb::ReplaceNode { old, new })) => Ok(Action::Replace { old, new }),
        Some(Asked::Join(pb::JoinNode {})) => Ok(Action::Join),
        None => Err(ServiceError::invalid_argument("the request has no action to plan")),
    }
}

impl ApiService {
    /// The members as they are now: with a quorum, after everything that was acknowledged.
    async fn federation(&self) -> Result<Federation, ServiceError> {
        let (snapshot, _) = self.snapshot(pb::Consistency::Linearizable as i32).await?;
        let cluster = &self.0.cluster;
        let status = self.settled_members().await?;
        let answering: BTreeSet<NodeId> = cluster.answering(ANSWERING_WITHIN).await;
        let view = MapView::new(&snapshot);
        let mut members = Vec::with_capacity(status.members.len());
        for member in &status.members {
            let name = view.node(member.id).map_err(|error| damaged(&error))?;
            let serves = view.session_of(member.id).map_err(|error| damaged(&error))?;
            let bindings = view.bindings_at(member.id).map_err(|error| damaged(&error))?;
            members.push(Member {
                id: member.id.0,
                name: name.map(|record| record.value.name).unwrap_or_default(),
                votes: member.role != Role::Learner,
                up: answering.contains(&member.id),
                serves: serves.is_some(),
                bindings: bindings.len() as u64,
            });
        }
        let known = view.nodes().map_err(|error| damaged(&error))?;
        let given_up = known.into_iter().filter(|record| {
            let is_it = |member: &Member| member.id == record.value.id.0;
            !members.iter().any(is_it)
        });
        let given_up = given_up.map(|record| Member {
            id: record.value.id.0,
            name: record.value.name,
            ..Member::default()
        });
        let given_up = given_up.collect();
        Ok(Federation {
            members,
            given_up,
            leader: status.leader.map(|leader| leader.0),
            asked: status.node.0,
            target_voters: self.0.raft.voters,
            basis: Basis {
                members_index: status.members_index,
                term: status.term,
            },
        })
    }

    /// How this node is when no change of voters is under way: what is half made has two groups of voters, and is another plan in a moment.
    async fn settled_members(&self) -> Result<fed_raft::Status, ServiceError> {
        let until = Instant::now() + SETTLED_WITHIN;
        loop {
            let status = self.0.cluster.status();
            if status.voters.len() <= 1 {
                return Ok(status);
            }
            if Instant::now() > until {
                return Err(ServiceError::failed_precondition(
                    "a change of voters is in progress: retry when `fed-node status` shows that it is complete",
                ));
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// `cut_off`: whoever is to leave counts as down, although its session is open.
    pub(crate) async fn plan_members_now(&self, action: Action, cut_off: bool) -> Result<Plan, ServiceError> {
        let action = match action {
            Action::Leave(0) => Action::Leave(self.0.cluster.id().0),
            Action::LeaveLosingQuorum(0) => Action::LeaveLosingQuorum(self.0.cluster.id().0),
            other => other,
        };
        let mut federation = self.federation().await?;
        if let (true, Action::Leave(id) | Action::LeaveLosingQuorum(id)) = (cut_off, action) {
            let leaving = federation.members.iter_mut().filter(|member| member.id == id);
            leaving.for_each(|member| member.serves = false);
        }
        let mut plan = plan(&federation, action).map_err(ServiceError::failed_precondition)?;
        if let Action::Leave(id) | Action::LeaveLosingQuorum(id) | Action::Replace { old: id, .. } = action {
            self.plan_data_of(NodeId(id), cut_off, &mut plan).await?;
        }
        Ok(plan)
    }

    /// Adds what becomes of the data of a node that leaves, and of the forwards that an edge stored.
    async fn plan_data_of(&self, node: NodeId, cut_off: bool, plan: &mut Plan) -> Result<(), ServiceError> {
        let (cluster, voicemail) = (&self.0.cluster, &self.0.voicemail);
        if node == cluster.id() {
            let [steps, warnings] = holdings::of_this_node(&self.0).await?;
            plan.steps.splice(..0, steps);
            plan.warnings.extend(warnings);
            return Ok(());
        }
        plan.warnings.extend(holdings::of_another(&self.0, node));
        if edge::exists(cluster, node) {
            let snapshot = cluster.local();
            let scan = tokio::task::spawn_blocking(move || edge::forwards::warnings(&MapView::new(&snapshot), node));
            let warnings = scan.await.map_err(|error| ServiceError::internal(error.to_string()))?;
            plan.warnings.extend(warnings.map_err(|error| damaged(&error))?);
        } else {
            plan.warnings.extend(voicemail.check_removal(node, cut_off).await?);
        }
        Ok(())
    }

    /// Does what was planned, when the members are still those it was planned for.
    pub(crate) async fn apply_plan_now(&self, who: Actor, id: &str, dry_run: bool) -> Result<u64, ServiceError> {
        let wanted: PlanId = id
            .parse()
            .map_err(|error: crate::service::cluster::membership::NoPlan| {
                ServiceError::invalid_argument(error.to_string())
            })?;
        let plan = self.plan_members_now(wanted.action, false).await?;
        if plan.id != wanted {
            return Err(ServiceError::aborted(format!(
                "the members or their leader have changed since {wanted} was planned (it would be {} now): nothing \
                 was changed; plan again and review the result",
                plan.id
            )));
        }
        let node = &self.0;
        // One that joins is refused below, however it was asked for.
        if dry_run && wanted.action != Action::Join {
            return Ok(node.cluster.revision().0);
        }
        // Looked at above, and compared once more by the leader in the moment of the change: of two plans of the same members
        // that are applied at once, one is refused.
        let at = wanted.basis.members_index;
        let how = |lose_quorum, at| Removal {
            lose_quorum,
            cut_off: false,
            if_members_at: Some(at),
        };
        match wanted.action {
            Action::Leave(id) => Ok(node.leave.remove(who, NodeId(id), how(false, at)).await?),
            Action::LeaveLosingQuorum(id) => Ok(node.leave.remove(who, NodeId(id), how(true, at)).await?),
            Action::Lead(id) => {
                self.change(&who, Some(at), MembersChange::TransferLeadership(NodeId(id)))
                    .await?;
                Ok(node.cluster.revision().0)
            }
            Action::Replace { old, new } => {
                let at = self.change(&who, Some(at), MembersChange::Promote(NodeId(new))).await?;
                Ok(node.leave.remove(who, NodeId(old), how(false, at)).await?)
            }
            Action::Join => Err(ServiceError::invalid_argument(
                "a join starts on the new node: run `fed-node token join` here, then `fed-node setup --join TOKEN` there",
            )),
        }
    }

    /// Gives the leadership to a node for whoever asked; the revision of the map then.
    pub(crate) async fn lead(&self, who: Actor, node: NodeId) -> Result<u64, ServiceError> {
        self.change(&who, None, MembersChange::TransferLeadership(node)).await?;
        Ok(self.0.cluster.revision().0)
    }

    async fn change(
        &self,
        who: &Actor,
        if_members_at: Option<u64>,
        change: MembersChange,
    ) -> Result<u64, ServiceError> {
        let order = MembersOrder {
            change,
            if_members_at,
            for_whom: for_whom(who),
        };
        let changed = self.0.cluster.change_members(order).await;
        changed.map_err(|error| not_changed(&error))
    }
}

/// A plan for the wire.
pub(crate) fn plan_out(plan: Plan) -> pb::MembersPlan {
    pb::MembersPlan {
        id: plan.id.to_string(),
        title: plan.title,
        before: Some(shape_out(plan.before)),
        after: Some(shape_out(plan.after)),
        steps: plan.steps,
        warnings: plan.warnings,
    }
}

fn shape_out(shape: Shape) -> pb::MembersShape {
    let count = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
    pb::MembersShape {
        quorum: count(shape.quorum),
        up: count(shape.up),
        can_lose: shape.can_lose.map(count),
        leader: shape.leader.unwrap_or_default(),
        voters: shape.voters,
        learners: shape.learners,
    }
}
