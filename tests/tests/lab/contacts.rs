//! What a phone writes into its Contact is text of its own choosing, and part of what its callers' `Dial` is given: it must never ring
//! anybody else, whether fed-node is there to look at it or the generated dialplan is alone. And where a phone may send its callers by a
//! 302: to a number or an address, as the setting `locate` says. Real Asterisks 22 and 16.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::{Host, Lab};
use fed_tests::phone::{Behaviour, Phone, Transport, byte};

use crate::runner::{Case, Slot, full, gate};
use crate::topologies::PAIR;

/// No promise of the product: how long a busy machine may take.
const PATIENCE: Duration = Duration::from_secs(15);
/// How long the phones may stay registered.
const REGISTERED_S: u32 = 600;

pub(crate) fn cases() -> Vec<Case> {
    vec![
        with_users(gate(&PAIR), |lab| everywhere(lab, false))
            .named("no_contact_makes_a_call_ring_anybody_else_while_fed_node_is_asked"),
        with_users(gate(&PAIR), |lab| everywhere(lab, true))
            .named("no_contact_makes_a_call_ring_anybody_else_without_fed_node"),
        with_users(gate(&PAIR), named_in_latin_1).named("a_phone_whose_name_is_no_utf8_is_found_and_called"),
        with_users(gate(&PAIR), |lab| with_push_tokens(lab, 4))
            .named("a_phone_with_ampersands_in_its_contact_is_called_moves_and_is_called_without_fed_node"),
        with_users(gate(&PAIR), |lab| with_push_tokens(lab, 300))
            .named("a_phone_with_a_contact_over_255_bytes_is_called_moves_and_is_called_without_fed_node"),
        with_users(gate(&PAIR), text_messages).named("a_text_message_rings_nobody"),
        with_users(full(&PAIR), expiry).named("only_a_register_changes_a_contacts_expiry"),
        with_users(full(&PAIR), asked)
            .named("phones_are_asked_whether_they_are_there_as_often_as_the_setting_says")
            .owning("qualify_frequency"),
        with_users(gate(&PAIR), redirecting)
            .named("a_phones_302_is_no_dial_string_and_no_address_unless_locate_is_direct")
            .owning("locate"),
        with_users(full(&PAIR), leaving)
            .named("a_server_that_leaves_forgets_the_federations_users_and_keeps_its_own")
            .consuming(),
    ]
}

/// Adds ann, mallory with two devices, and a victim first.
fn with_users(slot: Slot, body: impl Fn(&mut Lab) -> Result<()> + Send + Sync + 'static) -> Case {
    slot.adapt(body, |lab, body| {
        for (user, number) in [("ann", "1001"), ("mallory", "1002"), ("victim", "1003")] {
            lab.add_user(0, user, &["--number", number])?;
        }
        lab.add_device(0, "mallory-desk", "mallory")?;
        body(lab)
    })
}

fn everywhere(lab: &mut Lab, alone: bool) -> Result<()> {
    for at in 0..lab.hosts.len() {
        let ann = lab.registered("ann", Transport::Udp, at)?;
        let victim = lab.registered("victim", Transport::Udp, at)?;
        let mallory = lab.phone_of("mallory", Transport::Udp)?;
        let desk = lab.phone_of("mallory-desk", Transport::Udp)?;
        if alone {
            lab.hosts[at].node_mut()?.kill()?;
        }
        let name = lab.hosts[at].name.clone();
        refused(lab, at, &ann, &mallory, &victim).with_context(|| name.clone())?;
        // Her other phone has not written anything but its address: it rings, also beside the one that has.
        let server = lab.hosts[at].sip();
        mallory.register_contact(server, &contacts(&mallory, &victim)?[0], REGISTERED_S)?;
        if alone {
            desk.register(server)?;
        } else {
            lab.register(&desk, at)?;
        }
        rings(lab, at, &ann, "1002", &desk).with_context(|| format!("her other phone at {name}"))?;
        ensure!(
            victim.invites() == 0,
            "the victim rang beside mallory's other phone at {name}"
        );
        desk.unregister(server)?;
        if alone {
            mallory.register(server)?;
            for dialled in ["1002", "mallory"] {
                rings(lab, at, &ann, dialled, &mallory).with_context(|| format!("{dialled} at {name}"))?;
            }
            lab.hosts[at].restart_node()?;
        }
        mallory.unregister(server)?;
    }
    Ok(())
}

