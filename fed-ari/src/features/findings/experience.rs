//! Turns the account into findings. Pure.

use std::collections::BTreeMap;

use fed_core::ids::{DeviceId, NodeId};
use ipnet::IpNet;

use super::{
    Check, Finding, Grade,
    account::{Account, Aspect, Entry, REJECTED, Subject, Symptom},
    finding::MOST_DEVICES,
};

/// One failure may be due to the number or the callee.
pub(crate) const IN_A_ROW: u32 = 2;
/// For a symptom that ordinary use has too.
const OFTEN: u32 = 3;
const UNKNOWN_NUMBERS: u32 = 5;
/// Fewer phones at one address may all be those of one user, who is away.
const OFFICE: usize = 3;
const MANY_PHONES: usize = 10;
const NAMED_PHONES: usize = 5;
/// The log has whole seconds.
const LOG_SLACK_MS: u64 = 1_000;

/// What the map adds to the account.
pub(super) struct Surroundings<'a> {
    pub(super) now_ms: u64,
    pub(super) name_of: &'a dyn Fn(NodeId) -> String,
    /// The phones that are registered here; it may be empty if none fails.
    pub(super) phones: BTreeMap<DeviceId, IpNet>,
    pub(super) exists: &'a dyn Fn(&DeviceId) -> bool,
}

impl Symptom {
    /// What the calls have met, after "the last calls".
    pub(crate) fn text(self) -> String {
        let cause = match self {
            Self::Cause(cause) => cause,
            _ => return "got no response".to_owned(),
        };
        let status = match cause {
            1 => "SIP 404",
            REJECTED => "SIP 401, 403 or 407",
            27 => "SIP 502",
            29 => "SIP 501",
            34 | 42 => "SIP 503, or they could not be sent",
            38 => "SIP 500",
            58 | 88 => "SIP 488: no common codec or encryption",
            102 => "SIP 504",
            _ => return format!("failed with cause {cause}"),
        };
        format!("failed with cause {cause} ({status})")
    }
}

impl Entry {
    /// The problem if there were enough failures, and otherwise only what was seen.
    fn after(&self, least: u32, problem: Finding, texts: &[&str]) -> Finding {
        match self.failures >= least {
            true => problem.quoting(texts, self.first_ms.saturating_sub(LOG_SLACK_MS)),
            false => Finding {
                grade: Grade::Skipped,
                seen: format!("{}; too few to tell", problem.seen),
                check: problem.check,
                ..Finding::default()
            },
        }
    }

    pub(super) fn calls(&self) -> String {
        match self.failures {
            1 => "the last call".to_owned(),
            many => format!("the last {many} calls"),
        }
    }
}

/// All findings except those on calls to trunks and to other servers, which need more than the account.
pub(super) fn findings(account: &Account, around: &Surroundings<'_>) -> Vec<Finding> {
    let mut found = Vec::new();
    for (subject, aspect, entry) in account.recent(around.now_ms) {
        let (id, name) = match subject {
            Subject::Server => (String::new(), "this server".to_owned()),
            Subject::Trunk(id) => (id.clone(), format!("trunk {id}")),
            Subject::Endpoint(id) => (id.clone(), format!("your endpoint {id}")),
            Subject::Peer(node) => ((around.name_of)(*node), (around.name_of)(*node)),
            // No phone is left that could clear it.
            Subject::Network(network) if entry.symptom.is_some() && !around.phones.values().any(|of| of == network) => {
                continue;
            }
            Subject::Network(network) => (network.to_string(), format!("the phones in {network}")),
            Subject::Phone(_) => continue,
        };
        let finding = judge(subject, aspect, entry, &name);
        found.extend(finding.map(|finding| finding.about(id).aged(around.now_ms, entry.first_ms)));
    }
    found.extend(phones(account, around));
    found.extend(registrations(account, around));
    for (check, nothing) in [
        (Check::PHONES, "no phone was called in the last hour"),
        (Check::AUDIO, "none was measured in the last hour"),
        (Check::CALLS, "no call was answered in the last hour"),
    ] {
        if found.iter().all(|finding| finding.check != check.name) {
            found.push(check.skipped(nothing));
        }
    }
    found
}

