//! Thousands of registrations through three real Asterisks: without a fault, while one host is cut off, while the leader is
//! killed, and after a power cut of all hosts. Nothing acknowledged is lost, load causes no election, and memory is bounded.

use std::collections::BTreeSet;
use std::sync::LazyLock;
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use fed_chaos::seeded::Seeded;
use fed_tests::eventually;
use fed_tests::lab::{Host, Lab, leader};
use fed_tests::load::storm::{Progress, Step, Storm, User, Wave};
use fed_tests::machine::memory_kib;
use fed_tests::sampler::Sampler;
use parking_lot::Mutex;

use super::recovery::{self, Desks, import, settled};
use crate::runner::{Case, bench};
use crate::topologies::TRIO;

/// So many users unless `STORM_USERS` says otherwise; 10,000 take some minutes.
const USERS: usize = 1_000;
/// REGISTERs under way at once; each worker's users are at all three hosts.
const WORKERS: usize = 24;
/// Registrations of each user in the three waves, where they are no more than [`USERS`].
const ROUNDS: [usize; 3] = [3, 3, 4];
/// How long the cut lasts, and how long the fed-node of the leader is gone.
const CUT: Duration = Duration::from_secs(6);
const GONE: Duration = Duration::from_secs(4);
/// No promise of the product: how long a busy machine may take, and longer for each of many users.
const PATIENCE: Duration = Duration::from_secs(60);
const PATIENCE_A_USER: Duration = Duration::from_millis(25);
/// How much the memory of a fed-node may grow with [`USERS`], and with each further user, in KiB.
const GROWTH_KIB: u64 = 96 * 1024;
const GROWTH_KIB_A_USER: u64 = 8;
/// `queue_requests` of fed-raft's configuration: what may wait at a node to be proposed.
const QUEUE: u64 = 16_384;

static SIZE: LazyLock<usize> = LazyLock::new(|| {
    let asked = std::env::var("STORM_USERS").ok();
    asked.map_or(USERS, |users| users.parse().expect("STORM_USERS is a number"))
});

/// Registrations of each user in the three waves. Leaving the killed node's host takes two.
fn rounds() -> [usize; 3] {
    if *SIZE > USERS { [2, 1, 2] } else { ROUNDS }
}

fn patience() -> Duration {
    PATIENCE + PATIENCE_A_USER * u32::try_from(*SIZE).unwrap_or(u32::MAX)
}

pub(crate) fn cases() -> Vec<Case> {
    vec![
        bench(&TRIO)
            .once(storm)
            .named("ten_thousand_registrations_at_once_lose_nothing_elect_nobody_and_stay_within_bounds")
            .consuming(),
    ]
}

fn storm(lab: &mut Lab) -> Result<()> {
    fed_tests::load::disable_qualify(lab)?;
    let names = import(lab, *SIZE, patience())?;
    let desks = Desks::register(lab)?;
    let first = leader(&lab.hosts, patience())?;
    let cut = (first + 1) % 3;
    let mut storm = Storm::new(lab, names, WORKERS)?;
    let mut nodes = Vec::new();
    for host in &mut lab.hosts {
        nodes.push((host.namespace.clone(), host.node_mut()?.process()?.pid()));
    }
    let memory: Vec<u64> = nodes.iter().map(|(_, pid)| memory_kib(*pid)).collect::<Result<_>>()?;
    let sampler = Sampler::start(nodes);
    let before = term(lab)?;

    let calm = storm.wave(rounds()[0], anywhere, |_| Ok(()))?;
    report(lab, "no fault", &calm, &storm)?;
    ensure!(calm.moves() > *SIZE / 2, "hardly anybody moved");
    nobody_was_elected(lab, &sampler, (first, before))?;

    let cut_off = cut_off(lab, &mut storm, &desks, cut)?;
    report(
        lab,
        &format!("follower {} isolated", lab.hosts[cut].name),
        &cut_off,
        &storm,
    )?;
    nobody_was_elected(lab, &sampler, (first, before)).context("a follower was cut off and came back")?;

    settled(&lab.hosts[first], patience())?;
    let killed = leader_killed(lab, &mut storm, &desks, &sampler, first)?;
    report(
        lab,
        &format!("leader {} killed", lab.hosts[first].name),
        &killed,
        &storm,
    )?;
    let after = term(lab)?;
    let led = led(&sampler);
    eprintln!("    terms with their leaders: {led:?}; {} terms began", after - before);
    ensure!(
        led.len() == 2 && led.contains(&(before, first)) && led.last().is_some_and(|(term, _)| *term == after),
        "more than the one election that the kill explains: {led:?}, term {after}"
    );

    let waves = [calm, cut_off, killed];
    let acknowledged: usize = waves.iter().map(|wave| wave.steps.len()).sum();
    let planned = *SIZE * rounds().iter().sum::<usize>();
    ensure!(acknowledged >= planned, "{acknowledged} of {planned} were acknowledged");
    for ((host, seen), before) in lab.hosts.iter().zip(sampler.stop()?).zip(memory) {
        println!(
            "    memory of fed-node at {}: from {} MiB to at most {} MiB; at most {} queued requests in {} samples",
            host.name,
            before / 1024,
            seen.memory_kib / 1024,
            seen.queue_requests,
            seen.answers
        );
        ensure!(
            seen.memory_kib < before + GROWTH_KIB + GROWTH_KIB_A_USER * SIZE.saturating_sub(USERS) as u64,
            "{}: {before} KiB became {} KiB",
            host.name,
            seen.memory_kib
        );
        ensure!(
            seen.queue_requests <= QUEUE,
            "{} waited at {}",
            seen.queue_requests,
            host.name
        );
    }
    println!();

    let morning = power_cut(lab, &mut storm, &desks)?;
    report(lab, "after a power cut", &morning, &storm)?;
    eventually(patience(), || lab.expect_no_drift(3))
}

