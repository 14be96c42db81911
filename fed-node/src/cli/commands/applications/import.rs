//! Checks a whole file, then writes the records that differ from the map, then the recordings.

use std::path::{Path, PathBuf};

use fed_ari::stanzas::ConfigFile;
use fed_core::kinds::{Kind, Mailbox, Queue, Schema};
use fed_node_admin::client::Client;
use fed_node_admin::client::reads::{all_devices, all_users};
use fed_node_admin::client::ready::wait_for_asterisks;
use fed_node_admin::client::records::{self, Fetched};
use fed_node_admin::dialplan;
use fed_node_admin::notes::Notes;
use fed_node_admin::sheet::{config, input};
use fed_node_base::codes::Code;
use fed_node_base::config::refuse_open_file;
use fed_node_base::{Exit, Failure, Outcome, install, talk};
use fed_proto::client as pb;

use super::directory::Directory;
use super::found::{Entry, Found};
use super::plan::plan;
use super::recordings::{Counts, Uploader};
use super::report::Imported;
use super::spool::Spool;
use super::{Flags, mailboxes, queues};
use crate::cli::{ChangeView, Intent, print};

/// So many of the largest records fit into a log entry.
const BATCH: usize = 16;
const READY: std::time::Duration = std::time::Duration::from_secs(10);
const VOICEMAIL_CUT_OVER: &str = "to cut over, remove VoiceMail and VoiceMailMain from the dialplan, import once more, \
    move the spool folder away and restart Asterisk; `feature-codes add default` enables *97, and e-mail needs `smtp add`";
const QUEUE_CUT_OVER: &str = "to cut over, remove the extensions that call Queue; their other steps are not imported \
    (see `queue set --overflow` and `--mailbox`)";

/// `voicemail.conf` or `queues.conf`.
pub(in super::super) struct Source {
    schema: &'static Schema,
    path: PathBuf,
    /// Where its includes, `extensions.conf` and `asterisk.conf` are.
    folder: PathBuf,
    file: ConfigFile,
}

impl Source {
    /// `None` for a table, and for the kinds that have no such file.
    pub(in super::super) fn detect(schema: &'static Schema, path: &Path, bytes: &[u8]) -> Result<Option<Self>, String> {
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

    fn spool(&self, flags: &Flags) -> Outcome<Spool> {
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

    fn queues(&self, directory: &Directory, stored: &[Fetched], flags: &Flags) -> Outcome<Found> {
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

pub(in super::super) async fn import(client: &Client, source: &Source, flags: &Flags, intent: Intent) -> Outcome {
    let schema = source.schema;
    let spool = (schema.name == Mailbox::NAME)
        .then(|| source.spool(flags))
        .transpose()?;
    let noun = if spool.is_some() { "mailboxes" } else { "queues" };
    let stored = records::list(client, schema, schema.has_secrets()).await?;
    let directory = Directory::new(
        all_users(client).await?.into_iter().filter_map(|record| record.user),
        all_devices(client, "", false)
            .await?
            .into_iter()
            .filter_map(|record| record.device),
    );
    let mut found = match &spool {
        Some(spool) => source.mailboxes(&directory, spool),
        None => source.queues(&directory, &stored, flags)?,
    };
    if source.file.runs_programs() {
        found.notes.say("not imported: the output of #exec, which is not run");
    }
    if found.entries.is_empty() && found.errors.is_empty() && found.skipped == 0 {
        found
            .notes
            .say(&format!("nothing to import: the file defines no {noun}"));
    }
    let plan = plan(schema, found.entries, &stored, flags.update);
    let is_valid = found.errors.is_empty() && plan.invalid.is_empty();
    let errors = [found.errors, plan.invalid, plan.conflicts].concat();
    if !errors.is_empty() && !flags.keep_going {
        let exit = if is_valid { Exit::Refused } else { Exit::Usage };
        return Err(stopped(
            exit,
            errors,
            "nothing was changed; --keep-going imports the others",
        ));
    }

    // The node checks every batch before any is written.
    let changes = write(client, &plan.puts, true).await?;
    let mut counts = None;
    if !intent.dry_run {
        write(client, &plan.puts, false).await.map_err(interrupted)?;
    }
    if let Some(spool) = &spool {
        let imported = recordings(client, spool, &plan.accepted, &stored, &mut found.notes, intent);
        counts = Some(imported.await.map_err(interrupted)?);
    }
    let failed = counts.as_ref().map_or(0, |counts| counts.failed);
    let done = Imported {
        noun,
        details: flags.details,
        added: plan.added,
        changed: plan.puts.len() - plan.added,
        unchanged: plan.accepted.len() - plan.puts.len(),
        skipped: found.skipped,
        wrong: errors.len(),
        recordings: counts,
        dry_run: intent.dry_run,
        changes: if intent.dry_run { changes } else { Vec::new() },
        notes: found.notes.lines_naming(usize::MAX),
    };
    for note in &done.notes {
        talk!("{note}");
    }
    print(intent.output, &done)?;
    if errors.is_empty() && failed == 0 {
        return Ok(());
    }
    Err(stopped(
        Exit::Failed,
        errors,
        "the import is incomplete: see the lines above",
    ))
}

/// Writes in batches and waits for the Asterisks. A dry run returns what would change instead.
async fn write(client: &Client, puts: &[pb::record_write::What], dry_run: bool) -> Outcome<Vec<ChangeView>> {
    let (mut changes, mut revision) = (Vec::new(), None);
    for batch in puts.chunks(BATCH) {
        let request = pb::WriteManyRequest {
            dry_run,
            ..Default::default()
        };
        let reply = records::write(client, request, batch.to_vec()).await?.into_inner();
        changes.extend(
            reply
                .would
                .unwrap_or_default()
                .changes
                .into_iter()
                .map(ChangeView::from),
        );
        revision = reply.results.last().map(|result| result.revision);
    }
    if let Some(revision) = revision {
        wait_for_asterisks(client, revision, Vec::new(), READY).await;
    }
    Ok(changes)
}

async fn recordings(
    client: &Client,
    spool: &Spool,
    mailboxes: &[Entry],
    stored: &[Fetched],
    notes: &mut Notes,
    intent: Intent,
) -> Outcome<Counts> {
    let mut uploader = Uploader {
        client,
        spool,
        dry_run: intent.dry_run,
        notes,
        counts: Counts::default(),
    };
    for mailbox in mailboxes {
        let before = stored.iter().find(|record| record.id == mailbox.id);
        let mut bodies = [&mailbox.body].into_iter().chain(before.map(|record| &record.body));
        let quota = bodies.find_map(|body| body.get("max_messages")?.as_u64());
        uploader
            .import(mailbox, quota.unwrap_or(Mailbox::default().max_messages))
            .await?;
    }
    Ok(uploader.counts)
}

fn stopped(exit: Exit, mut lines: Vec<String>, outcome: &str) -> Failure {
    lines.push(outcome.to_owned());
    Failure::new(exit, lines.join("\n")).coded(Code::ImportStopped)
}

/// The exit code of `failure` may promise that nothing was changed.
fn interrupted(failure: Failure) -> Failure {
    stopped(
        Exit::Failed,
        vec![failure.message],
        "the import is incomplete: run it again to write the rest",
    )
}
