//! A finding, and how those of several servers bear on each other. Pure.
//!
//! Nodes of different versions exchange these types, so their names are frozen.

use serde::{Deserialize, Serialize};

/// What is checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Check {
    /// Its name in reports and metrics.
    pub name: &'static str,
    /// Why it matters.
    pub why: &'static str,
}

macro_rules! checks {
    ($($constant:ident = $name:literal, $why:literal;)*) => {
        impl Check {
            $(#[doc = $why] pub const $constant: Self = Self { name: $name, why: $why };)*
            /// Causes come before their effects.
            pub const ALL: &[Self] = &[$(Self::$constant),*];
        }
    };
}

checks! {
    CONFIGURATION = "Asterisk's configuration", "Asterisk ignores an object or a whole file that has an error";
    LIMITS = "Asterisk's limits", "Asterisk refuses new calls at a limit, also emergency calls";
    DATABASE = "Asterisk's database", "Asterisk confirms a REGISTER that it cannot store, and the phone never rings";
    BRIDGING = "bridging", "without a bridge, a call ends when it is answered";
    BUILD = "Asterisk's build", "a patch in Debian's Asterisk 22 drops audio that it has to decode";
    DIALPLAN = "dialplan of phones", "a phone's call reaches the federation only through the phone's context";
    CERTIFICATES = "certificates for phones", "phones refuse a TLS connection with an expired certificate";
    REPLICATION = "replication", "a server with a stale replica sends calls to the wrong place";
    SPACE = "space for recordings", "recordings, call records and voicemail stop before the disk is full";
    FLOATING = "floating addresses", "a phone that knows one address works only while exactly one server holds it";
    TRUNKS = "trunks", "outside calls need a trunk, also emergency calls";
    PEERS = "calls between servers", "calls go directly from one Asterisk to another";
    PHONES = "calls to phones", "a registered phone rings only if Asterisk's requests reach it";
    REGISTRATIONS = "registrations", "a phone that is refused can neither call nor be called";
    AUDIO = "audio", "a call can be answered although RTP does not pass";
    CALLS = "calls", "real calls also show the faults that no check foresees";
    LOG = "Asterisk's log", "Asterisk reports most of its faults only there";
    OTHER = "other findings", "each server reports what its own calls and its own Asterisk show";
}

/// How good or bad a finding is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Grade {
    /// It was tried or observed, and works.
    Ok,
    /// It was neither tried nor observed, or the evidence is too thin.
    #[default]
    Skipped,
    /// It needs attention.
    Warn,
    /// It is broken.
    Fail,
}

/// What one server has found about one subject.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Finding {
    /// The name of the node that has found it.
    pub node: String,
    /// The name of a [`Check`].
    pub check: String,
    /// A trunk, server or network; empty for the server itself.
    pub subject: String,
    /// How good or bad it is.
    pub grade: Grade,
    /// What was observed.
    pub seen: String,
    /// What to do.
    pub remedy: String,
    /// Whether the remedy rests on the usual causes, and not on evidence.
    pub is_guess: bool,
    /// Whether it explains other problems at this server.
    pub is_cause: bool,
    /// Whether another server has passed the check since this one has failed it.
    pub is_local: bool,
    /// For how long real calls have failed, or since when the last has worked; 0 for the result of an inspection.
    pub(super) age_ms: u64,
    /// A line of Asterisk's log, after the name of its file.
    pub quote: String,
    /// The phones that it concerns.
    pub devices: Vec<String>,
    /// A line to quote has one of these texts, and is not older than the Unix time in milliseconds.
    #[serde(skip)]
    pub(super) sought: (Vec<String>, u64),
}

/// Begins a remedy that is a guess.
pub(crate) const GUESS: &str = "(a guess) ";
const LONGEST_TEXT: usize = 600;
pub(super) const MOST_DEVICES: usize = 1_000;

impl Check {
    fn finding(self, grade: Grade, seen: impl Into<String>, remedy: impl Into<String>) -> Finding {
        Finding {
            check: self.name.to_owned(),
            grade,
            seen: seen.into(),
            remedy: remedy.into(),
            ..Finding::default()
        }
    }

    /// See [`Grade::Ok`].
    pub fn ok(self, seen: impl Into<String>) -> Finding {
        self.finding(Grade::Ok, seen, "")
    }

    /// See [`Grade::Skipped`].
    pub fn skipped(self, seen: impl Into<String>) -> Finding {
        self.finding(Grade::Skipped, seen, "")
    }

    /// See [`Grade::Warn`].
    pub fn warn(self, seen: impl Into<String>, remedy: impl Into<String>) -> Finding {
        self.finding(Grade::Warn, seen, remedy)
    }

    /// See [`Grade::Fail`].
    pub fn fail(self, seen: impl Into<String>, remedy: impl Into<String>) -> Finding {
        self.finding(Grade::Fail, seen, remedy)
    }
}

impl Finding {
    /// Sets the subject.
    #[must_use]
    pub fn about(self, subject: impl Into<String>) -> Self {
        let subject = subject.into();
        Self { subject, ..self }
    }