/// A sample of the users who stay at this host during every fault.
fn staying_at(storm: &Storm, host: usize) -> Vec<String> {
    let staying = storm
        .users()
        .filter(|user| user.at() == Some(host) && user.number % 10 > 1);
    staying
        .step_by(SIZE.div_ceil(400))
        .map(|user| user.name.clone())
        .collect()
}

/// The last wave. Every phone starts together with the servers, and a tenth choose another one.
fn power_cut(lab: &mut Lab, storm: &mut Storm, desks: &Desks) -> Result<Wave> {
    let staying = [0, 1, 2].map(|host| staying_at(storm, host));
    lab.hosts.iter().try_for_each(|host| settled(host, patience()))?;
    recovery::power_off(lab, &[0, 1, 2])?;
    let returned = recovery::power_on(lab, &[0, 1, 2])?;
    let course = |user: &User, _: &mut Seeded| {
        let host = (user.at()? + usize::from(user.number.is_multiple_of(10))) % 3;
        (user.registrations.1 == 0).then_some(host)
    };
    leader(&lab.hosts, patience())?;
    let elected = term(lab)?;
    let wave = storm.wave(1, course, |_| {
        (0..3).try_for_each(|host| desks.wait_callable(lab, host, &staying[host], returned, patience()))
    })?;
    ensure!(term(lab)? == elected, "the load caused an election");
    Ok(wave)
}

/// Nine of ten go on to another host; for the others it is another contact at the same one.
fn anywhere(user: &User, chance: &mut Seeded) -> Option<usize> {
    let Some(at) = user.at() else {
        return Some(user.number % 3);
    };
    let other = (at + 1 + usize::from(chance.chance(50))) % 3;
    known_at(if chance.chance(10) { at } else { other }, user)
}

/// As [`anywhere`], of the two hosts that are not `without`.
fn other_than(without: usize, user: &User, chance: &mut Seeded) -> Option<usize> {
    let at = user.at()?;
    known_at(if chance.chance(10) { at } else { 3 - without - at }, user)
}

/// Whoever goes on waits until the node there knows where she is: of two registrations that reach the map in another order than the phones sent
/// them, no clock says which was the later (docs/internals/fault-testing.md).
fn known_at(host: usize, user: &User) -> Option<usize> {
    user.known[host].then_some(host)
}

/// The second wave. Nobody goes to the host that is cut off and nobody leaves it: no clock would say which of two registrations was the later
/// (docs/internals/fault-testing.md).
fn cut_off(lab: &mut Lab, storm: &mut Storm, desks: &Desks, cut: usize) -> Result<Wave> {
    let staying = staying_at(storm, cut);
    let course = |user: &User, chance: &mut Seeded| match user.at()? {
        at if at == cut => Some(cut),
        _ => other_than(cut, user, chance),
    };
    let mut lasted = None;
    let wave = storm.wave(rounds()[1], course, |progress| {
        under_way(progress)?;
        let name = |host: usize| lab.hosts[host].name.as_str();
        let others = [(cut + 1) % 3, (cut + 2) % 3];
        let ways = others.map(|other| [(name(cut), name(other)), (name(other), name(cut))]);
        let since = Instant::now();
        lab.network.block(&ways.concat())?;
        // It says so itself, so it really was alone; the others go on.
        eventually(patience(), || quorum(&lab.hosts[cut], false))?;
        for other in others {
            eventually(patience(), || quorum(&lab.hosts[other], true))?;
        }
        // How long the cut lasts at least: a slower machine only has a longer one.
        sleep(CUT.saturating_sub(since.elapsed()));
        desks.wait_offline(lab, cut, patience())?;
        lasted = Some((since, Instant::now()));
        lab.network.heal()?;
        desks.wait_callable(lab, cut, &staying, Instant::now(), patience())
    })?;
    let lasted = lasted.context("nobody was cut off")?;
    let during: Vec<usize> = (0..3).map(|host| wave.within(host, lasted)).collect();
    eprintln!("    registrations at each host during the cut: {during:?}");
    ensure!(during.iter().all(|count| *count > 0), "nobody registered: {during:?}");
    Ok(wave)
}

