//! Emergency numbers and the routes of visitors' emergency calls.

use super::*;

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
