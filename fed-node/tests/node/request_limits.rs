//! Requests that fit the size limit but would take far more memory when decoded.

use std::collections::BTreeSet;
use std::fs;

use data_encoding::BASE64;
use fed_node::api::RULES;
use fed_proto::client as pb;
use serde_json::{Value, json};
use tokio::runtime::Runtime;
use tonic::{Code, Request, Status};

use crate::http::Curl;
use crate::support::{Federation, Node, bearer, channel, client, until};

const FULL_BATCH: usize = 4_096;

/// Checks that the resident memory of a node stays within 100 MB of what it was at the start.
struct Memory {
    pid: u32,
    idle_kb: u64,
}

impl Memory {
    fn of(node: &Node) -> Self {
        let mut memory = Self {
            pid: node.pid(),
            idle_kb: 0,
        };
        memory.idle_kb = memory.kb("VmRSS:");
        memory
    }

    fn kb(&self, name: &str) -> u64 {
        let status = fs::read_to_string(format!("/proc/{}/status", self.pid)).unwrap();
        let line = status.lines().find_map(|line| line.strip_prefix(name)).unwrap();
        line.trim().trim_end_matches(" kB").parse().unwrap()
    }

    #[track_caller]
    fn check(&self, what: &str) {
        let above = self.kb("VmHWM:").saturating_sub(self.idle_kb) * 1024 / 1_000_000;
        println!("{what}: peak {above} MB above idle");
        assert!(above <= 100, "{what}: {above} MB above idle");
    }
}

/// Runs each case on a new process, because the allocator keeps freed memory for a while.
fn measure(node: &mut Node, what: &str, case: impl FnOnce(&Node)) {
    node.terminate();
    node.run();
    until("the node leads", || node.json_if_ok(&["user", "list"]));
    let memory = Memory::of(node);
    case(node);
    memory.check(what);
}

fn list(item: &str, count: usize) -> String {
    format!("[{}{item}]", format!("{item},").repeat(count - 1))
}

/// The argument with which curl sends `body`.
fn file(node: &Node, body: &str) -> String {
    let path = node.dir.join("body.json");
    fs::write(&path, body).unwrap();
    format!("@{}", path.display())
}

fn user(index: usize, numbers: usize) -> pb::User {
    pb::User {
        id: format!("user{index}"),
        numbers: (0..numbers).map(|number| format!("{index}x{number}")).collect(),
        ..Default::default()
    }
}

