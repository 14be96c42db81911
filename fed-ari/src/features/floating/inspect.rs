//! The findings of a candidate: whether each of its addresses has one holder, and whether it could take it over.

use std::{net::SocketAddr, time::Duration};

use fed_core::features::floating::FloatingAddress;

use crate::{
    features::findings::{Check, Finding},
    runtime::{Services, floating::Address},
    sip,
};

const PROBE_TIMEOUT: Duration = Duration::from_millis(500);
const INSTALL: &str = "run `fed-node floating-address install` at this server";

/// What a candidate observes about one address.
struct Observed {
    address: SocketAddr,
    /// By name, as far as their nodes report it.
    holders: Vec<String>,
    is_here: bool,
    /// Whether SIP is answered there. It is asked only if no holder is known.
    answers: bool,
    /// `None` if Asterisk was not asked.
    has_transport: Option<bool>,
    /// `None` if something else moves the address, or the sockets cannot be read.
    runs_vrrp: Option<bool>,
}

pub(crate) async fn inspect(services: &Services) -> Vec<Finding> {
    let (here, mut found) = (services.port.here(), Vec::new());
    let all = Address::all(&services.port.local().view()).unwrap_or_default();
    for Address { ip, record, candidates } in all {
        let (is_candidate, holders) = (candidates.contains(&here), services.holders(ip));
        // The candidates know more, as long as there is one to ask.
        let is_running = |node: &_| services.floating.has_reported(*node) || services.sessions().contains_key(node);
        if !is_candidate && candidates.iter().any(is_running) {
            continue;
        }
        let address = SocketAddr::new(ip, record.port.try_into().unwrap_or_default());
        let name_of = |id| {
            let node = services.port.local().view().node(id).ok().flatten();
            node.map_or(id.to_string(), |node| node.value.name)
        };
        let transports = match services.session().filter(|_| is_candidate) {
            Some(ami) => ami.command("pjsip show transports").await.ok(),
            None => None,
        };
        let sockets = tokio::fs::read_to_string(if ip.is_ipv4() {
            "/proc/net/raw"
        } else {
            "/proc/net/raw6"
        })
        .await;
        let sockets = sockets.ok().filter(|_| is_candidate && !record.external);
        found.extend(judge(&Observed {
            address,
            is_here: holders.contains(&here),
            answers: holders.is_empty() && matches!(sip::answers_node(address, here, PROBE_TIMEOUT).await, Ok(true)),
            holders: holders.into_iter().map(name_of).collect(),
            // The listing cuts long names, but not the address.
            has_transport: transports.map(|all| all.split_whitespace().any(|word| word == address.to_string())),
            runs_vrrp: sockets.map(|sockets| has_vrrp_socket(&sockets)),
        }));
    }
    found
}

/// The kernel lists the protocol of a raw socket in place of a port. VRRP is 112.
fn has_vrrp_socket(table: &str) -> bool {
    let mut own_ends = table.lines().filter_map(|line| line.split_whitespace().nth(1));
    own_ends.any(|end| end.ends_with(":0070"))
}

fn judge(seen: &Observed) -> Vec<Finding> {
    let (check, ip) = (Check::FLOATING, seen.address.ip());
    let mut found = vec![match seen.holders.as_slice() {
        [holder] => check.ok(format!("{ip} is held by {holder}")),
        [] if seen.answers => check.warn(
            format!("{ip} answers SIP, but no reachable node holds it"),
            "start fed-node at its holder; if that runs, another host uses the address",
        ),
        [] => check.fail(
            format!("no server holds {ip}, so its phones cannot call"),
            "check that Asterisk and keepalived, or whatever moves the address, run at its candidates",
        ),
        several => check.fail(
            format!("{ip} is held by {} at once", several.join(" and ")),
            "let VRRP (IP protocol 112) pass between them, and run `fed-node floating-address install` at each",
        ),
    }];
    if seen.has_transport == Some(false) {
        let what = format!("Asterisk has no transport {}", FloatingAddress::transport(ip, "udp"));
        found.push(match seen.is_here {
            true => check.fail(what, INSTALL),
            false => check.warn(what, INSTALL),
        });
    }
    if seen.runs_vrrp == Some(false) {
        found.push(check.warn(
            format!("keepalived runs no VRRP, so this server cannot take {ip} over"),
            INSTALL,
        ));
    }
    Vec::from_iter(found.into_iter().map(|finding| finding.about(ip.to_string())))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::features::findings::Grade::{self, Fail, Warn};

    fn worst(change: impl FnOnce(&mut Observed)) -> Option<Grade> {
        let mut seen = Observed {
            address: ([192, 0, 2, 10], 5060).into(),
            holders: vec!["a".to_owned()],
            is_here: false,
            answers: false,
            has_transport: Some(true),
            runs_vrrp: Some(true),
        };
        change(&mut seen);
        judge(&seen).iter().map(|finding| finding.grade).max()
    }

    #[test]
    fn only_one_holder_and_a_ready_candidate_are_ok() {
        assert_eq!(worst(|_| {}), Some(Grade::Ok));
        assert_eq!(worst(|seen| seen.holders.push("b".to_owned())), Some(Fail));
        assert_eq!(worst(|seen| seen.holders.clear()), Some(Fail));
        assert_eq!(
            worst(|seen| (seen.holders, seen.answers) = (Vec::new(), true)),
            Some(Warn)
        );
        assert_eq!(worst(|seen| seen.runs_vrrp = Some(false)), Some(Warn));
        assert_eq!(worst(|seen| seen.has_transport = Some(false)), Some(Warn));
        assert_eq!(
            worst(|seen| (seen.has_transport, seen.is_here) = (Some(false), true)),
            Some(Fail)
        );
    }

    #[test]
    fn only_a_raw_socket_of_protocol_112_is_vrrp() {
        let table =
            |protocol| format!("  sl  local_address rem_address st\n  112: 0B0200C0:{protocol} 00000000:0070 07\n");
        assert!(has_vrrp_socket(&table("0070")) && !has_vrrp_socket(&table("0001")));
    }
}
