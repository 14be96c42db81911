//! The warnings and errors in Asterisk's log. Pure.
//!
//! A caller's text can add lines to the log. So the log alone yields at most a warning, and all that is quoted from it
//! is short, printable, and without what looks like a secret.

use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddr},
    sync::LazyLock,
};

use jiff::civil::DateTime;
use regex::Regex;

use super::{Check, Finding, account::RECENT_MS, finding::printable};

const MOST_LINES: usize = 2_000;
/// Scanners must not displace the warnings.
const MOST_NOTICES: usize = 300;
const LONGEST_LINE: usize = 1_000;
const LONGEST_QUOTE: usize = 300;
/// The times of lines are exact to this.
const PRECISION_MS: u64 = 1_000;
/// A fault recurs if it was logged twice within the first time, and at least the second apart.
const RECURRING_MS: u64 = 900_000;
const APART_MS: u64 = 60_000;

fn pattern(text: &str) -> Regex {
    Regex::new(text).expect("the pattern is a constant")
}

/// The level, the call and the source file.
static HEAD: LazyLock<Regex> =
    LazyLock::new(|| pattern(r"^(WARNING|ERROR|NOTICE)\[[0-9]+\](\[C-[0-9a-f]+\])?:? (?:[a-z0-9_]+/)*([a-z0-9_]+\.c)"));
static CONFIG_FILE: LazyLock<Regex> = LazyLock::new(|| pattern(r"(pjsip|sorcery|acl|rtp)[A-Za-z0-9_.-]*\.conf"));
static DENIED: LazyLock<Regex> = LazyLock::new(|| pattern(r"message from (\S+) did not pass ACL test"));
/// Scanners mostly pose as short extensions.
static UNKNOWN_CALLER: LazyLock<Regex> =
    LazyLock::new(|| pattern(r"'INVITE' from .*sip:\+?[0-9]{7,}@.* failed for '([^']+)' .* No matching endpoint"));
/// In order: what follows the name of a secret or an SQL verb, a password in an address, a capability, a digest.
static SECRETS: LazyLock<[Regex; 4]> = LazyLock::new(|| {
    [
        r"(?i)((?:pass|secret|cred|digest|token|nonce|key|pin)[a-z0-9_]*['\x22]?\s*[=:]|\b(?:INSERT|UPDATE|REPLACE)\s+(?:INTO|OR|\S+\s+SET)\b|begins with:|register\s*=).*",
        r"([A-Za-z0-9_.+-]:)[^\s:/@'<>]+(?<after>@)",
        r"(~)[A-Za-z0-9_.~+%-]{8,}",
        r"()\b[0-9a-fA-F]{24,}\b",
    ]
    .map(pattern)
});

/// Faults that only the log shows: their check, source file, text, and remedy.
#[rustfmt::skip]
const KNOWN: &[(Check, &str, &str, &str)] = &[
    (Check::LIMITS, "pbx.c", "Maximum call limit", "raise or remove maxcalls in asterisk.conf, and restart Asterisk"),
    (Check::LIMITS, "pbx.c", "Maximum loadavg limit", "raise or remove maxload in asterisk.conf, and restart Asterisk"),
    (Check::LIMITS, "pbx.c", "Available system memory", "free memory, or lower minmemfree in asterisk.conf"),
    (Check::LIMITS, "", "Too many open files", "raise LimitNOFILE in Asterisk's unit or maxfiles in asterisk.conf, and restart it"),
    (Check::LIMITS, "res_rtp_asterisk.c", "couldn't allocate a port", "widen rtpstart to rtpend in rtp.conf, then: asterisk -rx 'module reload res_rtp_asterisk.so'"),
    (Check::DATABASE, "db.c", "Couldn't execute statement", DATABASE_REMEDY),
    (Check::DATABASE, "db.c", "Error executing SQL", DATABASE_REMEDY),
    (Check::DATABASE, "res_pjsip_registrar.c", "Unable to bind contact", DATABASE_REMEDY),
    (Check::LOG, "pbx.c", "No application", "load the module of that application, or correct the dialplan"),
    (Check::LOG, "pbx_functions.c", "not registered", "load the module of that function, or correct the dialplan"),
    (Check::LOG, "channel.c", "codec translation path", "load the modules of both codecs, or allow only codecs that Asterisk can translate"),
    (Check::LOG, "channel.c", "No path to translate", "load the modules of both codecs, or allow only codecs that Asterisk can translate"),
    (Check::LOG, "channel.c", "No channel type registered", "load that channel driver, or correct the Dial"),
    (Check::LOG, "file.c", "does not exist in any format", "install that sound, and load the module of its format"),
    (Check::LOG, "rtp_engine.c", "No RTP engine was found", "asterisk -rx 'module load res_rtp_asterisk.so'"),
];
/// The same for faults that also occur once in ordinary use, such as a phone that loses power.
#[rustfmt::skip]
const REPEATED: &[(Check, &str, &str, &str)] = &[
    (Check::LOG, "res_pjsip_session.c", "Couldn't negotiate stream 0:audio", MEDIA_REMEDY),
    (Check::LOG, "res_pjsip_sdp_rtp.c", NOTICES[0], MEDIA_REMEDY),
    (Check::LOG, "res_pjsip_sdp_rtp.c", NOTICES[1], "let the phones' RTP pass, switch off their silence suppression, or raise rtp_timeout"),
];
const MEDIA_REMEDY: &str = "give that endpoint and its phone or provider a common codec, and the same media encryption";
/// The only notices that are kept.
const NOTICES: [&str; 3] = [
    "No joint capabilities for 'audio'",
    "RTP activity",
    "Request 'INVITE' from",
];
pub(super) const DATABASE_REMEDY: &str =
    "free the disk of astdb.sqlite3, let Asterisk's account write it and its folder, and restart Asterisk";

