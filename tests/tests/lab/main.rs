//! The lab: every case that needs real Asterisk, arranged by feature. `tests/DESIGN.md` explains how to add one.

mod addresses;
mod ami_session;
mod bad_input;
mod bench;
mod blocklists;
mod call_events;
mod calls;
mod checks;
mod classes;
mod codes;
mod conformance;
mod console;
mod contacts;
mod controls;
mod desks;
mod distance;
mod drain;
mod edge;
mod emergency;
mod encryption;
mod faults;
mod floating;
mod fraud;
mod groups;
mod homes;
mod injection;
mod lamps;
mod legacy;
mod load;
mod menus;
mod migrate;
mod mobiles;
mod moves;
mod music;
mod overload;
mod own_objects;
mod own_trunks;
mod paging;
mod parity;
mod parking;
mod phones;
mod pickup;
mod provisioning;
mod queues;
mod realtime;
mod recordings;
mod rooms;
mod runner;
mod schedules;
mod sites;
mod sounds;
mod sql;
mod support;
mod survival;
mod texts;
mod topologies;
mod trunks;
mod upgrade;
mod voicemail;

use std::process::ExitCode;

use runner::Case;

fn main() -> ExitCode {
    let trials = [runner::tests::trials(), conformance::simulated()];
    runner::main(cases(), trials.into_iter().flatten().collect())
}

fn cases() -> Vec<Case> {
    let lists = [
        addresses::cases,
        ami_session::cases,
        bad_input::cases,
        bench::cases,
        blocklists::cases,
        call_events::cases,
        call_events::accounts::cases,
        call_events::client::cases,
        call_events::resume::cases,
        calls::cases,
        calls::audio::cases,
        calls::cost::cases,
        calls::extensions::cases,
        calls::fax::cases,
        calls::native::cases,
        calls::originate::cases,
        calls::quality::cases,
        calls::transfer::cases,
        checks::cases,
        classes::cases,
        codes::cases,
        conformance::cases,
        console::cases,
        console::office::cases,
        contacts::cases,
        controls::cases,
        controls::keys::cases,
        desks::cases,
        distance::cases,
        drain::cases,
        edge::cases,
        emergency::cases,
        encryption::cases,
        faults::cases,
        fraud::cases,
        fraud::bans::cases,
        fraud::capabilities::cases,
        fraud::caps::cases,
        groups::cases,
        homes::cases,
        injection::cases,
        lamps::cases,
        lamps::interest::cases,
        legacy::cases,
        load::floods::cases,
        load::partitions::cases,
        load::recovery::cases,
        load::storm::cases,
        menus::cases,
        migrate::cases,
        mobiles::cases,
        moves::cases,
        music::cases,
        overload::cases,
        own_objects::cases,
        own_trunks::cases,
        paging::cases,
        parity::cases,
        parking::cases,
        phones::cases,
        pickup::cases,
        provisioning::cases,
        provisioning::bare::cases,
        provisioning::bulk::cases,
        queues::cases,
        queues::options::cases,
        realtime::cases,
        recordings::cases,
        rooms::cases,
        rooms::moderation::cases,
        runner::tests::cases,
        schedules::cases,
        sites::cases,
        sounds::cases,
        sql::cases,
        floating::cases,
        survival::dead_server::cases,
        survival::direct_media::cases,
        survival::living_server::cases,
        survival::restart::cases,
        texts::cases,
        trunks::faults::cases,
        trunks::inbound::cases,
        trunks::options::cases,
        trunks::outbound::cases,
        trunks::providers::cases,
        trunks::rehearsal::cases,
        upgrade::locate::cases,
        upgrade::mixed::cases,
        voicemail::cases,
        voicemail::direct::cases,
        voicemail::faults::cases,
    ];
    lists.iter().flat_map(|list| list()).collect()
}
