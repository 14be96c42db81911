//! Profiles and authentication names.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use fed_tests::lab::{Baresip, Host, Lab};
use fed_tests::phone::Transport;
use fed_tests::{both_hear, eventually};

use super::support::{DEADLINE, call, get, output, path, put, run, wait_for_no_drift, wait_for_output, wait_for_value};

/// Options whose read-back is normalised.
const NORMALISED: &[(&str, &str)] = &[
    ("call_group", "1,3-5"),
    ("direct_media", "yes"),
    ("dtmf_mode", "info"),
    ("language", "de"),
    ("named_pickup_group", "sales,support,all"),
    ("t38_udptl", "yes"),
    ("tos_audio", "ef"),
];

/// Options that a merge cannot remove.
const STICKY: &[(&str, &str)] = &[
    ("bundle", "yes"),
    ("deny", "192.0.2.0/24"),
    ("language", "de"),
    ("set_var", "SITE=north"),
];

/// Makes a change that only a rewrite of the endpoint would undo: it is invisible to the comparison.
fn mark(host: &Host, endpoint: &str) -> Result<()> {
    ensure!(put(host, endpoint, &[("@fed_profile", "marked")])? == 200);
    Ok(())
}

pub(crate) fn options_apply_as_on_a_plain_endpoint_and_return_to_their_defaults(lab: &mut Lab) -> Result<()> {
    run(lab, "profile add desk")?;
    lab.add_user(0, "clerk", &["--profile", "desk"])?;
    for host in &lab.hosts {
        wait_for_value(host, "endpoint/clerk", "auth", "clerk")?;
    }
    let read = |lab: &Lab| -> Result<Vec<_>> { lab.hosts.iter().map(|host| get(host, "endpoint/clerk")).collect() };
    let original = read(lab)?;
    for (control, options) in [("endpoint/control1", NORMALISED), ("endpoint/control2", STICKY)] {
        let set: String = options
            .iter()
            .map(|(name, value)| format!(" --set {name}={value}"))
            .collect();
        run(lab, &format!("profile set desk{set}"))?;
        for host in &lab.hosts {
            ensure!(put(host, control, options)? == 200);
            let mut expected: BTreeMap<_, _> = get(host, control)?;
            expected.retain(|name, _| name == "acl" || name == "SITE" || options.iter().any(|(set, _)| set == name));
            ensure!(expected.len() >= options.len(), "{expected:?}");
            for (name, value) in expected {
                wait_for_value(host, "endpoint/clerk", &name, &value)?;
            }
        }
        wait_for_no_drift(lab)?;
        let unset: String = options.iter().map(|(name, _)| format!(" --unset {name}")).collect();
        run(lab, &format!("profile set desk{unset}"))?;
        eventually(DEADLINE, || {
            let now = read(lab)?;
            ensure!(now == original, "{now:?} instead of {original:?}");
            Ok(())
        })?;
    }
    wait_for_no_drift(lab)
}

