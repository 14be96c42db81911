//! The task that applies map changes to Asterisk for the lifetime of a link, with debouncing and retries.

use std::{collections::BTreeSet, pin::pin, sync::Arc, time::Duration};

use fed_core::ids::{DeviceId, Revision};
use parking_lot::Mutex;
use tokio::{
    sync::{mpsc, watch},
    time::{Instant, sleep_until, timeout},
};

use super::apply::{Applied, Applier, ApplyError, Known, Stage, Waits};
use crate::{
    bridge::{BridgeFault, BridgeStatus, Phase, registration::Registrations},
    call::Router,
    client::ObjectType,
    port::MapSnapshot,
    render::Scope,
};

/// Pause before objects that could not be written are tried again.
const RETRY: Duration = Duration::from_secs(5);

/// First and longest pause before all of it is tried again where nothing could be; doubles in between. What a node that has just joined lacks
/// comes within a moment.
const PAUSES: (Duration, Duration) = (Duration::from_millis(50), RETRY);

/// What is written at once belongs together: a user comes with devices.
const BREATH: Duration = Duration::from_millis(1);

/// More than so many parts of the map at once are an import, whose rest is waited for until nothing has come for [`CALM`], and no longer than
/// [`CALM_WITHIN`].
const CROWD: usize = 50;
const CALM: Duration = Duration::from_millis(250);
const CALM_WITHIN: Duration = Duration::from_secs(15);

/// How often the endpoints of an import are put off for what has come since: changes that never end must not keep them away.
const MOST_PORTIONS: usize = 10;

const HEAD_START: Duration = Duration::from_secs(10);
const PROGRESS_EVERY: Duration = Duration::from_millis(500);

/// What applies changes, and whom it tells.
pub(crate) struct Applying {
    pub(crate) applier: Applier,
    pub(crate) debounce: Duration,
    pub(crate) status: watch::Sender<BridgeStatus>,
    /// Up to which revision everything is in Asterisk.
    pub(crate) written: watch::Sender<Option<Revision>>,
    pub(crate) registrations: Arc<Registrations>,
    pub(crate) router: Arc<Router>,
}

impl Applying {
    /// Applies what changes in the map: the first change at once, those that follow it closely a little later, so that many make one
    /// plan. `snapshot` was applied already, but for what `stage` names, which follows between the changes.
    /// A revision comes through `followed` after the scopes that it changed.
    pub(crate) async fn keep_applied(
        self,
        snapshot: MapSnapshot,
        mut stage: Stage,
        mut scopes: mpsc::UnboundedReceiver<Scope>,
        again: mpsc::UnboundedSender<Scope>,
        mut followed: watch::Receiver<Revision>,
    ) {
        let mut applied = Applied::default();
        let mut behind = Behind::default();
        let mut is_yielding = stage != Stage::Complete;
        if is_yielding {
            // The variables come last, because they tell the standby loader that Asterisk has every device.
            behind.not_written.insert(Scope::All);
            // Starts the services, which a node with a session is expected to run.
            self.written.send_replace(Some(Revision(0)));
        } else if let Err(error) = self.applier.apply_globals(&snapshot, &mut applied).await {
            tracing::warn!(%error, "failed to write fallback routing variables");
            behind.put_off(&BTreeSet::from([Scope::All]), &again);
        } else {
            self.written.send_replace(Some(snapshot.revision));
        }
        let mut head_start = pin!(head_start(self.status.subscribe()));
        // A snapshot keeps every row that has changed since.
        drop(snapshot);
        let mut ready_at = Instant::now();
        let (mut unfinished, mut portions) = (BTreeSet::new(), 0);
        loop {
            let mut wanted = std::mem::take(&mut unfinished);
            let ami_login = async { self.router.attached().await.logged_in.notified().await };
            tokio::select! {
                biased;
                scope = scopes.recv() => match scope {
                    Some(scope) => drop(wanted.insert(scope)),
                    None => return,
                },
                changed = followed.changed() => if changed.is_err() { return },
                // AstDB has missed the changes since AMI failed, and global variables slow down every call.
                () = ami_login, if stage == Stage::Complete => {
                    wanted.extend((!self.applier.uses_database()).then_some(Scope::All));
                }
                () = &mut head_start, if is_yielding => is_yielding = false,
                () = std::future::ready(()), if !is_yielding && stage.has_devices() => {}
            }
            if !wanted.is_empty() {
                sleep_until(ready_at.max(Instant::now() + BREATH)).await;
                gather(&mut wanted, &mut scopes).await;
            }
            // Before the scopes are taken: those of this revision were sent before it.
            let revision = *followed.borrow_and_update();
            while let Ok(scope) = scopes.try_recv() {
                wanted.insert(scope);
            }
            if !wanted.is_empty() {
                self.router.extensions_written(revision).await;
                let waits = |kind| !scopes.is_empty() && (kind == ObjectType::Aor || portions < MOST_PORTIONS);
                if self.apply(&wanted, &mut behind, &again, &waits).await {
                    portions += 1;
                    unfinished = wanted;
                    continue;
                }
                portions = 0;
                ready_at = Instant::now() + self.debounce;
            }
            if behind.not_written.is_empty() {
                self.written.send_replace(Some(revision));
                if std::mem::replace(&mut stage, Stage::Complete) != Stage::Complete {
                    self.registrations.request_resync();
                    self.registrations.set_provisioning(None);
                }
            } else if !is_yielding {
                self.advance(&mut stage, &again).await;
            }
        }
    }

