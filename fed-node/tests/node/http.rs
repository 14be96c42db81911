//! The HTTP API, through curl and Python, and the standard gRPC services.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use serde_json::{Value, json};
use tokio::runtime::Runtime;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};
use tonic_reflection::pb::v1::ServerReflectionRequest;
use tonic_reflection::pb::v1::server_reflection_client::ServerReflectionClient;
use tonic_reflection::pb::v1::server_reflection_request::MessageRequest;

use crate::support::{Federation, Node, bearer, channel, until};

#[derive(Clone)]
pub(crate) struct Curl {
    url: String,
    flags: Vec<String>,
}

impl Curl {
    pub(crate) fn plain(node: &Node) -> Self {
        let curl = Self {
            url: format!("http://127.0.0.1:{}", node.http),
            flags: Vec::new(),
        };
        until("http.listen is bound", || {
            (curl.send("GET /healthz", "").0 == 200).then_some(())
        });
        curl
    }

    pub(crate) fn tls(node: &Node, port: u16) -> Self {
        Self {
            url: format!("https://localhost:{port}"),
            flags: vec!["--cacert".to_owned(), node.authority().display().to_string()],
        }
    }

    fn header(&self, header: &str) -> Self {
        let mut curl = self.clone();
        curl.flags.extend(["-H".to_owned(), header.to_owned()]);
        curl
    }

    pub(crate) fn role(&self, node: &Node, role: &str) -> Self {
        let token = std::fs::read_to_string(node.token(role, &["--role", role, "--without-certificate"])).unwrap();
        self.header(&format!("Authorization: Bearer {}", token.trim()))
    }

    fn command(&self, request: &str) -> Command {
        let (method, path) = request.split_once(' ').unwrap();
        let mut curl = Command::new("curl");
        curl.args(["-sSN", "--noproxy", "*", "--max-time", "60", "-X", method])
            .args(&self.flags)
            .arg(format!("{}{path}", self.url));
        curl
    }

