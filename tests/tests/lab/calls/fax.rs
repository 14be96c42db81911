//! Fax by T.38 between servers.

use std::net::UdpSocket;

use anyhow::{Context, Result, ensure};
use fed_tests::lab::Lab;

use crate::pickup::talk;
use crate::runner::{Case, gate};
use crate::support::{DEADLINE, Roles, in_both_roles};
use crate::topologies::OFFICE;

pub(crate) fn cases() -> Vec<Case> {
    vec![
        gate(&OFFICE)
            .once(a_call_switches_to_t38_and_carries_its_packets)
            .owning("fax"),
    ]
}

fn a_call_switches_to_t38_and_carries_its_packets(lab: &mut Lab) -> Result<()> {
    Roles::new(lab, 0, 1).run("profile add fax --set t38_udptl=yes --set t38_udptl_ec=redundancy")?;
    in_both_roles(lab, |t| {
        let (ann, bob) = (
            t.user("ann", t.near, "--profile fax")?,
            t.user("bob", t.far, "--profile fax")?,
        );
        let (sender, receiver) = (ann.phone.enable_fax()?, bob.phone.enable_fax()?);
        let (mut call, incoming) = (ann.connect(&bob.number)?, bob.incoming()?);
        talk((&ann, call.rtp()), (&bob, incoming.rtp()))?;
        let answer = call.switch_to_fax()?;
        let port = answer
            .lines()
            .find_map(|line| line.strip_prefix("m=image ")?.split(' ').next()?.parse().ok());
        sender.send_to(&udptl(b"page"), (t.near.ip, port.context("no T.38 in the answer")?))?;
        let relay = receives(&receiver, b"page")?;
        receiver.send_to(&udptl(b"okay"), relay)?;
        receives(&sender, b"okay")?;
        call.hang_up()
    })
}

/// The first packet of a stream, without redundancy.
fn udptl(data: &[u8; 4]) -> Vec<u8> {
    [&[0, 0, 4], &data[..], &[0, 0]].concat()
}

fn receives(socket: &UdpSocket, data: &[u8; 4]) -> Result<std::net::SocketAddr> {
    let mut packet = [0; 64];
    socket.set_read_timeout(Some(DEADLINE))?;
    let (_, from) = socket.recv_from(&mut packet).context("no UDPTL packet")?;
    ensure!(packet[3..7] == *data, "{packet:?}");
    Ok(from)
}