pub(crate) fn an_option_that_one_version_lacks_is_left_out_there_and_reported(lab: &mut Lab) -> Result<()> {
    run(lab, "profile add modern --set tos_audio=ef")?;
    lab.add_user(0, "tenant", &["--profile", "modern"])?;
    let phone = lab.registered("tenant", Transport::Udp, 1)?;
    let set = "profile set modern --set tenantid=acme --set 100rel=peer_supported --set aor.qualify_2xx_only=yes \
               --set language=fr";
    let printed = output(&lab.hosts[0], set)?;
    // Current releases of the later branches accept all of them.
    let is_old = lab.hosts[1].asterisk.version().number() == 16;
    ensure!(printed.contains("does not accept tenantid=acme") == is_old, "{printed}");
    wait_for_value(&lab.hosts[0], "endpoint/tenant", "tenantid", "acme")?;
    wait_for_value(&lab.hosts[1], "endpoint/tenant", "language", "fr")?;
    // A restarted node reports the same, and rewrites nothing.
    mark(&lab.hosts[1], "endpoint/tenant")?;
    lab.hosts[1].node_mut()?.kill()?;
    lab.hosts[1].restart_node()?;
    lab.wait_healthy(DEADLINE)?;
    let old = &lab.hosts[1];
    for option in ["tenantid", "100rel", "qualify_2xx_only"] {
        for command in ["-o json status", "-o json doctor", "drift --here"] {
            wait_for_output(old, command, option, is_old)?;
        }
    }
    ensure!(old.asterisk.ari("GET", &path("endpoint/tenant"))?.1.contains("marked"));
    eventually(DEADLINE, || lab.hosts[0].expect_located("tenant", old))?;
    call(
        &lab.phone_of("static1", Transport::Udp)?,
        &lab.hosts[0],
        "tenant",
        &[],
        &phone,
    )?;
    run(
        lab,
        "profile set modern --unset tenantid --unset 100rel --unset aor.qualify_2xx_only",
    )?;
    wait_for_output(old, "-o json status", "does not accept", false)?;
    wait_for_no_drift(lab)
}

pub(crate) fn an_acl_is_enforced_and_survives_other_changes(lab: &mut Lab) -> Result<()> {
    run(lab, "profile add inside --set deny=0.0.0.0/0 --set permit=192.0.2.0/24")?;
    let mut phones = Vec::new();
    for (host, id) in lab.hosts.iter().zip(["guarded1", "guarded2"]) {
        lab.add_user(0, id, &["--profile", "inside"])?;
        let phone = lab.phone_of(id, Transport::Udp)?;
        wait_for_value(host, &format!("endpoint/{id}"), "acl", "deny/permit")?;
        ensure!(phone.register(host.sip()).is_err(), "registered from a denied address");
        phones.push(phone);
    }
    run(lab, &format!("profile set inside --set permit={}/32", lab.phones_ip()))?;
    for (at, (host, phone)) in lab.hosts.iter().zip(&phones).enumerate() {
        let id = phone.id();
        lab.register(phone, at)?;
        run(lab, &format!("user set {id} --name Guard"))?;
        wait_for_value(
            host,
            &format!("endpoint/{id}"),
            "callerid",
            &format!("\"Guard\" <{id}>"),
        )?;
        phone.register(host.sip())?;
    }
    wait_for_no_drift(lab)
}

/// The call holds the deleted endpoint, so Asterisk repeats each event of the new one.
pub(crate) fn a_phone_moves_just_after_its_endpoint_was_recreated_during_a_call(lab: &mut Lab) -> Result<()> {
    run(lab, "profile add tagged --set set_var=SITE=north")?;
    for (from, to) in [(0, 1), (1, 0)] {
        let (id, old) = (format!("rover{from}"), &lab.hosts[from]);
        lab.add_user(0, &id, &["--profile", "tagged"])?;
        let caller = lab.phone_of(&format!("static{}", from + 1), Transport::Udp)?;
        let phone = lab.registered(&id, Transport::Udp, from)?;
        let mut talk = caller.call(old.sip(), &id)?;
        talk.wait_answer(DEADLINE)?;
        let incoming = phone.incoming(DEADLINE)?;
        run(lab, &format!("user set {id} --name Rover"))?;
        wait_for_value(old, &format!("endpoint/{id}"), "callerid", &format!("\"Rover\" <{id}>"))?;
        lab.register(&phone, to)?;
        both_hear(&talk, &caller, &incoming, &phone)?;
        talk.hang_up()?;
        wait_for_no_drift(lab)?;
        lab.hosts[from].expect_located(&id, &lab.hosts[to])?;
    }
    Ok(())
}

