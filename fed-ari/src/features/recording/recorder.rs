//! The recordings in progress at this server. Each has a `MixMonitor` on one channel, and a new segment file after each
//! pause or move to another channel.

use std::{
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::{Duration, UNIX_EPOCH},
};

use fed_core::features::recording::RecordingPolicy;
use tokio::{
    sync::Mutex,
    time::{Instant, sleep},
};

use super::{
    call::{Act, Found, is_party},
    name::{Recording, plain},
    store::{self, SPOOL},
};
use crate::{
    ami::{Action, Ami, AmiError},
    call::Result,
    runtime::Services,
};

/// `name/segment/paused`, from which a restarted fed-node continues.
const STATE: &str = "FED_RECORDING";
const MONITOR: &str = "FED_MONITOR";
pub(super) const LONGEST: Duration = Duration::from_secs(4 * 3_600);
/// `MixMonitor` closes its file a moment after the hangup.
const CLOSING: Duration = Duration::from_secs(1);

/// Asterisk frees the translators of a stopped `MixMonitor` with the next frame.
const DETACHING: Duration = Duration::from_millis(60);

struct Active {
    recording: Recording,
    /// Empty once the recording has ended.
    channel: String,
    /// The channel's last party, with which the recording continues if the call outlasts the channel.
    heir: String,
    bridge: String,
    segment: u32,
    segment_began: Instant,
    is_paused: bool,
    /// Whether it is known to be the call's only recording. Otherwise it may be a duplicate, which is discarded.
    is_confirmed: bool,
    ended: Option<Instant>,
}

#[derive(Default)]
pub(super) struct Recorder {
    /// `None` until those of an earlier connection are known.
    active: Mutex<Option<Vec<Active>>>,
    last_ms: AtomicU64,
}

impl Active {
    fn new(recording: Recording, channel: &str) -> Self {
        let (channel, heir, bridge) = (channel.to_owned(), String::new(), String::new());
        Self {
            recording,
            channel,
            heir,
            bridge,
            segment: 0,
            segment_began: Instant::now(),
            is_paused: false,
            is_confirmed: false,
            ended: None,
        }
    }

    async fn save(&self, ami: &Ami) -> Result {
        let state = format!("{}/{}/{}", self.recording, self.segment, self.is_paused);
        let set = Action::new("Setvar")
            .with("Channel", &self.channel)
            .with("Variable", STATE);
        Ok(ami
            .send(set.with("Value", if self.ended.is_some() { "" } else { &state }))
            .await
            .map(drop)?)
    }

    async fn next_segment(&mut self, ami: &Ami) -> Result {
        (self.segment, self.segment_began) = (self.segment + 1, Instant::now());
        self.save(ami).await?;
        if !self.is_paused {
            let spool = ami.variable("", "ASTSPOOLDIR").await?;
            let file = format!("{spool}/recording/{SPOOL}{}~{}.ulaw", self.recording, self.segment);
            let start = Action::new("MixMonitor")
                .with("Channel", &self.channel)
                .with("File", file);
            ami.send(start.with("Options", format!("i({MONITOR})"))).await?;
        }
        Ok(())
    }

    async fn pause(&mut self, ami: &Ami) -> Result {
        if !self.is_paused {
            // Without the id, the administrator's own MixMonitor could be stopped.
            let id = ami.variable(&self.channel, MONITOR).await?;
            ami.send(
                Action::new("StopMixMonitor")
                    .with("Channel", &self.channel)
                    .with("MixMonitorID", id),
            )
            .await?;
            self.is_paused = true;
        }
        self.save(ami).await
    }

    /// Asterisk 22 can drop a new party's audio in the translator of a running `MixMonitor`; see
    /// `docs/internals/asterisk-behaviour.md`.
    async fn restart(&mut self, ami: &Ami) -> Result {
        self.pause(ami).await?;
        sleep(DETACHING).await;
        self.is_paused = false;
        self.next_segment(ami).await
    }

    async fn stop(&mut self, ami: &Ami) {
        self.ended = Some(Instant::now());
        // The channel may have hung up.
        let _ = self.pause(ami).await;
        self.channel.clear();
    }

    /// Ends it in favour of an older recording of its call.
    async fn supersede(&mut self, services: &Services, ami: &Ami) {
        self.stop(ami).await;
        if !self.is_confirmed {
            store::discard(services, &self.recording);
        }
    }

