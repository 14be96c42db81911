//! The main loop of a link: provisions Asterisk, then follows map changes and runs registration checks.

use std::{collections::HashSet, sync::Arc};

use fed_core::{
    event::{Change, UnboundWhy},
    ids::Revision,
};
use parking_lot::Mutex;
use tokio::{
    sync::{Notify, mpsc, watch},
    time::{Instant, MissedTickBehavior, interval_at},
};
use tokio_util::task::AbortOnDropHandle;

use crate::{
    bridge::{
        BridgeConfig, BridgeFault, BridgeStatus,
        calls::Trigger,
        provision::{
            apply::{Applier, ApplyError, Known, Stage},
            barrier::resync_while_behind,
            owner::{Before, Owner},
            realtime::{self, Progress, Tracker, Writer},
            standby,
            verify::{verify_periodically, write_again},
            worker::{Applying, head_start, report, report_progress, retry_later, send},
        },
        registration::{Registrations, resync, watermark::Watermark},
    },
    call::Router,
    client::{AriClient, AsteriskInfo, Capabilities},
    port::{MapEvent, MapPort},
    render::{Scope, Target},
};

/// In realtime mode, the endpoints that Asterisk has loaded.
type Loaded<'a> = Option<&'a Mutex<HashSet<String>>>;

/// Everything that lives as long as the bridge.
pub(crate) struct Supervisor {
    pub(super) client: AriClient,
    pub(super) port: Arc<dyn MapPort>,
    pub(super) router: Arc<Router>,
    pub(super) config: BridgeConfig,
    pub(super) owner: Owner,
    pub(crate) registrations: Arc<Registrations>,
    /// Notified when Asterisk has lost its global variables.
    pub(super) cleared: Arc<Notify>,
    pub(super) status: watch::Sender<BridgeStatus>,
    pub(super) written: watch::Sender<Option<Revision>>,
    pub(super) watermark: Watermark,
    known: Arc<Mutex<Known>>,
    pub(super) writer: Option<Writer>,
    /// The writer's progress, as far as the classic drivers have followed it.
    pub(super) peers: watch::Sender<Progress>,
    reroute: mpsc::UnboundedSender<Trigger>,
}

impl Supervisor {
    pub(crate) fn new(
        client: AriClient,
        port: Arc<dyn MapPort>,
        router: Arc<Router>,
        config: BridgeConfig,
        status: watch::Sender<BridgeStatus>,
        written: watch::Sender<Option<Revision>>,
        reroute: mpsc::UnboundedSender<Trigger>,
    ) -> Self {
        let start_writer = |store| Writer::start(store, Arc::clone(&port), client.clone(), &config);
        Self {
            writer: client.store().cloned().map(start_writer),
            owner: Owner::new(config.identity.clone()),
            registrations: Registrations::new(
                client.clone(),
                Arc::clone(&port),
                Arc::clone(&router),
                reroute.clone(),
                config.rhythm.settle,
            ),
            watermark: Watermark::open(config.settled_file.clone(), &config.identity),
            peers: watch::Sender::default(),
            known: Arc::default(),
            cleared: Arc::default(),
            client,
            port,
            router,
            config,
            status,
            written,
            reroute,
        }
    }

    /// Provisions Asterisk and then keeps it in line with the map until a fault ends the link.
    pub(super) async fn follow(&self, info: &AsteriskInfo, before: Before) -> BridgeFault {
        let writer = match (self.client.is_realtime().await, &self.writer) {
            (Err(error), _) => return BridgeFault::of_error(&error),
            (Ok(true), Some(writer)) => writer,
            _ => {
                realtime::delete_retired(&self.client);
                return self.push(info, before, None, self.written.clone()).await;
            }
        };
        let (redirect, started) = (&self.config.redirect, info.started.clone());
        let tracker =
            match Tracker::start(&self.client, &self.port, &self.registrations, writer, redirect, started).await {
                Ok(tracker) => tracker,
                Err(fault) => return fault,
            };
        let (loaded, faults) = (Arc::clone(&tracker.loaded), tracker.faults.subscribe());
        let (written, pushed) = watch::channel(None);
        let progress = match self.client.classic() {
            Some(_) => self.peers.subscribe(),
            None => writer.progress.clone(),
        };
        tokio::select! {
            biased;
            fault = self.push(info, before, Some(&*loaded), written) => fault,
            fault = realtime::report(progress, faults, pushed, &self.known, &self.status, &self.written) => fault,
            fault = tracker.run() => fault,
            never = self.registrations.poll_untracked() => match never {},
        }
    }

