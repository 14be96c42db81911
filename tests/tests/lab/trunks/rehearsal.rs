//! The trunks of a restored federation.

use std::fs;

use anyhow::{Result, ensure};
use fed_tests::lab::Lab;
use fed_tests::{eventually, write_private};

use crate::runner::{Case, full};
use crate::support::carrier::{PASSWORD, contains, password, reaches};
use crate::support::{DEADLINE, Roles};
use crate::topologies::OFFICE;

pub(crate) fn cases() -> Vec<Case> {
    vec![
        full(&OFFICE)
            .once(a_rehearsal_runs_no_trunk_and_a_real_restore_registers_again)
            .consuming(),
    ]
}

fn a_rehearsal_runs_no_trunk_and_a_real_restore_registers_again(lab: &mut Lab) -> Result<()> {
    let t = &Roles::new(lab, 0, 1);
    let (file, key) = (lab.folder().join("map.fedbackup"), lab.folder().join("backup.key"));
    write_private(&key, "a key of some length")?;
    let (arguments, password) = (
        format!("{} --key-file {}", file.display(), key.display()),
        password(t, PASSWORD)?,
    );
    t.run(&format!(
        "trunk add restored --provider sip --username shared {password} --register --node h1"
    ))?;
    reaches(t, "restored", "registered")?;
    t.run(&format!("backup create {arguments}"))?;
    lab.hosts[1..].iter_mut().try_for_each(|host| host.node_mut()?.kill())?;

    let restore = |lab: &mut Lab, flags: &str| -> Result<()> {
        let node = lab.hosts[0].node_mut()?;
        node.kill()?;
        // The ARI password stays: it belongs to this server's Asterisk.
        for folder in ["cluster", "security"] {
            fs::remove_dir_all(node.data_dir().join(folder))?;
        }
        let line = format!("backup restore {arguments} --yes {flags}");
        node.run(&line.split_whitespace().collect::<Vec<_>>())?;
        node.start()?;
        node.wait_ready(DEADLINE)
    };
    let trunks_in_asterisk = |lab: &Lab| -> Result<String> {
        let asterisk = &lab.hosts[0].asterisk;
        Ok(asterisk.cli("pjsip show registrations")?
            + &asterisk.cli("iax2 show peers")?
            + &asterisk.endpoints()?.join(" "))
    };
    contains(&trunks_in_asterisk(lab)?, "fed-line-restored")?;

    restore(lab, "--rehearsal")?;
    eventually(DEADLINE, || {
        // With this capability a node would run its trunks.
        contains(&Roles::new(lab, 0, 1).run("-o json node list")?, "\"services\"")?;
        let listed = trunks_in_asterisk(lab)?;
        ensure!(!listed.contains("fed-line-"), "{listed}");
        Ok(())
    })?;
    let t = &Roles::new(lab, 0, 1);
    contains(&t.run("trunk export --with-secrets")?, PASSWORD)?;
    contains(&t.run("trunk show restored")?, "this is a rehearsal")?;

    restore(lab, "")?;
    reaches(&Roles::new(lab, 0, 1), "restored", "registered").map(drop)
}
