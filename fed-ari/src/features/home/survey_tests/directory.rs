//! Where the other servers' numbers are added to a home's dialplan.

use super::*;

#[test]
fn the_federations_feature_codes_neither_enter_a_home_nor_clash_there() {
    let office = Office::new();
    office.put("feature-codes", "default", "{}");
    let listing = listing("101", &format!("[office]\n{PHONES}exten => *97,1,VoiceMailMain()"));
    let found = survey_with(&office, &listing, ("{}", ""));
    assert!(!found.conflicts.concat().contains("*97"), "{:?}", found.conflicts);
    assert_eq!(["*78", "1003"].map(|number| places(&found, number)), ["", "office,1"]);
}

#[test]
fn another_servers_number_is_added_only_where_it_changes_no_own_call() {
    let inner = format!("exten => _X.,1,Set(CDR(userfield)=x)\nsame => n,Goto(inner,${{EXTEN}},1)\n[inner]\n{PHONES}");
    for (text, expected, message) in [
        (
            &*format!("include => phones\ninclude => out\n[phones]\n{PHONES}[out]\n{OUTSIDE}"),
            "phones,1",
            "no longer out through _X. in out",
        ),
        (&inner, "inner,1", ""),
        (
            &format!("{inner}exten => 1003,1,VoiceMailMain()"),
            "",
            "the federation's 1003 cannot be dialled here, because this dialplan has 1003 in inner",
        ),
        (
            &format!("{PHONES}exten => _X.,1,GotoIf($[${{EXTEN}} = 1003]?vm,s,1)"),
            "",
            "this dialplan has _X. in office",
        ),
        (
            &format!("{PHONES}exten => _100X,1,ConfBridge(1)"),
            "",
            "or send it there with `fed-node adopt --elsewhere 1003`",
        ),
        (
            &format!("{PHONES}exten => _X.,1,AGI(route)"),
            "",
            "does this dialplan need 1001, 1002, 1003 of the other servers? the trace stops at AGI",
        ),
        (
            &format!("{PHONES}exten => _1.,1,ConfBridge(${{EXTEN}})"),
            "",
            "does this dialplan need",
        ),
        // The steps that every call to an extension passes.
        (
            "exten => _X.,1,GotoIf(${DB(off/1)}?3)\nsame => n,MixMonitor(x.wav)\nsame => n,Dial(PJSIP/${EXTEN})",
            "office,3",
            "",
        ),
        (
            "exten => _1XX,1,MixMonitor(x.wav)\nsame => n,Dial(PJSIP/${EXTEN})",
            "office,1",
            "do not pass the recording at office,_1XX,1",
        ),
        (
            &format!("{PHONES}exten => _1XXX,1,Gosub(fed-directory,${{EXTEN}},1(${{CONTEXT}}))"),
            "",
            "",
        ),
        (
            &format!("{PHONES}switch => Realtime/"),
            "",
            "does this dialplan need 1003 of the other servers? the trace stops at the switch Realtime",
        ),
    ] {
        let found = survey(
            "101 carrier@in",
            text,
            r#"{"extension":{"carrier":"none"},"not_emergency":["X."]}"#,
        );
        assert_eq!(places(&found, "1003"), expected, "{text}");
        let all = [found.conflicts, found.questions, found.notes].concat();
        if message.is_empty() {
            assert_eq!(all, [""; 0], "{text}")
        } else {
            says(&all, message)
        }
    }
}

