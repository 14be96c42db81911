//! Upgrades on real Asterisk. `--ignored` selects the federation of mixed versions, which needs `FED_OLD_BINARY`.

#[allow(dead_code, reason = "lab_trunks uses all of it")]
#[path = "../lab_trunks/carrier.rs"]
mod carrier;
mod locate;
mod mixed;
#[allow(dead_code, reason = "lab_services uses all of it")]
#[path = "../lab_services/office.rs"]
mod office;
#[allow(dead_code, reason = "lab_menus uses all of it")]
#[path = "../lab_menus/parties.rs"]
mod parties;
mod services;
#[allow(dead_code, unused_imports, unused_macros, reason = "lab_services uses all of it")]
#[path = "../lab_services/support.rs"]
mod support;

use std::process::ExitCode;

use fed_tests::lab::cases;

fn main() -> ExitCode {
    if std::env::args().any(|argument| argument == "--ignored") {
        return cases::main_with_stress(mixed::start, &[], mixed::CASES);
    }
    println!("test mixed ... ignored, make upgrade-test");
    cases::main(locate::start, locate::CASES)
}
