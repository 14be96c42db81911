//! Which endpoints are extensions, trunks or questions, and which phones roam.

use super::*;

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
