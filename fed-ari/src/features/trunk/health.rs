//! Polls Asterisk for the state of this node's trunks. Some of its replies contain passwords, so none is logged.

use std::time::Duration;

use tokio::time::sleep;

use super::{
    State,
    limit::Counted,
    line::{Line, object_name},
};
use crate::metrics::Metric;
use crate::{
    ami::{Action, Ami, AmiError, Packet},
    features::findings::{Check, Finding, GUESS, IN_A_ROW, Symptom, provider_remedy},
    runtime::{Fault, Services, config_file::unless_refused},
};

const INTERVAL: Duration = Duration::from_secs(1);
/// Longer than the pause between two attempts to register.
const QUOTED_FOR: Duration = Duration::from_secs(300);
const INTERVAL_PER_TRUNK: Duration = Duration::from_millis(100);

/// The state of one trunk at one node.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TrunkHealth {
    /// The trunk's id.
    pub trunk: String,
    /// `registered`, `up`, `unmonitored`, `pending`, `rejected`, `unreachable`, `failed`, `disabled` or
    /// `simulated`.
    pub state: &'static str,
    /// Whether this node owns the registration.
    pub owner: bool,
    /// Its calls at this node.
    pub channels: u64,
    /// What is wrong, and the remedy.
    pub problem: Option<String>,
    /// Asterisk does not have it.
    is_missing: bool,
}

impl Services {
    /// The trunks that run at this node, as of the last poll.
    pub fn trunk_health(&self) -> Vec<TrunkHealth> {
        self.state::<State>().health.lock().clone()
    }

    /// The same as findings. A trunk that is newer than the poll is pending.
    pub(crate) fn trunk_findings(&self) -> Vec<Finding> {
        let (polled, lines) = (self.trunk_health(), Line::all_here(&*self.port).unwrap_or_default());
        let finding = |line: &Line| {
            let (id, health) = (&line.id, polled.iter().find(|health| health.trunk == line.id));
            let since_ms = std::time::UNIX_EPOCH
                .elapsed()
                .unwrap_or_default()
                .saturating_sub(QUOTED_FOR);
            finding_of(id, health, self.calls_through(id))
                .about(id)
                .quoting(&[&line.name(), &line.provider.host], since_ms.as_millis() as u64)
        };
        lines.iter().filter(|line| !line.trunk.disabled).map(finding).collect()
    }

    /// The same in the OpenMetrics text format.
    pub fn trunk_metrics(&self) -> String {
        let trunks = self.trunk_health();
        let gauge = |name, help, value: fn(&TrunkHealth) -> u64| {
            Metric::gauge(name, help).by("trunk", trunks.iter().map(|one| (&one.trunk, value(one))))
        };
        [
            gauge(
                "fed_trunk_up",
                "1 unless the trunk has a problem at this node.",
                |one| one.problem.is_none().into(),
            ),
            gauge("fed_trunk_registered", "1 if this node is registered.", |one| {
                (one.state == "registered").into()
            }),
            gauge("fed_trunk_channels", "Calls on the trunk at this node.", |one| {
                one.channels
            }),
        ]
        .concat()
    }
}

fn finding_of(id: &str, health: Option<&TrunkHealth>, calls: Option<(u32, Option<Symptom>)>) -> Finding {
    let state = health.map_or("pending", |health| health.state);
    match (health.and_then(|health| health.problem.as_deref()), calls) {
        (Some(problem), calls) => {
            let (seen, remedy) = problem
                .rsplit_once(": ")
                .unwrap_or((problem, "see `fed-node trunk show`"));
            let (seen, plain) = (format!("trunk {id} is {state}: {seen}"), remedy.strip_prefix(GUESS));
            match (plain, calls) {
                (None, _) => Check::TRUNKS.fail(seen, remedy),
                // Both calls may have failed for their numbers.
                (Some(remedy), Some((..=IN_A_ROW, _))) => Check::TRUNKS.warn(seen, remedy).guessed(),
                (Some(remedy), _) => Check::TRUNKS.fail(seen, remedy).guessed(),
            }
        }
        (None, _) if health.is_some_and(|health| health.is_missing) => {
            Check::TRUNKS.skipped(format!("trunk {id} is {state}: Asterisk has not loaded it"))
        }
        (None, Some((_, Some(symptom)))) => {
            Check::TRUNKS.skipped(format!("trunk {id} is {state}, but its last call {}", symptom.text()))
        }
        (None, Some(_)) => Check::TRUNKS.ok(format!("a call has passed trunk {id} in the last hour")),
        (None, None) if ["registered", "up"].contains(&state) => {
            Check::TRUNKS.ok(format!("trunk {id} is {state}; no call has tried it in the last hour"))
        }
        (None, None) => Check::TRUNKS.skipped(format!("trunk {id} is {state}")),
    }
}