fn judge(subject: &Subject, aspect: Aspect, entry: &Entry, name: &str) -> Option<Finding> {
    let calls = entry.calls();
    let nat = "if they reach this server through NAT, set external_media_address, external_signaling_address and \
               local_net on the transport in pjsip.conf, and restart Asterisk";
    Some(match (subject, aspect, entry.symptom) {
        (_, Aspect::Audio, None) => Check::AUDIO.ok(format!("it arrives from {name}")),
        (_, Aspect::Audio, Some(_)) => {
            let seen = format!("in {calls}, no audio arrived from {name}");
            let remedy = format!("allow their UDP to the ports in rtp.conf, also in any router; {nat}");
            let problem = Check::AUDIO.fail(seen, remedy).guessed();
            entry.after(IN_A_ROW, problem, &["res_rtp_asterisk.c", "res_srtp.c"])
        }
        (_, Aspect::Dialog, Some(_)) => {
            let seen = format!("{calls} from {name} ended after 32 s, as when the ACK does not arrive");
            let remedy = format!("switch off any SIP ALG; {nat}");
            entry.after(IN_A_ROW, Check::CALLS.warn(seen, remedy).guessed(), &[])
        }
        (_, Aspect::Bridging, Some(_)) => {
            let seen = format!("{calls} ended at the answer, without being connected");
            let remedy =
                "`fed-node check calls` tries a bridge; both parties need a common codec, or a module for each";
            entry.after(IN_A_ROW, Check::CALLS.fail(seen, remedy).guessed(), &["[C-"])
        }
        (Subject::Server, Aspect::Incoming, None) => {
            Check::CALLS.ok("a call that began here was answered in the last hour")
        }
        (Subject::Server, Aspect::Incoming, Some(symptom)) => {
            let seen = format!("{calls} that began here {}", symptom.text());
            let remedy = "a trunk may be down, or at its --max-channels; `fed-node call list` and `fed-node call show` give each way";
            entry.after(IN_A_ROW, Check::CALLS.warn(seen, remedy).guessed(), &["[C-"])
        }
        (Subject::Trunk(_), Aspect::Incoming, Some(_)) => {
            let seen = format!("{calls} from {name} had a number without an inbound route");
            let remedy = "`fed-node logs` shows how the provider spells it; add that to --did of the route";
            entry.after(OFTEN, Check::CALLS.warn(seen, remedy), &[])
        }
        (_, Aspect::Numbering, Some(_)) => {
            let seen = format!(
                "the provider of {name} has refused the last {} number(s)",
                entry.failures
            );
            let remedy =
                "check --strip and --prepend of the route against the provider's format, then ask the provider";
            entry.after(UNKNOWN_NUMBERS, Check::CALLS.warn(seen, remedy).guessed(), &[])
        }
        (Subject::Trunk(_), Aspect::Outgoing, Some(Symptom::Cause(REJECTED)))
            if entry.failures < IN_A_ROW && entry.repeats >= OFTEN - 1 =>
        {
            let calls = entry.repeats.saturating_add(1);
            let seen =
                format!("the provider of {name} has refused the last {calls} calls with SIP 403, all to one number");
            let remedy = provider_remedy(Symptom::Cause(REJECTED));
            let remedy = format!("call another number; if that works, this one is barred, and otherwise {remedy}");
            Check::CALLS.warn(seen, remedy).guessed()
        }
        (Subject::Endpoint(id), Aspect::Outgoing, Some(symptom)) => {
            let seen = format!("{calls} to {name} {}", symptom.text());
            let problem = Check::TRUNKS.warn(seen, provider_remedy(symptom)).guessed();
            // A phone that declines has the same cause.
            let least = if symptom == Symptom::Cause(REJECTED) {
                OFTEN
            } else {
                IN_A_ROW
            };
            entry.after(least, problem, &[&format!("'{id}'"), &format!("/{id}-")])
        }
        _ => return None,
    })
}

pub(crate) fn provider_remedy(symptom: Symptom) -> &'static str {
    match symptom {
        Symptom::Cause(REJECTED) => {
            "check the password, the account's balance, and that the provider allows this address and caller ID"
        }
        Symptom::Cause(58 | 88) => "use a codec and a media encryption that the other end accepts",
        Symptom::Cause(34 | 42) => "check that its host resolves and that its transport exists, then ask the provider",
        Symptom::Cause(_) => "check the account's balance, and ask the provider",
        _ => "check its host, its port and the firewall",
    }
}

