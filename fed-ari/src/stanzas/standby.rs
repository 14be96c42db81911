//! The stanzas that load the [standby configuration](crate::standby) when Asterisk starts without its fed-node.

use std::path::Path;

use super::{ConfigFile, Stanza, StanzaError, StanzaOptions, header};
#[doc(hidden)]
pub use crate::standby::try_loader;

/// The file that [`add_stanzas`] extends in addition to [`FILES`](super::FILES).
pub const FILE: &str = "cli.conf";

/// The modules that loading needs.
pub const MODULES: &[&str] = &[
    "app_originate.so",
    "app_system.so",
    "app_verbose.so",
    "res_clioriginate.so",
];

/// The line in [`FILE`] that starts it.
pub const COMMAND: &str = "channel originate Local/s@fed-standby/n application Wait 1 = yes";

/// Whether the path means the same in the dialplan and in a shell command.
pub fn is_usable(folder: &Path) -> bool {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "/._-".contains(c);
    folder.to_str().is_some_and(|path| path.chars().all(is_plain))
}

/// Extends the result of [`stanzas`](super::stanzas), for a configuration that is saved in `folder`.
///
/// # Errors
/// [`StanzaError`] if a file cannot be extended, or the folder is not [usable](is_usable).
pub fn add_stanzas(
    stanzas: &mut Vec<Stanza>,
    options: &StanzaOptions,
    folder: &Path,
    read: impl Fn(&'static str) -> ConfigFile,
) -> Result<(), StanzaError> {
    let path = folder.display().to_string();
    if !is_usable(folder) {
        let what = "the standby folder";
        return Err(StanzaError::Unsafe { what, value: path });
    }
    if read(FILE).ends_in_comment() {
        return Err(StanzaError::OpenComment { file: FILE });
    }
    let (host, port) = (options.http.ip(), options.http.port());
    let loader = format!(
        "bash -c '{}' fed-standby {path} {host} {port}",
        one_line(include_str!("standby.sh"))
    );
    let context = include_str!("standby.conf").replace("@LOADER@", &loader);
    let context = format!("#tryinclude \"{path}/{}\"\n\n{context}", crate::standby::GLOBALS);
    for stanza in stanzas.iter_mut().filter(|stanza| stanza.file == "extensions.conf") {
        stanza.text.push_str(&format!("\n{context}"));
    }
    stanzas.push(Stanza {
        file: FILE,
        text: format!("{}{COMMAND}\n", header(&read(FILE), "startup_commands")),
        // Asterisk reads the file only at its start, which is also when the command is needed.
        reload: Some("pbx_config.so"),
    });
    Ok(())
}

/// A shell script as it stands in a dialplan.
fn one_line(script: &str) -> String {
    let commands = script.lines().map(str::trim).filter(|line| !line.starts_with('#'));
    let ended = commands.map(|line| match line.ends_with('{') || line.ends_with(" do") {
        true => format!("{line} "),
        false => format!("{line}; "),
    });
    String::from_iter(ended).trim_end_matches("; ").replace(';', "\\;")
}
