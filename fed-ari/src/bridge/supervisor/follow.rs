//! The main loop of a link: provisions Asterisk, then follows map changes and contact events.

use std::{future::pending, sync::Arc};

use fed_core::{
    event::{Change, UnboundWhy},
    ids::{DeviceId, Revision},
};
use tokio::{
    sync::{mpsc, watch},
    time::{Instant, Interval, MissedTickBehavior, interval_at},
};
use tokio_util::task::AbortOnDropHandle;

use super::link::{ContactEvent, Life};
use crate::{
    bridge::{
        BridgeFault,
        calls::node_down::take_back,
        provision::{
            apply::{Applied, Applier, ApplyError},
            owner::Before,
            verify::{look_again, write_again},
            worker::{Applying, report, retry_later, send},
        },
        registration::{observe::Step, resync::Extent, watermark::Candidate},
    },
    client::{AsteriskInfo, Capabilities, ContactStatus},
    port::{MapEvent, MapWatch},
    render::{Scope, Target},
};

/// So many events are followed before changes of the map are looked at again.
const AT_ONCE: usize = 64;

/// Changes of the map, and how far they have been followed.
struct Changes {
    watch: Box<dyn MapWatch>,
    followed: watch::Sender<Revision>,
    candidate: Candidate,
    /// Beyond single comparisons: they may come more often than rounds.
    rounds: Interval,
}

