//! Numbers for the time without fed-node: variables of the dialplan.

use std::time::Duration;

use fed_ari::sim::SimVersion;
use fed_core::command::{Command, Expect};
use fed_core::ids::UserId;

use crate::site::{Site, device, done, map_with, until};

#[tokio::test]
async fn a_device_that_is_anothers_now_rings_for_the_one_before_no_more() {
    let map = map_with(&["alice", "bob"]);
    let mut site = Site::new(&map, 1, SimVersion::V22).await;
    // As rarely as outside of tests: what is looked at again anyway would hide what was forgotten.
    site.start_looking_again(Duration::from_secs(300));
    site.up().await;
    let mut desk = device("desk");
    for (owner, numbers) in [("alice", ["alice&desk", "bob"]), ("bob", ["alice", "bob&desk"])] {
        desk.user = UserId::new(owner).expect("an id");
        done(
            &map,
            Command::PutDevice {
                device: desk.clone(),
                expect: Expect::Any,
            },
        );
        until(&format!("desk is {owner}'s"), || {
            ["FED_DEVICES_1001", "FED_DEVICES_1002"].map(|name| site.sim.global(name).unwrap_or_default()) == numbers
        })
        .await;
    }
}

#[tokio::test]
async fn numbers_are_told_again_when_a_reload_has_cleared_the_variables() {
    let map = map_with(&["alice", "bob"]);
    let mut a = Site::new(&map, 1, SimVersion::V22).await;
    a.start();
    a.up().await;
    let variables = |a: &Site| {
        let mut all = a.sim.globals();
        all.retain(|name, _| name.starts_with("FED_DEVICES_") || name.starts_with("FED_TOLD_"));
        all.retain(|_, value| !value.is_empty());
        all
    };
    until("the numbers are there", || a.sim.global("FED_NUMBERS_LOADED").is_some()).await;
    let before = variables(&a);
    assert!(before.len() >= 3, "{before:?}");
    a.sim.clear_globals();
    until("all of them are there again", || variables(&a) == before).await;
    assert_eq!(a.status().counts.link_losses, 0);
}
