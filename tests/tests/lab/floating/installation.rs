//! The manual's procedures: a server's present address under systemd, and an address that something else moves.

use std::fs;
use std::net::{IpAddr, SocketAddr};

use anyhow::{Context, Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::{Baresip, Container, Lab, Namespace, Version, finish};
use fed_tests::phone::{Leg, Phone};

use super::site::{IP, call, call_each_other, desk_phone, fixed_phone, let_calls_age, resumed};
use crate::checks::setup::{attempt, boot, phone, set_up};
use crate::support::carrier::contains;
use crate::support::parties::hear_each_other;
use crate::support::{DEADLINE, Roles, append_config, kill_server, no_channels};

const INSTALL: &str = "fed-node floating-address install";

fn sh(namespace: &Namespace, script: &str) -> Result<String> {
    finish(namespace.command("sh").args(["-ec", script]))
}

/// Moves a server's own transports and its node to `own`, port 5070.
fn move_server(server: &Container, own: IpAddr) -> Result<()> {
    let path = server.file("/etc/fed-node/fed-node.toml");
    let mut config: toml::Table = fs::read_to_string(&path)?.parse()?;
    for (section, port) in [("peer", 7401), ("sip", 5070)] {
        let keys = config.entry(section).or_insert(toml::Table::new().into());
        let keys = keys.as_table_mut().context("not a table")?;
        keys.insert("advertise".to_owned(), format!("{own}:{port}").into());
    }
    fs::write(path, config.to_string())?;
    server.sh("sed -i '/^bind=/s/:5060/:5070/' /etc/asterisk/pjsip.conf; systemctl restart asterisk")?;
    eventually(DEADLINE, || server.sh("asterisk -rx 'core waitfullybooted'"))?;
    server.sh("systemctl restart fed-node")?;
    let moved = format!("fed-node sql 'SELECT sip_address FROM nodes' | grep {own}:5070");
    eventually(DEADLINE, || server.sh(&moved)).map(drop)
}

fn connect(caller: &Phone, server: SocketAddr, callee: &Phone) -> Result<[Leg; 2]> {
    let mut placed = caller.call(server, callee.id())?;
    placed.wait_answer(DEADLINE)?;
    let incoming = callee.incoming(DEADLINE)?;
    hear_each_other((caller, placed.rtp()), (callee, incoming.rtp()))?;
    Ok([Leg::Placed(placed.into()), Leg::Received(incoming.into())])
}

pub(super) fn a_servers_present_address_floats_under_systemd(lab: &mut Lab) -> Result<()> {
    let (first, second) = (boot(lab, Version::V22, 1)?, boot(lab, Version::V22, 2)?);
    set_up(&first, "")?;
    set_up(&second, &format!("--join {}", first.sh("fed-node token join")?.trim()))?;
    let (ann, bob) = (phone(lab, &first, "ann")?, phone(lab, &first, "bob")?);
    let (ip, address) = (first.ip, SocketAddr::new(first.ip, 5060));
    let add = format!("fed-node floating-address add {ip} --candidate pbx1 pbx2");
    contains(&attempt(&first, &add)?.1, "another address of its own")?;

    move_server(&second, second.ip)?;
    sh(&first.namespace, "ip address add 10.77.0.41/24 dev eth0")?;
    move_server(&first, [10, 77, 0, 41].into())?;
    first.sh(&add)?;
    let is_refused = |why| {
        let (code, said) = attempt(&first, INSTALL)?;
        let is_untouched = !first.file("/etc/asterisk/fed-floating.conf").exists();
        ensure!(code != 0 && said.contains(why) && is_untouched, "{said}");
        Ok(())
    };
    is_refused("remove it from the host's network configuration")?;
    let replace = "ip -4 address flush dev eth0; ip address add 10.77.0.41/24 dev eth0";
    sh(&first.namespace, replace)?;
    first.sh("echo vrrp_strict >/etc/keepalived/keepalived.conf")?;
    is_refused("forbids unicast peers")?;
    first.sh("rm /etc/keepalived/keepalived.conf")?;
    let is_held_by = |holder: &str| {
        let ready = "fed-node sql 'SELECT sum(ready) FROM floating_holders' | grep -w 2";
        let held = format!("floating address {ip} is held by {holder}");
        eventually(DEADLINE, || {
            contains(&second.sh(&format!("{ready}; fed-node status"))?, &held)
        })
    };
    first.sh(&format!("{INSTALL}; systemctl is-enabled keepalived"))?;
    let arrived = format!("ip address | grep {ip}/32 || ! journalctl --unit keepalived >&2");
    eventually(DEADLINE, || first.sh(&arrived))?;
    second.sh(INSTALL)?;
    is_held_by("pbx1")?;
    for phone in [&ann, &bob] {
        phone.support_replaces(true);
        phone.register_for(address, 3_600)?;
    }
    let tied = "fed-node sql \"SELECT count(*) FROM bindings WHERE contact LIKE '%fed-float%'\" | grep -w 2";
    eventually(DEADLINE, || second.sh(tied)).context("the refreshed contacts are not on the floating address")?;
    ann.register_for(address, 3_600)?;
    first.sh("fed-node sql 'SELECT count(*) FROM contacts' | grep -w 2")?;
    // Repeating it moves nothing.
    first.sh(INSTALL)?;
    is_held_by("pbx1")?;
    for server in [&first, &second] {
        contains(&attempt(server, "fed-node doctor --all")?.1, "ok    floating addresses")?;
    }

    let mut legs = connect(&ann, address, &bob)?;
    let_calls_age();
    for holder in ["pbx2", "pbx1"] {
        first.sh(&format!("fed-node floating-address rehearse {ip}"))?;
        legs.iter_mut().try_for_each(|leg| leg.wait_replaced(DEADLINE))?;
        hear_each_other((&ann, legs[0].rtp()), (&bob, legs[1].rtp()))?;
        is_held_by(holder)?;
        let_calls_age();
    }
    first.sh("kill -KILL $(systemctl show --value -p MainPID asterisk); systemctl stop asterisk")?;
    legs.iter_mut().try_for_each(|leg| leg.wait_replaced(DEADLINE))?;
    hear_each_other((&ann, legs[0].rtp()), (&bob, legs[1].rtp()))?;
    legs[0].end()?;
    connect(&bob, address, &ann)?[0].end()?;

    second.sh(&format!("fed-node floating-address remove {ip} --yes; {INSTALL}"))?;
    eventually(DEADLINE, || second.sh(&format!("! ip address | grep {ip}/"))).map(drop)
}

pub(super) fn another_mechanism_moves_an_address_with_tls(lab: &mut Lab) -> Result<()> {
    let add = format!("floating-address add {IP} --external --tls-port 5061 --candidate h1 h2");
    Roles::new(lab, 0, 1).run(&add)?;
    for index in 0..2 {
        let host = &lab.hosts[index];
        let certificate = format!(
            "cd {}; openssl req -x509 -newkey rsa:2048 -nodes -subj /CN={IP} -out phones.pem -keyout phones.key
             chmod a+r phones.*",
            host.asterisk.etc().display()
        );
        sh(&host.namespace, &certificate)?;
        let tls = "[tls]\ntype=transport\nprotocol=tls\nbind=0.0.0.0:5071\nmethod=sslv23\n\
                   cert_file=/etc/asterisk/phones.pem\npriv_key_file=/etc/asterisk/phones.key\n";
        append_config(lab, host, "pjsip.conf", tls)?;
        let etc = host.folder.join("host-etc");
        (host.node()?).run(&["floating-address", "install", "--etc", &etc.to_string_lossy()])?;
        ensure!(!etc.join("keepalived").exists(), "keepalived was set up");
    }
    let give = |lab: &Lab, host: usize| {
        sh(&lab.hosts[host].namespace, &format!("ip address add {IP}/32 dev eth0"))?;
        sh(lab.phones(), "ip neighbour flush all")
    };
    let far = fixed_phone(lab, "far", 2)?;
    lab.add_user(0, "tess", &[])?;
    let rings_over_tls = |lab: &Lab, holder: usize| {
        let phone = Baresip::by_name(lab, "tess", &format!("{IP}:5061;transport=tls"), 3_600)?;
        eventually(DEADLINE, || lab.hosts[2].expect_located("tess", &lab.hosts[holder]))?;
        let mut placed = far.connect("tess")?;
        phone.hears()?;
        placed.hang_up()?;
        no_channels(&[&lab.hosts[2]])
    };
    give(lab, 0)?;
    let ann = desk_phone(lab, "ann")?;
    rings_over_tls(lab, 0)?;
    let mut conversation = call(&ann, &far)?;
    let_calls_age();

    kill_server(lab, 0)?;
    give(lab, 1)?;
    resumed(&mut conversation)?;
    conversation.hang_up(0)?;
    call_each_other(&far, &ann)?;
    rings_over_tls(lab, 1)?;
    no_channels(&[&lab.hosts[1], &lab.hosts[2]])
}
