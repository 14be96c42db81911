//! Rows with a steady load: rate, p50 and p99, of both sides in turns.

use std::error::Error;
use std::time::Duration;

use fed_chaos::load::{Effort, Freshness, KEYS, Report, Sample, Store, drive, empty};

use super::moves::Phones;
use super::side::Side;
use super::sides::{CONNECTIONS, Sides};
use super::{Plan, Row};

/// Writes in one call.
const BATCH: u64 = 64;
const WARM_UP: Duration = Duration::from_secs(1);

/// What one client does over and over.
#[derive(Debug, Clone, Copy)]
enum Work {
    Put,
    PutMany,
    Move,
    Get(Freshness),
}

/// One line of the table before it is measured.
struct Line {
    name: &'static str,
    unit: &'static str,
    clients: usize,
    work: Work,
    /// By the stream of calls; etcd by single calls, as it has no other.
    stream: bool,
}

fn lines(rows: &[Row]) -> Vec<Line> {
    let line = |name, clients, work| Line {
        name,
        unit: "1/s",
        clients,
        work,
        stream: false,
    };
    let stream = |name, clients, work| Line {
        stream: true,
        ..line(name, clients, work)
    };
    let of = |row: &Row| match row {
        Row::Writes => [1, 64, 256].map(|n| line("single writes", n, Work::Put)).into(),
        Row::Moves => [1, 64, 256].map(|n| line("moves", n, Work::Move)).into(),
        Row::Batches => vec![line("writes in batches of 64", 16, Work::PutMany)],
        Row::Reads => [64, 256]
            .map(|n| line("linearizable reads", n, Work::Get(Freshness::Linearizable)))
            .into(),
        Row::Local => vec![line("local reads", 64, Work::Get(Freshness::Local))],
        Row::Stream => vec![
            stream("single writes, ours by stream", 256, Work::Put),
            stream(
                "linearizable reads, ours by stream",
                256,
                Work::Get(Freshness::Linearizable),
            ),
            stream("local reads, ours by stream", 256, Work::Get(Freshness::Local)),
        ],
        _ => Vec::new(),
    };
    rows.iter().flat_map(of).collect()
}

pub(super) async fn measure<Theirs: Side>(
    sides: &Sides<Theirs>,
    rows: &[Row],
    plan: &Plan,
    report: &mut Report,
) -> Result<(), Box<dyn Error>> {
    // A repeated seed would put values that are there already, which costs fed-node less than it does etcd.
    let mut seed = 0;
    for line in lines(rows) {
        for _ in 0..plan.rounds {
            seed += 1;
            let effort = Effort {
                clients: line.clients,
                warm_up: WARM_UP,
                measured: plan.measured,
                seed,
            };
            let (ours, cpu) = one(&sides.fed, &line, effort).await?;
            note(&line, "ours", &ours, cpu);
            enter(&line, &ours, cpu, |row, unit, figure| {
                report.ours(row, line.clients as u64, unit, figure)
            });
            if let Some(theirs) = &sides.theirs {
                let (theirs, cpu) = one(theirs, &line, effort).await?;
                note(&line, plan.beside, &theirs, cpu);
                enter(&line, &theirs, cpu, |row, unit, figure| {
                    report.theirs(row, line.clients as u64, unit, figure)
                });
            }
        }
    }
    Ok(())
}

/// The limit that gRPC itself sets.
pub(super) async fn empty_calls(plan: &Plan, report: &mut Report) -> Result<(), Box<dyn Error>> {
    for clients in [1, 64, 256] {
        for _ in 0..plan.rounds {
            let effort = Effort {
                clients,
                warm_up: WARM_UP,
                measured: plan.measured,
                seed: 1,
            };
            let sample = empty::measure(clients.min(CONNECTIONS), effort).await?;
            report.ours("empty gRPC calls (the limit)", clients as u64, "1/s", sample.rate);
        }
    }
    Ok(())
}

/// One side under the load of a line, and the processor time that each thing took its servers.
async fn one<S: Side>(side: &S, line: &Line, effort: Effort) -> Result<(Sample, f64), Box<dyn Error>> {
    let mut before = side.cpu();
    let sample = if let Work::Move = line.work {
        let phones = Phones::register(side.clients(CONNECTIONS).await?).await?;
        before = side.cpu();
        drive(&[phones], effort, |phones, _| phones.move_next()).await?
    } else if line.stream {
        run(&side.streams(line.clients).await?, effort, line.work).await?
    } else {
        run(&side.clients(line.clients).await?, effort, line.work).await?
    };
    let cpu = each_took(line, &sample, side.cpu().saturating_sub(before), effort);
    Ok((sample, cpu))
}

async fn run<S: Store>(stores: &[S], effort: Effort, work: Work) -> Result<Sample, tonic::Status> {
    match work {
        Work::Move => unreachable!("a move chooses its own connection"),
        Work::Put => {
            drive(stores, effort, |store, mut random| async move {
                store.put(random.below(KEYS), random.bits()).await
            })
            .await
        }
        Work::PutMany => {
            drive(stores, effort, |store, mut random| async move {
                store.put_many(random.below(KEYS - BATCH), BATCH, random.bits()).await
            })
            .await
        }
        Work::Get(freshness) => {
            drive(stores, effort, move |store, mut random| async move {
                store.get(random.below(KEYS), freshness).await
            })
            .await
        }
    }
}

fn each(work: Work) -> f64 {
    match work {
        Work::PutMany => BATCH as f64,
        Work::Put | Work::Move | Work::Get(_) => 1.0,
    }
}

/// Microseconds of processor time of all servers for each thing done. Neighbours on the machine disturb it less than a rate.
fn each_took(line: &Line, sample: &Sample, cpu: Duration, effort: Effort) -> f64 {
    let all = (effort.measured + effort.warm_up).as_secs_f64() * sample.rate * each(line.work);
    cpu.as_secs_f64() * 1e6 / all
}

fn enter(line: &Line, sample: &Sample, cpu: f64, mut add: impl FnMut(&str, &'static str, f64)) {
    add(line.name, line.unit, sample.rate * each(line.work));
    add(&format!("{}, p50", line.name), "ms", sample.p50);
    add(&format!("{}, p99", line.name), "ms", sample.p99);
    add(&format!("{}, servers' CPU for each", line.name), "us", cpu);
}

/// One line for whoever watches.
fn note(line: &Line, side: &str, sample: &Sample, cpu: f64) {
    let rate = sample.rate * each(line.work);
    eprintln!(
        "{side} {} x{}: {rate:.0}/s, p50 {:.2} ms, p99 {:.2} ms, servers' CPU {cpu:.1} us each",
        line.name, line.clients, sample.p50, sample.p99,
    );
}
