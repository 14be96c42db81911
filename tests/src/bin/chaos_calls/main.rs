//! `make chaos-calls`: plays seeded offices on real Asterisks, and checks each step from the phones' side.
//!
//! [`model`] and [`expect`] say what users expect, [`plan`] draws and shrinks sequences, [`play`] performs them, and
//! [`check`], [`records`], [`stream`] and [`stories`] compare.
//! [`survival`] and [`faults`] add the failures of servers. See
//! `docs/internals/fault-testing.md`.

mod action;
mod adopted;
mod check;
mod control;
mod expect;
mod faults;
mod features;
mod model;
mod office;
mod plan;
mod play;
mod records;
mod stories;
mod stream;
mod survival;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use std::{fs, thread};

use anyhow::{Context, Result, anyhow};
use clap::Parser;
use fed_chaos::Verdict;
use fed_chaos::run::{Finding, VERDICT};
use fed_chaos::verdict::HARNESS_FAILURE;
use fed_tests::lab::{Lab, Setup, Version, available};
use parking_lot::RwLock;

use crate::check::{Failure, Lamps, Promise};
use crate::faults::Meeting;
use crate::office::{Office, floating};
use crate::plan::{Plan, Scope};

/// Plays offices on three federated Asterisks (22, 16, 22), and checks what each phone experiences.
#[derive(Parser)]
#[command(after_help = "Exit codes: 0 pass, 1 violation, 2 nothing was played, 3 failure of the harness.")]
struct Arguments {
    /// Plans to play before the generated sequences
    plans: Vec<PathBuf>,
    /// The first seed; each sequence has the next one
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Sequences to generate
    #[arg(long, default_value_t = 20)]
    sequences: u64,
    /// Steps of each generated sequence
    #[arg(long, default_value_t = 25, value_parser = clap::value_parser!(u8).range(1..=60))]
    steps: u8,
    /// Sequences that run side by side
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=10))]
    offices: u8,
    /// Failures of a server in each generated sequence
    #[arg(long, default_value_t = 0, conflicts_with = "control", value_parser = clap::value_parser!(u8).range(0..=10))]
    faults: u8,
    /// Give the phones of one sequence different codecs
    #[arg(long, default_value_t = true, default_missing_value = "true", num_args = 0..=1, require_equals = true, action = clap::ArgAction::Set)]
    mixed_codecs: bool,
    /// Validate the model on one hand-configured Asterisk of this version instead
    #[arg(long, value_parser = ["16", "22"])]
    control: Option<String>,
    /// Make two users extensions of hand-configured homes; plays without sites, paging, mobiles and recording
    #[arg(long, conflicts_with_all = ["control", "faults"])]
    adopted: bool,
    /// Give each server a floating address under keepalived, which is all that its phones know; plays without TCP
    #[arg(long, conflicts_with_all = ["control", "adopted"])]
    floating: bool,
    /// Seconds for shrinking each failure
    #[arg(long, default_value_t = 180)]
    shrink: u64,
    /// Folder for the verdict and the plans that failed
    #[arg(long)]
    out: Option<PathBuf>,
}

/// The plan as far as it was played, and its failure.
type Played = (Plan, Option<Failure>);

fn main() -> ExitCode {
    let arguments = match Arguments::try_parse() {
        Ok(arguments) => arguments,
        Err(error) => {
            let _ = error.print();
            return ExitCode::from(if error.use_stderr() { HARNESS_FAILURE } else { 0 });
        }
    };
    let verdict = catch_unwind(|| run(&arguments)).unwrap_or_else(|_| Err(anyhow!("panicked")));
    ExitCode::from(verdict.map_or_else(
        |why| {
            eprintln!("chaos-calls: {why:#}");
            HARNESS_FAILURE
        },
        Verdict::exit_code,
    ))
}

