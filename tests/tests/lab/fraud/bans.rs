//! Guessed passwords count across the servers, and ban their source at all of them.

use std::net::IpAddr;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::{Host, Lab, Namespace, password_of};
use fed_tests::phone::{Phone, Transport};

use crate::emergency::is_saved;
use crate::runner::{Case, gate};
use crate::support::carrier::{Scripted, applied, contains, did, has_global, talk};
use crate::support::{DEADLINE, Roles, User, restore};
use crate::topologies::OFFICE;

pub(crate) fn cases() -> Vec<Case> {
    vec![
        gate(&OFFICE).once(a_guesser_is_banned_everywhere_until_the_ban_is_lifted_or_ends),
        gate(&OFFICE).once(offices_providers_and_by_choice_udp_sources_are_not_banned),
        gate(&OFFICE).once(an_address_that_has_only_authenticated_earlier_can_be_banned),
        gate(&OFFICE).once(a_ban_outlasts_a_restart_without_fed_node),
        gate(&OFFICE).once(a_ban_is_lifted_after_the_global_variables_were_cleared),
        gate(&OFFICE).both(a_phone_of_asterisks_own_files_is_not_cut_off_by_its_neighbour),
        gate(&OFFICE)
            .once(thousands_of_listed_addresses_are_blocked_and_leave_room_for_automatic_bans)
            .consuming(),
    ]
}

/// The default of the policy.
const LIMIT: usize = 30;

/// A host outside the office.
struct Place(Namespace, IpAddr);

impl Place {
    fn new(t: &Roles<'_>, last: u8) -> Result<Self> {
        let (namespace, ip) = t.lab.extra_place(&t.name("x"), last)?;
        Ok(Self(namespace, ip))
    }

    fn phone(&self, user: &User, password: &str, transport: Transport) -> Result<Phone> {
        Phone::new(&self.0, self.1, &user.id, password, transport)
    }

    fn is_banned(&self, t: &Roles<'_>) -> Result<bool> {
        Ok(t.run("ban list")?.contains(&format!("{} ", self.1)))
    }

    /// Waits until every server blocks the address, or none does.
    fn wait_blocked(&self, t: &Roles<'_>, expected: bool) -> Result<()> {
        t.lab.hosts.iter().try_for_each(|host| {
            eventually(DEADLINE, || {
                let is_listed = host
                    .asterisk
                    .cli("pjsip show identifies")?
                    .contains(&format!(" {}/32", self.1));
                ensure!(
                    is_listed == expected,
                    "{} at {}: expected blocked: {expected}",
                    self.1,
                    host.name
                );
                Ok(())
            })
        })
    }

    /// Also checks what the right password achieves.
    fn wait_served(&self, t: &Roles<'_>, user: &User, expected: bool) -> Result<()> {
        self.wait_blocked(t, !expected)?;
        for host in &t.lab.hosts {
            let phone = self.phone(user, &password_of(&user.id), Transport::Udp)?;
            let is_served = phone.subscribe(host.sip(), "dialog", &user.number).is_ok();
            ensure!(
                is_served == expected,
                "{} at {}: expected served: {expected}",
                self.1,
                host.name
            );
        }
        Ok(())
    }

    fn guess(&self, user: &User, host: &Host, transport: Transport) -> Result<()> {
        let refused = self.phone(user, "guess", transport)?.register(host.sip());
        refused.err().map(drop).context("a wrong password is accepted")
    }
}

