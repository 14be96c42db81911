//! `backup restore`: a new federation that begins with the users, devices and settings of a backup.

use std::fs::File;
use std::path::Path;

use data_encoding::HEXLOWER;
use fed_core::command::{Command, Expect, Reply};
use fed_core::ids::TokenId;
use fed_core::kinds::{RecordCommand, Schema, SmtpServer, Trunk, VoiceMessage};
use fed_core::kv::StoreError;
use fed_core::map::{FederationMap, MapView};
use fed_core::records::setting;
use fed_node_base::config::{Config, Secret};
use fed_node_base::datadir::owner;
use fed_node_base::{Exit, Failure, Outcome, identity, talk};
use fed_node_daemon::backup::file::{Opened, at, at_path};
use fed_node_daemon::backup::head::Head;
use fed_node_daemon::backup::rehearsal;
use fed_node_daemon::security;
use fed_raft::{Backup, BackupError};
use serde::Serialize;

use super::read::warn_of_missing;
use super::{RestoreArgs, key_of};
use crate::cli::commands::init;
use crate::cli::{Intent, Show, print, table, tell_made};

/// What a restored federation is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    Production,
    Rehearsal,
}

impl Purpose {
    /// Says whether the restored federation will contact providers and mail servers.
    fn announce(self, backup: &Backup) {
        let has = |schema| MapView::new(backup).record_count(schema) != Ok(0);
        if self == Self::Rehearsal {
            talk!("rehearsal: no trunk runs, the mail servers are removed, and no scheduled backups are made");
        } else if has(Schema::of::<Trunk>()) || has(Schema::of::<SmtpServer>()) {
            talk!(
                "note: once started, the restored federation registers its trunks and sends the e-mail that is due; \
                 to test a backup, restore it with --rehearsal"
            );
        }
    }
}

#[derive(Debug, Serialize)]
struct Restored {
    data_dir: String,
    federation: String,
    node: u64,
    join: String,
    tokens_revoked: usize,
    rehearsal: bool,
    from: Head,
}

impl Show for Restored {
    fn text(&self) -> String {
        format!(
            "created federation {} with node {} in {} from {} ({})\n\
             {}\n\
             start it with `fed-node setup`, or `fed-node run` without systemd; to add nodes with empty data folders: {}",
            self.federation,
            self.node,
            self.data_dir,
            self.from.summary(),
            self.from.made_at,
            tokens_are_gone(self.tokens_revoked),
            self.join
        )
    }
}

pub(in crate::cli) fn extend(root: clap::Command) -> clap::Command {
    table::extend_at(root, &["backup", "restore"], |command| {
        let flag = clap::Arg::new("rehearsal")
            .long("rehearsal")
            .action(clap::ArgAction::SetTrue)
            .help_heading(None::<&str>);
        command.arg(
            flag.help("Test the backup: the new federation runs no trunks, sends no mail and schedules no backups"),
        )
    })
}

pub(in crate::cli) fn select(matches: &clap::ArgMatches) -> Option<RestoreArgs> {
    table::arguments(table::below(matches, &["backup", "restore"]).filter(|own| own.get_flag("rehearsal"))?).ok()
}

pub(in crate::cli) async fn execute(call: &table::Invocation<'_>, args: RestoreArgs) -> Outcome {
    fed_node_base::datadir::temporary::clear_when_interrupted()?;
    restore_command(Purpose::Rehearsal, &call.config(&args.flags)?, &args, call.intent)
}

fn tokens_are_gone(count: usize) -> String {
    format!(
        "its {count} tokens are not restored, as some may have been revoked since: create new ones with `fed-node \
         token create`"
    )
}

/// The tokens of a backup: those that were revoked after it was made would be good again.
fn tokens(backup: &Backup) -> Result<Vec<TokenId>, StoreError> {
    let tokens = MapView::new(backup).tokens(None, usize::MAX)?;
    Ok(tokens.into_iter().map(|record| record.value.id).collect())
}

/// What must not outlive the old federation: its nodes, with their sessions and bindings, and its tokens. The capabilities of the
/// new one are signed with a key of its own.
fn first_changes(backup: &Backup) -> Result<Vec<Command>, StoreError> {
    let nodes = MapView::new(backup).nodes()?;
    let mut changes: Vec<Command> = nodes
        .into_iter()
        .map(|record| Command::DeleteNode { id: record.value.id })
        .collect();
    changes.extend(tokens(backup)?.into_iter().map(|id| Command::RevokeToken { id }));
    changes.push(Command::PutSetting {
        key: setting::CAPABILITY_KEY.to_owned(),
        value: HEXLOWER.encode(&rand::random::<[u8; 32]>()).into(),
        expect: Expect::Any,
    });
    Ok(changes)
}

