//! Drains a server that holds every phone, under calls. Each phone resolves its own name before each request.

use std::net::{SocketAddr, UdpSocket};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use fed_tests::lab::Lab;
use fed_tests::phone::{Phone, Transport};
use fed_tests::{eventually, join};

use crate::{DEADLINE, import, paced, size};

const DOMAIN: &str = "sip.test";
/// The phones share this many sockets, each of which takes one call at a time.
const GROUPS: usize = 4;

#[derive(Default)]
struct Tally {
    done: AtomicUsize,
    failed: AtomicUsize,
}

impl Tally {
    fn count<T>(&self, user: &str, result: Result<T>) {
        self.done.fetch_add(1, Relaxed);
        if let Err(why) = result {
            self.failed.fetch_add(1, Relaxed);
            println!("{user}: {why:#}");
        }
    }
}

pub(crate) fn run(lab: &Lab) -> Result<()> {
    let (users, refresh) = (import(lab, size("PHONES", 1_000)?)?, size("REFRESH", 30)?);
    let (node, interval) = (lab.hosts[1].node()?, Duration::from_secs(refresh.into()));
    node.run(&["domain", "add", DOMAIN])?;
    let mut assign = vec!["user", "move", "--to", "h1", "--no-wait"];
    assign.extend(users.iter().map(String::as_str));
    node.run(&assign)?;
    for host in &lab.hosts {
        eventually(15 * DEADLINE, || {
            let (_, endpoints) = host
                .asterisk
                .ari("GET", "/asterisk/config/dynamic/res_pjsip/endpoint/user0")?;
            ensure!(endpoints.contains("aors"), "{} is not provisioned", host.name);
            host.node()?.run(&["drift", "--here"])
        })?;
    }
    let mut groups = Vec::new();
    for lines in users.chunks(users.len().div_ceil(GROUPS)) {
        let phone = lab.phone_of(&lines[0], Transport::Udp)?;
        for line in lines {
            eventually(DEADLINE, || phone.register_line(lab.hosts[0].sip(), line))?;
        }
        groups.push((lines, phone, lab.phone_of(&lines[0], Transport::Udp)?));
    }
    eventually(3 * DEADLINE, || {
        let server = &node.json(&["capacity"])?["servers"][0];
        ensure!(server["phones"] == users.len(), "{server}");
        Ok(())
    })?;

    let (stop, calls, registers) = (&AtomicBool::new(false), &Tally::default(), &Tally::default());
    let running = move |_: &usize| !stop.load(Relaxed);
    let (report, took) = thread::scope(|scope| {
        let mut threads = Vec::new();
        for (lines, phone, caller) in &groups {
            threads.push(scope.spawn(move || {
                for turn in paced(lines.len(), interval).take_while(running) {
                    let line = &lines[turn % lines.len()];
                    registers.count(
                        line,
                        resolve(lab, line).and_then(|server| phone.register_line(server, line)),
                    );
                }
            }));
            threads.push(scope.spawn(move || {
                for turn in paced(1, Duration::from_secs(1)).take_while(running) {
                    // A prime stride reaches phones both before and after their move.
                    let line = &lines[(1 + turn * 7_919) % lines.len()];
                    calls.count(line, call(lab, caller, phone, line));
                }
            }));
        }
        let drained = eventually(DEADLINE, || {
            ensure!(calls.done.load(Relaxed) >= GROUPS, "no calls yet");
            Ok(Instant::now())
        })
        .and_then(|started| {
            let report = node.json(&["node", "drain", "h1", "--deadline", &(4 * refresh).to_string()])?;
            Ok((report, started.elapsed().as_secs_f64()))
        });
        stop.store(true, Relaxed);
        threads.into_iter().for_each(join);
        drained
    })?;
    let intervals = took / f64::from(refresh);
    println!(
        "{} phones moved in {took:.1} s: {intervals:.2} refresh intervals (goal 2)",
        report["moved"]
    );
    for (what, tally) in [("calls", calls), ("REGISTERs", registers)] {
        println!(
            "{} of {} {what} failed",
            tally.failed.load(Relaxed),
            tally.done.load(Relaxed)
        );
    }
    println!("{}", node.run(&["capacity"])?);
    ensure!(report["moved"] == users.len(), "{report}");
    ensure!(calls.failed.load(Relaxed) == 0, "calls failed");
    Ok(())
}

/// Succeeds if the call is answered and the caller hears the callee.
fn call(lab: &Lab, caller: &Phone, callee: &Phone, line: &str) -> Result<()> {
    callee.forget_incoming();
    let mut call = caller.call(resolve(lab, caller.id())?, line)?;
    call.wait_answer(DEADLINE)?;
    call.rtp().wait_voice(callee, DEADLINE)?;
    call.hang_up()?;
    // A call that was rerouted has reached the phone twice; its first leg may have ended by CANCEL.
    let legs = std::iter::from_fn(|| callee.incoming(Duration::ZERO).ok());
    legs.last().context("the call reached no phone")?.wait_end(DEADLINE)
}

/// Asks the second node for the A record of a user's name.
fn resolve(lab: &Lab, user: &str) -> Result<SocketAddr> {
    let mut query = vec![0, 1, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0];
    for label in format!("{user}.user.{DOMAIN}.").split('.') {
        query.push(u8::try_from(label.len())?);
        query.extend(label.bytes());
    }
    query.extend([0, 1, 0, 1]);
    let ip = lab.phones_ip();
    let socket = lab.phones().enter(move || UdpSocket::bind((ip, 0)))??;
    socket.set_read_timeout(Some(DEADLINE))?;
    socket.send_to(&query, (lab.hosts[1].ip, 53))?;
    let mut reply = [0; 512];
    let length = socket.recv(&mut reply).context("no DNS response")?;
    ensure!(reply[6..12] == [0, 1, 0, 0, 0, 0], "expected exactly one DNS record");
    Ok((<[u8; 4]>::try_from(&reply[length - 4..length])?, 5060).into())
}
