//! Puts the sources together and checks the whole.

use std::path::{Path, PathBuf};

use super::file::{self, Found};
use super::types::{
    AgiConfig, AsteriskConfig, BackupConfig, ClientConfig, DiskConfig, LogConfig, LogFormat, MetricsConfig, NodeConfig,
    PeerConfig, RaftConfig, RedirectConfig, RedirectTransport, SecurityConfig, SipConfig, TlsConfig,
};
use super::{AsteriskUser, Config, ConfigError, ConfigErrors, ConfigFlags, KEYS, Origin, Secret, whole};
use crate::address::Address;

/// Read when it exists and no other file is named.
pub const DEFAULT_FILE: &str = "/etc/fed-node/fed-node.toml";

/// Name of the file in the data folder into which `asterisk-config --write` puts an ARI password that it made.
pub const GENERATED_PASSWORD: &str = "ari-password";

/// Holds the session's token in a command that the console runs. Such a command acts with no other token, and its
/// input is an upload, which may name no file or variable of the server.
pub const CONSOLE_SESSION: &str = "FED_CONSOLE_SESSION";

/// Set by `fed-node dev` for its nodes. What needs a real Asterisk is then reported as simulated, not as broken.
pub const SIMULATED: &str = "FED_SIMULATED";

/// Whether this process is a node of `fed-node dev`, or was started by one.
#[must_use]
pub fn is_simulated() -> bool {
    std::env::var_os(SIMULATED).is_some_and(|value| value == "1")
}

/// Variables of the command line that are no keys.
const OTHER_VARIABLES: [&str; 7] = [
    CONSOLE_SESSION,
    SIMULATED,
    "FED_CA",
    "FED_CONFIG",
    "FED_SERVER",
    "FED_SERVER_NAME",
    "FED_TOKEN_FILE",
];

/// The configuration from file, environment and flags.
///
/// `file` must exist when given; without it [`DEFAULT_FILE`] is read if there is one.
///
/// # Errors
/// Everything that is wrong, at once, each with its place.
pub fn load(file: Option<&Path>, flags: &ConfigFlags) -> Result<Config, ConfigErrors> {
    let path = match file {
        Some(path) => Some(path.to_owned()),
        None => Some(PathBuf::from(DEFAULT_FILE)).filter(|path| path.exists()),
    };
    load_with(
        path.as_deref(),
        std::env::vars_os().filter_map(|(k, v)| Some((k.into_string().ok()?, v.into_string().ok()?))),
        flags,
    )
}

/// It says whom this node trusts. A device such as /dev/null is nobody's to change.
fn anybody_may_change(path: &Path) -> bool {
    use std::os::unix::fs::PermissionsExt as _;
    std::fs::metadata(path).is_ok_and(|file| file.is_file() && file.permissions().mode() & 0o002 != 0)
}

/// The same from given sources, so that it can be tested without touching this process's environment.
///
/// # Errors
/// As [`load`].
pub fn load_with(
    path: Option<&Path>,
    environment: impl IntoIterator<Item = (String, String)>,
    flags: &ConfigFlags,
) -> Result<Config, ConfigErrors> {
    let mut errors = Vec::new();
    let mut found = Vec::new();
    if let Some(path) = path {
        match std::fs::read_to_string(path) {
            Ok(_) if anybody_may_change(path) => errors.push(ConfigError::Unreadable {
                path: path.to_owned(),
                why: "the file is world-writable: chmod o-w it, and review its contents".to_owned(),
            }),
            Ok(text) => {
                let (values, wrong) = file::read(path, &text);
                found.extend(values);
                errors.extend(wrong);
            }
            Err(why) => errors.push(ConfigError::Unreadable {
                path: path.to_owned(),
                why: why.to_string(),
            }),
        }
    }
    read_environment(environment, &mut found, &mut errors);
    for (key, value) in flags.values() {
        found.push(Found {
            key,
            value: value.to_owned(),
            origin: Origin::Flag(format!("--{}", key.flag())),
        });
    }
    let mut config = blank();
    for key in KEYS {
        // The last one wins: file, environment, flag.
        let last = found.iter().rfind(|found| found.key.name == key.name);
        let (value, origin) = last.map_or((key.default, &Origin::Default), |found| (&found.value, &found.origin));
        if let Err(why) = (key.set)(&mut config, value) {
            errors.push(ConfigError::BadValue {
                origin: origin.clone(),
                key: key.name.to_owned(),
                why,
            });
        }
    }
    if errors.is_empty() {
        errors = whole::check(&mut config, &found);
    }
    if errors.is_empty() {
        Ok(config)
    } else {
        Err(ConfigErrors(errors))
    }
}

