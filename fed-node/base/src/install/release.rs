//! Which release has written the installed stanzas. Those of every earlier one keep working.

use fed_ari::stanzas::{FILES, STAMP, installed};

use super::files::{Plan, read};
use super::freepbx;
use crate::config::Config;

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
    let agi = |text: &str| Some(text.split_once("agi://")?.1.split_once('/')?.0.to_owned());
    let orders_identifiers = |text: &String| text.contains("endpoint_identifier_order");
    match (release, block(config, file)) {
        (Release::This, _) => false,
        (_, Some(block)) if file == "extensions.conf" => {
            agi(&block) == plan.shown().get(file).and_then(|text| agi(text))
        }
        _ if file == "pjsip.conf" && plan.shown().get(file).is_some_and(orders_identifiers) => true,
        (Release::UpToLevel(_), block) => block.is_some() || !FILES.contains(&file),
        (Release::Earlier, block) => block.is_some() && file == "manager.conf",
    }
}
