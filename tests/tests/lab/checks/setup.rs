//! `setup` and the unit under a real systemd.
//!
//! `FED_TARBALL` names a release, which also runs on Debian 11. The debug build does not. The third server is the first
//! of `FED_LAB_ASTERISKS`, or else Debian's with the file owners of `make install`.

use std::fs;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::{Container, Lab, Version, fed_node_binary, finish, password_of, replacements};
use fed_tests::phone::{Phone, Transport};

use super::{database, is_green};
use crate::support::DEADLINE;
use crate::support::parties::hear_each_other;

const SETUP: &str = "/root/release/fed-node setup";
const ASTERISK_STARTED: &str = "asterisk -rx 'core show settings' | grep 'Startup time'";
/// Every file that `setup` may write, and the processes that it may restart. Test calls rewrite the file of queues.
const STATE: &str = "find /etc/asterisk /etc/fed-node /etc/systemd /usr/local -type f \
    ! -name fed-queues.conf -printf '%p %T@ %m\\n'; systemctl show -p MainPID fed-node asterisk";

pub(crate) fn boot(lab: &Lab, version: Version, number: u8) -> Result<Container> {
    let server = Container::boot(lab, version, &format!("pbx{number}"), 30 + number)?;
    server.sh("mkdir /root/release")?;
    match std::env::var_os("FED_TARBALL") {
        Some(tarball) => {
            fs::copy(tarball, server.file("/root/release.tar.gz"))?;
            server.sh("tar -xf /root/release.tar.gz --strip-components=1 -C /root/release")?;
        }
        None => drop(fs::copy(fed_node_binary()?, server.file("/root/release/fed-node"))?),
    }
    Ok(server)
}

/// The exit code, and both outputs.
pub(crate) fn attempt(server: &Container, script: &str) -> Result<(i32, String)> {
    let output = server.try_sh(&format!("exec 2>&1; {script}"))?;
    Ok((
        output.status.code().context("killed")?,
        String::from_utf8(output.stdout)?,
    ))
}

pub(crate) fn set_up(server: &Container, flags: &str) -> Result<String> {
    let (code, said) = attempt(server, &format!("umask 077; {SETUP} --yes {flags}"))?;
    let journal = || {
        server
            .sh("journalctl -u fed-node --no-pager | tail -n 30")
            .unwrap_or_default()
    };
    ensure!(code == 0, "{said}\n{}", journal());
    ensure!(said.lines().count() < 70, "{said}");
    eprintln!("{said}");
    Ok(said)
}

pub(crate) fn phone(lab: &Lab, server: &Container, id: &str) -> Result<Phone> {
    server.sh(&format!(
        "echo {} | fed-node user add {id} --password-stdin",
        password_of(id)
    ))?;
    let phone = lab.phone(id, &password_of(id), Transport::Udp)?;
    phone.register(sip(server))?;
    Ok(phone)
}

fn sip(server: &Container) -> SocketAddr {
    SocketAddr::new(server.ip, 5060)
}

