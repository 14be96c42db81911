//! Ring groups.

mod record;

use std::collections::BTreeSet;

pub use record::Group;

use super::voicemail::{mailbox_of, with_mailbox};
use super::{AtEdges, Declaration, home, recording};
use crate::call::planner::LONGEST_RING_S;
use crate::call::{Decided, Follows, Planner};
use crate::ids::UserId;
use crate::kinds::Schema;
use crate::kinds::{Owner, RecordRef};
use crate::kv::StoreError;
use crate::map::MapView;
use crate::route::{Cause, StageCondition};

pub(super) const FEATURE: Declaration = Declaration::new(&[|| Schema::new::<Group>(AtEdges::All)]);

fn plan(planner: &mut Planner<'_>, record: &RecordRef, _: &str, follows: Follows) -> Decided {
    let group: Group = planner.view.record_or_default(&record.id)?;
    planner.explain(format!("{record} has the strategy {}", group.strategy));
    let (mut available, mut cause) = (Vec::new(), Cause::Offline);
    for member in members(planner.view, &group.member)? {
        match planner.member(&member)? {
            Ok(_) | Err(Cause::Offline) if home::rings_at_home(planner, &member)? => {
                let caller = planner.call.caller.device.as_ref();
                if caller.is_none_or(|device| device.as_str() != member.as_str()) {
                    available.push((Vec::new(), vec![member]));
                }
            }
            Ok(targets) => {
                recording::explain(planner, Owner::User.name(), member.as_str())?;
                available.push((targets, Vec::new()));
            }
            Err(Cause::Offline) => {}
            Err(_) => cause = Cause::Busy,
        }
    }
    match (group.strategy.as_str(), planner.call.live) {
        _ if available.is_empty() => {}
        (Group::ALL, _) => {
            let (targets, at_home): (Vec<_>, Vec<_>) = available.into_iter().unzip();
            available = vec![(targets.concat(), at_home.concat())];
        }
        (Group::ROUND_ROBIN, Some(live)) => {
            let first = live.turn(&record.id) % available.len();
            available.rotate_left(first);
        }
        _ => {}
    }
    let timeout_s = u16::try_from(group.ring_timeout).unwrap_or(LONGEST_RING_S);
    let mailbox = mailbox_of(planner, group.mailbox.as_deref())?;
    let (outer, outer_group) = (
        planner.name_prefix.clone(),
        planner.group.replace(record.id.to_string()),
    );
    if let Some(prefix) = group.name_prefix.as_ref().filter(|_| outer.is_none()) {
        planner.explain(format!("phones show {prefix:?} before the caller's name"));
        planner.name_prefix = Some(prefix.clone());
    }
    let decided = with_mailbox(planner, mailbox, follows, |planner| {
        let mut next = follows;
        for (targets, at_home) in available {
            next = Some((
                planner.ring_with(targets, at_home, timeout_s, next)?,
                StageCondition::Always,
            ));
        }
        let overflowed = planner.overflow(record, &group.number, group.overflow.as_deref(), next)?;
        Ok((overflowed || next != follows).then_some(()).ok_or(cause))
    });
    (planner.name_prefix, planner.group) = (outer, outer_group);
    decided
}

/// The users whom member entries name, also through nested groups, in order, each once.
pub(crate) fn members(view: &MapView<'_>, entries: &[String]) -> Result<Vec<UserId>, StoreError> {
    let mut open: Vec<String> = entries.iter().rev().cloned().collect();
    let (mut seen, mut users) = (BTreeSet::new(), Vec::new());
    while let Some(member) = open.pop() {
        match Group::nested(&member) {
            _ if !seen.insert(member.clone()) => {}
            Some(id) => open.extend(view.record_or_default::<Group>(id)?.member.into_iter().rev()),
            None => users.push(UserId::stored(member)),
        }
    }
    Ok(users)
}