fn named(devices: &[String]) -> String {
    let more = devices.len().saturating_sub(NAMED_PHONES);
    let more = (more > 0).then(|| format!(" and {more} more"));
    devices[..devices.len().min(NAMED_PHONES)].join(", ") + &more.unwrap_or_default()
}

/// Phones that are switched off raise no alarm while others in their network respond.
fn phones(account: &Account, around: &Surroundings<'_>) -> Vec<Finding> {
    let mut networks = BTreeMap::<IpNet, (Option<&Entry>, Vec<_>)>::new();
    for (subject, _, entry) in account
        .recent(around.now_ms)
        .filter(|(_, aspect, _)| *aspect == Aspect::Outgoing)
    {
        match subject {
            Subject::Network(network) => networks.entry(*network).or_default().0 = Some(entry),
            Subject::Phone(device) => {
                if let Some(network) = around.phones.get(device) {
                    networks.entry(*network).or_default().1.push((device, entry));
                }
            }
            _ => {}
        }
    }
    let mut sizes = BTreeMap::<IpNet, usize>::new();
    (around.phones.values()).for_each(|network| *sizes.entry(*network).or_default() += 1);
    let judge = |(network, (calls, failed)): (IpNet, (Option<&Entry>, Vec<_>))| {
        let finding = match (calls.and_then(|calls| calls.symptom), failed.is_empty()) {
            (None, true) => Check::PHONES.ok(format!("the last one to {network} arrived")),
            (Some(symptom), true) => Check::PHONES.skipped(format!("the last one to {network} {}", symptom.text())),
            (_, false) => {
                let counts = (sizes[&network], around.phones.len());
                failed_phones(network, &failed, calls.map_or(0, |calls| calls.failures), counts)
            }
        };
        let since_ms = failed
            .iter()
            .map(|(_, entry)| *entry)
            .chain(calls)
            .map(|entry| entry.first_ms)
            .min();
        finding
            .about(network.to_string())
            .aged(around.now_ms, since_ms.unwrap_or(0))
    };
    networks.into_iter().map(judge).collect()
}

/// `calls` have failed in a row in a network of `all` phones, of `here` at this server.
fn failed_phones(network: IpNet, failed: &[(&DeviceId, &Entry)], calls: u32, (all, here): (usize, usize)) -> Finding {
    let devices = Vec::from_iter(failed.iter().take(MOST_DEVICES).map(|(device, _)| device.to_string()));
    let lacks_media =
        |entry: &&Entry| entry.failures >= IN_A_ROW && matches!(entry.symptom, Some(Symptom::Cause(58 | 88)));
    let is_on = |entry: &&Entry| entry.symptom == Some(Symptom::Unreachable { is_on: true });
    let misconfigured = failed
        .iter()
        .map(|(_, entry)| *entry)
        .find(|entry| lacks_media(entry) || is_on(entry));
    let entry = misconfigured.unwrap_or(failed[0].1);
    let (what, remedy) = match entry.symptom {
        Some(symptom @ Symptom::Cause(_)) => (
            format!("calls to them {}", symptom.text()),
            "check that their profile has a codec, an encryption and a transport that they accept",
        ),
        _ if is_on(&entry) => (
            "they send requests, but fail their qualify, so Asterisk does not call them".to_owned(),
            "if NAT closes their port, lower the setting qualify_frequency; if they ignore OPTIONS, give them a \
             profile with aor.qualify_frequency=0",
        ),
        _ => (
            "they do not respond".to_owned(),
            "check their power and network, that no firewall or fail2ban blocks them, and that they answer OPTIONS; \
             behind NAT, the setting qualify_frequency must be shorter than the router's timeout",
        ),
    };
    let (count, texts) = (failed.len(), [format!("'{}'", devices[0]), format!("/{}-", devices[0])]);
    let seen = format!("{count} of {all} phones in {network} ({}): {what}", named(&devices));
    let is_all = count == all && (count >= OFFICE || count == here);
    let is_called = calls >= IN_A_ROW && (count > 1 || here < OFFICE);
    let mut finding = Check::PHONES.warn(seen, remedy).guessed();
    finding.grade = match count == here && count > 1 || count >= MANY_PHONES && (is_all || is_called) {
        true => Grade::Fail,
        false if is_all || is_called && (all >= OFFICE || all == here) || misconfigured.is_some() => Grade::Warn,
        false => Grade::Skipped,
    };
    finding.devices = devices;
    finding.quoting(&texts.each_ref().map(String::as_str), entry.first_ms)
}

