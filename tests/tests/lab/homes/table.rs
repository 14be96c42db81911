//! All that an extension has on its own PBX, at each stage of joining and leaving.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::pbx::Pbx;
use fed_tests::lab::{Host, Lab};
use fed_tests::phone::Behaviour;

use super::site::{Site, has_stand_in, join, pbx, reaches, restart, run, visit};
use crate::support::carrier::{contains, talk};
use crate::support::parties::{dialogue, hear_each_other};
use crate::support::{DEADLINE, no_channels};

/// The rows for the first extension of a site. `at` is the site where its phone is.
fn table(site: &Site, at: &Site, other: Option<&Site>) -> Result<()> {
    let (user, colleague, carrier) = (&site.first, &site.second, &site.carrier);
    let rings = |row: &str, call, caller| talk(call, caller, &user.phone).context(row.to_owned());
    // First, because another call can leave an unqualified phone marked as available.
    rings("queue", colleague.call(&site.number("4x0"))?, &colleague.phone)?;
    reaches(colleague, &user.id, user, &colleague.id).context("from its own site")?;
    reaches(user, &colleague.id, colleague, &user.id).context("to its own site")?;
    if let Some(other) = other.map(|other| &other.second) {
        reaches(other, &user.id, user, &other.id).context("from the other site")?;
        reaches(user, &other.id, other, &user.id).context("to the other site")?;
    }
    rings("DID", carrier.call(&site.number("555x0001"))?, &carrier.phone)?;
    rings("menu key", site.through_menu("9")?, &carrier.phone)?;
    rings("direct dial", site.through_menu(&user.id)?, &carrier.phone)?;
    rings("ring group", colleague.call(&site.number("6x0"))?, &colleague.phone)?;

    let mut page = colleague.connect(&site.number("5x0"))?;
    let paged = user.incoming().context("page")?;
    contains(paged.invite.header("Call-Info").unwrap_or_default(), "answer-after=0")?;
    eventually(DEADLINE, || {
        (paged.rtp().heard() > 20).then_some(()).context("the page is silent")
    })?;
    page.hang_up()?;
    paged.wait_hang_up(DEADLINE)?;

    user.phone.behave(Behaviour::Refuse(486));
    let mut call = colleague.connect(&user.id)?;
    call.rtp().wait_prompt("vm-isonphone", DEADLINE).context("busy")?;
    call.hang_up()?;
    user.phone.forget_incoming();
    user.phone.behave(Behaviour::Answer);

    let lamps = [colleague].into_iter().chain(other.map(|other| &other.second));
    let lamps: Vec<_> = lamps
        .map(|watcher| watcher.subscribe("dialog", &user.id))
        .collect::<Result<_>>()?;
    let show = |state| {
        lamps
            .iter()
            .try_for_each(|lamp| lamp.wait_for(state, DEADLINE).map(drop).context("busy lamp"))
    };
    show("terminated")?;
    let mut call = user.connect("*97")?;
    dialogue(&call, &[("vm-password", "1234#"), ("vm-youhave", "")]).context("*97")?;
    show("confirmed")?;
    call.hang_up()?;
    show("terminated")?;

    site.goes_out(user.call("05550123")?, &user.phone, "555x0101")
        .context("outbound caller ID")?;
    // Another site's carrier must not get a number that is registered to the home's address.
    let presented = if at.digit == site.digit { "555x0901" } else { "555x0000" };
    at.goes_out(user.call("911")?, &user.phone, presented).context("911")?;
    if at.digit != site.digit {
        rings(
            "the dispatcher's call back",
            at.carrier.call(&at.number(presented))?,
            &at.carrier.phone,
        )?;
    }
    Ok(())
}

fn at_home(lab: &Lab, [one, two]: &[Site; 2], is_joined: bool) -> Result<()> {
    table(one, one, is_joined.then_some(two)).context("the stand-in for FreePBX")?;
    table(two, two, is_joined.then_some(one)).context("the hand-written PBX")?;
    no_channels(&Vec::from_iter(&lab.hosts))
}

fn away(lab: &Lab, [one, two]: &[Site; 2]) -> Result<()> {
    for (host, site, visited) in [(0, one, two), (1, two, one)] {
        // The call back of the other table has the number of this site's menu.
        lab.hosts[host]
            .asterisk
            .cli("dialplan set global FED_VISITOR_EMERGENCY none")?;
        table(site, visited, Some(visited)).with_context(|| format!("{:?}", pbx(host).style))?;
    }
    no_channels(&Vec::from_iter(&lab.hosts))
}

