//! The whole product under partitions: three real Asterisks, users who register, move and call all the while, and a network that falls apart in
//! every way that three hosts have.

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use fed_chaos::Verdict;
use fed_tests::eventually;
use fed_tests::lab::{Asker, Lab, leader};
use fed_tests::load::traffic::{Caller, Mover, Place, Traffic};
use fed_tests::phone::{Phone, Transport};

use crate::runner::{Case, stress};
use crate::topologies::TRIO;

/// How long a fault lasts: long enough for elections, for the end of a session, and for moves on both sides.
const CUT: Duration = Duration::from_secs(8);

/// A call to a server that does not answer is refused by then, and the next one by then.
const UNHEARD: Duration = Duration::from_secs(8);
const AT_ONCE: Duration = Duration::from_secs(2);

/// How long everything is whole in between.
const WHOLE: Duration = Duration::from_secs(8);

/// How long the federation may take to agree again.
const AGREED: Duration = Duration::from_secs(15);

/// Lookups that could have contradicted a registration; fewer would prove little.
const TESTED: usize = 100;

/// Lookups of users who had registered behind a cut, once that had to be known: a registration that is lost at healing must not go unseen.
const HELD: usize = 10;

pub(crate) fn cases() -> Vec<Case> {
    vec![
        stress(&TRIO)
            .once(broken_link)
            .named("who_is_behind_a_broken_link_to_the_leader_is_reached_from_elsewhere"),
        stress(&TRIO)
            .once(partitions)
            .named("the_network_falls_apart_in_every_way_while_users_register_move_and_call"),
    ]
}

/// Everybody else reaches that server as before: another node leads then, and nobody calls in vain.
fn broken_link(lab: &mut Lab) -> Result<()> {
    lab.add_user(0, "alice", &[])?;
    lab.add_user(0, "bob", &[])?;
    let leads = leader(&lab.hosts, AGREED)?;
    let (behind, third) = ((leads + 1) % 3, (leads + 2) % 3);
    let _alice = lab.registered("alice", Transport::Udp, behind)?;
    let bob = lab.registered("bob", Transport::Udp, leads)?;
    let names: Vec<String> = lab.hosts.iter().map(|host| host.name.clone()).collect();
    lab.network.cut(&names[leads], &names[behind])?;
    let cut = Instant::now();
    let (mut asked, mut lost) = (0, Vec::new());
    while cut.elapsed() < CUT {
        asked += 1;
        if let Err(error) = lab.hosts[third].expect_located("alice", &lab.hosts[behind]) {
            lost.push((cut.elapsed(), error));
        }
        sleep(Duration::from_millis(100));
    }
    println!("    {asked} questions, {} in vain", lost.len());
    let late = lost.iter().find(|(after, _)| *after > Duration::from_secs(5));
    ensure!(late.is_none(), "still in vain: {late:?}");
    // Calls between the two are in vain, although each node has everything from the third. The first one finds that out.
    let mut waited = Vec::new();
    // 7alice is the customer's own `Dial(PJSIP/alice)`.
    for (dialled, limit) in [("7alice", UNHEARD), ("alice", AT_ONCE), ("7alice", AT_ONCE)] {
        let mut call = bob.call(lab.hosts[leads].sip(), dialled)?;
        let asked = Instant::now();
        let ended = call.wait_refusal(2 * UNHEARD)?;
        let took = asked.elapsed();
        ensure!(
            ended.status == 480 && took < limit,
            "{} after {took:?}, and before that {waited:?}",
            ended.status
        );
        waited.push(took);
    }
    println!("    calls over the broken link are refused after {waited:?}");
    let said = lab.hosts[leads].node()?.try_run(&["doctor"])?;
    let said = String::from_utf8_lossy(&said.stdout).into_owned();
    let named = format!("no answer over UDP from {} (", names[behind]);
    ensure!(said.contains(&named), "doctor does not say {named:?}:\n{said}");
    lab.network.heal()?;
    eventually(AGREED, || {
        let mut call = bob.call(lab.hosts[leads].sip(), "alice")?;
        call.wait_answer(AGREED)?;
        call.hang_up()
    })?;
    lab.wait_healthy(AGREED)
}

