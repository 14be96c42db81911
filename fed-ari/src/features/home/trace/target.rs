//! What a `Dial` calls.

use super::expand::UNKNOWN;

/// One part of a dial string.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in super::super) struct Target {
    /// As dialled, with [`UNKNOWN`] for what the trace does not know.
    pub(in super::super) text: String,
    /// In capitals.
    pub(in super::super) technology: String,
    /// The endpoint, peer or channel group.
    pub(in super::super) name: String,
    /// What it asks that one for, as of a trunk.
    pub(in super::super) number: Option<String>,
}

impl Target {
    pub(super) fn parse(text: &str) -> Self {
        let (technology, rest) = text.split_once('/').unwrap_or((UNKNOWN, text));
        let (first, second) = rest.split_once('/').unwrap_or((rest, ""));
        let user = second
            .trim_start_matches("sips:")
            .trim_start_matches("sip:")
            .split(['@', '/'])
            .next();
        let (name, number) = match first.split_once('@') {
            Some((number, name)) if second.is_empty() || technology.eq_ignore_ascii_case("Local") => {
                (name, Some(number))
            }
            _ => (first, user.filter(|user| !user.is_empty())),
        };
        Self {
            text: text.to_owned(),
            technology: technology.to_ascii_uppercase(),
            name: name.to_owned(),
            number: number.map(str::to_owned),
        }
    }

    pub(in super::super) fn is_unknown(&self) -> bool {
        self.technology.contains(UNKNOWN) || self.name.contains(UNKNOWN)
    }

    /// The PJSIP endpoint that it calls.
    pub(in super::super) fn endpoint(&self) -> Option<&str> {
        (self.technology == "PJSIP" && !self.is_unknown()).then_some(&self.name)
    }

    /// For messages.
    pub(in super::super) fn shown(&self) -> String {
        // An IAX2 or SIP dial string can hold a password.
        match (self.name.rsplit_once('@'), &self.number) {
            (Some((_, host)), Some(number)) => format!("{}/{host}/{number}", self.technology),
            _ if self.text.contains(':') && self.endpoint().is_none() => format!("{}/{UNKNOWN}", self.technology),
            _ => self.text.clone(),
        }
        .replace(UNKNOWN, "...")
    }
}
