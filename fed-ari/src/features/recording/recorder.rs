//! The recordings in progress at this server. Each has a `MixMonitor` on one channel, and a new segment file after each
//! pause or move to another channel.

use std::{
    collections::{BTreeSet, HashSet},
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::{Duration, UNIX_EPOCH},
};

use fed_core::features::recording::RecordingPolicy;
use tokio::{
    sync::Mutex,
    time::{Instant, sleep},
};

use super::{
    call::{Act, Found},
    name::{Recording, number, plain},
    resumed::keeps_pause,
    store::{self, SPOOL},
};
use crate::{
    ami::{Action, Ami, AmiError},
    call::Result,
    live::Channel,
    runtime::Services,
};

/// `name/segment/paused`, from which a restarted fed-node continues.
const STATE: &str = "FED_RECORDING";
const MONITOR: &str = "FED_MONITOR";
pub(super) const LONGEST: Duration = Duration::from_secs(4 * 3_600);
/// `MixMonitor` closes its file a moment after the hangup.
const CLOSING: Duration = Duration::from_secs(1);

/// Asterisk 22 can drop a new party's audio in the translator of a running `MixMonitor`, and frees that with the next
/// frame after the stop; see `docs/internals/asterisk-behaviour.md`.
const DETACHING: Duration = Duration::from_millis(60);
/// Those that one recording remembers.
const MOST_PARTIES: usize = 64;

struct Active {
    recording: Recording,
    /// Empty once the recording has ended.
    channel: String,
    /// The parties that it has had, as in [`Found::parties`]. `None` until they are known after a restart.
    parties: Option<BTreeSet<String>>,
    is_announced: bool,
    segment: u32,
    /// The id of the segment's `MixMonitor`. Without it, the administrator's own could be stopped.
    monitor: String,
    segment_began: Instant,
    is_paused: bool,
    /// Whether it is known to be the call's only recording. Otherwise it may be a duplicate, which is discarded.
    is_confirmed: bool,
    ended: Option<Instant>,
}

fn call_id(services: &Services, channel: &str) -> Result<String> {
    let call = services.calls(|model| Some(model.channel(channel)?.call.clone()));
    Ok(call.ok_or("the call has ended")?)
}

#[derive(Default)]
pub(super) struct Recorder {
    /// `None` until those of an earlier connection are known.
    active: Mutex<Option<Vec<Active>>>,
    last_ms: AtomicU64,
}

impl Active {
    fn new(recording: Recording, channel: &str) -> Self {
        Self {
            recording,
            channel: channel.to_owned(),
            parties: Some(BTreeSet::new()),
            is_announced: false,
            segment: 0,
            monitor: String::new(),
            segment_began: Instant::now(),
            is_paused: false,
            is_confirmed: false,
            ended: None,
        }
    }

