//! The Asterisk beside this node: ARI, modules, wiring, version.

use fed_ari::client::{AsteriskVersion, Capabilities, Feature, MODULES_NEEDED};
use fed_ari::stanzas::{REFRESH_OPTION, Refreshes};

use super::super::{AsteriskFacts, Check, Facts, Finding, Grade, Subject, fail, ok, skipped, warn};
use super::{contexts, sip, trunks};

pub(super) static CHECKS: &[Check] = &[
    Check {
        name: "ARI",
        on: Subject::Host,
        why: "fed-node controls Asterisk only through ARI",
        judge: ari,
    },
    Check {
        name: "rights of the ARI user",
        on: Subject::Host,
        why: "a read-only user cannot provision devices",
        judge: rights,
    },
    Check {
        name: "version of Asterisk",
        on: Subject::Host,
        why: "fed-node needs Asterisk 16 or later, and old branches get security fixes only from distributions",
        judge: version,
    },
    Check {
        name: "modules",
        on: Subject::Host,
        why: "fed-node needs these modules to track calls and registrations",
        judge: modules,
    },
    Check {
        name: "HTTP server of Asterisk",
        on: Subject::Host,
        why: "ARI on every interface is exposed to password guessing",
        judge: http,
    },
    Check {
        name: "ARI wiring",
        on: Subject::Host,
        why: "ari.conf and http.conf give fed-node access to ARI",
        judge: |facts| wiring(facts, &["http.conf", "ari.conf"]),
    },
    Check {
        name: "sorcery wiring",
        on: Subject::Host,
        why: "Asterisk accepts devices over ARI only with a writable sorcery wizard for each object type",
        judge: |facts| wiring(facts, &["sorcery.conf"]),
    },
    Check {
        name: "refresh wiring",
        on: Subject::Host,
        why: "without refresh events, a phone that moves away and straight back may be unreachable until it \
            registers again",
        judge: refreshes,
    },
    Check {
        name: "dialplan wiring",
        on: Subject::Host,
        why: "calls are routed by fed-node only through its dialplan contexts",
        judge: |facts| wiring(facts, &["extensions.conf"]),
    },
    Check {
        name: "context of phones",
        on: Subject::Host,
        why: "calls from phones enter the context in the setting dialplan_context, on every server",
        judge: contexts::of_phones,
    },
    Check {
        name: "context for the world outside",
        on: Subject::Host,
        why: "forwards to external numbers use the context in the setting outside_context, on the server where the \
            call starts",
        judge: contexts::outside,
    },
    Check {
        name: "SIP of Asterisk",
        on: Subject::Host,
        why: "phones register there, and the other servers send calls there",
        judge: sip::own,
    },
    Check {
        name: "SIP of the other servers",
        on: Subject::Host,
        why: "calls go directly between Asterisks; if one does not respond, the caller hears silence for half a minute",
        judge: sip::neighbours,
    },
    Check {
        name: trunks::OWN,
        on: Subject::Host,
        why: "your own trunk to another node shares that node's address, so Asterisk must tell their calls apart",
        judge: trunks::own,
    },
    Check {
        name: "lines without a password",
        on: Subject::Host,
        why: "a phone can redirect a call to any SIP address, and a trunk that authenticates by address would \
            accept that call",
        judge: trunks::open,
    },
    Check {
        name: "redirect transport",
        on: Subject::Host,
        why: "while fed-node is down, a call to a remote device waits 32 s over UDP but continues at once over TCP",
        judge: transport,
    },
];

/// Branches whose security support has ended.
const ENDED: [u16; 9] = [12, 13, 14, 15, 16, 17, 18, 19, 21];

/// The facts of the Asterisk beside this node, or why there are none.
pub(super) fn asterisk(facts: &Facts) -> Result<&AsteriskFacts, Finding> {
    let asterisk = facts.asterisk.as_ref();
    asterisk.ok_or_else(|| match &facts.config {
        Ok(config) if config.asterisk.enabled => skipped("this server does not use ARI"),
        Ok(_) => skipped("this node has no Asterisk (asterisk.enabled = false)"),
        Err(_) => skipped("the configuration does not give its location"),
    })
}

