use hickory_server::net::xfer::Protocol;
use hickory_server::proto::op::{Message, MessageType, OpCode, Query};
use hickory_server::proto::rr::RecordType;

use super::*;

/// Server `n` has the weight `n`.
fn servers(count: u8) -> Vec<Server> {
    let server = |n: u8| Server {
        id: NodeId(n.into()),
        name: format!("n{n}"),
        zone: Some(["even", "odd"][usize::from(n % 2)].to_owned()),
        site: (n > 3).then(|| "far-east".to_owned()),
        weight: n.into(),
        availability: Availability::InService,
        addresses: vec![[192, 0, 2, n].into()],
        port: 5060,
    };
    (1..=count).map(server).collect()
}

fn catalog(count: u8) -> Catalog {
    let zone = Zone {
        origin: Name::from_ascii("sip.example.com.").unwrap(),
        serial: 1,
        domain: Domain::default(),
        servers: servers(count),
        name_servers: vec![NodeId(1)],
        retained: BTreeSet::new(),
    };
    Catalog {
        zones: vec![zone],
        ..Catalog::default()
    }
}

fn query(prefix: &str, wanted: RecordType) -> Vec<u8> {
    let mut message = Message::new(7, MessageType::Query, OpCode::Query);
    message.add_query(Query::query(
        Name::from_ascii(format!("{prefix}sip.example.com.")).unwrap(),
        wanted,
    ));
    message.to_vec().unwrap()
}

fn respond(catalog: &Catalog, bytes: &[u8], protocol: Protocol) -> Option<Vec<u8>> {
    message::respond(
        catalog,
        &message::parse(bytes, ([192, 0, 2, 99], 4000).into(), protocol)?,
    )
}

fn first(servers: &[Server], user: u32, assigned: Option<&str>) -> u64 {
    select::for_user(servers, &format!("user{user}"), assigned, None)[0]
        .1
        .id
        .0
}

#[test]
fn a_phone_goes_to_its_sites_servers_unless_its_user_is_assigned_or_they_are_drained() {
    let mut catalog = catalog(5);
    let firsts = |catalog: &Catalog| {
        BTreeSet::from_iter((0..50).map(|user| {
            let name = Name::from_ascii(format!("u{user}.far-east.site.sip.example.com.")).unwrap();
            catalog.answer(&name, RecordType::A, [192, 0, 2, 99].into()).records[0]
                .data
                .to_string()
        }))
    };
    assert!(firsts(&catalog).iter().eq(["192.0.2.4", "192.0.2.5"]));
    catalog.assignments.insert("u7".to_owned(), "n1".to_owned());
    assert!(firsts(&catalog).iter().eq(["192.0.2.1", "192.0.2.4", "192.0.2.5"]));
    for server in &mut catalog.zones[0].servers[3..] {
        server.availability = Availability::Drained;
    }
    // The server in the site's zone stands in.
    assert!(firsts(&catalog).iter().eq(["192.0.2.1", "192.0.2.2"]));
}

#[test]
fn users_spread_by_weight_and_a_drain_moves_only_its_own() {
    let mut servers = servers(4);
    let before: Vec<u64> = (0..5_000).map(|user| first(&servers, user, None)).collect();
    for id in 1..=4 {
        let share = before.iter().filter(|first| **first == id).count() as u64;
        assert!(share.abs_diff(500 * id) < 150, "node {id} has {share} users");
    }
    servers[2].availability = Availability::Drained;
    for (user, before) in (0..).zip(before) {
        assert_eq!(first(&servers, user, None) != before, before == 3);
    }
}

#[test]
fn an_assigned_user_falls_back_within_the_zone_and_is_never_left_without_a_server() {
    use Availability::{Down, Drained, InService, Never};
    for (states, expected) in [
        ([InService, InService, InService], 3),
        ([InService, InService, Drained], 1),
        ([Down, InService, Drained], 2),
        ([Down, Drained, Down], 2),
        ([Never, Down, Never], 2),
    ] {
        let mut servers = servers(3);
        for (server, state) in servers.iter_mut().zip(states) {
            server.availability = state;
        }
        assert!(
            (0..50).all(|user| first(&servers, user, Some("n3")) == expected),
            "{states:?}"
        );
    }
}

#[test]
fn a_large_answer_loses_its_addresses_before_it_is_truncated() {
    for (count, prefix, protocol, expected) in [
        (3, "_sip._udp.", Protocol::Udp, (3, 3, false)),
        (10, "_sip._udp.", Protocol::Udp, (10, 0, false)),
        (50, "_sip._udp.", Protocol::Udp, (0, 0, true)),
        (50, "_sip._udp.", Protocol::Tcp, (50, 50, false)),
        (50, "_sip._udp.alice.user.", Protocol::Udp, (3, 3, false)),
    ] {
        let bytes = respond(&catalog(count), &query(prefix, RecordType::SRV), protocol).unwrap();
        let reply = Message::from_vec(&bytes).unwrap();
        assert_eq!(
            (reply.answers.len(), reply.additionals.len(), reply.metadata.truncation),
            expected
        );
    }
}

#[test]
fn fuzz_dns_requests() {
    let catalog = catalog(3);
    let corpus = [
        query("", RecordType::NS),
        query("a.b.user.", RecordType::NAPTR),
        query("_sip._udp.odd.zone.", RecordType::SRV),
        query("node-1.", RecordType::A),
    ];
    crate::fuzzing::fuzz("DNS request", &corpus, &["\x04user", "\x04_udp", "\x01*"], |bytes| {
        let response = respond(&catalog, bytes, Protocol::Udp);
        let echo = response
            .as_ref()
            .and_then(|response| respond(&catalog, response, Protocol::Udp));
        assert_eq!(echo, None, "answering a response would let two servers loop");
        response.is_some()
    });
}