    /// Pushes objects and checks registrations until a fault ends the link.
    async fn push(
        &self,
        info: &AsteriskInfo,
        before: Before,
        loaded: Loaded<'_>,
        written: watch::Sender<Option<Revision>>,
    ) -> BridgeFault {
        let target = Target {
            here: self.port.here(),
            capabilities: Capabilities::of_version(info.version),
            redirect: self.config.redirect.clone(),
        };
        let applier = Applier::new(
            self.client.clone(),
            Arc::clone(&self.port),
            target.clone(),
            Arc::clone(&self.known),
            &info.started,
            loaded.is_some(),
        );
        let progress = report_progress(self.status.clone(), Arc::clone(&self.known));
        let _progress = AbortOnDropHandle::new(tokio::spawn(progress));
        let snapshot = self.port.local();
        let watermark = self.watermark.at(snapshot.revision);
        let (applied, deferred) = match applier.apply_first(&snapshot, before, watermark).await {
            Ok(applied) => applied,
            Err(ApplyError::Ari(error)) => return BridgeFault::of_error(&error),
            Err(error) => return BridgeFault::Map(error.to_string()),
        };
        if let Some(fault) = applied
            .faults
            .iter()
            .find(|fault| matches!(fault, BridgeFault::MissingMapping { .. }))
        {
            return fault.clone();
        }
        report(&self.status, &self.registrations, &applier, &applied);
        if let Err(error) = self.registrations.subscribe_pending(applier.has_endpoints()).await {
            return BridgeFault::of_error(&error);
        }
        let (scopes, scope_receiver) = mpsc::unbounded_channel();
        if !applied.faults.is_empty() || !applied.postponed.is_empty() {
            retry_later(&scopes, Scope::All);
        }
        let is_partial = deferred.stage != Stage::Complete;
        self.registrations
            .set_provisioning(is_partial.then_some(deferred.unverified));
        let from = snapshot.revision;
        let (followed, to_follow) = watch::channel(from);
        let applying = Applying {
            applier,
            debounce: self.config.rhythm.debounce,
            status: self.status.clone(),
            written,
            registrations: Arc::clone(&self.registrations),
            router: Arc::clone(&self.router),
        };
        let applying = applying.keep_applied(snapshot, deferred.stage, scope_receiver, scopes.clone(), to_follow);
        let applying = AbortOnDropHandle::new(tokio::spawn(applying));
        let looking = AbortOnDropHandle::new(tokio::spawn(verify_periodically(
            self.client.clone(),
            Arc::clone(&self.port),
            self.config.redirect.clone(),
            self.config.rhythm.look_again,
            Arc::clone(&self.known),
            self.status.clone(),
            scopes.clone(),
        )));
        let writing = write_again(Arc::clone(&self.cleared), Arc::clone(&self.known), scopes.clone());
        let writing = AbortOnDropHandle::new(tokio::spawn(writing));
        let saving = standby::keep_saved(self.client.clone(), Arc::clone(&self.port), target, loaded.is_some());
        let status = self.status.subscribe();
        let saving = AbortOnDropHandle::new(tokio::spawn(async move {
            if is_partial {
                head_start(status).await;
            }
            saving.await;
        }));
        let fault = tokio::select! {
            fault = resync::run(&self.registrations, &self.watermark, &self.status) => fault,
            fault = self.watch_map(from, &followed, &scopes, loaded) => fault,
            never = resync_while_behind(&self.client, &self.registrations, 2 * self.config.rhythm.settle) => match never {},
            never = self.registrations.follow_addresses() => match never {},
            never = self.apply_lock_outs(watermark) => match never {},
        };
        drop((applying, looking, writing, saving));
        fault
    }

    /// Dispatches the map's changes after `from`, and advances the sync watermark.
    pub(super) async fn watch_map(
        &self,
        from: Revision,
        followed: &watch::Sender<Revision>,
        scopes: &mpsc::UnboundedSender<Scope>,
        loaded: Loaded<'_>,
    ) -> BridgeFault {
        let every = self.config.rhythm.settle;
        let mut rounds = interval_at(Instant::now() + every, every);
        rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let (mut events, mut candidate) = (self.port.watch(from), None);
        loop {
            tokio::select! {
                biased;
                event = events.next() => match event {
                    MapEvent::Changes { changes, revision } => {
                        for change in &changes {
                            self.changed(change, scopes, loaded);
                        }
                        // Publish the revision after its scopes, so that the applier finds them all.
                        followed.send_replace(revision);
                    }
                    MapEvent::Compacted => {
                        let from = self.port.local().revision;
                        events = self.port.watch(from);
                        send(scopes, Scope::All);
                        followed.send_replace(from);
                        self.registrations.request_resync();
                    }
                    MapEvent::Stopped => return BridgeFault::Map("the map has been stopped".into()),
                },
                _ = rounds.tick() => {
                    let settled = self.registrations.is_settled().then(|| (*followed.borrow(), Instant::now()));
                    // A round late: a killed Asterisk revives the contacts that were deleted in its last second.
                    if let Some((revision, at)) = std::mem::replace(&mut candidate, settled) {
                        self.watermark.agreed(revision, at.into_std());
                    }
                }
            }
        }
    }

    fn changed(&self, change: &Change, scopes: &mpsc::UnboundedSender<Scope>, loaded: Loaded<'_>) {
        let here = self.port.here();
        match change {
            Change::Unbound {
                binding,
                why: UnboundWhy::Superseded,
            } if binding.node == here => self.registrations.superseded(&binding.device, &binding.contact),
            // It was replaced while this node had no session. The contact here may be the newer one by now.
            Change::Unbound {
                binding,
                why: UnboundWhy::Dead,
            } if binding.node == here => self.registrations.check_now(&binding.device),
            Change::SessionEnded { session, node } if *node == here => self.registrations.session_ended(*session),
            // The receiver ends only with the bridge.
            Change::SessionEnded { node, .. } => drop(self.reroute.send(Trigger::SessionEnded(*node))),
            other => {
                if let Change::DevicePut { id } = other
                    && loaded.is_none_or(|loaded| loaded.lock().contains(id.as_str()))
                {
                    self.registrations.check_later(id);
                }
                if let Some(scope) = Scope::of_adoption(other, &*self.port).or_else(|| Scope::of_change(other))
                    && !(loaded.is_some() && scope.is_of_user())
                {
                    send(scopes, scope);
                }
            }
        }
    }
}