/// Where a user goes while `dead`, the leader's host, loses its fed-node at `killed`, keeping clear of what no clock
/// orders (docs/internals/fault-testing.md): a tenth come to it once it is dead, who have been elsewhere in peace; a
/// tenth of those there leave it after they have registered there unseen, and do not return; everybody else stays with
/// it or with the other two.
fn around_a_kill(dead: usize, killed: Option<Instant>, user: &User, chance: &mut Seeded) -> Option<usize> {
    let last = user.last.as_ref()?;
    if last.host == dead {
        let unseen = killed.is_some_and(|killed| last.accepted.sent > killed);
        let leaves = user.number % 10 == 1 && unseen;
        return Some(if leaves {
            (dead + 1 + usize::from(chance.chance(50))) % 3
        } else {
            dead
        });
    }
    if user.number.is_multiple_of(10) {
        return killed.map(|_| dead);
    }
    other_than(dead, user, chance)
}

fn leader_killed(lab: &mut Lab, storm: &mut Storm, desks: &Desks, sampler: &Sampler, dead: usize) -> Result<Wave> {
    let staying = staying_at(storm, dead);
    let killed = Mutex::new(None);
    let mut gone = None;
    let wave = storm.wave(
        rounds()[2],
        |user, chance| around_a_kill(dead, *killed.lock(), user, chance),
        |progress| {
            under_way(progress)?;
            ensure!(leader(&lab.hosts, patience())? == dead, "it does not lead any more");
            lab.hosts[dead].node_mut()?.kill()?;
            let since = Instant::now();
            *killed.lock() = Some(since);
            sampler.replaced(dead, None);
            let next = leader(&lab.hosts, patience())?;
            eprintln!(
                "    {} leads {:.1} s after the kill of {}",
                lab.hosts[next].name,
                since.elapsed().as_secs_f64(),
                lab.hosts[dead].name
            );
            // How long it is gone at least: a slower machine only has it gone longer.
            sleep(GONE.saturating_sub(since.elapsed()));
            desks.wait_offline(lab, dead, patience())?;
            let returned = Instant::now();
            gone = Some((since, returned));
            let host = &mut lab.hosts[dead];
            host.node_mut()?.start()?;
            sampler.replaced(dead, Some(host.node_mut()?.process()?.pid()));
            desks.wait_callable(lab, dead, &staying, returned, patience())
        },
    )?;
    let gone = gone.context("nobody was killed")?;
    let during: Vec<usize> = (0..3).map(|host| wave.within(host, gone)).collect();
    eprintln!("    registrations at each host while the fed-node was gone: {during:?}");
    ensure!(during.iter().all(|count| *count > 0), "nobody registered: {during:?}");
    let moved = |from: bool| {
        let across = |step: &&Step| {
            step.from
                .is_some_and(|at| at != step.to.host && if from { at } else { step.to.host } == dead)
        };
        wave.steps.iter().filter(across).count()
    };
    let (came, left) = (moved(false), moved(true));
    eprintln!("    {came} came to its host once it was gone, {left} left it");
    ensure!(came > 0 && left > 0, "nobody came to it, or nobody left it");
    Ok(wave)
}

fn under_way(progress: &Progress) -> Result<()> {
    eventually(patience(), || {
        let acknowledged = progress.acknowledged();
        ensure!(acknowledged >= *SIZE / 2, "{acknowledged} are acknowledged");
        Ok(())
    })
}

