//! Writes rendered objects to Asterisk and verifies each against what Asterisk reads back.

mod globals;
mod known;
pub(crate) mod told;

use std::{
    collections::{BTreeMap, BTreeSet},
    hash::{DefaultHasher, Hash, Hasher},
    sync::Arc,
    time::{Duration, Instant},
};

use fed_core::{ids::UserId, kv::StoreError};
use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;

pub(crate) use self::known::Known;
use super::{backpressure::Pulse, owner::Before};
use crate::{
    bridge::BridgeFault,
    client::{AriClient, AriError, Fields, IN_BULK, ObjectType, patiently},
    plan::{Action, Actual, Plan, differing, plan},
    port::{MapPort, MapSnapshot},
    render::{
        Desired, Key, Object, Scope, Target, identify, is_ours, is_redirect_aor, redirect_aor, render, render_scope,
    },
};

/// Parts of the map that are cheaper to look at one by one than all together.
const MANY_SCOPES: usize = 100;

/// So long many aors are written before what waits has its turn: somebody may have changed a password.
const TURN: Duration = Duration::from_secs(10);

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

/// What an application came to.
#[derive(Debug, Default)]
pub(crate) struct Applied {
    pub(crate) written: u64,
    pub(crate) deleted: u64,
    pub(crate) postponed: Vec<Key>,
    pub(crate) faults: Vec<BridgeFault>,
    /// Aors that were written: registrations that Asterisk keeps in its database come back with them, and are not told of.
    pub(crate) aors: Vec<String>,
    /// More was asked for before the first endpoint of many was written: none was, and the same has to be asked for again together with that.
    pub(crate) interrupted: bool,
    /// The objects that were looked at; `None` for all there are.
    looked_at: Option<BTreeSet<Key>>,
}

impl Applied {
    /// True where this says anew how an object is.
    pub(crate) fn covers(&self, kind: &str, id: &str) -> bool {
        self.looked_at
            .as_ref()
            .is_none_or(|keys| keys.iter().any(|key| key.0.as_str() == kind && key.1 == id))
    }
}

/// Writes to one Asterisk.
pub(crate) struct Applier {
    pub(crate) client: AriClient,
    port: Arc<dyn MapPort>,
    target: Target,
    known: Arc<Mutex<Known>>,
}

impl Applier {
    /// `started` is when Asterisk says it started.
    pub(crate) fn new(
        client: AriClient,
        port: Arc<dyn MapPort>,
        target: Target,
        known: Arc<Mutex<Known>>,
        started: &str,
    ) -> Self {
        {
            let mut known = known.lock();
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
        }
    }

    /// Whether Asterisk has an endpoint of this bridge's.
    pub(crate) fn has_endpoints(&self) -> bool {
        let is_endpoint = |(kind, _): &Key| *kind == ObjectType::Endpoint;
        self.known.lock().objects.keys().any(is_endpoint)
    }

    /// How many objects are known to be as wanted.
    pub(crate) fn verified(&self) -> usize {
        self.known.lock().objects.len()
    }