#[test]
fn a_caller_passes_its_guards_on_the_way_to_another_server_or_they_are_named() {
    let guard = "GotoIf($[\"${CLASS}\" = \"guest\"]?deny)";
    let (dial, deny) = ("same => n,Dial(PJSIP/${EXTEN})", "same => n(deny),Hangup(21)");
    for (text, expected, unguarded) in [
        (format!("exten => _X.,1,{guard}\n{dial}\n{deny}"), "office,2", ""),
        (
            format!("exten => _X.,1,{guard}\nsame => n,Goto(inner,${{EXTEN}},1)\n{deny}\n[inner]\n{PHONES}"),
            "inner,1",
            "",
        ),
        (
            format!("include => phones,09:00-17:00\n[phones]\n{PHONES}"),
            "phones,1",
            "",
        ),
        (
            format!("exten => _X.,1,Authenticate(1)\nsame => n,{guard}\n{dial}\n{deny}"),
            "office,3",
            "",
        ),
        // What concerns the callee is up to its own server.
        (
            format!(
                "exten => _X.,1,Set(S=${{DEVICE_STATE(PJSIP/${{EXTEN}})}})\nsame => n,GotoIf(${{S}}?deny)\n{dial}\n{deny}"
            ),
            "office,2",
            "",
        ),
        (
            format!("exten => _X.,1,AGI(find)\nsame => n,{guard}\n{dial}\n{deny}"),
            "office,2",
            "",
        ),
        (
            format!("exten => _X.,1,GotoIfTime(18:00-08:00?vm)\n{dial}\nsame => n(vm),VoiceMail(${{EXTEN}})"),
            "office,2 office,3",
            "",
        ),
        (
            format!("exten => _1XX,1,{guard}\n{dial}\n{deny}"),
            "office,1",
            "office,_1XX,3",
        ),
        (
            format!("exten => _1XX/102,1,Hangup(21)\n{PHONES}"),
            "office,1",
            "office,_1XX,1",
        ),
        (
            format!("exten => _X.,1,Gosub(ring,${{EXTEN}},1)\n[ring]\nexten => _X.,1,{guard}\n{dial}\n{deny}"),
            "office,1",
            "ring,_X.,3",
        ),
    ] {
        let found = survey("101 102", &text, "{}");
        assert_eq!(places(&found, "1003"), expected, "{text}");
        let note = found.notes.iter().find_map(|note| {
            let places = note.strip_prefix("some callers are refused the extensions at ")?;
            places.split(", but").next()
        });
        assert_eq!(note.unwrap_or_default(), unguarded, "{text}");
    }
    let limited = "exten => _X./101,1,Set(CALLERID(name)=Boss)\nexten => _X./102,1,Hangup(21)\nexten => _X.,1,NoOp()";
    let found = survey(
        "101 102",
        &format!("{PHONES}{limited}\nsame => n,Playback(invalid)"),
        "{}",
    );
    assert_eq!(
        ["1003/101", "1003/102"].map(|name| places(&found, name)),
        ["", "office,1"]
    );
    let found = survey("101 102", &format!("{limited}\n{dial}"), "{}");
    assert_eq!(
        ["1003", "1003/101", "1003/102"].map(|name| places(&found, name)),
        ["office,2", "", ""]
    );
}

#[test]
fn a_context_that_includes_the_extensions_keeps_its_own_numbers() {
    let inbound =
        "[in]\ninclude => phones\ninclude => dids\n[dids]\nexten => 1003,1,Dial(PJSIP/301)\nexten => _X.,1,Hangup()";
    let phones = "exten => _3XX,1,Dial(PJSIP/${EXTEN})";
    let found = survey(
        "301",
        &format!("include => phones\n[phones]\n{phones}\n{inbound}"),
        "{}",
    );
    assert_eq!(
        [places(&found, "1002"), places(&found, "1003")],
        ["phones,1", "office,1"]
    );

    let menu = "[menu]\ninclude => office\nexten => s,1,WaitExten()\nexten => 1,1,Hangup()\nexten => 2,1,Hangup()";
    let found = survey(
        "301",
        &format!("{phones}\n{}\n{menu}", inbound.replace("phones", "office")),
        "{}",
    );
    assert_eq!([places(&found, "1002"), places(&found, "1003")], ["office,1", ""]);
    says(
        &found.conflicts,
        "1003 cannot be dialled here, because this dialplan has 1003 in dids",
    );
    says(&found.notes, "numbers of other servers begin with them: 1 in menu;");
}

#[test]
fn an_own_extension_is_never_offered_to_another_server() {
    let found = survey("1003", "exten => _1003,1,Dial(PJSIP/${EXTEN})", "{}");
    assert_eq!(
        found.conflicts,
        ["the federation's 1003 cannot be dialled here, because this server has 1003 too: renumber one of them"]
    );
}