fn read(file: &Path) -> Result<Plan> {
    let plan: Plan = toml::from_str(&fs::read_to_string(file)?)?;
    plan.check().map_err(|why| anyhow!(why))?;
    Ok(plan)
}

fn run(arguments: &Arguments) -> Result<Verdict> {
    let files = arguments.plans.iter();
    let mut plans =
        (files.map(|file| read(file).with_context(|| file.display().to_string()))).collect::<Result<Vec<_>>>()?;
    available()?;
    let mut lab = match arguments.control.as_deref() {
        Some("16") => Lab::start(&[Version::V16])?,
        Some(_) => Lab::start(&[Version::V22])?,
        None => Lab::start_federated(&[Version::V22, Version::V16, Version::V22].map(Setup::labelled))?,
    };
    if arguments.floating {
        lab.float(&[(floating(0), &[0, 1]), (floating(1), &[1, 2]), (floating(2), &[2, 0])])?;
    }
    let is_native = arguments.control.is_none() && !arguments.adopted;
    let scope = Scope {
        steps: arguments.steps.into(),
        is_control: arguments.control.is_some(),
        has_menus: arguments.control.is_some() || office::has_menus(&lab)?,
        has_sites: is_native && office::has_sites(&lab)?,
        has_features: is_native && office::has_features(&lab)?,
        has_homes: arguments.adopted,
        is_floating: arguments.floating,
        mixes_codecs: arguments.mixed_codecs,
        faults: arguments.faults.into(),
    };
    for plan in plans.extract_if(.., |plan| !plan.fits(scope)) {
        println!("skipped, because these servers lack a feature: {}", plan.about);
    }
    plans.extend((0..arguments.sequences).map(|count| Plan::generate(arguments.seed.wrapping_add(count), scope)));
    let lab = RwLock::new(lab);
    let verdict = play_all(&lab, plans, arguments).and_then(|played| report(&played, arguments.out.as_deref()));
    if !matches!(verdict, Ok(Verdict::True)) {
        lab.write().keep_logs();
    }
    verdict
}

fn play_all(lab: &RwLock<Lab>, plans: Vec<Plan>, arguments: &Arguments) -> Result<Vec<Played>> {
    let offices = (0..arguments.offices)
        .map(|index| Office::new(lab, index, arguments.adopted))
        .collect::<Result<Vec<_>>>()?;
    lab.read().hosts.iter().try_for_each(office::prepare)?;
    if arguments.control.is_some() {
        control::configure(&lab.read().hosts[0], &offices)?;
    } else {
        lab.read().hosts[0].node()?.run(&["feature-codes", "add", "default"])?;
        if arguments.adopted {
            adopted::adopt(&lab.read(), &offices)?;
        }
        offices.iter().try_for_each(Office::provision)?;
    }
    let mut lamps = offices.iter().map(Lamps::subscribe).collect::<Result<Vec<_>>>()?;
    let (calm, faulty): (Vec<_>, Vec<_>) = plans.into_iter().partition(|plan| plan.faults().is_empty());
    let (next, budget) = (AtomicUsize::new(0), Duration::from_secs(arguments.shrink));
    let mut played = side_by_side(&offices, &mut lamps, |office, lamps| {
        let plans = std::iter::from_fn(|| calm.get(next.fetch_add(1, Ordering::Relaxed)));
        let played = plans.map(|plan| {
            let played = play_one(office, lamps, &Meeting::of(1), plan.clone())?;
            Ok(shrink(office, lamps, played, budget))
        });
        played.collect()
    })?;
    let alike = faulty.chunk_by(|one, other| one.faults() == other.faults());
    for batch in alike.flat_map(|plans| plans.chunks(offices.len())) {
        let meeting = Meeting::of(batch.len());
        let results = side_by_side(&offices[..batch.len()], &mut lamps, |office, lamps| {
            let plan = batch[usize::from(office.index)].clone();
            let played = catch_unwind(AssertUnwindSafe(|| play_one(office, lamps, &meeting, plan)));
            meeting.leave();
            Ok(vec![played.map_err(|_| anyhow!("an office panicked"))??])
        })?;
        // Alone, because its faults would disturb the other offices.
        for (office, result) in offices.iter().zip(results) {
            played.push(shrink(office, &mut lamps[usize::from(office.index)], result, budget));
        }
    }
    Ok(played)
}

