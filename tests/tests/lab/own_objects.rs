//! Endpoints and `Dial` strings that a server had before it joined.

use anyhow::{Context, Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::{Lab, password_of};
use fed_tests::phone::{Behaviour, Transport};

use crate::runner::{Case, gate};
use crate::support::carrier::{contains, talk};
use crate::support::parties::speak;
use crate::support::{DEADLINE, Roles, User, append_config};
use crate::topologies::OFFICE;

pub(crate) fn cases() -> Vec<Case> {
    vec![
        gate(&OFFICE).once(an_own_endpoint_with_a_devices_name_and_another_password_stays_local),
        gate(&OFFICE).both(dialling_all_contacts_of_a_device_rings_it_once),
    ]
}

/// With push on Asterisk 22 and 16, and with realtime provisioning.
fn an_own_endpoint_with_a_devices_name_and_another_password_stays_local(lab: &mut Lab) -> Result<()> {
    for (own, home) in [(0, 1), (1, 0), (2, 0)] {
        let (t, id) = (&Roles::new(lab, home, own), format!("static{}", own + 1));
        lab.own(&id);
        let (number, ann) = (t.number(), t.user("ann", t.far, "")?);
        let add = ["user", "add", &id, "--number", &number, "--password-stdin"];
        t.near.node()?.run_with_input(&add, "another-password")?;
        let phone = lab.phone(&id, "another-password", Transport::Udp)?;
        let mut user = User {
            id: id.clone(),
            number,
            phone,
            server: t.near.sip(),
        };
        t.register(&mut user, t.near)?;
        eventually(DEADLINE, || {
            contains(&t.run("status")?, &format!("\"{id}\" is defined in Asterisk's own"))
        })?;

        let namesake = lab.phone(&id, &password_of(&id), Transport::Udp)?;
        namesake.register(t.far.sip())?;
        // A later registration at that server shows that the first has been handled.
        t.user("bob", t.far, "")?;
        talk(ann.call(&user.number)?, &ann.phone, &user.phone).context("after the namesake has registered")?;
        user.phone.register(t.near.sip())?;
        talk(ann.call(&user.number)?, &ann.phone, &user.phone)?;
        for (host, phone) in [(t.near, &user.phone), (t.far, &namesake)] {
            let (contacts, address) = (host.asterisk.contacts()?, phone.address().to_string());
            ensure!(
                contacts.iter().any(|(_, uri)| uri.contains(&address)),
                "{}: {contacts:?}",
                host.name
            );
        }
        ensure!(namesake.invites() == 0, "the namesake got the user's call");
        t.run(&format!("user remove {id} --yes"))?;
    }
    Ok(())
}

fn dialling_all_contacts_of_a_device_rings_it_once(t: &Roles<'_>) -> Result<()> {
    let context = t.name("pbx");
    let dialplan =
        format!("[{context}]\nexten => _8.,1,Dial(${{PJSIP_DIAL_CONTACTS(${{EXTEN:1}})}},20)\ninclude => fed-users\n");
    append_config(t.lab, t.near, "extensions.conf", &dialplan)?;
    t.near.asterisk.cli("dialplan reload")?;
    t.run(&format!("profile add {context} --set context={context}"))?;
    let (bob, cat) = (t.user("bob", t.near, "")?, t.user("cat", t.far, "")?);
    let ann = t.user("ann", t.near, &format!("--profile {context}"))?;
    // For half a second after a phone has first registered, both ways to it are tried.
    let mut earlier = ann.connect(&cat.number)?;
    speak(&earlier)?;
    earlier.hang_up()?;
    cat.incoming()?;
    for callee in [&bob, &cat] {
        callee.phone.behave(Behaviour::Ring);
        let (before, mut call) = (callee.phone.invites(), ann.call(&format!("8{}", callee.id))?);
        let incoming = callee.incoming()?;
        call.wait_ringing(DEADLINE)?;
        // The leg to the redirect server has had its answer once it is gone.
        eventually(DEADLINE, || {
            let legs = t.near.asterisk.channels()?;
            let to_callee = legs
                .iter()
                .filter(|leg| leg.starts_with(&format!("PJSIP/{}-", callee.id)));
            ensure!(to_callee.count() <= 1, "{legs:?}");
            Ok(())
        })?;
        incoming.answer()?;
        call.wait_answer(DEADLINE)?;
        call.rtp().wait_voice(&callee.phone, DEADLINE)?;
        incoming.rtp().wait_voice(&ann.phone, DEADLINE)?;
        call.hang_up()?;
        ensure!(
            callee.phone.invites() == before + 1,
            "{} INVITEs",
            callee.phone.invites() - before
        );
    }
    Ok(())
}
