//! The write path: checks reserved names, keeps or seals digests, and attributes each command to its caller.

use data_encoding::HEXLOWER;
use fed_core::audit::{ITEMIZED_FROM_LEVEL, itemized};
use fed_core::command::{Command, Expect, Reply};
use fed_core::ids::Revision;
use fed_core::kinds::RecordCommand;
use fed_core::kv::ReadStore;
use fed_core::map::MapView;
use fed_core::records::setting;
use fed_node_base::records::MOST_CHANGES;
use fed_proto::client as pb;
use fed_raft::Proposed;

use super::lookup::missing;
use super::reserved_names;
use super::{auth_name, blocklists, dry_run, feature_codes, initial, phones, services, trunk_encryption, write};
use crate::security::{self, SameDigest};
use crate::service::auth::caller::Caller;
use crate::service::auth::rules;
use crate::service::error::{damaged, not_proposed, refused_together};
use crate::service::{ApiService, ServiceError};

/// So many changes in one call count as a further call against what a client may make.
const CHANGES_PER_CALL: usize = 16;

/// What a node without the federation's key answers to a secret: in clear text it would lie on every disk.
const NO_KEY: &str = "this node lacks the sealing key (security/cluster.key in its data folder) and cannot accept \
    passwords or secrets; nothing was changed: use another node, and either copy its cluster.key here, readable \
    only by fed-node, or rejoin this node";

/// Changes of one call that are looked through without a thought; more are work for a while.
const USUAL: usize = 64;

/// How the commands of one request are applied.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    Independent,
    Atomic,
    DryRun,
}

/// Checks the size of a request with `count` changes, and charges it to the caller's rate limit.
pub(super) fn charge(caller: &Caller, count: usize) -> Result<(), ServiceError> {
    if count > MOST_CHANGES {
        let text = format!("{count} changes in one call, at most {} are allowed", MOST_CHANGES);
        return Err(ServiceError::invalid_argument(text));
    }
    caller.spends(u32::try_from(count / CHANGES_PER_CALL).unwrap_or(u32::MAX))
}

impl ApiService {
    /// Changes the map in the caller's name.
    pub(crate) async fn propose(&self, caller: &Caller, command: Command) -> Result<pb::WriteReply, ServiceError> {
        self.propose_all(caller, vec![command]).await
    }

    /// [`Self::propose`] for commands that are all or nothing.
    pub(super) async fn propose_all(&self, caller: &Caller, all: Vec<Command>) -> Result<pb::WriteReply, ServiceError> {
        let sealed = self.sealed(caller, all, Mode::Atomic).await?;
        let mut commands = sealed.into_iter().collect::<Result<Vec<_>, _>>()?;
        let command = if commands.len() == 1 {
            commands.remove(0)
        } else {
            Command::Batch(commands)
        };
        let proposed = self.propose_one(caller, command).await?;
        write::reply(&proposed.reply, proposed.revision.0)
    }

    /// Changes the map several times in the caller's name: each by itself, or all or nothing, or only as if.
    pub(crate) async fn write_many(
        &self,
        caller: &Caller,
        asked: pb::WriteManyRequest,
    ) -> Result<pb::WriteManyReply, ServiceError> {
        charge(caller, asked.changes.len())?;
        for change in &asked.changes {
            caller.needs(rules::of_change(change), "one of these changes")?;
        }
        let commands = asked
            .changes
            .into_iter()
            .map(write::command)
            .collect::<Result<Vec<_>, _>>()?;
        let mode = match (asked.dry_run, asked.all_or_nothing) {
            (true, _) => Mode::DryRun,
            (false, true) => Mode::Atomic,
            (false, false) => Mode::Independent,
        };
        self.write_commands(caller, commands, mode).await
    }

