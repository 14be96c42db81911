//! The client library against running nodes.

use std::collections::BTreeSet;
use std::time::Duration;

use fed_client::{Client, Error, Event, UnboundReason, Watch, pb};
use tokio::io::{AsyncWriteExt, BufReader, copy};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;
use tokio_util::sync::CancellationToken;

use crate::support::{Federation, Node, PATIENCE, free_port, until};

#[allow(dead_code, reason = "its main reads the process's arguments")]
#[path = "../../../proto/client/examples/add_user.rs"]
mod example;
#[allow(dead_code, reason = "its main reads the process's environment")]
#[path = "../../../proto/client/examples/registrar.rs"]
mod registrar;

fn address(port: u16) -> String {
    format!("127.0.0.1:{port}")
}

async fn connect(node: &Node, name: &str, ports: &[u16]) -> Client {
    let token = node.token(name, &["--role", "operator"]);
    let builder = Client::builder(ports.iter().copied().map(address));
    builder
        .ca_file(node.authority())
        .token_file(token)
        .connect()
        .await
        .unwrap()
        .retry_for(PATIENCE)
}

async fn create(client: Client, id: &str) -> fed_client::Result<u64> {
    let put = pb::PutUserRequest {
        user: Some(pb::User {
            id: id.to_owned(),
            ..Default::default()
        }),
        expect: Some(pb::Expect {
            what: Some(pb::expect::What::Absent(true)),
        }),
    };
    client.change(vec![pb::change::What::PutUser(put)]).await
}

async fn next_user(watch: &mut Watch) -> String {
    loop {
        let events = tokio::time::timeout(PATIENCE, watch.next())
            .await
            .unwrap()
            .unwrap()
            .events;
        if let Some(event) = events.into_iter().find(|event| event.kind == "user_put") {
            return event.object;
        }
    }
}

/// Relays one connection to a node. Replies are lost after `mute`, and the connection ends on drop.
struct Relay {
    port: u16,
    mute: CancellationToken,
    _task: tokio_util::task::AbortOnDropHandle<()>,
}

impl Relay {
    async fn to(node: &Node) -> Self {
        let (port, target, mute) = (free_port(), address(node.client), CancellationToken::new());
        let (listener, muted) = (TcpListener::bind(address(port)).await.unwrap(), mute.clone());
        let task = tokio::spawn(async move {
            let (mut from_client, mut to_client) = listener.accept().await.unwrap().0.into_split();
            let (mut from_node, mut to_node) = TcpStream::connect(target).await.unwrap().into_split();
            let replies = async {
                tokio::select! { biased; () = muted.cancelled() => {}, _ = copy(&mut from_node, &mut to_client) => {} }
            };
            let _ = tokio::join!(copy(&mut from_client, &mut to_node), replies);
        });
        Self {
            port,
            mute,
            _task: tokio_util::task::AbortOnDropHandle::new(task),
        }
    }
}

#[test]
fn the_example_adds_a_user_past_a_dead_node() {
    let federation = Federation::start(1);
    let node = &federation.nodes[0];
    let [ca, token] =
        [node.authority(), node.token("example", &["--role", "operator"])].map(|path| path.display().to_string());
    let args = [ca, token, address(free_port()), address(node.client)];
    let runtime = Runtime::new().unwrap();
    runtime.block_on(example::run(&args)).unwrap();
    let exported = node.asks(&["user", "export"]).ok().out;
    assert!(
        exported.contains(&fed_client::ha1("alice", "federated", "correct horse")),
        "{exported}"
    );
    let again = runtime.block_on(example::run(&args)).unwrap_err();
    assert!(matches!(again.downcast_ref(), Some(Error::Refused(_))), "{again:?}");
    for unusable in [&[][..], &["localhost"], &["localhost:1"], &["http://127.1:1"]] {
        let client = runtime.block_on(Client::builder(unusable.iter().copied()).connect());
        assert!(matches!(client, Err(Error::Invalid(_))), "{unusable:?}: {client:?}");
    }
}

