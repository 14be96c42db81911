//! What works on one hand-configured Asterisk works in the federation. Each situation runs on a plain Asterisk (the
//! control), from 22 to 16, and from 16 to 22.

mod forwards;
mod media;
mod numbers;
mod office;
mod own_dial;
mod signalling;

use anyhow::Result;

use self::office::Office;
use crate::runner::{Case, Slot, full, gate};
use crate::topologies::Topology;

/// A federation of Asterisk 22 and 16, and the same office on one plain Asterisk.
static PARITY: Topology = Topology {
    name: "parity",
    start: office::start,
};

pub(crate) fn cases() -> Vec<Case> {
    vec![
        in_each(full(&PARITY), media::phones_that_require_srtp_talk_encrypted),
        in_each(gate(&PARITY), media::g722_is_kept),
        in_each(full(&PARITY), media::h264_is_kept),
        in_each(gate(&PARITY), forwards::a_phones_forward_rings_the_target),
        in_each(full(&PARITY), forwards::a_forward_rings_beside_the_users_other_phone),
        in_each(
            gate(&PARITY),
            forwards::a_forward_has_the_permissions_of_the_forwarding_user,
        ),
        in_each(full(&PARITY), forwards::a_forwarding_loop_ends),
        in_each(full(&PARITY), own_dial::dialplan_headers_arrive),
        in_each(full(&PARITY), own_dial::a_webrtc_device_rings),
        in_each(full(&PARITY), own_dial::an_attended_transfer_updates_both_displays),
        in_each(full(&PARITY), own_dial::an_originate_keeps_its_caller_id),
        in_each(
            full(&PARITY),
            own_dial::the_alternatives_for_option_i_originate_and_headers_work,
        ),
        in_each(
            full(&PARITY),
            signalling::a_phone_with_moh_passthrough_is_told_of_a_hold,
        ),
        in_each(full(&PARITY), signalling::a_302_gives_one_181_and_keeps_its_diversion),
        in_each(
            gate(&PARITY),
            signalling::a_302_without_a_number_does_not_dial_the_callers_target,
        ),
        in_each(full(&PARITY), signalling::history_info_keeps_both_entries),
        in_each(
            full(&PARITY),
            signalling::the_target_of_a_blind_transfer_gets_referred_by,
        ),
        in_each(full(&PARITY), signalling::a_pre_dial_handler_chooses_the_offer),
        in_each(full(&PARITY), signalling::an_own_dial_sends_at_most_one_181),
        in_each(full(&PARITY), numbers::a_mistyped_blind_transfer_keeps_the_call),
        in_each(gate(&PARITY), numbers::emergency_and_other_numbers_reach_later_includes),
        in_each(full(&PARITY), numbers::a_menu_collects_an_extension_and_runs_its_own_h),
        full(&PARITY)
            .once(own_dial::names_in_etc_hosts)
            .named("servers_named_only_in_etc_hosts_call_each_other"),
        full(&PARITY)
            .once(numbers::without_fed_node)
            .named("only_own_numbers_are_claimed_while_fed_node_is_down"),
    ]
}

fn in_each(slot: Slot, situation: impl Fn(&Office<'_>) -> Result<()> + Send + Sync + 'static) -> Case {
    slot.adapt(situation, |lab, situation| office::in_each(lab, situation))
}
