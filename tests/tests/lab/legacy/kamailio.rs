//! Debian's Kamailio with the shipped configuration, beside a node without an Asterisk.

use std::fs;
use std::net::UdpSocket;

use anyhow::{Context, Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::{Daemon, FedNode, Host, Lab, Located, checkout, password_of};
use fed_tests::phone::{Behaviour, Phone, Transport};

use super::support::{
    BOTH, DEADLINE, MODERN, OLD, Provider, User, applied, evicted, fails_with, knows_emergency, located, run, words,
};

fn start_node(node: &mut FedNode) -> Result<()> {
    node.start_with(&["--asterisk-enabled=false"])?;
    node.wait_ready(3 * DEADLINE)
}

fn start_kamailio(site: &Host, node: &FedNode) -> Result<Daemon> {
    let create = format!(
        "token create --role registrar --node {} --without-certificate",
        site.name
    );
    let printed = eventually(DEADLINE, || node.run(&words(&create)))?;
    let token = printed
        .split_whitespace()
        .find(|word| word.starts_with("fed1"))
        .context("no token")?;
    let own = format!(
        "#!define FED_TOKEN \"{token}\"\n#!substdef \"/FED_REALM/federated/\"\nlisten={}\n\
         #!define FED_SAVED \"{}/fed-\"\n",
        site.sip(),
        site.folder.display()
    );
    fs::write(site.folder.join("fed-site.cfg"), own)?;
    run_kamailio(site)
}

fn run_kamailio(site: &Host) -> Result<Daemon> {
    let config = site.folder.join("kamailio.cfg");
    fs::copy(checkout().join("packaging/kamailio/kamailio.cfg"), &config)?;
    // The process namespace ends Kamailio's workers with it.
    let mut command = site.namespace.command("unshare");
    command
        .args(words("--pid --kill-child kamailio -DD -E -f"))
        .arg(config)
        .arg("-Y")
        .arg(&site.folder);
    Daemon::start("Kamailio", &mut command, &site.folder.join("kamailio.log"))
}

/// The IAX2 phone leaves its host's SIP port free.
fn start_site(lab: &Lab) -> Result<(FedNode, Daemon)> {
    let site = &lab.controls[0];
    let mut node = site.prepare_node(&site.name, 0)?;
    node.run(&["join", &lab.hosts[MODERN].node()?.invitation()?])?;
    start_node(&mut node)?;
    start_kamailio(site, &node).map(|kamailio| (node, kamailio))
}

pub(crate) fn a_site_registers_calls_and_hands_over_users(lab: &mut Lab) -> Result<()> {
    let (site, (mut node, mut kamailio)) = (&lab.controls[0], start_site(lab)?);
    let mut ann = User::at(lab, "2201", MODERN, "--service-class local")?;
    let (mut bob, cat) = (User::at(lab, "2202", MODERN, "")?, User::at(lab, "2203", OLD, "")?);
    kamailio.check()?;

    ann.register(lab, site, 5060)?;
    evicted(&lab.hosts[MODERN], ann.id)?;
    for other in [&bob, &cat] {
        ann.talks_to(other)?;
        other.talks_to(&ann)?;
    }
    refusals(lab, &ann)?;
    a_profiles_acl_applies(lab, site)?;
    a_request_in_a_dialog_reaches_only_the_other_party(lab, &ann, &bob)?;

    bob.register(lab, site, 5060)?;
    ann.talks_to(&bob)?;
    run(lab, "group add both --number 2200 --member 2202 --member 2203")?;
    forks(&ann, &bob, &cat)?;
    let many = a_large_group_rings(lab, site, &bob)?;
    let (_failing, provider) = external_calls(lab, &ann, &bob)?;

    // Kamailio must forget the phone that leaves, or the new session below would bind it again.
    bob.register(lab, &lab.hosts[OLD], 5060)?;
    ann.talks_to(&bob)?;
    eventually(DEADLINE, || {
        let log = fs::read_to_string(site.folder.join("kamailio.log"))?;
        ensure!(log.contains("dropped the registration of 2202"), "{log}");
        Ok(())
    })?;
    bob.phone.unregister(bob.server)?;
    node.kill()?;
    located(lab, ann.id, None)?;
    fails_with(ann.phone.register(ann.server), "503")?;
    provider
        .is_called(&ann, "110", ("110", "15550102"))
        .context("without fed-node")?;
    ann.is_refused("+4930123", 503)?;
    stranger(lab, &ann)?.is_refused("110", 503)?;
    start_node(&mut node)?;
    located(lab, ann.id, Some(site))?;
    for phone in &many {
        located(lab, phone.id(), Some(site))?;
    }
    located(lab, bob.id, None)?;
    cat.talks_to(&ann)?;
    many[0].unregister(site.sip())?;
    located(lab, many[0].id(), None)?;

    // Kamailio restarts during a call, and without fed-node.
    let (mut call, answered) = (ann.connect(cat.id)?, cat.rung_by(ann.id)?);
    node.kill()?;
    kamailio.kill()?;
    let _restarted = run_kamailio(site)?;
    eventually(DEADLINE, || {
        let log = fs::read_to_string(site.folder.join("kamailio.log"))?;
        ensure!(log.contains("loaded the saved emergency routes"), "{log}");
        Ok(())
    })?;
    call.hang_up()?;
    answered.wait_hang_up(DEADLINE)?;
    provider
        .is_called(&ann, "110", ("110", "15550102"))
        .context("after a restart")?;
    stranger(lab, &ann)?.is_refused("110", 503)
}

fn a_profiles_acl_applies(lab: &Lab, site: &Host) -> Result<()> {
    let acl = format!("--set deny=0.0.0.0/0 --set permit={}", lab.phones_ip());
    run(lab, &format!("profile add office {acl}"))?;
    let mut dan = User::at(lab, "2205", MODERN, "--profile office")?;
    dan.register(lab, site, 5060)?;
    let (place, ip) = lab.extra_place("outside", 103)?;
    let phone = Phone::new(&place, ip, dan.id, &password_of(dan.id), Transport::Udp)?;
    fails_with(phone.register(site.sip()), "403")?;
    User { phone, ..dan }.is_refused("2202", 403)
}

/// The caller sends a request with the dialog's route to its own address. The callee's Asterisk must answer it.
fn a_request_in_a_dialog_reaches_only_the_other_party(lab: &Lab, ann: &User, bob: &User) -> Result<()> {
    let (mut call, answered) = (ann.connect(bob.id)?, bob.rung_by(ann.id)?);
    let (answer, socket) = (
        call.answer().context("no answer")?,
        lab.phones().enter(|| UdpSocket::bind((lab.phones_ip(), 0)))??,
    );
    let header = |name| answer.header(name).unwrap_or_default();
    let request = format!(
        "OPTIONS sip:other@{} SIP/2.0\r\nVia: SIP/2.0/UDP {};branch=z9hG4bK-other\r\nRoute: {}\r\nFrom: {}\r\nTo: {}\r\n\
         Call-ID: {}\r\nCSeq: 0 OPTIONS\r\nMax-Forwards: 70\r\nContent-Length: 0\r\n\r\n",
        socket.local_addr()?,
        socket.local_addr()?,
        header("Record-Route"),
        header("From"),
        header("To"),
        answer.call_id()
    );
    socket.send_to(request.as_bytes(), ann.server)?;
    socket.set_read_timeout(Some(DEADLINE))?;
    let mut received = [0; 2_000];
    let length = socket.recv(&mut received)?;
    let received = String::from_utf8_lossy(&received[..length]);
    ensure!(
        received.starts_with("SIP/2.0 ") && received.contains("Server: customer"),
        "{received}"
    );
    call.hold(true)?;
    call.hang_up()?;
    answered.wait_hang_up(DEADLINE).map(drop)
}

/// Registers 100 phones and rings 20. Kamailio's defaults would synchronize 80 and ring 12.
fn a_large_group_rings(lab: &Lab, site: &Host, caller: &User) -> Result<Vec<Phone>> {
    let mut phones = Vec::new();
    for number in 3000..3100 {
        lab.add_user(MODERN, &number.to_string(), &[])?;
        phones.push(lab.phone_of(&number.to_string(), Transport::Udp)?);
    }
    for phone in &phones {
        phone.behave(Behaviour::Ring);
        eventually(DEADLINE, || phone.register(site.sip()))?;
    }
    let members = Vec::from_iter(phones[..20].iter().map(Phone::id)).join(" --member ");
    run(lab, &format!("group add large --number 3100 --member {members}"))?;
    eventually(DEADLINE, || lab.hosts[MODERN].expect_located("3099", site))?;
    let mut call = caller.call("3100")?;
    for phone in &phones[..20] {
        phone.incoming(DEADLINE).context(phone.id().to_owned())?.refuse(486)?;
    }
    call.wait_refusal(DEADLINE)?;
    Ok(phones)
}

/// Leaves two providers, of which the first fails. The class of `ann` bars external numbers.
fn external_calls(lab: &Lab, ann: &User, bob: &User) -> Result<(Provider, Provider)> {
    let (first, second) = (
        Provider::at(lab, "first", 101, MODERN)?,
        Provider::at(lab, "second", 102, BOTH)?,
    );
    let trunks = "--trunk first --trunk second";
    run(
        lab,
        &format!("outbound-route add de --pattern +49. --strip 3 --prepend 0 --caller-id 1555XXXX {trunks}"),
    )?;
    run(lab, &format!("outbound-route add police --pattern 110 {trunks}"))?;
    run(lab, "user add away --no-device --number 2204 --forward-always +4940123")?;
    applied(lab)?;
    for host in [MODERN, BOTH] {
        knows_emergency(&lab.hosts[host], "110")?;
    }
    first.is_called(bob, "+4930123", ("030123", "15552202"))?;
    first.is_called(ann, "2204", ("040123", "15552204"))?;
    ann.is_refused("+4930123", 403)?;
    stranger(lab, bob)?.is_refused("+4930123", 403)?;

    first.phone.behave(Behaviour::Refuse(486));
    bob.is_refused("+4930123", 486)?;
    ensure!(second.phone.invites() == 0, "a busy callee was called again");
    first.phone.behave(Behaviour::Refuse(503));
    second.phone.behave(Behaviour::Refuse(503));
    bob.is_refused("+4930123", 503)?;
    second.phone.behave(Behaviour::Answer);
    second.is_called(bob, "+4930123", ("030123", "15552202"))?;
    second.is_called(ann, "110", ("110", "15550102"))?;
    Ok((first, second))
}

/// Another phone with the user's name and a wrong password.
fn stranger(lab: &Lab, user: &User) -> Result<User> {
    let phone = lab.phone(user.id, "wrong", Transport::Udp)?;
    Ok(User { phone, ..*user })
}

fn forks(caller: &User, local: &User, remote: &User) -> Result<()> {
    use Behaviour::{Answer, Ring};
    local.phone.behave(Ring);
    let mut call = caller.connect("2200")?;
    local.rung_by(caller.id)?.wait_cancel(DEADLINE)?;
    local.phone.behave(Answer);
    remote.rung_by(caller.id)?.hang_up()?;
    call.wait_hang_up(DEADLINE).map(drop)
}

fn refusals(lab: &Lab, ann: &User) -> Result<()> {
    ann.is_refused("2999", 403)?;
    ann.is_refused("2888", 404)?;
    let stranger = stranger(lab, ann)?;
    fails_with(stranger.phone.register(ann.server), "403")?;
    stranger.is_refused("2202", 403)?;
    stranger.is_refused("2201~0123456789", 403)?;
    let Located::At { user: capability, .. } = lab.hosts[MODERN].locate(ann.id)? else {
        anyhow::bail!("no capability");
    };
    stranger.connect(&capability)?;
    ann.phone.incoming(DEADLINE)?;
    stranger.is_refused(&capability, 403)
}

/// Two phones move to the site while it is cut off, and one of them returns.
pub(crate) fn the_last_register_wins_after_a_partition(lab: &mut Lab) -> Result<()> {
    let (_node, _kamailio) = start_site(lab)?;
    let (mut ann, bob) = (User::at(lab, "2211", MODERN, "")?, User::at(lab, "2212", OLD, "")?);
    let mut cat = User::at(lab, "2213", MODERN, "")?;
    cat.register(lab, &lab.controls[0], 5060)?;
    for host in &lab.hosts {
        lab.network.cut(&lab.controls[0].name, &host.name)?;
    }
    located(lab, cat.id, None)?;
    ann.server = cat.server;
    for user in [&ann, &bob] {
        user.phone.register(cat.server)?;
    }
    let logs = |text: &str, times| {
        eventually(DEADLINE, || {
            let log = fs::read_to_string(lab.controls[0].folder.join("kamailio.log"))?;
            ensure!(log.matches(text).count() == times, "{log}");
            Ok(())
        })
    };
    logs(": Bind failed", 2)?;
    bob.phone.register(bob.server)?;
    lab.network.heal()?;
    logs("dropped the registration of 2212", 1)?;
    evicted(&lab.hosts[MODERN], ann.id)?;
    located(lab, ann.id, Some(&lab.controls[0]))?;
    located(lab, bob.id, Some(&lab.hosts[OLD]))?;
    ann.talks_to(&bob)?;
    bob.talks_to(&ann)
}