pub(super) fn three_servers_need_one_command_each(lab: &mut Lab) -> Result<()> {
    let oldest = std::env::var_os("FED_TARBALL").map_or(Version::V22, |_| Version::V16);
    let built = replacements()?.first().copied();
    let [first, second, third] = [(oldest, 1), (Version::V22, 2), (built.unwrap_or(Version::V22), 3)]
        .map(|(version, number)| boot(lab, version, number));
    let (first, second, third) = (first?, second?, third?);
    if built.is_none() {
        third.sh("chown -R root: /etc/asterisk; chmod -R go+rX /etc/asterisk")?;
    }

    nothing_changes_without_consent_or_with_obstacles(&first)?;
    set_up(&first, "")?;
    let codes = first.sh("fed-node feature-codes show default")?;
    ensure!(codes.contains("*97") && codes.contains("*42"), "{codes}");
    first
        .sh("fed-node feature-codes add default")
        .context("a script for a release whose setup added no codes")?;
    ensure!(
        first.sh("fed-node setting get realm")?.trim() == "asterisk",
        "the realm of its phones is lost"
    );
    second.sh(&format!(
        "printf '{OWN_EXTENSION}' >>/etc/asterisk/pjsip.conf; printf '{OWN_DIALPLAN}' >>/etc/asterisk/extensions.conf"
    ))?;
    fs::write(second.file("/root/token"), first.sh("fed-node token join")?)?;
    let said = set_up(&second, "--join - </root/token")?;
    ensure!(
        said.contains("third voter") && said.contains("1 extension(s) of its own"),
        "{said}"
    );
    let flags = format!("--join {}", first.sh("fed-node token join")?.trim());
    set_up(&third, &flags)?;
    let check = first.sh("fed-node check calls -o json")?;
    is_green(&serde_json::from_str(&check)?, 3)?;

    let before = third.sh(STATE)?;
    ensure!(set_up(&third, &flags)?.contains("Nothing needs to change"));
    let after = third.sh(STATE)?;
    let changed = Vec::from_iter(after.lines().filter(|line| !before.contains(line)));
    ensure!(after == before, "a second run has changed {changed:?}");
    let own = "/etc/systemd/system/fed-node.service.d/20-own.conf";
    third.sh(&format!(
        "printf '[Service]\\nEnvironment=FED_DATA_DIR=/srv\\n' >{own}; systemctl daemon-reload"
    ))?;
    let (code, said) = attempt(&third, &format!("{SETUP} --yes"))?;
    ensure!(code == 2 && said.contains("settings of its own"), "{said}");
    third.sh(&format!("rm {own}; systemctl daemon-reload"))?;
    third.sh("systemctl disable --now fed-node; rm /usr/local/bin/fed-node")?;
    ensure!(!set_up(&third, "")?.contains("restart Asterisk"));

    for (server, other) in [(&first, &second), (&second, &first)] {
        the_unit_protects_the_host_and_the_calls(lab, server, other)?;
    }
    Ok(())
}

/// Its jail has banned the first server.
const FAIL2BAN: &str = r#"#!/bin/sh
case "$*" in
status) printf 'Status\n|- Number of jail:\t2\n`- Jail list:\tasterisk, sshd\n' ;;
status*) printf '`- Actions\n   `- Banned IP list:\t198.51.100.7 fd00:77::31\n' ;;
*) echo 'No IP address/network is ignored' ;;
esac
"#;

pub(super) fn a_server_that_the_leader_cannot_reach_stops_first_and_ipv6_alone_is_enough(lab: &mut Lab) -> Result<()> {
    let (first, second) = (boot(lab, Version::V22, 1)?, boot(lab, Version::V22, 2)?);
    for (server, number) in [(&first, 31), (&second, 32)] {
        let script = format!(
            "ip -4 address flush dev eth0; ip address replace fd00:77::{number}/64 dev eth0 nodad
             ip -6 route add default via fd00:77::1"
        );
        finish(server.namespace.command("sh").args(["-ec", &script]))?;
        server.sh("systemctl restart asterisk")?;
        eventually(DEADLINE, || server.sh("asterisk -rx 'core waitfullybooted'"))?;
    }
    set_up(&first, "")?;
    let token = first.sh("fed-node token join 2>/root/hint; grep -q 'setup --join' /root/hint")?;
    let flags = format!("--join {}", token.trim());

    let nft = |script: &str| finish(second.namespace.command("nft").arg(script));
    let state = || attempt(&second, &format!("{STATE}; getent passwd fed-node"));
    let before = state()?;
    nft("table inet wall { chain input { type filter hook input priority 0; tcp dport 7401 drop; }; }")?;
    let closed = attempt(&second, &format!("{SETUP} --yes {flags}"))?;
    nft("delete table inet wall")?;
    let misdirected = attempt(&second, &format!("{SETUP} --yes {flags} --address fd00:77::99"))?;
    for (code, said) in [closed, misdirected] {
        ensure!(code == 2 && said.contains("cannot connect to this server"), "{said}");
    }
    ensure!(state()? == before && first.sh("fed-node status")?.starts_with("1 of 1"));

    ensure!(set_up(&second, &flags)?.contains("leader reaches it at [fd00:77::32]:7401"));
    is_green(&serde_json::from_str(&first.sh("fed-node check calls -o json")?)?, 2)?;

    fs::write(second.file("/usr/local/bin/fail2ban-client"), FAIL2BAN)?;
    let (code, said) = attempt(
        &second,
        &format!("chmod 755 /usr/local/bin/fail2ban-client; {SETUP} --yes"),
    )?;
    let parts = [
        "fail2ban has the jail asterisk",
        "has banned fd00:77::31, the address of server pbx1",
    ];
    ensure!(code == 10 && parts.iter().all(|part| said.contains(part)), "{said}");

    // As after `fed-node join` from the tarball.
    second.sh("rm /usr/local/bin/fail2ban-client; systemctl stop fed-node; chown -R root /var/lib/fed-node")?;
    ensure!(set_up(&second, "")?.contains("give /var/lib/fed-node to the account"));
    Ok(())
}