/// Errors of ordinary use: a callee who is offline, a caller who hangs up, a mistyped number, a wrong password.
const ORDINARY: [&str; 9] = [
    "Could not create dialog to invalid URI",
    "Failed to create outgoing session",
    "Unable to create PJSIP channel",
    "Broken pipe",
    "Connection reset",
    "func_channel.c",
    "dialplan_functions.c",
    "res_pjsip_header_funcs.c",
    "res_pjsip_pubsub.c",
];

#[derive(Clone, Debug, PartialEq, Eq)]
struct Line {
    /// Unix time; 0 if the format of its date is unknown.
    at_ms: u64,
    is_error: bool,
    /// Empty outside a call.
    call: String,
    source: String,
    /// With its date.
    text: String,
}

/// What Asterisk has logged since it last opened a log file, as at its start.
#[derive(Clone, Debug, Default)]
pub struct Log {
    file: String,
    lines: Vec<Line>,
}

/// Seconds on the clock of Asterisk's host. The default format has no year.
fn seconds(date: &str) -> Option<i64> {
    let iso = || date.get(..19)?.parse::<DateTime>().ok();
    let plain = || DateTime::strptime("%Y %b %e %H:%M:%S", format!("2000 {}", date.get(..15)?)).ok();
    Some(iso().or_else(plain)?.duration_since(DateTime::ZERO).as_secs())
}

fn split(line: &str) -> Option<(&str, &str)> {
    line.strip_prefix('[')?.split_once("] ")
}

fn redacted(text: &str) -> String {
    // The scheme of a URI looks like a user's name before a password.
    let text = printable(text, LONGEST_LINE).replace("sip:", "sip\n");
    let hide = |text: String, secret: &Regex| secret.replace_all(&text, "${1}***${after}").into_owned();
    let single_line = |text: String| text.replace('\n', ":");
    let text = single_line(hide(text, &SECRETS[1]));
    let text = [0, 2, 3]
        .into_iter()
        .fold(text, |text, index| hide(text, &SECRETS[index]));
    printable(&text, LONGEST_QUOTE)
}

/// Whether a fault with these lines, the newest first, was logged at `least` so often, and since a call has worked. One
/// that `is_partial` breaks only some calls, and so also counts while it recurs.
fn is_current(lines: &[&Line], least: usize, is_partial: bool, works_ms: u64, now_ms: u64) -> bool {
    let Some(last) = lines.first().filter(|last| last.at_ms + RECENT_MS > now_ms) else {
        return false;
    };
    let close = || lines.iter().filter(|line| line.at_ms + RECURRING_MS > last.at_ms);
    let recurs = close().any(|line| line.at_ms + RECURRING_MS > now_ms && line.at_ms + APART_MS < last.at_ms);
    close().count() >= least && (last.at_ms > works_ms || is_partial && recurs)
}

