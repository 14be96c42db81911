//! The published descriptions work with other people's tools: OpenAPI with a generator, JSON Schema with a validator.

use std::path::Path;
use std::process::Command;

use serde_json::Value;

use crate::http::Curl;
use crate::support::{Federation, Said};

#[track_caller]
fn output(command: &mut Command) -> String {
    Said::of(command.output().unwrap()).ok().out
}

#[test]
fn a_generated_python_client_works_and_the_example_office_matches_the_schema() {
    let top = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let tools = Path::new(output(&mut Command::new(top.join("scripts/openapi-tools"))).trim()).join("bin");
    let federation = Federation::start(1);
    let node = &federation.nodes[0];
    node.add_user("alice", "1001").ok();
    let document = Curl::plain(node).ok("GET /openapi.json", "");
    std::fs::write(node.dir.join("openapi.json"), document.to_string()).unwrap();
    std::fs::write(node.dir.join("export.yaml"), node.asks(&["config", "export"]).ok().out).unwrap();
    // The hooks only format the code.
    std::fs::write(node.dir.join("generator.yaml"), "post_hooks: []").unwrap();
    let generate = "generate --path openapi.json --config generator.yaml --meta none --output-path fed_client";
    output(
        Command::new(tools.join("openapi-python-client"))
            .args(generate.split(' '))
            .arg("--fail-on-warning")
            .current_dir(&node.dir),
    );

    let kinds = fed_core::kinds::all().iter().filter(|schema| !schema.internal);
    let examples = kinds.map(|schema| (schema.name, serde_json::from_str::<Value>(schema.example).unwrap()));
    output(
        Command::new(tools.join("python"))
            .arg(top.join("fed-node/tests/node/generated_client.py"))
            .arg(format!("http://127.0.0.1:{}", node.http))
            .arg(node.token("client", &["--role", "operator", "--without-certificate"]))
            .arg(top.join("docs/config.schema.json"))
            .arg(Value::from_iter(examples).to_string())
            .args([top.join("docs/office.yaml"), node.dir.join("export.yaml")])
            .env("PYTHONPATH", &node.dir)
            .env("no_proxy", "*"),
    );
}
