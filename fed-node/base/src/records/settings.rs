//! The settings of the federation: which there are, their defaults, and which are secret.

use std::net::{IpAddr, Ipv4Addr};

use fed_ari::render::{DEVICES_CONTEXT, LOCATE_DIRECTLY};
use fed_ari::stanzas::context_names;
use fed_ari::{trunk_encryption, trunk_media};
use fed_core::kv::StoreError;
use fed_core::map::MapView;
use fed_core::records::setting;
use fed_core::services::{
    DEFAULT_EMERGENCY_NUMBERS, DEFAULT_EMERGENCY_PROGRESS_TIMEOUT, DEFAULT_RECONNECT, DEFAULT_RECONNECT_TIMEOUT,
    EMERGENCY_NUMBERS, EMERGENCY_PROGRESS_TIMEOUT, NATIONAL_PREFIX, RECONNECT, RECONNECT_CHOICES, RECONNECT_TIMEOUT,
};
use ipnet::{IpNet, Ipv4Net, Ipv6Net};

use super::codecs;
use crate::records::sql_settings::{MEMORY_MB, RETENTION_DAYS};

/// Settings that a new federation starts with; an existing one keeps the built-in defaults.
///
/// OPTIONS every 25 s keeps a phone's NAT binding open: many routers drop an idle UDP binding after 30 s.
pub const INITIAL: &[(&str, &str)] = &[
    (setting::QUALIFY_FREQUENCY, "25"),
    (setting::TRUNK_MEDIA, trunk_media::AUTO),
];

/// The revision at which `setup` added the feature codes `default`.
pub const SETUP_FEATURE_CODES: &str = "setup_feature_codes";

/// A setting that the federation itself reads.
pub struct Known {
    /// Its key.
    pub key: &'static str,
    /// What applies while it is not set.
    pub default: &'static str,
    /// What it is for.
    pub help: &'static str,
    /// Its value is never shown.
    pub secret: bool,
}

