//! What a file or a flag must not take away silently: a lock-out, the standard feature codes, the calls of a server.

use crate::records::{fails, import, run};
use crate::support::{Federation, Node, Said, write_private};

fn apply(node: &Node, file: &str) -> Said {
    let path = node.dir.join("file.yaml");
    write_private(&path, file);
    run(node, &format!("config apply {}", path.display())).ok()
}

#[test]
fn no_file_undoes_a_lock_out() {
    let federation = Federation::start(1);
    let node = &federation.nodes[0];
    let export = |noun: &str| run(node, &format!("{noun} export --with-secrets")).ok().out;
    for (user, mac, vendor) in [("ann", "001565000001", "yealink"), ("bob", "000413000001", "snom")] {
        let device = format!("user: {{{user}: }}\ndevice: {{{user}: {{user: {user}, password: lost-horse}}}}\n");
        let file = format!("{device}phone: {{'{mac}': {{vendor: {vendor}, device: {user}}}}}");
        apply(node, &file);
        let files = [file, device, export("config"), run(node, "config export").ok().out];
        let phones = export("phone");
        run(node, &format!("phone lock-out {mac} --yes")).ok();
        let locked = export("config");
        for file in &files {
            let said = apply(node, file);
            assert!(
                said.out.contains("no changes") && said.err.contains("locked out"),
                "{file}: {said:?}"
            );
        }
        assert!(!apply(node, &locked).err.contains("locked out"));
        assert!(
            run(node, &import(node, "phone", &phones))
                .ok()
                .err
                .contains("locked out")
        );
        let users = import(node, "user", &format!("user,password\n{user},lost-horse\n"));
        let said = run(node, &format!("{users} --update"));
        assert!(said.code != 0 && said.err.contains("phone set"), "{said:?}");
        assert_eq!(export("config"), locked);

        let password = node.dir.join("password");
        write_private(&password, "new-horse");
        run(node, &format!("phone set {mac} --password-file {}", password.display())).ok();
        apply(node, &files[0].replace("lost-horse", "third-horse"));
        assert!(export("phone").contains("third-horse"));
        run(node, &format!("phone remove {mac} --yes")).ok();
    }
}

#[test]
fn choosing_a_feature_code_loses_no_other_without_a_word() {
    let federation = Federation::start(1);
    let node = &federation.nodes[0];
    let count = || {
        node.json(&["feature-codes", "show", "default"])["codes"]
            .as_object()
            .unwrap()
            .len()
    };
    let added = |flags: &str| {
        let said = run(node, &format!("feature-codes add default{flags}")).ok();
        let (count, export) = (count(), run(node, "config export").ok().out);
        assert!(apply(node, &export).out.contains("no changes"));
        run(node, "feature-codes remove default --yes").ok();
        (count, said.err)
    };
    let (all, _) = added("");
    assert_eq!(added(" --set pull=*12").0, all);
    let (fewer, note) = added(" --set pull=*28");
    assert!(
        fewer == all - 1 && note.contains("night-switch gets no code"),
        "{fewer}: {note}"
    );
    fails(node, "feature-codes add default --set pul=*12", 2, "did you mean pull?");

    // Only the set of `setup` yields.
    run(node, "feature-codes add default").ok();
    fails(node, "feature-codes add default", 3, "exists");
    fails(node, "feature-codes add own", 3, "in use by feature-codes");
    run(node, "feature-codes remove default --yes").ok();
    let set_up = || {
        run(node, "feature-codes add default").ok();
        let revision = &node.json(&["feature-codes", "show", "default"])["revision"];
        run(node, &format!("setting set setup_feature_codes {revision}")).ok();
    };

    // A script that adds its set after `setup` has added the standard one.
    for (id, flags) in [("default", ""), ("default", " --set pull=*12"), ("own", "")] {
        set_up();
        run(node, &format!("feature-codes add {id}{flags}")).ok();
        let sets = node.json(&["feature-codes", "list"]);
        assert_eq!(sets.as_array().unwrap().len(), 1, "{sets}");
        assert_eq!(sets[0]["id"], id);
        assert_eq!(sets[0]["codes"].as_object().unwrap().len(), all);
        if !flags.is_empty() {
            assert_eq!(sets[0]["codes"]["pull"], "*12");
        }
        fails(node, &format!("feature-codes add {id}"), 3, "exists");
        run(node, &format!("feature-codes remove {id} --yes")).ok();
    }

    // A file that does the same under another id takes only the actions and keys that it names.
    set_up();
    assert!(!run(node, "config export").ok().out.contains("setup_feature_codes"));
    let own = "feature-codes: {own: {codes: {pull: '*12', voicemail: '*78'}}, more: {codes: {park: '*70'}}}";
    apply(node, own);
    assert!(apply(node, own).out.contains("no changes"));
    assert_eq!(count(), all - 4);
    assert_eq!(
        node.json(&["feature-codes", "show", "own"])["codes"]["voicemail"],
        "*78"
    );
    // Codes that somebody has chosen are never taken.
    run(node, "feature-codes set default --set echo=*19").ok();
    fails(node, "feature-codes add other", 3, "in use by feature-codes");
    assert_eq!(count(), all - 4);
    for id in ["default", "own", "more"] {
        run(node, &format!("feature-codes remove {id} --yes")).ok();
    }

    let small = "feature-codes: {default: {codes: {pull: '*12'}}}";
    assert!(apply(node, small).err.contains("night-switch"));
    assert_eq!(count(), 1);
    assert!(!apply(node, small).err.contains("night-switch"));
}

#[test]
fn a_source_that_covers_a_named_server_gets_a_warning() {
    let federation = Federation::start(1);
    let node = &federation.nodes[0];
    // No IP address to fed-node, while the C library resolves it to 192.0.2.7 without DNS.
    run(node, "setting set sip_peers 0xc0000207").ok();
    let file = "provider: {carrier: {host: 198.51.100.1, source: [192.0.2.0/24]}}";
    assert!(apply(node, file).err.contains("covers 0xc0000207 (192.0.2.7)"));
    let warns = |source: &str| {
        let said = run(node, &format!("provider set carrier --source {source}")).ok();
        said.err.contains("covers")
    };
    assert!(warns("192.0.2.7") && !warns("192.0.2.8"));
}