/// Says what a wave came to, and waits until everybody is where she registered last.
fn report(lab: &Lab, what: &str, wave: &Wave, storm: &Storm) -> Result<()> {
    println!(
        "    {what}: {} registrations acknowledged, {:.0} a second, {} of them moves, {} REGISTERs retried",
        wave.steps.len(),
        wave.steps.len() as f64 / wave.took.as_secs_f64(),
        wave.moves(),
        wave.retries()
    );
    // The watches end with a power cut.
    if wave
        .steps
        .iter()
        .any(|step| storm.bound().when(&step.to.contact).is_some())
    {
        eprintln!(
            "    from the 200 until the map has it: {}",
            wave.until_bound(storm.bound()).words()
        );
    }
    let over = wave
        .steps
        .iter()
        .map(|step| step.to.accepted.at)
        .max()
        .context("no REGISTER")?;
    let last = storm.users().filter_map(|user| user.last.as_ref());
    let wanted = Vec::from_iter(last.map(|last| (last.host, last.contact.clone())));
    eventually(patience(), || recovery::expect_bound(lab, &wanted))
        .with_context(|| format!("after the wave: {what}"))?;
    println!(
        "    the map has converged {:.1} s after the last REGISTER\n",
        over.elapsed().as_secs_f64()
    );
    eventually(patience(), || asterisks_agree(lab, storm)).with_context(|| format!("after the wave: {what}"))?;
    let asterisks = over.elapsed();
    eventually(patience(), || nodes_agree(lab, storm)).with_context(|| format!("after the wave: {what}"))?;
    eprintln!(
        "    all Asterisks agree {:.1} s after it; all nodes were asked of all users {:.1} s later",
        asterisks.as_secs_f64(),
        (over.elapsed() - asterisks).as_secs_f64()
    );
    Ok(())
}

/// Every Asterisk has precisely the contacts that were acknowledged last: none is lost, and none is left where a user was before.
fn asterisks_agree(lab: &Lab, storm: &Storm) -> Result<()> {
    let mut wrong = Vec::new();
    for (at, host) in lab.hosts.iter().enumerate() {
        let acknowledged = storm
            .users()
            .filter_map(|user| Some((user.name.clone(), user.last.as_ref()?)));
        let wanted: BTreeSet<_> = acknowledged
            .filter(|(_, last)| last.host == at)
            .map(|(name, last)| (name, last.contact.clone()))
            .collect();
        let mut contacts: BTreeSet<_> = host.asterisk.contacts()?.into_iter().collect();
        contacts.retain(|(aor, _)| !aor.starts_with(recovery::DESK));
        for (what, these) in [("stale", &contacts - &wanted), ("lost", &wanted - &contacts)] {
            let some: Vec<_> = these.iter().take(3).collect();
            if !some.is_empty() {
                wrong.push(format!("{}: {} are {what}, such as {some:?}", host.name, these.len()));
            }
        }
    }
    ensure!(wrong.is_empty(), "{}", wrong.join("; "));
    Ok(())
}

/// Every node sends calls for every user to where she registered last.
fn nodes_agree(lab: &Lab, storm: &Storm) -> Result<()> {
    let users: Vec<_> = storm
        .users()
        .filter_map(|user| Some((user.name.as_str(), &lab.hosts[user.at()?])))
        .collect();
    thread::scope(|scope| {
        let mut asked = Vec::new();
        for host in &lab.hosts {
            // Concurrent lookups share their linearizable reads.
            for users in users.chunks(users.len().div_ceil(8).max(1)) {
                // Together they stay within the redirect server's limit of 2,000 requests a second.
                let paced = users
                    .iter()
                    .copied()
                    .inspect(|_| thread::sleep(Duration::from_millis(4)));
                asked.push(scope.spawn(move || host.expect_all_located(paced)));
            }
        }
        asked
            .into_iter()
            .try_for_each(|asked| asked.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
    })
}

fn term(lab: &Lab) -> Result<u64> {
    eventually(patience(), || {
        let mut terms = BTreeSet::new();
        for host in &lab.hosts {
            terms.insert(host.node()?.json(&["status"])?["term"].as_u64().context("no term")?);
        }
        ensure!(terms.len() == 1, "they are in the terms {terms:?}");
        terms.first().copied().context("no host")
    })
}

fn led(sampler: &Sampler) -> BTreeSet<(u64, usize)> {
    let seen = sampler.so_far().into_iter().enumerate();
    seen.flat_map(|(host, seen)| seen.led.into_iter().map(move |term| (term, host)))
        .collect()
}

fn nobody_was_elected(lab: &Lab, sampler: &Sampler, (leader, before): (usize, u64)) -> Result<()> {
    let (now, led) = (term(lab)?, led(sampler));
    ensure!(
        now == before && led == BTreeSet::from([(before, leader)]),
        "term {before} became {now}; terms with their leaders: {led:?}"
    );
    Ok(())
}

fn quorum(host: &Host, wanted: bool) -> Result<()> {
    let status = host.node()?.json(&["status"])?;
    ensure!(status["quorum"] == wanted, "{}: {status}", host.name);
    Ok(())
}
