//! Feature codes that change a user's settings.

use std::io::{Read, Write};
use std::net::TcpStream;

use anyhow::{Result, ensure};
use fed_tests::phone::Behaviour;

use crate::runner::{Case, at_edge, gate};
use crate::support::office::{explains, hears, refused, ringing_user, takes};
use crate::support::{DEADLINE, Roles};
use crate::topologies::OFFICE;

pub(crate) fn cases() -> Vec<Case> {
    vec![
        at_edge().both(a_code_takes_effect_at_other_servers),
        gate(&OFFICE).both(a_code_takes_effect_at_other_servers),
    ]
}

fn a_code_takes_effect_at_other_servers(t: &Roles<'_>) -> Result<()> {
    let (ann, bob, cat) = (
        t.user("ann", t.near, "")?,
        t.user("bob", t.far, "")?,
        ringing_user(t, "cat", t.third)?,
    );
    hears(&bob, "*78", "activated")?;
    refused(&ann, &bob.number, 486)?;
    hears(&bob, "*79", "de-activated")?;

    let asking = bob.connect("*72")?;
    asking.rtp().wait_prompt("vm-enter-num-to-call", DEADLINE)?;
    asking.rtp().press(&format!("{}#", cat.number))?;
    asking.rtp().wait_prompt("activated", DEADLINE)?;
    let mut call = ann.call(&bob.number)?;
    takes(&cat, &call, &ann)?;
    call.wait_answer(DEADLINE)?;
    call.hang_up()?;
    hears(&cat, &format!("*72{}", bob.number), "pbx-invalid")?;
    hears(&bob, "*73", "de-activated")?;

    let mut first = cat.connect(&bob.number)?;
    hears(&bob, "*57", "de-activated")?;
    explains(t, &ann, &bob.number, "call waiting off")?;
    refused(&ann, &bob.number, 486)?;
    hears(&bob, "*56", "activated")?;
    ann.connect(&bob.number)?.hang_up()?;
    first.hang_up()?;

    // A forward must not dial a code in anybody's name.
    bob.phone.behave(Behaviour::Redirect("*78", t.far.sip()));
    ann.call(&bob.number)?.wait_refusal(DEADLINE)?;
    impersonate_asterisk(t, &bob.id)?;
    for user in [&ann, &bob] {
        let route = t.run(&format!("route {}", user.number))?;
        ensure!(route.contains("1. ring"), "{route}");
    }
    Ok(())
}

/// Requests do-not-disturb for `user` at the lab node's FastAGI port, as any local account could.
fn impersonate_asterisk(t: &Roles<'_>, user: &str) -> Result<()> {
    let mut stream = t.near.namespace.enter(|| TcpStream::connect("127.0.0.1:303"))??;
    stream.set_read_timeout(Some(DEADLINE))?;
    write!(
        stream,
        "agi_network_script: service/feature/{user}//dnd-on\nagi_uniqueid: 1.1\n\n200 result=1\n"
    )?;
    let mut commands = String::new();
    stream.read_to_string(&mut commands)?;
    ensure!(
        commands.contains("FED_NONCE") && commands.lines().count() == 1,
        "{commands}"
    );
    Ok(())
}