impl Log {
    /// `text` is the end of the file. Its last line was written at the Unix time `modified_ms`, which dates the others
    /// whatever Asterisk's time zone.
    #[must_use]
    pub fn parse(file: &str, text: &str, modified_ms: u64) -> Self {
        let (mut lines, mut newest, mut notices) = (Vec::new(), None, 0);
        for (whole, (date, rest)) in text.lines().rev().filter_map(|line| Some((line, split(line)?))) {
            newest = newest.or_else(|| seconds(date));
            if lines.len() == MOST_LINES || rest.starts_with("Asterisk ") && rest.contains(" built by ") {
                break;
            }
            let is_notice =
                rest.starts_with('N') && notices < MOST_NOTICES && NOTICES.iter().any(|text| rest.contains(text));
            let Some(head) = (is_notice || rest.starts_with(['W', 'E']))
                .then(|| HEAD.captures(rest))
                .flatten()
            else {
                continue;
            };
            notices += usize::from(is_notice);
            let age_s = newest.zip(seconds(date)).map(|(newest, own)| newest - own);
            // Without a year, December follows January. The clock may also have been set back.
            let age_s = age_s.map(|age| if age < -86_400 { age + 366 * 86_400 } else { age.max(0) });
            lines.push(Line {
                at_ms: age_s.map_or(0, |age| modified_ms.saturating_sub(age.unsigned_abs() * 1_000)),
                is_error: &head[1] == "ERROR",
                call: head.get(2).map_or("", |call| call.as_str()).to_owned(),
                source: head[3].to_owned(),
                text: whole.chars().take(LONGEST_LINE).collect(),
            });
        }
        let file = file.to_owned();
        Self { file, lines }
    }

    fn quoted(&self, line: &Line, finding: Finding) -> Finding {
        let quote = format!("{}: {}", self.file, redacted(&line.text));
        Finding { quote, ..finding }
    }

    /// Adds the line that a problem has asked for.
    #[must_use]
    pub fn quote(&self, finding: Finding) -> Finding {
        let (texts, since_ms) = &finding.sought;
        let is_sought = |line: &&Line| line.at_ms >= *since_ms && texts.iter().any(|text| line.text.contains(text));
        match self.lines.iter().find(is_sought) {
            Some(line) if finding.is_problem() => self.quoted(line, finding),
            _ => finding,
        }
    }

    /// The faults since a call was last connected, at the Unix time `works_ms`.
    pub(super) fn faults(&self, works_ms: u64, now_ms: u64) -> Vec<Finding> {
        let since_ms = works_ms.max(now_ms.saturating_sub(RECENT_MS));
        let recent = || self.lines.iter().filter(move |line| line.at_ms > since_ms);
        let mut found = Vec::<Finding>::new();
        let known = KNOWN.iter().map(|fault| (fault, 1));
        for ((check, source, text, remedy), least) in known.chain(REPEATED.iter().map(|fault| (fault, 2))) {
            let is_it = |line: &&Line| line.text.contains(text) && (source.is_empty() || line.source == *source);
            let lines = Vec::from_iter(self.lines.iter().filter(is_it));
            let seen = format!("Asterisk reports \"{text}\"");
            if is_current(&lines, least, *check == Check::LOG, works_ms, now_ms) {
                let is_new = found.iter().all(|other| other.remedy != *remedy);
                found.extend(is_new.then(|| self.quoted(lines[0], check.warn(seen, *remedy).causing())));
            } else if *check == Check::LOG && lines.first().is_some_and(|last| last.at_ms + RECENT_MS > now_ms) {
                found.push(check.skipped(format!("{seen}, but only once or before a call that has worked")));
            }
        }
        let is_unusual = |line: &&Line| ORDINARY.iter().all(|text| !line.text.contains(text));
        let errors = Vec::from_iter(
            recent()
                .filter(|of| of.is_error && !of.call.is_empty())
                .filter(is_unusual),
        );
        let calls = BTreeSet::from_iter(errors.iter().map(|line| &line.call)).len();
        if !found.iter().any(Finding::is_problem) && calls > 1 {
            let seen = format!("Asterisk reports errors in {calls} calls, and has connected none since");
            let finding = Check::LOG.warn(seen, "read the lines around this one").guessed();
            found.push(self.quoted(errors[0], finding));
        }
        if found.iter().all(|finding| finding.check != Check::LOG.name) {
            let (count, file) = (self.lines.len(), &self.file);
            found.push(Check::LOG.ok(format!("{count} messages in {file}, none of a known fault")));
        }
        found
    }

