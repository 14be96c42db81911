//! Passes the failed authentications at this server to the member that counts them, and notes the successful ones.

use std::{collections::HashMap, net::IpAddr, time::Duration};

use fed_core::features::ban::Ban;
use parking_lot::Mutex;
use tokio::{sync::Notify, time::sleep};

use super::{MOST_REPORTED, SERVICE, block::Blocked, exempt::Known, refusals, tally::Failures};
use crate::{
    ami::{Action, Packet},
    client::AriClient,
    features::floating::switched,
    runtime::{Fault, Services, config_file::unless_refused, link},
};

pub(super) const FAILED: &str = "ChallengeResponseFailed";
pub(super) const SUCCEEDED: &str = "SuccessfulAuth";
const EVENTS: &[&str] = &[
    FAILED,
    SUCCEEDED,
    refusals::UNKNOWN,
    refusals::DENIED,
    refusals::UNSUPPORTED,
];
const BETWEEN_REPORTS: Duration = Duration::from_millis(200);
const TIMEOUT: Duration = Duration::from_secs(5);

/// The sender, and what the event counts for. `RemoteAddress` is like `IPV4/UDP/192.0.2.1/5060`.
fn failure(event: &Packet) -> Option<(IpAddr, Failures)> {
    let [_, transport, address, _] = Vec::from_iter(event.get("RemoteAddress").split('/'))[..] else {
        return None;
    };
    let is_proven = transport != "UDP";
    let failures = Failures {
        all: 1,
        proven: is_proven.into(),
        ..Failures::default()
    };
    // The other drivers do not obey bans. An unknown user name, of 36 bytes, cannot forge an event with this header.
    (event.get("Service") == "PJSIP").then_some((address.parse().ok()?, failures))
}

/// Before 2.12, pjproject decodes `%0A` in a digest's response, whose 255 bytes could then pose as the event of a call.
/// `shown` is the output of `pjsip show version`.
fn keeps_digests_encoded(shown: &str) -> bool {
    let version = shown.rsplit(' ').next().unwrap_or_default().trim();
    let numbers = version.split(['.', '-']).map_while(|part| part.parse::<u32>().ok());
    numbers.ge([2, 12])
}

/// Runs until the AMI connection ends.
pub(super) async fn run(services: &Services, ari: &AriClient) -> Result<(), Fault> {
    let shared = services.connected().await;
    let version = unless_refused(shared.command("pjsip show version").await)?;
    let ami = if keeps_digests_encoded(&version.unwrap_or_default()) {
        shared.clone()
    } else {
        let own = link::connect(ari).await?.ok_or("Asterisk lacks the service stanzas")?;
        own.send(Action::new("Events").with("EventMask", "security")).await?;
        own
    };
    let mut events = ami.events(EVENTS);
    ami.add_filter(&format!("^Event: ({})", EVENTS.join("|"))).await?;
    let (unreported, arrived) = (Mutex::new(HashMap::<IpAddr, Failures>::new()), Notify::new());
    let (blocked, known) = (services.state::<Blocked>(), services.state::<Known>());
    let collect = async {
        while let Some(event) = events.recv().await {
            let Some((source, failures)) = failure(&event) else {
                continue;
            };
            refusals::note(services, &event, source);
            let (address, mut unreported) = (Ban::network(source).addr(), unreported.lock());
            if event.event() == SUCCEEDED {
                switched::note(services, &event);
                // Without a password, the source could be forged.
                if event.get("UsingPassword") == "1" {
                    known.note_endpoint(&services.port.local().view(), event.get("AccountID"), address);
                }
            } else if event.event() == FAILED
                && !blocked.0.lock().contains(&address)
                && (unreported.len() < MOST_REPORTED || failures.proven > 0 && unreported.len() < 2 * MOST_REPORTED)
            {
                let sum = unreported.entry(address).or_default();
                sum.add(failures);
                (sum.is_exempt, sum.is_known) = (known.has_unmapped_phone(address), known.holds(address));
                arrived.notify_one();
            }
        }
    };
    let report = async {
        loop {
            arrived.notified().await;
            let mut batch = Vec::from_iter(unreported.lock().drain());
            batch.sort_unstable_by_key(|(_, failures)| std::cmp::Reverse((failures.proven, failures.all)));
            if let Some(counter) = services.members().first()
                && let Err(error) = services.peers.ask(*counter, SERVICE, &batch, TIMEOUT).await
            {
                tracing::debug!(%error, "failed to report failed authentications");
            }
            // Limits the reports during a flood.
            sleep(BETWEEN_REPORTS).await;
        }
    };
    tokio::select! {
        () = collect => {}
        () = report => {}
        () = shared.closed() => {}
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_a_known_recent_pjproject_shares_the_session() {
        let shares = |version| super::keeps_digests_encoded(&format!("PJPROJECT version running against: {version}\n"));
        assert!(["2.12", "2.12.1", "2.15-dev", "3.0"].into_iter().all(shares));
        assert!(!["2.9", "2.11.1", "2", "", "unknown"].into_iter().any(shares));
    }
}

#[cfg(test)]
mod fuzz {
    #[test]
    fn a_damaged_address_names_a_network_or_nothing() {
        let corpus = [b"IPV6/UDP/2001:db8::1/5060".to_vec()];
        crate::fuzzing::fuzz(
            "failed authentication",
            &corpus,
            &["/", "::", "::ffff:192.0.2.1", "%"],
            |bytes| {
                let text = String::from_utf8_lossy(bytes);
                let headers = [("Service", "PJSIP"), ("RemoteAddress", &*text)];
                let event = super::Packet(headers.map(|(name, value)| (name.into(), value.into())).into());
                super::failure(&event).is_some()
            },
        );
    }
}
