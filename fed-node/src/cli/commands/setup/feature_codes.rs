//! Decides whether a new federation gets the standard feature codes.

use std::path::PathBuf;

use fed_node_admin::features::feature_codes::standard;
use fed_node_base::Outcome;
use fed_node_base::config::Config;

use super::asterisk::Asterisk;

/// Exists from the creation of the federation until it has its codes, so that a second run completes the first.
pub(super) fn pending(config: &Config) -> PathBuf {
    config.data_dir.join("feature-codes-pending")
}

/// The keys to which this Asterisk already gives a meaning, and which a standard code would share.
pub(super) fn clashes(asterisk: &Asterisk) -> Outcome<Vec<String>> {
    let (dialplan, features) = (asterisk.cli("dialplan show")?, asterisk.cli("features show")?);
    Ok(find(&dialplan, &features))
}

fn find(dialplan: &str, features: &str) -> Vec<String> {
    let codes = Vec::from_iter(standard(u32::MAX).into_values());
    // A number may follow a code or a pattern, so a common beginning is enough.
    let overlaps = |extension: &&str| {
        let is_pattern = extension.starts_with('_');
        let keys = extension.trim_start_matches('_').replace('-', "");
        let class = keys.strip_prefix('[').and_then(|keys| keys.split_once(']'));
        let starred = class.filter(|(class, _)| is_pattern && class.contains('*'));
        let keys = starred.map(|(_, rest)| format!("*{rest}")).unwrap_or(keys);
        let keys = keys.split(|key: char| !key.is_ascii_digit() && key != '*').next();
        let keys = keys.unwrap_or_default();
        let is_shared = |code: &String| keys.starts_with(code) || is_pattern && code.starts_with(keys);
        keys.starts_with('*') && codes.iter().any(is_shared)
    };
    let mut is_own = false;
    let extensions = dialplan.lines().filter_map(|line| {
        if let Some(context) = line.strip_prefix("[ Context '") {
            is_own = !context.starts_with("fed-");
        }
        is_own.then_some(line.strip_prefix("  '")?.split_once('\'')?.0)
    });
    // Asterisk intercepts `pickupexten` before the dialplan.
    let pickup = features.lines().filter_map(|line| line.strip_prefix("Pickup "));
    let pickup = pickup.filter_map(|keys| keys.split_whitespace().last());
    let pickup = pickup.filter(|keys| codes.iter().any(|code| code == keys));
    let mut found = Vec::from_iter(extensions.filter(overlaps).chain(pickup).map(str::to_owned));
    found.sort();
    found.dedup();
    found
}

#[cfg(test)]
mod tests {
    use super::find;

    fn context(name: &str, extensions: &str) -> String {
        let line = |extension| format!("  '{extension}' =>          1. NoOp('*97')    [extensions.conf:2]\n");
        let lines = String::from_iter(extensions.split(' ').map(line));
        format!("[ Context '{name}' created by 'pbx_config' ]\n{lines}  Include =>        '*78'    [pbx_config]\n\n")
    }

    #[test]
    fn only_keys_that_a_standard_code_shares_are_a_clash() {
        let features = |keys| {
            format!(
                "Builtin Feature    Default Current\nPickup             *8      {keys}\nDisconnect Call    *       **\n"
            )
        };
        let harmless = context("own", "100 _X. _. _X*X! _[*]65 _[#1]97 *8 *65 *9 s") + &context("fed-users", "*97 _*.");
        assert_eq!(find(&harmless, &features("*8")), [""; 0]);
        assert_eq!(find(&context("own", "*8 *65 _*60."), &features("*40")), ["*40"]);
        for extension in ["*97", "*9-7", "_*72.", "*98100", "_**XXX", "_*XX", "_[*#]97"] {
            assert_eq!(find(&context("own", extension), ""), [extension]);
        }
    }
}
