//! Moving existing servers in: imports from other systems, and `asterisk-config` on their layouts.

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown, symlink};
use std::os::unix::process::CommandExt;

use serde_json::json;

use crate::support::{Federation, Node, Said, free_port, write_private};

#[test]
fn a_second_server_shares_profiles_and_never_overwrites_a_user() {
    let federation = Federation::start(1);
    let node = &federation.nodes[0];
    let peer = |id: &str, secret: &str, number: u32| {
        format!("[{id}]\ntype=friend\nhost=dynamic\nsecret={secret}\ncallerid=<{number}>\n")
    };
    let (main, included) = (node.dir.join("sip.conf"), node.dir.join("phones.conf"));
    write_private(&main, "[general]\n#include phones.conf\n");
    write_private(&included, &peer("desk", "canary", 11));
    let import = ["user", "import", main.to_str().unwrap()];
    let dry = node.json(&[&import[..], &["--dry-run"]].concat());
    assert_eq!(
        dry["disable"],
        json!([{"file": included, "line": 1, "section": "desk", "type": "friend"}])
    );
    assert_eq!(node.json(&["profile", "list"]), json!([]));
    assert_eq!(node.json(&import)["profiles"], json!(["imported-1"]));
    assert_eq!(node.json(&import)["unchanged"], 2);

    let export = node.json(&["user", "export"]);
    for (text, why) in [
        (
            peer("desk", "canary2", 11),
            "desk already exists with other credentials",
        ),
        (peer("lobby", "canary", 11), "11 already belongs to user desk"),
    ] {
        let said = node.hears(&["user", "import", "-"], text);
        assert!(
            said.code == 3 && said.err.contains(why) && !said.err.contains("canary"),
            "{said:?}"
        );
    }
    let piped = |flags: &[&str], text: String| {
        node.hears(&[&["-o", "json", "user", "import", "-"], flags].concat(), text)
            .ok()
            .json()
    };
    assert_eq!(piped(&[], export.to_string())["unchanged"], 2);
    assert_eq!(
        piped(&["--format=sip"], peer("lobby", "canary", 12))["profiles"],
        json!([])
    );
    assert_eq!(piped(&["--update"], peer("desk", "canary2", 11))["changed"], 1);

    let cyrillic = b"user,name\nhall,\xd5\xee\xeb\xeb\n";
    assert!(
        node.hears(&["user", "import", "-"], cyrillic)
            .err
            .contains("--encoding")
    );
    node.hears(&["user", "import", "-", "--encoding=windows-1251"], cyrillic)
        .ok();
    assert!(node.asks(&["user", "export"]).out.contains("Холл"));

    let rows: String = (0..200).map(|n| format!("u{n},\n")).collect();
    let said = node.hears(&["user", "import", "-"], format!("user,password\n{rows}"));
    assert!(
        said.err.contains("195 more like this") && said.err.lines().count() == 7,
        "{said:?}"
    );
}

/// A node that does not run, beside a folder of Asterisk's files.
struct Layout(Node, tempfile::TempDir);

impl Layout {
    fn new(files: &[(&str, &str)]) -> Self {
        let root = tempfile::tempdir().unwrap();
        let mut node = Node::new(root.path(), "n1");
        node.flags = vec![
            format!("--asterisk-config-dir={}", root.path().display()),
            format!("--asterisk-url=http://127.0.0.1:{}", free_port()),
        ];
        for (name, text) in files {
            write_private(&root.path().join(name), text);
        }
        Self(node, root)
    }

    fn install(&self) -> Said {
        self.0
            .setup(&["asterisk-config", "--write", "--asterisk-version=22"])
            .ok()
    }

    fn text(&self, name: &str) -> String {
        fs::read_to_string(self.1.path().join(name)).unwrap()
    }
}

/// As after `make install`: root's files, open to all, for an Asterisk that runs as `nobody`.
fn of_root(files: &[(&str, &str)], group: u32) -> Option<Layout> {
    let mut layout = Layout::new(files);
    layout.0.flags.push("--asterisk-user=nobody".to_owned());
    for (name, mode) in files.iter().map(|(name, _)| (*name, 0o644)).chain([("", 0o755)]) {
        let path = layout.1.path().join(name);
        if chown(&path, Some(0), Some(group)).is_err() {
            crate::skip::skip("the owners of Asterisk's files need root");
            return None;
        }
        fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
    }
    Some(layout)
}

/// The `.conf` files that `nobody` cannot read, as the kernel decides it.
fn unreadable(layout: &Layout) -> String {
    let nobody = nix::unistd::User::from_name("nobody").unwrap().unwrap();
    let mut find = std::process::Command::new("find");
    find.uid(nobody.uid.as_raw())
        .gid(nobody.gid.as_raw())
        .current_dir(layout.1.path());
    let found = find
        .args(". -maxdepth 1 -name *.conf ! -readable".split(' '))
        .output()
        .unwrap();
    assert!(found.status.success(), "{found:?}");
    String::from_utf8(found.stdout).unwrap()
}