#[test]
fn typed_methods_and_events_work_with_credentials_from_memory() {
    #[derive(Debug, PartialEq, serde::Serialize, serde::Deserialize)]
    struct Pickup {
        member: Vec<String>,
    }
    let federation = Federation::start(1);
    let node = &federation.nodes[0];
    let [ca, token] = [node.authority(), node.token("typed", &["--role", "admin"])]
        .map(|path| std::fs::read_to_string(path).unwrap());
    let builder = Client::builder([address(node.client)]).ca(ca).token(token);
    assert!(!format!("{builder:?}").contains("fed1"));
    Runtime::new().unwrap().block_on(async {
        let client = builder.connect().await.unwrap();
        let mut watch = client.watch(None).await.unwrap();
        assert!(client.status().await.unwrap().quorum);
        let ann = pb::User { id: "ann".into(), ..Default::default() };
        client.add_user(ann, "correct horse").await.unwrap();
        client.update_user("ann", |ann| ann.numbers.push("1001".into())).await.unwrap();
        assert_eq!(client.user("ann").await.unwrap().unwrap().numbers, ["1001"]);
        assert_eq!(client.users().await.unwrap().len(), 1);
        client.set_setting("x-crm", "on").await.unwrap();
        assert_eq!(client.setting("x-crm").await.unwrap().as_deref(), Some("on"));
        client.bind("ann", "sip:ann@192.0.2.1").await.unwrap();
        client.unbind("ann", "sip:ann@192.0.2.1").await.unwrap();
        let group = Pickup { member: vec!["ann".into()] };
        client.put_record("pickup-group", "lobby", &group).await.unwrap();
        assert_eq!(client.record("pickup-group", "lobby").await.unwrap().as_ref(), Some(&group));
        assert_eq!(client.records("pickup-group").await.unwrap(), [("lobby".to_owned(), group)]);
        client.delete_record("pickup-group", "lobby").await.unwrap();
        let last = client.delete_user("ann").await.unwrap();
        assert_eq!(client.user("ann").await.unwrap(), None);
        assert_eq!(client.record::<Pickup>("pickup-group", "lobby").await.unwrap(), None);

        let mut events = Vec::new();
        while watch.revision() < last {
            events.extend(watch.next_events().await.unwrap());
        }
        events.retain(|event| !matches!(event, Event::Other(_)));
        assert!(
            matches!(&events[..], [
                Event::UserPut(_), Event::DevicePut(_), Event::UserPut(_), Event::SettingPut(key), Event::Bound(_),
                Event::Unbound(_, UnboundReason::Unregistered), Event::RecordPut { kind, id, .. }, Event::RecordDeleted { .. },
                Event::DeviceDeleted(_), Event::UserDeleted(_),
            ] if key == "x-crm" && kind == "pickup-group" && id == "lobby"),
            "{events:?}"
        );
    });
}

#[test]
fn the_example_registrar_binds_a_device_and_hears_that_it_has_moved() {
    let federation = Federation::start(2);
    let [own, other] = &federation.nodes[..] else {
        unreachable!()
    };
    own.add_user("alice", "1001").ok();
    Runtime::new().unwrap().block_on(async {
        let client = connect(own, "registrar", &[own.client]).await;
        let elsewhere = connect(other, "elsewhere", &[other.client]).await;
        let ((mut phone, input), (report, mut reports)) =
            (tokio::io::duplex(256), tokio::sync::mpsc::unbounded_channel());
        let serving = registrar::serve(&client, BufReader::new(input), move |line| report.send(line).unwrap());
        let using = async move {
            phone
                .write_all(b"mallory sip:m@192.0.2.9\nalice sip:alice@192.0.2.1\n")
                .await
                .unwrap();
            assert!(reports.recv().await.unwrap().starts_with("mallory is refused"));
            assert_eq!(reports.recv().await.unwrap(), "alice is registered");
            assert_eq!(
                elsewhere.locate("1001").await.unwrap().devices[0].bindings[0].node_name,
                "n1"
            );
            elsewhere.bind("alice", "sip:alice@192.0.2.2").await.unwrap();
            assert_eq!(reports.recv().await.unwrap(), "alice is no longer here");
        };
        let (served, ()) = tokio::time::timeout(PATIENCE, async { tokio::join!(serving, using) })
            .await
            .unwrap();
        served.unwrap();
        let both = connect(own, "both", &[own.client, other.client]).await;
        assert!(matches!(
            both.bind("alice", "sip:a@192.0.2.3").await,
            Err(Error::Invalid(_))
        ));
    });
}

