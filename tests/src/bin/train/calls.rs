//! Calls within a server and between servers.

use std::thread;

use anyhow::Result;
use fed_tests::lab::{Host, Lab};
use fed_tests::phone::{Behaviour, Call, Incoming, Phone, Transport};
use fed_tests::{both_hear, join};

use crate::DEADLINE;

/// By each caller of the busy hour.
const CALLS: usize = 150;

/// From each server: a call that is held and transferred, one that is busy, and one that is cancelled.
pub(crate) fn converse(lab: &Lab) -> Result<()> {
    let number = |host: usize| format!("300{host}");
    let phones = (0..lab.hosts.len()).map(|host| phone(lab, host, &number(host)));
    let phones = phones.collect::<Result<Vec<_>>>()?;
    for (near, host) in lab.hosts.iter().enumerate() {
        let [far, third] = [1, 2].map(|step| (near + step) % phones.len());
        let (caller, callee) = (&phones[near], &phones[far]);
        let dial = || caller.call(host.sip(), &number(far));
        host.wait_short_path(DEADLINE)?;

        let (mut call, answered) = connect(host, caller, callee, &number(far))?;
        call.hold(true)?;
        call.hold(false)?;
        answered.transfer(&format!("sip:{}@{}", number(third), lab.hosts[far].sip()))?;
        both_hear(&call, caller, &phones[third].incoming(DEADLINE)?, &phones[third])?;
        call.hang_up()?;

        callee.behave(Behaviour::Refuse(486));
        dial()?.wait_refusal(DEADLINE)?;
        callee.behave(Behaviour::Ring);
        let mut call = dial()?;
        call.wait_ringing(DEADLINE)?;
        call.cancel()?;
        callee.behave(Behaviour::Answer);
        callee.forget_incoming();
    }
    Ok(())
}

/// One call after another from two callers at each server: one to the same server, and one to the next.
pub(crate) fn busy_hour(lab: &Lab) -> Result<()> {
    let mut pairs = Vec::new();
    for near in 0..lab.hosts.len() {
        for far in [near, (near + 1) % lab.hosts.len()] {
            let [from, to] = [4, 5].map(|digit| format!("{digit}0{near}{far}"));
            pairs.push((&lab.hosts[near], phone(lab, near, &from)?, phone(lab, far, &to)?, to));
        }
    }
    thread::scope(|scope| {
        let runs = pairs.iter().map(|(host, caller, callee, number)| {
            scope.spawn(move || (0..CALLS).try_for_each(|_| connect(host, caller, callee, number)?.0.hang_up()))
        });
        Vec::from_iter(runs).into_iter().try_for_each(join)
    })
}

fn phone(lab: &Lab, host: usize, number: &str) -> Result<Phone> {
    let user = format!("desk{number}");
    lab.add_user(host, &user, &["--number", number])?;
    lab.registered(&user, Transport::Udp, host)
}

fn connect(host: &Host, caller: &Phone, callee: &Phone, number: &str) -> Result<(Call, Incoming)> {
    let mut call = caller.call(host.sip(), number)?;
    call.wait_answer(DEADLINE)?;
    let answered = callee.incoming(DEADLINE)?;
    both_hear(&call, caller, &answered, callee)?;
    Ok((call, answered))
}
