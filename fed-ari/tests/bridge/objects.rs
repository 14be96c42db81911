//! Map to Asterisk: what is pushed, in which order, and what is left alone.

use std::time::Duration;

use fed_ari::{
    bridge::{BridgeFault, Phase},
    client::ObjectType,
    port::{MapPort, memory::MemoryMap},
    sim::{Request, SimAsterisk, SimConfig, SimVersion},
};
use fed_core::{
    command::{Command, Expect},
    ids::{NodeId, UserId},
    kinds::{Profile, RecordCommand},
    records::TransportProfile,
};

use tokio::time::timeout;

use crate::site::{PATIENCE, Site, add_user, device, done, map_with, pair, placed, places, put_node, until};

fn field(site: &Site, kind: &str, id: &str, name: &str) -> Option<String> {
    site.sim
        .object(kind, id)?
        .into_iter()
        .find(|(n, _)| n == name)
        .map(|(_, value)| value)
}

#[tokio::test]
async fn everything_a_device_and_a_trunk_need_is_pushed_to_both_versions() {
    let map = map_with(&["alice"]);
    let (a, b) = pair(&map).await;
    for (site, other) in [(&a, "fed-node-2"), (&b, "fed-node-1")] {
        assert_eq!(field(site, "auth", "alice", "realm").as_deref(), Some("federated"));
        assert_eq!(field(site, "aor", "alice", "max_contacts").as_deref(), Some("1"));
        assert_eq!(
            field(site, "aor", "alice-fed", "contact").as_deref(),
            Some("sip:alice@127.0.0.1:5070")
        );
        assert_eq!(
            field(site, "endpoint", "alice", "aors").as_deref(),
            Some("alice,alice-fed")
        );
        assert_eq!(field(site, "endpoint", other, "context").as_deref(), Some("fed-trunk"));
        assert!(field(site, "identify", &format!("~{other}"), "match").is_some_and(|m| m.starts_with("127.0.0.1")));
        assert_eq!(site.status().verified, site.status().desired);
        assert_eq!(site.status().faults, []);
    }
    until("the numbers for the time without fed-node", || {
        a.sim.global("FED_DEVICES_1001").as_deref() == Some("alice")
    })
    .await;
}

/// Sets how dialplans find people elsewhere.
fn locate(map: &MemoryMap, how: &str) {
    done(
        map,
        Command::PutSetting {
            key: "locate".to_owned(),
            value: how.into(),
            expect: Expect::Any,
        },
    );
}

#[tokio::test]
async fn where_dialplans_ask_no_endpoint_goes_after_a_redirect() {
    let map = map_with(&["alice", "bob"]);
    let mut web = device("bob");
    web.transport = TransportProfile::WebRtc;
    let expect = Expect::Any;
    done(&map, Command::PutDevice { device: web, expect });
    locate(&map, "direct");
    let (a, b) = pair(&map).await;
    let follows = |site: &Site, id: &str| {
        let method = site.sim.holds("endpoint", id, "redirect_method");
        let contact = field(site, "aor", &format!("{id}-fed"), "contact").unwrap_or_default();
        (method.as_deref() == Some("uri_pjsip"), !contact.is_empty())
    };
    for site in [&a, &b] {
        assert_eq!(follows(site, "alice"), (true, true));
        let browser = follows(site, "bob");
        assert_eq!(browser, (true, false), "its media are nothing for another server");
    }
    a.register("alice", "sip:alice@127.0.0.1:6001");
    for (how, direct, redirected) in [("ask", false, false), ("direct", true, true), ("redirect", false, true)] {
        locate(&map, how);
        for site in [&a, &b] {
            until("every endpoint is as the setting says", || {
                // An endpoint that leaves `direct` is deleted and created, because it has a `set_var`.
                let method = site.sim.holds("endpoint", "alice", "redirect_method");
                method.is_some_and(|method| (method == "uri_pjsip") == direct)
                    && follows(site, "alice") == (direct, redirected)
            })
            .await;
            until("the browser's too", || {
                follows(site, "bob") == (direct, redirected && !direct)
            })
            .await;
            assert_eq!(
                field(site, "endpoint", "alice", "aors").as_deref(),
                Some("alice,alice-fed")
            );
            assert_eq!(site.status().faults, []);
        }
        assert_eq!(a.sim.registrations("alice"), ["sip:alice@127.0.0.1:6001"]);
    }
}