/// A variable that is nearly a key is an error; other `FED_` variables are left alone, since the environment is shared.
pub(super) fn read_environment(
    environment: impl IntoIterator<Item = (String, String)>,
    found: &mut Vec<Found>,
    errors: &mut Vec<ConfigError>,
) {
    for (name, value) in environment {
        if !name.starts_with("FED_") || OTHER_VARIABLES.contains(&name.as_str()) {
            continue;
        }
        if let Some(key) = KEYS.iter().find(|key| key.env() == name) {
            found.push(Found {
                key,
                value,
                origin: Origin::Environment(name),
            });
            continue;
        }
        let known = KEYS.iter().map(|key| key.env());
        let near = known
            .chain(OTHER_VARIABLES.map(str::to_owned))
            .map(|known| (strsim::damerau_levenshtein(&known, &name), known))
            .min();
        if let Some((1..=2, nearest)) = near {
            let origin = Origin::Environment(name.clone());
            errors.push(ConfigError::UnknownKey {
                origin,
                key: name,
                nearest: Some(nearest),
            });
        }
    }
}

/// Every field is overwritten by its key's default before anybody sees it.
fn blank() -> Config {
    let nowhere = Address::from(std::net::SocketAddr::from(([127, 0, 0, 1], 0)));
    Config {
        data_dir: PathBuf::new(),
        node: NodeConfig {
            name: String::new(),
            weight: 0,
            zone: None,
            id: None,
        },
        peer: PeerConfig {
            listen: nowhere.clone(),
            advertise: None,
        },
        client: ClientConfig {
            listen: nowhere.clone(),
            advertise: None,
            calls_per_s: 0,
            calls_at_once: 0,
        },
        sip: SipConfig { advertise: None },
        redirect: RedirectConfig {
            listen: nowhere.clone(),
            transport: RedirectTransport::Auto,
            allow: Vec::new(),
            budget_ms: 0,
        },
        agi: AgiConfig { listen: nowhere },
        metrics: MetricsConfig {
            listen: None,
            open: false,
        },
        security: SecurityConfig {
            plaintext: false,
            http_listen: None,
        },
        tls: TlsConfig {
            ca: None,
            cert: None,
            key: None,
        },
        asterisk: AsteriskConfig {
            enabled: true,
            url: String::new(),
            username: String::new(),
            password: Secret::default(),
            password_file: None,
            user: AsteriskUser::Usual,
            app: String::new(),
            timeout_ms: 0,
            config_dir: PathBuf::new(),
        },
        backup: BackupConfig {
            every: std::time::Duration::ZERO,
            keep: 0,
            dir: PathBuf::new(),
            key_file: None,
        },
        disk: DiskConfig { min_free_mb: 0 },
        raft: RaftConfig {
            voters: 0,
            replace_dead_after_s: 0,
            heartbeat_ms: 0,
            election_min_ms: 0,
            election_max_ms: 0,
            session_ttl_ms: 0,
            write_timeout_ms: 0,
            snapshot_entries: 0,
            keep_entries: 0,
        },
        log: LogConfig {
            level: String::new(),
            format: LogFormat::Text,
        },
    }
}

#[cfg(test)]
#[path = "load_tests.rs"]
mod tests;