fn ari(facts: &Facts) -> Finding {
    match asterisk(facts).map(|asterisk| &asterisk.version) {
        Err(why) => why,
        Ok(None) => skipped("not queried"),
        Ok(Some(Ok(version))) => ok(format!("Asterisk {version} answers")),
        Ok(Some(Err(why))) => fail(
            why.clone(),
            "systemctl status asterisk; fed-node asterisk-config --write; systemctl restart asterisk",
        ),
    }
}

fn rights(facts: &Facts) -> Finding {
    match asterisk(facts).map(|asterisk| &asterisk.may_write) {
        Err(why) => why,
        Ok(None) => skipped("ARI does not answer"),
        Ok(Some(Ok(()))) => ok("it has write access"),
        Ok(Some(Err(why))) => fail(
            why.clone(),
            "set read_only=no for it in ari.conf, then: asterisk -rx 'module reload res_ari.so'",
        ),
    }
}

fn version(facts: &Facts) -> Finding {
    let version = match asterisk(facts).map(|asterisk| &asterisk.version) {
        Err(why) => return why,
        Ok(Some(Ok(version))) => *version,
        Ok(_) => return skipped("not reported by Asterisk"),
    };
    if version < AsteriskVersion::OLDEST {
        return fail(
            format!("{version} is too old"),
            format!(
                "upgrade to {} or later, preferably to a supported LTS branch (20 or 22)",
                AsteriskVersion::OLDEST
            ),
        );
    }
    // Distributions fix these branches themselves.
    match ENDED.contains(&version.major) {
        true => ok(format!(
            "{version}; branch {} no longer gets security fixes from its makers",
            version.major
        )),
        false => ok(version.to_string()),
    }
}

fn modules(facts: &Facts) -> Finding {
    match asterisk(facts).map(|asterisk| &asterisk.modules) {
        Err(why) => why,
        Ok(None) => skipped("ARI does not answer"),
        Ok(Some(Err(why))) => skipped(why.clone()),
        Ok(Some(Ok(running))) => {
            let missing: Vec<&str> = MODULES_NEEDED
                .into_iter()
                .chain(fed_ari::stanzas::DIALPLAN_MODULES.iter().copied())
                .filter(|needed| !running.iter().any(|module| module == needed))
                .collect();
            if missing.is_empty() {
                return ok("all required modules are running");
            }
            fail(
                format!("not running: {}", missing.join(", ")),
                format!(
                    "asterisk -rx 'module load {}', and remove its noload line from modules.conf; with autoload=no: \
                     fed-node asterisk-config --write",
                    missing[0]
                ),
            )
        }
    }
}

fn http(facts: &Facts) -> Finding {
    match asterisk(facts) {
        Err(why) => why,
        Ok(asterisk) => match (&asterisk.http_warning, &asterisk.files) {
            (Some(warning), _) => warn(
                warning.clone(),
                "edit http.conf, then: asterisk -rx 'module reload http'",
            ),
            (None, Some(Ok(_))) => ok("it listens at asterisk.url"),
            (None, _) => skipped("http.conf could not be read"),
        },
    }
}

fn wiring(facts: &Facts, files: &[&str]) -> Finding {
    let found = match asterisk(facts).map(|asterisk| &asterisk.files) {
        Err(why) => return why,
        Ok(None) => return skipped("Asterisk's files were not checked"),
        Ok(Some(Err(why))) => return warn(why.clone(), "fed-node asterisk-config shows what is needed"),
        Ok(Some(Ok(found))) => found,
    };
    let missing: Vec<&str> = found
        .iter()
        .filter(|(file, missing)| *missing && files.contains(&file.as_str()))
        .map(|(file, _)| file.as_str())
        .collect();
    if missing.is_empty() {
        return ok(format!("nothing is missing in {}", files.join(" and ")));
    }
    fail(
        format!("required stanzas are missing or outdated in {}", missing.join(" and ")),
        super::super::REWRITE,
    )
}

