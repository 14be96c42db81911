//! Assembles the dialplan from the fragments of the call path and the features, for a set of channel drivers.
//!
//! A fragment writes `@MACRO@` or `@MACRO<first second>` for whatever depends on the drivers, and starts a line with
//! `@PJSIP@` or `@CLASSIC@` if only those need it. A context with a catch-all pattern also has `h,1,Hangup()`; otherwise
//! the pattern would run again after each call.

use super::{Asking, ConfigFile, StanzaError, StanzaOptions};
use crate::classic::{Drivers, ROUTES, VARIABLES};

/// Modules that the dialplan needs in addition to [`MODULES_NEEDED`](crate::client::MODULES_NEEDED).
pub const DIALPLAN_MODULES: &[&str] = &[
    "app_channelredirect.so",
    "app_exec.so",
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

/// Tells this release's stanzas from those of earlier ones. The first change of any stanza after a release raises it.
#[doc(hidden)]
pub const STAMP: &str = "; Stanzas, revision 5.";

/// Replaces `@NAME@`: the dialled extension, without the characters that no number or name contains.
pub(super) const NAME: &str = r"${FILTER(0-9A-Za-z+*#._\x2D,${EXTEN})}";

const ACTION: &str = r#"fed-${IF($["${FED_ACTION}${FED_DIAL_${FED_STAGE}:0:6}" = "dialPJSIP/"]?ring:${FED_ACTION})}"#;

/// Each macro with PJSIP, and with `chan_sip` in its place. `%1` and `%2` are the arguments.
const MACROS: &[(&str, &str, &str)] = &[
    ("@TECH@", "PJSIP", "SIP"),
    ("@PEER@", "${CHANNEL(endpoint)}", "${CHANNEL(peername)}"),
    ("@HEADER<", "${PJSIP_HEADER(read,%1)}", "${SIP_HEADER(%1)}"),
    ("@ADD_HEADER<", "Set(PJSIP_HEADER(add,%1)=%2)", "SIPAddHeader(%1: %2)"),
    (
        "@OPTION<",
        "${PJSIP_ENDPOINT(%1,%2)}",
        "${REALTIME_FIELD(sippeers,name,%1,%2)}",
    ),
    ("@CONTACTS<", "${PJSIP_DIAL_CONTACTS(%1,%1)}", ""),
    (
        "@IS_DEVICE<",
        "${AST_SORCERY(res_pjsip,aor,%1-fed,max_contacts)}",
        "${DB(@VARIABLES@/FED_DEVICE_%1)}",
    ),
    // A number's variable is in the realtime file, or global, or else in AstDB. An earlier release would leave a stale
    // entry there, so a global variable spoils its key.
    (
        "@OF_USER<",
        "${AST_SORCERY(res_pjsip,aor,~%1,mailboxes)}${GLOBAL(%1)}${DB(@VARIABLES@/${IF(${EXISTS(${GLOBAL(%1)})}?-)}%1)}",
        "${DB(@VARIABLES@/%1)}",
    ),
    // Not empty if it exists. For switches, which also run in the threads of AMI and ARI, where Asterisk refuses `DB`.
    (
        "@HAS<",
        "${AST_SORCERY(res_pjsip,aor,~%1,mailboxes)}${GLOBAL(%1)}${IF(${DB_EXISTS(@VARIABLES@/%1)}?1)}",
        "${DB(@VARIABLES@/%1)}",
    ),
    ("@VARIABLE<", "${GLOBAL(%1)}", "${DB(@VARIABLES@/%1)}"),
    // Without ARI there is no standby configuration, so the routes must survive a restart in AstDB.
    ("@ROUTE<", "${GLOBAL(%1)}", "${DB(@ROUTES@/%1)}"),
    // Whether Asterisk has started, and still lacks the trunks or the other servers that it gets over ARI.
    (
        "@IS_LOADING@",
        r#"$["${GLOBAL(FED_TRUNKS_LOADED)}${GLOBAL(FED_NUMBERS_LOADED)}" != "11" & !${DIALPLAN_EXISTS(fed-edge)}]"#,
        "0",
    ),
    ("@YIELD@", "${CHANNEL(pjsip,call-id):0:0}", ""),
    // The label at which a call follows fed-node's answer. A stage that begins with a phone or trunk is no service.
    ("@ACTION@", ACTION, "fed-${FED_ACTION}"),
    // Only ARI can fetch a recording.
    ("@STORES_AUDIO@", "$[!${DIALPLAN_EXISTS(fed-edge)}]", "0"),
];

fn fragments() -> impl Iterator<Item = &'static str> {
    let features = crate::features::ALL.iter().flat_map(|feature| feature.dialplan);
    crate::call::DIALPLAN.iter().chain(features).copied()
}

