//! Homes: the answers that `adopt` takes, and the check that no question or conflict is open.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use fed_core::features::home::{DOES_NOT_ROAM, Home, NO_NUMBER, is_number};
use fed_core::kinds::{Body, Schema};
use fed_node_base::{Failure, Outcome};
use fed_proto::client as pb;
use fed_proto::client::homes_client::HomesClient;
use serde_json::json;
use tokio::time::{Instant, sleep, timeout};

use super::Feature;
use crate::client::records;
use crate::doctor::{Finding, Known, Probe, fail, ok, skipped, warn};
use crate::sheet::input::{self, Content};
use crate::sheet::{self, Sheet, Unreadable};

pub(super) const FEATURE: Feature = Feature::checking(&[Probe {
    name: "home",
    why: "the other servers cannot reach what is not adopted, and visitors need this server's emergency numbers",
    run: |known| Box::pin(check(known)),
}]);

const TIMEOUT: Duration = Duration::from_secs(60);
/// The mirror follows a reload or a change within this time.
const SETTLING: Duration = Duration::from_secs(5);
const LISTED: usize = 20;
const COLUMNS: [&str; 2] = ["endpoint", "number"];

/// What `adopt` adds to the lists of the stored record.
#[derive(Clone, Debug, Default)]
pub struct Answers {
    /// An empty number forgets the answer.
    extensions: BTreeMap<String, String>,
    not_emergency: Vec<String>,
    elsewhere: Vec<String>,
}

impl Answers {
    /// `extensions` has the values of `--extension`.
    pub fn new(extensions: &[String], not_emergency: Vec<String>, elsewhere: Vec<String>) -> Result<Self, String> {
        let mut answers = Self {
            extensions: BTreeMap::new(),
            not_emergency,
            elsewhere,
        };
        for text in extensions {
            let parts = text.split_once('=').ok_or_else(|| "write ENDPOINT=NUMBER".to_owned());
            let added = parts.and_then(|(endpoint, number)| answers.add(endpoint, number));
            added.map_err(|why| format!("--extension {text:?}: {why}"))?;
        }
        Ok(answers)
    }

    fn add(&mut self, endpoint: &str, number: &str) -> Result<(), String> {
        let (endpoint, number) = (endpoint.trim(), number.trim().to_ascii_lowercase());
        if endpoint.is_empty() {
            return Err("the endpoint is empty".to_owned());
        } else if !["", NO_NUMBER].contains(&number.as_str()) && (!is_number(&number) || number.starts_with('*')) {
            return Err(format!(
                "{:?} is no number: use digits, optionally after +, or {NO_NUMBER}",
                format!("{number:.40}")
            ));
        }
        match self.extensions.insert(endpoint.to_owned(), number.clone()) {
            Some(other) if other != number => Err(format!("{endpoint:?} has the number {other} already")),
            _ => Ok(()),
        }
    }

    /// Adds the rows of a table. Returns what the reader has skipped or assumed.
    pub fn read(&mut self, file: &Path) -> Outcome<Vec<String>> {
        let bytes = input::read(file).map_err(|why| Failure::usage(format!("{}: {why}", file.display())))?;
        let rows = input::decode(bytes, None).and_then(|(content, _)| self.add_rows(&content));
        rows.map_err(|Unreadable { line, why }| {
            Failure::usage(format!("{}, line {line}: {why}; nothing was changed", file.display()))
        })
    }