fn refreshes(facts: &Facts) -> Finding {
    const RELOAD: &str = "asterisk -rx 'module reload res_pjsip.so'";
    let asterisk = match asterisk(facts) {
        Ok(asterisk) => asterisk,
        Err(why) => return why,
    };
    if let Some(Ok(version)) = asterisk.version
        && !Capabilities::of_version(version).has(Feature::RefreshEvents)
    {
        return warn(
            format!("{version} cannot report refreshed registrations"),
            "upgrade to a supported LTS branch (20 or 22), then: fed-node asterisk-config --write",
        );
    }
    // Sections that `asterisk-config` leaves alone: what is needed then is the administrator's to write.
    let by_hand = format!("{REFRESH_OPTION}=yes");
    let (seen, mend) = match &asterisk.refreshes {
        Some(Refreshes::SetOff { section, .. }) => (
            format!("pjsip.conf sets {REFRESH_OPTION} off in [{section}]"),
            "set it to yes there, or remove that line and run: fed-node asterisk-config --write".to_owned(),
        ),
        Some(Refreshes::SeveralGlobals { sections }) => (
            format!(
                "pjsip.conf has several global objects ([{}]): Asterisk ignores them all, and fed-node leaves them \
                 unchanged",
                sections.join("], [")
            ),
            "merge them into one, and run: fed-node asterisk-config --write".to_owned(),
        ),
        Some(Refreshes::SharedName { section }) => (
            format!(
                "pjsip.conf uses the name [{section}] for something else too, so fed-node does not add the line {by_hand}"
            ),
            format!("put {by_hand} into a uniquely named section of type=global"),
        ),
        Some(Refreshes::RunsPrograms) => (
            format!(
                "pjsip.conf runs programs (#exec), so fed-node does not add the line {by_hand}, and cannot see whether it is there"
            ),
            format!("put {by_hand} into the section of type=global in pjsip.conf itself"),
        ),
        Some(Refreshes::Told | Refreshes::ByBlock(_)) | None => {
            let found = wiring(facts, &["pjsip.conf"]);
            if found.grade != Grade::Fail {
                return found;
            }
            (
                "pjsip.conf does not enable events for refreshed registrations".to_owned(),
                "fed-node asterisk-config --write".to_owned(),
            )
        }
    };
    warn(seen, format!("{mend}; then: {RELOAD}"))
}

fn transport(facts: &Facts) -> Finding {
    match asterisk(facts).map(|asterisk| &asterisk.redirect_over_tcp) {
        Err(why) => why,
        Ok(None) => skipped("not checked"),
        Ok(Some((true, why))) => ok(format!("TCP: {why}")),
        // Such a call fails in any case.
        Ok(Some((false, why))) => ok(format!("UDP: {why}")),
    }
}

#[cfg(test)]
mod tests {
    use fed_ari::stanzas::ConfigFile;

    use super::super::super::facts::testing::facts;
    use super::*;

    fn change(facts: &mut Facts, change: impl FnOnce(&mut AsteriskFacts)) {
        change(facts.asterisk.as_mut().unwrap());
    }

    #[test]
    fn a_healthy_asterisk_is_all_well() {
        let facts = facts();
        for check in CHECKS {
            let found = (check.judge)(&facts);
            assert_eq!(found.grade, Grade::Ok, "{}: {found:?}", check.name);
        }
    }

    #[test]
    fn old_versions_and_ended_branches_are_named() {
        for (text, grade, word) in [
            ("22.10.1", Grade::Ok, ""),
            ("15.7.4", Grade::Fail, "too old"),
            ("20.20.1", Grade::Ok, ""),
            ("16.28.0", Grade::Ok, "no longer gets security fixes"),
            ("24.0.0", Grade::Ok, ""),
        ] {
            let mut facts = facts();
            change(&mut facts, |asterisk| {
                asterisk.version = Some(Ok(text.parse().unwrap()))
            });
            let found = version(&facts);
            assert!(found.grade == grade && found.seen.contains(word), "{text}: {found:?}");
        }
    }