#[tokio::test]
async fn all_auths_are_written_before_all_aors_before_all_endpoints() {
    let map = map_with(&["alice", "bob", "carol", "dave"]);
    let mut a = Site::new(&map, 1, SimVersion::V16).await;
    a.start();
    a.up().await;
    let puts: Vec<String> = a
        .sim
        .requests()
        .into_iter()
        .filter(|r| r.method == "PUT")
        .map(|r| r.path)
        .collect();
    let last = |kind: &str| puts.iter().rposition(|path| path.contains(&format!("/{kind}/")));
    let first = |kind: &str| puts.iter().position(|path| path.contains(&format!("/{kind}/")));
    assert!(
        last("auth") < first("aor") && last("aor") < first("endpoint"),
        "{puts:?}"
    );
    assert!(first("auth").is_some());
}

#[tokio::test]
async fn a_user_added_or_removed_while_up_is_followed_and_others_are_not_touched() {
    let map = map_with(&["alice"]);
    let (a, b) = pair(&map).await;
    a.sim.clear_requests();
    add_user(&map, "bob", "1002");
    for site in [&a, &b] {
        until("bob's endpoint", || field(site, "endpoint", "bob", "aors").is_some()).await;
    }
    assert!(
        !a.sim
            .requests()
            .iter()
            .any(|r| r.method == "PUT" && r.path.contains("alice"))
    );
    a.register("bob", "sip:bob@127.0.0.1:6002");
    done(
        &map,
        Command::DeleteUser {
            id: UserId::new("bob").expect("an id"),
            expect: Expect::Any,
        },
    );
    for site in [&a, &b] {
        until("nothing of bob", || {
            ["auth", "aor", "endpoint"]
                .iter()
                .all(|kind| !site.sim.object_ids(kind).iter().any(|id| id.starts_with("bob")))
        })
        .await;
        until("no number of bob", || {
            site.sim.global("FED_DEVICES_1002").unwrap_or_default().is_empty()
        })
        .await;
    }
}

#[tokio::test]
async fn an_aor_changes_under_a_registered_phone() {
    const CONTACT: &str = "sip:alice@127.0.0.1:6001";
    let map = map_with(&["alice"]);
    let (a, _b) = pair(&map).await;
    a.register("alice", CONTACT);
    placed(&map, "alice", 1, CONTACT).await;
    let mut wider = device("alice");
    wider.max_contacts = 3;
    done(
        &map,
        Command::PutDevice {
            device: wider,
            expect: Expect::Any,
        },
    );
    until("the change is made and the phone is registered", || {
        field(&a, "aor", "alice", "max_contacts").as_deref() == Some("3") && a.sim.registrations("alice") == [CONTACT]
    })
    .await;
    placed(&map, "alice", 1, CONTACT).await;
    a.sim.unregister("alice", CONTACT);
    assert_eq!(
        field(&a, "aor", "alice", "contact").as_deref(),
        Some(""),
        "a static contact remains"
    );
}

#[tokio::test]
async fn changing_an_aor_does_not_revive_a_stale_contact() {
    const OLD: &str = "sip:alice@127.0.0.1:6001";
    const NEW: &str = "sip:alice@127.0.0.1:6002";
    let map = map_with(&["alice"]);
    let (mut a, b) = pair(&map).await;
    a.register("alice", OLD);
    placed(&map, "alice", 1, OLD).await;
    a.stop().await;
    b.register("alice", NEW);
    placed(&map, "alice", 2, NEW).await;
    done(
        &map,
        Command::PutSetting {
            key: "qualify_frequency".into(),
            value: "30".into(),
            expect: Expect::Any,
        },
    );
    let is_changed = |site: &Site| field(site, "aor", "alice", "qualify_frequency").as_deref() == Some("30");
    until("the change at b", || {
        is_changed(&b) && b.sim.registrations("alice") == [NEW]
    })
    .await;
    placed(&map, "alice", 2, NEW).await;
    let before = map.commands().len();
    a.settle = Duration::from_millis(40);
    a.start();
    // The aor update and the eviction run in either order. If the update is first, it restores the stale contact.
    until("the change at a", || is_changed(&a)).await;
    let changed = map.snapshot().revision.0;
    until("a reports that it agrees with the map", || a.settled() >= changed).await;
    assert!(a.sim.registrations("alice").is_empty());
    assert_eq!(places(&map, "alice"), [(2, NEW.to_owned())]);
    let is_bind_at_a = |command: &Command| matches!(command, Command::Bind { node: NodeId(1), .. });
    assert!(!map.commands()[before..].iter().any(is_bind_at_a));
}