    /// Takes one step of the first provisioning.
    async fn advance(&self, stage: &mut Stage, again: &mpsc::UnboundedSender<Scope>) {
        let result = match stage {
            Stage::Survey => {
                *stage = Stage::Devices(Vec::new());
                self.applier.apply_skipped().await.map(|(applied, deferred)| {
                    if deferred.stage.has_devices() {
                        *stage = deferred.stage;
                    }
                    applied
                })
            }
            Stage::Devices(devices) if !devices.is_empty() => self.applier.apply_deferred(devices).await,
            Stage::Devices(_) | Stage::Complete => return,
        };
        match result {
            Ok(applied) => report(&self.status, &self.registrations, &self.applier, &applied),
            Err(error) => tracing::warn!(%error, "failed to provision some devices; will retry"),
        }
        if !stage.has_devices() {
            // Repeats only what has failed.
            send(again, Scope::All);
        }
    }

    /// Applies these; true if their endpoints wait for what `waits` told of, and these have to be applied again.
    async fn apply(
        &self,
        wanted: &BTreeSet<Scope>,
        behind: &mut Behind,
        again: &mpsc::UnboundedSender<Scope>,
        waits: Waits<'_>,
    ) -> bool {
        match self.write(wanted, waits).await {
            Ok(applied) => {
                report(&self.status, &self.registrations, &self.applier, &applied);
                if applied.interrupted {
                    return true;
                }
                behind.written(wanted);
                let is_of_a_kind = |fault: &BridgeFault| matches!(fault, BridgeFault::MissingMapping { .. });
                if applied.faults.iter().any(is_of_a_kind) {
                    // Asterisk takes none of them, so whoever waits for these must not hear that they are there.
                    behind.not_written.extend(wanted.iter().cloned());
                }
                if !applied.faults.is_empty() || !applied.postponed.is_empty() {
                    wanted.iter().for_each(|scope| retry_later(again, scope.clone()));
                }
            }
            Err(error) => {
                tracing::warn!(%error, "failed to apply a change; retrying");
                behind.put_off(wanted, again);
            }
        }
        false
    }

    /// Writes these, and sees to it that this bridge is told of what registers with them.
    async fn write(&self, wanted: &BTreeSet<Scope>, waits: Waits<'_>) -> Result<Applied, ApplyError> {
        let applied = self.applier.apply(wanted, waits).await?;
        if self
            .registrations
            .subscribe_pending(self.applier.has_endpoints())
            .await?
        {
            self.registrations.request_resync();
        }
        Ok(applied)
    }
}

/// Lets the first batch of the resync finish before work that grows with all devices. It never does without a quorum.
pub(crate) async fn head_start(mut status: watch::Receiver<BridgeStatus>) {
    let _ = timeout(HEAD_START, status.wait_for(|status| status.session.is_some())).await;
}

