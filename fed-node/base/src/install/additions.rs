//! The lines that `setup` adds outside the blocks to give PJSIP a port. The administrator may edit them or come to rely
//! on them, so removal takes them out only while PJSIP has no other use.

use std::path::Path;

use fed_ari::stanzas::{WIZARD_FILE, remove};

use super::files::{parsed, read};
use super::modules;

pub const SIP_PORT: u16 = 5060;
/// PJSIP's port beside a chan_sip that has peers.
pub const SECOND_SIP_PORT: u16 = 5160;

/// Removal finds an addition by its text, also that of an earlier release.
const HEADER: &str = "\n; Added by fed-node setup.\n";
const MODULES: &str = "[modules](+)\n";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Addition {
    /// UDP and TCP on this port.
    Transports(u16),
    /// UDP on this port.
    Ipv6Transport(u16),
    /// UDP and TCP for fed-node, beside transports that have only IPv6.
    LoopbackTransports(u16),
    NoChanSip,
    /// For a host without IPv4, where Asterisk finds no MAC address. It stays at a removal.
    EntityId {
        id: [u8; 6],
        has_options: bool,
    },
}

impl Addition {
    /// Those that are added last come first.
    const ALL: [Self; 7] = [
        Self::Ipv6Transport(SIP_PORT),
        Self::Ipv6Transport(SECOND_SIP_PORT),
        Self::LoopbackTransports(SIP_PORT),
        Self::LoopbackTransports(SECOND_SIP_PORT),
        Self::Transports(SIP_PORT),
        Self::Transports(SECOND_SIP_PORT),
        Self::NoChanSip,
    ];

    pub fn file(self) -> &'static str {
        match self {
            Self::Transports(_) | Self::Ipv6Transport(_) | Self::LoopbackTransports(_) => "pjsip.conf",
            Self::EntityId { .. } => "asterisk.conf",
            Self::NoChanSip => modules::FILE,
        }
    }

    pub(super) fn text(self) -> String {
        let transport = |suffix: &str, protocol: &str, host: &str, port: u16| {
            format!("[transport-{protocol}{suffix}]\ntype=transport\nprotocol={protocol}\nbind={host}:{port}\n")
        };
        let both = |suffix, host, port| {
            ["udp", "tcp"]
                .map(|name| transport(suffix, name, host, port))
                .join("\n")
        };
        let lines = match self {
            Self::Transports(port) => both("", "0.0.0.0", port),
            Self::Ipv6Transport(port) => transport("-over-ipv6", "udp", "[::]", port),
            Self::LoopbackTransports(port) => both("-loopback", "127.0.0.1", port),
            Self::EntityId { id, has_options } => {
                let id = id.map(|byte| format!("{byte:02x}")).join(":");
                format!("[options]{}\nentityid = {id}\n", if has_options { "(+)" } else { "" })
            }
            Self::NoChanSip => format!("{MODULES}noload => chan_sip.so\n"),
        };
        format!("{HEADER}{lines}")
    }
}

/// A file's text, which has no block, without the additions that nothing depends on.
pub(super) fn without(text: String) -> String {
    Addition::ALL.into_iter().fold(text, |text, addition| {
        match text.split_once(&addition.text()) {
            Some((above, below)) if below.trim().is_empty() => above.to_owned(),
            // The lines below belong to its section.
            Some((above, below)) if addition == Addition::NoChanSip => format!("{above}\n{MODULES}{below}"),
            _ => text,
        }
    })
}

/// Whether `setup` has added transports that have to stay, and with them the noload that leaves them their port.
pub fn are_in_use(folder: &Path) -> bool {
    let text = read(&folder.join("pjsip.conf")).ok().flatten().unwrap_or_default();
    let is_edited = without(remove(&text).unwrap_or_default()).contains(HEADER);
    let [pjsip, wizards, sorcery] =
        ["pjsip.conf", WIZARD_FILE, "sorcery.conf"].map(|name| parsed(folder, name).unwrap_or_default());
    let has_endpoints = pjsip.objects().any(|object| object.option("type") == Some("endpoint"))
        || pjsip.runs_programs()
        || wizards.objects().next().is_some()
        || sorcery.option("res_pjsip", "endpoint").is_some();
    text.contains(HEADER) && (is_edited || has_endpoints)
}