fn files(host: &Host) -> Result<BTreeMap<PathBuf, Vec<u8>>> {
    let paths = fs::read_dir(host.asterisk.etc())?
        .map(|entry| Ok(entry?.path()))
        .collect::<Result<Vec<_>>>()?;
    paths
        .into_iter()
        .filter(|path| path.is_file())
        .map(|path| Ok((path.clone(), fs::read(path)?)))
        .collect()
}

/// No file that all can read has fed-node's password, and the dormant ARI user stays dormant, also if it is renamed.
fn keeps_secrets(host: &Host) -> Result<()> {
    let (_, password) = host.asterisk.ari_credentials()?;
    for (path, bytes) in files(host)? {
        let is_open = path.metadata()?.permissions().mode() & 0o004 != 0;
        ensure!(
            !(is_open && String::from_utf8_lossy(&bytes).contains(&password)),
            "{}",
            path.display()
        );
    }
    let mode = host.asterisk.etc().join("fed-tls").metadata()?.permissions().mode();
    ensure!(mode & 0o2007 == 0o2000, "fed-tls has the mode {mode:o}");
    let generated = host.asterisk.etc().join("ari_additional.conf");
    let text = fs::read_to_string(&generated)?;
    for name in ["renamed", "dormant"] {
        fs::write(&generated, text.replace("[dormant]", &format!("[{name}]")))?;
        host.asterisk.cli("module reload res_ari.so")?;
        ensure!(
            host.asterisk.cli("ari show users")?.contains(name),
            "{name} is not loaded"
        );
        ensure!(
            host.asterisk.ari_status_as(name, "dormant")? == 401,
            "the ARI user {name} can log in"
        );
    }
    Ok(())
}

pub(super) fn an_extension_keeps_everything_from_joining_to_leaving(lab: &mut Lab) -> Result<()> {
    let originals = [files(&lab.hosts[0])?, files(&lab.hosts[1])?];
    let mut sites = Site::both(lab)?;
    at_home(lab, &sites, false).context("before joining")?;

    // No phone registers again.
    join(lab)?;
    at_home(lab, &sites, true).context("after joining")?;

    visit(lab, &mut sites[0].first, 1)?;
    visit(lab, &mut sites[1].first, 0)?;
    away(lab, &sites).context("with the phone away")?;

    let mut call = sites[0].second.connect("101")?;
    let answered = sites[0].first.incoming()?;
    Pbx::chown(&lab.hosts[0])?;
    (0..2).try_for_each(|host| pbx(host).apply(&lab.hosts[host]))?;
    hear_each_other(
        (&sites[0].second.phone, call.rtp()),
        (&sites[0].first.phone, answered.rtp()),
    )?;
    call.hang_up()?;
    away(lab, &sites).context("after a reload")?;
    keeps_secrets(&lab.hosts[0])?;

    restart(lab)?;
    lab.wait_healthy(2 * DEADLINE)?;
    for (host, site) in lab.hosts.iter().zip(&sites) {
        run(host, "adopt")?;
        eventually(DEADLINE, || {
            has_stand_in(host, &site.first.id)?.then_some(()).context("no stand-in")
        })?;
        reaches(&site.second, &site.first.id, &site.first, &site.second.id).context("after a restart")?;
    }

    // One server leaves while its phone is away, and the other undoes its adoption.
    run(&lab.hosts[1], "leave h2 --yes")?;
    run(&lab.hosts[0], "adopt --undo")?;
    eventually(DEADLINE, || {
        contains(
            &run(&lab.hosts[0], "sql SELECT/**/count(*)||'users'FROM/**/users")?,
            "0users",
        )
    })?;
    for (host, site) in lab.hosts.iter().zip(&mut sites) {
        eventually(DEADLINE, || {
            let left = host.asterisk.cli("dialplan show")? + &host.asterisk.cli("pjsip show contacts")?;
            ensure!(
                !left.contains("Goto(fed-directory,") && !left.contains("sip:0~v~"),
                "{left}"
            );
            Ok(())
        })?;
        site.first.server = host.sip();
        site.first.phone.register(host.sip())?;
    }
    for (at, original) in originals.iter().enumerate() {
        lab.hosts[at].node_mut()?.kill()?;
        let host = &lab.hosts[at];
        run(host, "asterisk-config --remove")?;
        let mut now = files(host)?;
        now.retain(|path, bytes| {
            original.contains_key(path) || !bytes.is_empty() && !path.to_string_lossy().contains(".before-fed-node")
        });
        let changed = Vec::from_iter(
            now.keys()
                .chain(original.keys())
                .filter(|path| now.get(*path) != original.get(*path)),
        );
        ensure!(changed.is_empty(), "{changed:?}");
        pbx(at).apply(host)?;
    }
    at_home(lab, &sites, false).context("after leaving")
}
