//! Asterisk's transports on a floating address. They take their options from the server's own.

use std::net::SocketAddr;

use fed_ari::stanzas::ConfigObject;
use fed_core::features::floating::FloatingAddress;

use super::{Candidacy, Host};
use crate::install::transport::{bound, is_transport};

/// The options that are not copied.
const REPLACED: [&str; 5] = [
    "type",
    "protocol",
    "bind",
    "symmetric_transport",
    "external_signaling_port",
];

pub(super) fn render(host: &Host<'_>, candidacy: &Candidacy) -> Result<String, String> {
    let (address, record, mut text) = (candidacy.address, &candidacy.record, String::new());
    for (protocol, port, default_port) in [
        ("udp", record.port, 5060),
        ("tcp", record.port, 5060),
        ("tls", record.tls_port, 5061),
    ] {
        let port = u16::try_from(port).unwrap_or_default();
        let is_own = |of: &ConfigObject<'_>| {
            is_transport(*of)
                && !of.name().starts_with("fed-")
                && of.option("protocol").unwrap_or("udp").eq_ignore_ascii_case(protocol)
        };
        let own = host.pjsip.objects().filter(is_own);
        let mut own = Vec::from_iter(own.filter_map(|of| Some((bound(of.option("bind")?, default_port)?, of))));
        own.retain(|(bind, _)| bind.is_ipv4() == address.is_ipv4() && !bind.ip().is_loopback());
        let is_in_the_way = |bind: &SocketAddr| {
            bind.port() == port && (bind.ip().is_unspecified() || [address, host.own].contains(&bind.ip()))
        };
        if let Some((_, of)) = own.iter().find(|(bind, _)| is_in_the_way(bind)) {
            return Err(format!(
                "the transport {} is on port {port}, so Asterisk would answer phones from its own address: move it to \
                 another port and restart Asterisk",
                of.name()
            ));
        }
        let model = match own.first() {
            _ if port == 0 => continue,
            Some((_, model)) => model,
            None if protocol == "tcp" => continue,
            None => {
                return Err(format!(
                    "pjsip.conf has no {} transport of its address family to take the options from",
                    protocol.to_uppercase()
                ));
            }
        };
        text += &format!(
            "\n[{}]\ntype=transport\nprotocol={protocol}\nbind={}\nsymmetric_transport=yes\n",
            FloatingAddress::transport(address, protocol),
            SocketAddr::new(address, port)
        );
        let is_copied = |name: &str| {
            // Phones within `local_net` would be sent the floating address for their audio.
            let is_unused = name == "local_net" && model.option("external_media_address").is_none();
            !is_unused && !REPLACED.iter().any(|own| own.eq_ignore_ascii_case(name))
        };
        for (name, value) in model.entries().filter(|(name, _)| is_copied(name)) {
            text += &format!("{name}={}\n", value.replace(';', "\\;"));
        }
        // RTP leaves from the server's own address.
        if model.option("external_media_address").is_none() {
            text += &format!("external_media_address={}\n", host.own);
        }
    }
    Ok(text)
}
