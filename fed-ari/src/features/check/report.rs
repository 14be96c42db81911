//! Turns what the servers have measured into results, causes and remedies. Pure.

use std::net::SocketAddr;

use fed_core::records::Node;
use serde::{Deserialize, Serialize};

use super::{
    Readiness,
    call::{AUDIO_PACKETS, Measured, Placed},
    local::Tried,
};
use crate::{
    features::findings::{Check, Finding, Grade, Symptom},
    names::contact_mark,
    runtime::peers::PeerError,
};

/// The result of a check. In all parts, `None` means that it was not tested.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct CallCheck {
    /// When it ended.
    pub unix_ms: u64,
    /// The calls between servers.
    pub calls: Vec<CheckedCall>,
    /// The services of each server.
    pub servers: Vec<CheckedServer>,
    /// Without repetitions.
    pub problems: Vec<Problem>,
}

/// One test call.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct CheckedCall {
    /// The name of the calling node.
    pub from: String,
    /// That of the called node.
    pub to: String,
    /// Whether the call was answered and ended.
    pub signalling: Option<bool>,
    /// Whether the caller's audio arrived.
    pub audio_out: Option<bool>,
    /// Whether the callee's audio arrived.
    pub audio_back: Option<bool>,
    /// Whether a key arrived in each direction.
    pub keys: Option<bool>,
    /// The time until the answer.
    pub delay_ms: Option<u32>,
}

/// The services of one server.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct CheckedServer {
    /// The name of its node.
    pub name: String,
    /// Connecting two channels.
    pub bridge: Option<bool>,
    /// Stock prompts and uploaded sounds.
    pub sound: Option<bool>,
    /// Defining and entering a queue.
    pub queue: Option<bool>,
    /// Recording and fetching a message.
    pub mailbox: Option<bool>,
}

/// Why a test has failed, or could not run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Problem {
    /// False if it only prevented a test.
    pub is_failure: bool,
    /// What is wrong, and where.
    pub cause: String,
    /// What to do.
    pub remedy: String,
    /// A line of Asterisk's log.
    pub quote: String,
}

fn host(address: &str) -> Option<std::net::IpAddr> {
    Some(address.parse::<SocketAddr>().ok()?.ip())
}

impl CallCheck {
    fn note(&mut self, is_failure: bool, cause: String, remedy: impl Into<String>) {
        // Parts come from other nodes, and go to a terminal.
        let [cause, remedy] =
            [cause, remedy.into()].map(|text| text.chars().filter(|c| !c.is_control()).take(500).collect());
        let problem = Problem {
            is_failure,
            cause,
            remedy,
            quote: String::new(),
        };
        if !self.problems.contains(&problem) {
            self.problems.push(problem);
        }
    }

    /// A node that cannot take part.
    pub(super) fn add_absent(&mut self, node: &Node, readiness: &Result<Readiness, PeerError>) {
        let (name, doctor) = (&node.name, format!("run `fed-node doctor` at {}", node.name));
        match readiness {
            Ok(Readiness::Ready | Readiness::WithoutAsterisk) => return,
            Err(_) if node.asterisk_version.is_none() => return,
            Ok(Readiness::WithoutAri) => self.note(false, format!("{name} has no ARI"), "call a phone there by hand"),
            Err(PeerError::Unsupported) => self.note(false, format!("{name} runs an earlier release"), "upgrade it"),
            Ok(Readiness::Behind) => {
                let cause = format!("{name} is still provisioning its Asterisk");
                self.note(false, cause, "try again when `fed-node drift` finds no difference");
            }
            Ok(Readiness::Disconnected) => {
                self.note(
                    true,
                    format!("the fed-node of {name} is not connected to its Asterisk's ARI and AMI"),
                    doctor,
                );
            }
            Err(why) => self.note(true, format!("the fed-node of {name} does not answer: {why}"), doctor),
        }
        self.servers.push(CheckedServer {
            name: name.clone(),
            ..CheckedServer::default()
        });
    }

