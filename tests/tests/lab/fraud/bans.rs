//! Guessed passwords count across the servers, and ban their source at all of them.

use std::net::IpAddr;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::{Host, Lab, Namespace, password_of};
use fed_tests::phone::{Phone, Transport};

use crate::runner::{Case, gate};
use crate::support::carrier::{Scripted, applied, did, talk};
use crate::support::{DEADLINE, Roles, User};
use crate::topologies::OFFICE;

pub(crate) fn cases() -> Vec<Case> {
    vec![
        gate(&OFFICE).once(a_guesser_is_banned_everywhere_until_the_ban_is_lifted_or_ends),
        gate(&OFFICE).once(offices_providers_and_by_choice_udp_sources_are_not_banned),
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

    /// Whether the right password gets anywhere. A subscription does not make the address that of a registered phone.
    fn is_served(&self, user: &User, host: &Host) -> Result<bool> {
        let phone = self.phone(user, &password_of(&user.id), Transport::Udp)?;
        Ok(phone.subscribe(host.sip(), "dialog", &user.number).is_ok())
    }

    fn wait_served(&self, t: &Roles<'_>, user: &User, expected: bool) -> Result<()> {
        for host in &t.lab.hosts {
            let is_so = || anyhow::Ok(self.is_served(user, host)? == expected);
            eventually(DEADLINE, || {
                is_so()?
                    .then_some(())
                    .with_context(|| format!("{} at {}", self.1, host.name))
            })
            .with_context(|| format!("expected served: {expected}"))?;
        }
        anyhow::Ok(())
    }
}

fn a_guesser_is_banned_everywhere_until_the_ban_is_lifted_or_ends(lab: &mut Lab) -> Result<()> {
    let t = &Roles::new(lab, 0, 1);
    let (ann, place) = (t.offline_user("ann", "")?, Place::new(t, 70)?);
    let guess = |host: &Host, transport| {
        let refused = place.phone(&ann, "guess", transport)?.register(host.sip());
        refused.err().map(drop).context("a wrong password is accepted")
    };
    // No server sees more than a third of them.
    for host in lab.hosts.iter().cycle().take(LIMIT - 1) {
        guess(host, Transport::Tcp)?;
    }
    place.wait_served(t, &ann, true)?;
    ensure!(!place.is_banned(t)?, "banned below the limit");
    let started = Instant::now();
    guess(t.third, Transport::Tcp)?;
    place.wait_served(t, &ann, false)?;
    println!("    banned at all servers after {:?}", started.elapsed());
    t.run(&format!("ban remove {} --yes", place.1))?;
    place.wait_served(t, &ann, true)?;

    for host in [t.near, t.far] {
        (0..LIMIT + 5).try_for_each(|_| guess(host, Transport::Udp))?;
        place.wait_served(t, &ann, false)?;
        t.run(&format!("ban set {} --until 1s", place.1))?;
        place.wait_served(t, &ann, true)?;
        eventually(DEADLINE, || {
            (!place.is_banned(t)?).then_some(()).context("the ban stays listed")
        })?;
    }
    Ok(())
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
