//! The same office twice: configured by hand on one Asterisk, and provisioned in a federation of two.

use std::fmt::Write as _;
use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use fed_tests::eventually;
use fed_tests::lab::{Baresip, Host, Lab, Version, password_of};
use fed_tests::phone::{Phone, Transport};

use crate::topologies::NAMED;

pub(crate) const DEADLINE: Duration = Duration::from_secs(20);

const DIALPLAN: &str = include_str!("extensions.conf");

/// Name, number, a line for the endpoint in `pjsip.conf`, and the equivalent flags of `fed-node device set`.
const USERS: [(&str, &str, &str, &str); 11] = [
    ("ann", "1001", "", ""),
    ("bob", "1002", "", ""),
    ("cat", "1003", "", ""),
    ("duo", "1004", "", ""),
    ("lobby", "1005", "context=restricted", "--profile=restricted"),
    ("safe1", "1011", "media_encryption=sdes", "--profile=srtp"),
    ("safe2", "1012", "media_encryption=sdes", "--profile=srtp"),
    (
        "wide1",
        "1021",
        "allow=!all,g722,ulaw,h264",
        "--codec=g722 --codec=ulaw --codec=h264",
    ),
    (
        "wide2",
        "1022",
        "allow=!all,g722,ulaw,h264",
        "--codec=g722 --codec=ulaw --codec=h264",
    ),
    ("web", "1031", "webrtc=yes", "--transport=webrtc"),
    (
        "pbx",
        "1041",
        "moh_passthrough=yes\nsend_history_info=yes",
        "--profile=pbx",
    ),
];

/// Where a situation takes place. On the control, `near` and `far` are the same server.
pub(crate) struct Office<'a> {
    pub(crate) lab: &'a Lab,
    /// The caller's server.
    pub(crate) near: &'a Host,
    /// The callee's server.
    pub(crate) far: &'a Host,
}

impl Office<'_> {
    pub(crate) fn is_federated(&self) -> bool {
        self.near.node().is_ok()
    }

    pub(crate) fn baresip(&self, id: &str, host: &Host, account: &str) -> Result<Baresip> {
        let phone = Baresip::registered(self.lab, id, host.sip(), account)?;
        self.wait_located(id, host).map(|()| phone)
    }

    /// The lab's own phone, for what baresip-core cannot do: 302, attended transfer and H.264.
    pub(crate) fn scripted(&self, id: &str, host: &Host) -> Result<Phone> {
        let phone = self.lab.phone_of(id, Transport::Udp)?;
        phone.register(host.sip())?;
        self.wait_located(id, host).map(|()| phone)
    }

    fn wait_located(&self, id: &str, host: &Host) -> Result<()> {
        if host.node().is_ok_and(|node| node.was_started()) {
            for asker in &self.lab.hosts {
                eventually(DEADLINE, || asker.expect_located(id, host))?;
                // An Originate is not rerouted, so it must not find the contact that an earlier case left.
                eventually(DEADLINE, || {
                    let stale =
                        asker.name != host.name && asker.asterisk.contacts()?.iter().any(|(device, _)| device == id);
                    anyhow::ensure!(!stale, "{} still has a contact of {id}", asker.name);
                    Ok(())
                })?;
            }
        }
        Ok(())
    }
}

pub(crate) fn in_each(lab: &Lab, situation: impl Fn(&Office<'_>) -> Result<()>) -> Result<()> {
    let (control, new, old) = (&lab.controls[0], &lab.hosts[0], &lab.hosts[1]);
    for (name, near, far) in [
        ("on the control", control, control),
        ("from 22 to 16", new, old),
        ("from 16 to 22", old, new),
    ] {
        situation(&Office { lab, near, far }).context(name)?;
    }
    Ok(())
}

pub(crate) fn start() -> Result<Lab> {
    let mut lab = (NAMED.start)()?;
    lab.add_control(Version::V22, configure_by_hand)?;
    for host in &lab.hosts {
        append(
            &host.asterisk.etc().join("extensions.conf"),
            &DIALPLAN.replace("@USERS@", "fed-users"),
        )?;
        host.asterisk.cli("dialplan reload")?;
    }
    let run = |line: &str| lab.hosts[0].node()?.run(&line.split(' ').collect::<Vec<_>>());
    run("setting set dialplan_context office")?;
    run("profile add restricted --set context=restricted")?;
    run("profile add srtp --set media_encryption=sdes")?;
    run("profile add pbx --set moh_passthrough=yes --set send_history_info=yes")?;
    for (id, number, _, flags) in USERS {
        lab.add_user(0, id, &["--number", number, "--name", id])?;
        if !flags.is_empty() {
            run(&format!("device set {id} {flags}"))?;
        }
    }
    lab.add_device(0, "duo-desk", "duo")?;
    Ok(lab)
}

fn configure_by_hand(etc: &Path) -> Result<()> {
    let mut pjsip = String::new();
    let mut dialplan = DIALPLAN.replace("@USERS@", "users") + "[users]\n";
    for (id, number, option, _) in USERS.into_iter().chain([("duo-desk", "1004", "", "")]) {
        let password = password_of(id);
        writeln!(
            pjsip,
            "[{id}]\ntype=auth\nusername={id}\npassword={password}\n\
             [{id}]\ntype=aor\nmax_contacts=1\nremove_existing=yes\n\
             [{id}]\ntype=endpoint\nauth={id}\naors={id}\ncallerid={id} <{number}>\ndirect_media=no\nsend_pai=yes\n\
             context=office\nallow=!all,ulaw,alaw,g722\n{option}"
        )?;
    }
    for (id, number, ..) in USERS {
        let second = if id == "duo" { "&PJSIP/duo-desk" } else { "" };
        for exten in [id, number] {
            writeln!(dialplan, "exten => {exten},1,Dial(PJSIP/{id}{second},30)")?;
        }
    }
    append(&etc.join("pjsip.conf"), &pjsip)?;
    append(&etc.join("extensions.conf"), &dialplan)
}

fn append(file: &Path, text: &str) -> Result<()> {
    Ok(fs::write(file, fs::read_to_string(file)? + text)?)
}
