//! A phone's site decides its emergency trunks and its short numbers, at whichever server it is.

use anyhow::{Context, Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::{Host, Lab, password_of};
use fed_tests::phone::{Behaviour, Phone, Transport};
use fed_tests::smtp::{self, MailServers};

use crate::runner::{Case, full, gate};
use crate::support::carrier::{Scripted, contains, did, has_global, refused, talk};
use crate::support::parties::{hear_each_other, speak};
use crate::support::{DEADLINE, Roles, User, append_config, restore};
use crate::topologies::OFFICE;

pub(crate) fn cases() -> Vec<Case> {
    vec![
        gate(&OFFICE).once(an_emergency_call_leaves_through_the_phones_site_with_and_without_fed_node),
        gate(&OFFICE).once(people_are_alerted_and_the_dispatcher_reaches_the_caller),
        gate(&OFFICE).once(a_caller_who_is_transferred_to_an_emergency_number_keeps_the_own_site),
        gate(&OFFICE).once(a_caller_who_is_forwarded_to_an_emergency_number_keeps_the_own_site),
        gate(&OFFICE).once(the_dispatcher_reaches_an_endpoint_that_is_no_device),
        full(&OFFICE).once(short_numbers_and_routes_follow_the_callers_site),
        full(&OFFICE).both(the_dialplan_finds_the_narrowest_network),
    ]
}

/// Has no outbound route.
const SOS: &str = "9110";

/// Two sites, `near` and `far`, each with its server and a trunk there.
struct Company {
    near: Scripted,
    far: Scripted,
}

impl Company {
    fn new(t: &Roles<'_>) -> Result<Self> {
        t.lab.own("emergency_numbers");
        t.run(&format!("setting set emergency_numbers {SOS}"))?;
        let site = |id: &str, host: &Host, digit: u8| {
            let provider = Scripted::new(t, &[host], &format!("--caller-id 1555030{digit}"))?;
            t.run(&format!(
                "site add {id} --node {} --emergency-trunk {} --callback +1555040{digit} --prefix 4{digit}",
                host.name, provider.trunk
            ))?;
            anyhow::Ok(provider)
        };
        let (near, far) = (site("near", t.near, 1)?, site("far", t.far, 2)?);
        for host in &t.lab.hosts {
            has_global(host, &format!("FED_SOS_{SOS}~far"), &far.trunk)?;
        }
        Ok(Self { near, far })
    }

    /// Runs a case, and removes the sites even if it fails.
    fn run(lab: &mut Lab, roles: [usize; 2], case: fn(&mut Lab, [usize; 2], &Self) -> Result<()>) -> Result<()> {
        let company = Self::new(&Roles::new(lab, roles[0], roles[1]))?;
        let result = case(lab, roles, &company).with_context(|| format!("near h{}", roles[0] + 1));
        restore(lab)?;
        let t = Roles::new(lab, 0, 1);
        for kind in ["location", "site"] {
            let records = t.near.node()?.json(&[kind, "list"])?;
            for record in records.as_array().into_iter().flatten() {
                t.run(&format!(
                    "{kind} remove {} --yes",
                    record["id"].as_str().unwrap_or_default()
                ))?;
            }
        }
        result
    }
}

/// Checks that the provider gets the call from this number, and that both hear each other.
fn reaches(caller: &User, dialled: &str, provider: &Scripted, shown: &str) -> Result<()> {
    let mut call = caller.call(dialled)?;
    let who = || format!("{} calls {dialled} as {shown}", caller.id);
    call.wait_answer(DEADLINE).with_context(who)?;
    let incoming = provider.phone.incoming(DEADLINE).with_context(who)?;
    let asserted = incoming.invite.header("P-Asserted-Identity").unwrap_or_default();
    contains(asserted, &format!("sip:{shown}@")).with_context(who)?;
    call.rtp().wait_voice(&provider.phone, DEADLINE)?;
    incoming.rtp().wait_voice(&caller.phone, DEADLINE)?;
    call.hang_up()?;
    incoming.wait_hang_up(DEADLINE).map(drop)
}

/// Waits until a server's dialplan knows where a device is.
fn is_located(host: &Host, device: &User) -> Result<()> {
    has_variable(host, &format!("FED_LOCATION_{}", device.id))
}

/// With realtime provisioning, a user's variables are in the database.
fn has_variable(host: &Host, name: &str) -> Result<()> {
    let stored = format!("AST_SORCERY(res_pjsip,aor,~{name},mailboxes)");
    eventually(DEADLINE, || {
        let value = |name: &str| host.asterisk.ari("GET", &format!("/asterisk/variable?variable={name}"));
        let is_set = |name: &str| value(name).is_ok_and(|(code, body)| code == 200 && !body.contains(r#""""#));
        ensure!(
            is_set(&stored) || !crate::support::office::number_variable(host, name)?.is_empty(),
            "{} lacks {name}",
            host.name
        );
        Ok(())
    })
}

fn an_emergency_call_leaves_through_the_phones_site_with_and_without_fed_node(lab: &mut Lab) -> Result<()> {
    [[0, 1], [1, 0]]
        .into_iter()
        .try_for_each(|roles| Company::run(lab, roles, emergency_calls))
}

fn emergency_calls(lab: &mut Lab, [near, far]: [usize; 2], company: &Company) -> Result<()> {
    let t = &Roles::new(lab, near, far);
    // A phone in the near site's network has fallen back to the far site's server.
    let (place, ip) = lab.extra_place(&t.name("lan"), 90 + near as u8)?;
    t.run(&format!("site set near --network {ip}/32"))?;
    let mut ann = t.offline_user("ann", "")?;
    ann.phone = Phone::new(&place, ip, &ann.id, &password_of(&ann.id), Transport::Udp)?;
    t.register(&mut ann, t.far)?;
    let (bob, cat, dan) = (
        t.user("bob", t.far, "")?,
        t.user("cat", t.far, "")?,
        t.user("dan", t.third, "")?,
    );
    t.run(&format!("location add {} --site near --callback +15550499", cat.id))?;
    is_located(t.far, &cat)?;

    for (user, site) in [(&ann, "near"), (&bob, "far"), (&cat, "near")] {
        let found = t.near.node()?.json(&["where", &user.id])?;
        ensure!(found["devices"][0]["bindings"][0]["site"] == site, "{found}");
        let sql = format!("SELECT site FROM bindings WHERE device = '{}'", user.id);
        ensure!(t.near.node()?.json(&["sql", &sql])?["rows"][0][0] == site, "{sql}");
    }
    let explained = t.run(&format!("route {SOS} --from {} --explain", cat.id))?;
    contains(
        &explained,
        &format!(
            "attempt 1: trunk {} at {}, caller ID +15550499",
            company.near.trunk, t.near.name
        ),
    )?;
    let report = String::from_utf8(t.near.node()?.try_run(&["doctor"])?.stdout)?;
    contains(&report, "phones without one")?;

    // A guest from the far site does not move the desk.
    let guest = t.offline_user("guest", "")?;
    t.run(&format!("location add {} --site far", guest.id))?;
    t.run(&format!("desk-login add {} --user {}", cat.id, guest.id))?;
    // This server's own endpoint has the name of a device at the other site, and another password.
    let id = format!("static{}", far + 1);
    t.lab.own(&id);
    let add = ["user", "add", &id, "--number", &t.number(), "--password-stdin"];
    t.near.node()?.run_with_input(&add, "another-password")?;
    t.run(&format!("location add {id} --site near --callback +15550498"))?;
    let namesake = User {
        phone: lab.phone(&id, &password_of(&id), Transport::Udp)?,
        number: String::new(),
        server: t.far.sip(),
        id,
    };
    is_located(t.far, &namesake)?;
    has_variable(t.far, &format!("FED_FOREIGN_{}", namesake.id))?;
    let all_call = |when: &str| {
        for (user, provider, shown) in [
            (&namesake, &company.far, "+15550402"),
            (&ann, &company.near, "+15550401"),
            (&bob, &company.far, "+15550402"),
            (&cat, &company.near, "+15550499"),
        ] {
            reaches(user, SOS, provider, shown).context(when.to_owned())?;
        }
        // The other site's trunk is the last resort, and presents its own number.
        company.near.phone.behave(Behaviour::Refuse(503));
        let failed_over = reaches(&cat, SOS, &company.far, "15550302").context(when.to_owned());
        company.near.phone.behave(Behaviour::Answer);
        company.near.phone.forget_incoming();
        failed_over
    };
    all_call("with fed-node")?;
    for host in &mut lab.hosts {
        host.node_mut()?.kill()?;
    }
    all_call("without fed-node")?;
    dan.call(SOS)?.wait_answer(DEADLINE).context("a phone without a site")?;
    Ok(())
}

fn a_caller_who_is_transferred_to_an_emergency_number_keeps_the_own_site(lab: &mut Lab) -> Result<()> {
    [[0, 1], [1, 0]]
        .into_iter()
        .try_for_each(|roles| Company::run(lab, roles, transferred_emergency))
}

fn transferred_emergency(lab: &mut Lab, [near, far]: [usize; 2], company: &Company) -> Result<()> {
    let t = &Roles::new(lab, near, far);
    let (ann, reception) = (t.user("ann", t.near, "")?, t.user("reception", t.far, "")?);
    t.run(&format!("location add {} --site near --callback +15550497", ann.id))?;
    is_located(t.near, &ann)?;
    let mut call = ann.connect(&reception.number)?;
    let answered = reception.incoming()?;
    speak(&call)?;
    answered.transfer(&format!("sip:{SOS}@{}", t.far.ip))?;
    let dispatcher = company.near.phone.incoming(DEADLINE)?;
    contains(
        dispatcher.invite.header("P-Asserted-Identity").unwrap_or_default(),
        "sip:+15550497@",
    )?;
    hear_each_other((&ann.phone, call.rtp()), (&company.near.phone, dispatcher.rtp()))?;
    // Debian's 22 would lose the caller's audio if it had to transcode a native leg.
    eventually(DEADLINE, || {
        let bridges = t.near.asterisk.cli("bridge show all")?;
        ensure!(
            t.far.asterisk.version() != fed_tests::lab::Version::V22 || !bridges.contains("native_rtp"),
            "{bridges}"
        );
        Ok(())
    })?;
    call.hang_up()
}

fn a_caller_who_is_forwarded_to_an_emergency_number_keeps_the_own_site(lab: &mut Lab) -> Result<()> {
    [[0, 1], [1, 0]]
        .into_iter()
        .try_for_each(|roles| Company::run(lab, roles, forwarded_emergency))
}

/// All phones are at the far site's server, or call through the third.
fn forwarded_emergency(lab: &mut Lab, [near, far]: [usize; 2], company: &Company) -> Result<()> {
    let t = &Roles::new(lab, near, far);
    let (desk, line) = (
        t.user("desk", t.far, "")?,
        t.offline_user("line", &format!("--forward-always {SOS}"))?,
    );
    desk.phone.behave(Behaviour::Redirect(SOS, desk.server));
    for (host, callback) in [(t.far, "+15550495"), (t.third, "+15550496")] {
        let ann = t.user("ann", host, "")?;
        t.run(&format!("location add {} --site near --callback {callback}", ann.id))?;
        for forwarder in [&line, &desk] {
            reaches(&ann, &forwarder.number, &company.near, callback)?;
        }
    }
    Ok(())
}

fn the_dispatcher_reaches_an_endpoint_that_is_no_device(lab: &mut Lab) -> Result<()> {
    [[0, 1], [1, 0]]
        .into_iter()
        .try_for_each(|roles| Company::run(lab, roles, own_endpoint_is_called_back))
}

fn own_endpoint_is_called_back(lab: &mut Lab, [near, far]: [usize; 2], company: &Company) -> Result<()> {
    let t = &Roles::new(lab, near, far);
    let (earlier, desk) = (t.user("ann", t.far, "")?, t.user("desk", t.near, "")?);
    let callback = did(t, &format!("--to {}", desk.number))?;
    t.run(&format!("site set far --callback +{callback}"))?;
    has_global(t.far, &format!("FED_SOS_{SOS}~far"), &callback)?;
    let id = format!("static{}", far + 1);
    let own = User {
        phone: lab.phone(&id, &password_of(&id), Transport::Udp)?,
        number: String::new(),
        server: t.far.sip(),
        id,
    };
    own.phone.register(own.server)?;
    let is_called_back = || {
        for caller in [&earlier, &own] {
            reaches(caller, SOS, &company.far, &format!("+{callback}"))?;
        }
        for (provider, host) in [(&company.far.phone, t.far), (&company.near.phone, t.near)] {
            own.phone.behave(Behaviour::Answer);
            talk(provider.call(host.sip(), &callback)?, provider, &own.phone).context(host.name.clone())?;
            own.phone.behave(Behaviour::Refuse(480));
            talk(provider.call(host.sip(), &callback)?, provider, &desk.phone).context("by the inbound route")?;
            own.phone.forget_incoming();
        }
        anyhow::Ok(())
    };
    is_called_back()?;
    lab.own(&own.id);
    let add = ["user", "add", &own.id, "--password-stdin"];
    t.near.node()?.run_with_input(&add, "another-password")?;
    let namesake = lab.phone(&own.id, "another-password", Transport::Udp)?;
    namesake.register(t.near.sip())?;
    eventually(DEADLINE, || t.far.expect_located(&own.id, t.near))?;
    is_called_back().context("beside a device of the same name")?;
    ensure!(namesake.invites() == 0, "the device of the same name rang");
    ensure!(earlier.phone.invites() == 0, "the earlier caller rang");
    own.phone.unregister(own.server).map(drop)
}

fn people_are_alerted_and_the_dispatcher_reaches_the_caller(lab: &mut Lab) -> Result<()> {
    [[0, 1], [1, 0]]
        .into_iter()
        .try_for_each(|roles| Company::run(lab, roles, alerts))
}

fn alerts(lab: &mut Lab, [near, far]: [usize; 2], company: &Company) -> Result<()> {
    let (t, mail) = (&Roles::new(lab, near, far), MailServers::start(lab)?);
    let (desk, guard) = (
        t.user("desk", t.near, "")?,
        t.user("guard", t.third, "--do-not-disturb true")?,
    );
    let flags = format!("--do-not-disturb true --forward-always {}", desk.number);
    let (ann, bob) = (t.user("ann", t.far, &flags)?, t.user("bob", t.far, "")?);
    let (server, callback) = (t.name("mock"), did(t, &format!("--to {}", desk.number))?);
    t.run(&format!(
        "smtp add {server} --host 127.0.0.1 --port {} --tls none",
        smtp::PORT
    ))?;
    t.run(&format!(
        "site set near --address Weg-1 --alert call:{0} --alert text:{0} --alert mail:safety@example.com",
        guard.id
    ))?;
    t.run(&format!(
        "location add {} --site near --detail Floor-2 --callback +{callback}",
        ann.id
    ))?;
    t.run(&format!("location add {} --site near", bob.id))?;
    [&ann, &bob].into_iter().try_for_each(|user| is_located(t.far, user))?;
    let (dispatcher, trunk_server) = (&company.near.phone, t.near.sip());
    talk(dispatcher.call(trunk_server, &callback)?, dispatcher, &desk.phone).context("before the emergency")?;

    // The mail server does not answer until the call is over.
    reaches(&ann, SOS, &company.near, &format!("+{callback}"))?;
    let text = guard.phone.wait_request("MESSAGE", "", DEADLINE)?.body;
    let session = mail.next_session()?;
    contains(&session, "RCPT TO:<safety@example.com>")?;
    for part in [SOS, &ann.number, "Weg-1", "Floor-2"] {
        contains(&text, part).and(contains(&session, part))?;
    }
    let is_called_about = |caller: &User, place: &str| {
        let alert = guard.incoming()?;
        let from = alert.invite.header("From").unwrap_or_default();
        contains(
            from,
            &format!("\"SOS {SOS} {place}: {}\" <sip:{}@", caller.id, caller.number),
        )?;
        alert.rtp().wait_prompt("vm-from", DEADLINE)?;
        alert.wait_hang_up(DEADLINE)
    };
    is_called_about(&ann, "near, Floor-2")?;
    talk(dispatcher.call(trunk_server, &callback)?, dispatcher, &ann.phone).context("the call back")?;

    // A call without fed-node is reported when that returns, and the earlier one is not reported again.
    lab.hosts[far].node_mut()?.kill()?;
    reaches(&bob, SOS, &company.near, "+15550401")?;
    restore(lab)?;
    contains(&guard.phone.wait_request("MESSAGE", "", DEADLINE)?.body, &bob.number)?;
    contains(&mail.next_session()?, &bob.number)?;
    is_called_about(&bob, "near")?;
    talk(dispatcher.call(trunk_server, "15550401")?, dispatcher, &bob.phone).context("without an inbound route")?;
    ensure!(guard.phone.invites() == 2, "{} alerts", guard.phone.invites());
    Roles::new(lab, near, far)
        .run(&format!("smtp remove {server} --yes"))
        .map(drop)
}

fn short_numbers_and_routes_follow_the_callers_site(lab: &mut Lab) -> Result<()> {
    [[0, 1], [1, 0]]
        .into_iter()
        .try_for_each(|roles| Company::run(lab, roles, short_numbers))
}

fn short_numbers(lab: &mut Lab, [near, far]: [usize; 2], company: &Company) -> Result<()> {
    let t = &Roles::new(lab, near, far);
    let (short, class, route) = (t.number(), t.name("class"), format!("0{}", t.number()));
    t.run(&format!("class add {class} --deny 41{short}"))?;
    let (first, second) = (&company.far.trunk, &company.near.trunk);
    t.run(&format!(
        "outbound-route add {route} --pattern {route} --trunk {first} --trunk {second} --prefer-site"
    ))?;
    let reception = t.user("reception", t.third, &format!("--number 41{short}"))?;
    let other = t.user("other", t.far, &format!("--number 42{short}"))?;
    let (ann, bob, cat) = (
        t.user("ann", t.near, "")?,
        t.user("bob", t.far, "")?,
        t.user("cat", t.third, "")?,
    );
    let barred = t.user("barred", t.near, &format!("--service-class {class}"))?;

    talk(ann.call(&short)?, &ann.phone, &reception.phone)?;
    talk(bob.call(&short)?, &bob.phone, &other.phone)?;
    talk(ann.call(&format!("42{short}"))?, &ann.phone, &other.phone)?;
    refused(cat.call(&short)?, 404).context("without a site")?;
    refused(barred.call(&short)?, 403).context("the class")?;
    ann.phone.send_text(ann.server, &short, "hello")?;
    reception.phone.wait_request("MESSAGE", "hello", DEADLINE)?;
    reaches(&ann, &route, &company.near, "15550301")?;
    reaches(&bob, &route, &company.far, "15550302")?;

    // One device has phones at both sites, and at one server. Each dials at its own, whichever has registered last.
    let (place, ip) = lab.extra_place("annex", 61)?;
    t.run(&format!("site set far --network {ip}/32"))?;
    t.run(&format!("device set {} --max-contacts 2", ann.id))?;
    let twin = Phone::new(
        &place,
        ip,
        &ann.id,
        &fed_tests::lab::password_of(&ann.id),
        Transport::Udp,
    )?;
    twin.register(ann.server)?;
    eventually(DEADLINE, || {
        let found = t.run(&format!("where {}", ann.id))?;
        ensure!(
            found.contains(&twin.contact()) && found.contains(&ann.phone.contact()),
            "{found}"
        );
        Ok(())
    })?;
    talk(twin.call(ann.server, &short)?, &twin, &other.phone)?;
    talk(ann.call(&short)?, &ann.phone, &reception.phone).context("the older registration")?;
    reaches(&ann, &route, &company.near, "15550301").context("the older registration")?;
    twin.unregister(ann.server)?;

    // A blind transfer follows the transferrer's site.
    let mut call = bob.connect(&ann.number)?;
    let transferred = ann.incoming()?;
    // Asterisk refuses a transfer until it has bridged the call.
    transferred.rtp().wait_voice(&bob.phone, DEADLINE)?;
    transferred.transfer(&format!("sip:{short}@{}", ann.server))?;
    let target = reception.incoming()?;
    target.rtp().wait_voice(&bob.phone, DEADLINE)?;
    call.rtp().wait_voice(&reception.phone, DEADLINE)?;
    call.hang_up()?;

    has_variable(t.far, &format!("FED_SHORT_{short}"))?;
    lab.hosts[far].node_mut()?.kill()?;
    talk(bob.call(&short)?, &bob.phone, &other.phone).context("without fed-node")?;
    lab.hosts[far].asterisk.cli("dialplan reload")?;
    talk(bob.call(&short)?, &bob.phone, &other.phone)
        .context("after a reload")
        .map(drop)
}

/// The lab's phones have only one network, so this enters `fed-site` with addresses as Asterisk prints them.
fn the_dialplan_finds_the_narrowest_network(t: &Roles<'_>) -> Result<()> {
    let (wide, narrow, context) = (t.name("wide"), t.name("narrow"), t.name("addresses"));
    let n = 100 + t.near.asterisk.version().number();
    t.run(&format!(
        "site add {wide} --network {n}.16.0.0/13 --network fd00:{n}::/32"
    ))?;
    t.run(&format!(
        "site add {narrow} --network {n}.17.254.0/23 --network fd00:{n}:0:a0::/59"
    ))?;
    let expected = [
        (format!("{n}.23.255.255:5060"), &*wide),
        (format!("{n}.24.0.1:5060"), ""),
        (format!("{n}.17.255.9:65000"), &narrow),
        (format!("{n}.17.253.0"), &wide),
        (format!("[::ffff:{n}.17.254.1]:5060"), &narrow),
        (format!("[fd00:{n}::a0:1]:5060"), &wide),
        (format!("[fd00:{n}:0:bf::1]:5060"), &narrow),
        (format!("[fd00:{n}::a1:2:3:4:5]:5060"), &narrow),
        (format!("fd00:{n}:0:c0:1:2:3:4"), &wide),
        ("[::1]:5060".to_owned(), ""),
        ("nonsense".to_owned(), ""),
    ];
    let mut dialplan = format!("[{context}]\nexten => s,1,Set(FOUND=)\n");
    for (address, _) in &expected {
        dialplan += &format!(
            " same => n,Set(FED_SOURCE={address})\n same => n,Gosub(fed-site,s,address)\n \
             same => n,Set(FOUND=${{FOUND}}${{FED_SITE}}+)\n"
        );
    }
    append_config(
        t.lab,
        t.near,
        "extensions.conf",
        &format!("{dialplan} same => n,Set(GLOBAL({context})=${{FOUND}})\n"),
    )?;
    t.near.asterisk.cli("dialplan reload")?;
    has_global(t.near, &format!("FED_NET_6fd000{n}000000b"), &narrow)?;
    t.near
        .asterisk
        .cli(&format!("channel originate Local/s@{context} application NoOp"))?;
    let all: String = expected.iter().map(|(_, site)| format!("{site}+")).collect();
    let found = has_global(t.near, &context, &format!("\"{all}\""));
    for site in [&wide, &narrow] {
        t.run(&format!("site remove {site} --yes"))?;
    }
    found
}
