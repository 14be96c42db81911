//! Finds the device states that the administrator's dialplan reads without a hint.

use std::collections::BTreeSet;

use super::{
    Fault, Services,
    busy_lamps::{Name, Reader},
    config_file::unless_refused,
    extensions::{add_sentinel, was_reloaded},
    link, readers,
};
use crate::{
    ami::{Action, Ami},
    names::ALL_DEVICE_STATES,
};

/// Holds nothing but the extension that a reload removes.
const SENTINEL_CONTEXT: &str = "fed-readers";

/// The arguments of `ChanIsAvail` in Asterisk's sample dialplan, which most servers have and few use.
const SAMPLE: &str = "${ARG1},s";

/// What the dialplan reads, as of its last reload.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Dialplan {
    names: BTreeSet<Name>,
    /// Whether a step computes the name of the device.
    reads_any: bool,
    is_listed: bool,
}

impl Dialplan {
    fn add_step(&mut self, application: &str, arguments: &str) {
        const FUNCTION: &str = "${DEVICE_STATE(";
        let upper = arguments.to_ascii_uppercase();
        for (at, _) in upper.match_indices(FUNCTION) {
            let device = arguments[at + FUNCTION.len()..].split(')').next().unwrap_or_default();
            let is_endpoint = upper[at + FUNCTION.len()..].starts_with("PJSIP/");
            self.reads_any |= device.starts_with('$') || is_endpoint && device.contains('$');
            self.names.extend(Name::parse(device));
        }
        if application.eq_ignore_ascii_case("ChanIsAvail") {
            let devices = upper.split(',').next().unwrap_or_default().split('&');
            let is_computed =
                |device: &str| device.starts_with('$') || device.starts_with("PJSIP/") && device.contains('$');
            self.reads_any |= arguments != SAMPLE && devices.into_iter().any(is_computed);
            self.names.extend(arguments.split([',', '&']).filter_map(Name::parse));
        }
    }

    /// Watches the devices that the dialplan names, and returns whether it needs the states of all.
    pub(super) async fn reads_all(&mut self, services: &Services, ami: &Ami) -> Result<bool, Fault> {
        if !self.is_listed || was_reloaded(ami, SENTINEL_CONTEXT).await? {
            unless_refused(add_sentinel(ami, SENTINEL_CONTEXT).await)?;
            // On a connection of its own, because a long list holds back the events of calls.
            let own = link::connect(services.ari.as_ref().ok_or("no ARI")?).await?;
            let steps = own.ok_or("no AMI")?.list(Action::new("ShowDialPlan")).await?;
            *self = Self::default();
            for step in steps.iter().filter(|step| !step.get("Context").starts_with("fed-")) {
                self.add_step(step.get("Application"), step.get("AppData"));
            }
            self.is_listed = true;
            readers::set_watched(services, Reader::Dialplan, &self.names);
        }
        Ok(match ami.variable("", ALL_DEVICE_STATES).await?.as_str() {
            "yes" => true,
            "no" => false,
            _ => self.reads_any,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_named_device_is_watched_and_a_computed_one_needs_all() {
        for (application, arguments, names, reads_any) in [
            (
                "GotoIf",
                "$[${DEVICE_STATE(PJSIP/Ann)} = ${device_state(pjsip/bob)}]?a",
                "PJSIP/Ann PJSIP/bob ",
                false,
            ),
            ("Set", "X=${DEVICE_STATE(PJSIP/${EXTEN})}", "", true),
            ("NoOp", "${DEVICE_STATE(${DB(DEVICE/1/dial)})}", "", true),
            ("Set", "DEVICE_STATE(Custom:a)=${DEVICE_STATE(Custom:${X})}", "", false),
            ("ChanIsAvail", "PJSIP/ann&${D},s", "PJSIP/ann ", true),
            ("ChanIsAvail", "${ARG1},s", "", false),
            ("ChanIsAvail", "DAHDI/${N}", "", false),
            ("Dial", "PJSIP/ann", "", false),
        ] {
            let mut found = Dialplan::default();
            found.add_step(application, arguments);
            let listed = String::from_iter(found.names.iter().map(|name| format!("{name} ")));
            assert_eq!((listed.as_str(), found.reads_any), (names, reads_any), "{arguments}");
        }
    }

    mod fuzz {
        #[test]
        fn any_step_can_be_searched() {
            let corpus = [b"$[${DEVICE_STATE(PJSIP/ann)} = BUSY]?a".to_vec()];
            crate::fuzzing::fuzz("dialplan readers", &corpus, &["${DEVICE_STATE(", "é", ")"], |bytes| {
                let mut found = super::Dialplan::default();
                found.add_step("ChanIsAvail", &String::from_utf8_lossy(bytes));
                !found.names.is_empty()
            });
        }
    }
}