/// JSON, which ARI speaks, is UTF-8; what a phone calls itself is any bytes. Her place must be known all the same, and everybody else's.
fn named_in_latin_1(lab: &mut Lab) -> Result<()> {
    let nodes = lab.hosts.len();
    for at in 0..nodes {
        let name = lab.hosts[at].name.clone();
        let ann = lab.registered("ann", Transport::Udp, at)?;
        let mallory = lab.phone_of("mallory", Transport::Udp)?;
        mallory.call_itself(&format!("T{}l{}phone", byte(0xE9), byte(0xE9)));
        lab.register(&mallory, at).with_context(|| format!("at {name}"))?;
        rings(lab, at, &ann, "1002", &mallory).with_context(|| format!("called at {name}"))?;
        // What is compared anew agrees with it, and does not lose her or anybody.
        lab.hosts[at].node_mut()?.kill()?;
        lab.hosts[at].restart_node()?;
        lab.expect_no_drift(nodes).with_context(|| format!("drift at {name}"))?;
        rings(lab, at, &ann, "1002", &mallory)
            .with_context(|| format!("called at {name} after a restart of its fed-node"))?;
        let server = lab.hosts[at].sip();
        for phone in [&ann, &mallory] {
            phone.unregister(server)?;
        }
    }
    Ok(())
}

/// As apps do that are woken by push messages (RFC 8599): `&` is a character of SIP's parameters, and the end of a destination to `Dial`.
fn with_push_tokens(lab: &mut Lab, token_length: usize) -> Result<()> {
    let nodes = lab.hosts.len();
    for at in 0..nodes {
        let name = lab.hosts[at].name.clone();
        let ann = lab.registered("ann", Transport::Udp, (at + 1) % nodes)?;
        let mallory = lab.phone_of("mallory", Transport::Udp)?;
        let contact = format!(
            "{};pn-prid=00fc13:remote&{}:voip;pn-param=app&remote",
            mallory.contact(),
            "7".repeat(token_length)
        );
        for to in [at, (at + 1) % nodes, at] {
            mallory.register_contact(lab.hosts[to].sip(), &contact, REGISTERED_S)?;
            for from in 0..nodes {
                rings(lab, from, &ann, "1002", &mallory).with_context(|| {
                    format!(
                        "registered at {}, called at {}",
                        lab.hosts[to].name, lab.hosts[from].name
                    )
                })?;
            }
            lab.expect_no_drift(nodes).with_context(|| format!("drift at {name}"))?;
        }
        lab.hosts[at].node_mut()?.kill()?;
        for dialled in ["1002", "mallory"] {
            rings(lab, at, &ann, dialled, &mallory).with_context(|| format!("{dialled} at {name} without fed-node"))?;
        }
        lab.hosts[at].restart_node()?;
        mallory.register_contact(lab.hosts[at].sip(), &contact, 0)?;
        ann.unregister(lab.hosts[(at + 1) % nodes].sip())?;
    }
    Ok(())
}

/// Asterisk has a message run the context for calls, unless the endpoint says otherwise.
fn text_messages(lab: &mut Lab) -> Result<()> {
    for at in 0..lab.hosts.len() {
        let ann = lab.registered("ann", Transport::Udp, at)?;
        let mallory = lab.registered("mallory", Transport::Udp, at)?;
        let (server, before) = (lab.hosts[at].sip(), mallory.invites());
        for dialled in ["1002", "mallory"] {
            ann.send_text(server, dialled, "see you at noon")?;
        }
        // A call placed now comes after what the messages would have done.
        rings(lab, at, &ann, "1002", &mallory)?;
        ensure!(
            mallory.invites() == before + 1,
            "a message rang at {}",
            lab.hosts[at].name
        );
        for phone in [&ann, &mallory] {
            phone.unregister(server)?;
        }
    }
    Ok(())
}

/// `qualify_frequency` keeps NAT bindings open. A change reaches a registered phone without a new REGISTER.
fn asked(lab: &mut Lab) -> Result<()> {
    for (at, host) in lab.hosts.iter().enumerate() {
        let set = |seconds: &str| {
            host.node()?.run(&["setting", "set", "qualify_frequency", seconds])?;
            eventually(PATIENCE, || {
                let aor = host.asterisk.cli("pjsip show aor mallory")?;
                let line = aor.lines().find(|line| line.contains("qualify_frequency"));
                let value = line.and_then(|line| line.split(':').nth(1)).map(str::trim);
                ensure!(
                    value == Some(seconds),
                    "{value:?} instead of {seconds} at {}",
                    host.name
                );
                Ok(())
            })
        };
        set("0")?;
        let ann = lab.registered("ann", Transport::Udp, at)?;
        let mallory = lab.registered("mallory", Transport::Udp, at)?;
        ensure!(mallory.questions() == 0, "OPTIONS without qualify at {}", host.name);
        set("1")?;
        eventually(PATIENCE, || {
            ensure!(
                mallory.questions() >= 3,
                "{} OPTIONS at {}",
                mallory.questions(),
                host.name
            );
            Ok(())
        })?;
        rings(lab, at, &ann, "1002", &mallory).with_context(|| format!("called at {}", host.name))?;
        mallory.unregister(host.sip())?;
        ann.unregister(host.sip())?;
        set("0")?;
    }
    Ok(())
}

