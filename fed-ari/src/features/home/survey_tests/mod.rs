//! What a survey makes of each style of dialplan. The federation has the users 1001 to 1003.

mod directory;
mod emergency;
mod endpoints;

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
