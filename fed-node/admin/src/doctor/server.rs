//! Checks of an Asterisk that apply only to some installations.

use fed_ari::client::AsteriskVersion;
use fed_core::kinds::{Kind, Queue, Room};
use fed_core::services::inability;
use fed_node_base::install;
use fed_proto::client as pb;

use super::{Finding, Known, Probe, fail, ok, skipped, warn};

pub(super) const PROBES: &[Probe] = &[
    Probe {
        name: "chan_sip",
        why: "it cannot serve the federation's devices or take calls from other servers",
        run: |known| Box::pin(async { chan_sip(known) }),
    },
    Probe {
        name: "read-only ARI users",
        why: "some releases of Asterisk let them write",
        run: |known| Box::pin(async { read_only_users(known) }),
    },
    Probe {
        name: "hosted services",
        why: "a server that cannot run queues or rooms leaves them to the others, if there are any",
        run: |known| Box::pin(hosted(known)),
    },
    Probe {
        name: "Asterisk's open files",
        why: "each call takes about ten, and without them Asterisk refuses calls",
        run: |known| Box::pin(async { Some(open_files(&super::readable::process(known.asterisk()?.0)?.0)) }),
    },
];

/// The oldest release of each branch without the hole: before it, users of ARI with `read_only` could write.
const READ_ONLY_HOLDS: [AsteriskVersion; 4] = [
    AsteriskVersion::new(20, 20, 1),
    AsteriskVersion::new(21, 12, 3),
    AsteriskVersion::new(22, 10, 1),
    AsteriskVersion::new(23, 4, 1),
];

/// `None` unless it runs on the port that the other servers call.
fn chan_sip(known: &Known) -> Option<Finding> {
    let (config, asterisk) = known.asterisk()?;
    let runs = asterisk
        .modules
        .iter()
        .flatten()
        .flatten()
        .any(|module| module == "chan_sip.so");
    let (port, _) = install::chan_sip(&config.asterisk.config_dir);
    (runs && port == config.sip_advertised().port()).then(|| {
        warn(
            format!("chan_sip is loaded and may be answering on port {port}"),
            "give it a port of its own, or if no phone or trunk uses it, noload => chan_sip.so in modules.conf; restart Asterisk",
        )
    })
}

fn open_files(process: &std::path::Path) -> Finding {
    let limits = std::fs::read_to_string(process.join("limits")).unwrap_or_default();
    let limit = limits.lines().find_map(|line| line.strip_prefix("Max open files"));
    let limit = limit.and_then(|rest| rest.split_whitespace().next()?.parse::<usize>().ok());
    let Some((limit, files)) = limit.zip(std::fs::read_dir(process.join("fd")).ok()) else {
        return skipped("only root can count them");
    };
    let used = files.count();
    let seen = format!("{used} of {limit} in use");
    let remedy = "raise LimitNOFILE in Asterisk's unit or maxfiles in asterisk.conf, and restart it";
    match limit.saturating_sub(used) {
        ..25 => fail(seen, remedy),
        left if left < limit / 10 => warn(seen, remedy),
        _ => ok(seen),
    }
}

fn read_only_users(known: &Known) -> Option<Finding> {
    let (config, asterisk) = known.asterisk()?;
    let version = *asterisk.version.as_ref()?.as_ref().ok()?;
    let fixed = READ_ONLY_HOLDS
        .iter()
        .find(|fixed| fixed.major == version.major && version < **fixed)?;
    let file = install::parsed(&config.asterisk.config_dir, "ari.conf").ok()?;
    let user = file.objects().find(|user| {
        user.option("read_only")
            .is_some_and(|value| ["yes", "true", "on", "1"].contains(&value))
    })?;
    Some(warn(
        format!("{} has read_only=yes, but can write in Asterisk {version}", user.name()),
        format!("upgrade to {fixed} or later; until then, treat every ARI user as having write access"),
    ))
}

/// Each node finds this out when it defines the queues and rooms in its Asterisk.
async fn hosted(known: &Known) -> Option<Finding> {
    let request = pb::ListRequest {
        consistency: pb::Consistency::Local as i32,
        ..pb::ListRequest::default()
    };
    let nodes = known
        .client
        .as_ref()?
        .api
        .clone()
        .list_nodes(request)
        .await
        .ok()?
        .into_inner()
        .nodes;
    let mut unable = Vec::new();
    for node in nodes.into_iter().filter_map(|record| record.node) {
        let kinds = [Queue::NAME, Room::NAME]
            .into_iter()
            .filter(|kind| node.capabilities.contains(&inability(kind)));
        unable.extend(kinds.map(|kind| format!("{} cannot run {kind}s", node.name)));
    }
    (!unable.is_empty()).then(|| {
        fail(
            unable.join("; "),
            "`fed-node check calls` names the cause for queues; rooms need app_confbridge.so",
        )
    })
}
