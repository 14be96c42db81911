//! IAX2 and `chan_sip` devices, an Asterisk without ARI and PJSIP, and a Kamailio site, in one federation.

mod chan_sip;
mod iax2;
mod kamailio;
mod services;
mod support;

use fed_tests::lab::{Lab, Setup, Version};

use crate::runner::{Case, full, gate};
use crate::topologies::Topology;

/// The servers of [`support`], and a plain Asterisk as an IAX2 phone.
static LEGACY: Topology = Topology { name: "legacy", start };

pub(crate) fn cases() -> Vec<Case> {
    vec![
        gate(&LEGACY).once(chan_sip::a_phone_moves_between_drivers_and_calls_go_both_ways),
        full(&LEGACY).once(chan_sip::a_ringing_call_follows_a_move_and_a_forward),
        full(&LEGACY).once(chan_sip::changes_reach_a_cached_peer),
        full(&LEGACY).once(chan_sip::a_tcp_phone_rings_after_a_change_and_a_restart_of_fed_node),
        full(&LEGACY).once(services::rooms_queues_codes_and_mailboxes),
        full(&LEGACY).once(services::groups_forwards_and_lamps),
        full(&LEGACY).once(services::parking),
        full(&LEGACY).once(chan_sip::bad_settings_are_refused_with_a_remedy),
        full(&LEGACY).once(iax2::a_phone_registers_calls_and_moves),
        full(&LEGACY).once(iax2::a_phone_needs_its_current_password),
        // These two place emergency calls.
        gate(&LEGACY)
            .once(iax2::old_drivers_use_the_trunk_of_another_server)
            .owning("carrier main all"),
        gate(&LEGACY)
            .once(kamailio::a_site_registers_calls_and_hands_over_users)
            .consuming(),
        full(&LEGACY)
            .once(kamailio::the_last_register_wins_after_a_partition)
            .consuming(),
        full(&LEGACY).once(chan_sip::local_calls_survive_fed_node_and_bindings_return),
    ]
}

fn start() -> anyhow::Result<Lab> {
    let hosts = [
        (Version::V22, "pjsip,iax2"),
        (Version::V16, "sip,iax2"),
        (Version::V16, "pjsip,sip"),
    ];
    let mut lab = Lab::start_federated(&hosts.map(|(version, drivers)| Setup {
        drivers: Some(drivers),
        ..Setup::labelled(version)
    }))?;
    lab.add_control(Version::V22, iax2::configure)?;
    support::run(&lab, "feature-codes add default")?;
    support::run(&lab, "class add local --allow 2XXX --deny 29XX")?;
    Ok(lab)
}
