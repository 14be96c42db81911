//! The web console in Chromium. Each case prepares phones and servers for a script in `tests/console`.

pub(crate) mod office;

use anyhow::{Context, Result};
use fed_tests::eventually;
use fed_tests::lab::{Lab, Version};
use fed_tests::phone::Transport;
use serde_json::json;

use crate::homes;
use crate::runner::{Case, full};
use crate::support::browser::browse;
use crate::support::{DEADLINE, Roles, User, isolate};
use crate::topologies::{OFFICE, Topology};

/// For the pages that advise an office which has no outside lines yet.
static WITHOUT_PROVIDERS: Topology = Topology {
    name: "without providers",
    start: || Lab::start_federated(&[Version::V22, Version::V16]),
};

/// For the manual's pictures, which must show nothing that other cases have left.
static PICTURED: Topology = Topology {
    name: "pictured",
    start: || Lab::start_federated(&[Version::V22, Version::V22, Version::V16]),
};

pub(crate) fn cases() -> Vec<Case> {
    vec![
        full(&OFFICE).once(an_administrator_uses_every_page).consuming(),
        full(&WITHOUT_PROVIDERS).once(lists_and_files_work).consuming(),
        full(&OFFICE).once(a_partition_is_shown_on_both_sides),
        full(&PICTURED).once(the_pictures_and_the_pages_of_servers).consuming(),
        full(&homes::ALONE).once(first_steps_fit_adopted_servers).consuming(),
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

/// With `UPDATE_PICTURES=1` it writes the manual's pictures.
fn the_pictures_and_the_pages_of_servers(lab: &mut Lab) -> Result<()> {
    let people = [
        ("anna", "Anna Müller", 0),
        ("boris", "Boris Novak", 1),
        ("carla", "Carla Rossi", 2),
        ("david", "David Chen", 0),
        ("elif", "Elif Kaya", 0),
        ("femi", "Femi Okafor", 0),
        ("grace", "Grace Lee", 1),
        ("hugo", "Hugo Martin", 1),
        ("ines", "Inês Costa", 2),
    ];
    let mut phones = Vec::new();
    for (number, (id, name, host)) in (7001..).zip(people) {
        lab.add_user(0, id, &["--name", name, "--number", &number.to_string()])?;
        phones.push(lab.registered(id, Transport::Udp, host)?);
    }
    lab.register(&phones[5], 2)?;
    let mut call = phones[0].call(lab.hosts[0].sip(), "7002")?;
    call.wait_answer(DEADLINE)?;
    browse(lab, 0, "servers", json!({}))?;
    call.hang_up()?;
    lab.hosts[2].asterisk.kill()?;
    browse(lab, 0, "asterisk-down", json!({}))
}

fn first_steps_fit_adopted_servers(lab: &mut Lab) -> Result<()> {
    homes::join(lab)?;
    browse(lab, 0, "adopted", json!({}))
}
