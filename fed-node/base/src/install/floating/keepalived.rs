//! One VRRP instance for each floating address. It depends on Asterisk, and on neither fed-node nor a quorum.

use std::path::Path;

use fed_ari::services::{NOTIFY_PORT, yield_file};
use fed_core::features::floating::FloatingAddress;
use ipnet::IpNet;

use super::{Candidacy, Host};

/// The line that `keepalived.conf` needs. The path is relative to that file.
pub const INCLUDE: &str = "include fed-node.conf";

pub(super) fn script() -> String {
    format!(
        r#"#!/bin/sh
# Written by fed-node. keepalived runs it with an action, a floating address and its SIP port.
PATH=/usr/sbin:/usr/bin:/sbin:/bin
case "$2" in *:*) family=ip6 socket="[$2]:$3" ;; *) family=ip socket="$2:$3" ;; esac
case "$1" in
# Succeeds while Asterisk has its UDP socket there.
listens) [ -n "$(ss -Hlun src "$socket")" ] ;;
# fed-node's final NOTIFY requests pass a phone's NAT only from the SIP port.
source-port)
    table="fed_floating_$(printf %s "$2" | tr .: __)"
    nft -f - <<RULES
add table $family $table
delete table $family $table
table $family $table {{
    chain output {{
        type filter hook output priority raw;
        $family saddr $2 udp sport {NOTIFY_PORT} udp sport set $3
    }}
}}
RULES
    ;;
esac
"#
    )
}

pub(super) fn instance(host: &Host<'_>, candidacy: &Candidacy, script: &Path) -> Result<String, String> {
    let (address, own) = (candidacy.address, host.own);
    let (network, interface) = (host.interfaces.iter().find(|(network, _)| network.addr() == own))
        .ok_or_else(|| format!("VRRP needs {own}, the address of sip.advertise, on an interface of this host"))?;
    if !network.contains(&address) {
        return Err(format!(
            "it is not in {}, the network of {interface}, so the phones would not follow it; if your network routes it \
             to its holder, set --external",
            network.trunc()
        ));
    } else if address.is_ipv4() && [network.network(), network.broadcast()].contains(&address) {
        return Err(format!("it is no host address of {}", network.trunc()));
    }
    // keepalived adds it as a host address, and removes no other.
    let is_static = |network: &IpNet| network.addr() == address && network.prefix_len() < network.max_prefix_len();
    if let Some((network, interface)) = host.interfaces.iter().find(|(network, _)| is_static(network)) {
        return Err(format!(
            "{interface} has it as {network}, so this server would keep it in a takeover: remove it from the host's \
             network configuration"
        ));
    }
    if let Some(peer) = candidacy.peers.iter().find(|peer| !network.contains(*peer)) {
        return Err(format!(
            "the candidate at {peer} is not in {}; an address floats only within one network",
            network.trunc()
        ));
    }
    let yielded = yield_file(host.data_dir, address);
    let [script, yielded] = [script, &yielded].map(|path| path.display().to_string());
    if let Some(path) = [&script, &yielded]
        .into_iter()
        .find(|path| path.contains([' ', '"', '\'', '\\', '$', '\n']))
    {
        return Err(format!("keepalived's configuration cannot hold the path {path:?}"));
    }
    let name = format!("fed-{}", FloatingAddress::id(address));
    let port = candidacy.record.port;
    let peers = String::from_iter(candidacy.peers.iter().map(|peer| format!("        {peer}\n")));
    let (router_id, priority) = (
        candidacy.record.router_id_of(address),
        240 - 20 * candidacy.rank.min(10),
    );
    Ok(format!(
        r#"
vrrp_script {name}-asterisk {{
    script "{script} listens {address} {port}"
    user nobody
    interval 1
    timeout 2
    fall 1
    rise 1
    init_fail
}}
track_file {name}-yield {{
    file "{yielded}"
    weight 0
}}
vrrp_instance {name} {{
    version 3
    state BACKUP
    nopreempt
    interface {interface}
    virtual_router_id {router_id}
    priority {priority}
    advert_int 0.3
    unicast_src_ip {own}
    unicast_peer {{
{peers}    }}
    check_unicast_src
    promote_secondaries
    higher_prio_send_advert true
    garp_master_refresh 10
    notify_master "{script} source-port {address} {port}" root
    virtual_ipaddress {{
        {address} dev {interface}
    }}
    track_script {{
        {name}-asterisk
    }}
    track_file {{
        {name}-yield
    }}
}}
"#
    ))
}
