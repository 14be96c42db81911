//! What the event socket tells, in which order, and what it never tells.

use std::time::Duration;

use fed_ari::client::{AriClient, AriEvent, ContactStatus, Ended, EventStream, Link, ObjectType};
use tokio::time::timeout;

use super::support::{connected, ha1, next, next_event, put};
use super::{proxy::Proxy, subject::Subject};

/// What is told about one endpoint up to the next contact, that included.
async fn until_a_contact(events: &mut EventStream, endpoint: &str) -> Vec<String> {
    let mut seen = Vec::new();
    loop {
        match next_event(events).await {
            AriEvent::ContactStatusChange {
                status,
                uri,
                endpoint: of,
                ..
            } if of == endpoint => {
                seen.push(format!("{status:?} {uri}"));
                return seen;
            }
            AriEvent::PeerStatusChange {
                status, endpoint: of, ..
            } if of == endpoint => seen.push(status),
            _ => {}
        }
    }
}

/// A device with its own aor alone: only such a one goes offline and online.
async fn lone_device(s: &Subject, id: &str) {
    s.remove(id).await;
    let digest = ha1(id);
    let auth = [
        ("auth_type", "md5"),
        ("username", id),
        ("realm", "federated"),
        ("md5_cred", &digest),
    ];
    put(&s.client, ObjectType::Auth, id, &auth).await;
    put(&s.client, ObjectType::Aor, id, &[("max_contacts", "1")]).await;
    put(
        &s.client,
        ObjectType::Endpoint,
        id,
        &[("auth", id), ("aors", id), ("allow", "ulaw")],
    )
    .await;
}

pub(super) async fn a_registration_is_announced_in_asterisks_order(s: &Subject) {
    lone_device(s, "ordera").await;
    let mut events = s.client.events(&["endpoint:PJSIP"]);
    connected(&mut events).await;
    let contact = "sip:ordera@127.0.0.1:6010";
    assert_eq!(s.register("ordera", contact, 300).await, 200, "{}", s.name);
    let came = until_a_contact(&mut events, "ordera").await;
    assert_eq!(came, ["Reachable", &format!("NonQualified {contact}")], "{}", s.name);
    assert_eq!(s.register("ordera", contact, 0).await, 200, "{}", s.name);
    let gone = until_a_contact(&mut events, "ordera").await;
    assert_eq!(gone, ["Unreachable", &format!("Removed {contact}")], "{}", s.name);
    s.remove("ordera").await;
}

pub(super) async fn the_state_of_a_device_follows_its_registration(s: &Subject) {
    lone_device(s, "statea").await;
    let mut events = s.client.events(&["deviceState:PJSIP/statea"]);
    connected(&mut events).await;
    let contact = "sip:statea@127.0.0.1:6016";
    // It is worked out apart from the other events, before them or after.
    for (seconds, expected) in [(300, "NOT_INUSE"), (0, "UNAVAILABLE")] {
        assert_eq!(s.register("statea", contact, seconds).await, 200, "{}", s.name);
        loop {
            let event = next_event(&mut events).await;
            if matches!(&event, AriEvent::DeviceStateChanged { device, state } if device == "PJSIP/statea" && state == expected)
            {
                break;
            }
        }
    }
    s.remove("statea").await;
}

pub(super) async fn a_contact_deleted_through_ari_is_announced_like_any_other(s: &Subject) {
    s.device("dela", "1").await;
    let contact = "sip:dela@127.0.0.1:6011";
    let mut events = s.client.events(&["endpoint:PJSIP"]);
    connected(&mut events).await;
    assert_eq!(s.register("dela", contact, 300).await, 200, "{}", s.name);
    // Told a moment after the answer.
    until_a_contact(&mut events, "dela").await;
    s.client.delete_contact("dela", contact).await.expect("deletes");
    let removed = format!("Removed {contact}");
    while until_a_contact(&mut events, "dela").await.last() != Some(&removed) {}
    s.remove("dela").await;
}

pub(super) async fn a_contact_that_is_ended_is_told_as_renewed_and_then_as_gone(s: &Subject) {
    s.device("enda", "1").await;
    let contact = "sip:enda@127.0.0.1:6019;ob";
    let mut events = s.client.events(&["endpoint:PJSIP"]);
    connected(&mut events).await;
    assert_eq!(s.register("enda", contact, 300).await, 200, "{}", s.name);
    until_a_contact(&mut events, "enda").await;
    assert!(s.client.run_out("enda", contact).await.expect("writes"), "{}", s.name);
    let ended = s.client.clear_away("enda", contact).await.expect("ends");
    assert_eq!(ended, Ended::Gone, "{}", s.name);
    let mut told = vec![until_a_contact(&mut events, "enda").await.pop()];
    told.push(until_a_contact(&mut events, "enda").await.pop());
    let [renewed, removed] = [format!("NonQualified {contact}"), format!("Removed {contact}")];
    assert_eq!(told, [Some(renewed), Some(removed)], "{}", s.name);
    assert_eq!(
        s.client.contact_fields("enda", contact).await.expect("reads"),
        None,
        "{}",
        s.name
    );
    let again = s.client.run_out("enda", contact).await.expect("asks");
    assert!(!again, "{}: nothing is made by it", s.name);
    s.remove("enda").await;
}

