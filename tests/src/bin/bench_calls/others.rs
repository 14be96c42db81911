//! The delay that `fed-users` causes to other calls: the same steps in a context included after it, and without it.

use std::thread;

use anyhow::Result;
use fed_tests::lab::Lab;

use crate::baseline::{self, OTHER, STEPS};
use crate::calls::{SOON, TEARDOWN, in_turns, new_phone};

pub(crate) fn compare(lab: &mut Lab, calls: usize) -> Result<()> {
    println!("calls that are not the federation's: {STEPS} steps until ringing, {calls} calls each in turns (ms)\n");
    println!(
        "{:<10} {:>18} {:>18} {:>10}",
        "server", "without fed-users", "after fed-users", "p50 more"
    );
    for index in [0, 2] {
        let (host, callers) = (
            &lab.hosts[index],
            [baseline::caller(lab, index)?, new_phone(lab, index, &[])?.0],
        );
        let figures = in_turns::<2>(calls, |way| {
            let mut call = callers[way].call(host.sip(), OTHER)?;
            let took = call.wait_ringing(SOON)? - call.invited;
            call.cancel()?;
            thread::sleep(TEARDOWN);
            Ok(took)
        })?;
        let [without, after] = figures.map(|mut figures| figures.percentile(0.5));
        let version = host.asterisk.version().number();
        println!("{version:<10} {without:>18.2} {after:>18.2} {:>+10.2}", after - without);
    }
    println!("\ngoal: no delay\n");
    Ok(())
}