impl Life {
    /// Reconciles and then follows changes on both sides, for as long as the link lasts.
    pub(crate) async fn follow(
        &self,
        info: &AsteriskInfo,
        before: Before,
        contacts: &mut mpsc::UnboundedReceiver<ContactEvent>,
    ) -> BridgeFault {
        let target = Target {
            here: self.port.here(),
            capabilities: Capabilities::of_version(info.version),
            redirect: self.config.redirect.clone(),
        };
        let applier = Applier::new(
            self.client.clone(),
            Arc::clone(&self.port),
            target,
            Arc::clone(&self.known),
            &info.started,
        );
        let snapshot = self.port.local();
        let applied = match applier.apply_all(&snapshot, before, &|_| false).await {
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
        self.report(&applier, &applied);
        if let Err(error) = self.registrations.subscribe_pending(applier.has_endpoints()).await {
            return BridgeFault::of_error(&error);
        }
        let (scopes, scope_receiver) = mpsc::unbounded_channel();
        if !applied.faults.is_empty() {
            retry_later(&scopes, Scope::All);
        }
        let (followed, to_follow) = watch::channel(snapshot.revision);
        let applying = Applying {
            applier,
            debounce: self.config.rhythm.debounce,
            status: self.status.clone(),
            written: self.written.clone(),
            registrations: Arc::clone(&self.registrations),
        };
        let applying = applying.keep_applied(snapshot.clone(), scope_receiver, scopes.clone(), to_follow);
        let applying = AbortOnDropHandle::new(tokio::spawn(applying));
        let looking = AbortOnDropHandle::new(tokio::spawn(look_again(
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
        let every = self.config.rhythm.settle;
        let mut rounds = interval_at(Instant::now() + every, every);
        rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut changes = Changes {
            watch: self.port.watch(snapshot.revision),
            followed,
            candidate: Candidate::default(),
            rounds,
        };
        self.registrations.compare_later(Extent::All);
        let fault = loop {
            match self.compare(contacts).await {
                Ok(left) => {
                    left.words.iter().for_each(|event| self.contact_event(event, &scopes));
                    let unclear = left.unclear.iter().filter_map(|aor| DeviceId::new(aor.as_str()).ok());
                    self.registrations.look_soon_at(unclear);
                    left.unclear.iter().for_each(|aor| self.released(aor, &scopes));
                }
                Err(fault) => break fault,
            }
            if let Some(fault) = self.steady(&mut changes, &scopes, contacts).await {
                break fault;
            }
        };
        drop((applying, looking, writing));
        fault
    }

    /// Follows events and changes until something must be compared again (`None`) or the map is stopped.
    async fn steady(
        &self,
        map: &mut Changes,
        scopes: &mpsc::UnboundedSender<Scope>,
        contacts: &mut mpsc::UnboundedReceiver<ContactEvent>,
    ) -> Option<BridgeFault> {
        let mut told = Vec::new();
        loop {
            tokio::select! {
                biased;
                count = contacts.recv_many(&mut told, AT_ONCE) => {
                    if count == 0 {
                        // The pump ends only with the link, which `serve` notices.
                        pending().await
                    }
                    for event in told.drain(..) {
                        if !self.registrations.is_own(&event) {
                            self.contact_event(&event, scopes);
                        }
                    }
                }
                item = map.watch.next() => match item {
                    MapEvent::Changes { changes, revision } => {
                        for change in &changes {
                            self.changed(change, scopes);
                        }
                        // After the scopes: whoever reads it first finds them all.
                        map.followed.send_replace(revision);
                    }
                    MapEvent::Compacted => {
                        // That watch tells nothing more. What is applied and compared from here on is this revision or a later one.
                        let from = self.port.local().revision;
                        map.watch = self.port.watch(from);
                        send(scopes, Scope::All);
                        map.followed.send_replace(from);
                        self.registrations.compare_later(Extent::All);
                        return None;
                    }
                    MapEvent::Stopped => return Some(BridgeFault::Map("the map has been stopped".into())),
                },
                () = self.registrations.resync_wanted() => return None,
                _ = map.rounds.tick() => {
                    let now = self.registrations.is_done().then(|| *map.followed.borrow());
                    if let Some(at) = map.candidate.round(now) {
                        self.settled.agreed(at);
                    }
                    self.registrations.look_round();
                }
            }
        }
    }

    /// One event of a contact.
    fn contact_event(&self, event: &ContactEvent, scopes: &mpsc::UnboundedSender<Scope>) {
        self.registrations.contact_changed(event);
        if event.status == ContactStatus::Removed {
            self.released(&event.aor, scopes);
        }
    }

    /// One change of the map.
    fn changed(&self, change: &Change, scopes: &mpsc::UnboundedSender<Scope>) {
        let here = self.port.here();
        match change {
            Change::Unbound {
                binding,
                why: UnboundWhy::Superseded,
            } if binding.node == here => {
                self.registrations.push(
                    binding.device.clone(),
                    Step::Stale(binding.contact.clone()),
                    self.port.applied(),
                );
            }
            // It gave way while this node did not count. What its Asterisk has now may be newer: that takes a comparison.
            Change::Unbound {
                binding,
                why: UnboundWhy::Dead,
            } if binding.node == here => self.registrations.look_now_at(&binding.device),
            Change::SessionEnded { session, node }
                if *node == here && self.registrations.session() == Some(*session) =>
            {
                tracing::warn!(%session, "this node's session has ended; opening another");
                self.registrations.set_session(None);
                self.registrations.request_resync();
            }
            Change::SessionEnded { node, .. } if *node != here => {
                // Beside everything else: it ends by itself within a second.
                tokio::spawn(take_back(
                    self.client.clone(),
                    Arc::clone(&self.port),
                    Arc::clone(&self.router),
                    *node,
                ));
            }
            other => {
                if let Change::DevicePut { id } = other {
                    self.registrations.check_later(id);
                }
                if let Some(scope) = Scope::of_change(other) {
                    send(scopes, scope);
                }
            }
        }
    }

    /// A registration ended: what was postponed for its sake can be done.
    fn released(&self, aor: &str, scopes: &mpsc::UnboundedSender<Scope>) {
        let waits = self.status.borrow().postponed.iter().any(|(_, id)| id == aor);
        if waits && let Ok(device) = aor.parse() {
            send(scopes, Scope::Device(device));
        }
    }

    fn report(&self, applier: &Applier, applied: &Applied) {
        report(&self.status, &self.registrations, applier, applied);
    }
}