    /// Requests that Asterisk has refused before they had a channel. Only the sender tells them from a scanner's.
    pub(super) fn refusals(
        &self,
        is_phone: impl Fn(IpAddr) -> bool,
        is_near_provider: impl Fn(IpAddr) -> bool,
        works_ms: u64,
        now_ms: u64,
    ) -> Vec<Finding> {
        let find = |pattern: &Regex, is_ours: &dyn Fn(IpAddr) -> bool| {
            let sender = |line: &Line| Some(pattern.captures(&line.text)?[1].parse::<SocketAddr>().ok()?.ip());
            let lines = Vec::from_iter(self.lines.iter().filter(|line| sender(line).is_some_and(is_ours)));
            let last = *lines
                .first()
                .filter(|_| is_current(&lines, 2, true, works_ms, now_ms))?;
            Some((last, sender(last)?))
        };
        let denied = find(&DENIED, &is_phone).map(|(line, address)| {
            let seen = format!("an ACL denies {address}, from which phones have authenticated");
            let remedy = "permit it in the section of type=acl in pjsip.conf, or in acl.conf, and reload";
            self.quoted(line, Check::REGISTRATIONS.warn(seen, remedy))
        });
        let unknown = find(&UNKNOWN_CALLER, &is_near_provider).map(|(line, address)| {
            let seen = format!("Asterisk refuses calls from {address}, which is close to a provider's address");
            let remedy = "if the provider confirms that address, add it with `fed-node provider set PROVIDER --source`";
            self.quoted(line, Check::TRUNKS.warn(seen, remedy).guessed())
        });
        denied.into_iter().chain(unknown).collect()
    }

