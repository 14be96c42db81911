//! Where a phone is, and what follows from that.

use std::net::{IpAddr, Ipv4Addr};

use fed_core::call::{Destination, Plan};
use fed_core::features::site::{Site, Sites, short_numbers};
use fed_core::ids::NodeId;
use fed_core::route::Caller;
use fed_core::services::{Call, Origin};
use fed_core::trunks::outbound_regex;
use proptest::prelude::*;
use serde_json::json;

use crate::common::{Federation, device_id};
use crate::trunks::{explain, office, put};

fn sites(networks: &[(&str, String)]) -> Sites {
    let site = |network: &String| serde_json::from_value::<Site>(json!({"network": [network]})).unwrap();
    let all = networks.iter().map(|(id, network)| ((*id).to_owned(), site(network)));
    all.collect()
}

/// `west` has the first server and the trunk `a`; `east` has a network and the trunk `b`.
fn company() -> Federation {
    let mut map = office();
    let west = json!({"node": ["n1"], "emergency_trunk": ["a"], "callback": "+1001", "prefix": "81"});
    let east = json!({"network": ["10.2.0.0/16"], "emergency_trunk": ["b"], "callback": "+1002", "prefix": "82"});
    put(&mut map, "site", "west", west).unwrap();
    put(&mut map, "site", "east", east).unwrap();
    map
}

fn dials(map: &Federation, dialled: &str) -> String {
    explain(map, Some("alice"), Origin::Dialled, dialled)
}

#[test]
fn the_device_comes_before_the_network_and_the_network_before_the_server() {
    let all = Sites::read(&company().view()).unwrap();
    for (own, contact, server, expected) in [
        (Some("west"), "sip:a@10.2.0.1", "n2", "west"),
        (None, "sip:a@10.2.0.1:5062;x=sip:b@10.3.0.1", "n1", "east"),
        (None, "sips:[::ffff:10.2.0.1]:5061", "n1", "east"),
        (None, "iax2:10.2.0.1:4569", "n1", "east"),
        (None, "sip:10.2.0.1@10.3.0.1", "n1", "west"),
        (None, "sip:a@phone.example", "n2", ""),
    ] {
        let found = all.find(own, contact, server).map_or("", |(id, _)| id);
        assert_eq!(found, expected, "{contact}");
    }
}

#[test]
fn an_emergency_call_needs_no_route_and_presents_the_callback_number_only_on_the_sites_trunks() {
    assert_eq!(outbound_regex(&office().view(), 900).unwrap(), "");
    let mut map = company();
    assert!(outbound_regex(&map.view(), 900).unwrap().contains("112"));
    let order = "attempt 1: trunk a at n1, caller ID +1001\nattempt 2: trunk b at n2, caller ID 222\n";
    assert!(dials(&map, "112").contains(order), "{}", dials(&map, "112"));
    map.done(map.bind("alice", "sip:alice@10.2.3.4", 1, false));
    put(
        &mut map,
        "outbound-route",
        "sos",
        json!({"pattern": ["112"], "trunk": ["a"]}),
    )
    .unwrap();
    let order = "attempt 1: trunk b at n2, caller ID +1002\nattempt 2: trunk a at n1, caller ID 111\n";
    assert!(dials(&map, "112").contains(order), "{}", dials(&map, "112"));

    // A site without trunks presents its number on those of the route.
    put(&mut map, "site", "home", json!({"callback": "+1003"})).unwrap();
    for (location, shown) in [
        (json!({"site": "home"}), "+1003"),
        (json!({"site": "home", "callback": "7"}), "7"),
    ] {
        put(&mut map, "location", "alice", location).unwrap();
        assert!(dials(&map, "112").contains(&format!("attempt 1: trunk a at n1, caller ID {shown}\n")));
    }
}

#[test]
fn a_short_number_never_hides_another() {
    let mut map = company();
    for (id, numbers) in [
        ("w", &["81100", "81112", "811001", "817"][..]),
        ("e", &["82100", "82200"]),
    ] {
        map.provision(id, numbers);
    }
    put(&mut map, "feature-codes", "default", json!({})).unwrap();
    for (dialled, expected) in [
        ("100", "81100 leads to user w"),
        ("**100", "**100 is short for **81100"),
        ("200", "200 is not a number"),
        ("7", "7 is not a number"),
        ("1001", "1001 leads to user alice"),
        ("112", "emergency call"),
    ] {
        assert!(dials(&map, dialled).contains(expected), "{}", dials(&map, dialled));
    }
    assert!(!explain(&map, None, Origin::Inbound, "100").contains("81100"));
    let short = |number| short_numbers(&map.view(), number).unwrap().concat();
    assert_eq!(
        ["82100", "81112", "817", "83100", "8é1"].map(short),
        ["100", "", "", "", ""]
    );
}

#[test]
fn a_call_back_is_no_destination_for_a_record_or_a_phone() {
    let mut map = company();
    let route = json!({"did": ["5550100"], "to": "phone:alice"});
    assert!(
        put(&mut map, "inbound-route", "in", route)
            .unwrap_err()
            .contains("use a user")
    );
    map.register("alice", 1);
    let (nobody, text) = (Caller::default(), Destination::Phone("alice".to_owned()).text());
    let mut call = Call::new(NodeId(1), &nobody, &text);
    call.actor = Some(device_id("alice"));
    assert!(Plan::of(&map.view(), &call).unwrap().steps.is_empty());
    call.origin = Origin::Inbound;
    assert_eq!(Plan::of(&map.view(), &call).unwrap().steps.len(), 1);
}

#[test]
fn bad_sites_are_refused_with_a_remedy() {
    let mut map = company();
    for (body, remedy) in [
        (json!({"network": ["10.1.2.3/16"]}), "write 10.1.0.0/16"),
        (json!({"network": ["fd00::/80"]}), "/16 to /64"),
        (json!({"network": ["10.2.0.0/16"]}), "east"),
        (json!({"node": ["n1"]}), "west"),
        (json!({"prefix": "81"}), "west"),
        (json!({"alert": ["alice"]}), "call:USER"),
        (json!({"alert": ["text:nobody"]}), "nobody does not exist"),
        (json!({"address": "a\r\nBcc: x"}), "one line"),
        (json!({"emergency_trunk": ["none"]}), "none does not exist"),
    ] {
        let why = put(&mut map, "site", "new", body).unwrap_err();
        assert!(why.contains(remedy), "{why}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: proptest::test_runner::RngSeed::Fixed(47), failure_persistence: None, ..Default::default()
    })]

    #[test]
    fn the_dialplans_table_agrees_with_the_networks(
        base: u32, lengths in prop::collection::btree_set(8..=32_u32, 1..4), flipped in 0..32_u32,
    ) {
        let network = |length: &u32| format!("{}/{length}", Ipv4Addr::from(base & (u32::MAX << (32 - length))));
        let all = sites(&Vec::from_iter(["c", "a", "b"].into_iter().zip(lengths.iter().map(network))));
        let (address, table) = (base ^ (1 << flipped), all.address_table());
        let digits = format!("4{address:08x}");
        let in_table = (0..=digits.len()).rev().find_map(|length| table.get(&digits[..length]).copied());
        let contact = format!("sip:{}", IpAddr::from(Ipv4Addr::from(address)));
        prop_assert_eq!(in_table, all.find(None, &contact, "").map(|(id, _)| id));
    }
}
