//! `user import` and `user export` against a running federation.

use std::fmt::Write;
use std::os::unix::fs::PermissionsExt;
use std::time::{Duration, Instant};

use crate::support::{Federation, until, write_private};

fn csv(users: usize) -> String {
    let mut text = "user,name,numbers,device,password\n".to_owned();
    for n in 0..users {
        writeln!(text, "u{n:04},User {n},{},u{n:04},password-{n}", 10_000 + n).unwrap();
    }
    text
}

#[test]
#[ignore = "needs the whole machine: make test-full"]
fn a_thousand_users_are_imported_once_and_exported_to_the_same() {
    let federation = Federation::start(3);
    let node = &federation.nodes[2];
    let file = node.dir.join("users.csv");
    write_private(&file, &csv(1_000));
    let path = file.to_str().unwrap();

    let dry = node.json(&["user", "import", path, "--dry-run"]);
    assert_eq!(
        (dry["added"].as_u64(), dry["dry_run"].as_bool()),
        (Some(2_000), Some(true))
    );
    assert!(
        node.json(&["user", "list"]).as_array().unwrap().is_empty(),
        "a dry run writes nothing"
    );

    let started = Instant::now();
    let first = node.asks(&["-o", "json", "user", "import", path]).ok();
    assert!(started.elapsed() < Duration::from_secs(15), "{:?}", started.elapsed());
    assert!(
        !first.err.contains('%') && !first.err.contains("left"),
        "no progress bar without a terminal: {first:?}"
    );
    assert_eq!(first.json()["added"], 2_000);
    assert!(
        first.err.contains("no node has an Asterisk") && !first.err.contains("every Asterisk"),
        "{first:?}"
    );

    let again = node.json(&["user", "import", path]);
    assert_eq!(
        (
            again["added"].as_u64(),
            again["changed"].as_u64(),
            again["unchanged"].as_u64()
        ),
        (Some(0), Some(0), Some(2_000))
    );

    let exported = federation.nodes[0].asks(&["user", "export"]).ok().out;
    assert!(!exported.contains("password-7"));
    let copy = node.dir.join("copy.csv");
    write_private(&copy, &exported);
    let same = node.json(&["user", "import", copy.to_str().unwrap()]);
    assert_eq!(same["unchanged"], 2_000);
    assert_eq!(federation.nodes[1].asks(&["user", "export"]).ok().out, exported);
    let data = node.json(&["user", "export"]);
    let rows = data.as_array().unwrap();
    assert_eq!(rows.len(), exported.lines().count() - 1, "the columns are the names");
    assert!(rows[0]["md5_ha1"].as_str().unwrap().len() == 32 && rows[0].get("password").is_none());
}

/// Run alone by `make bench-import`: what else a machine does counts.
#[test]
#[ignore = "it measures: make bench-import"]
fn ten_thousand_users_are_acknowledged_within_ten_seconds() {
    const GOAL: f64 = 10.0;
    let federation = Federation::start(3);
    let node = &federation.nodes[2];
    let file = node.dir.join("users.csv");
    write_private(&file, &csv(10_000));
    let imported = node.json(&["user", "import", file.to_str().unwrap()]);
    assert_eq!(imported["added"], 20_000, "users and devices: {imported}");
    let seconds = imported["seconds"].as_f64().unwrap();
    println!("10,000 users with a device each: acknowledged by three nodes after {seconds:.1} s (goal: {GOAL} s)");
    assert!(seconds <= GOAL, "{seconds} s");
}