    /// Proposes commands that the caller is authorized for.
    pub(super) async fn write_commands(
        &self,
        caller: &Caller,
        commands: Vec<Command>,
        mode: Mode,
    ) -> Result<pb::WriteManyReply, ServiceError> {
        if commands.is_empty() {
            return Ok(pb::WriteManyReply::default());
        }
        let count = commands.len();
        let sealed = self.sealed(caller, commands, mode).await?.into_iter();
        if mode == Mode::DryRun {
            let (snapshot, _) = self.snapshot(pb::Consistency::Linearizable as i32).await?;
            let commands = sealed.collect::<Result<Vec<_>, _>>()?;
            let would = dry_run::would(&snapshot, write::together(commands))?;
            return Ok(pb::WriteManyReply {
                would: Some(would),
                ..pb::WriteManyReply::default()
            });
        }
        if mode == Mode::Atomic {
            let commands = sealed.collect::<Result<Vec<_>, _>>()?;
            let proposed = self.propose_one(caller, write::together(commands)).await?;
            if let Reply::Refused(refusal) = &proposed.reply {
                return Err(refused_together(refusal));
            }
            let result = pb::WriteResult {
                revision: proposed.revision.0,
                refusal: String::new(),
            };
            return Ok(pb::WriteManyReply {
                results: vec![result; count],
                would: None,
            });
        }
        // What cannot be proposed has its answer already; the others keep their order.
        let mut results = Vec::new();
        let mut commands = Vec::new();
        for command in sealed {
            match command {
                Ok(command) => {
                    results.push(None);
                    commands.push(command);
                }
                Err(status) => results.push(Some(pb::WriteResult {
                    revision: 0,
                    refusal: status.message().to_owned(),
                })),
            }
        }
        let proposed = self.propose_named(caller, commands).await;
        let mut proposed = proposed.map_err(|error| not_proposed(&error))?.into_iter();
        let results = results.into_iter().filter_map(|known| {
            known.or_else(|| proposed.next().map(|done| write::result(&done.reply, done.revision.0)))
        });
        Ok(pb::WriteManyReply {
            results: results.collect(),
            would: None,
        })
    }

    /// The commands with every secret sealed; one that keeps the digest it has gets it from the map, one that would give somebody a name
    /// of the dialplan's is refused. Each by itself: what is wrong with one does not concern the others. To a caller who may not read digests a right one is as good a change as a wrong one.
    pub(super) async fn sealed(
        &self,
        caller: &Caller,
        commands: Vec<Command>,
        mode: Mode,
    ) -> Result<Vec<Result<Command, ServiceError>>, ServiceError> {
        self.0.vault.settled().await;
        // Whoever keeps a digest, or a name, must see the newest; else the map is only asked what is sealed already.
        let keeps = |command: &Command| {
            keeps_digest(command)
                || reserved_names::concerns(command)
                || RecordCommand::of(command).is_some()
                || self.initial_check_needs_newest(command)
        };
        let consistency = if commands.iter().any(keeps) {
            pb::Consistency::Linearizable
        } else {
            pb::Consistency::Local
        };
        let (snapshot, _) = self.snapshot(consistency as i32).await?;
        let is_long = commands.len() > USUAL;
        let seal = || self.sealed_on(&snapshot, snapshot.revision(), caller, commands, mode);
        match is_long {
            true => self.0.asked.blocking.run(seal).await,
            false => seal(),
        }
    }

