//! Checks the story of each call, and the voices in its recordings, against what the model has said about it.

use std::collections::BTreeSet;
use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use fed_tests::phone::Tone;
use serde_json::Value;

use crate::action::Party;
use crate::check::{Failure, Promise, within_deadline};
use crate::play::Run;
use crate::stream::{Expected, Stream, phone_of};

/// A recording of less than a second is dropped.
const RECORDED: Duration = Duration::from_millis(1_500);
/// Frames of 20 ms in which a voice counts as present.
const FRAMES: usize = 10;
/// Of a WAV file.
const HEADER: usize = 58;

fn texts(list: &Value) -> impl Iterator<Item = &str> {
    list.as_array().into_iter().flatten().filter_map(Value::as_str)
}

impl Run<'_> {
    pub(crate) fn check_stories(&self) -> Result<(), Failure> {
        let Some(stream) = &self.stream else { return Ok(()) };
        let mut left = BTreeSet::from_iter(stream.ended.keys());
        while let Some(id) = left.pop_first() {
            within_deadline(Duration::ZERO, || {
                let told = self.check_story(stream, id);
                let told = told.map_err(|why| Failure::new(Promise::Stories, format!("the call {id}: {why:#}")))?;
                left.retain(|other| !told.contains(other));
                Ok(())
            })?;
        }
        Ok(())
    }

    /// Returns the ids of the calls that the story covers.
    fn check_story(&self, stream: &Stream, id: &str) -> Result<Vec<String>> {
        let story = self.office.host(1).node()?.json(&["call", "show", id])?;
        let last = story["call_id"].as_str().context("no id")?;
        let ids = Vec::from_iter(texts(&story["joined_ids"]).chain([last]).map(str::to_owned));
        let calls = Vec::from_iter(ids.iter().filter_map(|id| stream.expected.get(id)));
        let (outcome, steps) = (&story["outcome"], story["steps"].as_array().context("no steps")?);
        let told = Vec::from_iter(steps.iter().map(|step| &step["text"]));
        let (account, ended) = (&story["account"], stream.ended.get(last).context("no last event")?);
        ensure!(
            *outcome == ended["outcome"] && *account == ended["account"],
            "{account}, unlike its event {}: {told:?}",
            ended["account"]
        );
        for (kind, party) in calls.iter().flat_map(|call| &call.steps) {
            let is_it = |step: &Value| step["kind"] == *kind && phone_of(self.office, &step["party"]) == *party;
            ensure!(steps.iter().any(is_it), "no step {kind} of {party} in {told:?}");
        }
        if calls.iter().any(|call| call.is_ambiguous) {
            return Ok(ids);
        }
        // A room, a page or an intercom call has no pair that talks.
        let talkers = stream.expected.get(last).and_then(|call| call.talkers);
        for (field, pair) in ["answered_by", "spoke_last"]
            .into_iter()
            .zip(talkers.into_iter().flatten())
        {
            let party = Some(&account[field]).filter(|party| party.is_object());
            let is_right = party.is_some_and(|party| pair.contains(&phone_of(self.office, party)));
            ensure!(is_right, "{field} is none of {pair:?} in {account}: {told:?}");
        }
        let is_emergency = calls.iter().any(|call| call.is_emergency);
        ensure!(
            is_emergency == steps.iter().any(|step| step["kind"] == "emergency"),
            "is_emergency is {is_emergency}, unlike in {told:?}"
        );
        let is_refused = calls.iter().all(|call| !call.is_answered);
        ensure!(
            !is_refused || account["answered_by"].is_null() && account["talk_seconds"] == 0,
            "nobody has answered, unlike in {account}: {told:?}"
        );
        let has_rung = calls
            .iter()
            .flat_map(|call| &call.steps)
            .any(|(kind, _)| *kind == "ringing");
        let right = match (
            calls.iter().any(|call| call.is_answered),
            calls.iter().any(|call| call.is_waiting),
        ) {
            (true, _) => &["answered"][..],
            (false, true) => &["abandoned"],
            (false, false) if has_rung => &["missed", "voicemail"],
            (false, false) => &["missed", "voicemail", "failed"],
        };
        ensure!(
            right.iter().any(|right| outcome == right),
            "{outcome} instead of {right:?}: {told:?}"
        );
        self.check_voices(&story, &calls, stream.has_pause).map(|()| ids)
    }

    fn check_voices(&self, story: &Value, calls: &[&Expected], has_pause: bool) -> Result<()> {
        let mut frames = Vec::new();
        for id in texts(&story["recordings"]) {
            let file = self.office.lab().folder().join(format!("{id}.wav"));
            self.office
                .host(2)
                .node()?
                .run(&["recording", "save", id, &file.display().to_string()])?;
            frames.extend(
                fs::read(&file)?[HEADER..]
                    .as_chunks::<160>()
                    .0
                    .iter()
                    .map(|frame| Tone::in_ulaw(frame)),
            );
            fs::remove_file(file)?;
        }
        let are_heard = |voices: &[Party]| {
            let has_all = |tones: &&BTreeSet<Tone>| voices.iter().all(|voice| tones.contains(&Tone(*voice as usize)));
            frames.iter().filter(has_all).count() >= FRAMES
        };
        for stranger in Party::ALL
            .into_iter()
            .filter(|party| calls.iter().all(|call| !call.voices.contains(party)))
        {
            ensure!(
                !are_heard(&[stranger]),
                "{stranger} is in {}, but was not in the call",
                story["recordings"]
            );
        }
        for (pair, talked) in calls.iter().flat_map(|call| &call.recorded).filter(|_| !has_pause) {
            ensure!(
                *talked < RECORDED || are_heard(pair),
                "{pair:?} talked for {talked:.1?}, but not in {}",
                story["recordings"]
            );
        }
        Ok(())
    }
}
