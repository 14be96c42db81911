//! Writes rendered objects to Asterisk and verifies each against what Asterisk reads back.

mod aor;
mod first;
mod globals;
mod known;
mod probe;
pub(crate) mod told;
mod write;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::{Duration, Instant},
};

use fed_core::{
    ids::{DeviceId, UserId},
    kv::StoreError,
};
use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use tokio::task::coop::consume_budget;

use self::write::Done;
pub(crate) use self::{
    first::Stage,
    known::{Deviation, Known},
    probe::Probes,
};
use super::{backpressure::Pulse, owner::Before, read};
use crate::{
    bridge::{BridgeFault, blocking},
    client::{AriClient, AriError, IN_BULK, ObjectType},
    plan::{Action, Actual, Plan, holds, payload, plan},
    port::{MapPort, MapSnapshot},
    render::{Desired, Key, Object, Scope, Target, identify, is_redirect_aor, redirect_aor, render_scope},
};

/// Parts of the map that are cheaper to look at one by one than all together.
const MANY_SCOPES: usize = 100;

/// So long many aors are written before what waits has its turn: somebody may have changed a password.
const TURN: Duration = Duration::from_secs(10);

/// How long the cluster may take to confirm that the local replica is current.
const READ_BUDGET: Duration = Duration::from_secs(1);

/// Whether something waits that should come before many objects of this kind.
pub(crate) type Waits<'a> = &'a (dyn Fn(ObjectType) -> bool + Sync);

