//! A mobile that rings together with a user's phones.

use serde::{Deserialize, Serialize};

use super::class::{emergency_numbers, may_forward};
use super::{AtEdges, Declaration};
use super::{LEVEL, outbound};
use crate::call::actor::diverter;
use crate::call::{Check, Objection, Planner, Warnings};
use crate::ids::{Number, UserId};
use crate::kinds::Schema;
use crate::kinds::{Access, Field, FieldType, InvalidField, Kind, Owner, rules};
use crate::kv::StoreError;
use crate::map::MapView;
use crate::records::User;
use crate::route::Outside;

pub(super) const FEATURE: Declaration = Declaration::new(&[|| Schema::new::<Mobile>(AtEdges::WithOwner)]);

/// Seconds that a mobile network and its user need to take a call.
const TIME_TO_ACCEPT_S: u64 = 10;
/// Two spellings of a number, with and without prefixes, agree in this many last digits.
const SIGNIFICANT_DIGITS: usize = 8;

/// The companion of a user with an external number that rings too.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct Mobile {
    /// The number, as the user would dial it.
    pub number: String,
    /// Seconds for which the user's phones ring alone.
    pub delay: u64,
}

/// The mobile in a step of a plan.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct MobileLeg {
    /// Whose it is.
    pub user: UserId,
    /// How it is dialled.
    pub outside: Outside,
    /// Seconds after the start of the step.
    pub delay_s: u64,
}

impl Kind for Mobile {
    const NAME: &'static str = "mobile";
    const HELP: &'static str = "Mobiles that ring together with a user's phones";
    const ACCESS: Access = rules::OPERATOR;
    const FIELDS: &'static [Field] = &[
        Field::new(
            "number",
            FieldType::Text,
            LEVEL,
            "Number of the mobile, as the user would dial it",
        )
        .phone_number()
        .required(),
        Field::new(
            "delay",
            FieldType::Integer,
            LEVEL,
            "Seconds for which the user's phones ring alone (default 0)",
        ),
    ];
    const EXAMPLE: &'static str = r#"{"delay":5,"number":"015550123"}"#;
    const OWNER: Option<Owner> = Some(Owner::User);

    fn validate(&self) -> Result<(), InvalidField> {
        rules::value("number", &self.number, rules::external_number)?;
        rules::range("delay", self.delay, 0..=120)
    }

    fn warnings(&self, check: &Check<'_>) -> Warnings {
        let Some(user) = check.view.user(&UserId::stored(check.record.id.clone()))? else {
            return Ok(Vec::new());
        };
        let (user, mut warnings) = (user.value, Vec::new());
        warnings.extend(
            self.outside(check.view, &user)?
                .err()
                .map(|why| format!("it does not ring: {why}")),
        );
        if self.delay + TIME_TO_ACCEPT_S > user.ring_timeout_s.into() {
            let timeout = user.ring_timeout_s;
            warnings.push(format!(
                "the user rings for {timeout} s, which leaves too little time after the delay"
            ));
        }
        Ok(warnings)
    }

    fn objection(&self, check: &Check<'_>) -> Objection {
        self.unfit(check.view)
    }
}

impl Mobile {
    fn unfit(&self, view: &MapView<'_>) -> Objection {
        let number = &self.number;
        Ok(match emergency_numbers(view)?.find(number) {
            Some(_) => Some(format!("{number} is an emergency number")),
            None => {
                outbound::is_internal(view, number)?.then(|| format!("{number} is an internal number: use a group"))
            }
        })
    }

    /// How the user's mobile is dialled, which is like a forward. `Err` holds the reason for which it is not.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    pub fn outside(&self, view: &MapView<'_>, user: &User) -> Result<Result<Outside, String>, StoreError> {
        let number = Number::stored(self.number.clone());
        if let Some(why) = self.unfit(view)?.or(may_forward(view, user, &number)?.err()) {
            return Ok(Err(why));
        }
        let by = diverter(view, user)?;
        let context = outbound::forward_context(view, &self.number)?;
        let outside = context.map(|context| Outside { number, context, by });
        Ok(outside.ok_or_else(|| {
            format!(
                "no outbound route matches {}, and outside_context is not set",
                self.number
            )
        }))
    }

    fn is(&self, caller: &str) -> bool {
        let last = |number: &str| number.chars().rev().take(SIGNIFICANT_DIGITS).collect::<String>();
        last(&self.number) == last(caller)
    }
}

/// The user's mobile, if it rings for this call.
pub(crate) fn leg(planner: &mut Planner<'_>, user: &User) -> Result<Option<MobileLeg>, StoreError> {
    let mobile = planner.view.record::<Mobile>(user.id.as_str())?;
    let Some(mobile) = mobile.map(|mobile| mobile.value).filter(|_| planner.call.services) else {
        return Ok(None);
    };
    let outside = match planner.call.caller.number.as_deref() {
        Some(caller) if mobile.is(caller) => Err("it is the caller".to_owned()),
        _ => mobile.outside(planner.view, user)?,
    };
    let outside = outside.inspect_err(|why| planner.explain(format!("the mobile {} is skipped: {why}", mobile.number)));
    Ok(outside.ok().map(|outside| MobileLeg {
        user: user.id.clone(),
        outside,
        delay_s: mobile.delay,
    }))
}
