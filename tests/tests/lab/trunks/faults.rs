//! Takeover of a registration, and calls without a quorum or fed-node.

use std::time::Instant;

use anyhow::{Context, Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::Lab;

use crate::runner::{Case, full, gate};
use crate::support::carrier::{PASSWORD, Public, Scripted, contains, did, has_global, password, route, talk};
use crate::support::{DEADLINE, Roles, kill_server, restore};
use crate::topologies::OFFICE;

pub(crate) fn cases() -> Vec<Case> {
    vec![
        full(&OFFICE).once(an_outside_party_is_called_back_only_if_enabled),
        full(&OFFICE).once(a_returning_node_reverts_a_change_to_a_trunk_and_leaves_the_others),
        full(&OFFICE).serial(drift_names_a_deleted_trunk_until_it_is_repaired),
        gate(&OFFICE)
            .once(emergency_calls_use_the_own_site_without_a_quorum_and_without_fed_node)
            .consuming(),
        full(&OFFICE)
            .once(a_registration_moves_when_its_owner_is_drained_or_killed)
            .owning("shared"),
    ]
}

fn emergency_calls_use_the_own_site_without_a_quorum_and_without_fed_node(lab: &mut Lab) -> Result<()> {
    let (t, public) = (&Roles::new(lab, 0, 1), Public::new(lab)?);
    t.run("outbound-route add emergency --pattern 112 --trunk h1 --trunk h2")?;
    for taken in [
        t.run("room add hall --number 112").map(drop),
        lab.add_user(0, "112", &[]),
    ] {
        contains(&format!("{taken:?}"), "112 is an emergency number")?;
    }
    t.run("class add internal --allow 2XXX")?;
    let users = [
        t.user("ann", t.near, "")?,
        t.user("bob", t.far, "--service-class internal")?,
        t.user("cat", t.third, "")?,
    ];
    let (prefix, did) = (route(t, "--trunk h1")?, did(t, &format!("--to {}", users[0].id))?);
    lab.hosts
        .iter()
        .try_for_each(|host| has_global(host, "FED_SOS_112", "h2"))?;
    let emergency = |user: usize, site: usize| {
        public.receives(
            users[user].call("112")?,
            &users[user].phone,
            &format!("h{site} 112 1555010{site}"),
        )
    };

    lab.hosts[1].node_mut()?.kill()?;
    public
        .reaches(&format!("PJSIP/{did}@h2"), &users[0])
        .context("a server without fed-node relays")?;
    lab.hosts[2].node_mut()?.kill()?;
    emergency(0, 1).context("without a quorum")?;
    public.receives(users[0].call(&format!("{prefix}30123"))?, &users[0].phone, "h1 30123")?;
    lab.hosts[0].node_mut()?.kill()?;
    emergency(1, 2).context("without fed-node")?;
    emergency(2, 1).context("from a site without a trunk")?;
    lab.hosts[0]
        .asterisk
        .ari("DELETE", "/asterisk/config/dynamic/res_pjsip/endpoint/fed-line-h1")?;
    emergency(0, 2).context("when the site's trunk fails")
}

fn an_outside_party_is_called_back_only_if_enabled(lab: &mut Lab) -> Result<()> {
    for (who, is_called_back) in [("phones", false), ("all", true)] {
        restore(lab)?;
        let (t, public) = (&Roles::new(lab, 0, 1), Public::new(lab)?);
        t.run(&format!("setting set reconnect {who}"))?;
        let (ann, prefix) = (t.user("ann", t.third, "")?, route(t, "--trunk h2 --trunk h1")?);
        let mut call = ann.connect(&format!("{prefix}30123"))?;
        let first = public.phone().incoming(DEADLINE)?;
        contains(first.invite.header("From").unwrap_or_default(), "h2 30123")?;
        for _ in 0..2 {
            call.rtp().wait_voice(public.phone(), DEADLINE)?;
            first.rtp().wait_voice(&ann.phone, DEADLINE)?;
        }
        lab.hosts[1].asterisk.kill()?;
        if is_called_back {
            let second = public.phone().incoming(DEADLINE)?;
            contains(second.invite.header("From").unwrap_or_default(), "h1 30123")?;
            second.rtp().wait_voice(&ann.phone, DEADLINE)?;
            call.rtp().wait_voice(public.phone(), DEADLINE)?;
            second.hang_up()?;
        } else {
            call.rtp().wait_prompt("im-sorry", DEADLINE)?;
        }
        call.wait_hang_up(DEADLINE)?;
        ensure!(public.phone().invites() == 1 + u64::from(is_called_back), "with {who}");
        first.hang_up()?;
    }
    Roles::new(lab, 0, 1).run("setting unset reconnect").map(drop)
}

/// Waits until the provider has the account's contact at a host other than `except`.
fn registered_at(lab: &Lab, except: Option<usize>) -> Result<usize> {
    eventually(DEADLINE, || {
        let contacts = lab.controls[0].asterisk.contacts()?;
        let contact = contacts.iter().find(|(aor, _)| aor == "shared");
        let host = contact.and_then(|(_, uri)| lab.hosts.iter().position(|host| uri.contains(&host.ip.to_string())));
        host.filter(|host| Some(*host) != except)
            .with_context(|| format!("{contacts:?}"))
    })
}

fn a_registration_moves_when_its_owner_is_drained_or_killed(lab: &mut Lab) -> Result<()> {
    let (t, public) = (&Roles::new(lab, 0, 1), Public::new(lab)?);
    let mut ann = t.offline_user("ann", "")?;
    let (did, password) = (did(t, &format!("--to {}", ann.id))?, password(t, PASSWORD)?);
    eventually(DEADLINE, || {
        let nodes = t.run("-o json node list")?;
        (nodes.matches("\"services\"").count() == 3)
            .then_some(())
            .context(nodes)
    })?;
    t.run(&format!(
        "trunk add shared --provider sip --username shared {password} --register --overlap --caller-id {did}"
    ))?;
    let (prefix, drained) = (route(t, "--trunk shared")?, registered_at(lab, None)?);
    t.register(&mut ann, &lab.hosts[drained])?;
    t.run(&format!("node drain {} --no-wait", lab.hosts[drained].name))?;
    let (started, name) = (Instant::now(), "fed-line-shared");
    while lab.hosts[drained]
        .asterisk
        .cli("pjsip show registrations")?
        .contains(name)
    {
        ensure!(started.elapsed() < DEADLINE, "the drained node stays registered");
    }
    let contacts = lab.controls[0].asterisk.contacts()?;
    let is_successor = |uri: &str| !uri.contains(&lab.hosts[drained].ip.to_string());
    ensure!(
        contacts.iter().any(|(aor, uri)| aor == "shared" && is_successor(uri)),
        "the drained node unregistered before its successor had registered: {contacts:?}"
    );
    let owner = registered_at(lab, Some(drained))?;
    public
        .reaches("PJSIP/shared", &ann)
        .context("a call to the contact takes the main number")?;

    let killed = Instant::now();
    kill_server(lab, owner)?;
    let successor = registered_at(lab, Some(owner))?;
    println!(
        "    {} registered {:.1?} after the kill",
        lab.hosts[successor].name,
        killed.elapsed()
    );
    public.reaches(&format!("PJSIP/{did}@shared"), &ann)?;
    public.receives(
        ann.call(&format!("{prefix}30123"))?,
        &ann.phone,
        &format!("shared 30123 {did}"),
    )?;
    let host = &lab.hosts[drained];
    host.node()?.run(&["node", "undrain", &host.name]).map(drop)
}

fn drift_names_a_deleted_trunk_until_it_is_repaired(t: &Roles<'_>) -> Result<()> {
    let provider = Scripted::new(t, &[t.near], "")?;
    let name = format!("fed-line-{}", provider.trunk);
    let path = format!("/asterisk/config/dynamic/res_pjsip/endpoint/{name}");
    // The repair may come before the check.
    eventually(DEADLINE, || {
        t.near.asterisk.ari("DELETE", &path)?;
        contains(&String::from_utf8(t.near.node()?.try_run(&["drift"])?.stdout)?, &name)
    })?;
    eventually(DEADLINE, || t.run("drift"))?;
    ensure!(t.near.asterisk.ari("GET", &path)?.0 == 200, "no drift, and no trunk");
    Ok(())
}

fn a_returning_node_reverts_a_change_to_a_trunk_and_leaves_the_others(lab: &mut Lab) -> Result<()> {
    for at in [0, 1] {
        let t = &Roles::new(lab, at, 2);
        let (provider, ann) = (Scripted::new(t, &[t.near], "")?, t.user("ann", t.far, "")?);
        let number = did(t, &format!("--to {}", ann.number))?;
        let path = format!(
            "/asterisk/config/dynamic/res_pjsip/endpoint/fed-line-{}",
            provider.trunk
        );
        let host = &mut lab.hosts[at];
        host.node_mut()?.kill()?;
        host.asterisk.ari("DELETE", &path)?;
        ensure!(
            host.asterisk.ari("PUT", &path)?.0 == 200,
            "no endpoint with the defaults"
        );
        restore(lab)?;
        let host = &lab.hosts[at];
        eventually(DEADLINE, || contains(&host.asterisk.ari("GET", &path)?.1, r#""fed-"#))?;
        talk(provider.phone.call(host.sip(), &number)?, &provider.phone, &ann.phone)?;
        let log = host.node()?.said()?;
        ensure!(log.matches("reverting a change").count() == 1, "{log}");
    }
    Ok(())
}