/// Only with `locate = direct` does Asterisk call the address in a phone's 302. Otherwise its user part is dialled as a
/// number, and a dial string counts as busy.
fn redirecting(lab: &mut Lab) -> Result<()> {
    lab.add_user(0, "moved", &[])?;
    let nodes = lab.hosts.len();
    let locate = |lab: &Lab, how: &str| lab.hosts[0].node()?.run(&["setting", "set", "locate", how]).map(drop);
    for (at, of) in (0..nodes).flat_map(|at| (0..nodes).map(move |of| (at, of))) {
        let what = format!("called at {}, redirected at {}", lab.hosts[at].name, lab.hosts[of].name);
        let ann = lab.registered("ann", Transport::Udp, at)?;
        let mallory = lab.registered("mallory", Transport::Udp, of)?;
        let colleague = lab.registered("moved", Transport::Udp, of)?;
        let thief = lab.phone("thief", "registered nowhere", Transport::Udp)?;
        mallory.behave(Behaviour::Redirect("moved", thief.address()));
        // Until Asterisk has the new setting, the other phone answers.
        let reaches = |phone: &Phone| {
            eventually(PATIENCE, || {
                goes_to(lab, at, &ann, "1002", phone, Duration::from_secs(1))
            })
        };
        locate(lab, "direct")?;
        reaches(&thief).with_context(|| what.clone())?;
        for how in ["ask", "redirect"] {
            locate(lab, how)?;
            reaches(&colleague).with_context(|| format!("{how}: {what}"))?;
        }
        let before = (thief.invites(), colleague.invites());
        for named in [
            "1003&PJSIP/moved",
            "moved%40customer",
            "moved,1",
            "moved)",
            "$%7BEXTEN%7D",
            "PJSIP%2Fmoved",
            "PJSIP/moved",
            "Local%2F7moved%40customer",
        ] {
            mallory.behave(Behaviour::Redirect(named, thief.address()));
            let ended = ann.call(lab.hosts[at].sip(), "1002")?.wait_refusal(PATIENCE);
            let ended = ended.with_context(|| format!("{named} {what}"))?;
            ensure!(ended.status == 486, "{} for {named} {what}", ended.status);
            let rang = (thief.invites() - before.0, colleague.invites() - before.1);
            ensure!(rang == (0, 0), "{named} rang somebody ({rang:?}) {what}");
        }
        for (phone, at) in [(&ann, at), (&mallory, of), (&colleague, of)] {
            phone.unregister(lab.hosts[at].sip())?;
        }
    }
    Ok(())
}

/// One call, which this phone answers.
fn goes_to(lab: &Lab, at: usize, ann: &Phone, dialled: &str, phone: &Phone, patience: Duration) -> Result<()> {
    let mut call = ann.call(lab.hosts[at].sip(), dialled)?;
    call.wait_answer(PATIENCE)?;
    let incoming = phone.incoming(patience)?;
    call.hang_up()?;
    incoming.wait_hang_up(PATIENCE).map(drop)
}

/// Contacts that say more than where a phone is.
fn contacts(mallory: &Phone, victim: &Phone) -> Result<Vec<String>> {
    let place = |phone: &Phone| -> Result<String> {
        let contact = phone.contact();
        let (_, place) = contact.split_once('@').context("a contact without @")?;
        Ok(place.to_owned())
    };
    let (own, other) = (place(mallory)?, place(victim)?);
    Ok(vec![
        format!("sip:x&PJSIP/victim@{own}"),
        format!("sip:x&PJSIP/victim/sip:victim@{other}"),
        format!("sip:x&PJSI&PJSIP/mallory/P/victim@{own}"),
        format!("sip:x,1&PJSIP/victim,30@{own}"),
        // Within a bracket that nobody closes no comma ends what was said.
        format!("sip:x@{own};x=["),
        format!("sip:x@{own};x=]["),
        format!("sip:x(@{own}"),
        format!("sip:x[@{own}"),
    ])
}

