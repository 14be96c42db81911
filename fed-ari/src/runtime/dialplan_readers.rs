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
    ami::{Action, Ami, Packet},
    names::ALL_DEVICE_STATES,
};

/// Holds nothing but the extension that a reload removes.
const SENTINEL_CONTEXT: &str = "fed-readers";

/// The arguments of `ChanIsAvail` in Asterisk's sample dialplan, which most servers have and few use.
const SAMPLE: &str = "${ARG1},s";

/// The contexts of Asterisk's sample `extensions.lua`, which many servers load and few use.
const SAMPLE_LUA: [&str; 4] = ["default", "demo", "local", "public"];

/// Applications that hand the call to a program, which may read any device.
const SCRIPTS: [&str; 4] = ["AGI", "DeadAGI", "EAGI", "Stasis"];

/// What the dialplan reads, as of its last reload.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Dialplan {
    names: BTreeSet<Name>,
    /// Whether a step computes the name of the device, or there are readers that cannot be searched.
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
        // As in `ExecIf(...?AGI(...))`.
        let is_nested = |name: &str| {
            ["?", ":"]
                .iter()
                .any(|before| upper.contains(&format!("{before}{}(", name.to_ascii_uppercase())))
        };
        self.reads_any |= SCRIPTS
            .iter()
            .any(|name| application.eq_ignore_ascii_case(name) || is_nested(name));
        if application.eq_ignore_ascii_case("ChanIsAvail") {
            let devices = upper.split(',').next().unwrap_or_default().split('&');
            let is_computed =
                |device: &str| device.starts_with('$') || device.starts_with("PJSIP/") && device.contains('$');
            self.reads_any |= arguments != SAMPLE && devices.into_iter().any(is_computed);
            self.names.extend(arguments.split([',', '&']).filter_map(Name::parse));
        }
    }

    /// Takes the switches with their contexts, and the output of `core show config mappings`.
    fn add_sources<'a>(&mut self, switches: impl Iterator<Item = (&'a str, &'a str)>, mappings: &str) {
        let mut lua = BTreeSet::new();
        for (context, switch) in switches {
            let name = switch.split('/').next().unwrap_or_default();
            lua.extend(name.eq_ignore_ascii_case("Lua").then_some(context));
            self.reads_any |= name.eq_ignore_ascii_case("Realtime");
        }
        self.reads_any |= !lua.is_empty() && lua != SAMPLE_LUA.into();
        // Asterisk lists a realtime queue only once a call has loaded it.
        self.reads_any |= mappings.contains("> queue_members (");
    }

    /// Watches the devices that the dialplan names, and returns whether it needs the states of all.
    pub(super) async fn reads_all(&mut self, services: &Services, ami: &Ami) -> Result<bool, Fault> {
        if !self.is_listed || was_reloaded(ami, SENTINEL_CONTEXT).await? {
            unless_refused(add_sentinel(ami, SENTINEL_CONTEXT).await)?;
            // On a connection of its own, because a long list holds back the events of calls.
            let own = link::connect(services.ari.as_ref().ok_or("no ARI")?).await?;
            let steps = own.ok_or("no AMI")?.list(Action::new("ShowDialPlan")).await?;
            *self = Self::default();
            // Asterisk adds a context for each application of ARI, also for this node's.
            let is_own =
                |step: &&Packet| !step.get("Context").starts_with("fed-") && step.get("Registrar") != "res_stasis";
            let own_steps = || steps.iter().filter(is_own);
            own_steps().for_each(|step| self.add_step(step.get("Application"), step.get("AppData")));
            let mappings = unless_refused(ami.command("core show config mappings").await)?;
            let switches = own_steps().map(|step| (step.get("Context"), step.get("Switch")));
            self.add_sources(switches, &mappings.unwrap_or_default());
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
            ("agi", "route.py", "", true),
            ("ExecIf", "$[${A}]?Stasis(own)", "", true),
        ] {
            let mut found = Dialplan::default();
            found.add_step(application, arguments);
            let listed = String::from_iter(found.names.iter().map(|name| format!("{name} ")));
            assert_eq!((listed.as_str(), found.reads_any), (names, reads_any), "{arguments}");
        }
    }

    #[test]
    fn lua_and_realtime_need_all_devices_but_the_sample_script_does_not() {
        let sample = SAMPLE_LUA.map(|context| (context, "Lua/"));
        for (switches, mappings, reads_any) in [
            (&sample[..], "===> ps_aors (db=a, table=b)", false),
            (&[("a", "DUNDi/e164")], "", false),
            (&[("default", "Lua/")], "", true),
            (&[("a", "Realtime/@extensions")], "", true),
            (&[], "===> queue_members (db=a, table=b)", true),
        ] {
            let mut found = Dialplan::default();
            found.add_sources(switches.iter().copied(), mappings);
            assert_eq!(found.reads_any, reads_any, "{switches:?} {mappings}");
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
