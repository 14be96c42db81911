//! Phones that fetch their configuration from the nodes.

mod linphone;
mod vendors;

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use fed_tests::lab::{Account, Lab, Namespace, capture, finish};
use fed_tests::phone::Transport;
use fed_tests::{eventually, write_private};

use crate::drain::{DEADLINE, DRAIN, fails, run, user};
use crate::runner::{Case, full, gate};

const URL: &str = "https://sip.test:7443";

pub(crate) fn cases() -> Vec<Case> {
    vec![
        gate(&DRAIN).once(only_a_token_or_an_enrolment_gets_a_file_also_without_a_quorum),
        gate(&DRAIN).once(vendors::each_desk_phone_registers_with_what_it_fetches_and_is_told_of_changes),
        full(&DRAIN).once(a_drained_server_stays_listed_for_a_poly_until_it_has_moved),
        full(&DRAIN).once(a_lock_out_ends_a_registration_while_provisioning_is_off),
        full(&DRAIN).once(a_returning_node_ends_the_registration_of_a_phone_that_was_locked_out),
        gate(&DRAIN).once(a_new_phone_goes_to_its_sites_server).owning("annex"),
        full(&DRAIN)
            .once(linphone::linphone_configures_itself_calls_and_follows_a_move)
            .owning("brief"),
    ]
}

fn certificate(lab: &Lab) -> PathBuf {
    lab.folder().join("phones.crt")
}

/// Runs a case with the service on, and turns it off again.
fn served(lab: &mut Lab, case: fn(&mut Lab) -> Result<()>) -> Result<()> {
    let (certificate, key) = (certificate(lab), lab.folder().join("phones.key"));
    let mut openssl = std::process::Command::new("openssl");
    openssl.args("req -x509 -newkey rsa:2048 -nodes -days 2 -subj /CN=sip.test".split(' '));
    openssl
        .args(["-addext", "subjectAltName=DNS:sip.test", "-out"])
        .arg(&certificate);
    finish(openssl.arg("-keyout").arg(&key))?;
    Account::FED_NODE.allow_reading(&key)?;
    ensure!(
        get(lab, lab.phones(), 0, "/", "").is_err(),
        "it listens without a record"
    );
    run(lab, "feature-codes add phones")?;
    run(
        lab,
        &format!(
            "provisioning add main --url {URL} --domain sip.test --certificate {} --private-key {} \
             --enrol-network {} --time-zone Europe/Berlin",
            certificate.display(),
            key.display(),
            lab.phones_ip()
        ),
    )?;
    (0..3).try_for_each(|host| eventually(DEADLINE, || get(lab, lab.phones(), host, "/", "")).map(drop))?;
    let result = case(lab);
    run(lab, "provisioning remove main --yes")?;
    run(lab, "feature-codes remove phones --yes")?;
    eventually(DEADLINE, || {
        get(lab, lab.phones(), 0, "/", "").err().context("it still listens")
    })?;
    result
}

/// The status and the body. It uses TLS 1.2, as many phones do.
fn get(lab: &Lab, from: &Namespace, host: usize, url: &str, user_agent: &str) -> Result<(u16, String)> {
    let mut curl = from.command("curl");
    curl.args("-sS -m 10 --noproxy * --tls-max 1.2 -w %{http_code} --cacert".split(' '));
    curl.arg(certificate(lab)).args(["-A", user_agent, "--resolve"]);
    curl.arg(format!("sip.test:7443:{}", lab.hosts[host].ip));
    let output = capture(curl.arg(format!("{URL}{}", url.trim_start_matches(URL))))?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let mut body = String::from_utf8(output.stdout)?;
    let status = body.split_off(body.len() - 3).parse()?;
    Ok((status, body))
}

fn url_of(lab: &Lab, mac: &str) -> Result<String> {
    Ok(run(lab, &format!("phone url {mac}"))?["url"]
        .as_str()
        .context("no URL")?
        .to_owned())
}

pub(crate) fn only_a_token_or_an_enrolment_gets_a_file_also_without_a_quorum(lab: &mut Lab) -> Result<()> {
    served(lab, access)
}