#[test]
#[ignore = "a benchmark: make bench-import"]
fn ten_thousand_and_a_hundred_thousand_rows() {
    let peak_mib = |pid: u32| {
        let status = std::fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
        let kib = status.split_once("VmHWM:")?.1.split_whitespace().next()?;
        Some(kib.parse::<u64>().ok()? / 1024)
    };
    for rows in [10_000, 100_000] {
        let federation = Federation::start(1);
        let node = &federation.nodes[0];
        let file = node.dir.join("users.csv");
        write_private(&file, &csv(rows));
        let mut command = node.way(&node.program).command();
        let (started, mut client) = (Instant::now(), 0);
        let mut import = command.args(["user", "import"]).arg(&file).spawn().unwrap();
        while import.try_wait().unwrap().is_none() {
            client = peak_mib(import.id()).unwrap_or(client);
            // The sampling interval; the loop ends with the import.
            std::thread::sleep(Duration::from_millis(20));
        }
        let (time, server) = (started.elapsed(), peak_mib(node.pid()).unwrap());
        assert!(import.wait().unwrap().success());
        node.asks(&["user", "show", &format!("u{}", rows - 1)]).ok();
        println!("{rows} rows: {time:.1?}; peak memory: command {client} MiB, node {server} MiB");
    }
}

#[test]
#[ignore = "a benchmark: make bench-import"]
fn ten_thousand_more_users_do_not_slow_a_short_import() {
    let [few, many] = [1_000, 100_000].map(|users| {
        let federation = Federation::start(1);
        let node = &federation.nodes[0];
        let file = node.dir.join("users.csv");
        let import = |text: &str| {
            write_private(&file, text);
            let started = Instant::now();
            node.asks(&["user", "import", file.to_str().unwrap()]).ok();
            started.elapsed()
        };
        import(&csv(users));
        let ten = |round| (0..10).map(move |n| format!("new{round}{n},9{round}{n},password-{n}\n"));
        let mut times =
            [1, 2, 3, 4, 5].map(|round| import(&format!("user,numbers,password\n{}", String::from_iter(ten(round)))));
        times.sort();
        times[2]
    });
    println!(
        "ten users beside 1,000: {few:.0?}; beside 100,000: {many:.0?}; ratio {:.1} (goal: 2)",
        many.div_duration_f64(few)
    );
}

#[test]
fn a_short_file_is_checked_against_a_large_map() {
    let federation = Federation::start(1);
    let node = &federation.nodes[0];
    let file = node.dir.join("users.csv");
    let import = |text: &str| {
        write_private(&file, text);
        node.asks(&["-o", "json", "user", "import", file.to_str().unwrap()])
    };
    import(&csv(250)).ok();
    node.asks(&["profile", "add", "desk"]).ok();
    import("user,device,password,profile\nu0002,u0002,password-2,desk\n").ok();
    node.asks(&["group", "add", "sales", "--number", "2004", "--member", "u0001"])
        .ok();

    for (row, holder) in [
        ("new,,10007,new,secret-1", "u0007"),
        ("new,,,u0008,secret-1", "u0008"),
        ("10009,,,new,secret-1", "u0009"),
        ("new,,,U0010,secret-1", "u0010"),
        ("new,,2004,new,secret-1", "group sales"),
        ("new,,,2004,secret-1", "group sales"),
    ] {
        let said = import(&format!("{}{row}\n", csv(1)));
        let is_named = said.err.contains(holder) && said.err.contains("nothing was changed");
        assert!(said.code != 0 && is_named, "{row}: {said:?}");
    }

    let file = csv(3).replace("User 1", "Renamed") + "new,,,new,secret-1\n";
    let done = import(&file).ok().json();
    assert_eq!(
        ["added", "changed", "unchanged"].map(|count| done[count].as_u64()),
        [2, 1, 5].map(Some)
    );
    let exported = node.asks(&["user", "export"]).ok().out;
    assert_eq!((exported.matches(",desk,").count(), exported.lines().count()), (1, 252));
}