/// The names of all generated contexts.
pub fn context_names() -> impl Iterator<Item = &'static str> {
    fragments()
        .flat_map(str::lines)
        .filter_map(|line| line.strip_prefix('[')?.strip_suffix(']'))
}

/// The text of all contexts.
pub(super) fn contexts(options: &StanzaOptions, drivers: Drivers, file: &ConfigFile) -> Result<String, StanzaError> {
    if let Some(section) = context_names().find(|section| file.has_section(section)) {
        return Err(StanzaError::SectionTaken {
            file: "extensions.conf",
            section: section.to_owned(),
        });
    }
    let ask = match options.asking {
        Asking::FastAgi => "AGI(agi://@AGI@/".to_owned(),
        Asking::Stasis => format!("Stasis({},", options.app),
    };
    Ok(format!("{STAMP}\n") + &expand(drivers).replace("@ASK@(", &ask).replace("@AGI@", &options.agi))
}

fn expand(drivers: Drivers) -> String {
    let classic_legs: String = drivers.classic().map(|driver| driver.leg("${FED_DEVICE}")).collect();
    let conditions = [
        ("@PJSIP@", drivers.has_pjsip()),
        ("@CLASSIC@", !classic_legs.is_empty()),
    ];
    let mut text = String::new();
    for line in fragments().flat_map(|fragment| fragment.lines().chain([""])) {
        let condition = conditions
            .iter()
            .find_map(|(mark, holds)| Some((line.strip_prefix(mark)?, *holds)));
        if let (line, true) = condition.unwrap_or((line, true)) {
            text.extend([line, "\n"]);
        }
    }
    for (name, pjsip, sip) in MACROS {
        let (body, mut parts) = (if drivers.has_pjsip() { pjsip } else { sip }, text.split(name));
        let mut expanded = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            let (arguments, rest) = part
                .split_once('>')
                .filter(|_| name.ends_with('<'))
                .unwrap_or(("", part));
            let (first, second) = arguments.split_once(' ').unwrap_or((arguments, ""));
            expanded.extend([&body.replace("%1", first).replace("%2", second), rest]);
        }
        text = expanded;
    }
    let constants = [
        ("@NAME@", NAME),
        ("@CLASSIC_LEGS@", &classic_legs),
        ("@VARIABLES@", VARIABLES),
        ("@ROUTES@", ROUTES),
    ];
    constants
        .iter()
        .fold(text.trim_end().to_owned() + "\n", |text, (name, value)| {
            text.replace(name, value)
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Lower the bound when the dialplan shrinks. A new decision belongs in Rust, unless it must work without fed-node.
    #[test]
    fn the_dialplan_does_not_grow() {
        let is_step = |line: &&str| line.starts_with("exten =>") || line.starts_with(" same =>");
        assert_eq!(expand(Drivers::default()).lines().filter(is_step).count(), 615);
    }

    #[test]
    fn every_macro_is_used_and_expanded_and_chan_sip_gets_no_pjsip_function() {
        let original: String = fragments().collect();
        for drivers in ["pjsip", "sip", "pjsip,iax2"] {
            let text = expand(drivers.parse().expect("drivers"));
            for (name, ..) in MACROS {
                assert!(original.contains(name) && !text.contains(name), "{name}");
            }
            for line in text.lines().filter(|line| !line.starts_with(';')) {
                assert!(!line.starts_with('@'), "{line}");
                assert!(
                    drivers != "sip" || !["PJSIP_", "pjsip,"].iter().any(|of| line.contains(of)),
                    "{line}"
                );
            }
        }
    }
}