    /// The response to a GET, with its status line and headers.
    pub(crate) fn page(&self, path: &str) -> String {
        let output = self.command(&format!("GET {path}")).arg("--include").output().unwrap();
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    pub(crate) fn send(&self, request: &str, body: &str) -> (u16, Value) {
        let mut curl = self.command(request);
        if !body.is_empty() {
            curl.args(["--data-binary", body]);
        }
        let output = curl.args(["-w", "\n%{http_code}"]).output().unwrap();
        let (body, status) = str::from_utf8(&output.stdout).unwrap().rsplit_once('\n').unwrap();
        (
            status.parse().unwrap(),
            serde_json::from_str(body).unwrap_or_else(|_| format!("{output:?}").into()),
        )
    }

    #[track_caller]
    pub(crate) fn ok(&self, request: &str, body: &str) -> Value {
        let (status, reply) = self.send(request, body);
        assert_eq!(status, 200, "{request}: {reply}");
        reply
    }

    #[track_caller]
    pub(crate) fn fails(&self, request: &str, body: &str, expected: u16, words: &str) {
        let (status, reply) = self.send(request, body);
        assert!(
            status == expected && reply["error"].to_string().contains(words),
            "{request} {body}: {status} {reply}"
        );
    }
}

#[test]
fn objects_are_written_with_defaults_and_read_back() {
    let federation = Federation::start(1);
    let node = &federation.nodes[0];
    let api = Curl::tls(node, node.client).role(node, "admin");
    api.ok("PUT /v1/settings/realm", r#"{"value": "example.org"}"#);
    api.ok("PUT /v1/users/alice", "{}");
    let mut alice = api.ok("GET /v1/users/alice?consistency=local", "");
    assert_eq!(alice["user"]["ring_timeout_s"], 30);
    alice["user"]["numbers"] = json!(["+1001"]);
    let put = format!("PUT /v1/users/alice?expect.revision={}", alice["stamp"]["modified"]);
    api.ok(&put, &alice["user"].to_string());
    api.fails(&put, "{}", 409, "ABORTED");

    let has_digest_of = |name| {
        let device = &api.ok("GET /v1/devices/desk?with_credentials=true", "")["device"];
        assert_eq!(device["md5_ha1"], fed_client::ha1(name, "example.org", "sécret"));
        assert!(
            device["realm"] == "example.org" && device["max_contacts"] == 1,
            "{device}"
        );
    };
    let digest = json!({"user": "alice", "md5_ha1": fed_client::ha1("desk", "example.org", "sécret")});
    let password = json!({"id": "desk", "user": "alice", "password": "sécret"});
    for body in [&digest, &password, &json!({"user": "alice"})] {
        api.ok("PUT /v1/devices/desk", &body.to_string());
        has_digest_of("desk");
    }
    let batch = json!({"writes": [
        {"change": {"put_device": {"device": password}}},
        {"put": {"kind": "device-options", "id": "desk", "body": {"auth_name": "a17"}}},
    ]});
    api.ok("POST /v1/batch", &batch.to_string());
    has_digest_of("a17");
    api.fails(
        "PUT /v1/devices/desk",
        &password.to_string(),
        409,
        "authenticates as a17",
    );

    let binding = r#"{"device": "desk", "contact": "sip:desk@127.0.0.1:5099"}"#;
    api.ok("POST /v1/bind", binding);
    assert_eq!(
        api.ok("GET /v1/where/+1001", "")["devices"][0]["bindings"][0]["node_name"],
        "n1"
    );
    assert_eq!(
        api.ok("GET /v1/route?dialled=%2B1001", "")["stages"][0]["targets"][0]["device"],
        "desk"
    );
    api.ok("POST /v1/unbind", binding);
    api.fails(
        "POST /v1/calls",
        r#"{"from": "alice", "to": "1"}"#,
        409,
        "no registered",
    );

    api.ok("PUT /v1/records/pickup-group/desks", r#"{"member": ["alice"]}"#);
    assert_eq!(
        api.ok("GET /v1/records/pickup-group", "")["records"][0]["body"]["member"],
        json!(["alice"])
    );
    api.ok("DELETE /v1/records/pickup-group/desks", "");
    api.fails("GET /v1/records/pickup-group/desks", "", 404, "FED-");
    assert_eq!(api.ok("POST /v1/rpc/ListTokens", "")["tokens"][0]["role"], "admin");
    assert!(api.ok("GET /v1/audit", "").to_string().contains("user_put alice"));
}

#[test]
fn a_client_on_a_slow_link_receives_the_refusal_of_its_upload() {
    let federation = Federation::start(1);
    let node = &federation.nodes[0];
    let mut api = Curl::tls(node, node.client).role(node, "reader");
    api.flags.extend(["--limit-rate", "500k"].map(str::to_owned));
    let file = node.dir.join("upload");
    std::fs::write(&file, " ".repeat(4_000_000)).unwrap();
    api.fails(
        "POST /v1/sounds",
        &format!("@{}", file.display()),
        403,
        "PERMISSION_DENIED",
    );
}

#[test]
fn sql_takes_parameters_and_returns_rows_as_json() {
    let federation = Federation::start(1);
    let node = &federation.nodes[0];
    let api = Curl::plain(node).role(node, "reader");
    let query = r#"{"sql": "SELECT name, ?1 + 1, NULL FROM nodes", "parameters": [2]}"#;
    assert_eq!(api.ok("POST /v1/sql", query)["rows"], json!([["n1", 3, null]]));
    api.fails(
        "POST /v1/sql",
        r#"{"sql": "SELECT * FROM nothing_here"}"#,
        400,
        "nothing_here",
    );
}

#[test]
fn bad_requests_get_a_json_error_and_change_nothing() {
    let federation = Federation::start(1);
    let node = &federation.nodes[0];
    let anonymous = Curl::plain(node);
    let (api, reader) = (anonymous.role(node, "operator"), anonymous.role(node, "reader"));
    anonymous.fails("GET /v1/status", "", 401, "authentication required");
    for request in [
        "PUT /v1/users/ann",
        "POST /v1/calls",
        "POST /v1/hangup",
        "POST /v1/rpc/PutUser",
    ] {
        reader.fails(request, "{}", 403, "needs the role operator");
    }
    let batch = r#"{"writes": [{"change": {"put_user": {"user": {"id": "ann"}}}},
        {"change": {"delete_user": {"id": "b"}}}]}"#;
    #[rustfmt::skip]
    let cases = [
        ("PUT /v1/users/ann", "", 400, "JSON object"),
        ("PUT /v1/users/ann", "[]", 400, "JSON object"),
        ("PUT /v1/users/ann", r#"{"id": "b"}"#, 400, "different value"),
        ("PUT /v1/users/ann", r#"{"nubmers": []}"#, 400, "user.nubmers"),
        ("PUT /v1/users/ann", r#"{"numbers": [1001]}"#, 400, "user.numbers"),
        ("PUT /v1/users/ann?dry_run=true", "{}", 400, "unknown field"),
        ("PUT /v1/users/ann?expect.absent=1", "{}", 400, "true or false"),
        ("PUT /v1/devices/a", r#"{"user": "a", "password": ""}"#, 400, "non-empty"),
        ("GET /v1/users?limit=-1", "", 400, "limit"),
        ("GET /v1/users/%FF", "", 400, "UTF-8"),
        ("GET /v1/devices?with_credentials=true", "", 403, "admin"),
        ("GET /v1/watch?after=999999", "", 400, "OUT_OF_RANGE"),
        ("POST /v1/batch", batch, 404, r#""refused_change":1"#),
        ("POST /v1/calls", r#"{"from": "a", "to": "1,2"}"#, 400, "to of the call"),
        ("POST /v1/hangup", r#"{"node": "n1", "channel": "1.1"}"#, 409, "no Asterisk"),
        ("POST /v1/hangup", r#"{"node": "n9", "channel": "1.1"}"#, 404, "n9"),
        ("GET /v1/call-events?user=nobody", "", 404, "nobody"),
        ("GET /v1/calls/1-7.1", "", 404, "no server has records"),
        ("GET /v1/calls/a'b", "", 400, "id of the call"),
        ("POST /v1/rpc/Pipeline", "{}", 404, "no such RPC"),
        ("PATCH /v1/users/ann", "{}", 405, "method"),
    ];
    for (request, body, status, words) in cases {
        api.fails(request, body, status, words);
    }
    assert_eq!(reader.ok("GET /v1/users", "")["users"], json!([]));
}

#[test]
fn a_request_id_makes_a_write_repeatable_for_its_token_only() {
    let federation = Federation::start(1);
    let node = &federation.nodes[0];
    let curl = Curl::plain(node);
    let (api, create) = (curl.role(node, "admin"), "PUT /v1/users/ann?expect.absent=true");
    let first = api.header("Fed-Request-Id: job.1");
    assert_eq!(first.ok(create, "{}"), first.ok(create, "{}"));
    curl.role(node, "operator")
        .header("Fed-Request-Id: job.1")
        .fails(create, "{}", 409, "ALREADY_EXISTS");
    first.fails("POST /v1/rpc/CreateToken", "{}", 400, "takes no request id");
    api.header("Fed-Request-Id: job")
        .fails(create, "{}", 400, "CLIENT.SEQUENCE");

    // A batch that deletes a user is tried before it is proposed, and the trial of its repetition fails.
    let batch = r#"{"writes": [{"change": {"put_user": {"user": {"id": "b"}}}},
        {"change": {"delete_user": {"id": "ann"}}}]}"#;
    let second = api.header("Fed-Request-Id: job.2");
    assert_eq!(second.ok("POST /v1/batch", batch), second.ok("POST /v1/batch", batch));
    api.fails("GET /v1/users/ann", "", 404, "NOT_FOUND");
}

#[test]
fn an_event_stream_resumes_after_its_last_id_and_ends_with_its_token() {
    let federation = Federation::start(1);
    let node = &federation.nodes[0];
    let api = Curl::plain(node).role(node, "operator");
    let events = api.command("GET /v1/events").arg("--include").output().unwrap();
    for part in ["x-accel-buffering: no", r#""kind":"started""#] {
        assert!(String::from_utf8_lossy(&events.stdout).contains(part), "{events:?}");
    }

    let seen = api.ok("PUT /v1/users/seen", "{}")["revision"].clone();
    let mut watch = api
        .header(&format!("Last-Event-ID: {seen}"))
        .command("GET /v1/watch?after=1")
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(watch.stdout.take().unwrap()).lines().map(Result::unwrap);
    let id = format!("id: {}", api.ok("PUT /v1/users/next", "{}")["revision"]);
    assert!(
        lines
            .by_ref()
            .take_while(|line| *line != id)
            .all(|line| !line.contains("user_put"))
    );
    assert!(lines.next().unwrap().contains(r#""object":"next""#));
    node.asks(&["token", "revoke", api.flags[1].split('.').nth(1).unwrap()])
        .ok();
    let rest: String = lines.collect();
    assert!(
        rest.contains("event: error") && rest.contains("UNAUTHENTICATED"),
        "{rest}"
    );
    assert!(watch.wait().unwrap().success());
}

#[test]
fn health_follows_the_quorum_and_nodes_that_share_the_http_port_start() {
    let mut port = None;
    let mut federation = Federation::start_with(3, |_, node| node.http = *port.get_or_insert(node.http));
    let (node, others) = federation.nodes.split_last_mut().unwrap();
    assert!(node.log().contains("change http.listen"));
    let curl = Curl::tls(node, node.client);
    for request in ["GET /health", "GET /", "POST /federated.client.v1.Federation/Status"] {
        curl.fails(request, "", 404, "/healthz");
    }
    let runtime = Runtime::new().unwrap();
    let becomes = |http: u16, grpc: ServingStatus| {
        until(&format!("health is {http} and {grpc:?}"), || {
            let statuses = runtime.block_on(async {
                let mut health = HealthClient::new(channel(node, "").await);
                let check = health.check(HealthCheckRequest::default()).await.unwrap().into_inner();
                let mut watch = health.watch(HealthCheckRequest::default()).await.unwrap().into_inner();
                [check.status(), watch.message().await.unwrap().unwrap().status()]
            });
            (statuses == [grpc; 2] && curl.send("GET /readyz", "").0 == http).then_some(())
        });
    };
    becomes(200, ServingStatus::Serving);
    others.iter_mut().for_each(Node::kill);
    becomes(503, ServingStatus::NotServing);
    curl.ok("GET /healthz", "");
}

#[test]
fn openapi_and_reflection_describe_every_operation() {
    let federation = Federation::start(1);
    let node = &federation.nodes[0];
    let document = Curl::plain(node).ok("GET /openapi.json", "");
    let text = document.to_string();
    for reference in text
        .split(r##""$ref":"#"##)
        .skip(1)
        .filter_map(|rest| rest.split('"').next())
    {
        assert!(document.pointer(reference).is_some_and(Value::is_object), "{reference}");
    }
    let description = document["paths"]["/v1/where/{id}"]["get"]["description"].to_string();
    assert!(
        description.contains("can be reached now. Needs the role reader"),
        "{description}"
    );

    let reflected = Runtime::new().unwrap().block_on(async {
        let token = node.local_token();
        let mut client = ServerReflectionClient::new(channel(node, &token).await);
        let queries = [
            MessageRequest::FileContainingSymbol("federated.client.v1.Calls".to_owned()),
            MessageRequest::ListServices(String::new()),
        ]
        .map(|query| ServerReflectionRequest {
            host: String::new(),
            message_request: Some(query),
        });
        let refused = client.server_reflection_info(tokio_stream::iter(queries.clone())).await;
        assert_eq!(refused.unwrap_err().code(), tonic::Code::Unauthenticated);
        let mut request = tonic::Request::new(tokio_stream::iter(queries));
        request.metadata_mut().insert("authorization", bearer(&token));
        let mut replies = client.server_reflection_info(request).await.unwrap().into_inner();
        assert!(format!("{:?}", replies.message().await).contains("FileDescriptorResponse"));
        format!("{:?}", replies.message().await)
    });
    assert!(!reflected.contains("federated.peer"), "{reflected}");
    for (service, rpcs) in fed_node::api::RULES {
        assert!(
            reflected.contains(&format!("federated.client.v1.{service}")),
            "{reflected}"
        );
        for (rpc, _) in rpcs
            .iter()
            .filter(|(rpc, _)| !["Pipeline", "Attach", "CheckBatches"].contains(rpc))
        {
            assert_eq!(text.matches(&format!(r#""operationId":"{rpc}""#)).count(), 1, "{rpc}");
        }
    }
}

#[test]
fn the_python_example_runs_and_a_listener_beyond_loopback_uses_tls() {
    // The node takes `127.1` for a host name, and so for an address that other hosts can reach.
    let federation = Federation::start_with(1, |_, node| {
        node.flags.push(format!("--http-listen=127.1:{}", node.http))
    });
    let node = &federation.nodes[0];
    let token = node.token("script", &["--role", "operator"]);
    let run = |port| {
        Command::new("python3")
            .arg(concat!(
                env!("CARGO_MANIFEST_DIR"),
                "/../proto/client/examples/add_user.py"
            ))
            .args([&node.authority(), &token])
            .arg(Curl::tls(node, port).url)
            .env("no_proxy", "*")
            .output()
            .unwrap()
    };
    let (first, second) = (run(node.client), run(node.http));
    assert_eq!(first.stdout, b"bob is at no server\n", "{first:?}");
    assert!(second.stderr.starts_with(b"user bob"), "{second:?}");
}

#[test]
fn a_plaintext_node_refuses_forms_and_foreign_host_names() {
    let federation = Federation::start_plain(1);
    let url = format!("http://127.0.0.1:{}", federation.nodes[0].client);
    let curl = Curl { url, flags: Vec::new() };
    curl.header("Content-Type: application/json").ok("POST /v1/batch", "{}");
    curl.fails("POST /v1/batch", "{}", 400, "Content-Type");
    curl.header("Host: example.org").fails("GET /v1/users", "", 403, "Host");
    curl.fails("POST /v1/configuration?prune=true", "user: {}", 400, "Content-Type");
    let file = curl.header("Content-Type: application/octet-stream");
    assert_eq!(file.ok("POST /v1/configuration", "user: {ann: {}}")["added"], 1);
    curl.header("Host: example.org")
        .fails("GET /v1/configuration", "", 403, "Host");
}
