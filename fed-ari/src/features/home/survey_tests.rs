//! What a survey makes of each style of dialplan. The federation has the users 1001 to 1003.

use fed_core::features::home::{Home, Mirror};

use super::{
    listing::Listing,
    survey::{Found, Subject},
    testing::{dialplan, listing, pairs},
};
use crate::call::testing::Office;

/// Answers for Asterisk that a switch has the numbers in `behind`.
pub(super) fn survey_with(office: &Office, listing: &Listing, (json, behind): (&str, &str)) -> Found {
    let (home, snapshot): (Home, _) = (serde_json::from_str(json).expect("a home"), office.map.snapshot());
    loop {
        let subject = Subject {
            name: "n1",
            home: &home,
            level: u32::MAX,
        };
        let found = listing.survey(&snapshot.view(), subject).expect("a survey");
        let mut answers = listing.dialplan.answers.lock();
        let open = answers.iter_mut().filter(|(_, answer)| answer.is_none());
        if open
            .map(|((_, number), answer)| *answer = Some(behind.split(' ').any(|of| of == number)))
            .count()
            == 0
        {
            return found;
        }
    }
}

fn survey(endpoints: &str, text: &str, json: &str) -> Found {
    survey_with(
        &Office::new(),
        &listing(endpoints, &format!("[office]\n{text}")),
        (json, "101 102 911 1003"),
    )
}

/// `number=endpoint` for a phone, and `?endpoint` for a question.
fn accounted(found: &Found) -> String {
    let phones = found
        .survey
        .phones
        .iter()
        .map(|of| format!("{}={}", of.number, of.endpoint));
    let trunks = found.trunks.iter().map(|name| format!("trunk:{name}"));
    let open = found.open.iter().map(|(name, _)| format!("?{name}"));
    Vec::from_iter(phones.chain(found.survey.services.clone()).chain(trunks).chain(open)).join(" ")
}

/// Where the directory has a number.
fn places(found: &Found, number: &str) -> String {
    let places = found.directory.steps.keys().filter(|(_, name, _)| name == number);
    Vec::from_iter(places.map(|(context, _, priority)| format!("{context},{priority}"))).join(" ")
}

#[track_caller]
fn says(lines: &[String], part: &str) {
    assert!(
        lines.iter().any(|line| line.contains(part)),
        "{part:?} is not in {lines:#?}"
    );
}

const PHONES: &str = "exten => _1XX,1,Dial(PJSIP/${EXTEN},20,tT)\n";
const OUTSIDE: &str = "exten => _X.,1,Dial(PJSIP/${EXTEN}@carrier)\n";

const FREEPBX: &str = "include => from-internal-additional\ninclude => bad-number
[from-internal-additional]\ninclude => ext-group\ninclude => ext-local\ninclude => outrt
[ext-group]\nexten => *45,1,Macro(toggle)\nexten => 110,1,Macro(dial,20,101)
[ext-local]\nexten => *101,1,Macro(vm,101)\nexten => 101,1,Macro(exten-vm,101,101)\nexten => 104,1,Macro(exten-vm,novm,104)
exten => 105,1,Macro(exten-vm,novm,105)
[bad-number]\nexten => _X.,1,Progress()\nsame => n,Playback(cannot-complete-as-dialed)
[globals]\nOUT_1=PJSIP\nOUT_1_SUFFIX=@carrier
[database]\nDEVICE/1900/user=104\nDEVICE/1901/user=105\nDEVICE/1901/type=adhoc\n[outrt]\n";

