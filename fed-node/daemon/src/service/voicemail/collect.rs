//! Moves recordings from Asterisk's spool into mailboxes, each exactly once:
//!
//! 1. commit a pending record together with a receipt;
//! 2. write the audio here and at a second node;
//! 3. commit the record as stored;
//! 4. delete the recording.
//!
//! After an interruption the map shows where to resume. A receipt without a record means that the message was deleted.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use fed_ari::client::AriClient;
use fed_core::command::Expect;
use fed_core::ids::UserId;
use fed_core::kinds::{Mailbox, RecordCommand, VoiceMessage, VoicemailReceipts};
use fed_core::map::MapView;
use fed_core::services::has_mailbox;
use tokio::time::timeout;

use super::recording::{self, Recording};
use super::{Result, Voicemail, messages};

const CONTENT: &str = "voicemail";
const RETRY: Duration = Duration::from_secs(3);
/// After this many retries without a new recording, the interval becomes [`POLL`].
const QUICK_RETRIES: u64 = 20;
/// How often the spool is listed while AMI cannot report new recordings.
const POLL: Duration = Duration::from_secs(30);
/// An unclosed file that has no channel and does not grow for this long was left by a crash. A transfer can change
/// the id of a channel that is still recording.
const ABANDONED: Duration = Duration::from_secs(5);

/// What is known about the files in the spool, by message id.
#[derive(Default)]
pub(super) struct Spool(HashMap<String, Progress>);

#[derive(Default)]
struct Progress {
    /// The dialplan or the menu has reported the end of the recording. An attended transfer reports it too early.
    finished: bool,
    /// The size of an unclosed file, and since when it has had it.
    size: Option<(usize, Instant)>,
    /// The last error that was logged.
    error: String,
    is_stuck: bool,
}

impl Progress {
    fn is_abandoned(&mut self, size: usize) -> bool {
        self.size = self.size.filter(|(before, _)| *before == size);
        self.size.get_or_insert((size, Instant::now())).1.elapsed() >= ABANDONED
    }
}

impl Voicemail {
    /// Wakes the collector when a recording ends, and whenever that event may have been missed.
    pub(super) async fn follow_recordings(self: Arc<Self>) {
        loop {
            let Ok(ami) = timeout(POLL, self.services.connected()).await else {
                self.collect_if_in_use().await;
                continue;
            };
            let mut events = ami.events(&["UserEvent"]);
            self.collect_if_in_use().await;
            while let Some(event) = events.recv().await {
                if event.get("UserEvent") == "FedVoicemail"
                    && let Some(recording) = Recording::parse(event.get("Recording"))
                {
                    self.mark_finished(&recording).await;
                }
            }
        }
    }

    /// Listing a spool that was never used makes Asterisk log an error, so a federation without mailboxes does not.
    async fn collect_if_in_use(&self) {
        let snapshot = self.services.port.local();
        if self
            .on_disk(move |_| has_any_mailbox(&snapshot.view()))
            .await
            .unwrap_or(true)
        {
            self.collect_due.notify_one();
        }
    }

    pub(super) async fn mark_finished(&self, recording: &Recording) {
        self.spool
            .lock()
            .await
            .0
            .entry(recording.id.clone())
            .or_default()
            .finished = true;
        self.collect_due.notify_one();
    }

    pub(super) async fn run_collector(self: Arc<Self>) {
        loop {
            self.collect_due.notified().await;
            let (mut logged, mut retries) = (false, 0);
            loop {
                match self.collect().await {
                    Ok(0) => break,
                    Err(error) if !std::mem::replace(&mut logged, true) => {
                        tracing::warn!(%error, "failed to collect voicemail from Asterisk's spool; retrying");
                    }
                    _ => {}
                }
                let pause = if retries < QUICK_RETRIES { RETRY } else { POLL };
                let woken = timeout(pause, self.collect_due.notified()).await.is_ok();
                retries = if woken { 0 } else { retries + 1 };
            }
        }
    }

    /// Delivers what it can, and returns the number of recordings that it found.
    pub(super) async fn collect(&self) -> Result<usize> {
        let ari = self.services.ari.as_ref().ok_or("this node has no Asterisk")?;
        let mut spool = self.spool.lock().await;
        let has_receipts = self
            .services
            .port
            .local()
            .view()
            .record::<VoicemailReceipts>(&self.cluster.id().to_string())?;
        let listed = self
            .services
            .spooled(has_receipts.is_some() || !spool.0.is_empty())
            .await;
        let names = listed.inspect_err(|error| self.services.set_spool_fault(CONTENT, Some(error.to_string())))?;
        let mut recordings: Vec<_> = names.iter().filter_map(|name| Recording::parse(name)).collect();
        recordings.sort_by_key(|recording| recording.received);
        let ids: HashSet<String> = recordings.iter().map(|recording| recording.id.clone()).collect();
        spool.0.retain(|id, _| ids.contains(id));
        for recording in &recordings {
            let snapshot = self.linearizable().await?;
            let progress = spool.0.entry(recording.id.clone()).or_default();
            let collected = self.collect_one(ari, &snapshot.view(), recording, progress, &ids).await;
            // One failure can be a node that has just died.
            progress.is_stuck = collected.is_err() && !progress.error.is_empty();
            if let Err(error) = collected
                && progress.error != error.to_string()
            {
                tracing::warn!(recording = recording.name, %error, "a voicemail stays in Asterisk's spool; retrying");
                progress.error = error.to_string();
            }
        }
        let stuck = spool.0.values().find(|progress| progress.is_stuck);
        self.services
            .set_spool_fault(CONTENT, stuck.map(|progress| progress.error.clone()));
        self.resolve_vanished(&ids).await?;
        Ok(recordings.len())
    }