    pub(super) fn add_server(&mut self, node: &Node, tried: Result<Tried, PeerError>) {
        let name = node.name.clone();
        let tried = tried.unwrap_or_else(|why| {
            self.note(
                true,
                format!("{name} cannot run services: {why}"),
                dialplan_remedy(&name),
            );
            Tried::default()
        });
        let [bridge, sound, queue, mailbox] = [tried.bridge, tried.sound, tried.queue, tried.mailbox].map(|result| {
            let noted = result?.map_err(|(cause, remedy)| self.note(true, format!("at {name}, {cause}"), remedy));
            Some(noted.is_ok())
        });
        self.servers.push(CheckedServer {
            name,
            bridge,
            sound,
            queue,
            mailbox,
        });
    }

    pub(super) fn add_call(
        &mut self,
        from: &Node,
        to: &Node,
        call: Result<(Placed, Option<Measured>), PeerError>,
        interceptor: Option<String>,
    ) {
        let (a, b) = (&from.name, &to.name);
        let mut row = CheckedCall {
            from: a.clone(),
            to: b.clone(),
            signalling: Some(false),
            ..CheckedCall::default()
        };
        if let Some(endpoint) = interceptor {
            self.note(
                true,
                format!("at {b}, your own endpoint {endpoint} matches the calls of {a}"),
                format!("run `fed-node doctor` at {b}"),
            );
            return self.calls.push(row);
        }
        match call {
            Ok((Placed::Answered(delay_ms, Some(caller)), Some(callee))) => {
                row.delay_ms = Some(delay_ms);
                self.judge(&mut row, (from, &caller), (to, &callee));
            }
            Ok((Placed::Answered(_, None), Some(_))) => {
                self.note(
                    true,
                    format!("an answered call does not reach the fed-node of {a}"),
                    dialplan_remedy(a),
                );
            }
            Ok((Placed::Answered(..), None)) => self.note(
                true,
                format!(
                    "something other than the federation answers the calls of {a} at {}",
                    to.sip_address
                ),
                format!("correct sip.advertise at {b}, and run `fed-node doctor` there"),
            ),
            Ok((Placed::Unanswered, Some(_))) => self.note(
                true,
                format!("the SIP responses of {b} do not reach {a}"),
                format!("allow SIP from {b} to {a}"),
            ),
            Ok((Placed::Unanswered, None)) => self.note(
                true,
                format!("{b} does not respond to SIP from {a} at {}", to.sip_address),
                format!("allow SIP between them in both directions, and check sip.advertise and the transport at {b}"),
            ),
            Ok((Placed::Refused(cause), _)) => {
                let (why, remedy) = refusal(cause, from, to);
                self.note(
                    true,
                    format!("a call from {a} to {b} is refused (cause {cause}), probably because {why}"),
                    format!("(a guess) {remedy}"),
                );
            }
            Err(why) => self.note(
                true,
                format!("{a} cannot place a call to {b}: {why}"),
                format!("run `fed-node doctor` at {a}; its Asterisk needs a transport and free RTP ports"),
            ),
        }
        self.calls.push(row);
    }

