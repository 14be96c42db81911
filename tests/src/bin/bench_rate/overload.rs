//! Offers more calls than the servers can carry, and checks what must hold meanwhile.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use fed_tests::{eventually, join};

use crate::office::{DEADLINE, Office, audio_during, calls};

const EXCESS: f64 = 1.5;
const EMERGENCY_EVERY: Duration = Duration::from_secs(1);
const RECOVERY: Duration = Duration::from_secs(5);

pub(crate) fn check(office: &Office<'_>, highest: f64, step: Duration) -> Result<()> {
    let (node, servers) = (office.lab.hosts[0].node()?, office.callers.len());
    let term = || node.json(&["status"])?["term"].as_u64().context("no term");
    // The callee at the second server also plays the dispatcher.
    let dispatcher = office.lab.phones_ip().to_string();
    // By default a provider's source is its host, which would claim the calls of the phones too.
    let provider = format!("provider add dispatch --host {dispatcher} --port 6020 --source 10.77.0.250");
    node.run(&provider.split(' ').collect::<Vec<_>>())?;
    node.run(&["trunk", "add", "dispatch", "--provider", "dispatch"])?;
    node.run(&[
        "outbound-route",
        "add",
        "sos",
        "--pattern",
        "112",
        "--trunk",
        "dispatch",
    ])?;
    let emergency = || {
        let mut call = office.phone.call(office.callers[0].server, "112")?;
        call.wait_answer(DEADLINE).context("the emergency call")?;
        let took = call.invited.elapsed();
        call.hang_up().map(|()| took)
    };
    eventually(DEADLINE, emergency)?;

    let (before, mut established) = (term()?, office.echo_call()?);
    let (audio, stressed) = audio_during(&established, || {
        thread::scope(|scope| {
            let run = scope.spawn(|| office.offer(servers, calls(EXCESS * highest, 2 * step)));
            let (until, mut slowest) = (Instant::now() + 2 * step, Duration::ZERO);
            while Instant::now() < until {
                // Paces the emergency calls.
                thread::sleep(EMERGENCY_EVERY);
                slowest = slowest.max(emergency()?);
            }
            anyhow::Ok((join(run)?, slowest))
        })
    });
    let (mut outcome, slowest) = stressed?;
    established.hang_up().context("the established call")?;
    let lost = outcome.calls - outcome.completed - outcome.refused;
    println!(
        "  at {:.0} calls/s: {:.0} a second completed; {} refused with 503, after {:.0} ms at p99; {lost} failed otherwise",
        EXCESS * highest,
        outcome.completed as f64 / (2 * step).as_secs_f64(),
        outcome.refused,
        outcome.refusals.percentile(0.99),
    );
    println!(
        "    an established call kept {:.1} % of its audio; the slowest emergency call was answered after {} ms",
        100.0 * audio,
        slowest.as_millis()
    );
    ensure!(term()? == before, "the overload caused an election");
    // The time allowed for recovery, which the next load checks.
    thread::sleep(RECOVERY);
    let after = office.offer(servers, calls(highest / 2.0, step))?;
    let failed = after.calls - after.completed;
    println!(
        "    no election; {RECOVERY:?} later, {failed} of {} calls failed at half the highest rate",
        after.calls
    );
    ensure!(failed * 1_000 < after.calls, "the servers did not recover");
    Ok(())
}