/// Takes what has come, and of a crowd the rest as well.
async fn gather(wanted: &mut BTreeSet<Scope>, scopes: &mut mpsc::UnboundedReceiver<Scope>) {
    let until = Instant::now() + CALM_WITHIN;
    loop {
        let mut calm = true;
        while let Ok(scope) = scopes.try_recv() {
            wanted.insert(scope);
            calm = false;
        }
        if wanted.len() <= CROWD || calm || Instant::now() >= until {
            return;
        }
        tokio::time::sleep(CALM).await;
    }
}

/// What could not be applied at all, and comes again.
#[derive(Default)]
struct Behind {
    not_written: BTreeSet<Scope>,
    /// Before the next attempt.
    pause: Duration,
}

impl Behind {
    fn written(&mut self, scopes: &BTreeSet<Scope>) {
        self.not_written
            .retain(|scope| !scopes.contains(scope) && !scopes.contains(&Scope::All));
        self.pause = Duration::ZERO;
    }

    fn put_off(&mut self, scopes: &BTreeSet<Scope>, again: &mpsc::UnboundedSender<Scope>) {
        self.not_written.extend(scopes.iter().cloned());
        self.pause = (self.pause * 2).clamp(PAUSES.0, PAUSES.1);
        for scope in scopes {
            send_after(again, scope.clone(), self.pause);
        }
    }
}

/// Reports what was applied to the status, and schedules checks for the contacts that may have had no event.
pub(crate) fn report(
    status: &watch::Sender<BridgeStatus>,
    registrations: &Registrations,
    applier: &Applier,
    applied: &Applied,
) {
    registrations.count(|counts| {
        counts.written += applied.written;
        counts.deleted += applied.deleted;
    });
    let is_behind = *registrations.lacks_events.borrow();
    if applied.delays_events(is_behind) {
        registrations.lacks_events.send_replace(true);
    } else {
        for device in applied.aors.iter().filter_map(|aor| DeviceId::new(aor.as_str()).ok()) {
            registrations.aor_written(&device);
        }
    }
    for fault in &applied.faults {
        if let BridgeFault::NameTaken { id, .. } = fault {
            registrations.name_taken(id);
        }
    }
    status.send_modify(|status| {
        let again = |kind: &str, id: &str| applied.covers(kind, id);
        status.postponed.retain(|(kind, id)| !again(kind.as_str(), id));
        status.postponed.extend(applied.postponed.iter().cloned());
        status
            .faults
            .retain(|fault| fault.profile().is_none() && !fault.object().is_some_and(|(kind, id)| again(kind, id)));
        for fault in &applied.faults {
            status.add_fault(fault.clone());
        }
        for fault in applier.standing_faults() {
            status.add_fault(fault);
        }
        count(status, applier.progress());
        status.counts = registrations.counts();
    });
}

/// Updates the numbers of objects, and returns whether they have changed.
fn count(status: &mut BridgeStatus, (verified, pending): (usize, usize)) -> bool {
    let failed = status
        .faults
        .iter()
        .filter(|fault| fault.object().is_some() && fault.profile().is_none());
    let desired = verified + pending + status.postponed.len() + failed.count();
    let before = (status.verified, status.desired);
    (status.verified, status.desired) = (verified, desired);
    before != (verified, desired)
}

/// Keeps the numbers of objects current during a resync, whose first pass can take minutes.
pub(crate) async fn report_progress(status: watch::Sender<BridgeStatus>, known: Arc<Mutex<Known>>) {
    let mut changes = status.subscribe();
    while changes.wait_for(|status| status.phase != Phase::Up).await.is_ok() {
        tokio::time::sleep(PROGRESS_EVERY).await;
        status.send_if_modified(|status| count(status, known.lock().progress()));
    }
}

/// Has this applied.
pub(crate) fn send(scopes: &mpsc::UnboundedSender<Scope>, scope: Scope) {
    // The applier ends only with the link, and then everything is looked at again.
    let _ = scopes.send(scope);
}

/// Has this applied again, in a while.
pub(crate) fn retry_later(scopes: &mpsc::UnboundedSender<Scope>, scope: Scope) {
    send_after(scopes, scope, RETRY);
}

fn send_after(scopes: &mpsc::UnboundedSender<Scope>, scope: Scope, pause: Duration) {
    let scopes = scopes.clone();
    tokio::spawn(async move {
        tokio::time::sleep(pause).await;
        send(&scopes, scope);
    });
}
