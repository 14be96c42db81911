//! A node with many devices: what it does before it serves, and what a change to all of them costs.

use std::time::Duration;

use fed_ari::{
    client::ObjectType,
    port::{MapEvent, MapPort, memory::MemoryMap},
    sim::SimVersion,
};
use fed_core::{
    command::{Command, Expect},
    event::Change,
};

use crate::site::{PATIENCE, Site, add_user, device, done, map_with, placed, places, until};

const USERS: usize = 300;
const NEVER: Duration = Duration::from_hours(1);

fn contact(name: &str) -> String {
    format!("sip:{name}@127.0.0.1:6001")
}

/// The last `phones` users are registered.
async fn office(phones: usize) -> (MemoryMap, Site) {
    let names = Vec::from_iter((0..USERS).map(|n| format!("u{n:03}")));
    let map = map_with(&Vec::from_iter(names.iter().map(String::as_str)));
    let mut site = Site::new(&map, 1, SimVersion::V22).await;
    site.start_looking_again(NEVER);
    site.up().await;
    for name in &names[USERS - phones..] {
        site.register(name, &contact(name));
        placed(&map, name, 1, &contact(name)).await;
    }
    (map, site)
}

fn change_password(map: &MemoryMap, id: &str) {
    let (mut device, expect) = (device(id), Expect::Any);
    device.credentials.md5_ha1 = "f".repeat(32);
    done(map, Command::PutDevice { device, expect });
}

/// Stops the node, which has recorded a sync watermark.
async fn stop_with_watermark(site: &mut Site) {
    site.stop().await;
    site.settle = Duration::from_millis(40);
    site.start_looking_again(NEVER);
    until("there is a sync watermark", || site.settled() > 0).await;
    site.stop().await;
}

/// The requests to Asterisk from now until a phone is bound.
async fn requests_until_bound(site: &Site) -> usize {
    site.sim.clear_requests();
    let mut watch = site.port.watch_only(
        site.port.applied(),
        Box::new(|change| matches!(change, Change::Bound { .. })),
    );
    let bound = tokio::time::timeout(PATIENCE, watch.next()).await;
    assert!(matches!(bound, Ok(MapEvent::Changes { .. })), "{bound:?}");
    site.sim.requests().len()
}

#[tokio::test]
async fn a_new_session_does_not_wait_for_the_devices_of_other_nodes() {
    let (map, site) = office(1).await;
    site.sim.lose_events(true);
    site.register("u000", &contact("u000"));
    let session = site.status().session.expect("up");
    done(&map, Command::EndSession { session });
    let requests = requests_until_bound(&site).await;
    assert!(requests < USERS / 2, "{requests}");
    placed(&map, "u299", 1, &contact("u299")).await;
    placed(&map, "u000", 1, &contact("u000")).await;
}

#[tokio::test]
async fn a_restarted_node_serves_before_it_has_verified_every_object() {
    let (map, mut site) = office(1).await;
    stop_with_watermark(&mut site).await;
    site.register("u000", &contact("u000"));
    site.client
        .delete_object(ObjectType::Auth, "u001")
        .await
        .expect("deleted");
    site.start_looking_again(NEVER);
    let requests = requests_until_bound(&site).await;
    assert!(requests < USERS / 2, "{requests}");
    // A change of the map does not wait for the rest, and a failed read does not end the session.
    site.sim.fail_next_of("/auth/u200", 503);
    add_user(&map, "new", "9000");
    until("the new user is provisioned", || {
        site.sim.object("endpoint", "new").is_some()
    })
    .await;
    assert!(site.status().verified < 4 * USERS);
    site.up().await;
    assert!(site.sim.requests().iter().any(|request| request.status == 503));
    assert_eq!(site.status().counts.link_losses, 0);
    assert!(site.sim.object("auth", "u001").is_some());
    assert_eq!(places(&map, "u000"), [(1, contact("u000"))]);
}

#[tokio::test]
async fn what_changed_during_an_outage_is_applied_before_the_other_devices_are_verified() {
    let (map, mut site) = office(1).await;
    stop_with_watermark(&mut site).await;
    change_password(&map, "u150");
    let (id, expect) = (device("u151").id, Expect::Any);
    done(&map, Command::DeleteDevice { id, expect });
    site.sim.clear_requests();
    site.start_looking_again(NEVER);
    site.up().await;
    let requests = site.sim.requests();
    let last = |path| {
        requests
            .iter()
            .rposition(|request| request.path.ends_with(path))
            .expect(path)
    };
    let first_listing = requests.iter().position(|request| request.path.ends_with("/aor/u299"));
    assert!(
        Some(last("/auth/u150")) < first_listing,
        "the session opens with the old password"
    );
    assert!(last("/auth/u151") < last("/auth/u100").min(last("/auth/u200")));
    site.agrees().await;
}