/// It has few files, no transport, a mailbox, and its endpoints only in a database.
pub(super) fn a_pbx_in_roots_folder_is_set_up_in_one_run_and_gets_its_files_back(lab: &mut Lab) -> Result<()> {
    let server = boot(lab, Version::V22, 1)?;
    // SQLite resolves links, and so would not find the container's folder.
    database::write(&server.file("/etc/asterisk"), lab.logs(), "200")?;
    fs::copy(lab.logs().join("own.db"), server.file("/var/spool/asterisk/own.db"))?;
    server.sh(&format!(
        "cd /etc/asterisk; printf '{OWN_DIALPLAN} same => n,VoiceMail(200)\\nexten => *97,1,Hangup()\\n' >extensions.conf
         rm http.conf ari.conf queues.conf cdr_manager.conf; chown asterisk /var/spool/asterisk/own.db
         chown -R root: .; chmod -R go+rX .; systemctl restart asterisk"
    ))?;
    eventually(DEADLINE, || server.sh("asterisk -rx 'core waitfullybooted'"))?;
    let files = "cd /etc/asterisk; for file in *.conf; do
        [ ! -s $file ] || [ $file != ${file#fed-} ] || echo $(stat -c '%U:%G %a' $file; md5sum $file); done";
    let before = server.sh(files)?;

    let said = set_up(&server, "")?;
    ensure!(said.contains("1 extension(s) of its own"), "{said}");
    let codes = server.sh("fed-node feature-codes list -o json")?;
    ensure!(
        said.contains("has its own *97") && codes.trim() == "[]",
        "{said}{codes}"
    );
    server.sh("fed-node adopt")?;
    // This PBX has no trunk.
    let (_, report) = attempt(&server, "fed-node doctor")?;
    ensure!(
        report.contains("WARN  home: no emergency number is known here") && report.contains(" 1 to fix, 0 broken"),
        "{report}"
    );
    lab.phone("200", &password_of("200"), Transport::Udp)?
        .register(sip(&server))?;

    // An upgrade from the tarball replaces the stanzas of an earlier release, without a restart of Asterisk.
    let (current, started) = (server.sh(files)?, server.sh(ASTERISK_STARTED)?);
    server.sh(
        r"sed -i 's/^; Stanzas, revision.*/[fed-earlier]\nexten => 1,1,NoOp()/' /etc/asterisk/extensions.conf
        asterisk -rx 'dialplan reload'; asterisk -rx 'dialplan show fed-earlier' | grep NoOp",
    )?;
    let (_, said) = attempt(&server, &format!("{SETUP} --yes"))?;
    ensure!(
        server.sh(files)? == current && server.sh(ASTERISK_STARTED)? == started,
        "{said}"
    );
    ensure!(
        !server.sh("asterisk -rx 'dialplan show fed-earlier'")?.contains("NoOp"),
        "{said}"
    );

    // Its endpoint needs the transports that setup has added.
    server.sh("systemctl stop fed-node; fed-node asterisk-config --remove")?;
    let after = server.sh(files)?;
    let changed = Vec::from_iter(after.lines().filter(|line| !before.contains(line)));
    ensure!(
        matches!(changed[..], [only] if only.ends_with(" pjsip.conf")),
        "{changed:?}"
    );
    Ok(())
}

const OWN_EXTENSION: &str = "[200]\\ntype=endpoint\\ncontext=own\\nauth=200\\naors=200\\nallow=ulaw\\n[200]\\ntype=aor\\n\
    max_contacts=1\\n[200]\\ntype=auth\\nusername=200\\npassword=own-secret\\n";
const OWN_DIALPLAN: &str = "[own]\\nexten => 200,1,Dial(PJSIP/200)\\n";

fn nothing_changes_without_consent_or_with_obstacles(server: &Container) -> Result<()> {
    let state = || attempt(server, &format!("{STATE}; getent passwd fed-node"));
    server.sh("cp -p /etc/asterisk/modules.conf /root; sed -i '/^.modules./a noload => app_dial.so' /etc/asterisk/modules.conf")?;
    let (before, listener) = (
        state()?,
        server
            .namespace
            .enter(|| std::net::TcpListener::bind("0.0.0.0:7401"))??,
    );
    let (code, said) = attempt(server, &format!("{SETUP} --yes --join fed1j.nonsense"))?;
    let names_all = ["app_dial.so", "7401 is not available", "invalid join token", "UDP 5060"]
        .iter()
        .all(|word| said.contains(word));
    ensure!(code == 2 && names_all && state()? == before, "{said}");
    drop(listener);
    server.sh("mv /root/modules.conf /etc/asterisk")?;
    let before = state()?;
    for (flags, expected) in [("", 2), ("--dry-run", 0)] {
        let (code, said) = attempt(server, &format!("{SETUP} {flags}"))?;
        ensure!(
            code == expected && said.contains("restart Asterisk") && state()? == before,
            "{said}"
        );
    }
    Ok(())
}

fn the_unit_protects_the_host_and_the_calls(lab: &Lab, server: &Container, other: &Container) -> Result<()> {
    const PID: &str = "$(systemctl show --value -p MainPID fed-node)";
    let status = server.sh(&format!("cat /proc/{PID}/status"))?;
    for line in ["CapBnd:\t0000000000000400", "NoNewPrivs:\t1"] {
        ensure!(
            status.contains(line) && !status.contains("Uid:\t0\t"),
            "no {line:?} in {status}"
        );
    }
    let (code, said) = attempt(server, &format!("nsenter --mount --target {PID} touch /etc/asterisk/x"))?;
    ensure!(
        code != 0 && said.contains("Read-only"),
        "the sandbox is not in effect: {said}"
    );
    // These start child processes under the filter for system calls.
    server.sh("fed-node sql 'SELECT count(*) FROM channels'")?;

    let (ann, bob) = (
        phone(lab, other, &lab.name("ann"))?,
        phone(lab, server, &lab.name("bob"))?,
    );
    let connect = || {
        let mut call = ann.call(sip(other), bob.id())?;
        call.wait_answer(DEADLINE)?;
        let incoming = bob.incoming(DEADLINE)?;
        hear_each_other((&ann, call.rtp()), (&bob, incoming.rtp())).map(|()| (call, incoming))
    };
    let is_located = || {
        let said = other.sh(&format!("fed-node route {} --from {}", bob.id(), ann.id()))?;
        ensure!(said.contains(&server.ip.to_string()) || said.contains("pbx"), "{said}");
        Ok(())
    };
    eventually(DEADLINE, is_located)?;
    let (mut call, incoming) = connect()?;
    server.sh("systemctl restart fed-node")?;
    connect()?.0.hang_up().context("a call just after the restart")?;

    server.sh(&format!("kill -STOP {PID}"))?;
    eventually(Duration::from_secs(150), || {
        let shown = server.sh("systemctl show -p NRestarts -p ActiveState fed-node; fed-node health")?;
        ensure!(
            shown.contains("NRestarts=1") && shown.contains("=active"),
            "the watchdog has not acted: {shown}"
        );
        Ok(())
    })?;
    let heard = || {
        [
            call.rtp().heard_from(bob.voice()),
            incoming.rtp().heard_from(ann.voice()),
        ]
    };
    let before = heard();
    eventually(DEADLINE, || {
        ensure!(
            heard().iter().zip(before).all(|(now, before)| *now > before + 20),
            "the first call is silent"
        );
        Ok(())
    })?;
    call.hang_up()
}
