//! Inbound routes: where calls from providers go.

use serde::{Deserialize, Serialize};

use crate::call::hours::Calendar;
use crate::call::{Check, Destination, Objection};
use crate::features::trunk::{Index, caller_id_key, objection, placeholders};
use crate::kinds::FieldType::{Boolean, List, Text};
use crate::kinds::{Access, Field, Input, InvalidField, Kind, rules};

/// The destination of some external numbers (DIDs).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct InboundRoute {
    /// Numbers or patterns, as providers send them. A leading `+` is ignored.
    pub did: Vec<String>,
    /// The [`Destination`] while it is open.
    pub to: String,
    /// Opening hours such as `mon-fri/09:00-17:00`; empty: always open.
    pub hours: Vec<String>,
    /// Days on which it is closed: `2030-04-19`, or `12-25` for every year.
    pub holiday: Vec<String>,
    /// The IANA time zone of both.
    pub time_zone: Option<String>,
    /// The [`Destination`] while it is closed; `None`: an announcement.
    pub closed_to: Option<String>,
    /// Whether the user in `to` presents the first DID on outbound calls.
    pub caller_id: bool,
}

impl InboundRoute {
    pub(crate) fn calendar(&self) -> Calendar<'_> {
        Calendar {
            hours: &self.hours,
            holidays: &self.holiday,
            time_zone: &self.time_zone,
        }
    }
}

impl Kind for InboundRoute {
    const NAME: &'static str = "inbound-route";
    const HELP: &'static str = "Where calls to external numbers (DIDs) go, and when";
    const ACCESS: Access = rules::OPERATOR;
    const FIELDS: &'static [Field] = &[
        Field::new("did", List, 7, "Number or pattern, as the provider sends it")
            .phone_number()
            .labelled("DIDs")
            .required(),
        Field::new(
            "to",
            Text,
            7,
            "Destination: a user or number (final Xs take the DID's last digits), mailbox:USER, menu:NAME, ...",
        )
        .labelled("Destination")
        .input(Input::Destination)
        .required(),
        Field::new(
            "hours",
            List,
            7,
            "Opening hours, such as mon-fri/09:00-17:00 (default: always open)",
        )
        .labelled("Opening hours")
        .input(Input::Hours)
        .advanced(),
        Field::new(
            "holiday",
            List,
            7,
            "Day on which it is closed: 2030-04-19, 12-25 for every year, or 12-24..01-02",
        )
        .labelled("Holidays")
        .input(Input::Day)
        .advanced(),
        Field::new(
            "time_zone",
            Text,
            7,
            "Time zone of hours and holidays, such as Europe/Berlin",
        )
        .input(Input::TimeZone)
        .advanced(),
        Field::new(
            "closed_to",
            Text,
            7,
            "Destination while it is closed (default: an announcement)",
        )
        .labelled("When closed")
        .input(Input::Destination)
        .advanced(),
        Field::new(
            "caller_id",
            Boolean,
            7,
            "The user who is its destination presents the first DID on outbound calls",
        )
        .labelled("Use as caller ID"),
    ];
    const EXAMPLE: &'static str = concat!(
        r#"{"caller_id":true,"closed_to":"mailbox:example","did":["+12025550100"],"holiday":["12-25"],"#,
        r#""hours":["mon-fri/09:00-17:00"],"time_zone":"America/New_York","to":"example"}"#
    );

    fn validate(&self) -> Result<(), InvalidField> {
        rules::required("did", &self.did, 500, |text| Index::Inbound.parse(text).map(drop))?;
        rules::value("to", &self.to, Destination::check)?;
        rules::optional("closed_to", &self.closed_to, Destination::check)?;
        self.calendar().validate()?;
        if !self.calendar().closes() && self.closed_to.is_some() {
            return Err(InvalidField::new(
                "closed_to",
                "it would never apply: give hours or a holiday",
            ));
        }
        if self.caller_id && rules::external_number(&self.did[0]).is_err() {
            return Err(InvalidField::new(
                "caller_id",
                "the first DID must be a number, not a pattern",
            ));
        }
        Ok(())
    }

    fn destinations(&self) -> Vec<Destination> {
        let all = [&self.to]
            .into_iter()
            .chain(&self.closed_to)
            .map(|text| Destination::parse(text));
        all.filter(|to| !matches!(to, Destination::Internal(name) if placeholders(name) > 0))
            .collect()
    }

    fn objection(&self, check: &Check<'_>) -> Objection {
        match self.calendar().objection(check.clock) {
            None => objection(check.view, check.record),
            why => Ok(why),
        }
    }

    fn keys(&self) -> Vec<String> {
        let mut keys = Index::Inbound.keys(&self.did);
        keys.extend(self.caller_id.then(|| caller_id_key(&self.to)));
        keys
    }
}
