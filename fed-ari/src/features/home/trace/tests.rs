use proptest::{prelude::*, test_runner::RngSeed};

use super::{super::testing::dialplan, *};

/// Each end and doubt of a call from `office`.
fn ways(text: &str, number: &str, caller: Caller<'_>) -> String {
    let dialplan = dialplan(&format!("[office]\n{text}"));
    let traced = trace(&dialplan, Call::new("office", number, caller));
    let ends = traced.ends.iter().map(|end| match &end.outcome {
        Outcome::Dials(targets, _) => Vec::from_iter(targets.iter().map(Target::shown)).join("&"),
        other => format!("{other:?}"),
    });
    Vec::from_iter(BTreeSet::from_iter(ends.chain(traced.doubts.clone()))).join(" | ")
}

const CASES: &[(&str, &str)] = &[
    ("exten => _X.,1,Playback(invalid)", "HangsUp"),
    ("exten => 112,1,Dial(PJSIP/112@t)", "Missing"),
    (
        "include => a\ninclude => b\n[a]\ninclude => office\n[b]\nexten => _9XX,1,Dial(PJSIP/${EXTEN}@t,30)",
        "PJSIP/911@t",
    ),
    (
        "exten => _X.,1,Goto(inner,${EXTEN},1)\n[inner]\nexten => 9-11,1,Dial(${T}/${EXTEN:${CUT}:-1})\n[globals]\nT=DAHDI/g0\nCUT=1",
        "DAHDI/g0/1",
    ),
    // Asterisk searches again for each priority.
    (
        "exten => 911,1,NoOp()\ninclude => a\n[a]\nexten => _X.,1,Hangup()\nsame => n,Dial(IAX2/me:secret@t/${EXTEN})",
        "IAX2/t/911",
    ),
    (
        "include => a,09:00-17:00,*,*,*\n[a]\nexten => 911,1,Queue(q)",
        "Missing | Queue",
    ),
    (
        "exten => 911,1,Gosub(cid,s,1(7))\nsame => n,Macro(out,t${N}${ARG1})\n[cid]\nexten => s,1,Set(N=${ARG1})\nsame => n,Return()\n\
         [macro-out]\nexten => s,1,Dial(PJSIP/${MACRO_EXTEN}@${ARG1})",
        "PJSIP/911@t7",
    ),
    (
        "exten => _X.,1,GotoIf($[${LEN(${EXTEN})} > 3 | \"${EXTEN}\" = 911]?out)\nsame => n,Echo()\nsame => n(out),Dial(PJSIP/1@t)",
        "Served",
    ),
    (
        "exten => 911,1,GotoIfTime(09:00-17:00,*,*,*?a,s,1)\nsame => n,Dial(PJSIP/desk)\n[a]\nexten => s,1,Busy()",
        "HangsUp | PJSIP/desk",
    ),
    // What can change without a reload decides no jump.
    (
        "exten => 911,1,GotoIf(${DB_EXISTS(cf/911)}?3)\nsame => n,Dial(PJSIP/a)\nsame => n,Dial(PJSIP/${DB_RESULT}b)",
        "PJSIP/a | PJSIP/b",
    ),
    (
        "exten => 911,1,ExecIf($[${NIGHT} = 0]?Dial(PJSIP/a):Hangup())\nexten => 1,1,Set(GLOBAL(NIGHT)=1)\n[globals]\nNIGHT=0",
        "HangsUp | PJSIP/a",
    ),
    (
        "exten => 911,1,Dial(${DB(at/${EXTEN})}&Local/1@office/n)\nexten => 1,1,Dial(${HINT(5@office)})\nexten => 5,hint,PJSIP/b&Custom:x\n[database]\nat/911=PJSIP/a",
        "PJSIP/a&PJSIP/b",
    ),
    (
        "exten => 911,1,Set(T=t)\nsame => n,Read(T)\nsame => n,Dial(PJSIP/911@${T})",
        "PJSIP/911@... | Read at office,911,2 | a computed Dial at office,911,3",
    ),
    (
        "exten => 911,1,AGI(locate)\nsame => n,Goto(${WHERE},1)",
        "AGI at office,911,1 | a computed jump at office,911,2",
    ),
    (
        "exten => 911,1,Set(I=0)\nsame => n(again),Set(I=$[${I} + 1])\nsame => n,GotoIf($[${I} < 1000]?again)\nsame => n,Dial(PJSIP/a)",
        "PJSIP/a",
    ),
    ("exten => 911,1,Gosub(911,1)", "too many steps at office,911,1"),
    ("exten => 911,1,Goto(fed-users,${EXTEN},1)", "Federation"),
];

