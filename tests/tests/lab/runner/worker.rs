//! Runs cases one after another, and keeps a lab for as long as it is fit for the next.

use std::fmt::Write as _;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use fed_tests::lab::{FedNode, Lab};

use super::Case;
use super::isolation::{Baseline, no_calls};
use crate::topologies::Topology;

#[derive(Default)]
pub(super) struct Worker {
    idle: Option<Site>,
    /// The last topology that did not start, and why. Its other cases fail at once.
    broken: Option<(&'static str, String)>,
}

struct Site {
    lab: Lab,
    baseline: Baseline,
    /// The cases that it has run.
    history: Vec<Case>,
}

impl Worker {
    /// The error says why the case failed, where its logs are and how to repeat it.
    pub(super) fn run(&mut self, case: &Case) -> Result<(), String> {
        let repeat = format!("repeat: make test-lab CASE={}", case.name);
        let fits = |site: &Site| site.history[0].topology.name == case.topology.name;
        let mut site = match self.idle.take().filter(fits) {
            Some(site) => site,
            None => self
                .start(case.topology)
                .map_err(|why| format!("the lab did not start: {why}\n{repeat}"))?,
        };
        if let Err(why) = caught(|| site.run(case)) {
            site.lab.keep_logs();
            let mut report = format!("{why:#}\nlogs: {}\n{repeat}", site.lab.logs().display());
            for host in &mut site.lab.hosts {
                if let Ok(Err(ended)) = host.asterisk.process().map(|process| process.check()) {
                    let _ = write!(report, "\n{ended}");
                }
            }
            if let Some(last) = site.history.last() {
                let _ = write!(
                    report,
                    "\nthe lab had run {} cases, last {}",
                    site.history.len(),
                    last.name
                );
            }
            // libtest-mimic prints it only at the end of the run.
            let _ = std::fs::write(site.lab.logs().join("failure"), format!("{}\n{report}\n", case.name));
            return Err(report);
        }
        site.history.push(case.clone());
        self.idle = (!case.consumes_lab && site.lab.has_numbers_left()).then_some(site);
        Ok(())
    }

    fn start(&mut self, topology: &Topology) -> Result<Site, String> {
        if let Some((_, why)) = self.broken.as_ref().filter(|(name, _)| *name == topology.name) {
            return Err(why.clone());
        }
        let started = caught(|| {
            let lab = (topology.start)()?;
            Ok(Site {
                baseline: Baseline::of(&lab)?,
                lab,
                history: Vec::new(),
            })
        });
        started.map_err(|why| self.broken.insert((topology.name, format!("{why:#}"))).1.clone())
    }
}

impl Site {
    fn run(&mut self, case: &Case) -> Result<()> {
        let lab = &mut self.lab;
        lab.begin_case()?;
        lab.own(case.owns);
        let outcome = (case.body)(lab);
        if let Some(file) = std::env::var_os("FED_LAB_HOLD") {
            hold(lab, Path::new(&file))?;
        }
        outcome?;
        match case.consumes_lab {
            true => no_calls(lab),
            false => self.baseline.reset(lab),
        }
        .context("after the case")
    }
}

fn caught<T>(run: impl FnOnce() -> Result<T>) -> Result<T> {
    catch_unwind(AssertUnwindSafe(run)).unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        let text = text.or(panic.downcast_ref::<&str>().copied());
        Err(anyhow!("panicked: {}", text.unwrap_or_default()))
    })
}

/// Creates `file`, and keeps the lab running until the developer deletes it.
fn hold(lab: &Lab, file: &Path) -> Result<()> {
    // An interrupted run leaves its file, and labs that hold at the same time share one. Any other file is refused,
    // because the developer is told to delete it.
    let opened = std::fs::File::options().create(true).append(true).open(file);
    let size = opened.and_then(|file| file.metadata()).map(|found| found.len());
    let size = size.with_context(|| format!("FED_LAB_HOLD={}", file.display()))?;
    anyhow::ensure!(size == 0, "FED_LAB_HOLD={} is not an empty file", file.display());
    for host in &lab.hosts {
        let shells = [host.asterisk.shell(), host.node().map(FedNode::shell)];
        for shell in shells.into_iter().flatten() {
            println!("{}: {shell}", host.name);
        }
    }
    println!("{} runs until you delete {}", lab.logs().display(), file.display());
    while file.exists() {
        std::thread::sleep(Duration::from_millis(200));
    }
    Ok(())
}