/// A phone registers again in the very moment in which its contact is ended. Whoever listens is always told what came of it: a deleted
/// object is one of some hundred times gone, without a word, or with a word that it is there.
pub(super) async fn a_phone_that_comes_back_while_its_contact_is_ended_stays_or_is_told_of(s: &Subject) {
    const TIMES: u64 = 150;
    s.device("racea", "1").await;
    let contact = "sip:racea@127.0.0.1:6020";
    let mut events = s.client.events(&["endpoint:PJSIP"]);
    connected(&mut events).await;
    for time in 0..TIMES {
        assert_eq!(s.register("racea", contact, 300).await, 200, "{}", s.name);
        while timeout(Duration::from_millis(10), until_a_contact(&mut events, "racea"))
            .await
            .is_ok()
        {}
        let again = async {
            // Places the REGISTER before, within and after the end; whatever comes of it is right, or must be told.
            tokio::time::sleep(Duration::from_millis(time % 5)).await;
            s.register("racea", contact, 300).await
        };
        let end = async {
            assert!(s.client.run_out("racea", contact).await.expect("writes"), "{}", s.name);
            s.client.clear_away("racea", contact).await.expect("asks")
        };
        let (ended, status) = tokio::join!(end, again);
        assert_eq!(status, 200, "{}", s.name);
        let there = s
            .client
            .contact_fields("racea", contact)
            .await
            .expect("reads")
            .is_some();
        let mut told = Vec::new();
        let renewed = |told: &[String]| told.iter().filter(|word| word.starts_with("NonQualified")).count();
        let is_told = |told: &[String]| match told.iter().rposition(|word| word.starts_with("Removed")) {
            // Asterisk drops a contact's status before it reports the removal. A read of the new contact in between
            // reports that contact first.
            Some(_) if there => renewed(told) > 1,
            None if there => ended == Ended::Renewed && renewed(told) > 1,
            // One word is of what was written to end it; one more before it is gone says that the phone was there.
            Some(gone) => renewed(&told[..gone]) > 1,
            None => false,
        };
        while !is_told(&told) {
            let word = timeout(Duration::from_secs(2), until_a_contact(&mut events, "racea")).await;
            let Ok(word) = word else {
                panic!("{}: time {time}: {ended:?}, there: {there}, told: {told:?}", s.name)
            };
            told.extend(word.into_iter().filter(|word| word.contains(contact)));
        }
    }
    s.remove("racea").await;
}

pub(super) async fn deleting_an_aor_announces_no_contact(s: &Subject) {
    lone_device(s, "aora").await;
    let contact = "sip:aora@127.0.0.1:6012";
    let mut events = s.client.events(&["endpoint:PJSIP"]);
    connected(&mut events).await;
    assert_eq!(s.register("aora", contact, 300).await, 200, "{}", s.name);
    // Told a moment after the answer.
    until_a_contact(&mut events, "aora").await;
    s.client.delete_object(ObjectType::Aor, "aora").await.expect("deletes");
    put(&s.client, ObjectType::Aor, "aora", &[("max_contacts", "1")]).await;
    let later = "sip:aora@127.0.0.1:6013";
    assert_eq!(s.register("aora", later, 300).await, 200, "{}", s.name);
    let mut told = until_a_contact(&mut events, "aora").await;
    // A busy Asterisk 16 was seen to tell of it once in dozens of runs, when the next one registers; why is not known.
    if s.name.starts_with("real") && told.last() == Some(&format!("Removed {contact}")) {
        told = until_a_contact(&mut events, "aora").await;
    }
    assert_eq!(
        told.last(),
        Some(&format!("NonQualified {later}")),
        "{}: {told:?}",
        s.name
    );
    s.remove("aora").await;
}

pub(super) async fn a_second_socket_takes_the_application_over(s: &Subject) {
    let mut first = s.client.events(&[]);
    connected(&mut first).await;
    let second = AriClient::new(s.config.clone()).expect("a client");
    let mut second = second.events(&[]);
    connected(&mut second).await;
    let told = next(&mut first).await;
    assert!(
        matches!(told, Link::Event(AriEvent::ApplicationReplaced { .. })),
        "{}: {told:?}",
        s.name
    );
    let lost = next(&mut first).await;
    assert!(
        matches!(&lost, Link::Disconnected { why } if why.contains("a different application name")),
        "{}: {lost:?}",
        s.name
    );
}