fn a_guesser_is_banned_everywhere_until_the_ban_is_lifted_or_ends(lab: &mut Lab) -> Result<()> {
    let t = &Roles::new(lab, 0, 1);
    let (ann, place) = (t.user("ann", t.near, "")?, Place::new(t, 70)?);
    // No server sees more than a third of them.
    for host in lab.hosts.iter().cycle().take(LIMIT - 1) {
        place.guess(&ann, host, Transport::Tcp)?;
    }
    place.wait_blocked(t, false)?;
    ensure!(!place.is_banned(t)?, "banned below the limit");
    let started = Instant::now();
    place.guess(&ann, t.third, Transport::Tcp)?;
    place.wait_served(t, &ann, false)?;
    println!("    banned at all servers after {:?}", started.elapsed());
    let offline = t.offline_user("bob", "")?;
    for command in [&["status"][..], &["doctor"], &["where", &offline.id]] {
        let output = t.near.node()?.try_run(command)?;
        contains(
            &String::from_utf8([output.stdout, output.stderr].concat())?,
            &format!("get 401: {}", place.1),
        )?;
    }
    t.run(&format!("ban remove {} --yes", place.1))?;
    place.wait_served(t, &ann, true)?;

    for (host, last) in [(t.near, 72), (t.far, 73)] {
        let place = Place::new(t, last)?;
        (0..LIMIT + 5).try_for_each(|_| place.guess(&ann, host, Transport::Udp))?;
        place.wait_served(t, &ann, false)?;
        t.run(&format!("ban set {} --until 1s", place.1))?;
        place.wait_served(t, &ann, true)?;
        eventually(DEADLINE, || {
            (!place.is_banned(t)?).then_some(()).context("the ban stays listed")
        })?;
    }
    Ok(())
}

fn an_address_that_has_only_authenticated_earlier_can_be_banned(lab: &mut Lab) -> Result<()> {
    let t = &Roles::new(lab, 0, 1);
    let (ann, place) = (t.offline_user("ann", "")?, Place::new(t, 76)?);
    let phone = place.phone(&ann, &password_of(&ann.id), Transport::Udp)?;
    phone.register(t.near.sip())?;
    eventually(DEADLINE, || t.far.expect_located(&ann.id, t.near))?;
    phone.unregister(t.near.sip())?;
    eventually(DEADLINE, || {
        ensure!(
            !t.run(&format!("where {}", ann.id))?.contains(&place.1.to_string()),
            "still bound"
        );
        Ok(())
    })?;
    t.run(&format!("ban add {}", place.1))?;
    place.wait_served(t, &ann, false)?;
    t.run(&format!("ban remove {} --yes", place.1))?;
    place.wait_served(t, &ann, true)?;

    (0..9 * LIMIT).try_for_each(|_| place.guess(&ann, t.far, Transport::Udp))?;
    place.wait_served(t, &ann, true)?;
    (0..LIMIT).try_for_each(|_| place.guess(&ann, t.far, Transport::Udp))?;
    place.wait_served(t, &ann, false)?;
    t.run(&format!("ban remove {} --yes", place.1)).map(drop)
}

/// Removes the ban while some fed-nodes are down, which must lift it when they return.
fn lift_before_the_return(lab: &mut Lab, place: &Place, user: &User) -> Result<()> {
    let remove = ["ban", "remove", &place.1.to_string(), "--yes"];
    eventually(DEADLINE, || lab.hosts[0].node()?.run(&remove))?;
    restore(lab)?;
    place.wait_served(&Roles::new(lab, 0, 1), user, true)
}

fn a_ban_outlasts_a_restart_without_fed_node(lab: &mut Lab) -> Result<()> {
    for at in [1, 2] {
        let t = &Roles::new(lab, 0, at);
        let (ann, place) = (t.offline_user("ann", "")?, Place::new(t, lab.free_octet())?);
        t.run(&format!("ban add {}", place.1))?;
        place.wait_served(t, &ann, false)?;
        is_saved(t.far, &format!("{}/32", place.1))?;
        if at == 1 {
            is_saved(t.far, &ann.id)?;
        }
        let host = &mut lab.hosts[at];
        host.node_mut()?.kill()?;
        host.asterisk.kill()?;
        host.restart_asterisk()?;
        let server = host.sip();
        has_global(host, "FED_TRUNKS_LOADED", "1")?;
        eventually(DEADLINE, || ann.phone.register(server))?;
        let banned = place.phone(&ann, &password_of(&ann.id), Transport::Udp)?;
        ensure!(banned.register(server).is_err(), "{} has forgotten the ban", host.name);
        lift_before_the_return(lab, &place, &ann)?;
    }
    Ok(())
}

fn a_ban_is_lifted_after_the_global_variables_were_cleared(lab: &mut Lab) -> Result<()> {
    let t = &Roles::new(lab, 0, 1);
    let (ann, place) = (t.offline_user("ann", "")?, Place::new(t, lab.free_octet())?);
    t.run(&format!("ban add {}", place.1))?;
    place.wait_served(t, &ann, false)?;
    has_global(t.far, "FED_BANS", "Identify")?;
    t.far
        .asterisk
        .ari("POST", "/asterisk/variable?variable=FED_BANS&value=")?;
    has_global(t.far, "FED_BANS", "Identify").context("not written again")?;
    lab.hosts[1].node_mut()?.kill()?;
    lift_before_the_return(lab, &place, &ann)
}