fn a_new_phone_goes_to_its_sites_server(lab: &mut Lab) -> Result<()> {
    served(lab, |lab| {
        run(
            lab,
            &format!("site add annex --node h2 --network {}/32", lab.phones_ip()),
        )?;
        for number in 1..=6 {
            let (id, mac) = (lab.name("desk"), format!("00156500010{number}"));
            lab.add_user(0, &id, &[])?;
            run(lab, &format!("phone add {mac} --vendor yealink --device {id}"))?;
            let server = || {
                let (_, file) = get(lab, lab.phones(), 0, &format!("/{mac}.cfg"), "")?;
                let name = file
                    .lines()
                    .find_map(|line| line.strip_prefix("account.1.sip_server.1.address = "));
                name.map(str::to_owned).context(file.clone())
            };
            crate::drain::dns::expect(lab, &format!("{} A", server()?), &["ANSWER: 1,", "A 10.77.0.12"])?;
            let printed = run(lab, &format!("phone file {mac}"))?.to_string();
            ensure!(printed.contains(&server()?), "not the file of its site: {printed}");
            run(lab, &format!("phone set {mac} --placement user"))?;
            ensure!(server()? == format!("{id}.user.sip.test"));
            run(lab, &format!("phone remove {mac} --yes"))?;
        }
        Ok(())
    })
}

fn access(lab: &mut Lab) -> Result<()> {
    let (mac, file) = ("001565000001", "/001565000001.cfg");
    let (_registered, secret) = (user(lab, "pia", 0)?, lab.folder().join("phone-password"));
    write_private(&secret, "canary-password")?;
    let add = "phone add 00:15:65:00:00:01 --vendor yealink --device pia";
    fails(lab, add, 3, "would lock out")?;
    let add = format!("{add} --password-file {}", secret.display());
    fails(lab, &add.replace("00:15:65:00:00:01", "desk"), 2, "MAC address")?;
    fails(lab, &format!("{add} --set a=b\nc"), 2, "one line")?;
    run(lab, &add)?;
    fails(lab, &add.replace(":01", ":02"), 3, "the phone of device")?;
    let changed = lab.hosts[0]
        .node()?
        .run_with_input(&["device", "set", "pia", "--password-stdin"], "other");
    ensure!(
        format!("{changed:?}").contains("gets its password from its phone"),
        "{changed:?}"
    );
    eventually(DEADLINE, || {
        lab.phone("pia", "canary-password", Transport::Udp)?
            .register(lab.hosts[1].sip())
    })?;

    let (elsewhere, _) = lab.extra_place("outside", 60)?;
    let own = url_of(lab, mac)? + "001565000001.cfg";
    let (_, expected) = get(lab, lab.phones(), 0, file, "")?;
    ensure!(expected.contains("password = canary-password"), "{expected}");
    ensure!(get(lab, &elsewhere, 0, &own, "")? == (200, expected.clone()));
    let is_refused = |lab: &Lab, from: &Namespace, url: &str| {
        let answer = get(lab, from, 0, url, "")?;
        ensure!(answer == (404, String::new()), "{url}: {answer:?}");
        Ok(())
    };
    is_refused(lab, &elsewhere, file)?;
    let says = |why: &str| {
        let shown = run(lab, &format!("phone show {mac}"))?;
        ensure!(shown["last_refusal"]["detail"].to_string().contains(why), "{shown}");
        Ok(())
    };
    says("--enrol-network")?;
    is_refused(lab, lab.phones(), "/001565000002.cfg")?;
    is_refused(lab, lab.phones(), &own.replacen("1-", "1-x", 1))?;
    says("token")?;
    run(lab, &format!("phone set {mac} --enrol 0s"))?;
    is_refused(lab, lab.phones(), file)?;
    says("window is closed")?;

    eventually(DEADLINE, || {
        let mut flood = elsewhere.command("curl");
        flood.args("-sk --noproxy * -w %{http_code},".split(' '));
        let statuses = finish(flood.arg(format!("https://{}:7443/0015650[00000-00099].cfg", lab.hosts[2].ip)))?;
        ensure!(statuses.contains("429"), "{statuses}");
        Ok(())
    })?;
    ensure!(get(lab, &elsewhere, 2, &own, "")?.0 == 200, "a token is not limited");

    for other in ["h1", "h3"] {
        lab.network.cut("h2", other)?;
    }
    let without_quorum = get(lab, &elsewhere, 1, &own, "");
    lab.network.heal()?;
    lab.wait_healthy(DEADLINE)?;
    ensure!(without_quorum? == (200, expected));

    let lost = lab.phone("pia", "canary-password", Transport::Udp)?;
    lost.register(lab.hosts[1].sip())?;
    let is_bound = |wanted: bool| {
        eventually(DEADLINE, || {
            let found = run(lab, "where pia")?.to_string();
            ensure!(found.contains(&lost.address().to_string()) == wanted, "{found}");
            Ok(())
        })
    };
    is_bound(true)?;
    run(lab, &format!("phone lock-out {mac} --yes"))?;
    is_bound(false).context("a lost phone still gets calls")?;
    eventually(DEADLINE, || {
        let old = lab.phone("pia", "canary-password", Transport::Udp)?;
        old.register(lab.hosts[1].sip()).err().context("the old password works")
    })?;
    is_refused(lab, lab.phones(), &own)?;
    ensure!(get(lab, &elsewhere, 0, &(url_of(lab, mac)? + "phonebook.xml"), "")?.0 == 200);
    let token = own.split(['-', '/']).nth(4).context("no token")?;
    let mut printed = format!("{} {}", run(lab, "audit list")?, run(lab, "phone list")?);
    for host in &lab.hosts {
        printed += &host.node()?.said()?;
        let mut grep = std::process::Command::new("grep");
        let found = capture(
            grep.args(["-rl", "-e", "canary-password", "-e", token])
                .arg(host.node()?.data_dir()),
        )?;
        ensure!(found.stdout.is_empty(), "a secret is not sealed: {found:?}");
    }
    ensure!(
        !printed.contains(token) && !printed.contains("canary-password"),
        "{printed}"
    );
    run(lab, &format!("phone remove {mac} --yes"))?;
    run(lab, "user remove pia --yes").map(drop)
}

