//! A change to many pushed users.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Result, ensure};
use fed_tests::lab::{Lab, password_of};
use fed_tests::phone::Transport;
use fed_tests::{both_hear, eventually, write_private};

use crate::runner::{Case, full};
use crate::topologies::BARE;

const DEADLINE: Duration = Duration::from_secs(120);

pub(crate) fn cases() -> Vec<Case> {
    vec![full(&BARE).once(mailboxes_for_all_users_recreate_no_aor).consuming()]
}

/// For each aor that is created, Asterisk scans all endpoints.
fn mailboxes_for_all_users_recreate_no_aor(lab: &mut Lab) -> Result<()> {
    let users = 300;
    let import = |lab: &mut Lab, column: &str, value: &dyn Fn(usize) -> String| {
        let row = |n| {
            format!(
                "u{n},u{n},{},{},{}\n",
                10_000 + n,
                password_of(&format!("u{n}")),
                value(n)
            )
        };
        let file = lab.folder().join(format!("{column}.csv"));
        let rows = String::from_iter((0..users).map(row));
        write_private(&file, &format!("user,device,numbers,password,{column}\n{rows}"))?;
        lab.hosts[0].node()?.run(&["user", "import", &file.to_string_lossy()])?;
        eventually(DEADLINE, || lab.expect_no_drift(lab.hosts.len()))
    };
    // Each aor has a task processor with a serial number.
    let processors = |lab: &Lab| {
        let mut all = BTreeSet::new();
        for host in &lab.hosts {
            let listing = host.asterisk.cli("core show taskprocessors")?;
            let names = listing
                .split_whitespace()
                .filter(|name| name.starts_with("pjsip/options/u"));
            all.extend(names.map(|name| format!("{} {name}", host.name)));
        }
        anyhow::Ok(all)
    };
    import(lab, "name", &|n| format!("User {n}"))?;
    let (ann, bob) = (
        lab.registered("u0", Transport::Udp, 0)?,
        lab.registered("u1", Transport::Udp, 1)?,
    );
    let before = processors(lab)?;
    import(lab, "mailbox", &|n| n.to_string())?;
    let recreated = processors(lab)?.difference(&before).count();
    ensure!(
        before.len() >= 2 * users && recreated == 0,
        "{recreated} of {} aors",
        before.len()
    );
    let mut call = ann.call(lab.hosts[0].sip(), "10001")?;
    call.wait_answer(DEADLINE)?;
    both_hear(&call, &ann, &bob.incoming(DEADLINE)?, &bob)
}
