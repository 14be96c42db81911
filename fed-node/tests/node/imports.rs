//! The import engine, through the command line and the HTTP API.

use serde_json::json;

use crate::configuration::{idle_federation, last_change};
use crate::http::Curl;
use crate::records::{import, prints, run};

#[test]
fn a_dry_run_refuses_what_the_run_would_and_neither_writes() {
    let federation = idle_federation();
    let node = &federation.nodes[0];
    node.add_user("bob", "1002").ok();
    run(node, "group add g --number 500 --member bob --overflow 4001").ok();
    let rows = String::from_iter((0..600).map(|n| format!("u{n},{},longpassword,\n", 5_000 + n)));
    let csv = format!("user,numbers,password,forward_always\n{rows}zed,4001,longpassword,500\n");
    let (line, before) = (import(node, "user", &csv), last_change(node));
    for flag in [" --dry-run", ""] {
        let said = run(node, &format!("{line}{flag}"));
        assert!(
            said.code == 3 && said.err.contains("602") && said.err.contains("loop"),
            "{said:?}"
        );
        assert_eq!(last_change(node), before);
    }
    assert_eq!(run(node, &format!("{line} --keep-going")).code, 1);
    assert_eq!(
        [run(node, "user show u599").code, run(node, "user show zed").code],
        [0, 4]
    );
}

#[test]
fn the_api_imports_exports_and_reports_in_the_callers_role() {
    let federation = idle_federation();
    let node = &federation.nodes[0];
    let anybody = Curl::tls(node, node.client);
    let [admin, operator, reader] = ["admin", "operator", "reader"].map(|role| anybody.role(node, role));
    let users = "user,numbers,password\nann,1001,horse-of-ann\n";
    for route in [
        "POST /v1/import/user",
        "GET /v1/export/user",
        "GET /v1/configuration",
        "GET /v1/doctor",
    ] {
        anybody.fails(route, "", 401, "UNAUTHENTICATED");
    }
    reader.fails("POST /v1/import/user", users, 403, "operator");
    reader.fails("POST /v1/configuration", "user: {ann: {}}", 403, "operator");
    operator.fails("POST /v1/import/user", users, 403, "admin");
    operator.fails("POST /v1/import/nothing", users, 404, "no such kind");
    operator.fails("POST /v1/import/user?prune=true", users, 400, "does not apply");

    let (before, tried) = (last_change(node), admin.ok("POST /v1/import/user?dry_run=true", users));
    assert!(
        tried["accepted"] == true && tried["added"] == 2 && !tried.to_string().contains("horse"),
        "{tried}"
    );
    let expecting = format!("POST /v1/import/user?expect={}", tried["plan"].as_str().unwrap());
    admin.fails(&expecting, &users.replace("1001", "1002"), 409, "other changes");
    let wrong = operator.ok("POST /v1/import/group", "id,number,member\ng,500,ann\nh,5 x,ann\n");
    assert!(
        wrong["accepted"] == false && wrong["problems"].to_string().contains("\"line\":3"),
        "{wrong}"
    );
    assert_eq!(last_change(node), before);
    admin.ok(&expecting, users);
    prints(node, "user show ann", "1001");

    let applied = operator.ok("POST /v1/configuration", "group: {g: {number: 500, member: [1001]}}");
    assert_eq!(
        [&applied["accepted"], &applied["added"]],
        [&json!(true), &json!(1)],
        "{applied}"
    );
    let refused = operator.ok("POST /v1/configuration", "voicemail: {ann: {pin: {env: HOME}}}");
    assert!(
        refused["problems"].to_string().contains("not in an upload"),
        "{refused}"
    );
    for (route, text) in [
        ("export/user", "ann,"),
        ("export/group", "g,"),
        ("configuration", "member: [ann]"),
    ] {
        let file = admin.ok(&format!("GET /v1/{route}"), "").to_string();
        assert!(
            file.contains(text) && !file.contains(&fed_client::ha1("ann", "federated", "horse-of-ann")),
            "{file}"
        );
    }

    let report = operator.ok("GET /v1/doctor", "");
    let checks = report["checks"].as_array().unwrap();
    assert!(
        checks
            .iter()
            .any(|row| row["check"] == "fed-node" && row["grade"] == "ok"),
        "{report}"
    );
}

#[test]
fn one_refused_object_of_a_json_line_leaves_the_others() {
    let federation = idle_federation();
    let node = &federation.nodes[0];
    node.add_user("bob", "1002").ok();
    run(node, "group add g --number 500 --member bob --overflow 4001").ok();
    let users = r#"[{"user": "ann"}, {"user": "zed", "numbers": "4001", "forward_always": "500"}]"#;
    assert_eq!(
        run(node, &format!("{} --keep-going", import(node, "user", users))).code,
        1
    );
    assert_eq!(
        [run(node, "user show ann").code, run(node, "user show zed").code],
        [0, 4]
    );
}

#[test]
fn a_large_import_advises_realtime_before_it_writes() {
    let federation = idle_federation();
    let node = &federation.nodes[0];
    for (users, is_advised) in [(200, false), (2_001, true)] {
        let rows = String::from_iter((0..users).map(|n| format!("u{n},longpassword\n")));
        let line = import(node, "user", &format!("user,password\n{rows}"));
        let said = run(node, &format!("{line} --dry-run"));
        let advises = said.err.contains("--provisioning realtime");
        assert!(said.code == 0 && advises == is_advised, "{said:?}");
    }
}