#[test]
fn a_switch_keeps_its_precedence_unless_the_administrator_sends_a_number_elsewhere() {
    let found = survey("101", "switch => Lua/", r#"{"elsewhere":["1001","1003"]}"#);
    assert_eq!(
        ["1001", "1002", "1003"].map(|number| places(&found, number)),
        ["office,1", "fed-elsewhere,1", "office,1"]
    );
    assert!(found.directory.text().contains("include => fed-elsewhere\n") && found.conflicts.is_empty());
}

#[test]
fn a_number_that_was_added_stays_while_there_is_only_a_doubt() {
    let found = survey(
        "101",
        &format!("exten => 1003,1,Goto(fed-directory,1003,1)\n{PHONES}exten => _X.,1,AGI(route)"),
        "{}",
    );
    assert_eq!([places(&found, "1002"), places(&found, "1003")], ["", "office,1"]);
    says(&found.questions, "does this dialplan need 1003 of");
}

#[test]
fn a_context_gains_no_number_from_what_another_one_may_dial() {
    let staff =
        "exten => 1003,1,Goto(fed-directory,1003,1)\ninclude => phones\n[phones]\nexten => _1XX,1,Dial(PJSIP/${EXTEN})";
    let found = survey(
        "101 102 103@hotel",
        &format!("{staff}\n[hotel]\nexten => _X.,1,AGI(bill)"),
        "{}",
    );
    assert_eq!(places(&found, "1003"), "phones,1");

    let rooms = "exten => _1XX,1,Dial(PJSIP/${EXTEN})\ninclude => rooms\n[rooms]\nexten => _3XX,1,Dial(PJSIP/${EXTEN})";
    let found = survey("101 301@rooms 302@rooms", rooms, "{}");
    assert_eq!(places(&found, "1003"), "office,1");
    says(&found.notes, "the phones in rooms cannot call those in office");
}

#[test]
fn an_old_route_stays_and_is_named() {
    let office = Office::new();
    office.put(
        "home-number",
        "620",
        r#"{"home":"n2","number":"620","published":"620"}"#,
    );
    let routes = "exten => _[16]XX,1,MixMonitor(x.wav)\nsame => n,Dial(PJSIP/${EXTEN}@old)\nexten => _8XXX,1,Dial(PJSIP/${EXTEN:1}@old)";
    let mut listing = listing(
        "301 old",
        &format!("[office]\nexten => 301,1,Dial(PJSIP/301)\n{routes}"),
    );
    listing.peers.insert("old".to_owned(), "n2".to_owned());
    let found = survey_with(&office, &listing, ("{}", ""));
    assert_eq!(
        (
            places(&found, "620"),
            found.conflicts.len(),
            found.survey.emergency.len()
        ),
        (String::new(), 0, 0)
    );
    assert!(found.directory.hints.contains(&("office".to_owned(), "620".to_owned())));
    says(
        &found.notes,
        "the route _[16]XX in office leads to n2 over the trunk old, and goes on carrying 620; it can go",
    );
    says(&found.notes, "replace only its Dial by Gosub(fed-directory,");
    says(
        &found.notes,
        "the route _8XXX in office leads to n2 over the trunk old; keep it until n2 is adopted",
    );

    let did = "[in]\nexten => 555,1,Goto(branch,620,1)";
    listing.dialplan = dialplan(&format!(
        "[office]\nexten => 301,1,Dial(PJSIP/301)\ninclude => branch\n[branch]\n{routes}\n{did}"
    ));
    says(
        &survey_with(&office, &listing, ("{}", "")).notes,
        "goes on carrying 620; keep it, because 555 in in uses it",
    );
}

#[test]
fn lamp_keys_find_the_other_servers_numbers_in_their_own_context() {
    let mut listing = listing(
        "101",
        &format!("[office]\n{PHONES}[lamps]\nexten => 101,hint,PJSIP/101"),
    );
    listing.endpoints[0]
        .fields
        .0
        .extend(pairs(&[("subscribe_context", "lamps")]));
    let found = survey_with(&Office::new(), &listing, ("{}", ""));
    assert!(found.directory.hints.contains(&("lamps".to_owned(), "1001".to_owned())));
    assert_eq!(
        (found.hints["101"].as_str(), found.keys["office"].as_str()),
        ("lamps", "T")
    );
}
