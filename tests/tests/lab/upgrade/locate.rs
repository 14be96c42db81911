//! A federation with the data of release 8f4c0ed keeps its way of reaching remote devices. Real Asterisks 22 and 16.

use std::io::Write as _;
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::{FedNode, Lab, Located};
use fed_tests::phone::Transport;

use crate::runner::{Case, gate};
use crate::topologies::PLAIN;

const TIMEOUT: Duration = Duration::from_secs(30);
const FIXTURE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../fed-node/tests/fixtures/8f4c0ed.tar.gz");
const DIALPLAN: &str = "\n[office]\nexten => 77,1,Dial(PJSIP/alice,30,i)\n same => n,Hangup()\n";

pub(crate) fn cases() -> Vec<Case> {
    vec![
        gate(&PLAIN)
            .once(dial_with_option_i_works_after_an_upgrade_from_8f4c0ed_until_locate_is_changed)
            .consuming(),
    ]
}

/// Restores the fixture's backup at the first host, and joins the others.
fn restore(lab: &mut Lab) -> Result<Vec<FedNode>> {
    let mut tar = Command::new("tar");
    tar.args(["-xzf", FIXTURE, "-C"]).arg(lab.folder());
    ensure!(tar.status()?.success(), "failed to unpack {FIXTURE}");
    let [backup, key] = ["map.fedbackup", "backup.key"].map(|name| lab.folder().join(name).display().to_string());
    let mut nodes: Vec<FedNode> = Vec::new();
    for host in &mut lab.hosts {
        host.asterisk.kill()?;
        let mut node = host.prepare_node(&host.name, 0)?;
        match nodes.first() {
            None => node.run(&["backup", "restore", &backup, "--key-file", &key, "--yes"])?,
            Some(first) => node.run(&["join", &first.invitation()?])?,
        };
        let extensions = host.asterisk.etc().join("extensions.conf");
        write!(std::fs::File::options().append(true).open(extensions)?, "{DIALPLAN}")?;
        let version = host.asterisk.version().release();
        node.run(&["asterisk-config", "--write", "--asterisk-version", version])?;
        node.start()?;
        node.wait_ready(TIMEOUT)?;
        node.run(&["setting", "set", "dialplan_context", "office"])?;
        host.restart_asterisk()?;
        nodes.push(node);
    }
    Ok(nodes)
}

fn dial_with_option_i_works_after_an_upgrade_from_8f4c0ed_until_locate_is_changed(lab: &mut Lab) -> Result<()> {
    let nodes = restore(lab)?;
    let alice = lab.phone("alice", "password-of-alice", Transport::Udp)?;
    let bob = lab.phone("bob", "password-of-bob", Transport::Udp)?;
    for (caller, callee) in [(0, 1), (1, 0)] {
        let (at, remote) = (lab.hosts[caller].sip(), lab.hosts[callee].sip());
        eventually(TIMEOUT, || alice.register(remote))?;
        eventually(TIMEOUT, || bob.register(at))?;
        eventually(TIMEOUT, || {
            let located = lab.hosts[caller].locate("alice")?;
            ensure!(matches!(located, Located::At { .. }), "alice is {located:?}");
            nodes[0].run(&["drift"])
        })?;
        let mut call = bob.call(at, "77")?;
        call.wait_answer(TIMEOUT)?;
        let incoming = alice.incoming(TIMEOUT)?;
        call.hang_up()?;
        incoming.wait_hang_up(TIMEOUT)?;
    }

    // The change is refused until the feature level has risen, and takes a moment to reach Asterisk.
    eventually(TIMEOUT, || nodes[0].run(&["setting", "set", "locate", "redirect"]))?;
    eventually(TIMEOUT, || {
        let before = alice.invites();
        let mut call = bob.call(lab.hosts[1].sip(), "77")?;
        call.wait_refusal(TIMEOUT).inspect_err(|_| drop(call.hang_up()))?;
        ensure!(alice.invites() == before, "alice's phone rang");
        Ok(())
    })
}