    /// Marks the remedy as a guess.
    #[must_use]
    pub fn guessed(mut self) -> Self {
        (self.remedy, self.is_guess) = (format!("{GUESS}{}", self.remedy), true);
        self
    }

    pub(super) fn aged(self, now_ms: u64, since_ms: u64) -> Self {
        let age_ms = now_ms.saturating_sub(since_ms);
        Self { age_ms, ..self }
    }

    /// Marks it as a cause.
    #[must_use]
    pub fn causing(self) -> Self {
        Self { is_cause: true, ..self }
    }

    /// Asks for the newest line of the log that has one of these texts, from a Unix time in milliseconds on.
    #[must_use]
    pub fn quoting(self, texts: &[&str], since_ms: u64) -> Self {
        let sought = (texts.iter().map(|text| (*text).to_owned()).collect(), since_ms);
        Self { sought, ..self }
    }

    /// Whether it is a warning or a failure.
    #[must_use]
    pub fn is_problem(&self) -> bool {
        self.grade >= Grade::Warn
    }

    /// Its texts come from another node, and go to a terminal.
    pub(super) fn received_from(mut self, node: &str) -> Self {
        self.devices.truncate(MOST_DEVICES);
        let texts = [
            &mut self.check,
            &mut self.subject,
            &mut self.seen,
            &mut self.remedy,
            &mut self.quote,
        ];
        for text in texts.into_iter().chain(&mut self.devices) {
            *text = printable(text, LONGEST_TEXT);
        }
        (self.node, self.is_local) = (node.to_owned(), false);
        self
    }
}

/// At most `most` characters, none of which controls a terminal or the direction of text.
pub(super) fn printable(text: &str, most: usize) -> String {
    let is_hidden = |c: &char| c.is_control() || matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    text.chars().filter(|c| !is_hidden(c)).take(most).collect()
}

/// Sorts the findings of all servers, the worst first. A known cause replaces the guesses about its server.
pub(super) fn relate(findings: &mut [Finding]) {
    let position = |of: &Finding| Check::ALL.iter().position(|check| check.name == of.check);
    findings.sort_by_key(|of| (std::cmp::Reverse(of.grade), position(of).unwrap_or(usize::MAX)));
    for index in 0..findings.len() {
        let own = &findings[index];
        if !own.is_problem() {
            break;
        }
        let is_same = |other: &Finding| (&other.check, &other.subject) == (&own.check, &own.subject);
        let passes = |other: &Finding| other.grade == Grade::Ok && other.node != own.node && is_same(other);
        // Other servers learn of a provider's or a peer's outage later, or only from calls of their own.
        let is_outside = [Check::TRUNKS.name, Check::PEERS.name].contains(&own.check.as_str());
        let is_local = !is_outside && findings.iter().any(|other| passes(other) && other.age_ms <= own.age_ms);
        // The leader's replica is current.
        let is_local = is_local || own.check == Check::REPLICATION.name && own.subject.is_empty();
        let explains = |other: &&Finding| {
            let is_there = other.node == own.node || own.check == Check::PEERS.name && other.node == own.subject;
            own.is_guess && other.is_cause && other.grade == Grade::Fail && is_there
        };
        if let Some(cause) = findings.iter().find(explains) {
            findings[index].remedy = format!("first correct \"{}\" at {}", cause.check, cause.node);
        }
        findings[index].is_local = is_local;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_problem_is_local_only_if_another_server_has_passed_the_same_check_since() {
        let is_local = |check: Check, subject, passed_ms| {
            let mut all = [
                check.ok("").about(subject).aged(90, passed_ms).received_from("b"),
                check.fail("", "").about("office").aged(90, 50).received_from("a"),
            ];
            relate(&mut all);
            all[0].is_local
        };
        assert!(is_local(Check::AUDIO, "office", 60));
        assert!(!is_local(Check::AUDIO, "office", 40) && !is_local(Check::AUDIO, "branch", 60));
        assert!(!is_local(Check::TRUNKS, "office", 60));
    }

    #[test]
    fn a_cause_replaces_only_the_guesses_about_its_server() {
        let silent = |peer| Check::PEERS.fail("silent", "open it").about(peer).guessed();
        let mut all = [
            silent("b").received_from("a"),
            silent("c").received_from("a"),
            Check::CONFIGURATION.fail("bad", "edit").causing().received_from("b"),
        ];
        relate(&mut all);
        let remedies = [
            "edit",
            "first correct \"Asterisk's configuration\" at b",
            "(a guess) open it",
        ];
        assert_eq!(all.map(|of| of.remedy), remedies);
    }

    #[test]
    fn another_nodes_text_cannot_control_a_terminal() {
        let finding = Check::LOG
            .warn("a\u{1b}[2J\u{202e}b\n".repeat(999), "")
            .received_from("a");
        assert!(finding.seen.starts_with("a[2Jba") && finding.seen.len() == LONGEST_TEXT);
    }
}
