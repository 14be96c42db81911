//! Finds the inode of a loopback TCP socket by its addresses.

use std::{io, net::SocketAddr};

use netlink_packet_core::{NLM_F_REQUEST, NetlinkHeader, NetlinkMessage, NetlinkPayload};
use netlink_packet_sock_diag::{
    SockDiagMessage,
    constants::{AF_INET, IPPROTO_TCP},
    inet::{ExtensionFlags, InetRequest, SocketId, StateFlags},
};
use netlink_sys::Socket;
use nix::libc::NETLINK_SOCK_DIAG;

/// Returns `None` if the socket has been closed. Both addresses are needed, because an earlier connection from the same
/// port stays in TIME_WAIT for a minute.
pub(super) fn inode(local: SocketAddr, remote: SocketAddr) -> Option<u64> {
    let inode = query(local, remote).ok().or_else(|| scan(local, remote));
    inode.filter(|inode| *inode != 0)
}

/// A hash lookup through socket diagnostics, which a container or a kernel may lack.
fn query(local: SocketAddr, remote: SocketAddr) -> io::Result<u64> {
    let request = InetRequest {
        family: AF_INET,
        protocol: IPPROTO_TCP,
        extensions: ExtensionFlags::empty(),
        states: StateFlags::all(),
        socket_id: SocketId {
            source_port: local.port(),
            destination_port: remote.port(),
            source_address: local.ip(),
            destination_address: remote.ip(),
            interface_id: 0,
            // Any socket with these addresses.
            cookie: [0xff; 8],
        },
    };
    let mut header = NetlinkHeader::default();
    header.flags = NLM_F_REQUEST;
    let mut message = NetlinkMessage::new(header, SockDiagMessage::InetRequest(request).into());
    message.finalize();
    let mut bytes = vec![0; message.buffer_len()];
    message.serialize(&mut bytes);

    let socket = Socket::new(NETLINK_SOCK_DIAG)?;
    socket.connect(&netlink_sys::SocketAddr::new(0, 0))?;
    socket.send(&bytes, 0)?;
    let mut reply = vec![0; 4_096];
    let length = socket.recv(&mut reply, 0)?;
    let reply = NetlinkMessage::<SockDiagMessage>::deserialize(&reply[..length]).map_err(io::Error::other)?;
    match reply.payload {
        NetlinkPayload::InnerMessage(SockDiagMessage::InetResponse(found)) => Ok(found.header.inode.into()),
        NetlinkPayload::Error(error) => Err(error.to_io()),
        _ => Err(io::ErrorKind::InvalidData.into()),
    }
}

/// Reads the table of all connections. With tens of thousands, that is slow enough to time out the nodes' requests.
fn scan(local: SocketAddr, remote: SocketAddr) -> Option<u64> {
    let table = std::fs::read_to_string("/proc/net/tcp").ok()?;
    let addresses = format!(": 0100007F:{:04X} 0100007F:{:04X} ", local.port(), remote.port());
    let (_, rest) = table.split_once(&addresses)?;
    rest.split_whitespace().nth(6)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use std::{
        net::{Ipv4Addr, TcpListener, TcpStream},
        os::{fd::AsRawFd, unix::fs::MetadataExt},
    };

    use super::*;

    #[test]
    fn the_query_and_the_scan_find_the_same_socket() {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port");
        let remote = listener.local_addr().expect("an address");
        let stream = TcpStream::connect(remote).expect("a connection");
        let local = stream.local_addr().expect("an address");
        let file = std::fs::metadata(format!("/proc/self/fd/{}", stream.as_raw_fd()));
        let expected = file.expect("a socket").ino();
        assert_eq!(query(local, remote).expect("the kernel replies"), expected);
        assert_eq!(scan(local, remote), Some(expected));
    }
}