fn partitions(lab: &mut Lab) -> Result<()> {
    let traffic = traffic(lab)?;
    let names: Vec<String> = lab.hosts.iter().map(|host| host.name.clone()).collect();
    let Lab { network, hosts, .. } = lab;
    let (journal, movers) = traffic.during(|journal| {
        sleep(WHOLE);
        for fault in FAULTS {
            let cut = fault.of(leader(hosts, AGREED)?);
            println!("    {}", cut.words(&names));
            let ways: Vec<(&str, &str)> = cut
                .ways
                .iter()
                .map(|(from, to)| (&*names[*from], &*names[*to]))
                .collect();
            journal.cut(&cut.hosts, cut.lost);
            network.block(&ways)?;
            sleep(CUT);
            network.heal()?;
            journal.healed();
            sleep(WHOLE);
        }
        Ok(())
    })?;

    lab.wait_healthy(AGREED)?;
    for mover in &movers {
        let place = &lab.hosts[mover.at()];
        for host in &lab.hosts {
            eventually(AGREED, || host.expect_located(mover.device(), place))?;
        }
    }
    let nodes = lab.hosts.len();
    eventually(AGREED, || lab.expect_no_drift(nodes))?;

    let judged = journal.judge(&names);
    println!(
        "    {} registrations, {} calls to users on the move, {} between neighbours, {} lookups of which {} could fail ({} a registration that was lost at healing), {} unanswered",
        judged.registrations,
        judged.calls.0,
        judged.calls.1,
        judged.places.lookups,
        judged.places.tested,
        judged.held,
        judged.unanswered
    );
    for fault in judged.places.faults.iter().take(5) {
        println!("    {fault}");
    }
    ensure!(
        judged.failed_calls.is_empty(),
        "calls that had to work: {:?}",
        judged.failed_calls
    );
    ensure!(
        judged.places.verdict == Verdict::True && judged.places.tested >= TESTED,
        "{:?}: {} wrong places, {} lookups that could fail",
        judged.places.verdict,
        judged.places.faults.len(),
        judged.places.tested
    );
    ensure!(
        judged.held >= HELD,
        "only {} lookups could show a registration that was lost at healing",
        judged.held
    );
    Ok(())
}

/// A way in which three hosts can lose each other.
#[derive(Debug, Clone, Copy)]
enum Fault {
    /// The leader is alone, the others have the majority.
    LeaderAlone,
    /// One of the others is alone; the leader keeps the majority.
    FollowerAlone,
    /// And the other of them.
    OtherFollowerAlone,
    /// Nobody hears anybody.
    AllApart,
    /// The leader and one other do not hear each other, and both hear the third: two majorities that overlap.
    Bridge,
    /// The leader is heard and hears nobody.
    DeafLeader,
}

const FAULTS: [Fault; 6] = [
    Fault::LeaderAlone,
    Fault::FollowerAlone,
    Fault::OtherFollowerAlone,
    Fault::AllApart,
    Fault::Bridge,
    Fault::DeafLeader,
];

/// What is done to the wires.
struct Cut {
    fault: Fault,
    /// From, to.
    ways: Vec<(usize, usize)>,
    /// Those that may be cut off from the leader.
    hosts: Vec<usize>,
    /// They are, and the others have a leader.
    lost: bool,
}

impl Fault {
    /// The cut while this one of three leads.
    fn of(self, leader: usize) -> Cut {
        let (follower, other) = ((leader + 1) % 3, (leader + 2) % 3);
        let both = |a: usize, b: usize| [(a, b), (b, a)];
        let alone = |host: usize| [both(host, (host + 1) % 3), both(host, (host + 2) % 3)].concat();
        let (ways, hosts) = match self {
            Fault::LeaderAlone => (alone(leader), vec![leader]),
            Fault::FollowerAlone => (alone(follower), vec![follower]),
            Fault::OtherFollowerAlone => (alone(other), vec![other]),
            Fault::AllApart => (
                [alone(leader), both(follower, other).to_vec()].concat(),
                vec![leader, follower, other],
            ),
            Fault::Bridge => (both(leader, follower).to_vec(), vec![leader, follower]),
            Fault::DeafLeader => (vec![(follower, leader), (other, leader)], vec![leader]),
        };
        let lost = matches!(
            self,
            Fault::LeaderAlone | Fault::FollowerAlone | Fault::OtherFollowerAlone
        );
        Cut {
            fault: self,
            ways,
            hosts,
            lost,
        }
    }
}

impl Cut {
    fn words(&self, names: &[String]) -> String {
        let ways: Vec<String> = self
            .ways
            .iter()
            .map(|(from, to)| format!("{} to {}", names[*from], names[*to]))
            .collect();
        format!("{:?}: nothing passes from {}", self.fault, ways.join(", "))
    }
}

/// Four users on the move, and at each host a phone that calls one of them and a neighbour of its own.
fn traffic(lab: &Lab) -> Result<Traffic> {
    let mut movers = Vec::new();
    for number in 0..=lab.hosts.len() {
        let user = format!("mover{number}");
        lab.add_user(0, &user, &[])?;
        let phones: Vec<Phone> = lab
            .hosts
            .iter()
            .map(|_| lab.phone_of(&user, Transport::Udp))
            .collect::<Result<_>>()?;
        let at = number % lab.hosts.len();
        lab.register(&phones[at], at)?;
        movers.push(Mover::new(phones, at));
    }
    let mut callers = Vec::new();
    for at in 0..lab.hosts.len() {
        let (caller, neighbour) = (format!("caller{at}"), format!("neighbour{at}"));
        for user in [&caller, &neighbour] {
            lab.add_user(0, user, &[])?;
        }
        callers.push(Caller::new(
            lab.registered(&caller, Transport::Udp, at)?,
            lab.registered(&neighbour, Transport::Udp, at)?,
        ));
    }
    Ok(Traffic {
        places: lab.hosts.iter().map(Place::of).collect(),
        askers: lab
            .hosts
            .iter()
            .map(|host| Asker::open(&host.namespace))
            .collect::<Result<_>>()?,
        movers,
        callers,
    })
}