#[tokio::test]
async fn without_a_watermark_every_password_is_verified_before_the_node_serves() {
    let (map, mut site) = office(1).await;
    site.stop().await;
    assert_eq!(site.settled(), 0);
    change_password(&map, "u000");
    change_password(&map, "u298");
    site.start_looking_again(NEVER);
    requests_until_bound(&site).await;
    for id in ["u000", "u298"] {
        let path = format!("/auth/{id}");
        let requests = site.sim.requests();
        let of_auth = requests.iter().filter(|request| request.path.ends_with(&path));
        assert_eq!(of_auth.count(), 2, "{id} is read and written");
    }
}

#[tokio::test]
async fn a_restarted_asterisk_has_every_device_before_the_node_serves() {
    let (_map, mut site) = office(110).await;
    site.stop().await;
    site.sim.restart().await.expect("starts");
    site.start_looking_again(NEVER);
    requests_until_bound(&site).await;
    for id in (0..USERS).map(|n| format!("u{n:03}")) {
        assert!(
            ["auth", "aor", "endpoint"]
                .iter()
                .all(|kind| site.sim.object(kind, &id).is_some()),
            "{id}"
        );
    }
    site.up().await;
    site.agrees().await;
    let is_marker = |path: &str| path.ends_with("variable=FED_NUMBERS_LOADED&value=1");
    until("the standby loader may stop", || {
        site.sim.requests().iter().any(|request| is_marker(&request.path))
    })
    .await;
    let requests = site.sim.requests();
    let last_endpoint = requests
        .iter()
        .rposition(|request| request.method == "PUT" && request.path.contains("/endpoint/u"));
    let marker = requests.iter().position(|request| is_marker(&request.path));
    assert!(
        last_endpoint.is_some() && marker > last_endpoint,
        "{marker:?} before {last_endpoint:?}"
    );
}

/// Asterisk raises no contact event for an endpoint that it has not processed yet.
#[tokio::test]
async fn a_register_is_found_while_asterisk_is_behind_with_new_endpoints() {
    let (map, mut site) = office(0).await;
    site.stop().await;
    site.sim.restart().await.expect("restarts");
    site.sim.lose_events(true);
    // The barrier fails, so only time can pass it.
    site.sim
        .fail_next_of("DELETE /asterisk/config/dynamic/res_pjsip/endpoint/fed-barrier", 400);
    site.settle = Duration::from_secs(1);
    site.start_looking_again(NEVER);
    site.when("a session", |status| status.session.is_some()).await;
    site.register("u000", &contact("u000"));
    site.up().await;
    assert_eq!(places(&map, "u000"), [(1, contact("u000"))]);
}

/// Each aor that is created, also the probe that paces them, costs Asterisk a scan of all endpoints.
#[tokio::test]
async fn a_change_to_all_users_creates_no_aor() {
    let (map, site) = office(1).await;
    site.sim.clear_requests();
    let users = map.snapshot().view().users(None, USERS).expect("reads");
    for mut user in users.into_iter().map(|user| user.value) {
        user.mailbox = Some(user.id.to_string());
        done(
            &map,
            Command::PutUser {
                user,
                expect: Expect::Any,
            },
        );
    }
    until("every aor is written", || {
        let is_endpoint = |path: &str| path.contains("/endpoint/u");
        site.sim
            .requests()
            .iter()
            .filter(|request| is_endpoint(&request.path))
            .count()
            >= 2 * USERS
    })
    .await;
    site.agrees().await;
    let requests = site.sim.requests();
    assert!(!requests.iter().any(|request| request.path.contains("fed-pulse")));
    assert_eq!(places(&map, "u299"), [(1, contact("u299"))]);
}

#[tokio::test]
async fn the_status_counts_the_objects_that_are_still_to_be_written() {
    let names = Vec::from_iter((0..USERS).map(|n| format!("u{n:03}")));
    let map = map_with(&Vec::from_iter(names.iter().map(String::as_str)));
    let mut site = Site::new(&map, 1, SimVersion::V22).await;
    site.sim.slow_down(Duration::from_millis(50));
    site.start_looking_again(NEVER);
    until("a part of the objects is reported", || {
        let status = site.status();
        (1..status.desired).contains(&status.verified) && status.desired >= 3 * USERS
    })
    .await;
    site.sim.slow_down(Duration::ZERO);
    site.up().await;
    assert_eq!(site.status().verified, site.status().desired);
}