/// A group that `nobody` is not in.
const STRANGERS: u32 = 50;

#[test]
fn asterisk_can_read_the_files_that_are_created_in_roots_folder() {
    for layout in [0, STRANGERS].into_iter().filter_map(|group| of_root(&[], group)) {
        layout.install();
        assert!(layout.text("sorcery.conf").contains("memory"));
        assert_eq!(unreadable(&layout), "");
    }
}

#[test]
fn files_with_the_password_are_closed_to_all_but_asterisk_until_removal() {
    let files = [("ari.conf", "[general]\n"), ("manager.conf", "[general]")];
    for layout in [STRANGERS, 0].into_iter().filter_map(|group| of_root(&files, group)) {
        let state = || {
            files.map(|(name, _)| {
                let file = layout.1.path().join(name).metadata().unwrap();
                (file.mode() & 0o777, file.uid(), file.gid(), layout.text(name))
            })
        };
        let before = state();
        layout.install();
        assert_eq!(state().map(|(mode, ..)| mode), [0o640; 2]);
        assert!(!layout.install().out.contains("written"));
        // An upgrade rewrites the blocks.
        let path = layout.1.path().join("manager.conf");
        fs::write(path, layout.text("manager.conf").replace("writetimeout", "; earlier")).unwrap();
        assert!(layout.install().out.contains("manager.conf: written"));
        let closed_out = unreadable(&layout);
        layout.0.setup(&["asterisk-config", "--remove"]).ok();
        assert_eq!((state(), closed_out.as_str()), (before, ""));
    }
}

#[test]
fn doctor_names_a_file_that_asterisk_cannot_read_and_its_remedy_works() {
    let Some(layout) = of_root(&[], 0) else { return };
    layout.install();
    let path = layout.1.path().join("sorcery.conf");
    chown(&path, None, Some(0)).unwrap();
    let finding = || {
        let report = layout.0.setup(&["-o", "json", "doctor"]).json();
        let mut rows = report["checks"].as_array().unwrap().iter();
        rows.find(|row| row["check"] == "Asterisk's access to files")
            .unwrap()
            .clone()
    };
    let found = finding();
    let seen = format!(
        "Asterisk runs as nobody, and cannot read {} (root:root 0640)",
        path.display()
    );
    assert_eq!((&found["grade"], &found["seen"]), (&json!("fail"), &json!(seen)));
    let (remedy, _restart) = found["mend"].as_str().unwrap().rsplit_once(';').unwrap();
    assert!(
        std::process::Command::new("sh")
            .args(["-ec", remedy])
            .status()
            .unwrap()
            .success()
    );
    assert_eq!((&finding()["grade"], unreadable(&layout).as_str()), (&json!("ok"), ""));
}

#[test]
fn removal_takes_out_what_setup_has_added_unless_pjsip_has_come_into_use() {
    // As 956eeb9a has written them.
    const NOLOAD: &str = "\n; Added by fed-node setup.\n[modules](+)\nnoload => chan_sip.so\n";
    const TRANSPORTS: &str = "\n; Added by fed-node setup.\n[transport-udp]\ntype=transport\nprotocol=udp\n\
        bind=0.0.0.0:5060\n\n[transport-tcp]\ntype=transport\nprotocol=tcp\nbind=0.0.0.0:5060\n";
    const MODULES: &str = "[modules]\nautoload=yes\n[global]";
    const PHONE: &str = "[201]\ntype=endpoint\n";
    let added = format!("{MODULES}{NOLOAD}");
    let removed = |pjsip: &str, modules: &str| {
        let layout = Layout::new(&[("pjsip.conf", pjsip), ("modules.conf", modules)]);
        layout.install();
        let said = layout.0.setup(&["asterisk-config", "--remove"]).ok();
        (
            layout.text("pjsip.conf"),
            layout.text("modules.conf"),
            said.err.contains("in use"),
        )
    };
    assert_eq!(removed(PHONE, &added), (PHONE.into(), MODULES.into(), false));
    assert_eq!(
        removed(&format!("; mine\n{TRANSPORTS}"), &added),
        ("; mine\n".into(), MODULES.into(), false)
    );
    for pjsip in [
        format!("{PHONE}{TRANSPORTS}"),
        format!("{TRANSPORTS}local_net=10.0.0.0/8\n"),
    ] {
        assert_eq!(removed(&pjsip, &added), (pjsip, added.clone(), true));
    }
    let own = "noload => chan_iax2.so\n";
    assert_eq!(
        removed("", &format!("{added}{own}")).1,
        format!("{MODULES}\n[modules](+)\n{own}")
    );
}

