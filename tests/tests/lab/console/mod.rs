//! The web console in Chromium. Each case prepares phones and servers for a script in `tests/console`.

pub(crate) mod office;

use anyhow::{Context, Result};
use fed_tests::eventually;
use fed_tests::lab::{Lab, Version};
use fed_tests::phone::Transport;
use serde_json::json;

use crate::runner::{Case, full};
use crate::support::browser::browse;
use crate::support::{DEADLINE, Roles, User, isolate};
use crate::topologies::{OFFICE, Topology};

/// For the pages that advise an office which has no outside lines yet.
static WITHOUT_PROVIDERS: Topology = Topology {
    name: "without providers",
    start: || Lab::start_federated(&[Version::V22, Version::V16]),
};

pub(crate) fn cases() -> Vec<Case> {
    vec![
        full(&OFFICE).once(an_administrator_uses_every_page).consuming(),
        full(&WITHOUT_PROVIDERS).once(lists_and_files_work).consuming(),
        full(&OFFICE).once(a_partition_is_shown_on_both_sides),
    ]
}

const MARKUP: &str = "<img src=x onerror=alert(1)>";
/// Names cannot contain angle brackets, but an HTML parser would decode these entities.
const NAME: &str = "&lt;img onerror&gt;";

fn an_administrator_uses_every_page(lab: &mut Lab) -> Result<()> {
    let t = Roles::new(lab, 0, 1);
    let caller = t.user("ann", t.near, "")?;
    let callee = t.user("ben", t.third, "")?;
    let mut callee = User {
        phone: lab.phone_of(&callee.id, Transport::Udp)?,
        ..callee
    };
    callee.phone.call_itself(MARKUP);
    t.register(&mut callee, t.far)?;
    t.near.node()?.run(&["user", "set", &caller.id, "--name", NAME])?;
    let mut call = caller.connect(&callee.number)?;

    let describe = |user: &User| json!({ "id": user.id, "number": user.number });
    browse(
        lab,
        0,
        "pages",
        json!({ "caller": describe(&caller), "callee": describe(&callee), "markup": MARKUP, "name": NAME,
            "version": lab.hosts[1].asterisk.version().number() }),
    )?;

    call.wait_hang_up(DEADLINE)
        .context("the call that the console hung up")?;
    for (device, auth_name, password) in [
        ("zoe", "zoe", "first pässword"),
        ("zoe-desk", "desk7", "changed password"),
    ] {
        let phone = lab.phone(device, password, Transport::Udp)?;
        phone.authenticate_as(auth_name);
        eventually(DEADLINE, || phone.register(t.far.sip())).context(device)?;
    }
    Ok(())
}

fn lists_and_files_work(lab: &mut Lab) -> Result<()> {
    browse(lab, 1, "lists", json!({}))
}

fn a_partition_is_shown_on_both_sides(lab: &mut Lab) -> Result<()> {
    let user = Roles::new(lab, 0, 1).offline_user("cy", "")?;
    isolate(lab, 2)?;
    browse(lab, 0, "majority", json!({}))?;
    browse(lab, 2, "minority", json!({ "user": user.id }))
}
