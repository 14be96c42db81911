//! `make chaos-calls`: plays seeded offices on real Asterisks, and checks each step from the phones' side.
//!
//! [`model`] and [`expect`] say what users expect, [`plan`] draws and shrinks sequences, [`play`] performs them, and
//! [`check`] and [`records`] compare. See `docs/faults.md`.

mod action;
mod check;
mod control;
mod expect;
mod model;
mod office;
mod plan;
mod play;
mod records;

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
use fed_tests::lab::{Lab, Version, available};

use crate::check::{Failure, Lamps, Promise};
use crate::office::Office;
use crate::plan::{Plan, Scope};

/// A subscription lasts an hour.
const RESUBSCRIBE: Duration = Duration::from_secs(45 * 60);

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
    /// Give the phones of one sequence different codecs; see docs/limits.md on Debian's Asterisk 22
    #[arg(long)]
    mixed_codecs: bool,
    /// Validate the model on one hand-configured Asterisk of this version instead
    #[arg(long, value_parser = ["16", "22"])]
    control: Option<String>,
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
    let verdict = std::panic::catch_unwind(|| run(&arguments)).unwrap_or_else(|_| Err(anyhow!("panicked")));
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
        None => Lab::start_with_labelled_prompts(&[Version::V22, Version::V16, Version::V22])?,
    };
    let scope = Scope {
        steps: arguments.steps.into(),
        is_control: arguments.control.is_some(),
        has_menus: arguments.control.is_some() || office::has_menus(&lab)?,
        mixes_codecs: arguments.mixed_codecs,
    };
    for plan in plans.extract_if(.., |plan| !plan.fits(scope)) {
        println!("skipped, because these servers lack a feature: {}", plan.about);
    }
    plans.extend((0..arguments.sequences).map(|count| Plan::generate(arguments.seed.wrapping_add(count), scope)));
    let verdict = play_all(&lab, &plans, arguments).and_then(|played| report(&played, arguments.out.as_deref()));
    if !matches!(verdict, Ok(Verdict::True)) {
        lab.keep_logs();
    }
    verdict
}

fn play_all(lab: &Lab, plans: &[Plan], arguments: &Arguments) -> Result<Vec<Played>> {
    let offices = (0..arguments.offices)
        .map(|index| Office::new(lab, index))
        .collect::<Result<Vec<_>>>()?;
    lab.hosts.iter().try_for_each(office::prepare)?;
    if arguments.control.is_some() {
        control::configure(&lab.hosts[0], &offices)?;
    } else {
        lab.hosts[0].node()?.run(&["feature-codes", "add", "default"])?;
        offices.iter().try_for_each(Office::provision)?;
    }
    let next = AtomicUsize::new(0);
    let work = |office: &Office<'_>| -> Result<Vec<Played>> {
        let (mut lamps, mut played) = (Lamps::subscribe(office)?, Vec::new());
        while let Some(plan) = plans.get(next.fetch_add(1, Ordering::Relaxed)) {
            if lamps.since.elapsed() > RESUBSCRIBE {
                lamps = Lamps::subscribe(office)?;
            }
            played.push(play_one(
                office,
                &lamps,
                plan.clone(),
                Duration::from_secs(arguments.shrink),
            )?);
        }
        Ok(played)
    };
    thread::scope(|scope| {
        let workers = Vec::from_iter(offices.iter().map(|office| scope.spawn(|| work(office))));
        let results = workers
            .into_iter()
            .map(|worker| worker.join().map_err(|_| anyhow!("an office panicked"))?);
        Ok(results.collect::<Result<Vec<_>>>()?.concat())
    })
}

fn play_one(office: &Office<'_>, lamps: &Lamps, mut plan: Plan, budget: Duration) -> Result<Played> {
    let Some((steps, mut failure)) = play::play(office, lamps, &plan)? else {
        println!("ok: {}", plan.about);
        return Ok((plan, None));
    };
    println!(
        "FAILED: {}, in office {} at step {steps}: {}",
        plan.about, office.index, failure.seen
    );
    plan.steps.truncate(steps);
    let start = Instant::now();
    let plan = plan.shrink(|smaller| {
        let played = (start.elapsed() < budget).then(|| play::play(office, lamps, smaller))?;
        let (steps, found) = played.ok()?.filter(|(_, found)| found.promise == failure.promise)?;
        failure = found;
        Some(steps)
    });
    Ok((plan, Some(failure)))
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
