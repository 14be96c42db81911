//! With `--adopted`, Bob and Cat are extensions in the files of the first two servers, with an outside line there.

use std::fmt::Write as _;

use anyhow::Result;
use fed_tests::lab::Lab;

use crate::action::{Party, Target};
use crate::control::{ENDPOINT, append, extension};
use crate::office::{Office, RING_SECONDS};

/// In the order of their homes.
pub(crate) const USERS: [Party; 2] = [Party::Bob, Party::Cat];

pub(crate) fn adopt(lab: &Lab, offices: &[Office<'_>]) -> Result<()> {
    for (host, user) in lab.hosts.iter().zip(USERS) {
        let (mut endpoints, mut dialplan) = (String::new(), "[home]\n".to_owned());
        for office in offices {
            let (id, line, provider) = (office.id(user), office.id("line"), office.provider.address());
            let [number, outside] = [user, Party::Outsider].map(|party| office.number(Target::Person(party)));
            endpoints += &extension(office, &id, user, "home")?;
            writeln!(endpoints, "[{line}]\ntype=aor\ncontact=sip:{provider}")?;
            writeln!(endpoints, "[{line}]\n{ENDPOINT}\ntransport=transport-udp\naors={line}")?;
            writeln!(dialplan, "exten => {number},hint,PJSIP/{id}")?;
            writeln!(
                dialplan,
                "exten => {number},1,Dial(PJSIP/{id},{RING_SECONDS})\n same => n,Hangup()"
            )?;
            writeln!(
                dialplan,
                "exten => {outside},1,Dial(PJSIP/{outside}@{line})\n same => n,Hangup()"
            )?;
        }
        append(host, "pjsip.conf", &endpoints, "module reload res_pjsip.so")?;
        append(host, "extensions.conf", &dialplan, "dialplan reload")?;
        host.node()?.run(&["adopt", "--context", "home"])?;
    }
    Ok(())
}
