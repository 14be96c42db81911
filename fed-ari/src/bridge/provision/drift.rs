//! The drift check for objects: compares every object the map requires with what Asterisk holds.

use std::collections::{BTreeMap, BTreeSet};

use futures::{StreamExt, TryStreamExt, stream};

use super::{database::Database, read};

use crate::{
    bridge::{blocking, registration::drift::DriftError},
    client::{AriClient, Capabilities, Fields, IN_BULK, ObjectType},
    names::BARRIER,
    plan::{differing, left_out},
    port::MapPort,
    render::{
        Key, Object, PROBE, PULSE, Scope, Target, annotation::WRITTEN, may_outlive_its_number, render_scope,
        render_users,
    },
};

/// The `attribute` of the drift of an object that Asterisk cannot return.
const UNREADABLE: &str = "*";

/// How an object differs from the map.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ObjectDrift {
    /// The map wants it, and Asterisk has none.
    Missing(Key),
    /// An attribute has another value than wanted.
    Differs {
        /// The object.
        key: Key,
        /// Its attribute; `*` if the whole object is unreadable.
        attribute: &'static str,
    },
    /// An endpoint of the federation's that the map does not want.
    Unknown(Key),
    /// The variable of a number differs from the map: without fed-node the number would ring somebody else, or nobody.
    Global(String),
}

impl ObjectDrift {
    /// Which object; `None` for a global variable.
    pub fn key(&self) -> Option<&Key> {
        match self {
            Self::Missing(key) | Self::Unknown(key) | Self::Differs { key, .. } => Some(key),
            Self::Global(_) => None,
        }
    }
}

impl std::fmt::Display for ObjectDrift {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Missing((kind, id)) => write!(f, "{kind} {id} is not in Asterisk"),
            Self::Differs {
                key: (kind, id),
                attribute: UNREADABLE,
            } => write!(f, "{kind} {id} cannot be read from Asterisk"),
            Self::Differs {
                key: (kind, id),
                attribute: WRITTEN,
            } => write!(f, "{kind} {id} has outdated options"),
            Self::Differs {
                key: (kind, id),
                attribute,
            } => {
                write!(f, "{kind} {id}: {attribute} differs from the map")
            }
            Self::Unknown((kind, id)) => write!(f, "{kind} {id} is in Asterisk, but not in the map"),
            Self::Global(name) => write!(f, "the variable {name} differs from the map"),
        }
    }
}

/// What a comparison of the objects found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Compared {
    /// Objects that the map wants.
    pub wanted: usize,
    /// Those that are not so.
    pub drift: Vec<ObjectDrift>,
}

/// Reads every object and every number's variable that the map wants here from Asterisk, and lists the endpoints of the federation that it does not want.
/// `redirect` is the redirect server as in [`BridgeConfig`](crate::bridge::BridgeConfig). A disagreement counts when it is there twice, unless its
/// object is `postponed`, as [`BridgeStatus::postponed`](crate::bridge::BridgeStatus::postponed) says by then.
///
/// # Errors
/// [`DriftError`].
pub async fn check_objects(
    port: &dyn MapPort,
    client: &AriClient,
    redirect: &str,
    postponed: impl FnOnce() -> Vec<Key>,
) -> Result<Compared, DriftError> {
    if !client.has_ari() {
        return Ok(Compared {
            wanted: 0,
            drift: Vec::new(),
        });
    }
    let target = Target {
        here: port.here(),
        capabilities: Capabilities::of_version(client.info().await?.version),
        redirect: redirect.to_owned(),
    };
    let first = once(port, client, &target).await?;
    if first.drift.is_empty() {
        return Ok(first);
    }
    tokio::time::sleep(std::time::Duration::from_millis(300)).await;
    let mut second = once(port, client, &target).await?;
    let postponed: BTreeSet<Key> = postponed().into_iter().collect();
    let waits = |drift: &ObjectDrift| drift.key().is_some_and(|key| postponed.contains(key));
    second
        .drift
        .retain(|drift| first.drift.binary_search(drift).is_ok() && !waits(drift));
    Ok(second)
}

