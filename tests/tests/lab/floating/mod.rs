//! Phones that know one address, whose server dies, is drained or is cut off.

mod conversations;
mod installation;
mod phones;
mod recordings;
pub(crate) mod site;
mod softphones;

use self::site::{REALTIME, THREE, TWO};
use crate::runner::{Case, full, gate};
use crate::topologies::EMPTY;

pub(crate) fn cases() -> Vec<Case> {
    let (in_pair, among_three) = (
        conversations::a_pair_resumes_its_conversations_without_a_quorum,
        conversations::every_kind_of_conversation_survives_its_server,
    );
    let cases = [
        full(&TWO).once(phones::the_heir_of_a_pair_serves_the_phones_without_a_quorum),
        gate(&TWO).once(phones::providers_and_emergency_calls_use_the_heir),
        full(&REALTIME).once(phones::phones_follow_the_address_when_only_asterisk_dies),
        full(&THREE).once(phones::a_phone_rings_once_during_and_after_a_split),
        full(&THREE).once(phones::an_adopted_servers_phones_become_visitors_of_the_heir),
        full(&TWO).once(softphones::linphone_resumes_silently_and_baresip_is_called_back),
        full(&site::WITHOUT).once(phones::two_drained_candidates_leave_the_address_to_the_third),
        full(&THREE).once(recordings::a_request_and_a_pause_outlast_a_takeover),
        full(&THREE).once(conversations::a_drain_calls_a_holding_phone_back),
        full(&EMPTY).once(installation::a_servers_present_address_floats_under_systemd),
        full(&site::WITHOUT).once(installation::another_mechanism_moves_an_address_with_tls),
        gate(&TWO).once(in_pair),
        full(&site::REALTIME_PAIR)
            .once(in_pair)
            .named("a_pair_resumes_with_realtime"),
        full(&TWO).once(conversations::a_pair_resumes_phones_that_are_not_qualified),
        full(&TWO).once(conversations::a_standby_that_is_cut_off_takes_no_call),
        full(&THREE).once(among_three),
        full(&REALTIME).once(among_three).named("the_same_with_realtime"),
        full(&THREE).once(conversations::a_split_and_its_end_both_move_the_conversations),
        full(&TWO).once(conversations::a_drain_hands_over_and_breaks_no_call),
        full(&THREE).once(conversations::a_rehearsal_reports_its_times_and_spares_a_held_call),
    ];
    cases.into_iter().map(Case::consuming).collect()
}