#[test]
fn http_requests_are_refused_by_count_and_depth_within_100_mb() {
    let mut federation = Federation::start(1);
    let node = &mut federation.nodes[0];
    let api = Curl::tls(node, node.client).role(node, "admin");
    let batch = |items: String| ("POST /v1/batch", format!(r#"{{"writes":{items}}}"#));
    let sql = |items: String| ("POST /v1/sql", format!(r#"{{"sql":"SELECT 1","parameters":{items}}}"#));
    measure(node, "HTTP, over the limits", |node| {
        for ((request, body), why) in [
            (batch(list("{}", 2_700_000)), "32768 objects"),
            (sql(list(r#"{"a":0}"#, 1_000_000)), "32768 objects"),
            (sql(list("0", 4_000_000)), "262144 values"),
            (sql(list("[0]", 2_000_000)), "262144 values"),
            (sql("[".repeat(100) + &"]".repeat(100)), "32 levels deep"),
            (sql(format!("[\"{}\"]", "a".repeat(8_000_000))), "256 KiB"),
            (batch(format!("[{{\"{}\":0}}]", "\u{7f}".repeat(8_000_000))), "256 KiB"),
        ] {
            api.fails(request, &file(node, &body), 400, why);
        }
        let body = file(node, &batch(list("{}", 40_000)).1);
        let rpcs = RULES.iter().flat_map(|(_, rpcs)| rpcs.iter().map(|(name, _)| *name));
        for rpc in rpcs.filter(|rpc| !["Pipeline", "Attach", "CheckBatches"].contains(rpc)) {
            api.fails(&format!("POST /v1/rpc/{rpc}"), &body, 400, "32768 objects");
        }
    });

    let registration = r#"{"device":"a","contact":"b","node":0,"user_agent":"c","path":"d"}"#;
    let registrations = format!(r#"{{"registrations":{},"since":"x"}}"#, list(registration, 32_000));
    let numbers = format!(
        r#"{{"numbers":{},"ring":0}}"#,
        list(r#""123456789012345678901234567""#, 262_000)
    );
    for (what, (request, body), why) in [
        ("objects", ("POST /v1/rpc/SyncBindings", registrations), "request.since"),
        ("strings", ("PUT /v1/users/alice", numbers), "request.user.ring"),
        ("arrays", sql(list("[[[[[[[[0]]]]]]]]", 29_000)), "256 KiB"),
    ] {
        measure(node, &format!("HTTP, {what} just within the limits"), |node| {
            api.fails(request, &file(node, &body), 400, why);
        });
    }

    measure(node, "HTTP, a full batch", |node| {
        let put = |index| {
            let pb::User { id, numbers, .. } = user(index, 10);
            json!({"change": {"put_user": {"user": {"id": id, "numbers": numbers}, "expect": {"absent": true}}}})
        };
        let body = json!({"writes": Value::from_iter((0..FULL_BATCH).map(put)), "dry_run": true});
        let reply = api.ok("POST /v1/batch", &file(node, &body.to_string()));
        assert_eq!(reply["would"]["changes"].as_array().unwrap().len(), FULL_BATCH);
    });
}

/// Empty messages or strings in the fields that hold the lists of the real requests.
#[derive(Clone, prost::Message)]
struct Empties {
    #[prost(message, repeated, tag = "1")]
    first: Vec<()>,
    #[prost(message, repeated, tag = "3")]
    third: Vec<()>,
}

async fn send(node: &Node, rpc: &str, message: impl prost::Message + 'static) -> Result<(), Status> {
    let token = node.local_token();
    let mut grpc = tonic::client::Grpc::new(channel(node, &token).await);
    let mut request = Request::new(message);
    request.metadata_mut().insert("authorization", bearer(&token));
    grpc.ready().await.unwrap();
    let path = format!("/federated.client.v1.{rpc}").parse().unwrap();
    let reply = grpc.unary(request, path, tonic_prost::ProstCodec::default()).await;
    reply.map(tonic::Response::into_inner)
}

#[track_caller]
fn expect_refused<T: std::fmt::Debug>(reply: Result<T, Status>, why: &str) {
    let status = reply.unwrap_err();
    assert!(
        status.code() == Code::InvalidArgument && status.message().contains(why),
        "{status:?}"
    );
}

fn put(user: pb::User) -> pb::Change {
    let put = pb::PutUserRequest {
        user: Some(user),
        expect: None,
    };
    pb::Change {
        what: Some(pb::change::What::PutUser(put)),
    }
}

#[test]
fn grpc_requests_are_refused_by_count_within_100_mb() {
    let mut federation = Federation::start(1);
    let node = &mut federation.nodes[0];
    let runtime = Runtime::new().unwrap();
    let empties = |first, third| Empties {
        first: vec![(); first],
        third: vec![(); third],
    };
    measure(node, "gRPC, over the limits", |node| {
        for (rpc, message, why) in [
            ("Federation/Write", empties(4_000_000, 0), "32768 objects"),
            ("Records/WriteRecords", empties(4_000_000, 0), "32768 objects"),
            ("Registrar/SyncBindings", empties(2_000_000, 0), "32768 objects"),
            ("Operations/Ready", empties(0, 2_000_000), "524288 values"),
        ] {
            expect_refused(runtime.block_on(send(node, rpc, message)), why);
        }
        let setting = pb::PutSettingRequest {
            key: "trunk_codecs".to_owned(),
            value: ",".repeat(8_000_000),
            expect: None,
        };
        expect_refused(
            runtime.block_on(send(node, "Federation/PutSetting", setting)),
            "256 KiB",
        );

        // A stream answers the requests before the refused one. Its list is packed: one field with many numbers.
        let packed = pb::User {
            preferred_nodes: vec![1; 4_000_000],
            ..user(1, 0)
        };
        let requests = (1..).zip([user(0, 1), packed]).map(|(id, user)| pb::PipelineRequest {
            id,
            what: Some(pb::pipeline_request::What::Change(put(user))),
        });
        runtime.block_on(async {
            let mut api = client(node, &node.local_token()).await;
            let mut replies = api.pipeline(tokio_stream::iter(requests)).await.unwrap().into_inner();
            assert_eq!(replies.message().await.unwrap().unwrap().id, 1);
            expect_refused(replies.message().await, "524288 values");
        });
    });
    measure(node, "gRPC, objects just within the limits", |node| {
        let reply = runtime.block_on(send(node, "Records/WriteRecords", empties(32_000, 0)));
        expect_refused(reply, "at most 4096");
    });
    measure(node, "gRPC, the ids of the largest import", |node| {
        let request = pb::ReadyRequest {
            changed: (0..500_000).map(|index| index.to_string()).collect(),
            ..Default::default()
        };
        runtime.block_on(send(node, "Operations/Ready", request)).unwrap();
    });
    measure(node, "gRPC, a full batch", |node| {
        let request = pb::WriteManyRequest {
            changes: (1..=FULL_BATCH).map(|index| put(user(index, 10))).collect(),
            dry_run: true,
            ..Default::default()
        };
        let reply = runtime.block_on(async { client(node, &node.local_token()).await.write(request).await });
        assert_eq!(reply.unwrap().into_inner().would.unwrap().changes.len(), FULL_BATCH);
    });
}

/// An MP3 file whose chapter tags are nested so deeply that the decoder's stack overflows.
fn nested_chapters() -> Vec<u8> {
    const DEPTH: u32 = 50_000;
    let chapter = |inner: u32| {
        [
            b"CHAP".as_slice(),
            &(18 + 28 * inner).to_be_bytes(),
            b"\0\0a\0",
            &[0; 16],
        ]
        .concat()
    };
    let size = [21, 14, 7, 0].map(|shift| ((28 * DEPTH) >> shift & 0x7f) as u8);
    let audio = fs::read(format!("{}/tests/fixtures/sounds/tone.mp3", env!("CARGO_MANIFEST_DIR"))).unwrap();
    [
        b"ID3\x03\0\0".to_vec(),
        size.into(),
        (0..DEPTH).rev().flat_map(chapter).collect(),
        audio,
    ]
    .concat()
}

#[test]
fn every_upload_is_parsed_outside_the_node_and_few_wait() {
    // Each request that carries a file needs its bad files below.
    let pool = prost_reflect::DescriptorPool::decode(fed_proto::DESCRIPTORS).unwrap();
    let of_clients = pool
        .services()
        .filter(|service| !["Peer", "Edge"].contains(&service.name()));
    let rpcs = Vec::from_iter(of_clients.flat_map(|service| Vec::from_iter(service.methods())));
    let with_file = rpcs.iter().filter(|rpc| {
        rpc.input()
            .fields()
            .any(|field| field.kind() == prost_reflect::Kind::Bytes)
    });
    let names = Vec::from_iter(with_file.map(|rpc| rpc.name()));
    // The bytes of the first are a digest, which is not parsed.
    assert_eq!(names, ["CreateToken", "UploadSound"]);

    let mut federation = Federation::start(1);
    let node = &mut federation.nodes[0];
    let api = Curl::tls(node, node.client).role(node, "admin");
    let upload = |node: &Node, contents: &[u8]| file(node, &json!({"file": BASE64.encode(contents)}).to_string());
    let huge_comment = [
        b"ID3\x04\0\0\x7f\x7f\x7f\x7fCOMM\x7f\x7f\x7f\x00\0\0".as_slice(),
        &[0; 64],
    ]
    .concat();
    measure(node, "bad audio", |node| {
        for contents in [nested_chapters(), huge_comment, b"Welcome".to_vec()] {
            api.fails("POST /v1/sounds", &upload(node, &contents), 400, "the file");
            let path = node.dir.join("bad.mp3");
            fs::write(&path, contents).unwrap();
            crate::records::fails(node, &format!("sound add bad --file {}", path.display()), 2, "the file");
        }
    });
    measure(node, "30 uploads at once", |node| {
        let body = upload(node, &crate::sounds::wav(300, 0));
        let statuses: BTreeSet<u16> = std::thread::scope(|scope| {
            let uploads = Vec::from_iter((0..30).map(|_| scope.spawn(|| api.send("POST /v1/sounds", &body).0)));
            uploads.into_iter().map(|upload| upload.join().unwrap()).collect()
        });
        assert_eq!(statuses, [200, 429].into());
    });
}