fn registrations(account: &Account, around: &Surroundings<'_>) -> Vec<Finding> {
    let now_ms = around.now_ms;
    let mut refused = BTreeMap::<_, Vec<String>>::new();
    for (subject, _, entry) in account.recent(now_ms) {
        if let (Subject::Phone(device), Some(Symptom::Refused(reason, source))) = (subject, entry.symptom)
            && entry.failures >= IN_A_ROW
            && (around.exists)(device)
        {
            let devices = refused.entry((super::account::network(source), reason)).or_default();
            devices.push(device.to_string());
        }
    }
    let problem = |((network, reason), devices): ((IpNet, &str), Vec<String>)| {
        let seen = format!("Asterisk refuses {} from {network}: {reason}", named(&devices));
        let remedy = "correct that at the phone or in its device record; `fed-node where USER` has the last refusal";
        Check::REGISTRATIONS.warn(seen, remedy).about(network.to_string())
    };
    let mut found = Vec::from_iter(refused.into_iter().map(problem));
    if found.is_empty() {
        found.push(match account.get(Subject::Server, Aspect::Registration, now_ms) {
            Some(_) => Check::REGISTRATIONS.ok("phones authenticate"),
            None => Check::REGISTRATIONS.skipped("no phone has authenticated in the last hour"),
        });
    }
    found
}

#[cfg(test)]
mod tests {
    use super::{super::account::*, *};
    use crate::live::Fate;

    const NOW_MS: u64 = 10 * RECENT_MS;

    fn office() -> IpNet {
        network([192, 0, 2, 7].into())
    }

    fn device(id: &str) -> DeviceId {
        DeviceId::new(id).expect("an id")
    }

    #[derive(Default)]
    struct Server(Account, u64);

    impl Server {
        fn leg(&mut self, subject: &Subject, phone: Option<&str>, fate: Fate) {
            self.1 += 1;
            let (id, at_ms) = (&self.1.to_string(), NOW_MS + self.1);
            self.0.note_leg(subject, phone.map(device), Attempt { id, at_ms }, fate);
        }

        fn phone(&mut self, id: &str, fate: Fate) {
            self.leg(&Subject::Network(office()), Some(id), fate);
        }

        fn problems_at(&self, now_ms: u64) -> Vec<(Grade, String)> {
            let around = Surroundings {
                now_ms,
                exists: &|_| true,
                name_of: &|node| format!("n{node}"),
                phones: ["ann", "bob", "cat"].map(|id| (device(id), office())).into(),
            };
            let problems = findings(&self.0, &around).into_iter().filter(Finding::is_problem);
            problems.map(|of| (of.grade, of.seen)).collect()
        }

        fn problems(&self) -> Vec<(Grade, String)> {
            self.problems_at(NOW_MS)
        }

        fn trunk_failures(&self, trunk: &Subject) -> u32 {
            let entry = self.0.get(trunk.clone(), Aspect::Outgoing, NOW_MS);
            entry.map_or(0, |entry| entry.failures)
        }
    }

    #[test]
    fn busy_users_unanswered_calls_and_mistyped_numbers_raise_no_alarm() {
        let (mut server, trunk) = (Server::default(), Subject::Trunk("t".into()));
        let released = |cause, is_routed| Fate::Released { cause, is_routed };
        let ordinary = [1, 17, 19, 20, 21, 28].map(|cause| released(cause, true));
        for fate in ordinary.into_iter().chain([released(34, false), Fate::Cancelled]) {
            (0..5).for_each(|_| server.phone("ann", fate));
            assert_eq!(server.problems(), [], "{fate:?}");
        }
        for fate in [Fate::Reached, Fate::Refused(17), Fate::Refused(19), Fate::Refused(21)] {
            (0..5).for_each(|_| server.phone("ann", fate));
            assert_eq!(server.problems(), [], "{fate:?}");
        }
        for fate in [1, 17, 19, 22, 28].map(Fate::Refused).into_iter().chain([Fate::Silent]) {
            (0..5).for_each(|_| server.leg(&trunk, None, fate));
            assert_eq!(server.trunk_failures(&trunk), 0, "{fate:?}");
        }
    }