    #[test]
    fn what_asterisk_lacks_is_named_with_the_command_that_mends_it() {
        let mut facts = facts();
        change(&mut facts, |asterisk| {
            asterisk.modules = Some(Ok(vec!["res_ari.so".to_owned()]));
            asterisk.files = Some(Ok(vec![
                ("sorcery.conf".to_owned(), true),
                ("pjsip.conf".to_owned(), true),
                ("ari.conf".to_owned(), false),
            ]));
            asterisk.may_write = Some(Err("status 403".to_owned()));
            asterisk.redirect_over_tcp = Some((false, "no TCP transport".to_owned()));
            asterisk.http_warning = Some("on every interface".to_owned());
        });
        assert!(modules(&facts).seen.contains("chan_pjsip.so"));
        let sorcery = wiring(&facts, &["sorcery.conf"]);
        assert!(
            sorcery.grade == Grade::Fail && sorcery.mend.contains("--write"),
            "{sorcery:?}"
        );
        assert_eq!(wiring(&facts, &["http.conf", "ari.conf"]).grade, Grade::Ok);
        let refreshes = refreshes(&facts);
        assert!(
            refreshes.grade == Grade::Warn && refreshes.mend.contains("res_pjsip.so"),
            "{refreshes:?}"
        );
        assert!(rights(&facts).mend.contains("read_only=no"));
        assert!(transport(&facts).seen.starts_with("UDP"));
        assert_eq!(http(&facts).grade, Grade::Warn);
    }

    #[test]
    fn a_pjsip_conf_to_which_nothing_is_added_is_said_with_what_mends_it() {
        let judged = |pjsip: &str, version: &str| {
            let mut facts = facts();
            change(&mut facts, |asterisk| {
                asterisk.version = Some(Ok(version.parse().unwrap()));
                asterisk.refreshes = Some(Refreshes::of(&ConfigFile::parse(pjsip, |_| Vec::new())));
            });
            refreshes(&facts)
        };
        for (pjsip, seen, mend) in [
            (
                "[global]\ntype=global\nsend_contact_status_on_update_registration=no\n",
                "off in [global]",
                "set it to yes there",
            ),
            (
                "[one]\ntype=global\n[two]\ntype=global\nsend_contact_status_on_update_registration=yes\n",
                "several global objects ([one], [two])",
                "merge them into one",
            ),
            (
                "[main]\ntype=transport\n[main]\ntype=global\n",
                "[main] for something else",
                "uniquely named section",
            ),
            ("#exec /usr/bin/more\n", "#exec", "in pjsip.conf itself"),
        ] {
            let found = judged(pjsip, "22.10.1");
            assert!(
                found.grade == Grade::Warn && found.seen.contains(seen) && found.mend.contains(mend),
                "{pjsip}: {found:?}"
            );
            assert!(found.mend.contains("module reload res_pjsip.so"), "{found:?}");
        }
        let told = "[global]\ntype=global\nsend_contact_status_on_update_registration=true\n";
        for fine in [told, "", "[global]\ntype=global\n"] {
            assert_eq!(judged(fine, "22.10.1").grade, Grade::Ok, "{fine}");
        }
        let old = judged("", "16.1.0");
        assert!(
            old.grade == Grade::Warn && old.seen.contains("16.1.0 cannot"),
            "{old:?}"
        );
    }

    #[test]
    fn an_asterisk_that_does_not_answer_is_broken_and_the_rest_is_not_guessed() {
        let mut facts = facts();
        change(&mut facts, |asterisk| {
            *asterisk = AsteriskFacts {
                version: Some(Err("refused".to_owned())),
                ..AsteriskFacts::default()
            };
        });
        assert_eq!(ari(&facts).grade, Grade::Fail);
        for judge in [rights, version, modules, http, sip::own, transport] {
            assert_eq!(judge(&facts).grade, Grade::Skipped);
        }
    }
}
