//! Reads one of the two files, and plans the records that differ from the map.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use fed_ari::stanzas::ConfigFile;
use fed_core::kinds::{Kind, Mailbox, Queue, Schema};
use fed_node_base::config::refuse_open_file;
use fed_node_base::{Failure, Outcome, install};

use super::found::{Entry, Found};
use super::plan::plan;
use super::recordings::{Counts, Uploader};
use super::spool::Spool;
use super::{Options, mailboxes, queues};
use crate::client::Client;
use crate::client::records::{self, Fetched};
use crate::dialplan;
use crate::engine::{Draft, Plan, Problem};
use crate::import::directory::Directory;
use crate::notes::Notes;
use crate::sheet::{config, input};

const VOICEMAIL_CUT_OVER: &str = "to cut over, remove VoiceMail and VoiceMailMain from the dialplan, import once more, \
    move the spool folder away and restart Asterisk; `feature-codes add default` enables *97, and e-mail needs `smtp add`";
const QUEUE_CUT_OVER: &str = "to cut over, remove the extensions that call Queue; their other steps are not imported \
    (see `queue set --overflow` and `--mailbox`)";

/// `voicemail.conf` or `queues.conf`.
pub struct Source {
    schema: &'static Schema,
    path: PathBuf,
    /// Where its includes, `extensions.conf` and `asterisk.conf` are.
    folder: PathBuf,
    file: ConfigFile,
}

impl Source {
    /// `None` for a table, and for the kinds that have no such file.
    pub fn detect(schema: &'static Schema, path: &Path, bytes: &[u8]) -> Result<Option<Self>, String> {
        if ![Mailbox::NAME, Queue::NAME].contains(&schema.name) {
            return Ok(None);
        }
        let name = path.display().to_string();
        let text = match input::text(bytes, None) {
            Ok((text, _)) if config::is_config(&name, &text) => text,
            Ok(_) => return Ok(None),
            // No imported value is outside ASCII, so names in any encoding do no harm.
            Err(_) if !bytes.contains(&0) && config::is_config(&name, &String::from_utf8_lossy(bytes)) => {
                String::from_utf8_lossy(bytes).into_owned()
            }
            Err(_) => return Ok(None),
        };
        input::refuse_upload("voicemail.conf and queues.conf")?;
        let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty());
        let folder = folder.unwrap_or(Path::new(".")).to_owned();
        let (file, _) = config::parse(&name, &text, &folder, Some(encoding_rs::WINDOWS_1252))?;
        if let Some((included, line, why)) = file.problem() {
            let place = if included == name {
                "line "
            } else {
                &format!("{included}:")
            };
            return Err(format!("{place}{line}: {why}"));
        }
        let is_foreign = |option| file.objects().any(|section| section.option(option).is_some());
        if ["type", "exten"].into_iter().any(is_foreign) {
            return Err("this file has SIP objects or a dialplan: name voicemail.conf or queues.conf".to_owned());
        }
        let path = path.to_owned();
        Ok(Some(Self {
            schema,
            path,
            folder,
            file,
        }))
    }

    fn spool(&self, flags: &Options) -> Outcome<Spool> {
        if let Some(folder) = &flags.spool {
            let unusable =
                |error| Failure::usage(format!("--spool {}: {error}; nothing was changed", folder.display()));
            return folder.read_dir().map(|_| Spool(folder.clone())).map_err(unusable);
        }
        let main = install::parsed(&self.folder, "asterisk.conf").ok();
        let folder = main.and_then(|main| main.option("directories", "astspooldir"));
        let folder = Path::new(folder.as_deref().unwrap_or("/var/spool/asterisk"));
        Ok(Spool(folder.join("voicemail")))
    }

    fn mailboxes(&self, directory: &Directory, spool: &Spool) -> Found {
        let mut found = mailboxes::translate(&self.file, directory, &|mailbox| spool.pin(mailbox));
        let (defined, present) = (mailboxes::names(&self.file), spool.mailboxes());
        for mailbox in present.iter().filter(|mailbox| !defined.contains(*mailbox)) {
            found
                .notes
                .add("not imported, spool folders of mailboxes that the file lacks", mailbox);
        }
        if !found.entries.is_empty() {
            found.notes.say(VOICEMAIL_CUT_OVER);
            if !present.iter().any(|mailbox| defined.contains(mailbox)) {
                let folder = spool.0.display();
                found.notes.say(&format!(
                    "warning: {folder} has none of these mailboxes: name another with --spool"
                ));
            }
        }
        if ["odbcstorage", "imapserver"]
            .iter()
            .any(|key| self.file.option("general", key).is_some())
        {
            found.notes.say("not imported: messages in ODBC or IMAP storage");
        }
        if self.path.is_file() && refuse_open_file(&self.path).is_err() {
            found
                .notes
                .say(&format!("warning: {} is accessible to all users", self.path.display()));
        }
        found
    }

    fn queues(&self, directory: &Directory, stored: &[Fetched], flags: &Options) -> Outcome<Found> {
        let is_defined = |name: &str| queues::sections(&self.file).any(|queue| queue.name() == name);
        if let Some((name, _)) = flags.numbers.iter().find(|(name, _)| !is_defined(name)) {
            return Err(Failure::usage(format!(
                "--number: the file has no queue {name:?}; nothing was changed"
            )));
        }
        let dialplan = install::parsed(&self.folder, dialplan::FILE);
        let steps = dialplan.as_ref().map(dialplan::steps).unwrap_or_default();
        let numbers = queues::Numbers {
            given: &flags.numbers,
            existing: stored.iter().map(|queue| queue.id.as_str()).collect(),
            dialplan: &steps,
        };
        let mut found = queues::translate(&self.file, directory, &numbers);
        if let Err(why) = &dialplan {
            found.notes.say(&format!("the dialplan was not read: {why}"));
        }
        if !found.entries.is_empty() {
            found.notes.say(QUEUE_CUT_OVER);
        }
        Ok(found)
    }
}