    async fn read_heir(&mut self, ami: &Ami) {
        let peer = ami.variable(&self.channel, "BRIDGEPEER").await.unwrap_or_default();
        if is_party(&peer) {
            self.heir = peer;
        }
    }
}

impl Recorder {
    /// Finds the recordings that run in Asterisk.
    pub(super) async fn adopt(&self, ami: &Ami, is_in_use: bool) -> Result {
        let (mut active, mut found) = (self.active.lock().await, Vec::new());
        *active = None;
        let statuses = match is_in_use {
            true => ami.list(Action::new("Status").with("Variables", STATE)).await?,
            false => Vec::new(),
        };
        for status in statuses
            .iter()
            .filter(|status| status.all("Variable").any(|state| state.contains('/')))
        {
            // A caller's text can pose as a header of the list.
            let state = match ami.variable(status.get("Channel"), STATE).await {
                Err(AmiError::Closed) => return Err(AmiError::Closed.into()),
                state => state.unwrap_or_default(),
            };
            if let [name, segment, paused] = Vec::from_iter(state.split('/'))[..]
                && let Some((recording, segment)) = Recording::parse(name).zip(segment.parse().ok())
            {
                let (bridge, is_paused) = (status.get("BridgeID").to_owned(), paused == "true");
                let mut one = Active {
                    segment,
                    bridge,
                    is_paused,
                    is_confirmed: true,
                    ..Active::new(recording, status.get("Channel"))
                };
                one.read_heir(ami).await;
                found.push(one);
            }
        }
        *active = Some(found);
        Ok(())
    }

    /// Records a channel, and returns the recording's id. `None` if the channel has a recording already.
    pub(super) async fn start(
        &self,
        services: &Services,
        ami: &Ami,
        channel: &str,
        [kind, subject]: [&str; 2],
        (policy, rules): &(String, RecordingPolicy),
    ) -> Result<Option<String>> {
        let mut guard = self.active.lock().await;
        let active = guard.as_mut().ok_or("the recordings in progress are not known yet")?;
        if active.iter().any(|one| one.channel == channel) {
            return Ok(None);
        }
        if rules.announcement.is_some() && ami.variable("", "DIALPLAN_EXISTS(fed-recording)").await? != "1" {
            return Err("the announcement needs the stanzas of `fed-node asterisk-config --write`".into());
        }
        store::prepare(services, ami).await?;
        let (read, node) = (async |name| ami.variable(channel, name).await, services.port.here());
        let call_id = match read("FED_CALL").await? {
            id if id.is_empty() => format!("{node}-{}", read("CHANNEL(linkedid)").await?),
            id => id,
        };
        let started_ms = (UNIX_EPOCH.elapsed()?.as_millis() as u64).max(self.last_ms.load(Relaxed) + 1);
        self.last_ms.store(started_ms, Relaxed);
        services.clock.protect((started_ms / 1_000) as i64);
        // A file name holds 255 bytes.
        let recording = Recording {
            started_ms,
            node,
            origin: node,
            call_id: plain(&call_id, 70),
            policy: policy.clone(),
            days: rules.retention_days,
            kind: kind.to_owned(),
            subject: plain(subject, 40),
            number: plain(&read("CALLERID(num)").await?, 20),
            other_number: plain(&read("CONNECTEDLINE(num)").await?, 20),
        };
        let (id, mut one) = (recording.id(), Active::new(recording, channel));
        one.next_segment(ami).await?;
        active.push(one);
        Ok(Some(id))
    }

    /// Marks a recording as its call's only one. Returns false if it has ended meanwhile.
    pub(super) async fn confirm(&self, id: &str) -> bool {
        let mut active = self.active.lock().await;
        let one = active.iter_mut().flatten().find(|one| one.recording.id() == id);
        one.is_some_and(|one| {
            one.is_confirmed = true;
            one.ended.is_none()
        })
    }

