//! A changed mailbox makes fed-node reload `res_pjsip_mwi`, and Asterisk drops any other reload meanwhile.

use std::fs;
use std::os::unix::fs::chown;

use anyhow::{Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::Lab;
use fed_tests::phone::Transport;

use super::expect_output;
use crate::support::DEADLINE;

/// With `lockconfdir`, a reload lasts until the lock file is gone.
pub(super) fn a_reload_during_that_of_the_lamps_takes_effect(lab: &mut Lab) -> Result<()> {
    for host in &mut lab.hosts {
        let (etc, account) = (host.asterisk.etc(), host.asterisk.account());
        let options = fs::read_to_string(etc.join("asterisk.conf"))?;
        fs::write(etc.join("asterisk.conf"), format!("{options}lockconfdir = yes\n"))?;
        chown(&etc, Some(account.uid), None)?;
        host.asterisk.kill()?;
        host.restart_asterisk()?;
    }
    lab.wait_healthy(2 * DEADLINE)?;
    for (at, host) in lab.hosts.iter().enumerate() {
        let (etc, user) = (host.asterisk.etc(), format!("ann{at}"));
        lab.add_user(at, &user, &[])?;
        let _phone = lab.registered(&user, Transport::Udp, at)?;
        eventually(DEADLINE, || Ok(fs::File::create_new(etc.join(".lock"))?))?;
        host.node()?.run(&["voicemail", "add", &user])?;
        eventually(DEADLINE, || {
            let mut files = fs::read_dir(&etc)?.flatten();
            let is_waiting = files.any(|file| file.file_name().to_string_lossy().starts_with(".lock-"));
            ensure!(is_waiting, "{} reloads nothing", host.name);
            Ok(())
        })?;

        let dialplan = fs::read_to_string(etc.join("extensions.conf"))?;
        let added = "[added]\nexten => 1,1,NoOp(reloaded)\n";
        fs::write(etc.join("extensions.conf"), format!("{dialplan}\n{added}"))?;
        host.asterisk.cli("core reload")?;
        fs::remove_file(etc.join(".lock"))?;
        expect_output(host, "dialplan show added", "NoOp(reloaded)")?;
    }
    Ok(())
}