/// A planned import.
pub struct Import {
    pub plan: Plan,
    /// `mailboxes` or `queues`.
    pub noun: &'static str,
    /// Entries that the federation cannot take; the notes have the reasons.
    pub skipped: usize,
    /// With each mailbox that is imported, and the number of messages that it takes.
    spool: Option<(Spool, Vec<(Entry, u64)>)>,
}

impl Source {
    pub async fn plan(&self, client: &Client, options: &Options, keep_going: bool) -> Outcome<Import> {
        let schema = self.schema;
        let spool = (schema.name == Mailbox::NAME)
            .then(|| self.spool(options))
            .transpose()?;
        let noun = if spool.is_some() { "mailboxes" } else { "queues" };
        let stored = records::list(client, schema, schema.has_secrets()).await?;
        let directory = Directory::read(client).await?;
        let mut found = match &spool {
            Some(spool) => self.mailboxes(&directory, spool),
            None => self.queues(&directory, &stored, options)?,
        };
        if self.file.runs_programs() {
            found.notes.say("not imported: the output of #exec, which is not run");
        }
        if found.entries.is_empty() && found.errors.is_empty() && found.skipped == 0 {
            found
                .notes
                .say(&format!("nothing to import: the file defines no {noun}"));
        }
        let compared = plan(schema, found.entries, &stored, options.update);
        let invalid = found
            .errors
            .into_iter()
            .chain(compared.invalid)
            .map(|why| Problem::invalid(0, "", why));
        let conflicts = compared.conflicts.into_iter().map(|why| Problem::conflict(0, "", why));
        let unchanged = compared.accepted.len() - compared.changes.len();
        let draft = Draft {
            changes: compared.changes,
            problems: invalid.chain(conflicts).collect(),
            notes: found.notes.lines_naming(usize::MAX),
            keep_going,
            ..Draft::default()
        };
        let plan = draft.check(client).await?.with_unchanged(unchanged);
        let with_quota = |mailbox: Entry| {
            let before = stored.iter().find(|record| record.id == mailbox.id);
            let quota_in = |body: &BTreeMap<String, serde_json::Value>| body.get("max_messages")?.as_u64();
            let quota = quota_in(&mailbox.body).or_else(|| quota_in(&before?.body));
            (mailbox, quota.unwrap_or(Mailbox::default().max_messages))
        };
        let imported = compared
            .accepted
            .into_iter()
            .filter(|entry| plan.problems.iter().all(|problem| problem.id != entry.id));
        let spool = spool.map(|spool| (spool, imported.map(with_quota).collect()));
        Ok(Import {
            plan,
            noun,
            skipped: found.skipped,
            spool,
        })
    }
}

impl Import {
    /// Uploads the messages and greetings once the plan is applied, and adds to its notes. `None` for queues.
    pub async fn recordings(&mut self, client: &Client, dry_run: bool) -> Outcome<Option<Counts>> {
        let Some((spool, mailboxes)) = &self.spool else {
            return Ok(None);
        };
        let mut notes = Notes::default();
        let mut uploader = Uploader {
            client,
            spool,
            dry_run,
            notes: &mut notes,
            counts: Counts::default(),
        };
        for (mailbox, quota) in mailboxes {
            uploader.import(mailbox, *quota).await?;
        }
        let counts = uploader.counts;
        self.plan.notes.extend(notes.lines_naming(usize::MAX));
        Ok(Some(counts))
    }
}