#[test]
fn a_call_is_followed_to_each_end_or_to_the_step_that_hides_it() {
    for (text, expected) in CASES {
        assert_eq!(ways(text, "911", Caller::Other), *expected, "{text}");
    }
}

#[test]
fn the_caller_id_chooses_among_extensions() {
    let text = "exten => 911/_1XX,1,NoOp()\nsame => n,Dial(PJSIP/911@t)\nexten => 911,1,NoOp()";
    let callers = [Caller::Number("101"), Caller::Number("201"), Caller::Other, Caller::Any];
    let expected = ["PJSIP/911@t", "HangsUp", "HangsUp", "HangsUp | PJSIP/911@t"];
    assert_eq!(callers.map(|caller| ways(text, "911", caller)), expected);
}

#[test]
fn only_asterisk_knows_what_is_behind_a_switch() {
    let dialplan = dialplan("[office]\nswitch => Lua/");
    let story = |number| trace(&dialplan, Call::new("office", number, Caller::Any)).story();
    assert_eq!(story("101"), "it finds no extension office,101,1");
    assert_eq!(
        dialplan
            .answers
            .lock()
            .insert(("office".to_owned(), "101".to_owned()), Some(true)),
        Some(None)
    );
    assert_eq!(story("101"), "the trace stops at the switch Lua in office");
}

#[test]
fn an_expression_has_asterisks_value_or_none() {
    for (text, value) in [
        ("1 + 2 = 3 & !0", Some("1")),
        ("\"01\" = \"1\" | 007 = 7", Some("1")),
        ("\"1\" = 1", Some("0")),
        ("(0 | 5) - 1", Some("4")),
        ("1.0 = 1", None),
        (" = 1", None),
        ("a : \"a\"", None),
        ("a < b", None),
    ] {
        assert_eq!(expression::evaluate(text).as_deref(), value, "{text}");
    }
    assert_eq!(
        ["", "0", "00x", "-1", "x"].map(expression::is_true),
        [false, false, false, true, true]
    );
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(98), failure_persistence: None, ..ProptestConfig::default() })]

    /// Whatever the conditions turn out to be in a real call, the trace has its end.
    #[test]
    fn no_way_through_jumps_is_lost(steps in prop::collection::vec((0..3_u8, 1..12_usize, any::<bool>()), 1..10)) {
        let line = |(index, (kind, to, _)): (usize, &(u8, usize, bool))| match kind {
            0 => format!("exten => 911,{},GotoIf(${{C{index}}}?{to})\n", index + 1),
            1 => format!("exten => 911,{},Set(T={to})\n", index + 1),
            _ => format!("exten => 911,{},Dial(PJSIP/p{index})\n", index + 1),
        };
        let traced = ways(&String::from_iter(steps.iter().enumerate().map(line)), "911", Caller::Any);
        let mut at = 0;
        for _ in 0..20 {
            match steps.get(at) {
                None => prop_assert!(traced.contains("HangsUp"), "{}", traced),
                Some((0, to, true)) => at = to - 1,
                Some((0 | 1, ..)) => at += 1,
                Some(_) => prop_assert!(traced.contains(&format!("PJSIP/p{at}")), "{}", traced),
            }
        }
    }
}

mod fuzz {
    use super::*;

    #[test]
    fn a_damaged_dialplan_is_traced_in_bounded_time() {
        let corpus = Vec::from_iter(
            CASES
                .iter()
                .filter(|(_, ways)| *ways != "Missing")
                .map(|(text, _)| text.as_bytes().to_vec()),
        );
        let words = [
            "${",
            "$[",
            "}",
            "]",
            "(",
            ")",
            "?",
            ":",
            ",",
            "\"",
            "é",
            "-9223372036854775808",
            "Exec(",
            "/_X.",
        ];
        crate::fuzzing::fuzz("a traced dialplan", &corpus, &words, |bytes| {
            ways(&String::from_utf8_lossy(bytes), "911", Caller::Any) != "Missing"
        });
    }

    #[test]
    fn a_damaged_listing_has_caller_ids_or_none() {
        let shown = "[ Context 'a' created by 'pbx_config' ]\n  '911' (CID match '_1XX') =>  1. NoOp()   [a.conf:1]\n     \
                     [out]    2. Dial(PJSIP/911@t)\n  '911' =>  1. NoOp()\n   2. NoOp()\n  Include =>  'b'";
        let read = super::super::super::dialplan::caller_matches;
        assert_eq!(read(shown), [(["a", "911"], "_1XX", 2)]);
        crate::fuzzing::fuzz(
            "dialplan show",
            &[shown.as_bytes().to_vec()],
            &["'", "[", "]", ". ", "\n"],
            |bytes| !read(&String::from_utf8_lossy(bytes)).is_empty(),
        );
    }
}
