//! Runs the queued checks in batches: lists contacts, syncs the replica and proposes the differences together.
//!
//! A full resync checks all devices, those that were registered here first. One follows every connect and opens the
//! node's session. Events are processed while a batch runs, unless there is no session or no quorum.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
    sync::Arc,
    time::{Duration, Instant},
};

use fed_core::{
    command::{Command, Refusal, Reply},
    ids::{DeviceId, SessionId},
    kv::StoreError,
};
use tokio::{
    sync::watch,
    task::coop::consume_budget,
    time::{sleep, timeout_at},
};

use super::{
    contact_list::by_device,
    drift::device_ids,
    peers,
    queue::{Batch, MANY},
    state::{Action, Failure, Input, Job, Listing, Outcome},
    watermark::Watermark,
    worker::Registrations,
};
use crate::{
    bridge::{
        BridgeFault, BridgeStatus, Phase,
        backend::{BackendError, list_contacts},
        blocking,
        config::RETRY_DELAYS,
    },
    client::Contact,
    port::{MapPort, PortError},
};

/// Commands proposed at once.
const CHUNK: usize = 500;
const READ_TIMEOUT: Duration = Duration::from_secs(2);
const EXPIRY_INTERVAL: Duration = Duration::from_secs(5);

/// The object type in a fault about unreadable contacts.
const CONTACT: &str = "contact";