    async fn save(&self, ami: &Ami) -> Result {
        let state = format!("{}/{}/{}", self.recording, self.segment, self.is_paused);
        let state = if self.ended.is_some() { "" } else { &state };
        Ok(ami.set_variable(&self.channel, STATE, state).await?)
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
            let started = ami.send(start.with("Options", format!("i({MONITOR})"))).await?;
            started.get("MixMonitorID").clone_into(&mut self.monitor);
        }
        Ok(())
    }

    async fn pause(&mut self, ami: &Ami) -> Result {
        if !self.is_paused {
            // A frame hook keeps the bridge from becoming native. Its return to a simple one would end the hold music.
            let _ = ami.add_frame_hook(&self.channel).await;
            self.stop_monitor(ami).await?;
            self.is_paused = true;
        }
        self.save(ami).await
    }

    async fn stop_monitor(&self, ami: &Ami) -> Result {
        let stop = Action::new("StopMixMonitor").with("Channel", &self.channel);
        ami.send(stop.with("MixMonitorID", &self.monitor)).await?;
        Ok(())
    }

    async fn restart(&mut self, ami: &Ami, gap: Duration) -> Result {
        let was_paused = self.is_paused;
        let paused = self.pause(ami).await;
        self.is_paused = was_paused;
        paused?;
        sleep(gap).await;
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

    /// Follows the call's present parties. Returns whether one of them has not heard the announcement.
    async fn meet(&mut self, ami: &Ami, call_id: &str, found: &Found) -> Result<bool> {
        let known = self
            .parties
            .get_or_insert_with(|| found.parties.keys().cloned().collect());
        let new = Vec::from_iter(found.parties.iter().filter(|(party, _)| !known.contains(*party)));
        // The first parties are named already, by the caller ID and connected line of the channel.
        let numbers = Vec::from_iter(new.iter().filter(|_| !known.is_empty()).map(|(_, number)| *number));
        if known.len() >= MOST_PARTIES {
            known.clear();
        }
        known.extend(found.parties.keys().cloned());
        self.is_announced &= new.is_empty();
        let continued = self.recording.continued(call_id, numbers.into_iter());
        if continued != self.recording {
            // The name of a segment is what outlasts a restart.
            self.recording = continued;
            // Without a gap the translators stay, so this is no restart for `Act::Restart`.
            let began = self.segment_began;
            self.restart(ami, Duration::ZERO).await?;
            self.segment_began = began;
        }
        Ok(!found.is_open && !std::mem::replace(&mut self.is_announced, true))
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
            let read = async |name| match ami.variable(status.get("Channel"), name).await {
                Err(AmiError::Closed) => Err(AmiError::Closed),
                value => Ok(value.unwrap_or_default()),
            };
            let (state, monitor) = (read(STATE).await?, read(MONITOR).await?);
            if let [name, segment, paused] = Vec::from_iter(state.split('/'))[..]
                && let Some((recording, segment)) = Recording::parse(name).zip(segment.parse().ok())
            {
                found.push(Active {
                    segment,
                    monitor,
                    is_paused: paused == "true",
                    is_confirmed: true,
                    parties: None,
                    is_announced: true,
                    ..Active::new(recording, status.get("Channel"))
                });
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
        let started_ms = (UNIX_EPOCH.elapsed()?.as_millis() as u64).max(self.last_ms.load(Relaxed) + 1);
        self.last_ms.store(started_ms, Relaxed);
        services.clock.protect((started_ms / 1_000) as i64);
        // A file name holds 255 bytes.
        let recording = Recording {
            started_ms,
            node,
            origin: node,
            call_id: plain(&call_id(services, channel)?, 70),
            policy: policy.clone(),
            days: rules.retention_days,
            kind: kind.to_owned(),
            subject: plain(subject, 40),
            number: number(&read("CALLERID(num)").await?),
            other_number: number(&read("CONNECTEDLINE(num)").await?),
            further_numbers: Vec::new(),
        };
        let (id, mut one) = (recording.id(), Active::new(recording, channel));
        one.is_paused = keeps_pause(services, ami, channel, false).await;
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
        if keeps_pause(services, ami, channel, *act == Act::Resume).await {
            (found.is_paused, found.has_earlier_pause) = (true, true);
        }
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
                one.restart(ami, DETACHING).await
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

    /// The channels that are being recorded.
    pub(super) async fn channels(&self) -> HashSet<String> {
        let active = self.active.lock().await;
        let running = active.iter().flatten().filter(|one| one.ended.is_none());
        running.map(|one| one.channel.clone()).collect()
    }

    /// Those of these channels that have a recording, each with whether it is paused.
    pub(super) async fn pauses_on(&self, channels: &[String]) -> Vec<(String, bool)> {
        let active = self.active.lock().await;
        let own = active.iter().flatten().filter(|one| channels.contains(&one.channel));
        own.map(|one| (one.channel.clone(), one.is_paused)).collect()
    }

    pub(super) async fn records_any(&self, channels: &[String]) -> bool {
        let active = self.active.lock().await;
        active.iter().flatten().any(|one| channels.contains(&one.channel))
    }

    /// Gives the call's oldest recording its present parties, if that runs here. Returns its channel and policy if one of
    /// them has not heard the announcement.
    pub(super) async fn meet(&self, services: &Services, ami: &Ami, found: &Found) -> Result<Option<(String, String)>> {
        let mut active = self.active.lock().await;
        let is_kept = |one: &&mut Active| {
            one.is_confirmed && one.ended.is_none() && found.ids.first() == Some(&one.recording.id())
        };
        let Some(one) = active.iter_mut().flatten().find(is_kept) else {
            return Ok(None);
        };
        let is_due = one.meet(ami, &call_id(services, &one.channel)?, found).await?;
        Ok(is_due.then(|| (one.channel.clone(), one.recording.policy.clone())))
    }

    /// Moves the recording of a channel that has hung up to its successor or last peer, if that still exists. Returns
    /// that channel.
    pub(super) async fn hung_up(
        &self,
        services: &Services,
        ami: &Ami,
        channel: &str,
        ended: &Channel,
    ) -> Option<String> {
        let mut active = self.active.lock().await;
        let all = active.as_mut()?;
        let mut one = all.swap_remove(
            all.iter()
                .position(|one| one.ended.is_none() && one.channel == channel)?,
        );
        one.channel = ended.successor.clone().or(ended.last_peer.clone()).unwrap_or_default();
        if ended.successor.is_some() && !one.is_paused {
            // The masquerade has left the MixMonitor on the successor, unless that has hung up too.
            let _ = one.stop_monitor(ami).await;
        }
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
            .is_some_and(|all| all.iter().all(|one| one.recording.id() != recording.id()))
    }
}