/// Every setting that the federation itself reads.
pub const KNOWN: &[Known] = &[
    Known {
        key: setting::REALM,
        default: setting::DEFAULT_REALM,
        help: "SIP realm of all digests; it cannot be changed while there are devices, whose passwords are bound to it",
        secret: false,
    },
    Known {
        key: setting::DIALPLAN_CONTEXT,
        default: setting::DEFAULT_DIALPLAN_CONTEXT,
        help: "dialplan context for calls from devices",
        secret: false,
    },
    Known {
        key: setting::SIP_PEERS,
        default: "",
        help: "comma-separated addresses of other SIP software that may present capabilities",
        secret: false,
    },
    Known {
        key: setting::LOCATE,
        default: setting::LOCATE_BY_REDIRECT,
        help: "how your own Dial(PJSIP/alice) reaches another server. redirect: forwarded to the trunk; direct: \
            without a forward or the trunk, and a phone's 302 can lead to any SIP address; ask: not at all",
        secret: false,
    },
    Known {
        key: setting::OUTSIDE_CONTEXT,
        default: "",
        help: "your dialplan context for forwards to external numbers; without it such forwards fail",
        secret: false,
    },
    Known {
        key: EMERGENCY_NUMBERS,
        default: DEFAULT_EMERGENCY_NUMBERS,
        help: "comma-separated numbers or patterns that no service class bars, as they are dialled",
        secret: false,
    },
    Known {
        key: EMERGENCY_PROGRESS_TIMEOUT,
        default: DEFAULT_EMERGENCY_PROGRESS_TIMEOUT,
        help: "seconds, 2 to 30, after which an emergency call that a provider has accepted but that does not ring \
            tries the next trunk",
        secret: false,
    },
    Known {
        key: NATIONAL_PREFIX,
        default: "",
        help: "your country code and what replaces it in a national number, such as +49=0 or +1=; DIDs and blocklists \
            then match in either form",
        secret: false,
    },
    Known {
        key: RECONNECT,
        default: DEFAULT_RECONNECT,
        help: "who is called back when a server fails during a call. phones: the federation's; all: outside parties \
            too, at your cost; off: such calls are ended",
        secret: false,
    },
    Known {
        key: RECONNECT_TIMEOUT,
        default: DEFAULT_RECONNECT_TIMEOUT,
        help: "seconds, 5 to 300, for which the remaining party of such a call waits",
        secret: false,
    },
    Known {
        key: setting::TRUNK_CODECS,
        default: setting::DEFAULT_TRUNK_CODECS,
        help: "comma-separated codecs for calls between servers; if phones prefer one that Asterisk cannot \
            transcode, such as g729, list it first",
        secret: false,
    },
    Known {
        key: setting::TRUNK_MEDIA,
        default: trunk_media::RELAY,
        help: "how servers pass audio to each other. native: by the native RTP bridge where that is safe; relay: never; \
            one-hop: as native, and a server steps out of the calls of its phones with direct_media. \
            auto: as native, except at Debian's Asterisk 22, which can then lose audio. A new federation starts with auto",
        secret: false,
    },
    Known {
        key: trunk_encryption::SETTING,
        default: "off",
        help: "on: calls between servers use mutual TLS and SRTP, with certificates that fed-node issues and renews",
        secret: false,
    },
    Known {
        key: trunk_encryption::PORT_SETTING,
        default: "5062",
        help: "TCP port on which every Asterisk accepts TLS from the other servers",
        secret: false,
    },
    Known {
        key: setting::QUALIFY_FREQUENCY,
        default: "0",
        help: "seconds between OPTIONS requests to each registered phone, which keep its NAT binding open; 0: none. \
               A new federation starts with 25",
        secret: false,
    },
    Known {
        key: setting::HOP_LIMIT,
        default: "4",
        help: "maximum number of nodes that a call may cross, 1 to 70",
        secret: false,
    },
    Known {
        key: RETENTION_DAYS.key,
        default: RETENTION_DAYS.default,
        help: "days for which each node keeps its call records",
        secret: false,
    },
    Known {
        key: MEMORY_MB.key,
        default: MEMORY_MB.default,
        help: "MiB that one SQL statement may use to sort and group, and again for the rows that it fetches",
        secret: false,
    },
    Known {
        key: setting::SEAL_KEY,
        default: "",
        help: "id of the sealing key in security/cluster.key; managed by the nodes",
        secret: false,
    },
    Known {
        key: setting::AUTHORITIES,
        default: "",
        help: "the trusted CA (security/ca.crt) and the nodes that have held its key; managed by the nodes",
        secret: false,
    },
    Known {
        key: setting::NEWCOMERS,
        default: "",
        help: "nodes that have joined but not yet started, with their certificate hashes; managed by the nodes",
        secret: false,
    },
    Known {
        key: SETUP_FEATURE_CODES,
        default: "",
        help: "revision of the standard feature codes, which yield to a new set; managed by `setup`",
        secret: false,
    },
    Known {
        key: setting::CAPABILITY_KEY,
        default: "",
        help: "key that signs the targets of calls between nodes; generated once, never shown",
        secret: true,
    },
];

/// The values that a setting accepts; empty unless they are a fixed set.
#[must_use]
pub fn choices(key: &str) -> &'static [&'static str] {
    match key {
        setting::LOCATE => &[setting::LOCATE_BY_REDIRECT, LOCATE_DIRECTLY, setting::LOCATE_BY_ASKING],
        setting::TRUNK_MEDIA => trunk_media::CHOICES,
        trunk_encryption::SETTING => &["off", "on"],
        RECONNECT => RECONNECT_CHOICES,
        _ => &[],
    }
}

/// Whether the initial settings are in the map. The capability key is written last, and is never deleted.
pub fn is_bootstrapped(view: &MapView<'_>) -> Result<bool, StoreError> {
    Ok(view.setting(setting::CAPABILITY_KEY)?.is_some())
}

/// How the key of a note begins, which the federation keeps and does not read.
pub const NOTE: &str = "x-";

/// The keys of all settings that the federation reads, separated by commas.
#[must_use]
pub fn names() -> String {
    let names: Vec<&str> = KNOWN.iter().map(|known| known.key).collect();
    names.join(", ")
}