fn a_phone_of_asterisks_own_files_is_not_cut_off_by_its_neighbour(t: &Roles<'_>) -> Result<()> {
    let number = t.near.name.trim_start_matches('h');
    let (id, ann) = (format!("static{number}"), t.user("ann", t.near, "")?);
    let (place, other) = (Place::new(t, t.lab.free_octet())?, Place::new(t, t.lab.free_octet())?);
    let own = Phone::new(&place.0, place.1, &id, &password_of(&id), Transport::Udp)?;
    own.register(t.near.sip())?;
    for guesser in [&place, &other] {
        (0..LIMIT + 5).try_for_each(|_| guesser.guess(&ann, t.near, Transport::Udp))?;
    }
    // The other address shows that the failures have been counted.
    other.wait_blocked(t, true)?;
    t.run(&format!("ban remove {} --yes", other.1))?;
    ensure!(!place.is_banned(t)?, "the address of a working phone is banned");
    own.register(t.near.sip()).map(drop)
}

fn thousands_of_listed_addresses_are_blocked_and_leave_room_for_automatic_bans(lab: &mut Lab) -> Result<()> {
    let t = &Roles::new(lab, 0, 1);
    let (ann, listed, guesser) = (t.user("ann", t.near, "")?, Place::new(t, 74)?, Place::new(t, 75)?);
    let scanners =
        String::from_iter((0..3_000).map(|n| format!("198.18.{}.{},scanner\n", 100 + n / 100, 100 + n % 100)));
    let list = format!("id,reason\n{scanners}{},scanner\n", listed.1);
    t.near.node()?.run_with_input(&["ban", "import", "-"], &list)?;
    (0..LIMIT + 5).try_for_each(|_| guesser.guess(&ann, t.far, Transport::Udp))?;
    [listed, guesser]
        .iter()
        .try_for_each(|place| place.wait_served(t, &ann, false))
}

fn offices_providers_and_by_choice_udp_sources_are_not_banned(lab: &mut Lab) -> Result<()> {
    let t = &Roles::new(lab, 0, 1);
    let (ann, bob) = (t.user("ann", t.near, "")?, t.offline_user("bob", "")?);
    let victim = Place::new(t, 71)?;
    t.run("ban-policy add strict --ignore-udp")?;
    applied(t)?;
    for _ in 0..=LIMIT {
        ensure!(
            victim
                .phone(&bob, "forged", Transport::Udp)?
                .register(t.far.sip())
                .is_err()
        );
    }

    // A phone with a wrong password, behind the NAT of phones that work.
    let warning = format!(
        "it is exempt; check its phones' passwords address=Some({})",
        lab.phones_ip()
    );
    eventually(DEADLINE, || {
        ensure!(
            lab.phone(&bob.id, "old", Transport::Tcp)?
                .register(t.far.sip())
                .is_err()
        );
        let has_warned = |host: &Host| {
            host.node()
                .and_then(|node| node.said())
                .is_ok_and(|log| log.contains(&warning))
        };
        lab.hosts.iter().any(has_warned).then_some(()).context("no warning")
    })?;
    let bans = t.run("ban list")?;
    ensure!(!bans.contains("10.77."), "{bans}");
    t.run("ban-policy remove strict --yes")?;

    // Nor does an administrator's ban block them.
    let (provider, number) = (
        Scripted::new(t, &[t.far], "")?,
        did(t, &format!("--to {}", ann.number))?,
    );
    let addresses = [lab.phones_ip(), provider.phone.address().ip(), t.far.ip, victim.1];
    addresses
        .iter()
        .try_for_each(|address| t.run(&format!("ban add {address}")).map(drop))?;
    victim.wait_served(t, &bob, false)?;
    let reached = talk(provider.phone.call(t.far.sip(), &number)?, &provider.phone, &ann.phone);
    let registered = ann.phone.register(t.near.sip());
    addresses
        .iter()
        .try_for_each(|address| t.run(&format!("ban remove {address} --yes")).map(drop))?;
    reached.and(registered).map(drop)
}
