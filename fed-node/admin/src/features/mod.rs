//! What each feature adds to administration: its checks for `doctor`, and how people keep lists of its records.

mod ban;
pub(crate) mod blocklist;
pub mod feature_codes;
pub mod home;
mod inbound;
mod outbound;
pub mod phone;
mod site;
mod sound;
mod voicemail;

use crate::doctor::Probe;
use crate::import::list::Form;

/// In the order of their checks.
pub(crate) static ALL: &[Feature] = &[
    outbound::FEATURE,
    site::FEATURE,
    ban::FEATURE,
    sound::FEATURE,
    voicemail::FEATURE,
    blocklist::FEATURE,
    inbound::FEATURE,
    phone::FEATURE,
    home::FEATURE,
];

pub(crate) struct Feature {
    pub(crate) checks: &'static [Probe],
    pub(crate) list: Option<Form>,
}

impl Feature {
    const fn checking(checks: &'static [Probe]) -> Self {
        Self { checks, list: None }
    }

    const fn listed(form: Form) -> Self {
        Self {
            checks: &[],
            list: Some(form),
        }
    }
}