    #[test]
    fn one_dead_phone_is_no_alarm_until_no_call_to_its_network_arrives() {
        let mut server = Server::default();
        for _ in 0..3 {
            server.phone("ann", Fate::Silent);
            assert_eq!(server.problems(), []);
            server.phone("bob", Fate::Reached);
        }
        (0..2).for_each(|_| server.phone("ann", Fate::Silent));
        assert_eq!(server.problems(), []);
        server.phone("bob", Fate::Refused(18));
        let seen = "2 of 3 phones in 192.0.2.0/24 (ann, bob): they do not respond";
        assert_eq!(server.problems(), [(Grade::Warn, seen.to_owned())]);
        server.phone("cat", Fate::Silent);
        assert_eq!(server.problems()[0].0, Grade::Fail);
        server.phone("cat", Fate::Reached);
        assert_eq!(server.problems(), []);
    }

    #[test]
    fn a_phone_that_fails_its_qualify_is_named_once_it_proves_to_be_on() {
        let (mut server, phone) = (Server::default(), Subject::Phone(device("ann")));
        let (attempt, symptom) = (Attempt { id: "", at_ms: 0 }, Symptom::Unreachable { is_on: false });
        server.0.note(phone.clone(), Aspect::Outgoing, attempt, Some(symptom));
        assert_eq!(server.problems(), []);
        server.0.note_request(phone);
        assert!(server.problems()[0].1.contains("fail their qualify"));
    }

    #[test]
    fn a_finding_ends_with_a_call_that_works_or_after_an_hour() {
        let mut server = Server::default();
        let (cause, is_routed) = (34, true);
        (0..2).for_each(|_| server.phone("ann", Fate::Released { cause, is_routed }));
        assert!(server.problems()[0].1.starts_with("the last 2 calls that began here"));
        assert_eq!(server.problems_at(NOW_MS + 2 * RECENT_MS), []);
        server.phone(
            "ann",
            Fate::Served {
                duration_ms: 0,
                has_hung_up: true,
            },
        );
        assert_eq!(server.problems(), []);
    }

    #[test]
    fn calls_that_end_after_32_seconds_are_named_until_one_lasts_longer() {
        let mut server = Server::default();
        for duration_ms in [32_010, 5_000, 32_020] {
            server.phone(
                "ann",
                Fate::Served {
                    duration_ms,
                    has_hung_up: true,
                },
            );
        }
        assert!(server.problems()[0].1.contains("ended after 32 s"));
        server.phone(
            "bob",
            Fate::Served {
                duration_ms: 40_000,
                has_hung_up: true,
            },
        );
        assert_eq!(server.problems(), []);
    }

    #[test]
    fn a_call_counts_once_and_its_success_outweighs_a_later_report() {
        let (mut server, trunk) = (Server::default(), Subject::Trunk("t".into()));
        let mut note = |id, symptom| {
            let attempt = Attempt { id, at_ms: NOW_MS };
            server.0.note(trunk.clone(), Aspect::Outgoing, attempt, symptom);
            server.trunk_failures(&trunk)
        };
        let refused = Some(Symptom::Cause(REJECTED));
        let counts = [("a", refused), ("a", refused), ("b", None), ("b", refused)].map(|(id, of)| note(id, of));
        assert_eq!(counts, [1, 1, 0, 0]);
    }

    #[test]
    fn a_number_that_is_refused_again_and_again_is_named_and_does_not_fail_its_trunk() {
        let (mut server, trunk) = (Server::default(), Subject::Trunk("t".into()));
        let mut dial = |id| {
            let (attempt, refused) = (Attempt { id, at_ms: NOW_MS }, Some(Symptom::Cause(REJECTED)));
            server.0.note(trunk.clone(), Aspect::Outgoing, attempt, refused);
            server.leg(&trunk, None, Fate::Refused(REJECTED));
            (server.trunk_failures(&trunk), server.problems().len())
        };
        let seen = ["0900", "0900", "0900", "030"].map(&mut dial);
        assert_eq!(seen, [(1, 0), (1, 0), (1, 1), (2, 0)]);
    }

    #[test]
    fn the_account_is_bounded_and_keeps_the_newest() {
        let mut server = Server::default();
        let subject = |number: u32| Subject::Endpoint(number.to_string());
        (0..30_000).for_each(|number| server.leg(&subject(number), None, Fate::Refused(34)));
        assert!(server.0.recent(NOW_MS).count() <= 8_192);
        assert_eq!(server.trunk_failures(&subject(29_999)), 1);
    }
}