fn a_returning_node_ends_the_registration_of_a_phone_that_was_locked_out(lab: &mut Lab) -> Result<()> {
    served(lab, |lab| {
        for at in [1, 2] {
            let (id, mac) = (lab.name("lost"), format!("00156500aa0{at}"));
            lab.own(&mac);
            lab.add_user(0, &id, &["--number", &lab.number()])?;
            run(lab, &format!("phone add {mac} --vendor snom --device {id}"))?;
            let _lost = lab.registered(&id, Transport::Udp, at)?;
            crate::load::recovery::settled(&lab.hosts[at], DEADLINE)?;
            lab.hosts[at].node_mut()?.kill()?;
            eventually(DEADLINE, || {
                lab.hosts[0].node()?.run(&["phone", "lock-out", &mac, "--yes"])
            })?;
            lab.hosts[at].restart_node()?;
            eventually(DEADLINE, || {
                let contacts = lab.hosts[at].asterisk.contacts()?;
                ensure!(contacts.iter().all(|(aor, _)| *aor != id), "{contacts:?}");
                Ok(())
            })?;
            lab.wait_healthy(DEADLINE)?;
            run(lab, &format!("phone remove {mac} --yes"))?;
        }
        Ok(())
    })
}

fn a_drained_server_stays_listed_for_a_poly_until_it_has_moved(lab: &mut Lab) -> Result<()> {
    served(lab, |lab| {
        let (id, other, mac) = (lab.name("poly"), lab.name("other"), "0004f200aa01");
        lab.own(mac);
        lab.add_user(0, &id, &[])?;
        lab.add_user(0, &other, &[])?;
        let file = lab.folder().join("poly-password");
        fed_tests::write_private(&file, &fed_tests::lab::password_of(&id))?;
        let flags = format!("--vendor poly --device {id} --password-file {}", file.display());
        run(lab, &format!("phone add {mac} {flags}"))?;
        let (poly, _other) = (
            lab.registered(&id, Transport::Udp, 2)?,
            lab.registered(&other, Transport::Udp, 2)?,
        );
        let lists =
            |user: &str, texts| crate::drain::dns::expect(lab, &format!("_sip._udp.{user}.user.sip.test SRV"), texts);
        run(lab, "node drain h3 --no-wait")?;
        lists(&other, &["ANSWER: 2,"])?;
        lists(&id, &["ANSWER: 3,", "SRV 3 300 5060 node-h3."])?;
        poly.register(lab.hosts[0].sip())?;
        lists(&id, &["ANSWER: 2,"])?;
        run(lab, "node undrain h3")?;
        run(lab, &format!("phone remove {mac} --yes")).map(drop)
    })
}

fn a_lock_out_ends_a_registration_while_provisioning_is_off(lab: &mut Lab) -> Result<()> {
    let (id, mac) = (lab.name("lost"), "00156500aa09");
    lab.own(mac);
    lab.add_user(0, &id, &[])?;
    let _lost = lab.registered(&id, Transport::Udp, 1)?;
    run(lab, &format!("phone add {mac} --vendor snom --device {id}"))?;
    run(lab, &format!("phone lock-out {mac} --yes"))?;
    eventually(DEADLINE, || {
        let contacts = lab.hosts[1].asterisk.contacts()?;
        ensure!(contacts.iter().all(|(aor, _)| *aor != id), "{contacts:?}");
        Ok(())
    })?;
    run(lab, &format!("phone remove {mac} --yes")).map(drop)
}