    fn add_rows(&mut self, content: &Content) -> Result<Vec<String>, Unreadable> {
        let mut sheet = Sheet::read(content, &COLUMNS)?;
        if sheet.column("number").is_none() {
            sheet
                .header
                .iter_mut()
                .filter(|name| sheet::key(name) == "extension")
                .for_each(|name| "number".clone_into(name));
        }
        sheet.check_header(&COLUMNS)?;
        sheet.unused(&COLUMNS)?;
        let lacking = || Unreadable::new(sheet.header_line, "the columns are endpoint,number");
        let columns = sheet
            .column(COLUMNS[0])
            .zip(sheet.column(COLUMNS[1]))
            .ok_or_else(lacking)?;
        for row in &sheet.rows {
            let cell = |at, name| row.get(at, name).map(sheet::unescape);
            let added = row.defect.clone().map_or(Ok(()), Err).and_then(|()| {
                match (cell(columns.0, COLUMNS[0])?, cell(columns.1, COLUMNS[1])?) {
                    (_, number) if number.trim().is_empty() => {
                        Err(format!("the number is empty: write it, or {NO_NUMBER}"))
                    }
                    (endpoint, number) => self.add(endpoint, number),
                }
            });
            added.map_err(|why| Unreadable::new(row.line, why))?;
        }
        match sheet.rows.is_empty() {
            true => Err(Unreadable::new(sheet.header_line, "the table has no rows")),
            false => Ok(sheet.notes),
        }
    }

    /// Adds the fields that differ from the stored record to `changes`. The later answer about a number wins.
    pub fn merge(self, stored: Option<&Body>, changes: &mut Body) {
        let read = |body: &Body| serde_json::from_value::<Home>(json!(body)).unwrap_or_default();
        let (stored, stated) = (stored.map(read).unwrap_or_default(), read(changes).emergency);
        let mut home = stored.clone();
        home.extension.extend(self.extensions);
        home.extension.retain(|_, number| !number.is_empty());
        home.not_emergency.retain(|number| !stated.contains(number));
        home.emergency.retain(|number| !self.not_emergency.contains(number));
        for (list, added) in [
            (&mut home.not_emergency, self.not_emergency),
            (&mut home.elsewhere, self.elsewhere),
        ] {
            for number in added {
                list.extend((!list.contains(&number)).then_some(number));
            }
        }
        let (stored, home) = (json!(stored), json!(home));
        for (name, value) in home
            .as_object()
            .into_iter()
            .flatten()
            .filter(|(name, value)| stored[*name] != **value)
        {
            changes.entry(name.clone()).or_insert_with(|| value.clone());
        }
    }
}

/// `None` if this server is no home.
async fn check(known: &Known) -> Option<Finding> {
    let (client, node) = known.client.as_ref().zip(known.facts.node.as_ref().ok())?;
    let stored = records::get(client, Schema::of::<Home>(), &node.status.node_name);
    timeout(TIMEOUT / 20, stored).await.ok()?.ok()?;
    let mut homes = HomesClient::new(client.channel());
    let settled = async {
        let deadline = Instant::now() + SETTLING;
        loop {
            let survey = homes.survey_home(pb::SurveyHomeRequest::default()).await?.into_inner();
            if survey.pending == 0 || Instant::now() >= deadline {
                return Ok::<_, tonic::Status>(survey);
            }
            sleep(SETTLING / 10).await;
        }
    };
    Some(match timeout(TIMEOUT, settled).await {
        Ok(Ok(survey)) => judge(&survey),
        Ok(Err(status)) if status.code() == tonic::Code::FailedPrecondition => fail(
            format!("its mirror is not kept: {}", status.message()),
            "fed-node adopt --dry-run",
        ),
        Ok(Err(status)) => skipped(status.message()),
        Err(_) => skipped("the node does not answer"),
    })
}

