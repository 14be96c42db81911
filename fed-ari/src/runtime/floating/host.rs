//! This host's IP addresses. fed-node only reads them; keepalived or a cloud's agent sets them.

use std::{io, net::IpAddr};

use ipnet::IpNet;
use netlink_sys::{AsyncSocket, AsyncSocketExt, SocketAddr, TokioSocket};
use nix::{ifaddrs::getifaddrs, libc::NETLINK_ROUTE, sys::socket::SockaddrStorage};

/// `RTMGRP_IPV4_IFADDR` and `RTMGRP_IPV6_IFADDR`.
const ADDRESS_GROUPS: u32 = 0x10 | 0x100;

/// Each address with its prefix length, and the name of its interface.
///
/// # Errors
/// If the kernel refuses the request.
pub fn interfaces() -> io::Result<Vec<(IpNet, String)>> {
    let ip = |address: Option<SockaddrStorage>| {
        let address = address?;
        let v4 = address.as_sockaddr_in().map(|v4| IpAddr::V4(v4.ip()));
        v4.or_else(|| Some(IpAddr::V6(address.as_sockaddr_in6()?.ip())))
    };
    Ok(Vec::from_iter(getifaddrs()?.filter_map(|one| {
        let network = IpNet::with_netmask(ip(one.address)?, ip(one.netmask)?).ok()?;
        // An alias such as `eth0:1` is a label, and no interface.
        Some((network, one.interface_name.split(':').next()?.to_owned()))
    })))
}

/// The kernel's reports of added and removed addresses.
pub(super) struct Changes(Option<TokioSocket>);

impl Changes {
    pub(super) fn subscribe() -> Self {
        let open = || {
            let socket = TokioSocket::new(NETLINK_ROUTE)?;
            socket.socket_ref().bind(&SocketAddr::new(0, ADDRESS_GROUPS))?;
            Ok(socket)
        };
        let warn = |error: io::Error| tracing::warn!(%error, "failed to watch this host's addresses; polling them");
        Self(open().map_err(warn).ok())
    }

    /// Waits for a report. An error, such as an overrun, counts as one.
    pub(super) async fn next(&self) {
        let Some(socket) = &self.0 else {
            return std::future::pending().await;
        };
        let _ = socket.recv(&mut [0]).await;
    }
}