    /// Makes everything as wanted. What is known to be so is not looked at again.
    ///
    /// # Errors
    /// What keeps from looking at all; objects that could not be written are faults of the result.
    pub(crate) async fn apply_all(
        &self,
        snapshot: &MapSnapshot,
        before: Before,
        waits: Waits<'_>,
    ) -> Result<Applied, ApplyError> {
        let desired = render(&snapshot.view(), &self.target)?;
        let listed: BTreeSet<String> = self
            .client
            .endpoints("PJSIP")
            .await?
            .into_iter()
            .map(|e| e.resource)
            .collect();
        self.known.lock().forget_deleted(&listed);
        let mut look = Vec::new();
        for (key, object) in &desired.objects {
            // Asterisk forgot everything when it restarted; only what has an endpoint (of a file, say) can be there.
            let possible = before == Before::Somebody || listed.contains(endpoint_of(&key.1));
            if possible && !self.is_known(object) {
                look.push(key.clone());
            }
        }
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
            let there = self.client.get_object(ObjectType::Endpoint, id).await?;
            if there.is_some_and(|fields| is_ours(id, fields.get("aors").unwrap_or_default())) {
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
        let wanted = desired
            .objects
            .into_iter()
            .filter(|(_, object)| !self.is_known(object))
            .collect();
        Ok(self.reconcile(wanted, look, waits).await?)
    }

    /// Makes some parts as wanted. An aor costs Asterisk a look at every endpoint, so the aors of an import have to be there before its endpoints: `waits`
    /// says whether further parts do, and then many endpoints are not written yet, nor many aors for long ([`Applied::interrupted`]).
    ///
    /// # Errors
    /// As [`Applier::apply_all`].
    pub(crate) async fn apply(&self, scopes: &BTreeSet<Scope>, waits: Waits<'_>) -> Result<Applied, ApplyError> {
        let snapshot = self.port.local();
        if scopes.contains(&Scope::All) || scopes.len() > MANY_SCOPES {
            let mut applied = self.apply_all(&snapshot, Before::Somebody, waits).await?;
            if applied.interrupted {
                return Ok(applied);
            }
            self.apply_globals(&snapshot, &mut applied).await?;
            return Ok(applied);
        }
        let mut desired = Desired::default();
        let mut look: BTreeSet<Key> = BTreeSet::new();
        let mut users: BTreeSet<UserId> = BTreeSet::new();
        for scope in scopes {
            let part = render_scope(&snapshot.view(), &self.target, scope)?;
            look.extend(scope.keys());
            look.extend(part.objects.keys().cloned());
            users.extend(self.users_of(scope, &part));
            desired.objects.extend(part.objects);
        }
        let looked_at = look.clone();
        look.retain(|key| desired.objects.get(key).is_none_or(|object| !self.is_known(object)));
        desired.objects.retain(|_, object| !self.is_known(object));
        let mut applied = self.reconcile(desired.objects, look, &|_| false).await?;
        applied.looked_at = Some(looked_at);
        for user in users {
            let part = render_scope(&snapshot.view(), &self.target, &Scope::User(user.clone()))?;
            self.write_globals(part.globals, |global| global.user == user, Vec::new(), &mut applied)
                .await?;
        }
        Ok(applied)
    }

    /// Users whose numbers may ring otherwise than before.
    fn users_of(&self, scope: &Scope, part: &Desired) -> BTreeSet<UserId> {
        let mut users: BTreeSet<UserId> = part.globals.values().map(|global| global.user.clone()).collect();
        match scope {
            Scope::User(id) => {
                users.insert(id.clone());
            }
            // Whoever had it, if it was deleted or is another's now.
            Scope::Device(id) => {
                let known = self.known.lock();
                users.extend(known.globals.values().filter(|g| g.names(id)).map(|g| g.user.clone()));
            }
            Scope::All | Scope::Node(_) | Scope::Peers => {}
        }
        users
    }

    async fn reconcile(
        &self,
        desired: BTreeMap<Key, Object>,
        look: impl IntoIterator<Item = Key>,
        waits: Waits<'_>,
    ) -> Result<Applied, AriError> {
        let actual = self.read(look).await?;
        let plan = plan(&desired, &actual, &self.target.capabilities);
        let to_do: BTreeSet<Key> = plan.phases.iter().flatten().map(Action::key).collect();
        for (key, fields) in &actual.objects {
            if let Some(object) = desired.get(key)
                && !to_do.contains(key)
                && differing(object, fields, &self.target.capabilities).is_none()
            {
                self.remember(object);
            }
        }
        Ok(self.execute(plan, waits).await)
    }

    async fn read(&self, keys: impl IntoIterator<Item = Key>) -> Result<Actual, AriError> {
        let read: Vec<(Key, Option<Fields>)> = stream::iter(keys)
            .map(|key| async move {
                let fields = self.client.get_object(key.0, &key.1).await?;
                Ok::<_, AriError>((key, fields))
            })
            .buffer_unordered(IN_BULK)
            .try_collect()
            .await?;
        let mut actual = Actual::default();
        for (key, fields) in read {
            let Some(fields) = fields else { continue };
            let contacts = fields.get("contact").unwrap_or_default();
            if key.0 == ObjectType::Aor && !is_redirect_aor(&key.1) && !contacts.is_empty() {
                actual.registered.insert(key.1.clone());
            }
            actual.objects.insert(key, fields);
        }
        Ok(actual)
    }

    async fn execute(&self, plan: Plan, waits: Waits<'_>) -> Applied {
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
            let results = if many > MANY_SCOPES && kind == ObjectType::Aor {
                let (results, rest) = self.perform_in_steps(phase, waits).await;
                applied.interrupted = rest > 0;
                results
            } else {
                self.perform_all(phase).await
            };
            if many > MANY_SCOPES {
                tracing::info!(objects = results.len(), %kind, took = ?began.elapsed(), "written into Asterisk");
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

    async fn perform_all(&self, actions: Vec<Action>) -> Vec<(Key, Done)> {
        stream::iter(actions)
            .map(|action| async move { (action.key(), self.perform(action).await) })
            .buffer_unordered(IN_BULK)
            .collect()
            .await
    }

    /// The same, not faster than Asterisk can follow.
    /// After a while whatever else waits comes first; what is left then.
    async fn perform_in_steps(&self, mut actions: Vec<Action>, waits: Waits<'_>) -> (Vec<(Key, Done)>, usize) {
        let began = Instant::now();
        let mut pulse = Pulse::begin(&self.client).await;
        let mut results = Vec::with_capacity(actions.len());
        while !actions.is_empty() {
            let later = actions.split_off(pulse.next().min(actions.len()));
            results.extend(self.perform_all(std::mem::replace(&mut actions, later)).await);
            pulse.beat().await;
            if began.elapsed() >= TURN && waits(ObjectType::Aor) {
                break;
            }
        }
        pulse.end().await;
        (results, actions.len())
    }

    async fn perform(&self, action: Action) -> Done {
        let key = action.key();
        let result = match &action {
            Action::Put(object) => self.put(object).await,
            Action::Replace(object) => self.replace(object).await,
            Action::Delete(_) => {
                self.known.lock().objects.remove(&key);
                match patiently(|| self.client.delete_object(key.0, &key.1)).await {
                    // It stands in Asterisk's own files, was never written by this bridge, and stays.
                    Err(AriError::Refused { status: 403, .. }) => Ok(Done::NotOurs),
                    deleted => deleted.map(|_| Done::Deleted),
                }
            }
        };
        result.unwrap_or_else(|error| {
            tracing::warn!(object = %key.0, id = key.1, %error, "an object could not be written");
            Done::Failed(BridgeFault::of_write(&key, &error))
        })
    }

    async fn put(&self, object: &Object) -> Result<Done, AriError> {
        let fields = patiently(|| self.client.put_object(object.kind, &object.id, &object.fields)).await?;
        if let Some(attribute) = differing(object, &fields, &self.target.capabilities) {
            let wanted = object.get(attribute).unwrap_or_default();
            let why = format!(
                "{attribute} reads back as {:?} instead of {wanted:?}",
                fields.get(attribute).unwrap_or_default()
            );
            return Ok(Done::Failed(BridgeFault::Object {
                object: object.kind.as_str(),
                id: object.id.clone(),
                why,
            }));
        }
        self.remember(object);
        Ok(Done::Written)
    }

    async fn replace(&self, object: &Object) -> Result<Done, AriError> {
        let device = object.kind == ObjectType::Aor && !is_redirect_aor(&object.id);
        if device
            && self
                .client
                .contact_uris(&object.id)
                .await?
                .is_some_and(|uris| !uris.is_empty())
        {
            return Ok(Done::Postponed(object.key()));
        }
        let before = patiently(|| self.client.get_object(object.kind, &object.id)).await?;
        patiently(|| self.client.delete_object(object.kind, &object.id)).await?;
        let put = self.put(object).await;
        if let (Err(_), Some(before)) = (&put, before) {
            self.put_back(object, &before).await;
        }
        put
    }

    /// What was there before serves until what is wanted is taken: a wrong entry takes no right one with it.
    async fn put_back(&self, object: &Object, before: &Fields) {
        let ours: Vec<_> = before.iter().filter(|(name, _)| object.get(name).is_some()).collect();
        let put = self.client.put_object(object.kind, &object.id, &ours).await;
        if let Err(error) = put {
            tracing::warn!(object = %object.kind, id = object.id, %error, "what was there before could not be put back");
        }
    }

    fn is_known(&self, object: &Object) -> bool {
        self.known.lock().objects.get(&object.key()) == Some(&digest(object))
    }

    fn remember(&self, object: &Object) {
        self.known.lock().objects.insert(object.key(), digest(object));
    }
}

enum Done {
    Written,
    Deleted,
    NotOurs,
    Postponed(Key),
    Failed(BridgeFault),
}

fn digest(object: &Object) -> u64 {
    let mut hasher = DefaultHasher::new();
    object.fields.hash(&mut hasher);
    hasher.finish()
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
fn endpoint_of(id: &str) -> &str {
    let id = id.strip_prefix('~').unwrap_or(id);
    id.strip_suffix("-fed").unwrap_or(id)
}