#[test]
fn two_systems_with_the_same_extensions_are_imported_under_their_sites_prefixes() {
    let federation = Federation::start(1);
    let node = &federation.nodes[0];
    let file = node.dir.join("users.csv");
    let text = "user,numbers,password,forward_busy\n100,100 +4930100,secret-1,101\nbob,101,secret-2,5550100\n";
    let import = |site: &str, text: &str| {
        write_private(&file, text);
        node.asks(&["user", "import", file.to_str().unwrap(), "--site", site])
    };
    node.asks(&["site", "add", "west"]).ok();
    for (site, why) in [("nowhere", "does not exist"), ("west", "has no prefix")] {
        let said = import(site, text);
        assert!(said.code != 0 && said.err.contains(why), "{said:?}");
    }
    node.asks(&["site", "set", "west", "--prefix", "81"]).ok();
    node.asks(&["site", "add", "east", "--prefix", "82"]).ok();
    assert!(import("west", text).ok().err.contains("devices renamed"));
    import("east", "user,numbers,password\n100,100,secret-3\n").ok();

    let [first, bob, second] = ["81100", "bob", "82100"].map(|id| node.json(&["user", "show", id]));
    assert_eq!(first["numbers"], serde_json::json!(["81100", "+4930100"]));
    assert_eq!([&first["forward_busy"], &bob["forward_busy"]], ["81101", "5550100"]);
    assert_eq!([&bob["numbers"][0], &second["numbers"][0]], ["81101", "82100"]);
    assert_eq!(node.json(&["device", "show", "82100"])["auth_name"], "100");
}

#[test]
fn on_a_terminal_a_bar_shows_how_far_the_import_is() {
    const CHANGES: u64 = 2_000;
    let federation = Federation::start(1);
    let node = &federation.nodes[0];
    let file = node.dir.join("users.csv");
    write_private(&file, &csv(1_000));
    let way = node.way(&node.program);
    let said = way.asks_on_a_terminal(&["user", "import", file.to_str().unwrap()]).ok();
    let counts: Vec<u64> = said
        .out
        .split(&format!("/{CHANGES} written"))
        .filter_map(|before| before.rsplit(' ').next()?.parse().ok())
        .collect();
    assert!(
        counts.is_sorted() && counts.iter().any(|count| (1..CHANGES).contains(count)),
        "it grows: {counts:?}, {said:?}"
    );
    assert_eq!(counts.last(), Some(&CHANGES), "it ends with all of them: {said:?}");
    assert!(said.out.contains('█') && said.out.contains(" left"), "{said:?}");
}

#[test]
fn a_file_of_passwords_that_everybody_may_read_is_imported_with_a_warning() {
    let federation = Federation::start(1);
    let node = &federation.nodes[0];
    let file = node.dir.join("users.csv");
    let import = |text: &str| {
        write_private(&file, text);
        std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o644)).unwrap();
        node.asks(&["user", "import", file.to_str().unwrap()])
    };
    let said = import(&csv(2)).ok();
    assert!(
        said.err.contains("warning") && said.err.contains("chmod o-rwx"),
        "{said:?}"
    );
    assert_eq!(node.json(&["user", "list"]).as_array().unwrap().len(), 2);
    assert!(
        !import("user,name,numbers\nalice,Alice,7001\n")
            .ok()
            .err
            .contains("chmod")
    );

    std::fs::write(&file, "id,pin\nalice,918273\n").unwrap();
    let said = node.asks(&["voicemail", "import", file.to_str().unwrap()]).ok();
    assert!(said.err.contains("chmod o-rwx"), "{said:?}");
}

#[test]
fn a_file_with_wrong_lines_changes_nothing() {
    let federation = Federation::start(1);
    let node = &federation.nodes[0];
    let file = node.dir.join("users.csv");
    let text = format!("{}bad;id,,,,\nu0001,Other,,,\nu9999,,10003,,\n", csv(10));
    write_private(&file, &text);
    let said = node.asks(&["user", "import", file.to_str().unwrap()]);
    assert_eq!(said.code, 2, "{said:?}");
    for line in [
        "users.csv:12: ",
        "users.csv:13: ",
        "users.csv:14: ",
        "3 lines are wrong; nothing was changed",
    ] {
        assert!(said.err.contains(line), "{line}: {said:?}");
    }
    assert!(node.json(&["user", "list"]).as_array().unwrap().is_empty());
}

