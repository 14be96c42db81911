//! Metrics as Prometheus finds them, on real processes.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, TcpListener};

use crate::support::{Federation, client, free_port, metrics, scrape, until, write_private};
use fed_proto::client as pb;
use fed_raft::security::{Connector, Trust};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::runtime::Runtime;
use tonic::codegen::Service;

/// The names that fed-raft and fed-node document.
fn documented() -> BTreeSet<&'static str> {
    let designs = [
        include_str!("../../../fed-raft/DESIGN.md"),
        include_str!("../../DESIGN.md"),
    ];
    let names = designs.iter().flat_map(|design| {
        let (_, section) = design.split_once("\n## Metrics\n").unwrap();
        let (section, _) = section.split_once("\n## ").unwrap_or((section, ""));
        section.split('`').skip(1).step_by(2)
    });
    names
        .filter_map(|text| text.split('{').next())
        .filter(|name| name.starts_with("fed_"))
        .collect()
}

/// The names of the samples that a page has; a histogram's are its buckets and the like.
fn served(page: &str) -> BTreeSet<&str> {
    let samples = page
        .lines()
        .filter(|line| line.starts_with("fed_node_") || line.starts_with("fed_client_"));
    samples.filter_map(|line| line.split(['{', ' ']).next()).collect()
}

#[test]
fn every_documented_name_is_found_by_a_scrape_of_a_running_federation() {
    let federation = Federation::start(3);
    federation.nodes[0].add_user("alice", "1001").ok();
    let mut missing = documented();
    assert!(missing.len() > 30, "{missing:?}");
    until("all names are served", || {
        for node in &federation.nodes {
            let page = scrape(node);
            assert!(page.starts_with("HTTP/1.1 200 OK\r\n"), "{page}");
            assert!(page.contains("content-type: application/openmetrics-text"), "{page}");
            assert!(page.trim_end().ends_with("# EOF"), "{page}");
            // Samples, not only their descriptions.
            missing.retain(|name| !page.lines().any(|line| line.starts_with(name)));
            let served = served(&page);
            assert!(served.is_subset(&documented()), "not documented: {served:?}");
        }
        missing.is_empty().then_some(())
    });
}

#[test]
fn metrics_name_nobody_whatever_users_and_strangers_do() {
    let federation = Federation::start(2);
    let node = &federation.nodes[0];
    node.add_user("zaphod", "471108154711").ok();
    let registrar = node.token("magrathea", &["--role", "registrar", "--node", "n1"]);
    let registrar = std::fs::read_to_string(registrar).unwrap();
    let id = registrar.split('.').nth(1).unwrap();
    Runtime::new().unwrap().block_on(async {
        let mut registrar = client(node, registrar.trim()).await;
        let bind = pb::BindRequest {
            device: "zaphod".to_owned(),
            contact: "sip:zaphod@192.0.2.77:5060".to_owned(),
            user_agent: "towel/42".to_owned(),
            ..pb::BindRequest::default()
        };
        registrar.bind(bind).await.unwrap();
        let delete = pb::DeleteRequest {
            id: "zaphod".to_owned(),
            ..pb::DeleteRequest::default()
        };
        registrar.delete_user(delete).await.unwrap_err();
    });
    node.asks(&["route", "471108154711"]).ok();
    // Refused by the map, in words that name her.
    assert_ne!(node.add_user("trillian", "471108154711").code, 0);
    let stranger = node.dir.join("stranger");
    write_private(&stranger, &format!("fed1.{id}.{}\n", "A".repeat(43)));
    assert_ne!(node.asks_as(&stranger, &["status"]).code, 0);
    for node in &federation.nodes {
        let page = scrape(node);
        assert!(page.contains("fed_client_refused_total"), "{page}");
        for name in [
            "zaphod",
            "trillian",
            "471108154711",
            "192.0.2.77",
            "towel",
            "magrathea",
            id,
        ] {
            assert!(!page.contains(name), "{name} is in the metrics of {}", node.name);
        }
    }
    let page = scrape(node);
    for why in ["unauthenticated", "denied", "map"] {
        let count = page
            .lines()
            .find_map(|line| line.strip_prefix(&format!("fed_client_refused_total{{why=\"{why}\"}} ")));
        assert_ne!(count, Some("0"), "{why}: it was tried");
    }
}

#[test]
fn a_port_for_metrics_that_is_taken_keeps_no_node_from_serving() {
    let taken = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let port = taken.local_addr().unwrap().port();
    let federation = Federation::start_with(1, |_, node| node.metrics = port);
    let node = &federation.nodes[0];
    node.add_user("alice", "1001").ok();
    let log = node.log();
    assert!(
        log.contains("metrics are not served") && log.contains("metrics.listen"),
        "{log}"
    );
}

/// What is heard over a connection by somebody who shows nothing.
async fn ask_openly(stream: impl AsyncRead + AsyncWrite) -> String {
    tokio::pin!(stream);
    let ask = b"GET /metrics HTTP/1.0\r\nHost: localhost\r\n\r\n";
    stream.write_all(ask).await.unwrap();
    let mut heard = Vec::new();
    let _ = stream.read_to_end(&mut heard).await;
    String::from_utf8_lossy(&heard).into_owned()
}

async fn in_clear_text(port: u16) -> String {
    ask_openly(tokio::net::TcpStream::connect(("127.0.0.1", port)).await.unwrap()).await
}

#[test]
fn metrics_are_given_to_tokens_with_their_certificate_on_loopback_too() {
    let federation = Federation::start(1);
    let node = &federation.nodes[0];
    let reader = std::fs::read_to_string(node.token("prometheus", &["--role", "reader"])).unwrap();
    Runtime::new().unwrap().block_on(async {
        assert!(!in_clear_text(node.metrics).await.contains("fed_"));
        let text = reader.lines().next().unwrap();
        let wrong = reader.replacen(text, "fed1.0123456789abcdef.0123456789abcdef", 1);
        for (shown, status, what) in [
            (reader.as_str(), "200", "all that is in the file"),
            (text, "401", "the token alone"),
            (wrong.as_str(), "401", "another token"),
            ("", "401", "nothing"),
        ] {
            let answer = metrics(node, shown).await;
            assert!(answer.starts_with(&format!("HTTP/1.1 {status} ")), "{what}: {answer}");
            assert_eq!(answer.contains("fed_raft_term"), status == "200", "{what}: {answer}");
        }
    });
}

#[test]
fn open_metrics_ask_nobody_and_are_in_clear_text_on_loopback_alone() {
    // An address of this machine that is written so that it could be another's.
    let port = free_port();
    let federation = Federation::start_with(2, |number, node| {
        node.flags.push("--metrics-open=true".to_owned());
        if number == 1 {
            node.flags.push(format!("--metrics-listen=127.1:{port}"));
        }
    });
    let authority = std::fs::read_to_string(federation.nodes[1].authority()).unwrap();
    Runtime::new().unwrap().block_on(async {
        let page = in_clear_text(federation.nodes[0].metrics).await;
        assert!(page.contains("fed_raft_term"), "{page}");
        assert!(!in_clear_text(port).await.contains("fed_"), "in clear text");
        let trust = Trust::authorities(&authority).unwrap().over(b"http/1.1");
        let address = format!("http://127.0.0.1:{port}").parse().unwrap();
        let stream = Connector::tls(trust).unwrap().call(address).await.unwrap();
        assert!(ask_openly(stream.into_inner()).await.contains("fed_raft_term"));
    });
}
