//! The one table of keys. The file, the environment, the flags, the example file and the help all come from it.

use super::types::host_name;
use super::value::{check_filter, interval, networks, number, set, set_advertised, set_filled, set_option, set_plain};
use super::{Config, RedirectTransport, Secret};

/// One key of the configuration.
#[derive(Debug)]
pub struct Key {
    /// Dotted name, as in the file: `peer.listen`.
    pub name: &'static str,
    /// Placeholder for the value in help.
    pub value: &'static str,
    /// Default as it would be written; empty = not set.
    pub default: &'static str,
    /// What it is for, its unit and range.
    pub help: &'static str,
    /// Parses a value into its place.
    pub set: fn(&mut Config, &str) -> Result<(), String>,
}

impl Key {
    /// The environment variable: `FED_PEER_LISTEN`.
    #[must_use]
    pub fn env(&self) -> String {
        format!("FED_{}", self.name.replace('.', "_").to_uppercase())
    }

    /// The flag without its dashes: `peer-listen`.
    #[must_use]
    pub fn flag(&self) -> String {
        self.name.replace(['.', '_'], "-")
    }
}

/// Every key there is.
pub static KEYS: &[Key] = &[
    Key {
        name: "data_dir",
        value: "DIR",
        default: "/var/lib/fed-node",
        help: "Folder for this node's identity, log and map. It cannot be shared.",
        set: |c, v| set(&mut c.data_dir, v),
    },
    Key {
        name: "node.name",
        value: "NAME",
        default: "",
        help: "Unique name of this node. Default: the host name.",
        set: |c, v| {
            c.node.name = if v.is_empty() { host_name() } else { v.to_owned() };
            let known = |x: char| x.is_ascii_alphanumeric() || "-._".contains(x);
            let fine = c.node.name.len() <= 40 && c.node.name.chars().all(known);
            fine.then_some(())
                .ok_or_else(|| "must be 1 to 40 letters, digits, '-', '.' or '_'".to_owned())
        },
    },
    Key {
        name: "node.weight",
        value: "1..1000",
        default: "100",
        help: "This server's share of the phones that find their server through DNS.",
        set: |c, v| {
            c.node.weight = number(v, 1..=1000)?;
            Ok(())
        },
    },
    Key {
        name: "node.zone",
        value: "ZONE",
        default: "",
        help: "Site or failure domain this node is in.",
        set: |c, v| set_option(&mut c.node.zone, v),
    },
    Key {
        name: "node.id",
        value: "ID",
        default: "",
        help: "Expected node id; a data folder with another id is refused. Default: not checked.",
        set: |c, v| {
            c.node.id = if v.is_empty() {
                None
            } else {
                Some(number(v, 1..=u64::MAX)?)
            };
            Ok(())
        },
    },
    Key {
        name: "peer.listen",
        value: "ADDRESS",
        default: "0.0.0.0:7401",
        help: "Listen address for other nodes; [::]:7401 for IPv6 and IPv4.",
        set: |c, v| set(&mut c.peer.listen, v),
    },
    Key {
        name: "peer.advertise",
        value: "ADDRESS",
        default: "",
        help: "Address that other nodes connect to. Default: peer.listen, with the host name for a wildcard.",
        set: |c, v| set_advertised(&mut c.peer.advertise, v),
    },
    Key {
        name: "client.listen",
        value: "ADDRESS",
        default: "127.0.0.1:7400",
        help: "Listen address of the client API. Clients need a token.",
        set: |c, v| set(&mut c.client.listen, v),
    },
    Key {
        name: "client.calls_per_s",
        value: "0..1000000",
        default: "2000",
        help: "Requests per second per token, with bursts of twice as many. Excess requests are refused with a \
            retry delay. 0: unlimited.",
        set: |c, v| {
            c.client.calls_per_s = number(v, 0..=1_000_000)?;
            Ok(())
        },
    },
    Key {
        name: "client.calls_at_once",
        value: "0..1000000",
        default: "1024",
        help: "Concurrent requests and streams per token at this node, across all connections. Excess requests are \
            refused as overloaded. 0: unlimited.",
        set: |c, v| {
            c.client.calls_at_once = number(v, 0..=1_000_000)?;
            Ok(())
        },
    },
    Key {
        name: "client.advertise",
        value: "ADDRESS",
        default: "",
        help: "Client API address published in the map. Default: client.listen.",
        set: |c, v| set_advertised(&mut c.client.advertise, v),
    },
    Key {
        name: "http.listen",
        value: "ADDRESS",
        default: "127.0.0.1:7380",
        help: "Listen address of the web console and the HTTP API: plain HTTP on loopback, HTTPS elsewhere. \
            client.listen serves the HTTP API too, over HTTPS. Empty: disabled.",
        set: |c, v| set_option(&mut c.security.http_listen, v),
    },
    Key {
        name: "sip.advertise",
        value: "ADDRESS",
        default: "",
        help: "SIP address to which other Asterisks send calls. Default: the host of peer.advertise, port 5060.",
        set: |c, v| set_advertised(&mut c.sip.advertise, v),
    },
    Key {
        name: "redirect.listen",
        value: "ADDRESS",
        default: "127.0.0.1:302",
        help: "Listen address of the SIP redirect server (UDP and TCP). With a loopback address it also listens on \
            the server's own address, for the local Asterisk only. Every endpoint contains the port, so choose it \
            before adding users. Keep it below 1024, or any local account could bind it while fed-node is down and \
            divert calls.",
        set: |c, v| set(&mut c.redirect.listen, v),
    },
    Key {
        name: "redirect.allow",
        value: "NETWORKS",
        default: "",
        help: "Comma-separated addresses and networks, besides this host, that may query the redirect server. A \
            response reveals a device's location and authorizes a call to it. Other sources get no response.",
        set: |c, v| {
            c.redirect.allow = networks(v)?;
            Ok(())
        },
    },
    Key {
        name: "redirect.transport",
        value: "auto|udp|tcp",
        default: "auto",
        help: "Transport from Asterisk to the redirect server. auto: TCP if pjsip.conf in asterisk.config_dir has a \
            TCP transport. Over UDP, Dial(PJSIP/..) to a remote device waits 32 s while fed-node is down.",
        set: |c, v| {
            c.redirect.transport = match v {
                "auto" => RedirectTransport::Auto,
                "udp" => RedirectTransport::Udp,
                "tcp" => RedirectTransport::Tcp,
                _ => return Err("must be auto, udp or tcp".to_owned()),
            };
            Ok(())
        },
    },
    Key {
        name: "redirect.budget_ms",
        value: "1..5000",
        default: "100",
        help: "Timeout, in milliseconds, for a linearizable read before a call is routed from the local replica.",
        set: |c, v| {
            c.redirect.budget_ms = number(v, 1..=5000)?;
            Ok(())
        },
    },
    Key {
        name: "agi.listen",
        value: "ADDRESS",
        default: "127.0.0.1:303",
        help: "Listen address of the FastAGI server for the generated dialplan. Keep the port below 1024, as for \
            redirect.listen.",
        set: |c, v| set(&mut c.agi.listen, v),
    },
    Key {
        name: "metrics.listen",
        value: "ADDRESS",
        default: "127.0.0.1:7402",
        help: "Listen address for Prometheus metrics (HTTPS, /metrics). Requires a reader token and its \
            certificate. Empty: disabled.",
        set: |c, v| set_option(&mut c.metrics.listen, v),
    },
    Key {
        name: "metrics.open",
        value: "true|false",
        default: "false",
        help: "Serve metrics without a token; on loopback, also without TLS.",
        set: |c, v| {
            c.metrics.open = v.parse().map_err(|_| "must be true or false".to_owned())?;
            Ok(())
        },
    },
    Key {
        name: "security.plaintext",
        value: "true|false",
        default: "false",
        help: "Disable authentication and encryption, for testing. Accepted only as a flag and only if every \
            listener is on loopback. Must be the same on every node.",
        set: |c, v| {
            c.security.plaintext = v.parse().map_err(|_| "must be true or false".to_owned())?;
            Ok(())
        },
    },
    Key {
        name: "tls.ca",
        value: "FILE",
        default: "",
        help: "Certificates (PEM) of an external CA; requires tls.cert and tls.key. fed-node then issues no \
            certificates, and reloads the files when they change. Default: the built-in CA in data_dir/security.",
        set: |c, v| set_option(&mut c.tls.ca, v),
    },
    Key {
        name: "tls.cert",
        value: "FILE",
        default: "",
        help: "This node's certificate chain (PEM) from the external CA. It must keep the node URI of the request \
            node.csr, which init and join write.",
        set: |c, v| set_option(&mut c.tls.cert, v),
    },
    Key {
        name: "tls.key",
        value: "FILE",
        default: "",
        help: "Private key (PEM) for tls.cert. Must not be world-readable.",
        set: |c, v| set_option(&mut c.tls.key, v),
    },
    Key {
        name: "asterisk.enabled",
        value: "true|false",
        default: "true",
        help: "false: run without an Asterisk; the node still votes and serves the API.",
        set: |c, v| {
            c.asterisk.enabled = v.parse().map_err(|_| "must be true or false".to_owned())?;
            Ok(())
        },
    },
    Key {
        name: "asterisk.url",
        value: "URL",
        default: "http://127.0.0.1:8088",
        help: "Base URL of ARI, without /ari. Must be on loopback, because ARI carries passwords unencrypted.",
        set: |c, v| {
            c.asterisk.url = v.trim_end_matches('/').to_owned();
            let rest = v
                .strip_prefix("http://")
                .ok_or_else(|| "must start with http:// and be on loopback".to_owned())?;
            let authority = rest.split('/').next().unwrap_or_default();
            if authority.contains('@') {
                return Err(
                    "must not contain credentials: use asterisk.username and asterisk.password_file".to_owned(),
                );
            }
            if c.asterisk.url.ends_with("/ari") {
                return Err("must not end with /ari, which fed-node adds".to_owned());
            }
            let port_is_fine = match authority.rsplit_once(':') {
                Some((host, port)) if !authority.ends_with(']') => !host.is_empty() && port.parse::<u16>().is_ok(),
                _ => !authority.is_empty(),
            };
            (port_is_fine && v.parse::<axum::http::Uri>().is_ok())
                .then_some(())
                .ok_or_else(|| "must be http://HOST:PORT, such as http://127.0.0.1:8088".to_owned())
        },
    },
    Key {
        name: "asterisk.username",
        value: "NAME",
        default: "fed",
        help: "ARI user of this node.",
        set: |c, v| {
            // The name of a section, and that one has a meaning of its own.
            if v.eq_ignore_ascii_case("general") || v.contains(|c: char| c.is_control() || "[];".contains(c)) {
                return Err("must be an ARI user name other than `general`, without [ ] ;".to_owned());
            }
            set_filled(&mut c.asterisk.username, v)
        },
    },
    Key {
        name: "asterisk.password",
        value: "PASSWORD",
        default: "",
        help: "ARI password. Prefer asterisk.password_file: other users can read command arguments, and a \
            world-readable configuration file with a password is refused.",
        set: |c, v| {
            c.asterisk.password = Secret::new(v);
            Ok(())
        },
    },
    Key {
        name: "asterisk.password_file",
        value: "FILE",
        default: "",
        help: "File with the ARI password on its first line. Must not be world-readable. Default: ari-password in \
            data_dir, if `asterisk-config --write` created it.",
        set: |c, v| set_option(&mut c.asterisk.password_file, v),
    },
    Key {
        name: "asterisk.user",
        value: "NAME|any",
        default: "",
        help: "Account that Asterisk runs under. fed-node sends nothing to the ARI port while any other account \
            except root holds it. Default: the owner of asterisk.config_dir, the runuser of asterisk.conf, or \
            asterisk. any: no check.",
        set: |c, v| {
            c.asterisk.user = v.parse()?;
            Ok(())
        },
    },
    Key {
        name: "asterisk.app",
        value: "NAME",
        default: "fed",
        help: "Name of the Stasis application: letters, digits, - and _; only one fed-node may use it at one Asterisk.",
        set: |c, v| set_plain(&mut c.asterisk.app, v),
    },
    Key {
        name: "asterisk.timeout_ms",
        value: "100..60000",
        default: "5000",
        help: "Timeout of one ARI request, in milliseconds.",
        set: |c, v| {
            c.asterisk.timeout_ms = number(v, 100..=60_000)?;
            Ok(())
        },
    },
    Key {
        name: "asterisk.config_dir",
        value: "DIR",
        default: "/etc/asterisk",
        help: "Where `asterisk-config --write` installs its stanzas.",
        set: |c, v| set(&mut c.asterisk.config_dir, v),
    },
    Key {
        name: "backup.every",
        value: "0 or 30m|6h|1d",
        default: "0",
        help: "Interval at which the leader writes an encrypted backup to backup.dir. 0: never. Must be the same on \
            every node.",
        set: |c, v| {
            c.backup.every = interval(v)?;
            Ok(())
        },
    },
    Key {
        name: "backup.keep",
        value: "1..100000",
        default: "14",
        help: "Number of scheduled backups to keep.",
        set: |c, v| {
            c.backup.keep = number(v, 1..=100_000)?;
            Ok(())
        },
    },
    Key {
        name: "backup.dir",
        value: "DIR",
        default: "/var/backups/fed-node",
        help: "Folder for scheduled backups, preferably on separate storage shared by all nodes.",
        set: |c, v| set(&mut c.backup.dir, v),
    },
    Key {
        name: "backup.key_file",
        value: "FILE",
        default: "",
        help: "File with the backup key on its first line. Must not be world-readable. Keep a copy elsewhere: \
            backups cannot be decrypted without it.",
        set: |c, v| set_option(&mut c.backup.key_file, v),
    },
    Key {
        name: "disk.min_free_mb",
        value: "0..4294967295",
        default: "512",
        help: "Free space for data_dir, in MiB, below which only deletions are accepted. 0: no limit.",
        set: |c, v| {
            c.disk.min_free_mb = number(v, 0..=4_294_967_295)?;
            Ok(())
        },
    },
    Key {
        name: "raft.voters",
        value: "1|3|5|7",
        default: "3",
        help: "Target number of voters; learners that have caught up are promoted to reach it. Must be the same on \
            every node.",
        set: |c, v| {
            let voters = v.parse().ok().filter(|n| matches!(n, 1 | 3 | 5 | 7));
            c.raft.voters = voters.ok_or_else(|| "must be 1, 3, 5 or 7".to_owned())?;
            Ok(())
        },
    },
    Key {
        name: "raft.replace_dead_after_s",
        value: "0..86400",
        default: "300",
        help: "Seconds after which a learner replaces an unresponsive voter. 0: never.",
        set: |c, v| {
            c.raft.replace_dead_after_s = number(v, 0..=86_400)?;
            Ok(())
        },
    },
    Key {
        name: "raft.heartbeat_ms",
        value: "10..10000",
        default: "150",
        help: "Heartbeat interval, in milliseconds. Must be the same on every node.",
        set: |c, v| {
            c.raft.heartbeat_ms = number(v, 10..=10_000)?;
            Ok(())
        },
    },
    Key {
        name: "raft.election_min_ms",
        value: "50..60000",
        default: "600",
        help: "Minimum election timeout, in milliseconds.",
        set: |c, v| {
            c.raft.election_min_ms = number(v, 50..=60_000)?;
            Ok(())
        },
    },
    Key {
        name: "raft.election_max_ms",
        value: "50..60000",
        default: "1000",
        help: "Maximum election timeout, in milliseconds.",
        set: |c, v| {
            c.raft.election_max_ms = number(v, 50..=60_000)?;
            Ok(())
        },
    },
    Key {
        name: "raft.session_ttl_ms",
        value: "200..60000",
        default: "1500",
        help: "Milliseconds without a keep-alive after which a node's session and registrations expire. Must be the \
            same on every node.",
        set: |c, v| {
            c.raft.session_ttl_ms = number(v, 200..=60_000)?;
            Ok(())
        },
    },
    Key {
        name: "raft.write_timeout_ms",
        value: "100..60000",
        default: "5000",
        help: "Write timeout, in milliseconds; after it the outcome is reported as unknown.",
        set: |c, v| {
            c.raft.write_timeout_ms = number(v, 100..=60_000)?;
            Ok(())
        },
    },
    Key {
        name: "raft.snapshot_entries",
        value: "0 or 10..100000000",
        default: "0",
        help: "Log entries between snapshots. 0: take snapshots by log size only.",
        set: |c, v| {
            let entries = number(v, 0..=100_000_000)?;
            if (1..10).contains(&entries) {
                return Err("must be 0, or from 10 to 100000000".to_owned());
            }
            c.raft.snapshot_entries = entries;
            Ok(())
        },
    },
    Key {
        name: "raft.keep_entries",
        value: "1..100000000",
        default: "20000",
        help: "Log entries kept after a snapshot, so that a lagging node can catch up without one.",
        set: |c, v| {
            c.raft.keep_entries = number(v, 1..=100_000_000)?;
            Ok(())
        },
    },
    Key {
        name: "log.level",
        value: "FILTER",
        default: "info,openraft=error",
        help: "error, warn, info, debug, trace, or a filter such as info,fed_ari=debug.",
        set: |c, v| {
            check_filter(v)?;
            set_filled(&mut c.log.level, v)
        },
    },
    Key {
        name: "log.format",
        value: "text|json",
        default: "text",
        help: "Format of the log on stderr.",
        set: |c, v| set(&mut c.log.format, v),
    },
];
