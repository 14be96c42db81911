//! Free loopback ports, allocated so that concurrent test processes never get the same one.
//!
//! A process reserves a block of ports by binding an abstract Unix socket named after the block, which the kernel
//! releases when the process exits. Blocks keep the number of descriptors small in a process that needs many ports.

use std::io;
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::ops::Range;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::{Mutex, PoisonError};

const FIRST: u16 = 11_000;
const BLOCK_SIZE: u16 = 40;
const BLOCKS: u16 = 500;

/// `N` ports of 127.0.0.1 that were free for TCP and UDP a moment ago. While this process lives, no other call returns
/// them, in this or any other process.
///
/// They lie below the kernel's default ephemeral range, so that no outgoing connection takes one while its node is down.
///
/// # Errors
/// If no port is left.
pub fn free_ports<const N: usize>() -> io::Result<[u16; N]> {
    static ALLOCATOR: Mutex<Allocator> = Mutex::new(Allocator::new());
    let mut allocator = ALLOCATOR.lock().unwrap_or_else(PoisonError::into_inner);
    let mut ports = [0; N];
    for port in &mut ports {
        *port = allocator.next_port()?;
    }
    Ok(ports)
}

struct Allocator {
    reservations: Vec<UnixDatagram>,
    /// The rest of the latest block.
    unused: Range<u16>,
}

impl Allocator {
    const fn new() -> Self {
        Self {
            reservations: Vec::new(),
            unused: 0..0,
        }
    }

    fn next_port(&mut self) -> io::Result<u16> {
        let is_free = |port: &u16| {
            let address = (Ipv4Addr::LOCALHOST, *port);
            TcpListener::bind(address).is_ok() && UdpSocket::bind(address).is_ok()
        };
        loop {
            match self.unused.find(is_free) {
                Some(port) => return Ok(port),
                None => self.reserve_block()?,
            }
        }
    }

    fn reserve_block(&mut self) -> io::Result<()> {
        // Starting by process id makes it unlikely that a test gets the ports of the one that has just exited.
        let start = (std::process::id() % u32::from(BLOCKS)) as u16;
        for block in (start..BLOCKS).chain(0..start) {
            let first = FIRST + block * BLOCK_SIZE;
            match UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(format!("fed-test-ports-{first}"))?) {
                Ok(reservation) => {
                    self.reservations.push(reservation);
                    self.unused = first..first + BLOCK_SIZE;
                    return Ok(());
                }
                Err(error) if error.kind() == io::ErrorKind::AddrInUse => {}
                Err(error) => return Err(error),
            }
        }
        Err(io::Error::other("no free ports"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_port_is_given_twice_nor_one_that_somebody_uses() {
        let [used] = free_ports::<1>().expect("a port");
        let _user = TcpListener::bind((Ipv4Addr::LOCALHOST, used + 1));
        let mut ports = free_ports::<8>().expect("ports").to_vec();
        assert!(ports.iter().all(|port| (11_000..31_000).contains(port)), "{ports:?}");
        assert!(!ports.contains(&(used + 1)) && !ports.contains(&used), "{ports:?}");
        ports.sort_unstable();
        ports.dedup();
        assert_eq!(ports.len(), 8);
    }

    /// The two share nothing but the kernel, as those of two processes do, and start at the same block.
    #[test]
    fn two_allocators_never_return_the_same_unbound_port() {
        let mut allocators = [Allocator::new(), Allocator::new()];
        let mut seen = std::collections::BTreeSet::new();
        for turn in 0..usize::from(BLOCK_SIZE) * 3 {
            let port = allocators[turn % 2].next_port().expect("a port");
            assert!(seen.insert(port), "{port} was returned twice");
        }
    }
}
