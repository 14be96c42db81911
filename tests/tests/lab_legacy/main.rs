//! IAX2 and `chan_sip` devices, an Asterisk without ARI and PJSIP, and a Kamailio site, in one federation.

mod chan_sip;
mod iax2;
mod kamailio;
mod services;
mod support;

use std::process::ExitCode;

use fed_tests::lab::cases::{self, Case};
use fed_tests::lab::{Lab, Version};

const CASES: &[Case] = fed_tests::named_cases![
    chan_sip::a_phone_moves_between_drivers_and_calls_go_both_ways,
    chan_sip::a_ringing_call_follows_a_move_and_a_forward,
    chan_sip::changes_reach_a_cached_peer,
    services::rooms_queues_codes_and_mailboxes,
    services::groups_forwards_and_lamps,
    services::parking,
    chan_sip::bad_settings_are_refused_with_a_remedy,
    iax2::a_phone_registers_calls_and_moves,
    iax2::a_phone_needs_its_current_password,
    iax2::old_drivers_use_the_trunk_of_another_server,
    chan_sip::local_calls_survive_fed_node_and_bindings_return,
    // Its node stays a member.
    kamailio::a_site_registers_calls_and_hands_over_users,
];

fn main() -> ExitCode {
    cases::main(start, CASES)
}

fn start() -> anyhow::Result<Lab> {
    let hosts = [
        (Version::V22, "pjsip,iax2"),
        (Version::V16, "sip,iax2"),
        (Version::V16, "pjsip,sip"),
    ];
    let mut lab = Lab::start_with_drivers(&hosts)?;
    lab.add_control(Version::V22, iax2::configure)?;
    support::run(&lab, "feature-codes add default")?;
    support::run(&lab, "class add local --allow 2XXX --deny 29XX")?;
    Ok(lab)
}
