//! Callers who are refused, by the whole federation or by one user.

mod part;

use serde::{Deserialize, Serialize};

#[doc(hidden)]
pub use self::part::BlocklistPart;

use super::LEVEL;
use super::codes::Code;
use super::codes::edit;
use super::{AtEdges, Declaration, Permission};
use crate::call::actor::user_of;
use crate::call::national::{Form, other_forms};
use crate::call::pattern::Pattern;
use crate::call::service::Service;
use crate::call::{Call, Decided, Destination, Origin, Planner};
use crate::ids::{Number, UserId};
use crate::kinds::{Access, Field, FieldType, Input, InvalidField, Kind, Owner, RecordCommand, Schema, SetBy, rules};
use crate::kv::StoreError;
use crate::map::MapView;
use crate::services::ChangeError;

pub(crate) const PERMISSION: Permission = Permission::new("block", LEVEL);

pub(super) const FEATURE: Declaration = Declaration::new(&[
    || Schema::new::<Blocklist>(AtEdges::All),
    || Schema::new::<UserBlocklist>(AtEdges::WrittenForOwner),
    || Schema::new::<BlocklistPart>(AtEdges::All),
])
.with_permissions(&[PERMISSION])
.with_codes(&[
    Code::new("block", "*30", Service::Block, Some(PERMISSION))
        .with_number()
        .since(LEVEL),
    Code::new("unblock", "*31", Service::Unblock, Some(PERMISSION))
        .with_number()
        .since(LEVEL),
]);

/// As many of the longest numbers fit into a record.
const MOST_NUMBERS: usize = 400;

const NUMBER: Field = Field::new(
    "caller",
    FieldType::List,
    LEVEL,
    "Caller's number, or a pattern such as 1900.",
)
.labelled("Callers")
.phone_number();
const WITHHELD: Field = Field::new(
    "withheld",
    FieldType::Boolean,
    LEVEL,
    "Also blocks callers who show no number",
);

/// Outside callers who reach nobody in the federation.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct Blocklist {
    /// Patterns of callers' numbers.
    pub caller: Vec<String>,
    /// Whether callers without a number are blocked.
    pub withheld: bool,
    /// The [`Destination`] that replaces the refusal.
    pub to: Option<String>,
}

impl Kind for Blocklist {
    const NAME: &'static str = "blocklist";
    const HELP: &'static str = "Outside callers who are blocked for everybody";
    const ACCESS: Access = rules::OPERATOR;
    const FIELDS: &'static [Field] = &[
        NUMBER,
        WITHHELD,
        Field::new(
            "to",
            FieldType::Text,
            LEVEL,
            "Destination of blocked calls (default: they are refused)",
        )
        .labelled("Destination")
        .input(Input::Destination),
    ];
    const EXAMPLE: &'static str = r#"{"caller":["1900."],"to":"mailbox:example","withheld":true}"#;

    fn validate(&self) -> Result<(), InvalidField> {
        if self.caller.is_empty() && !self.withheld {
            return Err(InvalidField::new(
                "caller",
                "give at least one, or block withheld numbers",
            ));
        }
        check(&self.caller)?;
        rules::optional("to", &self.to, Destination::check)
    }

    fn destinations(&self) -> Vec<Destination> {
        self.to.iter().map(|to| Destination::parse(to)).collect()
    }
}

/// The companion of a user with the callers whom that user blocks.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct UserBlocklist {
    /// Patterns of callers' numbers.
    pub caller: Vec<String>,
    /// Whether callers without a number are blocked.
    pub withheld: bool,
}

impl Kind for UserBlocklist {
    const NAME: &'static str = "user-blocklist";
    const HELP: &'static str = "Callers whom one user blocks";
    const ACCESS: Access = rules::OPERATOR;
    const FIELDS: &'static [Field] = &[NUMBER.set_by(SetBy::Use), WITHHELD.set_by(SetBy::Use)];
    const EXAMPLE: &'static str = r#"{"caller":["15550123"],"withheld":true}"#;
    const OWNER: Option<Owner> = Some(Owner::User);
    const NODE_WRITABLE: bool = true;

    fn validate(&self) -> Result<(), InvalidField> {
        check(&self.caller)
    }
}

fn check(patterns: &[String]) -> Result<(), InvalidField> {
    rules::list("caller", patterns, MOST_NUMBERS, |text| {
        Pattern::parse(text).map(drop).map_err(str::to_owned)
    })
}

/// A keypad has no `+`, and providers differ in sending it.
fn bare(number: &str) -> &str {
    number.trim_start_matches(['_', '+'])
}