#[derive(Debug, thiserror::Error)]
enum CheckError {
    #[error(transparent)]
    Backend(#[from] BackendError),
    #[error(transparent)]
    Port(#[from] PortError),
    #[error("the map cannot be read: {0}")]
    Store(#[from] StoreError),
    #[error(transparent)]
    Fault(#[from] BridgeFault),
}

/// Runs checks for the lifetime of a link. Returns only if Asterisk fails during a full resync.
pub(crate) async fn run(
    registrations: &Arc<Registrations>,
    watermark: &Watermark,
    status: &watch::Sender<BridgeStatus>,
) -> BridgeFault {
    registrations.request_resync();
    let (mut delay, mut expire_at) = (RETRY_DELAYS.0, Instant::now());
    loop {
        let batch = next_batch(registrations, &mut expire_at).await;
        if batch.full {
            status.send_modify(|status| status.phase = Phase::Reconciling);
        }
        match check(registrations, &batch, watermark, status).await {
            Ok(()) => {
                delay = RETRY_DELAYS.0;
                report_up(registrations, status);
                continue;
            }
            Err(CheckError::Backend(error)) if batch.full => return error.fault(),
            Err(CheckError::Backend(error)) => tracing::debug!(%error, "failed to list contacts; will retry"),
            Err(error) => {
                registrations.node.lock().online = false;
                tracing::warn!(%error, "failed to resync registrations; will retry");
                status.send_modify(|status| {
                    status.phase = Phase::Reconciling;
                    status.add_fault(match error {
                        CheckError::Fault(fault) => fault,
                        other => BridgeFault::Map(other.to_string()),
                    });
                });
            }
        }
        registrations.queue().retry(&batch, Instant::now());
        sleep(delay).await;
        delay = (delay * 2).min(RETRY_DELAYS.1);
    }
}

async fn next_batch(registrations: &Registrations, expire_at: &mut Instant) -> Batch {
    loop {
        let wake_at = {
            let (mut queue, now) = (registrations.queue(), Instant::now());
            if now >= *expire_at {
                queue.expire(registrations.port.applied(), now);
                *expire_at = now + EXPIRY_INTERVAL;
            }
            if let Some(batch) = queue.next_batch(now) {
                return batch;
            }
            queue.next_due().map_or(*expire_at, |due| due.min(*expire_at))
        };
        let _ = timeout_at(wake_at.into(), registrations.wake.notified()).await;
    }
}

async fn check(
    registrations: &Arc<Registrations>,
    batch: &Batch,
    watermark: &Watermark,
    status: &watch::Sender<BridgeStatus>,
) -> Result<(), CheckError> {
    let (port, began) = (&*registrations.port, registrations.now());
    let (found, started) = (list(registrations, batch, status).await?, began.at);
    let (devices, listing) = (found.len(), started.elapsed());
    // Open the session after the listing: other nodes send calls here from then on.
    if batch.first {
        registrations
            .peers()
            .inspect(|peers| peers::serve(peers, Arc::clone(&registrations.heard)));
        let session = Some(open_session(port).await?);
        let mut node = registrations.node.lock();
        node.online &= node.session == session;
        node.session = session;
    }
    let snapshot = port.linearizable(READ_TIMEOUT).await?;
    // Without the session, a full resync follows and covers this batch.
    let Some(session) = registrations.session() else {
        return Ok(());
    };
    if snapshot.view().session_of(port.here())? != Some(session) {
        registrations.session_ended(session);
        return Ok(());
    }

    let watermark = watermark.dated(snapshot.revision);
    registrations.node.lock().online = true;

    let mut found = found.into_iter();
    let mut proposals = Proposals {
        registrations,
        pending: Vec::new(),
    };
    loop {
        while proposals.pending.len() < CHUNK
            && let Some((device, contacts)) = found.next()
        {
            let polled = registrations.untracked.lock().listed(&device, &contacts, began);
            let listing = Listing {
                contacts,
                started,
                after: polled.or(watermark),
                is_check: true,
            };
            proposals.step(device, Input::Listed(listing));
            consume_budget().await;
        }
        if proposals.pending.is_empty() {
            if devices > MANY {
                tracing::info!(devices, ?listing, took = ?started.elapsed(), "checked registrations");
            }
            return Ok(());
        }
        proposals.commit().await?;
    }
}

/// Lists the contacts of a batch. A device whose contacts are unreadable is omitted, reported and checked again.
async fn list(
    registrations: &Registrations,
    batch: &Batch,
    status: &watch::Sender<BridgeStatus>,
) -> Result<BTreeMap<DeviceId, Vec<Contact>>, CheckError> {
    let mut aors: BTreeSet<String> = batch.devices.iter().map(ToString::to_string).collect();
    if batch.first {
        let (snapshot, here) = (registrations.port.local(), registrations.port.here());
        let bound = blocking::run(move || snapshot.view().bindings_at(here)).await?;
        aors.extend(bound.into_iter().map(|binding| String::from(binding.value.device)));
        let mut others = device_ids::<CheckError>(&*registrations.port, &registrations.client).await?;
        others.retain(|id| !aors.contains(id));
        if others.len() > MANY {
            registrations.queue().remainder = others.iter().filter_map(|id| id.parse().ok()).collect();
        } else {
            aors.extend(others);
        }
    }
    let listing = list_contacts(&registrations.client, &*registrations.port, &aors).await?;
    status.send_if_modified(|status| {
        let before = status.faults.len();
        status
            .faults
            .retain(|fault| !matches!(fault.object(), Some((CONTACT, id)) if batch.first || aors.contains(id)));
        status.faults.len() != before
    });
    for (id, error) in listing.unread {
        tracing::warn!(device = id, %error, "failed to read the device's contacts");
        aors.remove(&id);
        if let Ok(device) = DeviceId::new(id.as_str()) {
            registrations.check_later(&device);
        }
        let (object, why) = (CONTACT, format!("its registrations cannot be read: {error}"));
        status.send_modify(|status| status.add_fault(BridgeFault::Object { object, id, why }));
    }
    Ok(by_device(&aors, listing.contacts))
}

async fn open_session(port: &dyn MapPort) -> Result<SessionId, CheckError> {
    let node = port.here();
    let snapshot = port.linearizable(READ_TIMEOUT).await?;
    if let Some(open) = snapshot.view().session_of(node)? {
        return Ok(open);
    }
    match port.propose(Command::OpenSession { node }).await?.reply {
        Reply::SessionOpened { session } => Ok(session),
        Reply::Refused(Refusal::NotFound { .. }) => Err(BridgeFault::UnknownNode { node }.into()),
        other => Err(BridgeFault::Map(format!("failed to open a session: {other:?}")).into()),
    }
}

fn report_up(registrations: &Registrations, status: &watch::Sender<BridgeStatus>) {
    let (session, counts) = (registrations.session(), registrations.counts());
    let is_provisioning = registrations.node.lock().provisioning;
    if is_provisioning || *registrations.lacks_events.borrow() || registrations.queue().is_resyncing() {
        status.send_if_modified(|status| {
            let before = (mem::replace(&mut status.session, session), status.faults.len());
            status
                .faults
                .retain(|fault| session.is_none() || fault.object().is_some());
            before != (session, status.faults.len())
        });
    } else if session.is_some() && status.borrow().phase != Phase::Up {
        status.send_modify(|status| {
            (status.phase, status.session, status.counts) = (Phase::Up, session, counts);
            status.faults.retain(|fault| fault.object().is_some());
        });
    }
}

/// Collects the proposals of many devices. Other jobs run on their own.
struct Proposals<'a> {
    registrations: &'a Arc<Registrations>,
    pending: Vec<(DeviceId, Command)>,
}

impl Proposals<'_> {
    fn step(&mut self, device: DeviceId, input: Input) {
        match self.registrations.step(&device, input) {
            Some(Job {
                action: Action::Propose(command),
                ..
            }) => self.pending.push((device, *command)),
            Some(job) => self.registrations.spawn(device, job),
            None => {}
        }
    }

    async fn commit(&mut self) -> Result<(), PortError> {
        let commands = self.pending.iter().map(|(_, command)| command.clone()).collect();
        let replies = self.registrations.port.propose_many(commands).await?;
        for ((device, _), proposed) in mem::take(&mut self.pending).into_iter().zip(replies) {
            let outcome = self.registrations.committed(&device, proposed);
            self.step(device, Input::Done(outcome));
        }
        Ok(())
    }
}

impl Drop for Proposals<'_> {
    /// Unblocks the devices if the batch fails, or is cancelled with the link.
    fn drop(&mut self) {
        while let Some((device, _)) = self.pending.pop() {
            self.step(device, Input::Done(Outcome::Failed(Failure::Unknown)));
        }
    }
}