/// What Asterisk reports, in the words of its channel driver.
struct Observed {
    /// `None` if it does not have the trunk.
    probe: Option<String>,
    registration: String,
    /// The failed calls since the last that has worked; `None` without recent calls.
    calls: Option<(u32, Option<Symptom>)>,
    channels: u64,
}

pub(super) async fn poll(services: &Services) {
    loop {
        let (mut trunks, before) = (Vec::new(), services.trunk_health());
        for line in Line::all_here(&*services.port).unwrap_or_default() {
            let observed = observe(services, &line).await;
            let was = before.iter().find(|old| old.trunk == line.id).map(|old| old.state);
            let (state, problem) = match &observed {
                _ if line.trunk.disabled => ("disabled", None),
                _ if services.is_simulated() => ("simulated", None),
                Ok(observed) => judge(&line, observed, was),
                Err(fault) => ("failed", Some(fault.to_string())),
            };
            if was.is_some_and(|was| was != state) {
                match &problem {
                    Some(problem) => tracing::warn!(trunk = line.id, state, "{problem}"),
                    None => tracing::info!(trunk = line.id, state, "the state of a trunk changed"),
                }
            }
            let is_missing = observed.as_ref().is_ok_and(|observed| observed.probe.is_none());
            let channels = observed.map_or(0, |observed| observed.channels);
            trunks.push(TrunkHealth {
                trunk: line.id,
                state,
                owner: line.registers,
                channels,
                problem,
                is_missing,
            });
        }
        let pause = INTERVAL + INTERVAL_PER_TRUNK * trunks.len() as u32;
        *services.state::<State>().health.lock() = trunks;
        // Polling, because Asterisk's registration events do not name the trunk.
        sleep(pause).await;
    }
}

/// The header `wanted` of the first event in a list that has `value` in the header `key`.
async fn find(ami: &Ami, action: Action, (key, value): (&str, &str), wanted: &str) -> Result<Option<String>, AmiError> {
    let events: Vec<Packet> = unless_refused(ami.list(action).await)?.unwrap_or_default();
    Ok(events
        .iter()
        .find(|event| event.get(key) == value)
        .map(|event| event.get(wanted).to_ascii_lowercase()))
}

/// The state of a SIP trunk's registration; empty if Asterisk has none.
pub(super) async fn registration(ami: &Ami, trunk: &str) -> Result<String, AmiError> {
    let (list, name) = (Action::new("PJSIPShowRegistrationsOutbound"), object_name(trunk));
    Ok(find(ami, list, ("ObjectName", &name), "Status")
        .await?
        .unwrap_or_default())
}

/// The status of a SIP trunk's contact. `PJSIPShowEndpoint` crashes Asterisk 16 if the endpoint has just been replaced.
async fn contact_status(ami: &Ami, name: &str) -> Result<Option<String>, AmiError> {
    let aor = unless_refused(ami.variable("", &format!("PJSIP_ENDPOINT({name},aors)")).await)?;
    if aor.as_deref() != Some(name) {
        return Ok(None);
    }
    let shown = unless_refused(ami.command(&format!("pjsip show aor {name}")).await)?.unwrap_or_default();
    let row = shown.lines().find(|row| row.contains(&format!("Contact:  {name}/")));
    Ok(row
        .and_then(|row| row.split_whitespace().nth_back(1))
        .map(str::to_ascii_lowercase))
}