fn judge(survey: &pb::SurveyHomeReply) -> Finding {
    let (staying, conflicts): (Vec<_>, Vec<_>) = survey.conflicts.iter().partition(|text| text.contains(DOES_NOT_ROAM));
    let none = "no emergency number is known here, so visitors' calls leave at their homes; name one with --emergency";
    let behind = (survey.pending > 0).then(|| {
        format!(
            "{} part(s) of this home are not in effect, so calls to or from other servers can fail; see `fed-node logs \
             --level warn`",
            survey.pending
        )
    });
    let open = behind
        .iter()
        .chain(&survey.obstacles)
        .chain(&survey.questions)
        .chain(conflicts)
        .map(String::as_str);
    let open = Vec::from_iter(open.chain(survey.emergency.is_empty().then_some(none)));
    if open.is_empty() {
        let (phones, trunks) = (
            survey.numbers.iter().filter(|of| !of.endpoint.is_empty()).count(),
            survey.trunks.len(),
        );
        return ok(format!(
            "every endpoint is accounted for; extensions: {phones}, not roaming: {}, trunks: {trunks}",
            staying.len()
        ));
    }
    let more = (open.len() > LISTED).then(|| format!("and {} more", open.len() - LISTED));
    let lines = Vec::from_iter(open.into_iter().take(LISTED).chain(more.as_deref()));
    warn(
        lines.join("\n      "),
        "as each line says; `fed-node adopt --dry-run` shows all",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(text: &str) -> Result<String, String> {
        let mut answers = Answers::default();
        let read = answers.add_rows(&Content::Text(text.to_owned()));
        read.map_err(|error| format!("{}: {}", error.line, error.why))?;
        Ok(json!(answers.extensions).to_string())
    }

    #[test]
    fn a_mirror_that_stays_behind_is_not_ok() {
        let mut survey = pb::SurveyHomeReply::default();
        survey.emergency.push(pb::HomeEmergencyNumber::default());
        assert_eq!(judge(&survey).grade, crate::doctor::Grade::Ok);
        survey.pending = 2;
        assert!(judge(&survey).seen.starts_with("2 part(s)"));
    }

    #[test]
    fn a_table_gives_answers_or_names_the_wrong_line() {
        let expected = Ok(r#"{"door":"none","hall":"+4930"}"#.to_owned());
        assert_eq!(
            table("Name;Extension;Endpoint\nHall; +4930 ;hall\nDoor;None;door\n"),
            expected
        );
        for (text, error) in [
            (
                "endpoint,number\nhall,201\nhall,202",
                r#"3: "hall" has the number 201 already"#,
            ),
            ("endpoint,number\nhall,4.93E+11", "2: \"4.93e+11\" is no number"),
            ("endpoint,number\nhall,", "2: the number is empty"),
            ("hall,201\ndoor,202", "no header was found"),
            ("endpoint,number\n", "the table has no rows"),
        ] {
            assert!(
                table(text).is_err_and(|why| why.contains(error)),
                "{text}: {:?}",
                table(text)
            );
        }
    }

    #[test]
    fn answers_add_to_the_stored_ones_and_the_later_one_wins() {
        let body = |json: &str| serde_json::from_str::<Body>(json).unwrap();
        let stored =
            body(r#"{"context":"a","emergency":["911","110"],"extension":{"a":"1","b":"2"},"not_emergency":["999"]}"#);
        let merged = |extensions: &[String], not: &[&str], changes| {
            let (not, mut changes) = (Vec::from_iter(not.iter().map(|of| (*of).to_owned())), body(changes));
            Answers::new(extensions, not, Vec::new())
                .unwrap()
                .merge(Some(&stored), &mut changes);
            json!(changes).to_string()
        };
        assert_eq!(merged(&[], &[], "{}"), "{}");
        assert_eq!(
            merged(&["b=".to_owned(), "c=3".to_owned()], &[], "{}"),
            r#"{"extension":{"a":"1","c":"3"}}"#
        );
        assert_eq!(
            merged(&[], &["110"], "{}"),
            r#"{"emergency":["911"],"not_emergency":["999","110"]}"#
        );
        assert_eq!(
            merged(&[], &[], r#"{"emergency":["999"]}"#),
            r#"{"emergency":["999"],"not_emergency":[]}"#
        );
    }

    mod fuzz {
        #[test]
        fn a_damaged_table_gives_numbers_or_an_error() {
            let corpus = [b"endpoint,number\nhall,+4930\ndoor,none\n".to_vec()];
            crate::fuzzing::fuzz("a table of extensions", &corpus, &[";", "\"", "\n", "="], |bytes| {
                super::table(&String::from_utf8_lossy(bytes)).is_ok()
            });
        }
    }
}
