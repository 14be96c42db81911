//! The host's keepalived: whether it can use our file, and its start.

use std::path::Path;
use std::process::Command;

use fed_node_base::Outcome;
use fed_node_base::install::floating::INCLUDE;

use super::super::setup::{host, steps};
use super::refused;

/// The first with `track_file` outside an instance.
const OLDEST: [u32; 2] = [2, 1];

/// What `keepalived.conf` has to hold, unless it does. Fails if the host cannot run our instances.
pub(super) fn check(main: &Path) -> Outcome<Option<String>> {
    let printed = Command::new("keepalived").arg("--version").output();
    let printed =
        printed.map_err(|_| refused("keepalived is missing: install your distribution's package".to_owned()))?;
    if version(&String::from_utf8_lossy(&printed.stderr)).is_some_and(|version| version < OLDEST) {
        return Err(refused("keepalived is older than 2.1".to_owned()));
    } else if host::run("nft", &["--version"]).is_err() {
        return Err(refused(
            "nft is missing: install your distribution's package nftables".to_owned(),
        ));
    }
    let before = match std::fs::read_to_string(main) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => String::new(),
        read => read?,
    };
    let has = |wanted| before.lines().any(|line| line.trim() == wanted);
    if has("vrrp_strict") {
        let why = "has vrrp_strict, which forbids unicast peers: remove that line, or the file if it is a sample";
        return Err(refused(format!("{} {why}", main.display())));
    }
    Ok((!has(INCLUDE)).then(|| format!("{before}\n{INCLUDE}\n")))
}

fn version(printed: &str) -> Option<[u32; 2]> {
    let mut parts = printed.split_once("Keepalived v")?.1.split(['.', ' ']);
    Some([parts.next()?.parse().ok()?, parts.next()?.parse().ok()?])
}

pub(super) fn write_main(main: &Path, text: &str) -> Outcome {
    // It may hold a password.
    steps::write(main, text.as_bytes(), 0o600, None)
}

pub(super) fn start() -> Outcome {
    host::run("systemctl", &["enable", "keepalived"])?;
    host::run("systemctl", &["reload-or-restart", "keepalived"]).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_compare_by_their_numbers() {
        assert!(version("Keepalived v2.0.19 (10/19,2019)").is_some_and(|version| version < OLDEST));
        assert!(version("Keepalived v2.10.1 (01/16,2030)") > Some(OLDEST));
    }
}