    /// The newest error in a file that calls depend on. `changed_ms` gives the last change of the files whose names
    /// begin with a stem, after which an error no longer counts.
    pub fn rejected_configuration(&self, changed_ms: impl Fn(&str) -> u64) -> Option<Finding> {
        let problem = |line: &Line| {
            let (what, stem) = match line.source.as_str() {
                "config_transport.c" if !line.text.contains("fed-tls") => ("a transport".to_owned(), "pjsip"),
                "res_sorcery_config.c" | "config_options.c" if !line.text.contains("Unable to load config file") => {
                    let file = CONFIG_FILE.captures(&line.text)?;
                    (format!("a part of {}", &file[0]), file.get(1)?.as_str())
                }
                _ => return None,
            };
            let remedy = "correct that, then reload the module, or restart Asterisk for a transport";
            let finding = Check::CONFIGURATION.warn(format!("Asterisk has rejected {what}"), remedy);
            (changed_ms(stem) <= line.at_ms + PRECISION_MS).then(|| self.quoted(line, finding.causing()))
        };
        let errors = || self.lines.iter().filter(|line| line.is_error);
        // That one names the option and its line.
        let detailed = errors().filter(|line| line.source == "config_options.c");
        detailed.chain(errors()).find_map(problem)
    }
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, test_runner::RngSeed};

    use super::*;

    const NOW_MS: u64 = 1_800_000_000_000;
    const SAMPLE: &str = "\
[Dec 31 23:00:00] WARNING[1][C-00000001] pbx.c: No application 'Old' for extension (a, 1, 1)
[Dec 31 23:59:40] Asterisk 22.1.0 built by nobody @ host on a x86_64 running Linux on 2026-01-01
[Dec 31 23:59:40] ERROR[2] loader.c: cdr_csv declined to load.
[Dec 31 23:59:40] ERROR[2] config_options.c: Error parsing password=hunter2 at line 7 of /etc/asterisk/pjsip.conf
[Dec 31 23:59:50] WARNING[3][C-00000002] pbx.c: Maximum call limit of 2 calls exceeded by 'PJSIP/ann-00000001'!
[Jan  1 00:00:10] NOTICE[4] res_pjsip/pjsip_distributor.c: Request 'REGISTER' failed - No matching endpoint found
";

    fn problems(text: &str, works_ms: u64) -> Vec<Finding> {
        let found = Log::parse("messages", text, NOW_MS).faults(works_ms, NOW_MS);
        found.into_iter().filter(Finding::is_problem).collect()
    }

    #[test]
    fn a_known_fault_since_the_start_counts_until_a_call_is_connected() {
        let found = problems(SAMPLE, NOW_MS - 21_000);
        assert_eq!(found.len(), 1, "{found:?}");
        assert!(found[0].quote.starts_with("messages: [Dec 31 23:59:50] WARNING[3]") && found[0].is_cause);
        assert_eq!(problems(SAMPLE, NOW_MS - 19_000), []);
    }

    #[test]
    fn a_refused_request_counts_only_from_a_phones_or_near_a_providers_address() {
        let denied = "WARNING[1] res_pjsip_acl.c: Incoming SIP message from 192.0.2.1:5060 did not pass ACL test";
        let invite = |from| {
            format!(
                "NOTICE[1] res_pjsip/pjsip_distributor.c: Request 'INVITE' from '<sip:{from}@192.0.2.1>' failed for \
                 '192.0.2.1:5060' (callid: a) - No matching endpoint found"
            )
        };
        let count = |text: &str, times, is_ours| {
            let log = Log::parse("", &format!("[Jan  1 10:00:00] {text}\n").repeat(times), NOW_MS);
            log.refusals(|_| is_ours, |_| is_ours, 0, NOW_MS).len()
        };
        for text in [denied, &invite("15550199")] {
            assert_eq!(
                [count(text, 2, true), count(text, 1, true), count(text, 9, false)],
                [1, 0, 0]
            );
        }
        assert_eq!(count(&invite("100"), 9, true), 0);
    }

    #[test]
    fn a_recurring_fault_outlasts_a_call_that_works() {
        let line = |time| format!("[Jan  1 10:{time}] WARNING[3][C-1] pbx.c: No application 'X'\n");
        assert_eq!(problems(&(line("04:50") + &line("05:00")), NOW_MS), []);
        assert_eq!(problems(&(line("02:00") + &line("05:00")), NOW_MS).len(), 1);
    }

    #[test]
    fn unknown_errors_count_in_a_second_call_and_those_of_offline_phones_never() {
        let line = |call, text| format!("[2027-01-01 10:00:00.123] ERROR[3][C-0000000{call}]: x.c:12 f: {text}\n");
        let offline = "Endpoint 'a': Could not create dialog to invalid URI 'a'.";
        assert_eq!(problems(&(line(1, offline) + &line(2, offline)), 0), []);
        assert_eq!(problems(&line(1, "novel").repeat(2), 0), []);
        assert!(problems(&(line(1, "novel") + &line(2, "novel")), 0)[0].is_guess);
    }

    #[test]
    fn an_error_in_a_file_counts_until_the_file_changes() {
        let log = Log::parse("messages", SAMPLE, NOW_MS);
        let found = log.rejected_configuration(|_| NOW_MS - 30_000).expect("a finding");
        assert!(found.quote.ends_with("Error parsing password=***"), "{}", found.quote);
        assert_eq!(log.rejected_configuration(|_| NOW_MS - 20_000), None);
    }

    #[test]
    fn secrets_are_hidden_and_addresses_are_not() {
        for text in [
            "Error parsing md5_cred=CANARY at line 3",
            "Could not execute 'INSERT INTO \"ps_auths\" (id, x) VALUES ('a', 'CANARY')'",
            "SQL error: UPDATE auths SET x='CANARY'",
            "Unable to parse IAX2/user:CANARY@host/100",
            "Invalid URI 'sip:user:CANARY@host'",
            "Dial to sip:1001~CANARY0123.4-5@10.0.0.1 failed",
            "Line 3 too long, skipping. It begins with: x=CANARY",
            "{\"Secret\": \"CANARY\"}",
        ] {
            assert!(!redacted(text).contains("CANARY"), "{}", redacted(text));
        }
        let plain = "[Jan  1 00:00:10] No response from 'sip:ann@10.0.0.1:5060'";
        assert_eq!(redacted(plain), plain);
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(99), failure_persistence: None, ..Default::default() })]
        #[test]
        fn a_logged_text_yields_at_most_a_short_and_printable_warning(text in "(\\PC|[\\x00-\\x1f\u{202e}]){0,400}") {
            let line = format!("[Jan  1 00:00:00] WARNING[3][C-1] pbx.c: No application {text}\n");
            for found in problems(&line, 0) {
                prop_assert!(found.grade == super::super::Grade::Warn && !found.quote.contains(char::is_control));
                prop_assert!(found.quote.chars().count() <= LONGEST_QUOTE + "messages: ".len());
            }
        }
    }

    mod fuzz {
        #[test]
        fn a_damaged_log_is_read_without_a_panic() {
            let words = ["[", "] ", "ERROR[1]", "9999-12-31 23:59:59", "\n", "ä"];
            crate::fuzzing::fuzz("Asterisk's log", &[super::SAMPLE.into()], &words, |bytes| {
                let log = super::Log::parse("", &String::from_utf8_lossy(bytes), super::NOW_MS);
                log.faults(0, super::NOW_MS).len() > 1 || log.rejected_configuration(|_| 0).is_some()
            });
        }
    }
}
