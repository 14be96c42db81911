//! Which of the modules that fed-node needs `modules.conf` does not load.

use std::collections::BTreeSet;
use std::path::Path;

use fed_ari::classic::Drivers;
use fed_ari::client::{AsteriskVersion, MODULES_NEEDED};
use fed_ari::render::{Meaning, same_meaning};
use fed_ari::stanzas::{BEGIN, ConfigFile, DIALPLAN_MODULES, REALTIME_MODULES, SERVICE_MODULES, Stanza};

use super::files::{read, with_included};
use super::realtime::Provisioning;

pub const FILE: &str = "modules.conf";

/// The ARI resources, PJSIP parts and media support in use, and dependencies, which Asterisk does not load by itself.
const SUPPORTING: &str = "bridge_simple bridge_softmix res_ari_applications res_ari_asterisk res_ari_channels \
    res_ari_endpoints res_ari_events res_ari_model res_http_websocket res_pjproject res_pjsip_authenticator_digest \
    res_pjsip_caller_id res_pjsip_endpoint_identifier_ip res_pjsip_endpoint_identifier_user res_pjsip_nat \
    res_pjsip_outbound_publish res_pjsip_pubsub res_pjsip_rfc3326 res_pjsip_sdp_rtp res_pjsip_session res_rtp_asterisk \
    res_sorcery_astdb res_sorcery_config res_sorcery_memory res_speech res_stasis_answer res_stasis_playback \
    res_stasis_recording res_stasis_snoop app_stasis app_confbridge app_playback app_playtones app_queue app_senddtmf \
    codec_gsm format_gsm \
    res_curl res_musiconhold res_timing_timerfd";

fn file_name(module: &str) -> String {
    format!("{}.so", module.trim_end_matches(".so"))
}

/// By file name.
pub fn needed() -> BTreeSet<String> {
    let direct = MODULES_NEEDED
        .iter()
        .chain(DIALPLAN_MODULES)
        .chain(SERVICE_MODULES)
        .copied();
    direct.chain(SUPPORTING.split(' ')).map(file_name).collect()
}

fn listed(file: &ConfigFile, options: &[&str]) -> BTreeSet<String> {
    let modules = options.iter().flat_map(|option| file.options("modules", option));
    modules.map(|module| file_name(&module)).collect()
}

/// Those of `modules` that are neither loaded automatically nor mentioned.
fn unlisted(file: &ConfigFile, modules: &BTreeSet<String>) -> BTreeSet<String> {
    let autoload = file
        .option("modules", "autoload")
        .is_some_and(|value| same_meaning(Meaning::Flag, "yes", &value));
    if autoload || !file.is_read("modules") {
        return BTreeSet::new();
    }
    modules - &listed(file, &["load", "preload", "require", "preload-require", "noload"])
}

/// The `load` lines to add. A `noload` is the administrator's decision and stays.
pub fn stanza(file: &ConfigFile, version: Option<AsteriskVersion>, more: &[&str], drivers: Drivers) -> Stanza {
    let mut modules = needed();
    modules.extend(more.iter().copied().chain(drivers.modules()).map(file_name));
    modules.retain(|module| drivers.may_need(module));
    // Trunk encryption can be turned on later, at any node.
    modules.insert(file_name("res_srtp"));
    // Recent releases of these branches need it for ARI. Earlier ones log that it does not exist, and start.
    modules.extend(
        version
            .is_none_or(|version| version.major >= 20)
            .then(|| file_name("res_websocket_client")),
    );
    let lines: String = unlisted(file, &modules)
        .iter()
        .map(|module| format!("load = {module}\n"))
        .collect();
    Stanza {
        file: FILE,
        text: if lines.is_empty() {
            lines
        } else {
            format!("[modules](+)\n{lines}")
        },
        reload: None,
    }
}

/// The needed modules that the folder's `modules.conf`, with our block, does not load. Empty if it is unreadable.
pub fn not_loaded(folder: &Path) -> Vec<String> {
    let text = read(&folder.join(FILE)).ok().flatten().unwrap_or_default();
    // Without its marker, the parser reads the block too.
    let file = with_included(folder, FILE, &text.replace(BEGIN, "")).unwrap_or_default();
    let mut needed = needed();
    if Provisioning::installed(folder) == Provisioning::Realtime {
        needed.extend(REALTIME_MODULES.iter().copied().map(file_name));
    }
    let disabled = &needed & &listed(&file, &["noload"]);
    disabled.union(&unlisted(&file, &needed)).cloned().collect()
}

/// Whether `modules.conf` has a `noload` for a module.
pub fn is_disabled(folder: &Path, module: &str) -> bool {
    listed(&super::parsed(folder, FILE).unwrap_or_default(), &["noload"]).contains(module)
}

/// The modules without which no call works, and which are disabled or not installed.
pub fn unavailable(folder: &Path, module_dir: &Path) -> Vec<String> {
    let required = MODULES_NEEDED.iter().chain(DIALPLAN_MODULES).copied().map(file_name);
    required
        .filter(|module| !module_dir.join(module).exists() || is_disabled(folder, module))
        .collect()
}