    /// Puts first what the servers know to be wrong. A cause replaces the remedies of the failures at its server.
    pub(super) fn add_findings(&mut self, findings: &[Finding]) {
        let mut tested = std::mem::take(&mut self.problems);
        for finding in findings.iter().filter(|finding| finding.is_problem()) {
            let Finding {
                node,
                seen,
                remedy,
                quote,
                ..
            } = finding;
            let names_it = |text: &str| text.split([' ', ',', ':']).any(|word| word == node);
            let mut effects = Vec::from_iter(tested.iter_mut().filter(|of| of.is_failure && names_it(&of.cause)));
            // Any other warning may be older than the tests, and have no bearing on them.
            let is_limit = [Check::LIMITS, Check::CONFIGURATION]
                .iter()
                .any(|check| check.name == finding.check);
            let explains = finding.is_cause && !effects.is_empty() && (finding.grade == Grade::Fail || is_limit);
            if explains {
                effects
                    .iter_mut()
                    .for_each(|of| of.remedy = format!("first correct the fault at {node} above"));
            }
            let may_explain = finding.is_cause && (finding.grade == Grade::Fail || !effects.is_empty());
            if may_explain || finding.check == Check::DIALPLAN.name {
                let is_failure = explains || finding.grade == Grade::Fail;
                self.problems.push(Problem {
                    is_failure,
                    cause: format!("at {node}, {seen}"),
                    remedy: remedy.clone(),
                    quote: quote.clone(),
                });
            }
        }
        self.problems.extend(tested);
    }

    pub(super) fn add_phone(&mut self, server: &str, device: &str, placed: Result<Placed, PeerError>) {
        let mut row = CheckedCall {
            from: server.to_owned(),
            to: device.to_owned(),
            ..CheckedCall::default()
        };
        let (is_failure, cause, remedy) = match placed {
            Ok(Placed::Answered(delay_ms, Some(phone))) if phone.sent + phone.received > 0 => {
                (row.signalling, row.delay_ms) = (Some(true), Some(delay_ms));
                (row.audio_back, row.keys) = (Some(phone.has_audio()), phone.has_key.then_some(true));
                row.audio_out = (phone.has_key || phone.has_report).then_some(true);
                match (row.audio_out, phone.has_audio()) {
                    (Some(_), true) => return self.calls.push(row),
                    (None, true) => (
                        false,
                        format!("nothing confirms that {device} hears {server}: no key and no RTCP report has arrived"),
                        format!("press 5 when asked; if the phone is silent, let RTP pass from {server} to it"),
                    ),
                    (_, false) => (
                        true,
                        format!("no audio from {device} reaches {server}"),
                        "(a guess) allow its UDP to the ports in rtp.conf; if it reaches the server through NAT, set \
                         external_media_address and local_net on the transport"
                            .to_owned(),
                    ),
                }
            }
            Ok(Placed::Answered(..)) => (
                false,
                format!("the call to {device} ended before its audio was measured"),
                format!("stay on the line; if Asterisk has hung up, {}", dialplan_remedy(server)),
            ),
            Ok(Placed::Unanswered | Placed::Refused(17 | 19 | 21)) => (
                false,
                format!("{device} is busy, or nobody has answered it"),
                format!("answer it; if it has not rung, see `fed-node where {device}`"),
            ),
            Ok(Placed::Refused(cause)) => {
                row.signalling = Some(false);
                let cause = format!("the call to {device} {}", Symptom::Cause(cause).text());
                (
                    true,
                    cause,
                    "(a guess) check its profile's codecs, encryption and transport".to_owned(),
                )
            }
            Err(why) => (
                false,
                format!("{server} cannot call {device}: {why}"),
                "the test needs a PJSIP device, and this release and ARI at its server".to_owned(),
            ),
        };
        self.note(is_failure, cause, remedy);
        self.calls.push(row);
    }

