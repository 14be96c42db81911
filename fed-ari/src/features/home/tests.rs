use fed_core::features::home::{Home, Mirror};
use fed_core::ids::NodeId;
use proptest::{prelude::*, test_runner::RngSeed};

use super::{
    callback, database,
    dialplan::Dialplan,
    directory::Directory,
    survey::{Endpoint, Found, Listing},
};
use crate::{
    ami::Packet,
    call::{
        Ending, Step,
        testing::{Office, Script},
    },
    client::Fields,
};

/// Each line is `context extension application data`, `context extension hint devices` or `context include other`.
const WRITTEN: &str = "office 911 Dial PJSIP/911@carrier
office *97 VoiceMailMain x
office 9 Dial PJSIP/gateway
office include extensions
office include outside
extensions 600 Dial PJSIP/desk&PJSIP/102,20
extensions 601 Dial PJSIP/desk&PJSIP/0555@carrier
extensions 400 Queue sales
extensions 101 hint PJSIP/desk
extensions 1003 Playback weather
extensions _1XX Dial PJSIP/${EXTEN}
outside _X. Dial PJSIP/${EXTEN}@carrier
from-gateway s Answer x";

const ENDPOINTS: [(&str, &str); 3] = [("desk", "office"), ("102", "office"), ("gateway", "from-gateway")];

fn pairs(pairs: &[(&str, &str)]) -> Vec<(String, String)> {
    Vec::from_iter(
        pairs
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned())),
    )
}

fn listing(text: &str) -> Listing {
    let mut dialplan = Dialplan::default();
    for line in text.lines() {
        let words = Vec::from_iter(line.splitn(4, ' '));
        let row = match words[..] {
            [_, "include", other] => pairs(&[("IncludeContext", other)]),
            [_, name, "hint", devices] => pairs(&[("Extension", name), ("Priority", "hint"), ("Application", devices)]),
            [_, name, application, data] => {
                pairs(&[("Extension", name), ("Application", application), ("AppData", data)])
            }
            _ => continue,
        };
        dialplan.add(words[0], &[Packet(row)]);
    }
    let endpoints = ENDPOINTS.map(|(name, context)| Endpoint {
        name: name.to_owned(),
        fields: Fields(pairs(&[("context", context), ("aors", name), ("allow", "(ulaw)")])),
        auth: Some(Fields(pairs(&[("username", name), ("password", "secret")]))),
        aor: Some(Fields(pairs(&[("max_contacts", "1"), ("remove_existing", "true")]))),
        ..Endpoint::default()
    });
    Listing {
        endpoints: endpoints.into(),
        dialplan,
    }
}

fn home(json: &str) -> Home {
    let mut home: Home = serde_json::from_str(json).expect("a home");
    home.context = "office".to_owned();
    home
}

fn survey(office: &Office, listing: &Listing, json: &str) -> Option<Found> {
    listing.survey(&office.map.snapshot().view(), &home(json)).ok()
}

/// With node 1 as the home of [`WRITTEN`].
fn adopted() -> Office {
    let office = Office::new();
    office.put("home", "n1", r#"{"context":"office"}"#);
    let found = survey(&office, &listing(WRITTEN), "{}").expect("a survey");
    let mirror = Mirror::of(&office.map.snapshot().view(), "n1", &home("{}"), &found.survey).expect("a plan");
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
fn only_a_way_outside_for_a_short_number_is_an_emergency_route() {
    let routes = |more: &str| {
        let text = WRITTEN
            .replace("outside _X. Dial", more)
            .replace("office 911", "office 9000");
        survey(&Office::new(), &listing(&text), "{}")
            .expect("a survey")
            .survey
            .emergency
    };
    assert_eq!(routes("outside _X. Dial"), ["911", "000", "999"]);
    assert_eq!(routes("office 999 Queue sales\noutside _9X. Dial"), [""; 0]);
    let marked = ["_NXXNXXXXXX", "_X.", "_93[35]"].map(|name| format!("outside {name} Set EMERGENCYROUTE=YES\n"));
    assert_eq!(routes(&marked.concat()).first().map(String::as_str), Some("_93[35]"));
}

#[test]
fn phones_groups_and_queues_are_published_but_no_way_outside() {
    let (office, listing) = (Office::new(), listing(WRITTEN));
    let published = |json| {
        let survey = survey(&office, &listing, json).expect("a survey").survey;
        let phones = survey
            .phones
            .into_iter()
            .map(|of| format!("{}={}", of.number, of.endpoint));
        Vec::from_iter(phones.chain(survey.services)).join(" ")
    };
    assert_eq!(listing.context_of_phones(), Some("office"));
    assert_eq!(published("{}"), "101=desk 102=102 400 600");
    assert_eq!(
        published(r#"{"hide":["102","4XX"],"publish":["601","911"]}"#),
        "101=desk 600 601"
    );
}

#[test]
fn an_endpoint_with_an_acl_does_not_roam() {
    let mut listing = listing(WRITTEN);
    listing.endpoints[0].fields.0.extend(pairs(&[("acl", "deny/permit")]));
    let phones = survey(&Office::new(), &listing, "{}").expect("a survey").survey.phones;
    assert_eq!(Vec::from_iter(phones.iter().map(|of| of.login.is_ok())), [false, true]);
}

#[test]
fn the_directory_precedes_an_outbound_pattern_and_replaces_no_own_number() {
    let office = adopted();
    let found = survey(&office, &listing(WRITTEN), "{}").expect("a survey");
    let (directory, conflicts) =
        Directory::of(&office.map.snapshot().view(), ("n1", &home("{}")), &found).expect("read");
    let own = directory.jumps.keys().filter(|(context, _)| context == "extensions");
    assert_eq!(
        Vec::from_iter(own.map(|(_, number)| number)),
        ["1001", "1002", "external_replaces"]
    );
    assert_eq!(
        conflicts,
        ["the federation's 1003 cannot be dialled here, because this dialplan has 1003 in extensions"]
    );
    assert_eq!(found.survey.emergency[0], "911");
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
    fn a_damaged_dialplan_puts_no_syntax_into_the_directory() {
        let (office, corpus) = (adopted(), [WRITTEN.as_bytes().to_vec()]);
        let words = [
            "include",
            "hint",
            "_",
            "[",
            "]",
            "-",
            ",",
            ";",
            "${",
            "EMERGENCYROUTE=YES",
            "Set",
            "\n",
        ];
        crate::fuzzing::fuzz("a home's dialplan", &corpus, &words, |bytes| {
            let Some(found) = survey(&office, &listing(&String::from_utf8_lossy(bytes)), "{}") else {
                return false;
            };
            let (directory, _) =
                Directory::of(&office.map.snapshot().view(), ("n1", &home("{}")), &found).expect("read");
            for ((context, extension), target) in &directory.jumps {
                let text = format!("{context}{extension}{}", target.replace("${EXTEN}", ""));
                assert!(
                    !text.contains([';', '$', '\r', '\n', '(', ')']) && !extension.contains(','),
                    "{text:?}"
                );
            }
            true
        });
    }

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