/// Makes the data folder of the first node of a new federation from `file`, which is the one at `path`. Everything of the backup is read and checked
/// before.
///
/// # Errors
/// When the backup is not whole or the folder is taken; nothing was made then.
pub fn restore(config: &Config, file: File, path: &Path, key: &Secret, intent: Intent) -> Outcome {
    restore_for(Purpose::Production, config, file, path, key, intent)
}

/// `backup restore`
pub(crate) fn restore_command(purpose: Purpose, config: &Config, args: &RestoreArgs, intent: Intent) -> Outcome {
    let key = key_of(args.key_file.as_deref(), config.backup.key_file.as_deref(), false)?;
    let file = at_path(&args.file)?;
    // The key and often the backup belong to root; what is made of them belongs to the node.
    owner::as_owner(&config.data_dir, || {
        restore_for(purpose, config, file, &args.file, &key, intent)
    })
}

fn restore_for(purpose: Purpose, config: &Config, file: File, path: &Path, key: &Secret, intent: Intent) -> Outcome {
    let cluster = fed_node_base::datadir::cluster_dir(&config.data_dir);
    if let Some(owner) = fed_raft::inspect(&cluster).map_err(|error| init::start_failure(&error))? {
        return Err(Failure::usage(format!(
            "{} already belongs to node {}: a backup is restored into an empty data folder; choose one with --data-dir",
            config.data_dir.display(),
            owner.node
        )));
    }
    if intent.dry_run {
        let opened = Opened::unpack(file, path, key, &std::env::temp_dir())?;
        opened.verify(path)?;
        warn_of_missing(&opened.audio.missing);
        purpose.announce(&opened.backup);
        let tokens = tokens(&opened.backup).map_err(|error| at(path, &error))?.len();
        let fields = vec![
            ("from", opened.head.summary()),
            ("created at", opened.head.made_at.clone()),
            ("tokens", tokens_are_gone(tokens)),
        ];
        let object = format!("a new federation in {}", config.data_dir.display());
        return tell_made(intent.output, object, fields);
    }
    // Whatever comes in between, the data folder is a node's only when all of it is there.
    let folder_made = init::NewFolder::make(&config.data_dir)?;
    let workplace = init::begin(&config.data_dir)?;
    let opened = Opened::unpack_with_audio(file, path, key, workplace.path())?;
    opened.verify(path)?;
    warn_of_missing(&opened.audio.missing);
    purpose.announce(&opened.backup);
    let tokens = tokens(&opened.backup).map_err(|error| at(path, &error))?.len();
    intent.confirm(&format!(
        "Create a new federation in {} from {} of {}?",
        config.data_dir.display(),
        opened.head.summary(),
        opened.head.made_at
    ))?;
    let mut changes = first_changes(&opened.backup).map_err(|error| at(path, &error))?;
    for id in &opened.audio.deleted {
        changes.push(RecordCommand::delete::<VoiceMessage>(id, Expect::Any).into());
    }
    if purpose == Purpose::Rehearsal {
        changes.extend(rehearsal::isolate(&MapView::new(&opened.backup)).map_err(|error| at(path, &error))?);
    }
    let restored = fed_raft::restore(&workplace.raft_config(config), &opened.backup, &FederationMap, changes);
    let restored = restored.map_err(|error| match error {
        BackupError::Start(error) => init::start_failure(&error),
        error => Failure::new(Exit::Failed, error),
    })?;
    if let Some(why) = restored.replies.iter().find_map(|reply| match reply {
        Reply::Refused(why) => Some(why),
        _ => None,
    }) {
        return Err(at(
            path,
            &format!("failed to prepare the restored map: {why}; use another backup"),
        ));
    }
    opened
        .audio
        .restore(&config.data_dir)
        .map_err(|error| at(&config.data_dir, &error))?;
    init::adopt_cluster_key(&config.data_dir, opened.cluster_key.as_deref())?;
    identity::found(config, &restored.identity).map_err(|error| Failure::of(Exit::Usage, &error))?;
    let note = format!(
        "restored a backup of federation {}, revision {}; {tokens} tokens revoked",
        opened.head.federation, opened.head.revision
    );
    if let Err(why) = security::note_at_start(&config.data_dir, &note) {
        talk!("failed to record this in the audit log: {why}");
    }
    let from = opened.head.clone();
    drop(opened);
    init::finish(workplace, &config.data_dir)?;
    folder_made.stays()?;
    print(
        intent.output,
        &Restored {
            data_dir: config.data_dir.display().to_string(),
            federation: restored.identity.cluster.to_string(),
            node: restored.identity.node.0,
            join: init::how_to_join(config),
            tokens_revoked: tokens,
            rehearsal: purpose == Purpose::Rehearsal,
            from,
        },
    )
}
