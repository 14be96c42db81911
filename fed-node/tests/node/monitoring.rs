//! The dashboard and the alerts that are packaged speak of metrics that a running node serves, and fire when they should.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command};

use crate::support::{Federation, free_port, scrape, until};
use serde_json::Value;

fn packaging() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .parent()
        .unwrap()
        .join("packaging")
}

/// The names of metrics in a text.
fn metrics(text: &str) -> BTreeSet<String> {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    words
        .filter(|word| word.starts_with("fed_"))
        .map(str::to_owned)
        .collect()
}

/// Every expression of a dashboard, wherever it stands.
fn expressions(value: &Value, found: &mut Vec<String>) {
    match value {
        Value::Object(fields) => {
            for (name, value) in fields {
                match (name.as_str(), value) {
                    ("expr" | "query", Value::String(text)) => found.push(text.clone()),
                    _ => expressions(value, found),
                }
            }
        }
        Value::Array(values) => values.iter().for_each(|value| expressions(value, found)),
        _ => {}
    }
}

fn dashboard() -> Vec<String> {
    let text = std::fs::read_to_string(packaging().join("grafana/fed-node.json")).unwrap();
    let mut found = Vec::new();
    expressions(&serde_json::from_str(&text).unwrap(), &mut found);
    found
}

/// The expressions of the rules: what people read about them may name anything.
fn rules() -> String {
    let text = std::fs::read_to_string(packaging().join("prometheus/fed-node.rules.yml")).unwrap();
    let expressions: Vec<&str> = text
        .lines()
        .filter_map(|line| line.trim().strip_prefix("expr: "))
        .collect();
    assert!(expressions.len() >= 10, "{expressions:?}");
    expressions.join("\n")
}

#[test]
fn every_metric_of_the_dashboard_and_the_alerts_is_served() {
    let federation = Federation::start(3);
    let mut missing = metrics(&dashboard().join("\n"));
    assert!(missing.len() >= 30, "{missing:?}");
    let alerts = metrics(&rules());
    assert!(alerts.len() >= 10, "{alerts:?}");
    missing.extend(alerts);
    until("all of them are served", || {
        for node in &federation.nodes {
            let page = scrape(node);
            let sample = |name: &str| {
                page.lines()
                    .any(|line| line.starts_with(&format!("{name} ")) || line.starts_with(&format!("{name}{{")))
            };
            missing.retain(|name| !sample(name));
        }
        if !missing.is_empty() {
            eprintln!("not served yet: {missing:?}");
        }
        missing.is_empty().then_some(())
    });
}

/// Debian's promtool; without one it is said loudly, and is a failure where that is not allowed.
fn promtool() -> Option<PathBuf> {
    let script = packaging().parent().unwrap().join("scripts/promtool");
    let output = Command::new(script).output().unwrap();
    if output.status.success() {
        return Some(String::from_utf8(output.stdout).unwrap().trim().into());
    }
    let why = String::from_utf8_lossy(&output.stderr);
    crate::skip::skip(&format!("the alerts were NOT checked: {why}"));
    None
}

fn checked(promtool: &Path, words: &[&str], folder: &Path) {
    let output = Command::new(promtool).args(words).current_dir(folder).output().unwrap();
    let said = format!(
        "{}{}",
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    );
    assert!(
        output.status.success() && said.contains("SUCCESS"),
        "promtool {words:?}: {said}"
    );
}

#[test]
fn the_alerts_are_sound_and_fire_when_they_should() {
    let Some(promtool) = promtool() else { return };
    let folder = packaging().join("prometheus");
    checked(&promtool, &["check", "rules", "fed-node.rules.yml"], &folder);
    checked(&promtool, &["test", "rules", "fed-node.rules.test.yml"], &folder);
}

#[test]
fn the_dashboards_expressions_are_sound() {
    let Some(promtool) = promtool() else { return };
    let folder = tempfile::tempdir().unwrap();
    let mut rules = String::from("groups:\n- name: dashboard\n  rules:\n");
    for (number, expression) in dashboard()
        .iter()
        .filter(|text| !text.starts_with("label_values") && *text != "prometheus")
        .enumerate()
    {
        let plain = expression
            .replace("$__rate_interval", "5m")
            .replace("$job", ".*")
            .replace("$instance", ".*");
        rules += &format!(
            "  - record: panel:{number}\n    expr: {}\n",
            serde_json::to_string(&plain).unwrap()
        );
    }
    std::fs::write(folder.path().join("panels.yml"), rules).unwrap();
    checked(&promtool, &["check", "rules", "panels.yml"], folder.path());
}

/// The configuration of the guide, for these targets.
fn guide(targets: &[String]) -> String {
    let guide =
        std::fs::read_to_string(packaging().parent().unwrap().join("docs/administration/monitoring.md")).unwrap();
    let (_, yaml) = guide.split_once("```yaml\n").unwrap();
    let (yaml, _) = yaml.split_once("```").unwrap();
    let theirs = r#"["pbx1:7402", "pbx2:7402", "pbx3:7402"]"#;
    assert!(yaml.contains(theirs), "{yaml}");
    yaml.replace(theirs, &serde_json::to_string(targets).unwrap())
}

#[test]
fn a_prometheus_that_is_set_up_as_the_guide_says_gets_the_metrics() {
    let Some(promtool) = promtool() else { return };
    let federation = Federation::start(2);
    let first = &federation.nodes[0];
    let folder = tempfile::tempdir().unwrap();
    let file = |name: &str| folder.path().join(name);
    let made = std::fs::read_to_string(first.token("prometheus", &["--role", "reader"])).unwrap();
    std::fs::write(file("fed-node.token"), made.lines().next().unwrap()).unwrap();
    std::fs::write(file("fed-node.pem"), &made).unwrap();
    std::fs::copy(first.authority(), file("fed-node-ca.crt")).unwrap();
    std::fs::copy(
        packaging().join("prometheus/fed-node.rules.yml"),
        file("fed-node.rules.yml"),
    )
    .unwrap();
    let targets: Vec<_> = federation
        .nodes
        .iter()
        .map(|node| format!("127.0.0.1:{}", node.metrics))
        .collect();
    let quickly = "global:\n  scrape_interval: 1s\n";
    std::fs::write(file("prometheus.yml"), quickly.to_owned() + &guide(&targets)).unwrap();
    let port = free_port();
    let log = std::fs::File::create(file("log")).unwrap();
    let prometheus = Command::new(promtool.with_file_name("prometheus"))
        .arg(format!("--config.file={}", file("prometheus.yml").display()))
        .arg(format!("--storage.tsdb.path={}", file("data").display()))
        .arg(format!("--web.listen-address=127.0.0.1:{port}"))
        .stderr(log)
        .spawn()
        .unwrap();
    let _ended = Ends(prometheus);
    until("every node is up for it", || {
        let said = std::fs::read_to_string(file("log")).unwrap();
        assert!(!said.contains("level=error"), "{said}");
        let answer = ask(port, "/api/v1/query?query=up").unwrap_or_default();
        (answer.matches(r#","1"]"#).count() == targets.len()).then_some(())
    });
}

/// Ends with the test.
struct Ends(Child);

impl Drop for Ends {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn ask(port: u16, path: &str) -> std::io::Result<String> {
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
    write!(stream, "GET {path} HTTP/1.0\r\nHost: localhost\r\n\r\n")?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    Ok(answer)
}