    /// [`Self::sealed`] for the map in `store`, which is at `revision`. Commands that the given ones imply follow them.
    pub(super) fn sealed_on(
        &self,
        store: &dyn ReadStore,
        revision: Revision,
        caller: &Caller,
        mut commands: Vec<Command>,
        mode: Mode,
    ) -> Result<Vec<Result<Command, ServiceError>>, ServiceError> {
        if mode == Mode::DryRun && !caller.role.holds(rules::CREDENTIALS) {
            commands.iter_mut().for_each(with_another_digest);
        }
        let view = MapView::new(store);
        let agreed = view
            .setting(setting::SEAL_KEY)
            .map_err(|error| damaged(&error))?
            .is_some();
        let same = if caller.role.holds(rules::CREDENTIALS) {
            SameDigest::Stays
        } else {
            SameDigest::IsSealedAnew
        };
        let cannot_seal = agreed && self.0.vault.sealing_key().is_none();
        let level = self.0.cluster.feature_level();
        feature_codes::make_room(&mut commands, &view, level)?;
        let mut together = reserved_names::Together::default();
        let stated = auth_name::Stated::of(&commands);
        let parts = blocklists::DeletedParts::of(&commands);
        let mut checker = services::Checker::new(store, revision, &commands);
        let mut implied = Vec::new();
        let sealed = commands.into_iter().map(|mut command| {
            initial::check(&command, &view, level)?;
            reserved_names::check(&command, &view)?;
            trunk_encryption::check(&command, &view)?;
            together.check(&command)?;
            keep_digest(&mut command, &view)?;
            default_realm(&mut command, &view)?;
            implied.extend(phones::complete(&mut command, &view, level)?);
            implied.extend(parts.implied_by(&command, &view)?);
            self.complete_record(&mut command, &view)?;
            checker.check(&command)?;
            // A dry run uploads nothing.
            if mode != Mode::DryRun {
                self.check_sound_audio(&command, &view)?;
            }
            if cannot_seal && security::carries_secret(&command) {
                return Err(ServiceError::failed_precondition(NO_KEY));
            }
            let command = self.0.vault.seal(command, &view, same);
            phones::check_digest(&command, &view)?;
            stated.check(command, &view)
        });
        let mut sealed: Vec<_> = sealed.collect();
        sealed.extend(
            implied
                .into_iter()
                .map(|command| Ok(self.0.vault.seal(command, &view, same))),
        );
        Ok(sealed)
    }

    /// Has one command done in the caller's name, whatever the map says to it.
    pub(crate) async fn propose_one(&self, caller: &Caller, command: Command) -> Result<Proposed<Reply>, ServiceError> {
        let done = match caller.request_id {
            Some(id) => Box::pin(self.propose_once(caller, id, command)).await,
            None => self.propose_in_turn(caller, command).await,
        };
        done.map_err(|error| not_proposed(&error))
    }

    /// The command in the caller's name, so that it comes into the audit log; without it while some members do not know such commands.
    pub(crate) fn named(&self, caller: &Caller, command: Command) -> Command {
        let command = match command {
            Command::Batch(commands) if self.0.cluster.feature_level() >= ITEMIZED_FROM_LEVEL => itemized(commands),
            command => command,
        };
        security::in_the_name_of(caller.who.clone(), &self.0.cluster, &self.0.vault, command)
    }
}

fn default_realm(command: &mut Command, view: &MapView<'_>) -> Result<(), ServiceError> {
    if let Command::PutDevice { device, .. } = command
        && device.credentials.realm.is_empty()
    {
        device.credentials.realm = view.realm().map_err(|error| damaged(&error))?;
    }
    Ok(())
}

fn keeps_digest(command: &Command) -> bool {
    matches!(command, Command::PutDevice { device, .. } if device.credentials.md5_ha1.is_empty())
}

/// Puts another digest in the place of the one given. What is only tried tells nothing of the one that is there then: whether it was
/// guessed would be worth as many tries as somebody likes, without a trace.
fn with_another_digest(command: &mut Command) {
    if let Command::PutDevice { device, .. } = command
        && !device.credentials.md5_ha1.is_empty()
    {
        device.credentials.md5_ha1 = HEXLOWER.encode(&rand::random::<[u8; 16]>());
    }
}

/// Gives a device without a digest the one that it has. The change then holds for the device as it was read: another password
/// that came meanwhile is not undone.
fn keep_digest(command: &mut Command, view: &MapView<'_>) -> Result<(), ServiceError> {
    if !keeps_digest(command) {
        return Ok(());
    }
    let Command::PutDevice { device, expect } = command else {
        return Ok(());
    };
    let there = view.device(&device.id).map_err(|error| damaged(&error))?;
    let there = match (there, &expect) {
        (Some(there), _) => there,
        (None, Expect::Any | Expect::Absent) => {
            return Err(ServiceError::invalid_argument(format!(
                "md5_ha1 of device {}: a new device needs one, 32 lower-case hex digits: MD5(device:realm:password)",
                device.id
            )));
        }
        (None, Expect::Revision(_)) => return Err(missing("device", device.id.as_str())),
    };
    device.credentials = there.value.credentials;
    if *expect == Expect::Any {
        *expect = Expect::Revision(there.modified);
    }
    Ok(())
}
