//! Trunks and routes, with a plain Asterisk as the SIP provider and the IAX2 peer.

mod bans;
mod caps;
mod carrier;
mod emergency;
mod faults;
mod fraud;
mod inbound;
mod options;
mod outbound;
mod overload;
mod providers;
#[path = "../lab_services/records.rs"]
mod records;
mod rehearsal;
mod sites;
#[allow(dead_code, reason = "lab_services uses all of it")]
#[path = "../lab_services/support.rs"]
mod support;
mod text;

fn main() -> std::process::ExitCode {
    let cases = [
        outbound::CASES,
        inbound::CASES,
        providers::CASES,
        options::CASES,
        fraud::CASES,
        text::CASES,
        emergency::CASES,
        overload::CASES,
        emergency::DESTRUCTIVE,
        faults::CASES,
        sites::CASES,
        caps::CASES,
        bans::CASES,
        // It replaces the lab's federation.
        rehearsal::CASES,
    ]
    .concat();
    fed_tests::lab::cases::main(carrier::start, &cases)
}