    /// Delivers what it can, and returns how many recordings for existing users remain. 0 if Asterisk does not tell.
    pub(super) async fn undelivered(&self) -> usize {
        if self.services.ari.is_none() || matches!(self.collect().await, Ok(0)) {
            return 0;
        }
        let names = self.services.spooled(false).await.unwrap_or_default();
        let snapshot = self.services.port.local();
        let recordings = names.iter().filter_map(|name| Recording::parse(name));
        recordings
            .filter(|of| !matches!(snapshot.view().user(&of.user), Ok(None)))
            .count()
    }

    async fn collect_one(
        &self,
        ari: &AriClient,
        view: &MapView<'_>,
        recording: &Recording,
        progress: &mut Progress,
        spool: &HashSet<String>,
    ) -> Result {
        let record = view.record::<VoiceMessage>(&recording.id)?;
        let delivered = match &record {
            Some(record) => !record.value.pending,
            // All nodes' receipts count: this server may have had another node id.
            None => view
                .records::<VoicemailReceipts>()?
                .iter()
                .any(|(_, node)| node.value.messages.contains(&recording.id)),
        };
        if !delivered {
            view.user(&recording.user)?.ok_or("its user does not exist")?;
            self.check_space()?;
            if !progress.finished && ari.channel(&recording.channel).await?.is_some() {
                return Ok(());
            }
            let file = ari.recording(&recording.name).await?;
            if !(recording::is_closed(&file) || progress.is_abandoned(file.len())) {
                return Ok(());
            }
            if let Some(audio) = recording::playable(&file) {
                let message = recording.message(&audio);
                if record.is_none() {
                    self.reserve(view, &recording.id, message.clone(), spool).await?;
                }
                self.store_twice(&recording.id, &message, audio).await?;
                self.publish(&recording.id, message).await?;
            }
        }
        Ok(ari.delete_recording(&recording.name).await?)
    }

    /// Step 1. The compare-and-set on the receipts also refuses an earlier attempt that is applied late.
    async fn reserve(
        &self,
        view: &MapView<'_>,
        id: &str,
        mut message: VoiceMessage,
        spool: &HashSet<String>,
    ) -> Result {
        let node = self.cluster.id().to_string();
        let (mut receipts, expect) = match view.record::<VoicemailReceipts>(&node)? {
            Some(record) => (record.value, Expect::Revision(record.modified)),
            None => (VoicemailReceipts::default(), Expect::Absent),
        };
        receipts.add(id, |id| spool.contains(id));
        message.pending = true;
        let commands = vec![
            RecordCommand::put(id, &message, Expect::Absent)?,
            RecordCommand::put(&node, &receipts, expect)?,
        ];
        self.commit(commands).await
    }

    /// Step 3. A greeting replaces the previous one of its kind.
    pub(super) async fn publish(&self, id: &str, mut message: VoiceMessage) -> Result {
        let snapshot = self.linearizable().await?;
        let view = snapshot.view();
        // The recording must stay: only the receipts show whether the message was deleted or was taken for an orphan.
        let reserved = view.record::<VoiceMessage>(id)?.ok_or("its record was deleted")?;
        if !reserved.value.pending {
            return Ok(());
        }
        message.pending = false;
        let mut commands = Vec::new();
        if message.greeting.is_some() {
            for (id, other) in messages(&view, &UserId::new(&message.user)?)? {
                if other.greeting == message.greeting && !other.pending {
                    commands.push(RecordCommand::delete::<VoiceMessage>(&id, Expect::Any));
                }
            }
        } else {
            message.email_due = view
                .record::<Mailbox>(&message.user)?
                .is_some_and(|mailbox| mailbox.value.email.is_some());
        }
        commands.push(RecordCommand::put(id, &message, Expect::Revision(reserved.modified))?);
        self.commit(commands).await?;
        tracing::info!(user = message.user, id, "stored a voicemail");
        Ok(())
    }
}

fn has_any_mailbox(view: &MapView<'_>) -> Result<bool> {
    let mut after = None;
    loop {
        let page = view.users(after.as_ref(), 1_000)?;
        if page.is_empty() {
            return Ok(false);
        }
        for user in page {
            if has_mailbox(view, &user.value)? {
                return Ok(true);
            }
            after = Some(user.value.id);
        }
    }
}
