//! What no single key can tell: keys that contradict each other, each named with the place its value came from.

use super::file::Found;
use super::load::GENERATED_PASSWORD;
use super::paths::has_older_ports;
use super::secret::refuse_open_file;
use super::{Config, ConfigError, Origin, read_secret_file};
use crate::address::Address;

/// Everything that does not fit together; reads the files of secrets on the way.
pub(super) fn check(config: &mut Config, found: &[Found]) -> Vec<ConfigError> {
    let mut whole = Whole {
        found,
        errors: Vec::new(),
    };
    whole.ports(config);
    whole.raft(config);
    whole.listeners(config);
    whole.plaintext(config);
    whole.asterisk(config);
    whole.backup(config);
    whole.tls(config);
    whole.password(config);
    whole.own_file();
    whole.errors
}

struct Whole<'a> {
    found: &'a [Found],
    errors: Vec<ConfigError>,
}

impl Whole<'_> {
    /// These keys do not fit together.
    fn contradict(&mut self, keys: &[&'static str], why: String) {
        let places = keys.iter().map(|key| {
            let last = self.found.iter().rfind(|found| found.key.name == *key);
            (*key, last.map_or(Origin::Default, |found| found.origin.clone()))
        });
        self.errors.push(ConfigError::Contradiction {
            places: places.collect(),
            why,
        });
    }

    /// A node from before the defaults were below 1024 keeps its ports: thousands of Asterisk's objects, and its dialplan, name them.
    fn ports(&self, config: &mut Config) {
        if !has_older_ports(&config.data_dir) {
            return;
        }
        let here = |port| Address::from(std::net::SocketAddr::from(([127, 0, 0, 1], port)));
        for (key, listen, before) in [
            ("redirect.listen", &mut config.redirect.listen, 5070),
            ("agi.listen", &mut config.agi.listen, 4573),
        ] {
            if !self.found.iter().any(|found| found.key.name == key) {
                *listen = here(before);
            }
        }
    }

    fn raft(&mut self, config: &Config) {
        let raft = &config.raft;
        if raft.election_min_ms >= raft.election_max_ms {
            self.contradict(
                &["raft.election_min_ms", "raft.election_max_ms"],
                format!(
                    "raft.election_min_ms ({}) must be less than raft.election_max_ms ({})",
                    raft.election_min_ms, raft.election_max_ms
                ),
            );
        }
        if raft.heartbeat_ms * 3 > raft.election_min_ms {
            self.contradict(
                &["raft.heartbeat_ms", "raft.election_min_ms"],
                format!(
                    "raft.heartbeat_ms ({}) must be at most a third of raft.election_min_ms ({})",
                    raft.heartbeat_ms, raft.election_min_ms
                ),
            );
        }
    }

    fn listeners(&mut self, config: &Config) {
        let listeners = listeners(config);
        for (index, (name, address)) in listeners.iter().enumerate() {
            for (other_name, other) in &listeners[index + 1..] {
                let same_host = address.host() == other.host() || address.is_wildcard() || other.is_wildcard();
                if address.port() != 0 && address.port() == other.port() && same_host {
                    self.contradict(
                        &[name, other_name],
                        format!("{name} ({address}) and {other_name} ({other}) are the same port: change one"),
                    );
                }
            }
        }
        let named = [
            ("peer.listen", &config.peer.listen, "the other nodes"),
            ("redirect.listen", &config.redirect.listen, "Asterisk's endpoints"),
            ("agi.listen", &config.agi.listen, "Asterisk's dialplan"),
        ];
        for (name, address, by) in named {
            if address.port() == 0 {
                self.contradict(
                    &[name],
                    format!(
                        "{name} ({address}) would get a different port at each start, but {by} must know it: \
                        set a fixed port"
                    ),
                );
            }
        }
        if !config.agi.listen.is_loopback() {
            self.contradict(
                &["agi.listen"],
                format!(
                    "agi.listen ({}) is reachable from other hosts, but FastAGI is unencrypted and unauthenticated \
                     and its replies authorize calls: listen on 127.0.0.1 or ::1",
                    config.agi.listen
                ),
            );
        }
    }

    fn plaintext(&mut self, config: &Config) {
        if !config.security.plaintext {
            return;
        }
        let set = self.found.iter().rfind(|found| found.key.name == "security.plaintext");
        if set.is_some_and(|found| !matches!(found.origin, Origin::Flag(_))) {
            self.contradict(
                &["security.plaintext"],
                "this disables authentication; it is meant for `fed-node dev` and benchmarks, and is accepted only \
                 on the command line: remove security.plaintext"
                    .to_owned(),
            );
        }
        if config.data_dir.join("security/node.key").exists() {
            self.contradict(
                &["security.plaintext", "data_dir"],
                format!(
                    "{} belongs to a federation with authentication, and security.plaintext would expose its \
                     digests to every local user: remove security.plaintext, or use another data_dir",
                    config.data_dir.display()
                ),
            );
        }
        let open = listeners(config)
            .into_iter()
            .chain(config.http_listen().map(|address| ("http.listen", address)))
            .filter(|(_, address)| !address.is_loopback());
        for (name, address) in open {
            self.contradict(
                &["security.plaintext", name],
                format!(
                    "security.plaintext disables authentication, but {name} ({address}) is reachable from other \
                     hosts: listen on 127.0.0.1 or ::1, or remove security.plaintext"
                ),
            );
        }
    }

    fn asterisk(&mut self, config: &Config) {
        let host = config.asterisk.host();
        let here = Address::new(&host, 0).is_ok_and(|address| address.is_loopback());
        if !here {
            self.contradict(
                &["asterisk.url"],
                format!(
                    "asterisk.url ({}) is not on loopback, but ARI carries its password and all digests \
                     unencrypted: run fed-node on Asterisk's host and use http://127.0.0.1:8088 or http://[::1]:8088",
                    config.asterisk.url
                ),
            );
        }
    }

    fn backup(&mut self, config: &Config) {
        if config.backup.every.is_zero() {
            return;
        }
        if config.backup.key_file.is_none() {
            self.contradict(
                &["backup.every"],
                "backup.every requires backup.key_file: set it to a file with a secret that only fed-node can read"
                    .to_owned(),
            );
        }
    }

    fn tls(&mut self, config: &Config) {
        let keys = [
            ("tls.ca", &config.tls.ca),
            ("tls.cert", &config.tls.cert),
            ("tls.key", &config.tls.key),
        ];
        let (set, unset): (Vec<_>, Vec<_>) = keys.iter().partition(|(_, path)| path.is_some());
        let set: Vec<&'static str> = set.iter().map(|(key, _)| *key).collect();
        if let ([one, ..], [(missing, _), ..]) = (&set[..], &unset[..]) {
            self.contradict(
                &set,
                format!(
                    "{one} is set and {missing} is not: an external CA needs tls.ca, tls.cert and tls.key; omit all \
                     three for the built-in CA"
                ),
            );
        }
        if let Some(one) = set.first().filter(|_| config.security.plaintext) {
            self.contradict(
                &["security.plaintext", one],
                format!("security.plaintext and {one} are both set: remove one"),
            );
        }
    }

    /// A secret in the configuration file itself: that file is then one of the secret ones.
    fn own_file(&mut self) {
        let secrets = self
            .found
            .iter()
            .filter(|found| SECRET.contains(&found.key.name) && !found.value.is_empty());
        let mut open = Vec::new();
        for found in secrets {
            if let Origin::File { path, .. } = &found.origin
                && let Err(why) = refuse_open_file(path)
            {
                open.push((found.key.name, why));
            }
        }
        for (key, why) in open {
            self.contradict(
                &[key],
                format!("{why}, or move the secret to a separate file (asterisk.password_file)"),
            );
        }
    }

    fn password(&mut self, config: &mut Config) {
        let generated = config.data_dir.join(GENERATED_PASSWORD);
        if config.asterisk.password.is_empty() && config.asterisk.password_file.is_none() && generated.exists() {
            config.asterisk.password_file = Some(generated);
        }
        let Some(file) = config.asterisk.password_file.clone() else {
            return;
        };
        if !config.asterisk.password.is_empty() {
            return self.contradict(
                &["asterisk.password", "asterisk.password_file"],
                "asterisk.password and asterisk.password_file are both set: keep the file".to_owned(),
            );
        }
        match read_secret_file(&file) {
            Ok(secret) => config.asterisk.password = secret,
            Err(why) => self.contradict(&["asterisk.password_file"], format!("asterisk.password_file: {why}")),
        }
    }
}

/// Keys whose values are secret.
const SECRET: [&str; 1] = ["asterisk.password"];

/// What listens, with its key.
fn listeners(config: &Config) -> Vec<(&'static str, &Address)> {
    let always = [
        ("peer.listen", &config.peer.listen),
        ("client.listen", &config.client.listen),
        ("redirect.listen", &config.redirect.listen),
        ("agi.listen", &config.agi.listen),
    ];
    let metrics = config.metrics.listen.as_ref();
    let metrics = metrics.map(|address| ("metrics.listen", address));
    always.into_iter().chain(metrics).collect()
}
