//! Defines every queue in this Asterisk, so that any node can take over at once.
//!
//! `app_queue` reads queues only from files, and fed-node may not write Asterisk's. AMI writes the file instead.

use std::collections::BTreeMap;

use fed_core::{kinds::Queue, services::logged_in};

use crate::{
    ami::{Action, Ami, AmiError},
    services::{Fault, Services},
};

/// Precedes the ids of queues and rooms in Asterisk.
pub(super) const PREFIX: &str = "fed-";
const FILE: &str = "fed-queues.conf";

/// An AMI action has at most 128 headers, and a line takes four.
const LINES_PER_ACTION: usize = 28;

/// Options of a queue, with the strategy first.
type Section = Vec<(&'static str, String)>;

/// What Asterisk is known to hold of a queue.
#[derive(Default)]
struct Written {
    section: Section,
    paused: BTreeMap<String, bool>,
}

/// The queues in the file, by id.
pub(super) struct QueueFile(BTreeMap<String, Written>);

impl QueueFile {
    pub(super) async fn open(ami: &Ami) -> Result<Self, AmiError> {
        let listed = unless_refused(ami.send(Action::new("ListCategories").with("Filename", FILE)).await)?;
        let names = listed
            .iter()
            .flat_map(|packet| packet.headers())
            .filter(|(key, _)| key.starts_with("Category-"));
        let ids = names.filter_map(|(_, name)| name.strip_prefix(PREFIX));
        Ok(Self(ids.map(|id| (id.to_owned(), Written::default())).collect()))
    }

    /// Returns the queues that it deleted or recreated, whose callers are no longer served.
    pub(super) async fn sync(&mut self, services: &Services, ami: &Ami) -> Result<Vec<String>, Fault> {
        let snapshot = services.port.local();
        let queues: BTreeMap<_, _> = snapshot.view().records::<Queue>()?.into_iter().collect();
        let mut dropped = Vec::new();
        for (id, written) in &self.0 {
            // A reload cannot change a strategy to `linear`.
            let old = written.section.first();
            if queues
                .get(id)
                .is_none_or(|queue| old.is_some() && old != section(&queue.value).first())
            {
                write(ami, id, &[]).await?;
                dropped.push(id.clone());
            }
        }
        self.0.retain(|id, _| !dropped.contains(id));
        for (id, record) in &queues {
            let (queue, written) = (&record.value, self.0.entry(id.clone()).or_default());
            let section = section(queue);
            if written.section != section {
                queue.member.iter().for_each(|member| services.watch(member));
                write(ami, id, &section).await?;
                *written = Written {
                    section,
                    paused: BTreeMap::new(),
                };
            }
            // Logging out pauses the member too: a reload would reset every member's wrap-up time and statistics.
            let present = logged_in(&snapshot.view(), id, queue)?;
            for member in &queue.member {
                let paused = !present.contains(&(member.as_str(), false));
                if written.paused.insert(member.clone(), paused) != Some(paused) {
                    let pause = Action::new("QueuePause").with("Queue", format!("{PREFIX}{id}"));
                    ami.send(pause.with("Interface", interface(member)).with("Paused", paused))
                        .await?;
                }
            }
        }
        Ok(dropped)
    }
}

fn interface(member: &str) -> String {
    format!("Local/{member}@fed-agent/n")
}

fn section(queue: &Queue) -> Section {
    let strategy = match queue.strategy.as_str() {
        "in-order" => "linear",
        "round-robin" => "rrmemory",
        "least-recent" => "leastrecent",
        _ => "ringall",
    };
    let mut section = vec![
        ("strategy", strategy.to_owned()),
        ("timeout", queue.ring_timeout.to_string()),
        ("wrapuptime", queue.wrap_up.to_string()),
        ("maxlen", queue.max_callers.to_string()),
        ("retry", "1".to_owned()),
        ("ringinuse", "no".to_owned()),
        // With `ringall`, a later caller could otherwise ring every member before the first caller does.
        ("autofill", (strategy != "ringall").to_string()),
    ];
    section.extend(
        queue
            .member
            .iter()
            .map(|user| ("member", format!("{},0,{user},Fed:{user}", interface(user)))),
    );
    section
}

/// Replaces a queue's section, or deletes it if `section` is empty, and reloads only that queue.
async fn write(ami: &Ami, id: &str, section: &[(&'static str, String)]) -> Result<(), AmiError> {
    let name = format!("{PREFIX}{id}");
    let update = || {
        Action::new("UpdateConfig")
            .with("SrcFilename", FILE)
            .with("DstFilename", FILE)
    };
    let category = |verb: &str| update().with("Action-000000", verb).with("Cat-000000", &name);
    unless_refused(ami.send(Action::new("CreateConfig").with("Filename", FILE)).await)?;
    unless_refused(ami.send(category("DelCat")).await)?;
    if !section.is_empty() {
        ami.send(category("NewCat")).await?;
    }
    for lines in section.chunks(LINES_PER_ACTION) {
        let mut action = update();
        for (index, (option, value)) in lines.iter().enumerate() {
            for (key, text) in [("Action", "Append"), ("Cat", &name), ("Var", option), ("Value", value)] {
                action = action.with(format!("{key}-{index:06}"), text);
            }
        }
        ami.send(action).await?;
    }
    let reload = Action::new("QueueReload").with("Queue", &name);
    ami.send(reload.with("Parameters", "yes").with("Members", "yes"))
        .await
        .map(drop)
}

/// For actions that Asterisk refuses when there is nothing to do.
fn unless_refused<T>(result: Result<T, AmiError>) -> Result<Option<T>, AmiError> {
    match result {
        Err(AmiError::Refused { .. }) => Ok(None),
        other => other.map(Some),
    }
}
