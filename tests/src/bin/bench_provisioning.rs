//! `make bench-provisioning`: the time until a phone can register, and the cost of a REGISTER, in both modes.
//!
//! `PUSH` and `REALTIME` list the numbers of users, separated by commas. `PHONES` of them register.

use std::net::SocketAddr;
use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use fed_tests::lab::{Lab, Provisioning, Setup, Version, available, password_of};
use fed_tests::machine::{memory_kib, processor_time};
use fed_tests::phone::{Phone, Transport};
use fed_tests::{eventually, write_private};

const DEADLINE: Duration = Duration::from_secs(900);

fn main() -> Result<()> {
    available().context("the benchmark needs a real Asterisk")?;
    let phones = variable("PHONES", "200").parse().context("PHONES")?;
    println!("Seconds until a phone can register; CPU milliseconds per REGISTER, Asterisk + fed-node\n");
    println!(
        "| Mode | Users | Import: command | Import | Ten more | Restart | First REGISTER | Refresh | Asterisk, MiB | Mailboxes | Profile | Calls failed |"
    );
    println!("|{}", " --- |".repeat(12));
    for (mode, name, default) in [
        (Provisioning::Push, "PUSH", "1000,10000"),
        (Provisioning::Realtime, "REALTIME", "1000,10000,100000"),
    ] {
        for users in variable(name, default).split_terminator(',') {
            let users = users.parse().context(name)?;
            let mut lab = Lab::start_federated(&[Setup::bare(Version::V22)])?;
            lab.set_provisioning(0, mode)?;
            let row = measure(&mut lab, users, phones).inspect_err(|_| lab.keep_logs())?;
            println!("| {} | {users} | {row} |", mode.name());
        }
    }
    Ok(())
}

fn variable(name: &str, default: &str) -> String {
    std::env::var(name).unwrap_or_else(|_| default.to_owned())
}

fn id(user: usize) -> String {
    format!("u{user:07}")
}

fn measure(lab: &mut Lab, users: usize, phones: usize) -> Result<String> {
    let (command, imported) = import(lab, 0..users)?;
    let (_, more) = import(lab, users..users + 10)?;
    lab.hosts[0].asterisk.kill()?;
    let started = Instant::now();
    lab.hosts[0].restart_asterisk()?;
    register(lab, users + 8)?;
    let restart = started.elapsed().as_secs_f64();
    let phones = (1..=phones.min(users)).map(|user| lab.phone_of(&id(user), Transport::Udp));
    let phones = phones.collect::<Result<Vec<_>>>()?;
    let (first, refresh) = (cost(lab, &phones)?, cost(lab, &phones)?);
    let memory = memory_kib(lab.hosts[0].asterisk.process()?.pid())? / 1024;
    let changes = change_all(lab, users, &phones)?;
    Ok(format!(
        "{command:.1} | {imported:.1} | {more:.2} | {restart:.1} | {first} | {refresh} | {memory} | {changes}"
    ))
}

/// Returns the seconds until the command ends, and until the first and the last user have registered.
fn import(lab: &Lab, users: Range<usize>) -> Result<(f64, f64)> {
    let row = |user| format!("{0},{0},{1},{2}\n", id(user), 1_000_000 + user, password_of(&id(user)));
    let rows: String = users.clone().map(row).collect();
    let file = lab.folder().join(format!("users-{}.csv", users.start));
    write_private(&file, &format!("user,device,numbers,password\n{rows}"))?;
    let started = Instant::now();
    lab.hosts[0].node()?.run(&["user", "import", &file.to_string_lossy()])?;
    let command = started.elapsed().as_secs_f64();
    register(lab, users.start)?;
    register(lab, users.end.saturating_sub(1))?;
    Ok((command, started.elapsed().as_secs_f64()))
}

