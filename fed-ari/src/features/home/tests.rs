use fed_core::features::home::{Home, Mirror};
use fed_core::ids::NodeId;
use proptest::{prelude::*, test_runner::RngSeed};

use super::{callback, database, survey_tests::survey_with, testing::listing};
use crate::call::{
    Ending, Step,
    testing::{Office, Script},
};

const WRITTEN: &str = "[office]
exten => 101,1,Dial(PJSIP/desk,20,tT)
exten => 1003,1,Playback(weather)
exten => _1XX,1,Dial(PJSIP/${EXTEN},20,tT)";

/// With node 1 as the home of [`WRITTEN`].
fn adopted() -> Office {
    let office = Office::new();
    office.put("home", "n1", r#"{"context":"office"}"#);
    let found = survey_with(&office, &listing("desk 102", WRITTEN), ("{}", ""));
    let mirror = Mirror::of(&office.map.snapshot().view(), "n1", &Home::default(), &found.survey).expect("a plan");
    mirror
        .commands
        .into_iter()
        .for_each(|command| drop(office.map.apply(command)));
    office
        .services
        .state::<super::keeper::Latest>()
        .0
        .send_replace(found.into());
    office
}

#[test]
fn a_caller_who_is_shown_with_its_site_can_be_called_back() {
    let text = adopted()
        .services
        .state::<super::keeper::Latest>()
        .0
        .borrow()
        .directory
        .text();
    assert!(
        text.contains("exten => fed.1003,1,Gosub(fed-directory,1003,1(${CONTEXT}))"),
        "{text}"
    );
}

#[tokio::test]
async fn only_an_own_phone_keeps_its_keys_in_a_call_to_another_server() {
    let office = adopted();
    let prepare = async |endpoint: &str, context| {
        let mut script = Script::of(endpoint).with(&format!("PJSIP_ENDPOINT({endpoint},context)"), context);
        let step = office.try_call(&mut script, ["fed-home/dial", "1002", ""]).await;
        assert_eq!(step.expect("handled"), Step::Goto("9001".to_owned()));
        ["BRIDGE_FEATURES", "TRANSFER_CONTEXT"].map(|name| script.get(name).to_owned())
    };
    assert_eq!(prepare("desk", "office").await, ["T", "office"]);
    assert_eq!(prepare("carrier", "from-carrier").await, ["", ""]);
}

#[tokio::test]
async fn a_caller_id_gives_no_right_at_a_home() {
    let office = adopted();
    let arrive = async |user: &str| {
        let mut script = Script::of("fed-node-2")
            .with("DIALPLAN_EXISTS(office,101,1)", "1")
            .with("CALLERID(num)", "102");
        let step = office
            .try_call(&mut script, ["fed-home/here", "desk", user])
            .await
            .expect("handled");
        assert_eq!(step, Step::Goto("office,101,1".to_owned()));
        ["CALLERID(num)", "TRANSFER_CONTEXT", "FROM_DID"].map(|name| script.get(name).to_owned())
    };
    assert_eq!(arrive("bob").await, ["1002", "fed-nowhere", ""]);
    assert_eq!(arrive("").await[1..], ["fed-nowhere", "101"]);
    assert_eq!(arrive("cat").await[0], "fed.1003");
    let mut script = Script::of("fed-node-2");
    let unpublished = office.try_call(&mut script, ["fed-home/here", "0555", "bob"]).await;
    assert_eq!(unpublished.expect("handled"), Step::End(Ending::UNKNOWN));
}

#[tokio::test(start_paused = true)]
async fn a_call_just_after_a_restart_waits_for_the_survey() {
    let office = adopted();
    let latest = office.services.state::<super::keeper::Latest>();
    let found = latest.0.send_replace(Default::default());
    let mut script = Script::of("fed-node-2").with("DIALPLAN_EXISTS(office,101,1)", "1");
    let surveyed = async {
        // The clock is paused: this ends only once the call is waiting, and before the call's deadline.
        tokio::time::sleep(std::time::Duration::from_millis(200)).await;
        latest.0.send_replace(found);
    };
    let (step, ()) = tokio::join!(office.try_call(&mut script, ["fed-home/here", "desk", "bob"]), surveyed);
    assert_eq!(step.expect("handled"), Step::Goto("office,101,1".to_owned()));
    assert_eq!(script.get("CALLERID(num)"), "1002");
}

#[tokio::test]
async fn a_call_to_a_mirrored_user_goes_to_its_home() {
    let office = adopted();
    let routed = office.route(Script::of("ann"), "101").await;
    assert!(
        routed.get("FED_DIAL_1").starts_with("fed-home/s/desk"),
        "{}",
        routed.get("FED_DIAL_1")
    );
    assert_eq!(
        Home::node(&office.map.snapshot().view(), "n1").expect("read"),
        Some(NodeId(1))
    );
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(67), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn only_the_presented_number_reaches_an_emergency_caller_and_only_for_an_hour(
        number in "[1-9][0-9]{7,10}",
        age in 0_i64..7_200,
    ) {
        let last = format!("1000~{number}~PJSIP/101-0000002a");
        let expected = (age < 3_600).then_some("101");
        prop_assert_eq!(callback::caller(&last, &number, 1_000 + age), expected);
        prop_assert_eq!(callback::caller(&last, &format!("{number}0000"), 1_000), None);
    }
}

#[test]
fn only_the_administrators_tables_of_phones_are_probed() {
    for (mapping, family) in [
        ("endpoint=realtime,ps_endpoints", Some("ps_endpoints")),
        ("auth=realtime,own,allow_unqualified_fetch=no", Some("own")),
        ("aor=realtime,fed_aor", None),
        ("contact=realtime,ps_contacts", None),
        ("endpoint=config,pjsip.conf,criteria=type=endpoint", None),
    ] {
        assert_eq!(database::family(mapping), family, "{mapping}");
    }
}

mod fuzz {
    use super::*;

    #[test]
    fn a_damaged_mapping_puts_no_syntax_into_a_command() {
        let corpus = [b"endpoint=realtime,ps_endpoints,allow_unqualified_fetch=no".to_vec()];
        crate::fuzzing::fuzz(
            "a sorcery mapping",
            &corpus,
            &["auth", "fed_", " ", "\"", ","],
            |bytes| {
                let text = String::from_utf8_lossy(bytes);
                let family = database::family(&text);
                assert!(family.is_none_or(|name| !name.contains([' ', '"', '\\', '\r', '\n'])));
                family.is_some()
            },
        );
    }

    #[test]
    fn a_damaged_note_of_an_emergency_call_names_an_endpoint_or_nothing() {
        let corpus = [b"1000~55510000~PJSIP/101-0000002a".to_vec()];
        crate::fuzzing::fuzz(
            "a visitor's emergency call",
            &corpus,
            &["~", "-", "-9223372036854775808"],
            |bytes| callback::caller(&String::from_utf8_lossy(bytes), "55510000", 1_000).is_some(),
        );
    }
}
