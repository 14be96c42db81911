//! Paging and intercom: calls that phones answer by themselves.

use serde::{Deserialize, Serialize};

use super::LEVEL;
use super::blocklist::blocks_any;
use super::codes::{self, Code};
use super::group::{Group, members};
use super::{AtEdges, Declaration, Permission};
use crate::call::service::Service;
use crate::call::{Decided, Destination, Entry, Follows, Origin, Planner, Reach};
use crate::ids::{DeviceId, Number, UserId};
use crate::kinds::Schema;
use crate::kinds::{Access, Field, FieldType, Input, InvalidField, Kind, Owner, RecordRef, rules};
use crate::kv::StoreError;
use crate::map::MapView;
use crate::route::Cause;

pub(crate) const PERMISSION: Permission = Permission::new("page", LEVEL).adding_call();

/// The class's patterns apply to the number that follows a code, and the plan checks the permission.
pub(super) const FEATURE: Declaration = Declaration::new(&[|| Schema::new::<PageGroup>(AtEdges::All)])
    .with_permissions(&[PERMISSION])
    .with_codes(&[
        Code::new("intercom", "*80", Service::Intercom, None)
            .needing_number()
            .since(LEVEL)
            .planned_by(code),
        Code::new("page", "*81", Service::Page, None)
            .needing_number()
            .since(LEVEL)
            .planned_by(code),
    ]);

/// Users whose phones a number pages.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct PageGroup {
    /// Its numbers; at least one.
    pub number: Vec<String>,
    /// User ids, and `group:ID` for the members of a ring group.
    pub member: Vec<String>,
    /// Whether the members are heard too.
    pub two_way: bool,
}

impl Kind for PageGroup {
    const NAME: &'static str = "page-group";
    const HELP: &'static str = "Groups of phones that a number pages";
    const ACCESS: Access = rules::OPERATOR;
    const FIELDS: &'static [Field] = &[
        Field::new("number", FieldType::List, LEVEL, "Number of the page group")
            .labelled("Numbers")
            .required(),
        Field::new(
            "member",
            FieldType::List,
            LEVEL,
            "User id, or group:NAME for the members of a ring group",
        )
        .labelled("Members")
        .input(Input::Reference(&["user", "group"]))
        .required(),
        Field::new("two_way", FieldType::Boolean, LEVEL, "The members are heard too"),
    ];
    const EXAMPLE: &'static str = r#"{"member":["example"],"number":["850"],"two_way":true}"#;
    const ENTRY: Option<Entry> = Some(Entry {
        reach: Reach::Internal,
        feature: Some(PERMISSION),
        plan: |planner, record, _, follows| {
            let group: Self = planner.view.record_or_default(&record.id)?;
            let service = if group.two_way {
                Service::Intercom
            } else {
                Service::Page
            };
            plan(planner, service, record, follows)
        },
    });

    fn validate(&self) -> Result<(), InvalidField> {
        rules::required_numbers(&self.number)?;
        rules::required("member", &self.member, 250, Group::check_member)
    }

    fn references(&self) -> Vec<RecordRef> {
        self.member.iter().map(|member| Group::reference(member)).collect()
    }

    fn numbers(&self) -> Vec<Number> {
        rules::stored_numbers(&self.number)
    }
}

/// The phones of a user, ring group or page group, without those of the caller, and of users who have do-not-disturb on
/// or block the caller.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn phones(view: &MapView<'_>, [kind, id]: [&str; 2], caller: Option<&UserId>) -> Result<Vec<DeviceId>, StoreError> {
    let entries = match kind {
        PageGroup::NAME => view.record_or_default::<PageGroup>(id)?.member,
        Group::NAME => view.record_or_default::<Group>(id)?.member,
        _ => vec![id.to_owned()],
    };
    let numbers = caller
        .map(|id| view.user(id))
        .transpose()?
        .flatten()
        .map(|user| user.value.numbers);
    let (numbers, mut phones) = (numbers.unwrap_or_default(), Vec::new());
    for id in members(view, &entries)? {
        if Some(&id) != caller
            && view.user(&id)?.is_some_and(|user| !user.value.do_not_disturb)
            && !blocks_any(view, &id, &numbers)?
        {
            phones.extend(view.phones_of(&id)?);
        }
    }
    Ok(phones)
}

/// The steps of a code that the number of a user or group follows.
pub(crate) fn code(planner: &mut Planner<'_>, code: &Code, number: &str, follows: Follows) -> Decided {
    let target = match codes::user_named(planner.view, number)? {
        Some(user) => Some(Owner::User.reference(user.as_str())),
        None => Destination::Internal(number.to_owned()).target(planner.view)?,
    };
    // A page group decides for itself whether its members are heard.
    match target.filter(|target| [Owner::User.name(), Group::NAME].contains(&target.kind)) {
        Some(target) => plan(planner, code.service, &target, follows),
        None => {
            planner.explain("the code is not followed by the number of a user or ring group".to_owned());
            Ok(Err(Cause::UnknownUser))
        }
    }
}

fn plan(planner: &mut Planner<'_>, service: Service, target: &RecordRef, follows: Follows) -> Decided {
    // Otherwise an outside caller could be connected to a loudspeaker and a microphone.
    if !planner.chain.is_empty() || planner.call.origin != Origin::Dialled {
        planner.explain("a call cannot be forwarded or transferred to a page".to_owned());
        return Ok(Err(Cause::UnknownUser));
    }
    let Some(caller) = crate::call::actor::user_of(planner.view, planner.call.actor.as_ref())? else {
        return Ok(planner.bar("only a device of the federation can page".to_owned(), follows));
    };
    let (mut count, mut nodes) = (0, std::collections::BTreeSet::new());
    for phone in phones(planner.view, [target.kind, &target.id], Some(&caller.id))? {
        let bindings = planner.view.live_bindings_of(&phone)?;
        count += usize::from(!bindings.is_empty());
        nodes.extend(bindings.iter().map(|binding| binding.value.node));
    }
    planner.explain(format!(
        "registered phones of {target}: {count}, at servers: {}; busy ones are skipped",
        nodes.len()
    ));
    planner.invoke(
        service,
        Some(PERMISSION),
        &format!("{}~{}", target.kind, target.id),
        follows,
    )
}
