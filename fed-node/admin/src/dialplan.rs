//! Finds the calls of applications whose state stays in one Asterisk, in the administrator's own dialplan.

use std::collections::BTreeSet;

use fed_ari::stanzas::ConfigFile;

pub const FILE: &str = "extensions.conf";
/// Contexts that a finding names; the rest are counted.
const NAMED: usize = 3;
/// The subroutines of Asterisk's sample dialplan, which itself never calls them.
const SAMPLE_SUBROUTINES: [&str; 2] = ["stdexten", "stdPrivacyexten"];
/// The extensions of its context `demo` that use voicemail.
const SAMPLE_EXTENSIONS: [&str; 4] = ["1234", "1235", "1236", "8500"];

/// Applications with one replacement in the federation.
struct Family {
    applications: &'static [&'static str],
    replacement: &'static str,
    command: &'static str,
}

const FAMILIES: [Family; 4] = [
    Family {
        applications: &["VoiceMail", "VoiceMailMain"],
        replacement: "voicemail",
        command: "fed-node voicemail import voicemail.conf",
    },
    Family {
        applications: &["ConfBridge"],
        replacement: "room",
        command: "fed-node room add",
    },
    Family {
        applications: &["Queue"],
        replacement: "queue",
        command: "fed-node queue import queues.conf",
    },
    Family {
        applications: &["Park", "ParkAndAnnounce", "ParkedCall"],
        replacement: "parking-lot",
        command: "fed-node parking-lot add",
    },
];

/// One call of an application.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Step<'a> {
    pub context: &'a str,
    /// Without a caller ID match.
    pub extension: &'a str,
    pub application: &'a str,
    pub arguments: &'a str,
}

/// The steps of all contexts but the federation's, in order. Each branch of an `ExecIf` is a further step.
pub fn steps(file: &ConfigFile) -> Vec<Step<'_>> {
    let mut steps = Vec::new();
    for context in file.objects().filter(|context| !context.name().starts_with("fed-")) {
        let mut extension = "";
        for (key, mut line) in context.entries() {
            if key.eq_ignore_ascii_case("exten") {
                (extension, line) = line.split_once(',').unwrap_or_default();
            } else if !key.eq_ignore_ascii_case("same") {
                continue;
            }
            let call = match line.split_once(',') {
                Some((priority, call)) if priority.trim() != "hint" => call.trim(),
                _ => continue,
            };
            let is_conditional = call.get(..6).is_some_and(|name| name.eq_ignore_ascii_case("ExecIf"));
            let branches = call.split(['?', ':']).skip(1).filter(|_| is_conditional);
            let branches = branches.filter(|branch| branch.contains('('));
            steps.extend([call].into_iter().chain(branches).map(|call| {
                let (application, arguments) = call.split_once(['(', ',']).unwrap_or((call, ""));
                Step {
                    context: context.name(),
                    extension: extension.split('/').next().unwrap_or_default().trim(),
                    application: application.trim(),
                    arguments: arguments.trim_end_matches(')'),
                }
            }));
        }
    }
    steps
}

/// Applications that the dialplan uses and that stay separate at each server.
#[derive(Debug, PartialEq, Eq)]
pub struct PerServer {
    /// Such as `Queue in [office]`.
    pub used: String,
    /// The replacement, and the command that creates it.
    pub remedy: String,
}

pub fn per_server(file: &ConfigFile) -> Vec<PerServer> {
    let mut steps = steps(file);
    steps.retain(|step| step.context != "demo" || !SAMPLE_EXTENSIONS.contains(&step.extension));
    let in_subroutine = |step: &Step<'_>| SAMPLE_SUBROUTINES.contains(&step.context);
    let calls_subroutine = |step: &Step<'_>| SAMPLE_SUBROUTINES.iter().any(|name| step.arguments.contains(name));
    if !steps.iter().any(|step| !in_subroutine(step) && calls_subroutine(step)) {
        steps.retain(|step| !in_subroutine(step));
    }
    FAMILIES.iter().filter_map(|family| family.find(&steps)).collect()
}

impl Family {
    fn find(&self, steps: &[Step<'_>]) -> Option<PerServer> {
        let (mut used, mut contexts) = (BTreeSet::new(), BTreeSet::new());
        for step in steps {
            let mut names = self.applications.iter();
            if let Some(name) = names.find(|name| name.eq_ignore_ascii_case(step.application)) {
                used.insert(*name);
                contexts.insert(step.context);
            }
        }
        let named = contexts.iter().take(NAMED).map(|name| format!("[{name:.80}]"));
        let mut places = named.collect::<Vec<_>>().join(", ");
        if contexts.len() > NAMED {
            places += &format!(" and {} more", contexts.len() - NAMED);
        }
        (!used.is_empty()).then(|| PerServer {
            used: format!("{} in {places}", Vec::from_iter(used).join(" and ")),
            remedy: format!("the federation's {} ({})", self.replacement, self.command),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn used(text: &str) -> Vec<String> {
        let found = per_server(&ConfigFile::parse(text, |_| Vec::new()));
        found.into_iter().map(|found| found.used).collect()
    }

    #[test]
    fn applications_are_found_in_every_spelling() {
        let text = "[a]\nexten = 1,1,Answer\n same = n(vm),Voicemail(1@x,u)\nexten => 2,1,VoiceMailMain\n\
            [b]\nexten => _9X,1,ExecIf($[1]?NoOp():confbridge(1))\nexten => 3/4,1,Queue,sales\n\
            [c]\nexten => 7,1,Park()\n";
        let expected = [
            "VoiceMail and VoiceMailMain in [a]",
            "ConfBridge in [b]",
            "Queue in [b]",
            "Park in [c]",
        ];
        assert_eq!(used(text), expected);
    }

    #[test]
    fn mentions_hints_and_the_federation_are_not_uses() {
        let text = "[a]\nexten => 1,1,NoOp(why?Queue(a))\n;exten => 2,1,Queue(a)\nexten => 3,hint,Queue\n\
            exten => 4,1,QueueLog(a)\n[fed-queue]\nexten => s,1,Queue(a)\n";
        assert_eq!(used(text), [""; 0]);
    }

    #[test]
    fn the_sample_dialplan_counts_only_once_it_is_used() {
        let sample = "[stdexten]\nexten => a,1,VoiceMailMain(${mbx})\n\
            [demo]\nexten => 1234,1,Gosub(${EXTEN},stdexten(Console/dsp))\nexten => 1235,1,VoiceMail(1234,u)\n";
        assert_eq!(used(sample), [""; 0]);
        assert_eq!(used(&format!("{sample}exten => 6,1,Queue(a)")), ["Queue in [demo]"]);
        assert_eq!(
            used(&format!("{sample}[a]\nexten => 6,1,Gosub(6,stdexten(PJSIP/6))")),
            ["VoiceMailMain in [stdexten]"]
        );
    }
}

#[cfg(test)]
mod fuzz {
    use super::*;

    #[test]
    fn damaged_dialplans_are_searched() {
        let corpus = [Vec::from(
            "[a]\nexten => 1/2,1,ExecIf($[1]?Queue(a):Park())\nsame => n,VoiceMail(1)\n",
        )];
        crate::fuzzing::fuzz("dialplan", &corpus, &[",", "(", "?", "é", "\n", "same="], |bytes| {
            !per_server(&ConfigFile::parse(&String::from_utf8_lossy(bytes), |_| Vec::new())).is_empty()
        });
    }
}
