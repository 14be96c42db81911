//! Servers that keep their own extensions and dialplan: `fed-node adopt`.

mod crossing;
mod database;
mod faults;
mod mirror;
mod rights;
mod site;
mod styles;
mod table;
mod upgrade;
mod visitors;

pub(crate) use self::site::{ALONE, has_stand_in, join};
use self::site::{HOMES, SWAPPED};
use crate::runner::{Case, bench, full, gate};

pub(crate) fn cases() -> Vec<Case> {
    let whole = table::an_extension_keeps_everything_from_joining_to_leaving;
    let styles = styles::a_pbx_of_any_style_keeps_its_own_calls_and_gains_the_others;
    vec![
        gate(&styles::ON_22).once(styles).consuming(),
        full(&styles::ON_16)
            .once(styles)
            .named("the_same_on_asterisk_16")
            .consuming(),
        gate(&HOMES)
            .once(crossing::the_caller_keeps_its_recording_caller_id_and_keys)
            .owning("voicemail"),
        gate(&HOMES).once(crossing::a_member_at_another_site_keeps_its_settings_and_its_mailbox_stays_out),
        gate(&ALONE).once(whole).consuming(),
        full(&SWAPPED)
            .once(whole)
            .named("the_same_with_the_versions_swapped")
            .consuming(),
        full(&ALONE)
            .once(upgrade::homes_of_956eeb9a_work_at_each_step)
            .consuming(),
        gate(&ALONE)
            .once(faults::each_of_two_sites_works_alone_and_keeps_its_emergency_calls)
            .consuming(),
        full(&ALONE)
            .once(faults::homes_return_after_a_restore_beside_their_running_asterisks)
            .consuming(),
        gate(&HOMES)
            .once(mirror::the_mirror_follows_each_reload)
            .owning("pjsip extensions voicemail"),
        full(&database::WITH_DATABASE).once(database::a_survey_survives_endpoints_that_are_deleted_meanwhile),
        gate(&database::WITH_DATABASE)
            .once(database::a_database_that_is_down_deletes_nothing)
            .consuming(),
        gate(&HOMES)
            .once(mirror::sites_with_the_same_number_dial_a_prefix)
            .owning("h1 h2"),
        gate(&HOMES).once(mirror::mirrored_and_native_users_share_groups_queues_and_records),
        bench(&HOMES).once(mirror::a_thousand_extensions).consuming(),
        gate(&HOMES)
            .once(visitors::a_visitor_holds_and_transfers_and_is_free_again)
            .owning("musiconhold"),
        full(&HOMES).once(visitors::a_visitor_parks_a_call_at_home_and_is_free_again),
        gate(&HOMES).once(visitors::a_visitors_pickup_code_takes_a_call_of_its_group_at_home),
        gate(&HOMES).once(visitors::a_visitor_uses_srtp_or_is_behind_nat),
        full(&HOMES)
            .once(visitors::a_visitor_crosses_encrypted_trunks)
            .owning("trunk_encryption"),
        gate(&HOMES)
            .once(visitors::a_visitors_codes_and_message_lamp_are_those_of_its_home)
            .owning("voicemail"),
        gate(&HOMES).once(visitors::a_phone_returns_to_an_aor_that_replaces_no_contact),
        gate(&HOMES).once(visitors::a_call_that_rings_during_a_move_is_dialled_again_once),
        gate(&HOMES)
            .once(rights::no_fraud_by_crossing_to_another_site)
            .owning("h2"),
        gate(&HOMES)
            .once(rights::emergency_calls_leave_where_the_phone_is)
            .owning("h2"),
    ]
}
