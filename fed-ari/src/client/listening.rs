//! Who listens at a port of this machine.
//!
//! The kernel is asked for the listening sockets alone. Its files in `/proc/net` tell of every connection as well, and are written by a walk through a table
//! that is as large as the machine's memory suggests: ten milliseconds of processor time for one look.

use std::io;
use std::net::SocketAddr;

use netlink_packet_core::{NLM_F_DUMP, NLM_F_REQUEST, NetlinkHeader, NetlinkMessage, NetlinkPayload};
use netlink_packet_sock_diag::{
    SockDiagMessage,
    constants::{AF_INET, AF_INET6, IPPROTO_TCP},
    inet::{ExtensionFlags, InetRequest, SocketId, StateFlags},
};
use netlink_sys::Socket;
use nix::libc::NETLINK_SOCK_DIAG;
use procfs::net::{TcpNetEntry, TcpState};

/// A listening socket: where, and the account that made it.
pub(super) type Listening = (SocketAddr, u32);

/// The sockets that listen at this port.
///
/// # Errors
/// When the kernel tells in neither way.
pub(super) fn at_port(port: u16) -> io::Result<Vec<Listening>> {
    ask(port).or_else(|error| {
        tracing::debug!(%error, "socket diagnostics are unavailable; reading the kernel's socket tables");
        read(port)
    })
}

/// By `NETLINK_SOCK_DIAG`, which a container or a kernel may do without.
fn ask(port: u16) -> io::Result<Vec<Listening>> {
    let mut found = Vec::new();
    for (family, mut socket_id) in [(AF_INET, SocketId::new_v4()), (AF_INET6, SocketId::new_v6())] {
        socket_id.source_port = port;
        ask_for(
            InetRequest {
                family,
                protocol: IPPROTO_TCP,
                extensions: ExtensionFlags::empty(),
                states: StateFlags::LISTEN,
                socket_id,
            },
            &mut found,
        )?;
    }
    Ok(found)
}

fn ask_for(request: InetRequest, found: &mut Vec<Listening>) -> io::Result<()> {
    let socket = Socket::new(NETLINK_SOCK_DIAG)?;
    socket.connect(&netlink_sys::SocketAddr::new(0, 0))?;
    let mut header = NetlinkHeader::default();
    header.flags = NLM_F_REQUEST | NLM_F_DUMP;
    let mut question = NetlinkMessage::new(header, SockDiagMessage::InetRequest(request).into());
    question.finalize();
    let mut bytes = vec![0; question.buffer_len()];
    question.serialize(&mut bytes);
    socket.send(&bytes, 0)?;
    // The kernel puts as many answers into one message as find room.
    let mut answers = vec![0; 32 << 10];
    loop {
        let length = socket.recv(&mut answers, 0)?;
        let mut rest = &answers[..length];
        while !rest.is_empty() {
            let answer = NetlinkMessage::<SockDiagMessage>::deserialize(rest).map_err(io::Error::other)?;
            match answer.payload {
                NetlinkPayload::InnerMessage(SockDiagMessage::InetResponse(socket)) => {
                    let id = &socket.header.socket_id;
                    found.push(((id.source_address, id.source_port).into(), socket.header.uid));
                }
                NetlinkPayload::Done(_) => return Ok(()),
                NetlinkPayload::Error(error) => return Err(error.to_io()),
                _ => {}
            }
            // Each message begins at a multiple of four bytes.
            let length = (answer.header.length as usize).next_multiple_of(4).max(4);
            rest = rest.get(length..).unwrap_or_default();
        }
    }
}

/// From `/proc/net`.
fn read(port: u16) -> io::Result<Vec<Listening>> {
    let v4 = procfs::net::tcp().map_err(io::Error::other)?;
    // A machine without IPv6 has no such table.
    let v6 = procfs::net::tcp6().unwrap_or_default();
    let listens = |entry: &TcpNetEntry| entry.state == TcpState::Listen && entry.local_address.port() == port;
    let all = v4.into_iter().chain(v6).filter(listens);
    Ok(all.map(|entry| (entry.local_address, entry.uid)).collect())
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, Ipv6Addr, TcpListener, TcpStream};

    use super::*;

    #[test]
    fn both_ways_tell_of_the_same_sockets() {
        let v4 = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port");
        let at = v4.local_addr().expect("bound");
        let connected = TcpStream::connect(at).expect("it listens");
        let mut expected = vec![at];
        // Where the machine has IPv6.
        let v6 = TcpListener::bind((Ipv6Addr::LOCALHOST, at.port()));
        expected.extend(v6.iter().map(|v6| v6.local_addr().expect("bound")));
        let asked = ask(at.port()).expect("the kernel answers");
        assert_eq!(asked, read(at.port()).expect("the kernel tells"));
        assert_eq!(asked.iter().map(|(at, _)| *at).collect::<Vec<_>>(), expected);
        drop((connected, v6));
        drop(v4);
        assert_eq!(ask(at.port()).expect("the kernel answers"), []);
    }
}