#[test]
fn a_byte_order_mark_does_not_hide_the_first_section() {
    let layout = Layout::new(&[("pjsip.conf", "\u{feff}[global]\ntype=global\n")]);
    layout.install();
    assert!(layout.text("pjsip.conf").contains("[global](+)"));
}

#[test]
fn freepbx_gets_the_blocks_in_its_custom_files_and_removal_empties_them() {
    let files = [
        (
            "pjsip.conf",
            "; auto-generated by FreePBX\n#include pjsip_custom.conf\n[global]\n#include pjsip_custom_post.conf\n",
        ),
        (
            "web-root",
            "[general]\n#include ari_general_custom.conf\n#include ari_additional_custom.conf\n",
        ),
        ("manager.conf", "[general]\n#include manager_custom.conf\n"),
        (
            "queues.conf",
            "#include queues_custom.conf\n#include queues_post_custom.conf\n",
        ),
        ("res_parking.conf", "#include res_parking_custom.conf\n"),
        ("extensions.conf", "#include extensions_custom.conf\n"),
    ];
    let layout = Layout::new(&files);
    let path = |name: &str| layout.1.path().join(name);
    symlink("web-root", path("ari.conf")).unwrap();
    // Where earlier releases put it.
    fs::write(
        path("ari.conf"),
        fed_ari::stanzas::install(files[1].1, "[fed]\ntype=user\n").unwrap(),
    )
    .unwrap();
    layout.install();
    assert!(!layout.install().out.contains("written"));
    layout.0.setup(&["asterisk-config", "--remove", "--dry-run"]).ok();
    let custom = files.map(|(_, text)| text.split_whitespace().last().unwrap());
    for ((name, text), custom) in files.into_iter().zip(custom) {
        assert_eq!(layout.text(name), text);
        assert!(layout.text(custom).contains("BEGIN fed-node"), "{custom}");
        assert_eq!(path(custom).metadata().unwrap().permissions().mode() & 0o007, 0);
    }
    let sounds = crate::sounds::sound_folder(&layout.0);
    assert_eq!(sounds.metadata().unwrap().permissions().mode() & 0o7777, 0o2750);
    layout.0.setup(&["asterisk-config", "--remove"]).ok();
    assert!(!sounds.exists());
    assert_eq!(custom.map(|name| layout.text(name)).concat(), "");
}

#[test]
fn generated_files_without_a_custom_file_are_named_together_with_a_remedy() {
    let files = ["extensions.conf", "res_parking.conf"].map(|name| (name, "; auto-generated by FreePBX\n"));
    let layout = Layout::new(&files);
    let said = layout.0.setup(&["asterisk-config", "--write", "--asterisk-version=22"]);
    assert!(
        said.code == 2 && said.err.contains("extensions.conf, res_parking.conf; upgrade FreePBX"),
        "{said:?}"
    );
    for (name, text) in files {
        assert_eq!(layout.text(name), text);
        fs::write(layout.1.path().join(name), "").unwrap();
    }
    layout.install();
}

#[test]
fn missing_modules_are_named_by_doctor_and_added_unless_disabled() {
    let layout = Layout::new(&[(
        "modules.conf",
        "[modules]\nautoload=no\nload => app_dial\nnoload => res_agi.so\n",
    )]);
    let doctor = layout.0.setup(&["-o", "json", "doctor"]).out;
    assert!(
        doctor.contains("modules.conf does not load res_ari.so") && doctor.contains("func_cut.so"),
        "{doctor}"
    );
    let said = layout.install();
    assert!(
        said.err.contains("needs: res_agi.so\n") && said.out.contains("restart"),
        "{said:?}"
    );
    let text = layout.text("modules.conf");
    assert!(
        ["res_ari", "res_parking", "res_srtp"]
            .iter()
            .all(|module| text.contains(&format!("load = {module}.so"))),
        "{text}"
    );
    assert!(
        !text.contains("load = app_dial.so") && !text.contains("load = res_agi.so"),
        "{text}"
    );
}

#[test]
fn doctor_warns_of_applications_that_stay_at_one_server() {
    for (step, grade, seen, remedy) in [
        ("ConfBridge(1)", "warn", "ConfBridge in [office]", "fed-node room add"),
        ("Dial(PJSIP/1)", "ok", "use no", ""),
    ] {
        let layout = Layout::new(&[("extensions.conf", &format!("[office]\nexten => 1,1,{step}\n"))]);
        layout.install();
        let report = layout.0.setup(&["-o", "json", "doctor"]).json();
        let mut rows = report["checks"].as_array().unwrap().iter();
        let row = rows.find(|row| row["check"] == "dialplan applications").unwrap();
        let has = |field: &str, text| row[field].to_string().contains(text);
        assert!(
            row["grade"] == grade && has("seen", seen) && has("mend", remedy),
            "{row}"
        );
    }
}