#[tokio::test]
async fn a_restarted_bridge_writes_nothing_that_is_there_and_removes_what_is_gone() {
    let map = map_with(&["alice", "bob"]);
    let mut a = Site::new(&map, 1, SimVersion::V22).await;
    a.start();
    a.up().await;
    until("the numbers are there", || {
        ["FED_DEVICES_1001", "FED_DEVICES_1002"].map(|name| a.sim.global(name))
            == [Some("alice".into()), Some("bob".into())]
    })
    .await;
    a.bridge.take().expect("started").stop().await;
    done(
        &map,
        Command::DeleteUser {
            id: UserId::new("bob").expect("an id"),
            expect: Expect::Any,
        },
    );
    a.sim.clear_requests();
    a.start();
    a.up().await;
    let writes = |r: &Request| r.method == "PUT" && r.path.contains("/config/dynamic/");
    assert!(!a.sim.requests().iter().any(writes), "nothing differs");
    assert!(a.sim.object("endpoint", "bob").is_none() && a.sim.object("aor", "bob").is_none());
    assert!(a.sim.object("endpoint", "alice").is_some());
    until("the number that was taken away meanwhile rings nobody", || {
        a.sim.global("FED_DEVICES_1002").unwrap_or_default().is_empty()
    })
    .await;
    assert_eq!(a.sim.global("FED_DEVICES_1001").as_deref(), Some("alice"));
}

#[tokio::test]
async fn an_entry_that_asterisk_does_not_take_takes_no_other_with_it() {
    let map = map_with(&[]);
    let (a, _b) = pair(&map).await;
    let set = |peers: &str| Command::PutSetting {
        key: "sip_peers".into(),
        value: peers.into(),
        expect: Expect::Any,
    };
    done(&map, set("127.0.0.7"));
    let served = || field(&a, "identify", "~fed-peers", "match");
    until("the right one", || served().is_some_and(|m| m.starts_with("127.0.0.7"))).await;
    done(&map, set("127.0.0.7,10.0.0.0/99"));
    until("the fault", || !a.status().faults.is_empty()).await;
    until("the right one serves", || {
        served().is_some_and(|m| m.starts_with("127.0.0.7"))
    })
    .await;
    done(&map, set("127.0.0.8"));
    until("the next one", || served().is_some_and(|m| m.starts_with("127.0.0.8"))).await;
}

#[tokio::test]
async fn a_node_that_moves_to_another_address_is_trusted_there_and_no_longer_at_the_old_one() {
    let map = map_with(&[]);
    let (a, _b) = pair(&map).await;
    put_node(&map, 2, "127.0.0.9:5060");
    until("the new address", || {
        field(&a, "identify", "~fed-node-2", "match").is_some_and(|m| m.starts_with("127.0.0.9"))
    })
    .await;
    until("the new contact", || {
        field(&a, "aor", "fed-node-2", "contact").as_deref() == Some("sip:127.0.0.9:5060")
    })
    .await;
    let matches = a.sim.object("identify", "~fed-node-2").expect("there");
    assert_eq!(
        matches.iter().filter(|(name, _)| name == "match").count(),
        1,
        "{matches:?}"
    );
    done(&map, Command::DeleteNode { id: NodeId(2) });
    until("no trunk", || {
        a.sim.object("endpoint", "fed-node-2").is_none() && a.sim.object("identify", "~fed-node-2").is_none()
    })
    .await;
}

/// Beside an Asterisk that takes no aors.
async fn without_a_mapping(map: &MemoryMap) -> Site {
    let mut a = Site::new(map, 1, SimVersion::V22).await;
    let config = SimConfig {
        writable: vec!["auth".into(), "endpoint".into(), "identify".into()],
        ..SimConfig::new(SimVersion::V22)
    };
    a.sim = SimAsterisk::start(config).await.expect("starts");
    a.client = fed_ari::client::AriClient::new(a.sim.ari_config("fed")).expect("a client");
    a.start();
    a
}

#[tokio::test]
async fn the_first_user_is_not_there_where_asterisk_lacks_the_sorcery_mappings() {
    let map = map_with(&[]);
    let a = without_a_mapping(&map).await;
    a.up().await;
    add_user(&map, "zed", "5000");
    let added = map.snapshot().revision;
    a.when("the fault", |s| {
        s.faults.contains(&BridgeFault::MissingMapping { object: "aor" })
    })
    .await;
    let mut written = a.bridge.as_ref().expect("started").watch_written();
    let there = timeout(
        Duration::from_millis(300),
        written.wait_for(|written| *written >= Some(added)),
    )
    .await;
    assert!(there.is_err(), "whoever added her is told that she is there");
}

