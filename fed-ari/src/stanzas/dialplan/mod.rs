//! The generated dialplan, assembled from the fragments in this folder.

use super::{Asking, ConfigFile, StanzaError, StanzaOptions};

/// A context with a catch-all pattern also has `h,1,Hangup()`; otherwise the pattern would run again after each call.
pub(super) const FRAGMENTS: &[&str] = &[
    include_str!("numbers.conf"),
    include_str!("call.conf"),
    include_str!("fallback.conf"),
    include_str!("trunk.conf"),
    include_str!("leg.conf"),
    include_str!("forward.conf"),
    include_str!("ask.conf"),
    include_str!("hints.conf"),
    include_str!("messages.conf"),
    include_str!("pickup.conf"),
    include_str!("pull.conf"),
    include_str!("park.conf"),
    include_str!("service.conf"),
    include_str!("class.conf"),
    include_str!("feature.conf"),
    include_str!("hosted.conf"),
    include_str!("queue.conf"),
    include_str!("room.conf"),
    include_str!("outbound.conf"),
    include_str!("emergency.conf"),
    include_str!("inbound.conf"),
    include_str!("voicemail.conf"),
];

/// Modules that the dialplan needs in addition to [`MODULES_NEEDED`](crate::client::MODULES_NEEDED).
pub const DIALPLAN_MODULES: &[&str] = &[
    "app_channelredirect.so",
    "app_userevent.so",
    "func_callerid.so",
    "func_channel.so",
    "func_hangupcause.so",
    "func_md5.so",
    "func_pjsip_endpoint.so",
    "func_sorcery.so",
    "func_uri.so",
    "pbx_loopback.so",
    "res_pjsip_diversion.so",
    "res_pjsip_header_funcs.so",
];

/// Replaces `@NAME@`: the dialled extension, without the characters that no number or name contains.
pub(super) const NAME: &str = r"${FILTER(0-9A-Za-z+*#._\x2D,${EXTEN})}";

/// What `fed-ask` sends: the number, the stages that have rung, and where the call comes from.
const ARGUMENTS: &str = "${ARG1},${FED_RANG},${BLINDTRANSFER}|${FORWARDERNAME}|${TRANSFERERNAME}|${FED_ORIGIN}";

/// The names of all generated contexts.
pub fn context_names() -> impl Iterator<Item = &'static str> {
    let lines = FRAGMENTS.iter().copied().flat_map(str::lines);
    lines.filter_map(|line| line.strip_prefix('[')?.strip_suffix(']'))
}

/// The text of all contexts.
pub(super) fn contexts(options: &StanzaOptions, file: &ConfigFile) -> Result<String, StanzaError> {
    if let Some(section) = context_names().find(|section| file.has_section(section)) {
        return Err(StanzaError::SectionTaken {
            file: "extensions.conf",
            section: section.to_owned(),
        });
    }
    let ask = match options.asking {
        Asking::FastAgi => format!("AGI(agi://{}/${{EXTEN}},{ARGUMENTS})", options.agi),
        Asking::Stasis => format!("Stasis({},${{EXTEN}},{ARGUMENTS})", options.app),
    };
    Ok(FRAGMENTS
        .join("\n")
        .replace("@NAME@", NAME)
        .replace("@ASK@", &ask)
        .replace("@AGI@", &options.agi.to_string()))
}
