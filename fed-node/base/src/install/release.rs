//! Which release has written the installed stanzas. Those of every earlier one keep working.

use fed_ari::stanzas::{Asking, ConfigFile, FILES, STAMP, StanzaOptions, installed};

use super::files::{Plan, read, read_checked};
use super::freepbx;
use crate::config::Config;
use crate::{Exit, Failure, Outcome};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Release {
    /// 8f4c0ed or 8137379, whose stanzas serve the features up to this level.
    UpToLevel(u32),
    /// A later one, whose stanzas differ only in `extensions.conf`, `manager.conf` and the order of PJSIP's identifiers.
    /// Those of 3f22859 serve no homes.
    Earlier,
    /// This one, or there are none.
    This,
}

/// The block in a file, or in the file that FreePBX leaves to the administrator.
fn block(config: &Config, file: &str) -> Option<String> {
    let text = |name: &str| read(&config.asterisk.config_dir.join(name)).ok()?;
    let block = |text: &str| Some(installed(text).ok()??.to_owned());
    let main = text(file)?;
    block(&main).or_else(|| block(&text(&freepbx::custom_file(file, &main)?)?))
}

/// Whether Asterisk's files have the stanzas of any release.
///
/// # Errors
/// If the dialplan is unreadable, or has broken markers.
pub fn is_installed(config: &Config) -> Outcome<bool> {
    let dialplan = read_checked(&config.asterisk.config_dir.join("extensions.conf"));
    dialplan.map_err(|error| Failure::of(Exit::Usage, &error))?;
    Ok(block(config, "extensions.conf").is_some())
}

/// How the installed dialplan queries fed-node.
pub(super) fn asking(config: &Config) -> Option<Asking> {
    let block = block(config, "extensions.conf")?;
    let is_stasis = block.contains(&format!("Stasis({},", config.asterisk.app));
    Some(if is_stasis { Asking::Stasis } else { Asking::FastAgi })
}

fn agi_address(dialplan: &str) -> Option<&str> {
    Some(dialplan.split_once("agi://")?.1.split_once('/')?.0)
}

/// The setting that the installed stanzas were written with, and that `options` would change.
pub fn other_setting(config: &Config, options: &StanzaOptions) -> Option<&'static str> {
    let dialplan = block(config, "extensions.conf")?;
    let ari = block(config, "ari.conf").unwrap_or_default();
    let ari = ConfigFile::parse(&ari, |_| Vec::new());
    let http = block(config, "http.conf").unwrap_or_default();
    let port = http.lines().find_map(|line| line.strip_prefix("bindport="));
    if port.is_some_and(|port| port.trim() != options.http.port().to_string()) {
        Some("asterisk.url")
    } else if ari.option(&options.ari_user, "password").as_ref() != Some(&options.ari_password) {
        Some("asterisk.username or its password")
    } else if agi_address(&dialplan).is_some_and(|address| address != options.agi) {
        Some("agi.listen")
    } else if dialplan.contains("Stasis(") && !dialplan.contains(&format!("Stasis({},", options.app)) {
        Some("asterisk.app")
    } else {
        None
    }
}

pub fn of(config: &Config) -> Release {
    match block(config, "extensions.conf") {
        Some(block) if !block.contains("[fed-session]") => Release::UpToLevel(4),
        Some(block) if !block.contains("[fed-site]") => Release::UpToLevel(7),
        Some(block) if !block.contains(STAMP) => Release::Earlier,
        _ => Release::This,
    }
}

/// Whether a file differs from the plan only because an earlier release wrote it.
pub(super) fn explains_difference(config: &Config, plan: &Plan, file: &str) -> bool {
    let release = of(config);
    let orders_identifiers = |text: &String| text.contains("endpoint_identifier_order");
    match (release, block(config, file)) {
        (Release::This, _) => false,
        (_, Some(block)) if file == "extensions.conf" => {
            agi_address(&block) == plan.shown().get(file).and_then(|text| agi_address(text))
        }
        _ if file == "pjsip.conf" && plan.shown().get(file).is_some_and(orders_identifiers) => true,
        (Release::UpToLevel(_), block) => block.is_some() || !FILES.contains(&file),
        (Release::Earlier, block) => block.is_some() && file == "manager.conf",
    }
}
