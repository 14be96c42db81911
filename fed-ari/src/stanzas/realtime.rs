//! The stanzas that make Asterisk load devices from the [realtime database](crate::realtime).

use std::path::Path;

use super::{ConfigFile, Stanza, header};

pub(super) const FAMILIES_FILE: &str = "extconfig.conf";
const DATABASE_FILE: &str = "res_config_sqlite3.conf";

/// The files that [`add_realtime_stanzas`] extends in addition to [`FILES`](super::FILES).
pub const REALTIME_FILES: &[&str] = &[FAMILIES_FILE, DATABASE_FILE];

/// The modules that realtime provisioning needs.
pub const REALTIME_MODULES: &[&str] = &["res_config_sqlite3.so", "res_sorcery_realtime.so"];

/// A listing reads priority 1 only. A lookup by id falls through to priority 2.
const FAMILIES: &str = "\
fed_endpoint => sqlite3,fed,endpoint_listed
fed_endpoint => sqlite3,fed,endpoint,2
fed_aor => sqlite3,fed,aor_listed
fed_aor => sqlite3,fed,aor_any,2
fed_auth => sqlite3,fed,auth
";

/// Something in Asterisk's configuration that rules out realtime provisioning.
#[derive(Debug, thiserror::Error)]
#[error("{file} {why}")]
#[non_exhaustive]
pub struct RealtimeConflict {
    /// The file.
    pub file: &'static str,
    /// The problem and its remedy.
    pub why: String,
}

/// Extends the result of [`stanzas`](super::stanzas) for realtime provisioning from `database`.
///
/// # Errors
/// If a file cannot be extended without changing its meaning.
pub fn add_realtime_stanzas(
    stanzas: &mut Vec<Stanza>,
    database: &Path,
    read: impl Fn(&'static str) -> ConfigFile,
) -> Result<(), RealtimeConflict> {
    if let Some(file) = REALTIME_FILES.iter().copied().find(|file| read(file).ends_in_comment()) {
        return conflict(file, "ends inside a `;--` comment: close it with `--;`");
    }
    if read(DATABASE_FILE).has_section("fed") {
        return conflict(DATABASE_FILE, "already has a section [fed]; rename it");
    }
    let is_special = |c: char| c.is_control() || ";\\".contains(c);
    let Some(path) = database.to_str().filter(|path| !path.contains(is_special)) else {
        return conflict(
            DATABASE_FILE,
            &format!("cannot hold the path {database:?}; choose another data_dir"),
        );
    };
    for stanza in stanzas.iter_mut().filter(|stanza| stanza.file == "sorcery.conf") {
        add_mappings(&mut stanza.text, &read(stanza.file))?;
    }
    let added = [
        (FAMILIES_FILE, header(&read(FAMILIES_FILE), "settings") + FAMILIES),
        // In a batch, Asterisk would keep reading an old snapshot.
        (DATABASE_FILE, format!("[fed]\ndbfile={path}\nbatch=0\n")),
    ];
    stanzas.extend(added.map(|(file, text)| Stanza {
        file,
        text,
        reload: None,
    }));
    Ok(())
}

pub(super) fn conflict(file: &'static str, why: &str) -> Result<(), RealtimeConflict> {
    Err(RealtimeConflict {
        file,
        why: why.to_owned(),
    })
}

fn add_mappings(text: &mut String, file: &ConfigFile) -> Result<(), RealtimeConflict> {
    match text.contains("[res_pjsip]") {
        true => text.push_str("[res_pjsip](+)\n"),
        false => text.push_str(&header(file, "res_pjsip")),
    }
    for (object, options) in [("endpoint", ""), ("aor", ""), ("auth", ",allow_unqualified_fetch=no")] {
        let own = file.options("res_pjsip", object);
        // Asterisk ignores a second realtime wizard, and a cache would keep old passwords valid.
        let is_cached = !file.options("res_pjsip", &format!("{object}/cache")).is_empty();
        if is_cached || own.iter().any(|wizard| wizard.starts_with("realtime")) {
            let why =
                format!("already has a realtime or cache mapping for {object}; remove it, or use --provisioning push");
            return conflict("sorcery.conf", &why);
        }
        let default = format!("{object}=config,pjsip.conf,criteria=type={object}\n");
        if own.is_empty() && !text.contains(&default) {
            text.push_str(&default);
        }
        text.push_str(&format!("{object}=realtime,fed_{object}{options}\n"));
    }
    Ok(())
}