pub(super) async fn what_happens_while_the_link_is_broken_is_not_told_afterwards(s: &Subject) {
    s.device("brokena", "2").await;
    let proxy = Proxy::to(&s.config.base_url).await;
    let mut config = s.config.clone();
    config.base_url = proxy.url();
    let mut events = AriClient::new(config).expect("a client").events(&["endpoint:PJSIP"]);
    connected(&mut events).await;
    proxy.cut();
    while !matches!(next(&mut events).await, Link::Disconnected { .. }) {}
    let unseen = "sip:brokena@127.0.0.1:6014";
    assert_eq!(s.register("brokena", unseen, 300).await, 200, "{}", s.name);
    proxy.restore();
    connected(&mut events).await;
    let seen = "sip:brokena@127.0.0.1:6015";
    assert_eq!(s.register("brokena", seen, 300).await, 200, "{}", s.name);
    let told = until_a_contact(&mut events, "brokena").await;
    assert_eq!(told, [format!("NonQualified {seen}")], "{}", s.name);
    s.remove("brokena").await;
}

pub(super) async fn events_of_a_device_with_two_aors_are_its_contacts(s: &Subject) {
    s.device("conf6", "1").await;
    let mut events = s.client.events(&["endpoint:PJSIP", "endpoint:NOSUCH"]);
    connected(&mut events).await;
    let contact = "sip:conf6@127.0.0.1:6005";
    assert_eq!(s.register("conf6", contact, 300).await, 200, "{}", s.name);
    assert_eq!(s.register("conf6", contact, 300).await, 200, "{}: refresh", s.name);
    assert_eq!(s.register("conf6", contact, 0).await, 200, "{}", s.name);
    let mut seen = Vec::new();
    while seen.len() < 3 {
        match next_event(&mut events).await {
            AriEvent::ContactStatusChange {
                aor,
                uri,
                status,
                endpoint,
                ..
            } if aor == "conf6" => {
                assert_eq!((endpoint.as_str(), uri.as_str()), ("conf6", contact), "{}", s.name);
                seen.push(status);
            }
            _ => {}
        }
    }
    assert_eq!(
        seen,
        [
            ContactStatus::NonQualified,
            // The refresh: `send_contact_status_on_update_registration`.
            ContactStatus::NonQualified,
            ContactStatus::Removed
        ],
        "{}",
        s.name
    );
    s.remove("conf6").await;
}

pub(super) async fn an_application_with_a_filter_is_told_of_what_it_lets_through_and_nothing_else(s: &Subject) {
    lone_device(s, "filtera").await;
    let mut events = s.client.events(&["endpoint:PJSIP"]);
    connected(&mut events).await;
    s.client
        .allow_events(&["ContactStatusChange"])
        .await
        .unwrap_or_else(|error| panic!("{}: {error}", s.name));
    let contact = "sip:filtera@127.0.0.1:6018";
    assert_eq!(s.register("filtera", contact, 300).await, 200, "{}", s.name);
    let told = until_a_contact(&mut events, "filtera").await;
    // Without the filter "Reachable" comes first.
    assert_eq!(told, [format!("NonQualified {contact}")], "{}", s.name);
    s.remove("filtera").await;
}

pub(super) async fn a_contact_that_was_deleted_can_be_put_back_and_is_announced_like_a_new_one(s: &Subject) {
    s.device("backa", "1").await;
    let contact = "sip:backa@127.0.0.1:6017";
    let mut events = s.client.events(&["endpoint:PJSIP"]);
    connected(&mut events).await;
    assert_eq!(s.register("backa", contact, 300).await, 200, "{}", s.name);
    until_a_contact(&mut events, "backa").await;
    let fields = s.client.contact_fields("backa", contact).await.expect("reads");
    let fields = fields.expect("registered");
    s.client.delete_contact("backa", contact).await.expect("deletes");
    let removed = format!("Removed {contact}");
    while until_a_contact(&mut events, "backa").await.last() != Some(&removed) {}
    s.client
        .put_contact_back("backa", contact, &fields)
        .await
        .unwrap_or_else(|error| panic!("{}: {error}", s.name));
    let told = until_a_contact(&mut events, "backa").await;
    assert_eq!(told.last(), Some(&format!("NonQualified {contact}")), "{}", s.name);
    let uris = s.client.contact_uris("backa").await.expect("reads").expect("an aor");
    assert!(uris.contains(&contact.to_owned()), "{}: {uris:?}", s.name);
    let back = s.client.contact_fields("backa", contact).await.expect("reads");
    let back = back.expect("it is there");
    for name in [
        "uri",
        "expiration_time",
        "user_agent",
        "via_addr",
        "via_port",
        "endpoint",
    ] {
        assert_eq!(back.get(name), fields.get(name), "{}: {name}", s.name);
    }
    s.remove("backa").await;
}