pub(crate) fn a_rejected_security_option_is_never_left_out(lab: &mut Lab) -> Result<()> {
    run(lab, "profile add secure --set media_encryption=sdes")?;
    lab.add_user(0, "veteran", &["--profile", "secure"])?;
    for host in &lab.hosts {
        wait_for_value(host, "endpoint/veteran", "media_encryption", "sdes")?;
    }
    output(
        &lab.hosts[0],
        "profile set secure --set media_encryption=dtls --set dtls_ca_file=/missing.pem",
    )?;
    lab.add_user(0, "recruit", &["--profile", "secure"])?;
    for (at, host) in lab.hosts.iter().enumerate() {
        wait_for_output(host, "-o json status", "dtls_ca_file=/missing.pem", true)?;
        wait_for_output(host, "-o json status", "recruit", true)?;
        ensure!(get(host, "endpoint/recruit").is_err());
        wait_for_value(host, "endpoint/veteran", "media_encryption", "sdes")?;
        lab.registered("veteran", Transport::Udp, at)?;
    }
    run(lab, "profile set secure --unset dtls_ca_file")?;
    for host in &lab.hosts {
        wait_for_value(host, "endpoint/recruit", "media_encryption", "dtls")?;
        wait_for_output(host, "-o json status", "dtls_ca_file", false)?;
    }
    wait_for_no_drift(lab)
}

/// The phones never send a second REGISTER.
pub(crate) fn the_default_profile_reaches_registered_phones_during_a_call(lab: &mut Lab) -> Result<()> {
    lab.add_user(0, "north", &[])?;
    lab.add_user(0, "south", &[])?;
    for transport in [Transport::Udp, Transport::Tcp] {
        let phones = [
            lab.registered("north", transport, 0)?,
            lab.registered("south", transport, 1)?,
        ];
        let mut talk = phones[0].call(lab.hosts[0].sip(), "south")?;
        talk.wait_answer(DEADLINE)?;
        let incoming = phones[1].incoming(DEADLINE)?;
        run(
            lab,
            "profile add default --set aor.qualify_frequency=1 --set aor.minimum_expiration=30 --set set_var=A=b",
        )?;
        eventually(DEADLINE, || {
            ensure!(phones.iter().all(|phone| phone.questions() >= 5), "too few OPTIONS");
            Ok(())
        })?;
        run(lab, "profile remove default --yes")?;
        wait_for_no_drift(lab)?;
        ensure!(talk.is_up(), "the call was dropped");
        both_hear(&talk, &phones[0], &incoming, &phones[1])?;
        talk.hang_up()?;
        for (at, host) in lab.hosts.iter().enumerate() {
            let (phone, aor) = (&phones[at], format!("aor/{}", phones[at].id()));
            wait_for_value(host, &aor, "minimum_expiration", "60")?;
            call(&phones[1 - at], &lab.hosts[1 - at], phone.id(), &[], phone)?;
            phone.unregister(host.sip())?;
            // No static copy of the contact remains.
            wait_for_value(host, &aor, "contact", "")?;
        }
    }
    wait_for_no_drift(lab)
}

pub(crate) fn baresip_uses_an_auth_name_and_the_codec_and_encryption_of_its_profile(lab: &mut Lab) -> Result<()> {
    run(lab, "profile add srtp --set media_encryption=sdes --set allow=alaw")?;
    let mut phones = Vec::new();
    for (host, id) in lab.hosts.iter().zip(["east", "west"]) {
        let auth_name = format!("0004f2{id}");
        lab.add_user(0, id, &["--profile", "srtp", "--auth-name", &auth_name])?;
        wait_for_value(host, &format!("endpoint/{id}"), "allow", "(alaw)")?;
        let under_its_sip_user = lab.phone_of(id, Transport::Udp)?.register(host.sip());
        ensure!(under_its_sip_user.is_err(), "the SIP user still authenticates");
        let account = format!(";mediaenc=srtp-mand;auth_user={auth_name}");
        phones.push(Baresip::registered(lab, id, host.sip(), &account)?);
        eventually(DEADLINE, || lab.hosts[0].expect_located(id, host))?;
    }
    phones[0].dial("west")?;
    for phone in &phones {
        let audio = phone.hears()?;
        ensure!(audio.encrypted && audio.codec == "PCMA", "{audio:?}");
    }
    Ok(())
}
