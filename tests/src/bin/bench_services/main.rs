//! `make bench-services`: how quickly the services react across servers.

mod lamps;
mod queue;

use anyhow::{Context, Result};
use fed_tests::lab::{Lab, Version, available};

fn main() -> Result<()> {
    available().context("the benchmark needs real Asterisks")?;
    let mut lab = Lab::start_federated(&[Version::V22, Version::V16, Version::V22])?;
    measure(&mut lab).inspect_err(|_| lab.keep_logs())
}

fn measure(lab: &mut Lab) -> Result<()> {
    queue::measure(lab)?;
    lamps::measure(lab)
}
