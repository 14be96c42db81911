//! Defines every queue in this Asterisk, so that any node can take over at once.
//!
//! `app_queue` reads queues only from files, and fed-node may not write Asterisk's. AMI writes the file instead.

use std::collections::BTreeMap;

use fed_core::{kinds::Queue, services::logged_in};

use crate::{
    ami::{Action, Ami, AmiError},
    names::{PREFIX, QUEUES_FILE},
    render::music_class,
    runtime::{Fault, Services, config_file::ConfigFile},
};

const FILE: ConfigFile = ConfigFile(QUEUES_FILE);

/// Options of a queue, with the strategy first.
type Section = Vec<(&'static str, String)>;

/// What Asterisk is known to hold of a queue.
#[derive(Default)]
struct Written {
    section: Section,
    paused: BTreeMap<String, bool>,
    is_staffed: bool,
}

/// The queues in the file, by id.
pub(super) struct QueueFile(BTreeMap<String, Written>);

impl QueueFile {
    pub(super) async fn open(ami: &Ami) -> Result<Self, AmiError> {
        let names = FILE.sections(ami).await?;
        let ids = names.iter().filter_map(|name| name.strip_prefix(PREFIX));
        Ok(Self(ids.map(|id| (id.to_owned(), Written::default())).collect()))
    }

    /// Returns the queues whose callers must rejoin: it deleted or recreated them, or their last member has left.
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
            let mut section = section(queue);
            section.extend(music_class(&snapshot.view(), queue.music.as_deref())?.map(|class| ("musicclass", class)));
            if written.section != section {
                queue.member.iter().for_each(|member| services.watch(member));
                write(ami, id, &section).await?;
                *written = Written {
                    section,
                    paused: BTreeMap::new(),
                    is_staffed: written.is_staffed,
                };
            }
            // Logging out pauses the member too: a reload would reset every member's wrap-up time and statistics.
            let present = logged_in(&snapshot.view(), id, queue)?;
            let is_staffed = !queue.overflows() || !super::is_deserted(&snapshot, id, queue)?;
            if std::mem::replace(&mut written.is_staffed, is_staffed) && !is_staffed {
                dropped.push(id.clone());
            }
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

/// With option `m` a hold passes through, so that it plays no music into a room.
fn interface(member: &str) -> String {
    format!("Local/{member}@fed-agent/nm")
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
        ("membergosub", "fed-queue-answered".to_owned()),
    ];
    if queue.announce_position > 0 {
        let seconds = queue.announce_position.to_string();
        section.extend([
            ("announce-position", "yes".to_owned()),
            ("announce-frequency", seconds.clone()),
            ("min-announce-frequency", seconds),
        ]);
    }
    let keys = queue
        .exit_key
        .iter()
        .map(|key| key.replace('*', "star").replace('#', "hash"));
    section.extend(keys.map(|key| ("context", format!("fed-queue-key-{key}"))));
    section.extend(queue.member.iter().map(|user| {
        (
            "member",
            format!("{},{},{user},Fed:{user}", interface(user), queue.priority_of(user) - 1),
        )
    }));
    section
}

/// Replaces a queue's section, or deletes it if `section` is empty, and reloads only that queue.
async fn write(ami: &Ami, id: &str, section: &[(&'static str, String)]) -> Result<(), AmiError> {
    let name = format!("{PREFIX}{id}");
    FILE.replace(ami, &name, section).await?;
    let reload = Action::new("QueueReload").with("Queue", &name);
    ami.send(reload.with("Parameters", "yes").with("Members", "yes"))
        .await
        .map(drop)
}
