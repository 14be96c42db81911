//! Voicemail. Asterisk records into its spool; [`collect`] turns each recording into a record in the map and audio on
//! two nodes, which [`replicas`] transfers and [`upkeep`] maintains. [`calls`] serves the handlers that talk to callers.

mod calls;
mod census;
mod collect;
mod email;
mod handover;
mod lamps;
mod media;
mod methods;
mod orphans;
mod recording;
mod replicas;
mod upkeep;
mod uploaded;

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use fed_ari::port::MapSnapshot;
use fed_ari::services::Services;
use fed_core::command::{Command, Expect, Reply};
use fed_core::ids::{NodeId, UserId};
use fed_core::kinds::{Mailbox, RecordCommand, VoiceMessage};
use fed_core::map::{FederationMap, MapView};
use fed_core::services::has_mailbox;
use fed_node_base::datadir::audio::AudioStore;
use fed_raft::Cluster;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::task::JoinSet;

use super::records::lookup::READ_WITHIN;
use crate::backup::{FetchAudio, Fetched};
use crate::security::Vault;

/// Every failure is handled alike: it is logged, and then retried or announced to the caller.
type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// How long a caller waits for a linearizable read before the local replica is used.
const CALLER_READ: Duration = Duration::from_secs(1);

pub(crate) struct Voicemail {
    cluster: Cluster<FederationMap>,
    services: Arc<Services>,
    vault: Arc<Vault>,
    store: AudioStore,
    media: media::MediaServer,
    spool: tokio::sync::Mutex<collect::Spool>,
    /// Only the leader has one.
    census: Mutex<Option<census::Census>>,
    /// See [`handover`].
    leaving: AtomicBool,
    collect_due: Notify,
    upkeep_due: Notify,
    email_due: Notify,
}

impl Voicemail {
    /// Serves the mailboxes and starts the tasks. `agi` is the address at which Asterisk reaches this node.
    pub(crate) fn start(
        cluster: &Cluster<FederationMap>,
        services: &Arc<Services>,
        vault: &Arc<Vault>,
        agi: IpAddr,
        tasks: &mut JoinSet<()>,
    ) -> Arc<Self> {
        let voicemail = Arc::new(Self {
            cluster: cluster.clone(),
            services: services.clone(),
            vault: vault.clone(),
            store: AudioStore::new(&services.data_dir),
            media: media::MediaServer::new(agi, services.clone()),
            spool: tokio::sync::Mutex::default(),
            census: Mutex::default(),
            leaving: AtomicBool::new(false),
            collect_due: Notify::new(),
            upkeep_due: Notify::new(),
            email_due: Notify::new(),
        });
        voicemail.serve_peers();
        if services.ari.is_some() {
            services.use_voicemail_store(voicemail.clone());
            tasks.spawn(voicemail.clone().follow_recordings());
            tasks.spawn(voicemail.clone().run_collector());
        }
        tasks.spawn(voicemail.clone().follow_messages());
        tasks.spawn(voicemail.clone().run_upkeep());
        tasks.spawn(voicemail.clone().run_mailer());
        voicemail
    }

    /// For backups, which are packed on a blocking thread.
    pub(crate) fn audio_for_backups(self: &Arc<Self>) -> FetchAudio {
        let (voicemail, runtime) = (self.clone(), tokio::runtime::Handle::current());
        Arc::new(move |id, message| runtime.block_on(voicemail.fetch_for_backup(id, message)))
    }

    async fn fetch_for_backup(&self, id: &str, message: &VoiceMessage) -> Fetched {
        if let Ok(audio) = self.audio(id, message).await {
            return Fetched::Audio(audio);
        }
        match self.snapshot_for_caller().await.view().record::<VoiceMessage>(id) {
            Ok(None) => Fetched::Deleted,
            _ => Fetched::Unavailable,
        }
    }

    fn member_ids(&self) -> Vec<NodeId> {
        self.cluster.members().iter().map(|member| member.id).collect()
    }

    fn is_leader(&self) -> bool {
        self.cluster.leader() == Some(self.cluster.id())
    }

    async fn linearizable(&self) -> Result<MapSnapshot> {
        Ok(self.services.port.linearizable(READ_WITHIN).await?)
    }

    async fn snapshot_for_caller(&self) -> MapSnapshot {
        let port = &self.services.port;
        port.linearizable(CALLER_READ).await.unwrap_or_else(|_| port.local())
    }

    /// Changes internal records, all or nothing. There is no audit entry: callers could flood that log.
    async fn commit(&self, commands: Vec<RecordCommand>) -> Result {
        let batch = Command::Batch(commands.into_iter().map(Into::into).collect());
        accepted(self.cluster.propose(batch).await?.reply)
    }

    /// Edits a message, unless it has been deleted.
    async fn update(&self, id: &str, edit: fn(&mut VoiceMessage)) -> Result {
        let attempt = || async {
            let snapshot = self.linearizable().await?;
            let Some(mut record) = snapshot.view().record::<VoiceMessage>(id)? else {
                return Ok(());
            };
            edit(&mut record.value);
            let put = RecordCommand::put(id, &record.value, Expect::Revision(record.modified))?;
            self.commit(vec![put]).await
        };
        // The menu and the mailer each change a message once, so one retry resolves a conflict between them.
        match attempt().await {
            Err(_) if self.cluster.status().quorum => attempt().await,
            result => result,
        }
    }

    /// Runs file operations off the async workers.
    async fn on_disk<T: Send + 'static>(
        &self,
        work: impl FnOnce(&AudioStore) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let store = self.store.clone();
        tokio::task::spawn_blocking(move || work(&store)).await?
    }
}

fn accepted(reply: Reply) -> Result {
    match reply {
        Reply::Refused(why) => Err(why.into()),
        _ => Ok(()),
    }
}

/// The options of a user's mailbox; `None` if there is no such user or mailbox.
fn mailbox(view: &MapView<'_>, user: &UserId) -> Result<Option<Mailbox>> {
    match view.user(user)? {
        Some(record) if has_mailbox(view, &record.value)? => {
            let options = view.record::<Mailbox>(user.as_str())?;
            Ok(Some(options.map(|record| record.value).unwrap_or_default()))
        }
        _ => Ok(None),
    }
}

/// A user's messages and greetings with their ids, oldest first.
fn messages(view: &MapView<'_>, user: &UserId) -> Result<Vec<(String, VoiceMessage)>> {
    let records = VoiceMessage::of_user(view, user)?;
    Ok(records.into_iter().map(|(id, record)| (id, record.value)).collect())
}