#[test]
fn writes_and_watches_survive_lost_replies_and_a_dead_node() {
    let mut federation = Federation::start(3);
    let nodes = &mut federation.nodes;
    let ports: Vec<u16> = nodes.iter().map(|node| node.client).collect();
    Runtime::new().unwrap().block_on(async {
        let client = connect(&nodes[0], "direct", &ports).await;
        let mut watch = client.watch(None).await.unwrap();

        // The first attempt is applied, so without its request id the second would find the user there.
        for (id, others) in [("repeated", &ports[1..]), ("unknown", &[][..])] {
            let relay = Relay::to(&nodes[0]).await;
            let relayed = connect(&nodes[0], id, &[&[relay.port], others].concat()).await;
            relay.mute.cancel();
            let retry_for = if others.is_empty() { Duration::ZERO } else { PATIENCE };
            let write = tokio::spawn(create(relayed.attempt_timeout(PATIENCE).retry_for(retry_for), id));
            until("the write is applied", || nodes[1].json_if_ok(&["user", "show", id]));
            drop(relay);
            assert_eq!(next_user(&mut watch).await, id);
            match (id, write.await.unwrap()) {
                ("repeated", Ok(revision)) => assert_eq!(revision, watch.revision()),
                ("unknown", Err(Error::OutcomeUnknown(_))) => {}
                unexpected => panic!("{unexpected:?}"),
            }
        }

        let relay = Relay::to(&nodes[1]).await;
        let relayed = connect(&nodes[1], "stalled", &[relay.port, ports[2]]).await;
        let mut stalled = relayed
            .attempt_timeout(Duration::from_secs(1))
            .watch(None)
            .await
            .unwrap();
        relay.mute.cancel();
        nodes[0].kill();
        for id in ["first", "second"] {
            create(client.clone(), id).await.unwrap();
        }
        for watch in [&mut watch, &mut stalled] {
            assert_eq!([next_user(watch).await, next_user(watch).await], ["first", "second"]);
        }
        assert_eq!(client.locate("first").await.unwrap().user, "first");

        nodes.iter_mut().for_each(Node::kill);
        let client = client.retry_for(Duration::from_millis(500));
        assert!(matches!(client.locate("first").await, Err(Error::Unavailable(_))));
        let unsent = create(client, "never").await;
        assert!(matches!(unsent, Err(Error::Unavailable(_))), "{unsent:?}");
    });
}

#[test]
fn the_library_depends_on_neither_storage_nor_consensus() {
    let lock: toml::Table = include_str!("../../../Cargo.lock").parse().unwrap();
    let packages = lock["package"].as_array().unwrap();
    let (mut needed, mut pending) = (BTreeSet::new(), vec!["fed-client"]);
    while let Some(name) = pending.pop() {
        let versions = packages.iter().filter(|package| package["name"].as_str() == Some(name));
        let dependencies = versions
            .filter_map(|package| package.get("dependencies")?.as_array())
            .flatten();
        let names = dependencies.filter_map(|entry| entry.as_str()?.split(' ').next());
        pending.extend(names.filter(|name| needed.insert(*name)));
    }
    assert!(
        needed.contains("prost") && !needed.contains("rocksdb") && !needed.contains("openraft"),
        "{needed:?}"
    );
}