#[tokio::test]
async fn without_the_sorcery_mappings_the_fault_names_type_and_remedy_and_no_session_is_open() {
    let map = map_with(&["alice"]);
    let a = without_a_mapping(&map).await;
    a.when("the fault", |s| {
        s.faults.contains(&BridgeFault::MissingMapping { object: "aor" })
    })
    .await;
    let text = a.status().faults[0].to_string();
    assert!(
        text.contains("aor=memory") && text.contains("asterisk-config"),
        "{text}"
    );
    assert_ne!(a.status().phase, Phase::Up);
    assert_eq!(a.port.local().view().session_of(NodeId(1)).expect("reads"), None);
}

#[tokio::test]
async fn an_object_that_somebody_deletes_or_changes_while_the_bridge_is_up_is_put_right() {
    let map = map_with(&["alice", "bob"]);
    let (a, _b) = pair(&map).await;
    let written = a.sim.object("auth", "alice").expect("there");
    a.client
        .delete_object(ObjectType::Auth, "alice")
        .await
        .expect("deletes");
    a.client
        .put_object(ObjectType::Endpoint, "bob", &[("context", "elsewhere")])
        .await
        .expect("changes");
    a.client
        .set_global("FED_DEVICES_1001", "elsewhere")
        .await
        .expect("sets");
    until("the variable is as it was", || {
        a.sim.global("FED_DEVICES_1001").as_deref() == Some("alice")
    })
    .await;
    until("the deleted one is back", || {
        a.sim.object("auth", "alice").as_ref() == Some(&written)
    })
    .await;
    until("the changed one is as it was", || {
        field(&a, "endpoint", "bob", "context").as_deref() == Some("fed-users")
    })
    .await;
}

#[tokio::test]
async fn a_peer_whose_name_leads_elsewhere_by_now_is_looked_up_anew() {
    let map = map_with(&[]);
    let (a, b) = pair(&map).await;
    done(
        &map,
        Command::PutSetting {
            key: "sip_peers".into(),
            value: "localhost,198.51.100.0/24".into(),
            expect: Expect::Any,
        },
    );
    let here = || field(&a, "identify", "~fed-peers", "match").is_some_and(|held| held.starts_with("127.0.0.1"));
    until("the peers are known", here).await;
    // What the name led to when it was written.
    a.client
        .delete_object(ObjectType::Identify, "fed-peers")
        .await
        .expect("deletes");
    a.client
        .put_object(
            ObjectType::Identify,
            "fed-peers",
            &[("endpoint", "fed-peers"), ("match", "192.0.2.9,198.51.100.0/24")],
        )
        .await
        .expect("is put");
    until("it is looked up anew", here).await;
    drop(b);
}

#[tokio::test]
async fn what_a_revision_changed_is_in_asterisk_once_the_bridge_says_so() {
    let map = map_with(&[]);
    let (a, b) = pair(&map).await;
    let sites = [&a, &b];
    let watches = sites.map(|site| site.bridge.as_ref().expect("started").watch_written());
    let reached = async |revision| {
        for mut watch in watches.clone() {
            let reached = timeout(PATIENCE, watch.wait_for(|written| *written >= Some(revision))).await;
            assert!(matches!(reached, Ok(Ok(_))), "not in time: {revision}");
        }
    };
    sites
        .iter()
        .for_each(|site| site.sim.slow_down(Duration::from_millis(10)));
    for user in ["ann", "bob", "carl", "dora", "emil"] {
        add_user(&map, user, &format!("20{}", user.len()));
        reached(map.snapshot().revision).await;
        for site in sites {
            for kind in ["auth", "aor", "endpoint"] {
                assert!(site.sim.object(kind, user).is_some(), "{kind} {user}");
            }
        }
        let id = UserId::new(user).expect("an id");
        done(
            &map,
            Command::DeleteUser {
                id,
                expect: Expect::Any,
            },
        );
        reached(map.snapshot().revision).await;
        assert!(sites.iter().all(|site| site.sim.object("endpoint", user).is_none()));
    }
    // What no Asterisk has to be written for counts too.
    done(
        &map,
        Command::PutSetting {
            key: "note".to_owned(),
            value: "1".into(),
            expect: Expect::Any,
        },
    );
    reached(map.snapshot().revision).await;
}

