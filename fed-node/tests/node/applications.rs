//! Asterisk's own voicemail and queues: the warnings about them, and their import. Calls are in the lab.

use std::fs;
use std::path::PathBuf;

use serde_json::{Value, json};

use crate::records::{fails, prints, run};
use crate::sounds::wav;
use crate::support::{Federation, Node, write_private};

const PIN: &str = "4829137";

fn write(node: &Node, name: &str, contents: impl AsRef<[u8]>) -> PathBuf {
    let path = node.dir.join("old").join(name);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    write_private(&path, "");
    fs::write(&path, contents).unwrap();
    path
}

/// The command that imports phones with the numbers from 101.
fn phones(node: &Node, count: u32) -> String {
    let phone = |id| format!("[{id}]\ntype=friend\nhost=dynamic\nsecret=s{id}\nmailbox={id}\n");
    let text: String = (101..101 + count).map(phone).collect();
    format!("user import {}", write(node, "sip.conf", text).display())
}

fn json(node: &Node, line: &str) -> Value {
    node.json(&line.split(' ').collect::<Vec<_>>())
}

#[test]
fn mailboxes_and_messages_are_imported_once_and_nothing_is_replaced_silently() {
    let federation = Federation::start(2);
    let (node, other) = (&federation.nodes[0], &federation.nodes[1]);
    run(node, &phones(node, 2)).ok();
    let text = format!("[default]\n101 => {PIN},Ann,ann@example.com\n102 => 1111\n109 => {PIN}\n");
    let import = format!("voicemail import {}", write(node, "voicemail.conf", text).display());
    let spool = node.dir.join("old");
    write(
        node,
        "asterisk.conf",
        format!("[directories]\nastspooldir => {}\n", spool.display()),
    );
    let file = |name: &str, contents: &[u8]| write(node, &format!("voicemail/default/101/{name}"), contents);
    let new = [
        file("INBOX/msg0000.wav", &wav(2, 1)),
        file(
            "INBOX/msg0000.txt",
            b"[message]\ncallerid=\"B\xf6b\" <102>\norigtime=1700000060\n",
        ),
    ];
    file("Work/msg0000.wav", &wav(1, 2));
    file(
        "Work/msg0000.txt",
        b"[message]\ncallerid=Unknown\norigtime=1700000000\n",
    );
    file("unavail.wav", &wav(1, 3));

    let dry = run(node, &format!("{import} --dry-run --details")).ok();
    assert!(
        dry.out.contains("greetings: 3 would be added") && dry.err.contains("): 109@default\n"),
        "{dry:?}"
    );
    assert!(!format!("{dry:?}").contains(PIN));
    assert_eq!(json(node, "voicemail list"), json!([]));

    let done = json(node, &import);
    assert_eq!(
        json!([done["added"], done["skipped"], done["recordings"]["added"]]),
        json!([2, 1, 3])
    );
    prints(
        node,
        "voicemail export --with-secrets",
        &format!("101,ann@example.com,{PIN},"),
    );
    let listed = json(other, "voicemail messages 101");
    let summary = |m: &Value| {
        json!([
            m["state"],
            m["caller"],
            m["seconds"],
            m["email_due"],
            m["copies"][1].is_string()
        ])
    };
    let expected = json!([
        ["heard", "", 1, false, true],
        ["new", "102", 2, false, true],
        ["unavailable greeting", "", 1, false, true],
    ]);
    assert_eq!(
        listed.as_array().unwrap().iter().map(summary).collect::<Value>(),
        expected
    );
    assert!(listed[1]["received"].as_str().unwrap().contains("22:14:20"), "{listed}");
    let saved = node.dir.join("saved.wav");
    run(
        other,
        &format!(
            "voicemail save {} {}",
            listed[1]["id"].as_str().unwrap(),
            saved.display()
        ),
    )
    .ok();
    assert!(fs::read(saved).unwrap() == fs::read(&new[0]).unwrap());

    // The user has filed the message, and recorded another greeting.
    for (old, name) in new.iter().zip(["Work/msg0001.wav", "Work/msg0001.txt"]) {
        fs::rename(old, file(name, b"")).unwrap();
    }
    file("unavail.wav", &wav(1, 4));
    file("INBOX/msg0000.gsm", b"gsm");
    file("INBOX/msg0001.wav", b"not audio");
    let again = run(node, &import);
    assert!(
        again.code == 1 && again.out.contains("0 added, 2 unchanged, 2 failed"),
        "{again:?}"
    );
    for note in [
        "`): 101@default/unavail",
        "convert`): 101@default/INBOX/msg0000",
        "sound.wav`: 101@default/INBOX/msg0001",
    ] {
        assert!(again.err.contains(note), "{note}: {again:?}");
    }
    assert_eq!(json(node, "voicemail messages 101"), listed);

    write(node, "voicemail.conf", format!("[default]\n102 => {PIN}\n"));
    fails(node, &import, 3, "voicemail 102 already exists with other values (pin)");
    fails(node, &format!("{import} --keep-going"), 1, "incomplete");
    fails(node, &format!("{import} --spool /nonexistent"), 2, "--spool");
    assert_eq!(json(node, &format!("{import} --update"))["changed"], 1);
}

#[test]
fn a_queue_is_imported_once_and_keeps_later_additions() {
    let federation = Federation::start(1);
    let node = &federation.nodes[0];
    write(node, "extensions.conf", "[office]\nexten => 600,1,Queue(sales,,,,30)\n");
    let said = run(node, &phones(node, 2)).ok();
    assert!(
        said.err
            .contains("Queue in [office] will stay separate at each server: use the federation's queue")
    );
    let file = write(
        node,
        "queues.conf",
        "[sales]\nstrategy=linear\nmember => SIP/102\nmember => SIP/101\n[night]\n",
    );
    let import = format!("queue import {}", file.display());
    fails(node, &format!("{import} --number day=601"), 2, "no queue \"day\"");
    fails(node, &format!("{import} --number night=101"), 3, "101");
    assert_eq!(json(node, "queue list"), json!([]));
    assert_eq!(json(node, &import)["skipped"], 1);
    assert_eq!(json(node, &format!("{import} --number night=601"))["added"], 1);
    run(node, "queue set sales --overflow 101").ok();
    assert_eq!(json(node, &import)["unchanged"], 2);
    let sales = json(node, "queue show sales");
    assert_eq!(
        json!([sales["number"], sales["member"], sales["max_wait"]]),
        json!([["600"], ["102", "101"], 30])
    );

    for (text, why) in [
        ("[a](b)\nx=1", "line 1: the template"),
        ("[a]\ntype=aor", "SIP objects"),
        ("[70]\nmaxlen=x", "maxlen"),
    ] {
        write(node, "queues.conf", text);
        fails(node, &import, 2, why);
    }
}

#[test]
fn a_server_without_phones_is_a_notice_and_a_long_dry_run_is_summarized() {
    let federation = Federation::start(1);
    let node = &federation.nodes[0];
    for text in ["[udp]\ntype=transport\n", "; nothing\n"] {
        let said = run(
            node,
            &format!("user import {}", write(node, "pjsip.conf", text).display()),
        )
        .ok();
        assert!(
            said.err.contains("nothing to import") && said.out.contains("0 users"),
            "{said:?}"
        );
    }
    let dry = format!("{} --dry-run", phones(node, 15));
    let said = run(node, &dry).ok();
    assert!(
        said.out.lines().count() < 10 && said.out.contains("114, 115"),
        "{said:?}"
    );
    prints(
        node,
        &format!("{dry} --details"),
        "user 115 would be made\n  numbers: 115",
    );
}