#[test]
fn with_keep_going_the_right_users_are_imported_and_the_wrong_lines_are_kept_in_a_file() {
    let federation = Federation::start(1);
    let node = &federation.nodes[0];
    node.add_user("carol", "10003").ok();
    let (file, errors) = (node.dir.join("users.csv"), node.dir.join("errors.csv"));
    // u0003 has carol's number; u0005 has a wrong further device; bad;id is nobody.
    let text = format!("{}bad;id,,,,\nu0005,,,bad;device,x\n", csv(10));
    write_private(&file, &text);
    let (path, kept) = (file.to_str().unwrap(), errors.to_str().unwrap());
    let stopped = node.asks(&["user", "import", path, "--errors", kept]);
    assert_eq!(stopped.code, 2, "{stopped:?}");
    assert_eq!(
        node.json(&["user", "list"]).as_array().unwrap().len(),
        1,
        "all or nothing"
    );
    // All that is wrong the first time: what clashes with the map as well.
    assert_eq!(std::fs::read_to_string(&errors).unwrap().lines().count(), 4);

    let dry = node.asks(&["user", "import", path, "--keep-going", "--dry-run", "--details"]);
    assert!(
        dry.code == 1
            && dry
                .out
                .contains("user u0001 would be made\n  name: User 1\n  numbers: 10001"),
        "{dry:?}"
    );
    assert_eq!(node.json(&["user", "list"]).as_array().unwrap().len(), 1);
    let said = node.asks(&["user", "import", path, "--keep-going", "--errors", kept]);
    assert!(
        said.code == 1 && said.err.contains("3 lines are wrong; their users were skipped"),
        "{said:?}"
    );
    let ids: Vec<String> = numbers(node).into_iter().map(|(id, _)| id).collect();
    assert_eq!(
        ids,
        [
            "carol", "u0000", "u0001", "u0002", "u0004", "u0006", "u0007", "u0008", "u0009"
        ]
    );
    let told = std::fs::read_to_string(&errors).unwrap();
    for line in ["line,user,error\n", "\n12,bad;id,", "\n13,u0005,", "\n5,u0003,"] {
        assert!(told.contains(line), "{line}: {told}");
    }
}

/// What everybody's numbers are.
fn numbers(node: &crate::support::Node) -> Vec<(String, String)> {
    let users = node.json(&["user", "list"]);
    let user = |user: &serde_json::Value| {
        let numbers = user["numbers"].as_array().unwrap().iter();
        let numbers: Vec<&str> = numbers.map(|number| number.as_str().unwrap()).collect();
        (user["id"].as_str().unwrap().to_owned(), numbers.join(" "))
    };
    users.as_array().unwrap().iter().map(user).collect()
}

#[test]
fn what_the_map_would_refuse_is_said_before_the_first_write_and_numbers_may_change_places() {
    let federation = Federation::start(1);
    let node = &federation.nodes[0];
    for (user, number) in [("alice", "1001"), ("bob", "1002"), ("carol", "10003")] {
        node.add_user(user, number).ok();
    }
    // An import reads digests, which is noted once in ten minutes.
    node.asks(&["user", "export"]).ok();
    until("the read is noted", || {
        let log = node.json(&["audit", "list"]).to_string();
        log.contains("read digests").then_some(())
    });
    let before = node.json(&["status"])["revision"].clone();
    let file = node.dir.join("users.csv");
    let path = file.to_str().unwrap();
    write_private(&file, &csv(600));
    for arguments in [vec!["user", "import", path, "--dry-run"], vec!["user", "import", path]] {
        let said = node.asks(&arguments);
        assert_eq!(said.code, 3, "{said:?}");
        assert!(
            said.err.contains("user u0003: 10003 already belongs to user carol")
                && said.err.contains("nothing was changed"),
            "{said:?}"
        );
    }
    assert_eq!(node.json(&["status"])["revision"], before, "nothing was written");

    let import = |text: &str| {
        write_private(&file, text);
        node.asks(&["user", "import", path]).ok();
        numbers(node)
    };
    let all = |alice: &str, bob: &str| {
        [("alice", alice), ("bob", bob), ("carol", "10003")].map(|(user, number)| (user.to_owned(), number.to_owned()))
    };
    assert_eq!(
        import("user,numbers\nalice,1002\nbob,1001\n"),
        all("1002", "1001"),
        "a swap"
    );
    assert_eq!(
        import("user,numbers\nbob,1001 1002\nalice,\n"),
        all("", "1001 1002"),
        "a move"
    );
}
