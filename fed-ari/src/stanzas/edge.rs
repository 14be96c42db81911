//! The stanzas by which the Asterisk of an edge node asks fed-node about names that it does not know.
//!
//! Asterisk looks for the endpoint `user@domain` before `user`. The first lookup reaches fed-node through a realtime
//! wizard and never returns an object: fed-node delays its reply until it has pushed the device for the second.

use super::{ConfigFile, Stanza, StanzaError, dialplan, header};
use crate::render::{Meaning, same_meaning};

/// The files that [`add_stanzas`] extends in addition to [`FILES`](super::FILES).
pub const FILES: &[&str] = &["extconfig.conf", "res_curl.conf"];

/// The modules that the lookups need.
pub const MODULES: &[&str] = &["func_curl.so", "res_config_curl.so", "res_sorcery_realtime.so"];

/// The global variable with fed-node's URL, which must end in a slash.
pub const URL_VARIABLE: &str = "FED_EDGE_1";
/// The global variable with the Unix time until which Asterisk uses that URL.
pub const LEASE_VARIABLE: &str = "FED_EDGE_UNTIL";

/// Without a lease this reads an empty file, so a stopped or frozen fed-node delays nothing.
const URL: &str = "${FED_EDGE_$[${EPOCH}<0${FED_EDGE_UNTIL}]}file:///dev/null?";

/// The file and the setting in it that keeps the lookups from working, if any.
pub fn conflict(read: impl Fn(&'static str) -> ConfigFile) -> Option<(&'static str, &'static str)> {
    let is_on = |value: &str| same_meaning(Meaning::Flag, "yes", value);
    if read("pjsip.conf")
        .objects()
        .any(|object| object.option("disable_multi_domain").is_some_and(is_on))
    {
        return Some(("pjsip.conf", "disable_multi_domain"));
    }
    let wizards = read("sorcery.conf").options("res_pjsip", "endpoint");
    let is_taken = wizards.iter().any(|wizard| wizard.starts_with("realtime"));
    is_taken.then_some(("sorcery.conf", "endpoint=realtime"))
}

/// Extends the result of [`stanzas`](super::stanzas) for an edge node.
///
/// # Errors
/// [`StanzaError`] if a file cannot be extended.
pub fn add_stanzas(stanzas: &mut Vec<Stanza>, read: impl Fn(&'static str) -> ConfigFile) -> Result<(), StanzaError> {
    if let Some(file) = FILES.iter().copied().find(|file| read(file).ends_in_comment()) {
        return Err(StanzaError::OpenComment { file });
    }
    let mut append = |file: &'static str, text: String| match stanzas.iter_mut().find(|stanza| stanza.file == file) {
        Some(stanza) => stanza.text.push_str(&text),
        None => stanzas.push(Stanza {
            file,
            text,
            reload: None,
        }),
    };
    let contexts = include_str!("edge.conf").replace("@NAME@", dialplan::NAME);
    append("extensions.conf", format!("\n{}", contexts.replace("@URL@", URL)));
    // This section is applied last, so the wizard sees only lookups that the others have missed.
    let wizard = "[res_pjsip_endpoint_identifier_ip](+)\nendpoint=realtime,fed_edge,allow_unqualified_fetch=no\n";
    append("sorcery.conf", wizard.to_owned());
    let settings = header(&read("extconfig.conf"), "settings");
    append("extconfig.conf", format!("{settings}fed_edge => curl,{URL}\n"));
    let curl = read("res_curl.conf");
    let timeout = match curl.option("globals", "httptimeout") {
        Some(_) => String::new(),
        None => format!("{}httptimeout=5\n", header(&curl, "globals")),
    };
    append("res_curl.conf", timeout);
    Ok(())
}