async fn once(port: &dyn MapPort, client: &AriClient, target: &Target) -> Result<Compared, DriftError> {
    let realtime = client.is_realtime().await?;
    let listed = client.endpoints("PJSIP").await?;
    let (mut endpoints, mut globals, mut drift, mut wanted) = (BTreeSet::new(), BTreeMap::new(), Vec::new(), 0);
    // Users are rendered page by page, because reading them all from Asterisk can take minutes.
    let (mut after, mut has_users) = (None, !realtime);
    loop {
        let is_last = !has_users;
        let part = if has_users {
            let (snapshot, target) = (port.local(), target.clone());
            let page;
            (page, after) = blocking::run(move || render_users(&snapshot.view(), &target, after.as_ref())).await?;
            has_users = after.is_some();
            page
        } else {
            let mut rest = blocking::render(&port.local(), target, true).await?;
            // Reading any other realtime device would load it.
            for endpoint in if realtime { listed.as_slice() } else { &[] } {
                if let Ok(id) = endpoint.resource.parse() {
                    rest.objects
                        .extend(render_scope(&port.local().view(), target, &Scope::Device(id))?.objects);
                    tokio::task::consume_budget().await;
                }
            }
            rest
        };
        endpoints.extend(part.objects.keys().filter(|key| key.0 == ObjectType::Endpoint).cloned());
        globals.extend(part.globals);
        wanted += part.objects.len();
        drift.extend(compare_all(client, part.objects, &target.capabilities).await?);
        if is_last {
            break;
        }
    }
    for (kind, name, expected) in client.declared() {
        wanted += 1;
        let (found, key) = (read::object(client, kind, &name).await?, (kind, name));
        match (found, expected) {
            (None, _) => drift.push(ObjectDrift::Missing(key)),
            (Some(found), Some(expected)) if found != expected => {
                let attribute = if found.is_unreadable() { UNREADABLE } else { WRITTEN };
                drift.push(ObjectDrift::Differs { key, attribute });
            }
            _ => {}
        }
    }
    wanted += globals.len();
    if let Some(database) = Database::open(client).await {
        let stored = database.read().await.unwrap_or_default();
        let obsolete = stored
            .keys()
            .filter(|name| !globals.contains_key(*name) && !may_outlive_its_number(name));
        drift.extend(obsolete.cloned().map(ObjectDrift::Global));
        globals.retain(|name, global| stored.get(name).map(String::as_str) != Some(global.value()));
    }
    let read = stream::iter(globals)
        .map(|(name, global)| async move {
            let there = read::global(client, &name).await?;
            Ok::<_, DriftError>((there != global.value()).then_some(ObjectDrift::Global(name)))
        })
        .buffer_unordered(IN_BULK);
    let changed: Vec<ObjectDrift> = read
        .try_filter_map(|found| async move { Ok(found) })
        .try_collect()
        .await?;
    drift.extend(changed);
    for endpoint in listed {
        let key = (ObjectType::Endpoint, endpoint.resource);
        // Scratch endpoints exist only during a write.
        if endpoints.contains(&key) || [PULSE, PROBE, BARRIER].contains(&key.1.as_str()) {
            continue;
        }
        if read::is_federation_endpoint(client, &key.1).await? {
            drift.push(ObjectDrift::Unknown(key));
        }
    }
    drift.sort();
    Ok(Compared { wanted, drift })
}

async fn compare_all(
    client: &AriClient,
    objects: BTreeMap<Key, Object>,
    capabilities: &Capabilities,
) -> Result<Vec<ObjectDrift>, DriftError> {
    let read = stream::iter(objects.into_values()).map(|object| async move {
        let fields = read::object(client, object.kind, &object.id).await?;
        Ok(compare(&object, fields.as_ref(), capabilities))
    });
    read.buffer_unordered(IN_BULK).try_concat().await
}

fn compare(object: &Object, fields: Option<&Fields>, capabilities: &Capabilities) -> Vec<ObjectDrift> {
    let attributes = match fields {
        None => return vec![ObjectDrift::Missing(object.key())],
        Some(fields) if fields.is_unreadable() => vec![UNREADABLE],
        Some(fields) => {
            differing(object, fields, capabilities).map_or_else(|| left_out(object, fields), |one| vec![one])
        }
    };
    let differs = |attribute| ObjectDrift::Differs {
        key: object.key(),
        attribute,
    };
    attributes.into_iter().map(differs).collect()
}