fn side_by_side(
    offices: &[Office<'_>],
    lamps: &mut [Lamps],
    work: impl Fn(&Office<'_>, &mut Lamps) -> Result<Vec<Played>> + Sync,
) -> Result<Vec<Played>> {
    thread::scope(|scope| {
        let work = &work;
        let workers = offices
            .iter()
            .zip(lamps)
            .map(|(office, lamps)| scope.spawn(move || work(office, lamps)));
        let results = Vec::from_iter(workers)
            .into_iter()
            .map(|worker| worker.join().map_err(|_| anyhow!("an office panicked"))?);
        Ok(results.collect::<Result<Vec<_>>>()?.concat())
    })
}

fn play_one(office: &Office<'_>, lamps: &mut Lamps, meeting: &Meeting, mut plan: Plan) -> Result<Played> {
    let Some((steps, failure)) = play::play(office, lamps, meeting, &plan)? else {
        println!("ok: {}", plan.about);
        return Ok((plan, None));
    };
    println!(
        "FAILED: {}, in office {} at step {steps}, {}: {}",
        plan.about,
        office.index,
        plan.steps[steps - 1],
        failure.seen
    );
    plan.steps.truncate(steps);
    Ok((plan, Some(failure)))
}

fn shrink(office: &Office<'_>, lamps: &mut Lamps, played: Played, budget: Duration) -> Played {
    let (plan, Some(mut failure)) = played else {
        return played;
    };
    let start = Instant::now();
    let plan = plan.shrink(|smaller| {
        let played = (start.elapsed() < budget).then(|| play::play(office, lamps, &Meeting::of(1), smaller))?;
        let (steps, found) = played.ok()?.filter(|(_, found)| found.promise == failure.promise)?;
        failure = found;
        Some(steps)
    });
    (plan, Some(failure))
}

fn report(played: &[Played], out: Option<&Path>) -> Result<Verdict> {
    let save = |name: &str, text: &str| {
        out.map_or(Ok(()), |out| {
            fs::create_dir_all(out).and_then(|()| fs::write(out.join(name), text))
        })
    };
    let failed = Vec::from_iter(
        played
            .iter()
            .filter_map(|(plan, failure)| Some((plan, failure.as_ref()?))),
    );
    for (count, (plan, failure)) in (1..).zip(&failed) {
        let text = plan.text(&failure.seen);
        println!("\n{text}");
        save(&format!("failure-{count}.toml"), &text)?;
    }
    let passed = played.iter().filter(|(_, failure)| failure.is_none());
    let steps: usize = passed.map(|(plan, _)| plan.steps.len()).sum();
    let findings = Promise::ALL.map(|(promise, what)| {
        let broken = failed.iter().filter(|(_, failure)| failure.promise == promise).count();
        let verdict = match (broken, steps) {
            (1.., _) => Verdict::False,
            (_, 0) => Verdict::Unknown,
            _ => Verdict::True,
        };
        let (what, seen) = (
            what.to_owned(),
            format!("broken in {broken} of {} sequences", played.len()),
        );
        println!("{verdict:<8}{what}: {seen}");
        Finding { what, verdict, seen }
    });
    println!("{steps} steps in sequences that passed");
    let verdict = findings
        .iter()
        .fold(Verdict::True, |all, finding| all.and(finding.verdict));
    let json = serde_json::json!({ "verdict": verdict, "findings": findings, "steps": steps });
    save(VERDICT, &format!("{json:#}\n"))?;
    Ok(verdict)
}