    fn judge(&mut self, row: &mut CheckedCall, (from, caller): (&Node, &Measured), (to, callee): (&Node, &Measured)) {
        let (a, b) = (&from.name, &to.name);
        let transport = format!("the transport in pjsip.conf at {b}, and restart its Asterisk");
        row.signalling = Some(callee.has_bye);
        if !callee.has_bye {
            self.note(
                true,
                format!(
                    "{b} names {} as its SIP contact, where the ACK and BYE of {a} do not reach it",
                    caller.contact.replace(&format!("{}@", contact_mark(to.id)), "")
                ),
                format!("correct external_signaling_address, external_signaling_port or local_net of {transport}"),
            );
        }
        // Symmetric RTP hides this between servers, unless both have the fault.
        let is_misdirected = !callee.has_early_audio && host(&caller.announced) != host(&caller.actual);
        let is_foreign = ![&to.sip_address, &callee.local]
            .iter()
            .any(|own| host(own) == host(&caller.announced));
        let [out, back] = [(caller, callee), (callee, caller)].map(|(sender, receiver)| {
            let has_arrived = receiver.received >= AUDIO_PACKETS;
            (has_arrived || sender.sent >= AUDIO_PACKETS).then_some(has_arrived)
        });
        (row.audio_out, row.audio_back) = (out.map(|has_arrived| has_arrived && !is_misdirected), back);
        if is_misdirected || out == Some(false) && is_foreign && host(&to.sip_address).is_some() {
            let address = host(&caller.announced).map(|ip| ip.to_string()).unwrap_or_default();
            self.note(
                true,
                format!("{b} asks for audio at {address}, where it does not arrive"),
                format!("correct external_media_address or local_net of {transport}"),
            );
        }
        for (has_arrived, sender, receiver) in [(out, a, b), (back, b, a)] {
            match has_arrived {
                Some(true) => {}
                Some(false) => self.note(
                    true,
                    format!("RTP from {sender} does not reach {receiver}"),
                    format!(
                        "allow UDP from {sender} to the ports in rtp.conf of {receiver}, also in any NAT between them"
                    ),
                ),
                None => self.note(
                    false,
                    format!("{sender} cannot generate the test tone"),
                    "load app_playtones.so and a timing module there, and list ulaw, alaw, g722 or gsm in trunk_codecs",
                ),
            }
        }
        if let Some((name, _)) = [(a, caller), (b, callee)]
            .into_iter()
            .find(|(_, end)| !end.has_sent_key)
        {
            self.note(
                false,
                format!("{name} cannot press a key"),
                "load app_senddtmf.so there",
            );
        } else if [out, back] == [Some(true); 2] {
            row.keys = Some(caller.has_key && callee.has_key);
        }
        if row.keys == Some(false) {
            self.note(
                true,
                format!(
                    "keys are lost between {} and {}, although audio arrives",
                    a.min(b),
                    a.max(b)
                ),
                "let RFC 4733 events pass the firewall, SIP ALG or session border controller between them",
            );
        }
    }
}

fn dialplan_remedy(name: &str) -> String {
    format!("run `fed-node doctor` at {name}; its Asterisk must have loaded the stanzas, and reach agi.listen")
}

/// By the causes to which Asterisk maps SIP responses.
fn refusal(cause: u8, from: &Node, to: &Node) -> (String, String) {
    let (a, b) = (&from.name, &to.name);
    match cause {
        21 => (
            format!("{b} does not accept the address from which {a} calls"),
            format!(
                "sip.advertise of {a} ({}) must be that address, and no ACL in pjsip.conf of {b} may deny it",
                from.sip_address
            ),
        ),
        1 | 3 => (
            format!("it arrives in a context of {b} that does not know it"),
            format!("run `fed-node doctor` at {b}; a trunk of yours may match {a}, or the stanzas are not loaded"),
        ),
        58 | 88 => (
            format!("{b} accepts none of the offered media"),
            format!("check trunk_codecs, free ports in rtp.conf at {b}, and res_srtp.so if trunks are encrypted"),
        ),
        _ => (
            format!(
                "either the dialplan of {b} does not reach its fed-node, {b} is overloaded, or encryption fails at either"
            ),
            format!("run `fed-node doctor` at both, and read the log of the Asterisk of {b}"),
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peers_text_is_bounded_and_has_no_control_characters() {
        let mut check = CallCheck::default();
        check.note(true, "a\x1b[2J\nb".to_owned(), "x".repeat(9_000));
        let Problem { cause, remedy, .. } = &check.problems[0];
        assert_eq!((cause.as_str(), remedy.len()), ("a[2Jb", 500));
    }
}