async fn observe(services: &Services, line: &Line) -> Result<Observed, Fault> {
    let ami = services
        .ami()
        .ok_or("AMI is not connected: run `fed-node doctor` at this node")?;
    if let Some(fault) = services.state::<State>().faults.lock().get(&line.id) {
        return Err(fault.as_str().into());
    }
    let (name, is_iax2) = (line.name(), line.provider.is_iax2());
    let probe = match is_iax2 {
        true => find(&ami, Action::new("IAXpeerlist"), ("ObjectName", &name), "Status").await?,
        false => contact_status(&ami, &name).await?,
    };
    Ok(Observed {
        probe,
        registration: match (line.registers, is_iax2) {
            (false, _) => String::new(),
            (true, false) => registration(&ami, &line.id).await?,
            (true, true) => {
                let state = find(&ami, Action::new("IAXregistry"), ("Username", line.username()), "State");
                state.await?.unwrap_or_default()
            }
        },
        calls: services.calls_through(&line.id),
        channels: Counted::Trunk.count(&ami, &line.id).await?,
    })
}

/// The state of a trunk that Asterisk lacks. One poll can precede its provisioning, or fall into its replacement.
fn judge_missing(was: Option<&str>) -> (&'static str, Option<String>) {
    let why = "Asterisk has not loaded it: run `fed-node asterisk-config --write` and `fed-node doctor` at this node";
    match was {
        Some("pending" | "failed") => ("failed", Some(why.to_owned())),
        _ => ("pending", None),
    }
}

fn judge(line: &Line, observed: &Observed, was: Option<&str>) -> (&'static str, Option<String>) {
    let (id, provider, address) = (&line.id, &line.trunk.provider, line.address());
    let Some(probe) = observed.probe.as_deref().and_then(|probe| probe.split(' ').next()) else {
        return judge_missing(was);
    };
    let password = format!("check the username, and run `fed-node trunk set {id} --password-file FILE`");
    let (failures, symptom) = observed.calls.unwrap_or_default();
    let symptom = symptom.unwrap_or(Symptom::Other);
    match (probe, observed.registration.as_str()) {
        ("unavail" | "unreachable" | "lagged", _) | (_, "timeout") => {
            let remedy = "check its host, its port and the firewall, or set --qualify 0 if it ignores probes";
            (
                "unreachable",
                Some(format!("provider {provider} does not answer at {address}: {remedy}")),
            )
        }
        (_, "rejected" | "no authentication") => (
            "rejected",
            Some(format!(
                "provider {provider} did not accept the registration: {password}"
            )),
        ),
        _ if failures >= IN_A_ROW => {
            let (what, remedy) = (symptom.text(), provider_remedy(symptom));
            let state = if symptom == Symptom::Silence {
                "unreachable"
            } else {
                "rejected"
            };
            (
                state,
                Some(format!(
                    "the last {failures} calls to provider {provider} {what}: {GUESS}{remedy}"
                )),
            )
        }
        (_, "registered") => ("registered", None),
        _ if line.registers => ("pending", None),
        ("avail" | "ok", _) => ("up", None),
        _ if line.provider.qualify == 0 => ("unmonitored", None),
        _ => ("pending", None),
    }
}

#[cfg(test)]
mod tests {
    use super::{TrunkHealth, finding_of, judge_missing};
    use crate::features::findings::Grade;

    #[test]
    fn an_earlier_call_does_not_make_a_missing_trunk_ok() {
        for (is_missing, grade) in [(false, Grade::Ok), (true, Grade::Skipped)] {
            let health = TrunkHealth {
                trunk: "t".to_owned(),
                state: "pending",
                owner: false,
                channels: 0,
                problem: None,
                is_missing,
            };
            assert_eq!(finding_of("t", Some(&health), Some((0, None))).grade, grade);
        }
    }

    #[test]
    fn a_missing_trunk_fails_from_the_second_poll() {
        for was in [None, Some("disabled"), Some("up"), Some("registered")] {
            let first = judge_missing(was);
            assert_eq!(first, ("pending", None), "{was:?}");
            let second = judge_missing(Some(first.0));
            assert!(second.0 == "failed" && second.1.is_some(), "{was:?}");
            assert_eq!(judge_missing(Some(second.0)), second, "{was:?}");
        }
    }
}