/// Checks a realm: it stands in SIP headers, in Asterisk's files and in every digest.
///
/// # Errors
/// The rule, with the value.
pub fn check_realm(realm: &str) -> Result<(), String> {
    let fine = (1..=64).contains(&realm.len())
        && realm
            .bytes()
            .all(|byte| byte.is_ascii_graphic() && !b"\"\\:;,[]".contains(&byte));
    if fine {
        return Ok(());
    }
    Err(format!(
        "{realm:?} cannot be a SIP realm: use 1 to 64 printable characters without spaces, quotes, backslashes, \
         brackets, : ; or ,"
    ))
}

/// Checks how dialplans find somebody elsewhere.
///
/// # Errors
/// When it is none of the three ways.
pub fn check_locate(how: &str) -> Result<(), String> {
    if choices(setting::LOCATE).contains(&how) {
        return Ok(());
    }
    Err(format!(
        "use {LOCATE_DIRECTLY}, {} or {}",
        setting::LOCATE_BY_REDIRECT,
        setting::LOCATE_BY_ASKING
    ))
}

/// Checks the codecs of calls between servers: with a wrong one no Asterisk would have a trunk after its next start.
///
/// # Errors
/// When Asterisk knows one of them not, or none carries speech.
pub fn check_trunk_codecs(names: &str) -> Result<(), String> {
    if names.len() > LONGEST_LIST {
        return Err(format!("use up to {LONGEST_LIST} bytes"));
    }
    let names: Vec<String> = names.split(',').map(str::to_owned).collect();
    if names
        .iter()
        .any(|name| name.is_empty() || name.contains(char::is_whitespace))
    {
        return Err("use Asterisk codec names, separated by commas without spaces, such as g729,alaw".to_owned());
    }
    match codecs::wrong(&names) {
        Some(why) => Err(why),
        None if !codecs::speak(&names) => Err("include an audio codec, such as alaw".to_owned()),
        None => Ok(()),
    }
}

/// Checks how often phones are asked whether they are there.
///
/// # Errors
/// The range, where it is no number of it.
pub fn check_qualify_frequency(seconds: &str) -> Result<(), String> {
    let most = setting::MOST_QUALIFY_FREQUENCY;
    match seconds.parse::<u32>() {
        Ok(seconds) if seconds <= most => Ok(()),
        _ => Err(format!("use a number of seconds from 0 (off) to {most}")),
    }
}

/// Checks the dialplan context that dials numbers of the world outside.
///
/// # Errors
/// When it cannot be a name of one, or is the federation's own.
pub fn check_outside_context(context: &str) -> Result<(), String> {
    let fine = |byte: u8| byte.is_ascii_alphanumeric() || b"_-".contains(&byte);
    if !(1..=79).contains(&context.len()) || !context.bytes().all(fine) {
        return Err("use the name of a context in extensions.conf, of letters, digits, - and _".to_owned());
    }
    if context_names().any(|own| own.eq_ignore_ascii_case(context)) {
        return Err(format!(
            "{context} is reserved for the federation and cannot dial external numbers; use your own context"
        ));
    }
    Ok(())
}

/// Shortest prefixes of a network in `sip_peers`.
const SHORTEST: (u8, u8) = (8, 16);
/// Longest list, in bytes: as long as any setting may be.
const LONGEST_LIST: usize = 4_096;
/// So many networks of the shortest prefix is the most that all of `sip_peers` may cover, for each kind of address.
const MOST_COVERED: u128 = 16;

/// Checks the dialplan context in which devices call.
///
/// # Errors
/// When calls of other nodes arrive there, who have shown no password: a phone would call as one of them.
pub fn check_dialplan_context(context: &str) -> Result<(), String> {
    let mut taken = context_names().filter(|name| *name != DEVICES_CONTEXT);
    if !taken.any(|taken| taken.eq_ignore_ascii_case(context)) {
        return Ok(());
    }
    Err(format!(
        "{context} is reserved for calls between servers; use your own context, or {DEVICES_CONTEXT}"
    ))
}