    /// Acts on the channel's recording, and adds it to `found` if it continues.
    pub(super) async fn act(&self, services: &Services, ami: &Ami, channel: &str, act: &Act, found: &mut Found) {
        let mut active = self.active.lock().await;
        let Some(one) = active
            .iter_mut()
            .flatten()
            .find(|one| one.ended.is_none() && one.channel == channel)
        else {
            return;
        };
        let (id, was_paused) = (one.recording.id(), one.is_paused);
        let done = match act {
            Act::Pause => one.pause(ami).await,
            Act::Resume if std::mem::take(&mut one.is_paused) => one.next_segment(ami).await,
            Act::Restart(age) if !one.is_paused && one.is_confirmed && one.segment_began.elapsed() > *age => {
                one.restart(ami).await
            }
            Act::KeepOnly(kept) if *kept != id => return one.supersede(services, ami).await,
            _ => Ok(()),
        };
        match done {
            Ok(()) if one.is_paused != was_paused => tracing::info!(id, ?act, "a recording was paused or resumed"),
            Ok(()) => {}
            Err(error) => {
                tracing::warn!(channel, %error, "failed to pause or resume a recording");
                found.is_partial = true;
            }
        }
        found.is_paused |= one.is_paused;
        found.ids.insert(id);
    }

    pub(super) async fn is_idle(&self) -> bool {
        self.active.lock().await.as_ref().is_none_or(Vec::is_empty)
    }

    /// Notes that a channel has entered a bridge. Returns whether that may have changed the party of a recorded channel.
    pub(super) async fn entered(&self, channel: &str, bridge: &str) -> bool {
        let mut active = self.active.lock().await;
        let own = active.iter_mut().flatten().filter(|one| one.channel == channel);
        own.for_each(|one| bridge.clone_into(&mut one.bridge));
        active.iter().flatten().any(|one| one.bridge == bridge)
    }

    /// Reads the parties of the recorded channels in a bridge, and of those whose bridge is not known.
    pub(super) async fn read_heirs(&self, ami: &Ami, bridge: &str) {
        let mut active = self.active.lock().await;
        for one in active
            .iter_mut()
            .flatten()
            .filter(|one| one.ended.is_none() && (one.bridge == bridge || one.bridge.is_empty()))
        {
            one.read_heir(ami).await;
        }
    }

    /// Moves the recordings of a channel that has hung up to its party, if that still exists. Returns that channel.
    pub(super) async fn hung_up(&self, services: &Services, ami: &Ami, channel: &str) -> Option<String> {
        let mut active = self.active.lock().await;
        let all = active.as_mut()?;
        let mut one = all.swap_remove(
            all.iter()
                .position(|one| one.ended.is_none() && one.channel == channel)?,
        );
        (one.channel, one.bridge) = (std::mem::take(&mut one.heir), String::new());
        // A channel has one recording: the older, which is paused if either was.
        if let Some(other) = all
            .iter_mut()
            .find(|other| other.ended.is_none() && other.channel == one.channel)
        {
            if other.recording.id() > one.recording.id() {
                one.is_paused |= other.is_paused;
                other.supersede(services, ami).await;
            } else {
                if one.is_paused {
                    let _ = other.pause(ami).await;
                }
                one.channel.clear();
            }
        }
        let continues = !one.channel.is_empty() && one.next_segment(ami).await.is_ok();
        if !continues {
            one.ended = Some(Instant::now());
            one.channel.clear();
        }
        let heir = continues.then(|| one.channel.clone());
        all.push(one);
        heir
    }

    /// Stops the recordings that are too long or have no space, and forgets the closed ones. Returns whether there were any.
    pub(super) async fn tidy(&self, services: &Services, ami: &Ami) -> bool {
        let mut active = self.active.lock().await;
        let Some(all) = active.as_mut().filter(|all| !all.is_empty()) else {
            return false;
        };
        let space = store::prepare(services, ami).await.map_err(|why| why.to_string());
        let now = UNIX_EPOCH.elapsed().unwrap_or_default();
        for one in all.iter_mut().filter(|one| one.ended.is_none()) {
            let is_long = now.saturating_sub(Duration::from_millis(one.recording.started_ms)) > LONGEST;
            if let Some(why) = space
                .clone()
                .err()
                .or(is_long.then(|| "it has lasted four hours".to_owned()))
            {
                tracing::warn!(id = one.recording.id(), why, "recording stopped; the call continues");
                one.stop(ami).await;
            }
        }
        let before = all.len();
        all.retain(|one| one.ended.is_none_or(|ended| ended.elapsed() < CLOSING));
        all.len() < before
    }

    /// Whether Asterisk has closed all files of a recording.
    pub(super) async fn is_closed(&self, recording: &Recording) -> bool {
        let active = self.active.lock().await;
        active
            .as_ref()
            .is_some_and(|all| all.iter().all(|one| one.recording != *recording))
    }
}