/// Why nothing could be applied.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ApplyError {
    #[error(transparent)]
    Ari(#[from] AriError),
    /// It may not have everything yet: a node that has just joined is still to be given the key of its secrets.
    #[error("the map cannot be applied: {0}")]
    Map(#[from] StoreError),
}

/// What it takes to bring Asterisk in line with the map.
struct Work {
    wanted: BTreeMap<Key, Object>,
    /// The objects that Asterisk may have. Those that are not wanted are deleted.
    look: Vec<Key>,
    /// The endpoints that Asterisk has.
    listed: BTreeSet<String>,
}

/// What an application came to.
#[derive(Debug, Default)]
pub(crate) struct Applied {
    pub(crate) written: u64,
    pub(crate) deleted: u64,
    pub(crate) postponed: Vec<Key>,
    pub(crate) faults: Vec<BridgeFault>,
    /// Aors that were written: registrations that Asterisk keeps in its database come back with them, and are not told of.
    pub(crate) aors: Vec<String>,
    /// How many endpoints were created. One that is recreated waits for Asterisk by itself.
    new_endpoints: usize,
    /// More was asked for before the first endpoint of many was written: none was, and the same has to be asked for again together with that.
    pub(crate) interrupted: bool,
    /// The objects that were looked at; `None` for all there are.
    looked_at: Option<BTreeSet<Key>>,
}

impl Applied {
    /// Whether Asterisk may need a long time for the new endpoints. `is_behind` is true if it already does for others.
    pub(crate) fn delays_events(&self, is_behind: bool) -> bool {
        self.new_endpoints > if is_behind { 0 } else { MANY_SCOPES }
    }

    /// True where this says anew how an object is.
    pub(crate) fn covers(&self, kind: &str, id: &str) -> bool {
        self.looked_at
            .as_ref()
            .is_none_or(|keys| keys.iter().any(|key| key.0.as_str() == kind && key.1 == id))
    }
}

/// Writes to one Asterisk.
pub(crate) struct Applier {
    client: AriClient,
    port: Arc<dyn MapPort>,
    target: Target,
    known: Arc<Mutex<Known>>,
    probes: Probes,
    /// Whether users are provisioned through the realtime database instead.
    realtime: bool,
}

impl Applier {
    /// `started` is when Asterisk says it started.
    pub(crate) fn new(
        client: AriClient,
        port: Arc<dyn MapPort>,
        target: Target,
        known: Arc<Mutex<Known>>,
        started: &str,
        realtime: bool,
    ) -> Self {
        {
            let mut known = known.lock();
            known.realtime_faults.clear();
            if known.started != started {
                *known = Known {
                    started: started.to_owned(),
                    ..Known::default()
                };
            }
        }
        Self {
            client,
            port,
            target,
            known,
            probes: Probes::default(),
            realtime,
        }
    }

    /// Whether Asterisk has an endpoint of this bridge's.
    pub(crate) fn has_endpoints(&self) -> bool {
        let is_endpoint = |(kind, _): &Key| *kind == ObjectType::Endpoint;
        self.known.lock().objects.keys().any(is_endpoint)
    }

    /// See [`Known::progress`].
    pub(crate) fn progress(&self) -> (usize, usize) {
        self.known.lock().progress()
    }

    /// The faults that last until the map changes, such as options that this Asterisk lacks.
    pub(crate) fn standing_faults(&self) -> Vec<BridgeFault> {
        self.known.lock().standing_faults()
    }

    /// Makes everything as wanted. What is known to be so is not looked at again.
    ///
    /// # Errors
    /// What keeps from looking at all; objects that could not be written are faults of the result.
    async fn apply_all(&self, snapshot: &MapSnapshot, waits: Waits<'_>) -> Result<Applied, ApplyError> {
        let work = self.survey(snapshot, Before::Somebody).await?;
        Ok(self.reconcile(work.wanted, work.look, waits).await?)
    }

    /// Finds the objects that are not known to be as wanted.
    async fn survey(&self, snapshot: &MapSnapshot, before: Before) -> Result<Work, ApplyError> {
        let desired = blocking::render(snapshot, &self.target, self.realtime).await?;
        let listed: BTreeSet<String> = self
            .client
            .endpoints("PJSIP")
            .await?
            .into_iter()
            .map(|e| e.resource)
            .collect();
        self.known.lock().forget_deleted(&listed);
        self.known
            .lock()
            .deviations
            .retain(|key, _| desired.objects.contains_key(key));
        let mut look = Vec::new();
        // An identify was called like its endpoint once.
        if before == Before::Somebody {
            let trunks = desired.objects.keys().filter(|key| key.0 == ObjectType::Identify);
            let old = trunks.map(|key| (ObjectType::Identify, endpoint_of(&key.1).to_owned()));
            look.extend(old);
        }
        for id in listed
            .iter()
            .filter(|id| !desired.objects.contains_key(&(ObjectType::Endpoint, (*id).clone())))
        {
            let is_stored = self.realtime
                && id
                    .parse()
                    .is_ok_and(|id| matches!(snapshot.view().device(&id), Ok(Some(_))));
            if !is_stored && read::is_federation_endpoint(&self.client, id).await? {
                look.extend(keys_of_endpoint(id));
            }
        }
        let gone: Vec<Key> = self
            .known
            .lock()
            .objects
            .keys()
            .filter(|key| !desired.objects.contains_key(*key))
            .cloned()
            .collect();
        look.extend(gone);
        let mut wanted = BTreeMap::new();
        for (key, object) in desired.objects {
            consume_budget().await;
            if self.is_known(&object) {
                continue;
            }
            // After a restart, Asterisk can only hold objects whose endpoint it lists (from a file, for example).
            if before == Before::Somebody || listed.contains(endpoint_of(&key.1)) {
                look.push(key.clone());
            }
            wanted.insert(key, object);
        }
        self.known.lock().pending = wanted.keys().cloned().collect();
        Ok(Work { wanted, look, listed })
    }

    /// Makes some parts as wanted. An aor costs Asterisk a look at every endpoint, so the aors of an import have to be there before its endpoints: `waits`
    /// says whether further parts do, and then many endpoints are not written yet, nor many aors for long ([`Applied::interrupted`]).
    ///
    /// # Errors
    /// As [`Applier::apply_all`].
    pub(crate) async fn apply(&self, scopes: &BTreeSet<Scope>, waits: Waits<'_>) -> Result<Applied, ApplyError> {
        let snapshot = self.port.local();
        if scopes.contains(&Scope::All) || scopes.len() > MANY_SCOPES {
            let mut applied = self.apply_all(&snapshot, waits).await?;
            if applied.interrupted {
                return Ok(applied);
            }
            self.apply_globals(&snapshot, &mut applied).await?;
            return Ok(applied);
        }
        let mut users = BTreeSet::new();
        let note = |scope: &_, part: &_| users.extend(self.users_of(scope, part));
        let mut applied = self.apply_objects(&snapshot, scopes, note).await?;
        self.apply_globals_of(&snapshot, &users, &mut applied).await?;
        Ok(applied)
    }

    /// Takes some of the devices that the first provisioning has deferred, and applies their objects.
    pub(crate) async fn apply_deferred(&self, devices: &mut Vec<DeviceId>) -> Result<Applied, ApplyError> {
        let some = std::iter::from_fn(|| devices.pop())
            .take(MANY_SCOPES / 2)
            .map(Scope::Device)
            .collect();
        self.apply_objects(&self.port.local(), &some, |_, _| {}).await
    }

    async fn apply_objects(
        &self,
        snapshot: &MapSnapshot,
        scopes: &BTreeSet<Scope>,
        mut rendered: impl FnMut(&Scope, &Desired),
    ) -> Result<Applied, ApplyError> {
        let mut desired = Desired::default();
        let mut look: BTreeSet<Key> = BTreeSet::new();
        for scope in scopes {
            let part = render_scope(&snapshot.view(), &self.target, scope)?;
            look.extend(scope.keys());
            look.extend(part.objects.keys().cloned());
            rendered(scope, &part);
            desired.objects.extend(part.objects);
        }
        let looked_at = look.clone();
        look.retain(|key| desired.objects.get(key).is_none_or(|object| !self.is_known(object)));
        desired.objects.retain(|_, object| !self.is_known(object));
        let mut applied = self.reconcile(desired.objects, look, &|_| false).await?;
        applied.looked_at = Some(looked_at);
        Ok(applied)
    }

    /// Users whose numbers may ring otherwise than before.
    fn users_of(&self, scope: &Scope, part: &Desired) -> BTreeSet<UserId> {
        let mut users: BTreeSet<UserId> = part
            .globals
            .values()
            .filter(|global| !global.is_shared())
            .map(|global| global.user.clone())
            .collect();
        match scope {
            Scope::User(id) => {
                users.insert(id.clone());
            }
            // Whoever had it, if it was deleted or is another's now.
            Scope::Device(id) => {
                let known = self.known.lock();
                let all = known.stored.iter().chain([&known.globals]).flat_map(BTreeMap::values);
                users.extend(all.filter(|g| g.names(id)).map(|g| g.user.clone()));
            }
            Scope::All | Scope::Node(_) | Scope::Peers => {}
        }
        users
    }

    async fn reconcile(
        &self,
        mut desired: BTreeMap<Key, Object>,
        look: impl IntoIterator<Item = Key>,
        waits: Waits<'_>,
    ) -> Result<Applied, AriError> {
        let look: BTreeSet<Key> = look.into_iter().collect();
        self.known.lock().deviations.retain(|key, _| !look.contains(key));
        let mut actual = Actual::default();
        let read = |key: Key| async move {
            read::object(&self.client, key.0, &key.1)
                .await
                .map(|fields| (key, fields))
        };
        let mut reads = stream::iter(look).map(read).buffer_unordered(IN_BULK);
        while let Some((key, fields)) = reads.try_next().await? {
            let Some(fields) = fields else { continue };
            match desired.get(&key) {
                // Dropped at once: an endpoint reads back with over a hundred fields.
                Some(object) if holds(object, &fields, &self.target.capabilities) => {
                    self.known.lock().remember(object, &fields);
                    desired.remove(&key);
                    continue;
                }
                Some(_)
                    if key.0 == ObjectType::Aor && !is_redirect_aor(&key.1) && !fields.joined("contact").is_empty() =>
                {
                    actual.registered.insert(key.1.clone());
                }
                _ => {}
            }
            actual.objects.insert(key, fields);
        }
        // Registrations are carried over only if the local replica is current enough to recognise stale ones.
        if !actual.registered.is_empty() && self.port.linearizable(READ_BUDGET).await.is_ok() {
            actual.registered.clear();
        }
        let capabilities = self.target.capabilities.clone();
        let (plan, actual) = blocking::run(move || (plan(&desired, &actual, &capabilities), actual)).await;
        Ok(self.execute(plan, &actual, waits).await)
    }

    async fn execute(&self, plan: Plan, actual: &Actual, waits: Waits<'_>) -> Applied {
        for key in &plan.postponed {
            self.known.lock().pending.remove(key);
        }
        let mut applied = Applied {
            postponed: plan.postponed,
            ..Applied::default()
        };
        for phase in plan.phases {
            let (many, began) = (phase.len(), Instant::now());
            let kind = phase[0].key().0;
            if many > MANY_SCOPES && kind == ObjectType::Endpoint && waits(kind) {
                applied.interrupted = true;
                break;
            }
            if kind == ObjectType::Endpoint {
                let is_new = |action: &&Action| !actual.objects.contains_key(&action.key());
                applied.new_endpoints += phase.iter().filter(is_new).count();
            }
            let results = if many > MANY_SCOPES && kind == ObjectType::Aor {
                let (results, rest) = self.perform_in_steps(phase, actual, waits).await;
                applied.interrupted = rest > 0;
                results
            } else {
                self.perform_all(phase, actual).await
            };
            if many > MANY_SCOPES {
                tracing::info!(objects = results.len(), %kind, took = ?began.elapsed(), "wrote objects to Asterisk");
            }
            for ((kind, id), result) in results {
                match result {
                    Done::Written => {
                        applied.written += 1;
                        if kind == ObjectType::Aor && !is_redirect_aor(&id) {
                            applied.aors.push(id);
                        }
                    }
                    Done::Deleted => applied.deleted += 1,
                    Done::NotOurs => {}
                    Done::Postponed(key) => applied.postponed.push(key),
                    Done::Failed(fault) if applied.faults.contains(&fault) => {}
                    Done::Failed(fault) => applied.faults.push(fault),
                }
            }
            if applied.interrupted {
                break;
            }
            // Without the mapping of one kind, what depends on it would be half there.
            if applied
                .faults
                .iter()
                .any(|fault| matches!(fault, BridgeFault::MissingMapping { .. }))
            {
                break;
            }
        }
        applied
    }

    async fn perform_all(&self, actions: Vec<Action>, actual: &Actual) -> Vec<(Key, Done)> {
        stream::iter(actions)
            .map(|action| async move {
                let key = action.key();
                let done = self.perform(action, actual.objects.get(&key)).await;
                self.known.lock().pending.remove(&key);
                (key, done)
            })
            .buffer_unordered(IN_BULK)
            .collect()
            .await
    }

    /// The same in steps, between which other changes may come first. Also returns how many actions are left.
    ///
    /// Only the aors that have to be created are paced, and they come last. The probe that paces them is a new aor
    /// itself, so it would cost an update in place a scan of all endpoints.
    async fn perform_in_steps(
        &self,
        mut actions: Vec<Action>,
        actual: &Actual,
        waits: Waits<'_>,
    ) -> (Vec<(Key, Done)>, usize) {
        let is_created = |action: &Action| match (action, actual.objects.get(&action.key())) {
            (Action::Replace(aor), Some(before)) => !payload::can_merge(aor, before),
            _ => true,
        };
        actions.sort_by_cached_key(is_created);
        let (began, mut results, mut pulse) = (Instant::now(), Vec::with_capacity(actions.len()), None);
        while !actions.is_empty() {
            let step = match actions.partition_point(|action| !is_created(action)) {
                0 => match &pulse {
                    Some(pulse) => Pulse::next(pulse),
                    None => pulse.insert(Pulse::begin(&self.client).await).next(),
                },
                updates => updates.min(MANY_SCOPES),
            };
            let later = actions.split_off(step.min(actions.len()));
            results.extend(self.perform_all(std::mem::replace(&mut actions, later), actual).await);
            if let Some(pulse) = &mut pulse {
                pulse.beat().await;
            }
            if began.elapsed() >= TURN && waits(ObjectType::Aor) {
                break;
            }
        }
        if let Some(pulse) = pulse {
            pulse.end().await;
        }
        (results, actions.len())
    }

    fn is_known(&self, object: &Object) -> bool {
        self.known.lock().holds(object)
    }
}

/// Every object that belongs to an endpoint of ours.
pub(crate) fn keys_of_endpoint(id: &str) -> Vec<Key> {
    vec![
        (ObjectType::Endpoint, id.to_owned()),
        (ObjectType::Aor, id.to_owned()),
        (ObjectType::Aor, redirect_aor(id)),
        (ObjectType::Auth, id.to_owned()),
        (ObjectType::Identify, identify(id)),
        // As it was called before.
        (ObjectType::Identify, id.to_owned()),
    ]
}

/// The endpoint that an object belongs to.
pub(super) fn endpoint_of(id: &str) -> &str {
    let id = id.strip_prefix('~').unwrap_or(id);
    id.strip_suffix("-fed").unwrap_or(id)
}