#[tokio::test]
async fn an_asterisk_that_went_away_holds_a_revision_once_it_is_back_and_written_to() {
    let map = map_with(&["alice"]);
    let (a, _b) = pair(&map).await;
    let mut written = a.bridge.as_ref().expect("started").watch_written();
    let begun = timeout(PATIENCE, written.wait_for(Option::is_some)).await;
    assert!(matches!(begun, Ok(Ok(_))));
    drop(begun);
    // Each call takes longer than its link lasts.
    a.sim.slow_down(Duration::from_millis(500));
    add_user(&map, "bob", "2002");
    let after = map.snapshot().revision;
    a.sim.stop().await;
    let gone = timeout(PATIENCE, written.wait_for(Option::is_none)).await;
    assert!(matches!(gone, Ok(Ok(_))));
    drop(gone);
    assert!(a.sim.object("endpoint", "bob").is_none());
    a.sim.slow_down(Duration::ZERO);
    a.sim.start_again().await.expect("starts");
    let back = timeout(PATIENCE, written.wait_for(|written| *written >= Some(after))).await;
    assert!(matches!(back, Ok(Ok(_))));
    assert!(a.sim.object("endpoint", "bob").is_some());
}

/// An aor costs Asterisk a look at every endpoint that there is.
#[tokio::test]
async fn the_aors_of_an_import_are_there_before_its_endpoints_also_when_it_comes_in_portions() {
    let map = map_with(&["alice"]);
    let mut a = Site::new(&map, 1, SimVersion::V22).await;
    a.start();
    a.up().await;
    a.sim.clear_requests();
    a.sim.slow_down(Duration::from_millis(3));
    let import = |portion: usize| {
        (0..101).for_each(|number| {
            add_user(
                &map,
                &format!("u{portion}x{number}"),
                &format!("{}", 5_000 + 1_000 * portion + number),
            );
        })
    };
    let aors = || a.sim.object_ids("aor").len();
    let before = aors();
    import(1);
    until("the first aors", || aors() > before).await;
    import(2);
    let endpoints = || {
        a.sim
            .object_ids("endpoint")
            .iter()
            .filter(|id| id.starts_with('u'))
            .count()
    };
    // One patience for each half: a busy machine takes its time.
    until("half of the endpoints", || endpoints() >= 101).await;
    until("all endpoints", || endpoints() == 202).await;
    let requests = a.sim.requests();
    let puts = |kind: &str| {
        let of_kind = format!("/{kind}/u");
        let put = move |request: &Request| request.method == "PUT" && request.path.contains(&of_kind);
        requests
            .iter()
            .enumerate()
            .filter(move |(_, request)| put(request))
            .map(|(at, _)| at)
    };
    let (last_aor, first_endpoint) = (puts("aor").max(), puts("endpoint").min());
    assert!(last_aor < first_endpoint, "{last_aor:?} {first_endpoint:?}");
}

#[tokio::test]
async fn a_profile_is_probed_once_and_an_unknown_option_is_reported_once() {
    let map = map_with(&["alice", "bob", "carol"]);
    let mut a = Site::new(&map, 1, SimVersion::V16).await;
    a.start();
    a.up().await;
    let set = |options: &[(&str, &str)]| {
        let profile = Profile::from_iter(options.iter().copied());
        done(
            &map,
            RecordCommand::put(Profile::DEFAULT, &profile, Expect::Any)
                .expect("valid")
                .into(),
        );
    };
    let all_use = |mode: &str| {
        ["alice", "bob", "carol"]
            .iter()
            .all(|id| field(&a, "endpoint", id, "dtmf_mode").as_deref() == Some(mode))
    };
    set(&[("dtmf_mode", "info")]);
    until("the option is set", || all_use("info")).await;
    let is_probe = |request: &Request| request.method == "PUT" && request.path.ends_with("fed-probe");
    assert_eq!(a.sim.requests().into_iter().filter(is_probe).count(), 1);
    set(&[("dtmf_mode", "inband"), ("tenantid", "acme")]);
    a.when(
        "one fault",
        |s| matches!(&s.faults[..], [fault] if fault.profile() == Some(Profile::DEFAULT)),
    )
    .await;
    assert!(all_use("inband"));
    set(&[]);
    a.when("no fault", |s| s.faults.is_empty()).await;
    assert!(all_use("rfc4733"));
    assert!(a.sim.object("endpoint", "fed-probe").is_none());
}