/// Whether these may be the addresses of other SIP software, separated by commas: each an address, a network or a name. A network of
/// nearly everything would take the calls of every phone for that software's, since addresses come before user names.
///
/// # Errors
/// What is wrong with the first that is wrong, or with all of them together.
pub fn check_sip_peers(peers: &str) -> Result<(), String> {
    if peers.trim().is_empty() {
        return Ok(());
    }
    if peers.len() > LONGEST_LIST {
        return Err(format!("use up to {LONGEST_LIST} bytes"));
    }
    let mut networks = Vec::new();
    for peer in peers.split(',').map(str::trim) {
        networks.extend(check_sip_peer(peer)?);
    }
    let (mut four, mut six) = (Vec::new(), Vec::new());
    for network in networks {
        match network {
            IpNet::V4(network) => four.push(network),
            IpNet::V6(network) => six.push(network),
        }
    }
    // Of what was joined and is listed once, so that sums are right.
    let four = Ipv4Net::aggregate(&four).into_iter();
    let six = Ipv6Net::aggregate(&six).into_iter();
    let covered = [
        four.map(|network| 1_u128 << (32 - network.prefix_len())).sum::<u128>() >> (32 - SHORTEST.0),
        six.map(|network| 1_u128 << (128 - network.prefix_len())).sum::<u128>() >> (128 - SHORTEST.1),
    ];
    if covered.iter().all(|covered| *covered <= MOST_COVERED) {
        return Ok(());
    }
    Err(
        "together these networks are so wide that phones would be identified as SIP peers; list only the peers' \
         networks"
            .to_owned(),
    )
}

/// Checks one; the network, where it is one.
fn check_sip_peer(peer: &str) -> Result<Option<IpNet>, String> {
    if peer.is_empty() {
        return Err("the list has an empty entry: remove the extra comma".to_owned());
    }
    if peer.contains('/') {
        let network: IpNet = peer
            .parse()
            .map_err(|_| format!("{peer} is not a valid network: use one such as 192.0.2.0/24 or 2001:db8::/32"))?;
        let (shortest, mapped) = match network {
            IpNet::V4(_) => (SHORTEST.0, false),
            IpNet::V6(network) => {
                let of_ipv4 = network.contains(&Ipv4Addr::UNSPECIFIED.to_ipv6_mapped());
                (SHORTEST.1, of_ipv4 || network.addr().to_ipv4_mapped().is_some())
            }
        };
        if network.prefix_len() == 0 {
            return Err(format!(
                "{peer} matches every address, so no phone could register; list only the peers' networks"
            ));
        }
        if network.prefix_len() < shortest {
            return Err(format!(
                "{peer} is too wide: phones in it could not register; list only the peers' networks, /{shortest} or \
                 narrower"
            ));
        }
        if mapped {
            return Err(format!(
                "{peer} covers IPv4-mapped addresses: write it as an IPv4 network"
            ));
        }
        return Ok(Some(network.trunc()));
    }
    let host = peer.rsplit_once(':').map_or(peer, |(host, _)| host);
    let digits = host.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
    if digits && host.parse::<IpAddr>().is_err() {
        return Err(format!("{peer} is not a valid IPv4 address"));
    }
    Ok(None)
}

/// Whether this may be the key of the capabilities: 32 bytes in lower-case hexadecimal digits.
#[must_use]
pub fn is_capability_key(value: &str) -> bool {
    value.len() == 64 && value.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}

/// The setting of that key, when the federation reads it.
#[must_use]
pub fn known(key: &str) -> Option<&'static Known> {
    KNOWN.iter().find(|known| known.key == key)
}

/// The known key spelt most like `key`, when one is near.
#[must_use]
pub fn nearest(key: &str) -> Option<&'static str> {
    KNOWN
        .iter()
        .map(|known| (strsim::damerau_levenshtein(known.key, key), known.key))
        .min()
        .filter(|(distance, _)| (1..=3).contains(distance))
        .map(|(_, known)| known)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_misspelt_key_finds_its_neighbour() {
        assert_eq!(nearest("relm"), Some("realm"));
        assert_eq!(nearest("hoplimit"), Some("hop_limit"));
        assert_eq!(nearest("my-own-note"), None);
    }

    #[test]
    fn the_documented_defaults_are_the_real_ones() {
        assert_eq!(
            known(setting::HOP_LIMIT).unwrap().default,
            setting::DEFAULT_HOP_LIMIT.to_string()
        );
    }
}