fn refused(lab: &Lab, at: usize, ann: &Phone, mallory: &Phone, victim: &Phone) -> Result<()> {
    let server = lab.hosts[at].sip();
    for contact in contacts(mallory, victim)? {
        // One that Asterisk itself refuses does no harm either.
        if let Err(error) = mallory.register_contact(server, &contact, REGISTERED_S) {
            println!("    {} refuses {contact}: {error:#}", lab.hosts[at].name);
            continue;
        }
        for dialled in ["1002", "mallory"] {
            let ended = ann.call(server, dialled)?.wait_refusal(PATIENCE);
            let ended = ended.with_context(|| format!("a call of {dialled}, registered as {contact}"))?;
            ensure!(
                victim.invites() == 0,
                "the victim rang ({}) when {dialled} was called, registered as {contact}",
                ended.status
            );
            ensure!(
                ended.status == 480,
                "{} for {dialled}, registered as {contact}",
                ended.status
            );
        }
        mallory.register_contact(server, &contact, 0)?;
    }
    Ok(())
}

/// A call that this phone answers.
fn rings(lab: &Lab, at: usize, ann: &Phone, dialled: &str, phone: &Phone) -> Result<()> {
    eventually(PATIENCE, || goes_to(lab, at, ann, dialled, phone, PATIENCE))
}

/// A phone that goes on registering there would ring for nobody. It is turned away, and what else its server has is not touched.
fn leaving(lab: &mut Lab) -> Result<()> {
    let last = lab.hosts.len() - 1;
    let server = lab.hosts[last].sip();
    let ann = lab.registered("ann", Transport::Udp, 0)?;
    let mallory = lab.registered("mallory", Transport::Udp, last)?;
    let customers = format!("static{}", last + 1);
    let own = lab.phone_of(&customers, Transport::Udp)?;
    own.register(server)?;
    lab.hosts[last].node()?.run(&["leave", "--yes"])?;
    eventually(PATIENCE, || {
        ensure!(!lab.hosts[last].node_mut()?.is_running(), "its fed-node goes on");
        Ok(())
    })?;
    let asterisk = &lab.hosts[last].asterisk;
    let there = asterisk.cli("pjsip show endpoints")?;
    ensure!(
        !there.contains("mallory") && !there.contains("fed-node-") && there.contains(&customers),
        "{there}"
    );
    let contacts = asterisk.contacts()?;
    ensure!(
        contacts.iter().all(|(device, _)| *device == customers) && contacts.len() == 1,
        "{contacts:?}"
    );
    ensure!(mallory.register(server).is_err(), "a server outside registers mallory");
    mallory.register(lab.hosts[0].sip())?;
    eventually(PATIENCE, || lab.hosts[0].expect_located("mallory", &lab.hosts[0]))?;
    rings(lab, 0, &ann, "1002", &mallory)
}

/// The evidence by which the bridge orders two contacts.
fn expiry(lab: &mut Lab) -> Result<()> {
    for at in 0..lab.hosts.len() {
        let ann = lab.registered("ann", Transport::Udp, at)?;
        let host = &mut lab.hosts[at];
        let stored = |host: &Host| {
            let row = host.asterisk.cli("database show registrar/contact")?;
            let row = row
                .lines()
                .find(|row| row.contains("/ann;@"))
                .context("no contact")?
                .to_owned();
            let (_, rest) = row.split_once(r#""expiration_time":""#).context("no expiry")?;
            anyhow::Ok(rest.split('"').next().unwrap_or_default().parse::<u64>()?)
        };
        let (first, asked) = (stored(host)?, ann.questions());
        // Asterisk stores whole seconds, and commits them once a second.
        std::thread::sleep(Duration::from_secs(2));
        host.asterisk.cli("pjsip qualify ann")?;
        eventually(PATIENCE, || {
            (ann.questions() > asked).then_some(()).context("no qualify")
        })?;
        ensure!(stored(host)? == first, "a qualify has changed it at {}", host.name);
        host.asterisk.kill()?;
        host.restart_asterisk()?;
        ensure!(stored(host)? == first, "a restart has changed it at {}", host.name);
        lab.wait_healthy(PATIENCE)?;
        let host = &lab.hosts[at];
        ann.register(host.sip())?;
        ensure!(
            stored(host)? >= first + 2,
            "a refresh has not extended it at {}",
            host.name
        );
        ann.unregister(host.sip())?;
    }
    Ok(())
}