/// Gives all users a mailbox, and then another profile, while they call each other. Returns the seconds until Asterisk and
/// fed-node are idle again, and the calls that have failed.
fn change_all(lab: &mut Lab, users: usize, phones: &[Phone]) -> Result<String> {
    let row = |user| {
        format!(
            "{0},{0},{1},{2},{1}\n",
            id(user),
            1_000_000 + user,
            password_of(&id(user))
        )
    };
    let (rows, file) = (
        String::from_iter((0..users).map(row)),
        lab.folder().join("mailboxes.csv"),
    );
    write_private(&file, &format!("user,device,numbers,password,mailbox\n{rows}"))?;
    let host = &mut lab.hosts[0];
    let pids = host.pids()?;
    let (node, server) = (host.node()?, host.sip());
    let time = |command: &[&str]| {
        let started = Instant::now();
        node.run(command)?;
        when_idle(pids).map(|_| started.elapsed().as_secs_f64())
    };
    std::thread::scope(|scope| {
        let changes = scope.spawn(|| {
            let mailboxes = time(&["user", "import", &file.to_string_lossy()])?;
            let profile = "profile add default --set language=de --set aor.maximum_expiration=3600";
            anyhow::Ok((mailboxes, time(&Vec::from_iter(profile.split(' ')))?))
        });
        let (mut calls, mut failed) = (0, 0);
        for pair in phones.windows(2).cycle().take_while(|_| !changes.is_finished()) {
            calls += 1;
            if let Err(error) = talk(server, &pair[0], &pair[1]) {
                eprintln!("{} calls {}: {error:#}", pair[0].id(), pair[1].id());
                failed += 1;
            }
            // Leaves a whole sampling window idle.
            std::thread::sleep(Duration::from_secs(2));
        }
        let (mailboxes, profile) = changes.join().ok().context("a change has panicked")??;
        Ok(format!("{mailboxes:.1} | {profile:.1} | {failed} of {calls}"))
    })
}

fn talk(server: SocketAddr, caller: &Phone, callee: &Phone) -> Result<()> {
    const WITHIN: Duration = Duration::from_secs(5);
    let mut call = caller.call(server, callee.id())?;
    call.wait_answer(WITHIN)?;
    let incoming = callee.incoming(WITHIN)?;
    call.rtp().wait_voice(callee, WITHIN)?;
    incoming.rtp().wait_voice(caller, WITHIN)?;
    call.hang_up()
}

fn register(lab: &Lab, user: usize) -> Result<()> {
    let phone = lab.phone_of(&id(user), Transport::Udp)?;
    eventually(DEADLINE, || phone.register(lab.hosts[0].sip())).map(drop)
}

/// The CPU time per phone to register them all, including the work that follows.
fn cost(lab: &mut Lab, phones: &[Phone]) -> Result<String> {
    lab.wait_healthy(DEADLINE)?;
    let host = &mut lab.hosts[0];
    let pids = host.pids()?;
    let before = when_idle(pids)?;
    for phone in phones {
        phone.register(host.sip())?;
    }
    let after = when_idle(pids)?;
    for phone in phones {
        eventually(DEADLINE, || host.expect_located(phone.id(), host))?;
    }
    let each = |process: usize| (after[process] - before[process]).as_secs_f64() * 1e3 / phones.len() as f64;
    Ok(format!("{:.1} + {:.1}", each(0), each(1)))
}

/// The CPU times of the processes, once each uses less than a twentieth of a core.
fn when_idle(pids: [u32; 2]) -> Result<[Duration; 2]> {
    const WINDOW: Duration = Duration::from_secs(1);
    eventually(DEADLINE, || {
        let before = pids.map(processor_time);
        // The sampling window.
        std::thread::sleep(WINDOW);
        let after = pids.map(processor_time);
        let is_idle = after
            .iter()
            .zip(before)
            .all(|(after, before)| after.saturating_sub(before) < WINDOW / 20);
        is_idle.then_some(after).context("Asterisk or fed-node stays busy")
    })
}
