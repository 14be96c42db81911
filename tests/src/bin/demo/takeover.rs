//! A server dies under two phones that know only its floating address.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::Lab;
use fed_tests::phone::{Leg, Transport};

use crate::{SOON, done};

pub(crate) fn show(lab: &mut Lab) -> Result<()> {
    println!("\nDan and eve know only the address 10.77.0.50, which keepalived moves from h3 to h2");
    let (clock, address) = (Instant::now(), SocketAddr::from(([10, 77, 0, 50], 5080)));
    lab.float(&[(address, &[2, 1])])?;
    done(clock, "fed-node floating-address add, and install at both");
    let phone = |user: &str, number: &str| {
        lab.add_user(0, user, &["--number", number])?;
        let phone = lab.phone_of(user, Transport::Udp)?;
        phone.support_replaces(true);
        eventually(SOON, || phone.register_for(address, 3_600))?;
        eventually(SOON, || lab.hosts[1].expect_located(user, &lab.hosts[2])).map(|_| phone)
    };
    let (dan, eve) = (phone("dan", "1004")?, phone("eve", "1005")?);
    let mut placed = dan.call(address, "1005")?;
    placed.wait_answer(SOON)?;
    let mut legs = [Leg::Placed(placed.into()), Leg::Received(eve.incoming(SOON)?.into())];
    // A call in its first half second is not resumed.
    std::thread::sleep(Duration::from_secs(1));

    let died = Instant::now();
    lab.kill_host(2)?;
    legs.iter_mut().try_for_each(|leg| leg.wait_replaced(SOON))?;
    legs[0].rtp().wait_voice(&eve, SOON)?;
    legs[1].rtp().wait_voice(&dan, SOON)?;
    ensure!(dan.invites() + eve.invites() == 1, "a phone rang again");
    done(
        died,
        "from the death of h3 until their conversation goes on at h2, without ringing",
    );
    legs[0].end()?;

    let clock = Instant::now();
    lab.network.plug("h3", true)?;
    lab.hosts[2].restart_asterisk()?;
    lab.hosts[2].restart_node()?;
    lab.hosts[2].start_keepalived()?;
    lab.wait_healthy(SOON)?;
    done(clock, "h3 is back, and the address stays at h2");
    Ok(())
}