/// The caller's number as phones show it and as the provider sent it, and its other forms.
fn forms(view: &MapView<'_>, call: &Call<'_>) -> Result<Vec<Form>, StoreError> {
    let shown = call.caller.number.as_deref().unwrap_or_default();
    let mut forms = Vec::from_iter([shown].into_iter().chain(call.received).map(Form::given));
    // A rewritten number may begin with the digit for an outside line.
    forms.extend(other_forms(view, call.received.unwrap_or(shown))?);
    Ok(forms)
}

fn listed<'l>(patterns: &'l [String], form: &Form) -> Option<&'l str> {
    let matches = |text: &&String| Pattern::parse(bare(text)).is_ok_and(|pattern| pattern.matches(bare(&form.number)));
    patterns
        .iter()
        .filter(|text| form.suits(text))
        .find(matches)
        .map(String::as_str)
}

/// What in a list blocks the caller.
fn entry<'l>(patterns: &'l [String], withheld: bool, forms: &[Form], call: &Call<'_>) -> Option<&'l str> {
    let listed = forms.iter().find_map(|form| listed(patterns, form));
    listed.or((withheld && call.withheld).then_some("withheld numbers"))
}

/// Whether the user blocks one of these numbers.
pub(crate) fn blocks_any(view: &MapView<'_>, user: &UserId, numbers: &[Number]) -> Result<bool, StoreError> {
    let list: UserBlocklist = view.record_or_default(user.as_str())?;
    Ok(numbers
        .iter()
        .any(|number| listed(&list.caller, &Form::given(number.as_str())).is_some()))
}

/// The steps for a caller whom the federation blocks; `None` for any other.
pub(crate) fn screen(planner: &mut Planner<'_>) -> Result<Option<Decided>, StoreError> {
    let call = planner.call;
    // A dispatcher's call back must get through.
    let is_callback =
        call.origin == Origin::Inbound && matches!(Destination::parse(call.dialled), Destination::Phone(_));
    let is_unknown = call.caller.number.is_none() && !call.withheld;
    if !call.is_new || is_callback || is_unknown || planner.view.record_count(Schema::of::<Blocklist>())? == 0 {
        return Ok(None);
    }
    if user_of(planner.view, call.caller.device.as_ref())?.is_some() {
        return Ok(None);
    }
    let forms = forms(planner.view, call)?;
    for (id, list) in planner.view.records::<Blocklist>()? {
        let entry = match entry(&list.value.caller, list.value.withheld, &forms, call) {
            None => forms
                .iter()
                .find_map(|form| BlocklistPart::find(planner.view, &id, form).transpose())
                .transpose()?,
            entry => entry.map(str::to_owned),
        };
        if let Some(entry) = entry {
            planner.explain(format!("blocklist {id} blocks {entry}"));
            return Ok(Some(match &list.value.to {
                Some(to) => planner.send(&Destination::parse(to), None, None),
                None => Ok(planner.enter(Service::Blocked, "", None)),
            }));
        }
    }
    Ok(None)
}

/// Whether the user blocks this caller.
pub(crate) fn blocks(planner: &mut Planner<'_>, user: &UserId) -> Result<bool, StoreError> {
    let list: UserBlocklist = planner.view.record_or_default(user.as_str())?;
    let forms = match list.caller.is_empty() {
        true => Vec::new(),
        false => forms(planner.view, planner.call)?,
    };
    let entry = entry(&list.caller, list.withheld, &forms, planner.call);
    Ok(entry
        .inspect(|entry| planner.explain(format!("user {user} blocks {entry}")))
        .is_some())
}

/// The change that a user makes by feature code. The number `0` stands for withheld numbers.
pub(crate) fn change(view: &MapView<'_>, user: &str, blocks: bool, number: &str) -> Result<RecordCommand, ChangeError> {
    let mut forms = other_forms(view, number)?;
    forms.push(Form::given(number));
    let is_same = |other: &str| {
        forms
            .iter()
            .any(|form| form.suits(other) && bare(other) == bare(&form.number))
    };
    edit(view, user, |list: &mut UserBlocklist| {
        match number {
            "" => return Err(ChangeError::NeedsNumber),
            "0" => list.withheld = blocks,
            _ => {
                rules::external_number(number).map_err(ChangeError::Refused)?;
                let before = list.caller.len();
                list.caller.retain(|other| !is_same(other));
                if !blocks && list.caller.len() == before {
                    return Err(ChangeError::Refused("the number is not on the list".to_owned()));
                }
                list.caller.extend(blocks.then(|| number.to_owned()));
            }
        }
        Ok(())
    })
}