#[test]
fn every_endpoint_is_an_extension_a_trunk_or_a_question() {
    for (endpoints, text, expected) in [
        (
            "101 carrier@in",
            &*format!("{PHONES}{OUTSIDE}"),
            "101=101 trunk:carrier",
        ),
        (
            "100 101",
            "exten => 100,1,Dial(PJSIP/100)\nexten => 101,1,Dial(PJSIP/100,10)\nsame => n,Dial(PJSIP/101)",
            "100=100 101=101",
        ),
        (
            "100 101",
            "exten => 20,1,Dial(PJSIP/100)\nexten => _1XX,1,AGI(route)",
            "101=101 ?100",
        ),
        (
            "hall door",
            "exten => 201,1,Dial(${HALL})\n[globals]\nHALL=PJSIP/hall",
            "201=hall ?door",
        ),
        (
            "a1 b2",
            "exten => _2XX,1,Dial(${DB(at/${EXTEN})})\n[database]\nat/201=PJSIP/a1\nat/207=PJSIP/b2",
            "201=a1 207=b2",
        ),
        (
            "desk-101",
            "exten => _1XX,1,Gosub(ring,s,1(desk-${EXTEN}))\n[ring]\nexten => s,1,Dial(PJSIP/${ARG1})",
            "101=desk-101",
        ),
        (
            "ann +4930",
            "exten => +4931,1,Dial(PJSIP/ann)\nexten => _+X.,1,Dial(PJSIP/${EXTEN})",
            "+4931=ann +4930",
        ),
        (
            "101 ann<102> bob<5551234567> 104",
            "switch => Lua/",
            "101=101 102=ann ?bob ?104",
        ),
        // Another context with the same pattern, one that has its own, and one that shares nothing.
        (
            "101 102@agents 301@lab 401@tenant",
            &format!(
                "{PHONES}[agents]\n{PHONES}[lab]\nexten => _[13]XX,1,Dial(PJSIP/${{EXTEN}})\n[tenant]\nexten => 401,1,Dial(PJSIP/401)"
            ),
            "101=101 102=102 301=301 ?401",
        ),
        (
            "desk<201> hall",
            "exten => 2000,1,Dial(PJSIP/desk)\nexten => 201,1,Dial(PJSIP/desk)\nexten => 30,1,Dial(PJSIP/hall)\nexten => 31,1,Dial(PJSIP/hall)",
            "201=desk 2000 ?hall",
        ),
        // A gateway's number gives an outside line, and a lobby phone cannot dial its own.
        (
            "101 105@lobby gateway@in",
            &format!("exten => 90,1,Dial(PJSIP/gateway)\n{PHONES}"),
            "101=101 105=105 ?gateway",
        ),
        (
            "101 102 carrier@in",
            &format!(
                "exten => 400,1,Queue(q)\nexten => 600,1,Dial(PJSIP/101&PJSIP/102)\nexten => 601,1,Dial(PJSIP/101&PJSIP/0555@carrier)\nexten => 800,1,Echo()\n{PHONES}"
            ),
            "101=101 102=102 400 600 trunk:carrier",
        ),
        (
            "101 1900 1901 carrier@in",
            FREEPBX,
            "101=101 104=1900 *101 105 110 trunk:carrier ?1901",
        ),
        // A feature code precedes the mailbox.
        (
            "101",
            &format!("include => app-logon\n{FREEPBX}[app-logon]\nexten => _*10.,1,Macro(user-logon)"),
            "101=101 104 105 110",
        ),
    ] {
        assert_eq!(
            accounted(&survey(endpoints, text, r#"{"context":"office"}"#)),
            expected,
            "{text}"
        );
    }
}

#[test]
fn the_context_of_most_phones_is_found_and_none_is_an_error_that_names_each_endpoint() {
    assert_eq!(
        survey(
            "101 105@lobby 106@lobby",
            &format!("{PHONES}[lobby]\nexten => 0,1,Dial(PJSIP/101)"),
            "{}"
        )
        .context,
        "office"
    );
    let found = survey("ann", "exten => ann,1,Dial(PJSIP/ann)", "{}");
    says(found.failure.as_slice(), "no phone has a number in the context office");
    says(
        &found.survey.unadopted,
        "ann is not adopted: no number is known to ring it in its context office; answer with",
    );
}

#[test]
fn an_answer_settles_a_question_unless_the_dialplan_contradicts_it() {
    let text = format!("exten => 30,1,AGI(find)\n{PHONES}");
    let found = survey("101 hall door", &text, r#"{"extension":{"hall":"30","door":"none"}}"#);
    assert_eq!(
        (accounted(&found), found.wrong.len(), found.questions.len()),
        ("101=101 30=hall".to_owned(), 0, 0)
    );
    let found = survey(
        "101 hall door",
        &text,
        r#"{"extension":{"hall":"101","door":"77","dor":"30"}}"#,
    );
    assert_eq!(
        Vec::from_iter(
            found
                .wrong
                .values()
                .filter_map(|why| why.split("; if no number does").next())
        ),
        [
            "77 does not ring door: it finds no extension office,77,1",
            "Asterisk has no endpoint dor",
            "101 does not ring hall: it dials PJSIP/101 at office,_1XX,1"
        ]
    );
}

#[test]
fn a_forward_in_the_database_changes_no_number() {
    let text = "exten => _1XX,1,GotoIf(${DB_EXISTS(cf/${EXTEN})}?3)\nsame => n,Dial(PJSIP/${EXTEN})\nsame => n,Dial(PJSIP/${DB_RESULT})\n[database]\ncf/101=102";
    assert_eq!(accounted(&survey("101 102", text, "{}")), "101=101 102=102");
}

#[test]
fn what_the_administrator_publishes_must_exist() {
    let text = format!(
        "exten => _*1XX,1,VoiceMail(${{EXTEN:1}})\nexten => 600,1,Dial(PJSIP/101&PJSIP/102)\n{PHONES}{OUTSIDE}"
    );
    let found = survey(
        "101 102 carrier@in",
        &text,
        r#"{"publish":["_*10[12]","_8XX"],"hide":["102","6XX"]}"#,
    );
    assert_eq!(accounted(&found), "101=101 *101 trunk:carrier");
    says(&found.notes, "_8XX is not published: office lacks it");
}

#[test]
fn an_emergency_number_is_stated_marked_or_proven() {
    let marked = "exten => 933,1,Set(EMERGENCYROUTE=YES)\nsame => n,Macro(dialout-trunk,1,${EXTEN},,off)";
    for (text, json, expected) in [
        ("exten => _X.,1,Playback(invalid)", "{}", ""),
        (
            "exten => 110,1,Dial(${SALES})\n[globals]\nSALES=PJSIP/101&PJSIP/102",
            "{}",
            "",
        ),
        (
            "exten => _X.,1,Goto(inner,${EXTEN},1)\n[inner]\nexten => 911,1,Dial(PJSIP/911@carrier)",
            "{}",
            "911",
        ),
        (OUTSIDE, r#"{"not_emergency":["000"]}"#, "911 999"),
        (
            "exten => _9X.,1,Dial(PJSIP/${EXTEN:1}@carrier)",
            r#"{"not_emergency":["000","11X"]}"#,
            "9911 9999",
        ),
        ("exten => 911,1,Dial(PJSIP/911@gone)", "{}", ""),
        ("exten => _X.,1,Dial(PJSIP/0${EXTEN}@carrier)", "{}", ""),
        (
            "exten => 911,1,Dial(PJSIP/101)",
            r#"{"emergency":["911","4444"]}"#,
            "911 4444",
        ),
        // An upgrade or a reload keeps what the trace cannot disprove.
        (
            "exten => _X.,1,AGI(route)",
            r#"{"emergency_routes":["911","110"]}"#,
            "911",
        ),
        (
            "exten => _X.,1,Playback(invalid)",
            r#"{"emergency_routes":["911"]}"#,
            "",
        ),
        ("", r#"{"emergency_routes":["911"]}"#, "911"),
        (
            "exten => 911,1,Dial(PJSIP/102,5)\nsame => n,Dial(PJSIP/911@carrier)",
            r#"{"emergency_routes":["911"]}"#,
            "911",
        ),
        (
            "exten => 911,1,Dial(PJSIP/911@gone)\nsame => n,Dial(PJSIP/911@carrier)",
            r#"{"emergency_routes":["911"]}"#,
            "911",
        ),
        (
            "exten => 999,1,Dial(PJSIP/102,5)\nsame => n,Dial(PJSIP/0171555@carrier)",
            r#"{"emergency_routes":["999"]}"#,
            "",
        ),
        (&format!("{FREEPBX}{marked}"), "{}", "933"),
    ] {
        let found = survey(
            "101 102 carrier@in",
            &format!("{}{text}", if text.contains("ext-local") { "" } else { PHONES }),
            json,
        );
        assert_eq!(found.survey.emergency.join(" "), expected, "{text}");
    }
}

#[test]
fn the_way_of_a_visitors_emergency_call_is_shown_or_asked_for() {
    let found = survey(
        "101 carrier@in",
        &format!("exten => 911,1,Dial(PJSIP/911@carrier)\nexten => 999,1,AGI(e)\n{PHONES}"),
        "{}",
    );
    assert_eq!(found.emergency[0].way, "leaves on PJSIP/911@carrier (office,911,1)");
    says(
        &found.questions,
        "is 999 an emergency number here? the trace stops at AGI at office,999,1; answer with",
    );
    assert_eq!(places(&found, "911"), "fed-certain-emergency,1 fed-local-emergency,1");

    let limited = "exten => 911/_1XX,1,Macro(user-callerid)\nsame => n,Set(EMERGENCYROUTE=YES)\nsame => n,Macro(dialout-trunk,1,${EXTEN},,off)
                   exten => 911,1,Macro(user-callerid)";
    let found = survey("101 carrier@in", &format!("{FREEPBX}{limited}"), "{}");
    assert_eq!(
        (&*found.survey.emergency, &*found.emergency[0].entries),
        (&["911".to_owned()][..], &pairs(&[("911/_1XX", "office")])[..])
    );
    says(&found.conflicts, "its route is only for the caller IDs _1XX");
}

#[test]
fn a_number_that_may_reach_the_emergency_services_is_asked_for_and_not_published() {
    let text = "exten => 911,1,GotoIfTime(08:00-17:00?3)\nsame => n,Dial(PJSIP/112@carrier)\nsame => n,Dial(PJSIP/101)";
    let found = survey("101 carrier@in", &format!("{PHONES}{text}"), "{}");
    says(&found.questions, "is 911 an emergency number here?");
    assert_eq!(
        (accounted(&found).as_str(), found.survey.internal.len()),
        ("101=101 trunk:carrier", 0)
    );
}

#[test]
fn a_route_needs_its_channel_driver() {
    for (loaded, expected) in [("PJSIP  PJSIP Channel Driver\nSIP  Session", "911"), ("PJSIP  SIP", "")] {
        let mut listing = listing(
            "101",
            &format!("[office]\n{PHONES}exten => 911,1,Dial(SIP/carrier/911)"),
        );
        listing.channel_types = loaded.to_owned();
        let found = survey_with(&Office::new(), &listing, ("{}", ""));
        assert_eq!(found.survey.emergency.join(" "), expected);
    }
}

#[test]
fn an_answer_that_the_trace_cannot_confirm_is_named() {
    let found = survey("desk", "exten => _X.,1,Read(n,dial)", r#"{"extension":{"desk":"555"}}"#);
    says(
        &found.notes,
        "without proof: desk=555 (the trace stops at Read at office,_X.,1)",
    );
}

#[test]
fn an_emergency_route_behind_the_federations_context_does_not_loop() {
    let text = format!(
        "{PHONES}exten => _X.,1,Goto(inner,${{EXTEN}},1)\n[inner]\ninclude => fed-users\ninclude => out\n[out]\nexten => 911,1,Dial(PJSIP/911@carrier)"
    );
    let found = survey("101 carrier@in", &text, r#"{"emergency":["911","999"]}"#);
    assert_eq!(
        Vec::from_iter(found.emergency.iter().flat_map(|of| of.entries.clone())),
        pairs(&[("911", "out")])
    );
}

#[test]
fn an_own_number_that_is_an_emergency_number_elsewhere_is_a_conflict_at_both_homes() {
    let (office, home) = (Office::new(), Home::default());
    let found = survey_with(&office, &listing("101 112", &format!("[office]\n{PHONES}")), ("{}", ""));
    assert_eq!(found.survey.internal, ["112"]);
    let remedy = "run `fed-node setting set emergency_numbers 000,110,911,999`";
    says(
        &Mirror::of(&office.map.snapshot().view(), "n1", &home, &found.survey)
            .expect("a plan")
            .conflicts,
        remedy,
    );

    office.put("home", "n2", r#"{"context":"office","internal_numbers":["112"]}"#);
    let other = listing(
        "201 carrier@in",
        &format!("[office]\nexten => 201,1,Dial(PJSIP/201)\n{OUTSIDE}"),
    );
    says(
        &survey_with(&office, &other, ("{}", "")).conflicts,
        &format!("112 of n2 cannot be dialled here, because it is an emergency number: if it is none, {remedy}"),
    );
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
fn a_visitors_emergency_call_has_the_variables_that_all_phones_share() {
    let survey = |lines: [&str; 2]| {
        let mut listing = listing(
            "101 102 carrier@in",
            &format!("[office]\nexten => _11[27],1,Dial(PJSIP/${{EXTEN}}@${{LINE}})\n{PHONES}"),
        );
        for (phone, line) in listing.endpoints.iter_mut().zip(lines) {
            phone.fields.0.extend(pairs(&[("LINE", line), ("UNREAD", "1")]));
        }
        survey_with(&Office::new(), &listing, (r#"{"emergency":["112"]}"#, ""))
    };
    let found = survey(["carrier", "carrier"]);
    assert_eq!(found.emergency[0].way, "leaves on PJSIP/112@carrier (office,_11[27],1)");
    assert_eq!(found.emergency[0].variables, pairs(&[("LINE", "carrier")]));
    says(&found.notes, "the short numbers 117 lead to a trunk");
    for lines in [["carrier", "other"], ["a,b", "a,b"]] {
        says(&survey(lines).conflicts, "a visitor's call to 112 does not leave here");
    }
}

#[test]
fn the_number_that_a_visitors_emergency_call_presents_is_followed() {
    let survey = |steps: &str| {
        let out = "[out]\nexten => _X.,1,Set(CALLERID(all)=Firm <5550100>)\nsame => n,Dial(PJSIP/${EXTEN}@carrier)";
        survey(
            "101 carrier@in",
            &format!("{PHONES}exten => 911,1,{steps}\n{out}"),
            "{}",
        )
    };
    let found = survey("Dial(Local/911@out/n)");
    assert_eq!(found.emergency[0].variables, pairs(&[("FED_PRESENTED", "5550100")]));

    let (own, dial) = (
        "Set(CALLERID(num)=${DB(sos/${CHANNEL(endpoint)})})",
        "Dial(PJSIP/911@carrier)",
    );
    let conflicts = survey(&format!("{own}\nsame => n,{dial}")).conflicts;
    says(&conflicts, "a visitor's call to 911 presents no number");
    let remedy = conflicts[0]
        .split(", add ")
        .nth(1)
        .expect("a remedy")
        .replace("NUMBER", "5550100");
    assert_eq!(
        survey(&format!("{own}\nsame => n,{remedy}\nsame => n,{dial}")).conflicts,
        [""; 0]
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

#[test]
fn a_phone_roams_with_the_secret_and_realm_that_its_home_accepts() {
    let (of_password, digest) = (crate::digest::md5_hex("101:own:secret"), "a".repeat(32));
    let login = |auth: &[(&str, &str)], endpoint: &[(&str, &str)]| {
        let mut listing = listing("101", "");
        listing.guards.realm = "own".to_owned();
        let phone = &mut listing.endpoints[0];
        phone.fields.0.extend(pairs(endpoint));
        phone
            .auth
            .iter_mut()
            .for_each(|fields| fields.0 = pairs(&[auth, &[("username", "101"), ("password", "secret")]].concat()));
        phone
            .phone("101", &listing.guards)
            .login
            .ok()
            .map(|login| (login.realm, login.md5_ha1))
    };
    let (stored, own) = (("md5_cred", digest.as_str()), "own".to_owned());
    assert_eq!(
        login(&[("auth_type", "userpass"), stored], &[]),
        Some((own.clone(), of_password))
    );
    assert_eq!(login(&[("auth_type", "md5"), stored], &[]), Some((own, digest.clone())));
    let recent = [
        ("auth_type", "digest"),
        ("realm", "x"),
        ("supported_algorithms_uas", "SHA-256,MD5"),
        stored,
    ];
    assert_eq!(login(&recent, &[]), Some(("x".to_owned(), digest.clone())));
    assert_eq!(
        login(&[("auth_type", "digest"), ("supported_algorithms_uas", "SHA-256")], &[]),
        None
    );
    assert_eq!(login(&[("auth_type", "md5")], &[]), None);
    assert_eq!(login(&[("auth_type", "userpass")], &[("acl", "deny/permit")]), None);
}

mod fuzz {
    use super::*;

    #[test]
    fn a_damaged_dialplan_puts_no_syntax_into_the_directory() {
        let texts = [
            format!("{FREEPBX}{OUTSIDE}"),
            format!("exten => 911/_1XX,1,Dial(PJSIP/1@carrier)\ninclude => a\n[a]\n{PHONES}"),
        ];
        let words = [
            "include => ",
            "hint",
            "_",
            "[",
            "]",
            "-",
            ",",
            ";",
            "${",
            "Set(EMERGENCYROUTE=YES)",
            "switch => ",
            "\n",
        ];
        let office = Office::new();
        crate::fuzzing::fuzz("a home's dialplan", &texts.map(String::into_bytes), &words, |bytes| {
            let listing = listing(
                "101 carrier@in",
                &format!("[office]\n{}", String::from_utf8_lossy(bytes)),
            );
            let found = survey_with(&office, &listing, ("{}", "911"));
            for ((context, extension, _), (_, data)) in &found.directory.steps {
                let text = format!(
                    "{context}{extension}{}",
                    data.replace("${EXTEN}", "").replace("(${CONTEXT})", "")
                );
                assert!(
                    !text.contains([';', '$', '\r', '\n', '(', ')']) && !extension.contains(','),
                    "{text:?}"
                );
            }
            found.failure.is_none()
        });
    }
}
