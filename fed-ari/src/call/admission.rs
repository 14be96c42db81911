//! Decides whether a new call is refused because a server that it needs is overloaded.

use fed_core::{
    call::Destination,
    ids::NodeId,
    map::MapView,
    presence::CallState,
    services::{Service, emergency_numbers},
};

use super::{
    Ask,
    dialling::{Dialling, Does, Leg},
};
use crate::runtime::Services;

pub(super) fn admits(services: &Services, view: &MapView<'_>, ask: &Ask, decision: &Dialling) -> bool {
    let is_overloaded = |node| services.overload.is_overloaded(node);
    let nodes = bottlenecks(decision, services.port.here(), is_overloaded);
    if nodes.is_empty() {
        return true;
    }
    // The dialplan diverts only those emergency numbers that have a route of their own.
    let is_emergency = emergency_numbers(view).map_or(true, |numbers| numbers.find(&ask.dialled).is_some());
    let calls = ask.device.iter().flat_map(|device| services.calls_of_device(device));
    let is_consultation = calls.into_iter().any(|call| call.state == CallState::Held);
    let is_call_back = matches!(Destination::parse(&ask.dialled), Destination::Phone(_));
    let is_exempt = is_emergency || is_call_back || is_consultation || takes_a_call(decision);
    is_exempt || nodes.into_iter().all(|node| services.admits(node))
}

/// Whether it connects a call that exists already.
fn takes_a_call(decision: &Dialling) -> bool {
    const SERVICES: [Service; 4] = [Service::Pickup, Service::DirectedPickup, Service::Pull, Service::Unpark];
    let first = decision.stages().first();
    first.is_some_and(|stage| matches!(&stage.does, Does::Enter(call) if SERVICES.contains(&call.service)))
}

/// The overloaded servers that the call cannot avoid: this one, and that of every device that would ring first.
fn bottlenecks(decision: &Dialling, here: NodeId, is_overloaded: impl Fn(NodeId) -> bool) -> Vec<NodeId> {
    // A refusal keeps its cause: an unknown number may be one of the administrator's dialplan.
    let Some(legs) = decision.stages().first().map(|stage| stage.legs()) else {
        return Vec::new();
    };
    // With a stale map, a remote device has a local leg too.
    let server_of = |leg: &Leg| {
        let same = legs.iter().filter(|other| other.whom() == leg.whom());
        let nodes: Vec<NodeId> = same.filter_map(Leg::node).collect();
        nodes
            .first()
            .copied()
            .filter(|_| nodes.iter().all(|node| is_overloaded(*node)))
    };
    let callee = legs.iter().map(server_of).min().flatten().filter(|node| *node != here);
    is_overloaded(here).then_some(here).into_iter().chain(callee).collect()
}

#[cfg(test)]
mod tests {
    use fed_core::{
        ids::DeviceId,
        presence::{Entry, Subject},
    };

    use super::*;
    use crate::call::{
        routing::{Request, answer},
        testing::{Office, Script},
    };

    /// Whether any of 100 such calls is refused with cause 34 while `node` is overloaded.
    async fn is_refused(node: u64, request: Request, script: Script) -> bool {
        let office = Office::new();
        office.put("group", "both", r#"{"number":["2000"],"member":["bob","cat"]}"#);
        office.put("group", "desk", r#"{"number":["2001"],"member":["cat"]}"#);
        office.setting("emergency_numbers", "2001");
        let held = (
            Subject::Device(DeviceId::new("cat").expect("an id")),
            "PJSIP/cat-02".to_owned(),
        );
        office
            .services
            .presence
            .set(held, Some(Entry::Call(CallState::Held, 1)));
        for _ in 0..100 {
            let mut script = script.clone();
            office.services.overload.report(NodeId(node));
            answer(&office.router, request, &mut script, || ())
                .await
                .expect("answers");
            if (script.get("FED_ACTION"), script.get("FED_CAUSE")) == ("refuse", "34") {
                return true;
            }
        }
        false
    }

    fn call(number: &str) -> Script {
        let script = Script::of("ann").with("FED_NAME", number);
        script.with("CHANNEL(state)", "Ring")
    }

    #[tokio::test]
    async fn a_new_call_is_refused_only_if_it_needs_the_overloaded_server() {
        for (node, number, expected) in [
            (1, "1002", true),
            (1, "1003", true),
            (1, "4711", false),
            (1, "2001", false),
            (1, "*40", false),
            (2, "1002", true),
            (2, "1003", false),
            (2, "2000", false),
            (3, "1002", false),
        ] {
            let refused = is_refused(node, Request::Route, call(number)).await;
            assert_eq!(refused, expected, "node {node}, {number}");
        }
    }

    #[tokio::test]
    async fn a_call_between_two_overloaded_servers_counts_against_both() {
        let office = Office::new();
        for _ in 0..100 {
            for node in [1, 2] {
                office.services.overload.report(NodeId(node));
            }
            let mut script = call("1002");
            answer(&office.router, Request::Route, &mut script, || ())
                .await
                .expect("answers");
        }
        let left = (0..100).filter(|_| office.services.admits(NodeId(2))).count();
        assert!(left < 20, "the callee's server still takes a whole burst");
    }

    #[tokio::test]
    async fn a_call_in_progress_is_never_refused() {
        for (variable, value) in [
            ("CHANNEL(state)", "Up"),
            ("BLINDTRANSFER", "PJSIP/cat-00000002"),
            ("DIALSTATUS", "NOANSWER"),
            ("FED_ORIGIN", "queue"),
            ("FED_ORIGIN", "overflow"),
        ] {
            let script = call("1002").with(variable, value);
            assert!(!is_refused(1, Request::Route, script).await, "{variable}={value}");
        }
        let consultation = Script::of("cat")
            .with("FED_NAME", "1002")
            .with("CHANNEL(state)", "Ring");
        assert!(!is_refused(1, Request::Route, consultation).await);
        assert!(!is_refused(1, Request::Redial, call("1002")).await);
    }
}
