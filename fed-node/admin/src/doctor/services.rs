//! Checks what the telephone services need from Asterisk. Calls work without it, so findings are warnings.

use fed_ari::client::AriClient;
use fed_ari::stanzas::{ConfigFile, SERVICE_FILES, SERVICE_MODULES};
use fed_core::records::setting;
use fed_node_base::config::Config;
use fed_node_base::install;

use super::{AsteriskFacts, Facts, Finding, Probe, fail, ok, skipped, warn};

const INSTALL: &str = "fed-node asterisk-config --write, then: systemctl restart asterisk";
const NOT_LOADED: &str = "the stanzas are written: restart Asterisk if they are newer than its start. Otherwise see in its \
    log why it rejects pjsip.conf or manager.conf, and check that sorcery.conf reads endpoints from no other file";
const HINTS: &str = "fed-hints";
const FRAME_TRACE: &str = "func_frame_trace.so";

pub(super) const PROBES: &[Probe] = &[
    Probe {
        name: "provisioning",
        why: "with push, each Asterisk holds every device; with realtime, only those that it uses",
        run: |known| {
            Box::pin(async {
                let (config, _) = known.asterisk()?;
                Some(super::provisioning::check(config, &known.facts).await)
            })
        },
    },
    Probe {
        name: "standby configuration",
        why: "an Asterisk that starts without its fed-node has no pushed devices, trunks or emergency routes",
        run: |known| {
            Box::pin(async {
                let (config, asterisk) = known.asterisk()?;
                Some(super::standby::check(config, asterisk).await)
            })
        },
    },
    Probe {
        name: "service wiring",
        why: "lamps, queues, pickup, parking, call pull, call limits and text messages need AMI and these stanzas",
        run: |known| {
            Box::pin(async {
                let (config, asterisk) = known.asterisk()?;
                Some(wiring(config, asterisk).await)
            })
        },
    },
    Probe {
        name: super::RESOLVED_BY_ADOPTION,
        why: "callers at different servers reach different mailboxes, conferences, queues and parking lots",
        run: |known| {
            Box::pin(async {
                let (config, _) = known.asterisk()?;
                Some(super::applications::check(config, known).await)
            })
        },
    },
    Probe {
        name: "busy lamp hints",
        why: "a phone's subscriptions are looked up in its context",
        run: |known| {
            Box::pin(async {
                let (config, _) = known.asterisk()?;
                Some(hints(config, &known.facts))
            })
        },
    },
    Probe {
        name: "trunk secrets",
        why: "Asterisk's configuration folder holds this node's TLS key and the passwords of ARI, AMI and IAX2 trunks",
        run: |known| {
            Box::pin(async {
                let (config, _) = known.asterisk()?;
                Some(super::config_folder::secrets(&config.asterisk.config_dir))
            })
        },
    },
    Probe {
        name: "TLS transport",
        why: "with trunk_encryption, every call between servers needs it",
        run: |known| {
            Box::pin(async {
                let (config, asterisk) = known.asterisk()?;
                let transport = super::config_folder::transport(config).await?;
                let modules = asterisk.modules.as_ref().and_then(|listed| listed.as_ref().ok());
                Some(
                    match modules.is_some_and(|all| all.iter().all(|module| module != "res_srtp.so")) {
                        true => fail(
                            "res_srtp.so is not running",
                            "install it, and: asterisk -rx 'module load res_srtp.so'",
                        ),
                        false => transport,
                    },
                )
            })
        },
    },
    Probe {
        name: "Asterisk's access to files",
        why: "Asterisk ignores a file that it cannot read, with all that fed-node has added there",
        run: |known| Box::pin(async { super::readable::check(known.asterisk()?.0) }),
    },
    Probe {
        name: "Asterisk's folder",
        why: "fed-node writes queues, hold music and IAX2 trunks there through AMI",
        run: |known| {
            Box::pin(async {
                let (config, _) = known.asterisk()?;
                Some(super::config_folder::writable(config))
            })
        },
    },
];

async fn wiring(config: &Config, asterisk: &AsteriskFacts) -> Finding {
    let folder = &config.asterisk.config_dir;
    if install::events::are_reduced(folder)
        && let Ok(others @ [_, ..]) = install::events::other_clients(folder).as_deref()
    {
        return warn(
            format!("events are switched off, also for {}", others.join(", ")),
            INSTALL,
        );
    }
    let files = asterisk.files.iter().flatten().flatten();
    let outdated = files.filter(|(file, outdated)| *outdated && SERVICE_FILES.contains(&file.as_str()));
    let outdated: Vec<&str> = outdated.map(|(file, _)| file.as_str()).collect();
    if !outdated.is_empty() {
        return warn(
            format!("stanzas are missing or outdated in {}", outdated.join(", ")),
            super::REWRITE,
        );
    }
    let (Some(Ok(running)), Ok(client)) = (&asterisk.modules, AriClient::new(config.asterisk.ari())) else {
        return skipped("ARI does not answer");
    };
    if let Err(why) = fed_ari::services::check(&client).await {
        // Writing stanzas that are there already would change nothing.
        let is_written = matches!(&asterisk.files, Some(Ok(files)) if files.iter().all(|(_, outdated)| !outdated));
        return warn(why, if is_written { NOT_LOADED } else { INSTALL });
    }
    let mut missing = SERVICE_MODULES.to_vec();
    missing.retain(|needed| !running.iter().any(|module| module == needed));
    // Certified Asterisk does not build it by default, and fed-node has a substitute.
    let lacks_frame_trace = missing.contains(&FRAME_TRACE);
    missing.retain(|module| *module != FRAME_TRACE);
    match missing.first() {
        None if lacks_frame_trace => ok(format!(
            "AMI accepts the login; without {FRAME_TRACE}, native RTP bridging and direct media are off"
        )),
        None => ok("AMI accepts the login, and the modules are running"),
        Some(first) => warn(
            format!("not running: {}", missing.join(", ")),
            format!("asterisk -rx 'module load {first}', and remove its noload line from modules.conf"),
        ),
    }
}

fn hints(config: &Config, facts: &Facts) -> Finding {
    let (Ok(node), Ok(file)) = (
        &facts.node,
        install::parsed(&config.asterisk.config_dir, "extensions.conf"),
    ) else {
        return skipped("the node or extensions.conf is not available");
    };
    let context = node
        .settings
        .iter()
        .find(|known| known.key == setting::DIALPLAN_CONTEXT && known.set);
    match context.map(|context| context.value.as_str()) {
        Some(context) if file.has_section(context) && !includes_hints(&file, context) => warn(
            format!("[{context}] does not include {HINTS}, so only your own hints light lamps"),
            format!("add include => {HINTS} as its last include, then: asterisk -rx 'dialplan reload'"),
        ),
        Some(context) if !file.has_section(context) => skipped(format!("[{context}] is not one of your contexts")),
        _ => ok(format!("phones reach [{HINTS}]")),
    }
}

fn includes_hints(file: &ConfigFile, context: &str) -> bool {
    let (mut seen, mut pending) = (std::collections::BTreeSet::new(), vec![context.to_owned()]);
    while let Some(context) = pending.pop() {
        if seen.insert(context.clone()) {
            pending.extend(file.options(&context, "include"));
        }
    }
    seen.contains(HINTS)
}
