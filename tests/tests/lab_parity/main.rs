//! What works on one hand-configured Asterisk works in the federation. Each situation runs on a plain Asterisk (the
//! control), from 22 to 16, and from 16 to 22.

mod forwards;
mod media;
mod numbers;
mod office;
mod own_dial;
mod signalling;

use std::process::ExitCode;

use fed_tests::lab::cases::{self, Case};

/// Cases named after their functions, each run in every office.
macro_rules! situations {
    ($($module:ident::$name:ident),* $(,)?) => {
        [$(Case { name: stringify!($name), body: |lab| office::in_each(lab, $module::$name) }),*]
    };
}

fn main() -> ExitCode {
    let situations = situations![
        media::phones_that_require_srtp_talk_encrypted,
        media::g722_is_kept,
        media::h264_is_kept,
        forwards::a_phones_forward_rings_the_target,
        forwards::a_forward_rings_beside_the_users_other_phone,
        forwards::a_forward_has_the_permissions_of_the_forwarding_user,
        forwards::a_forwarding_loop_ends,
        own_dial::dialplan_headers_arrive,
        own_dial::a_webrtc_device_rings,
        own_dial::an_attended_transfer_updates_both_displays,
        own_dial::an_originate_keeps_its_caller_id,
        own_dial::the_alternatives_for_option_i_originate_and_headers_work,
        signalling::a_phone_with_moh_passthrough_is_told_of_a_hold,
        signalling::a_302_gives_one_181_and_keeps_its_diversion,
        signalling::a_302_without_a_number_does_not_dial_the_callers_target,
        signalling::history_info_keeps_both_entries,
        signalling::the_target_of_a_blind_transfer_gets_referred_by,
        signalling::a_pre_dial_handler_chooses_the_offer,
        signalling::an_own_dial_sends_at_most_one_181,
        numbers::a_mistyped_blind_transfer_keeps_the_call,
        numbers::other_numbers_reach_later_includes,
        numbers::a_menu_collects_an_extension_and_runs_its_own_h,
    ];
    let federation_only = [
        Case {
            name: "servers_named_only_in_etc_hosts_call_each_other",
            body: own_dial::names_in_etc_hosts,
        },
        Case {
            name: "only_own_numbers_are_claimed_while_fed_node_is_down",
            body: numbers::without_fed_node,
        },
    ];
    let all: Vec<Case> = situations.into_iter().chain(federation_only).collect();
    cases::main(office::start, &all)
}
