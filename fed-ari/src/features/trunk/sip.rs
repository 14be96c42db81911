//! Pushes the PJSIP objects of trunks.
//!
//! ARI cannot list them, so a global variable holds a digest of each. It is lost with them when Asterisk restarts, and
//! lets a restarted fed-node leave a working registration alone.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use tokio::time::sleep;

use super::line::{Line, Options, object_name};
use crate::{
    ami::{Action, Ami},
    client::{AriClient, AriError, ObjectType},
    digest::md5_hex,
    standby::Requests,
};

const INVENTORY: &str = "FED_LINES";
const RETRY: Duration = Duration::from_secs(30);
const UNREGISTERING: Duration = Duration::from_millis(500);

/// Asterisk resolves an identify's names only when it is created.
const RESOLVE_EVERY_S: u64 = 300;

/// Options that older versions lack, and without which a trunk still works.
const OPTIONAL: [&str; 2] = ["send_connected_line", "max_random_initial_delay"];

/// What is written as a whole, in the order of creation.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
enum Part {
    /// With its auth and aor.
    Endpoint,
    Registration,
    Identify,
}

/// A part, its trunk and its digest. Nothing is updated in place, which Asterisk would merge or ignore.
type Item = (Part, String, String);

pub(super) struct Objects {
    written: Vec<Item>,
    failed: BTreeMap<Item, (Instant, String)>,
}

impl Objects {
    pub(super) async fn open(ari: &AriClient) -> Result<Self, AriError> {
        let written = serde_json::from_str(&ari.get_global(INVENTORY).await?).unwrap_or_default();
        Ok(Self {
            written,
            failed: BTreeMap::new(),
        })
    }

    /// By trunk; the fault of its first part comes last.
    pub(super) fn faults(&self) -> impl Iterator<Item = (String, String)> {
        self.failed
            .iter()
            .rev()
            .map(|((_, trunk, _), (_, why))| (trunk.clone(), why.clone()))
    }

    /// Whether Asterisk holds a registration of the trunk.
    pub(super) fn registers(&self, trunk: &str) -> bool {
        self.written
            .iter()
            .any(|(part, id, _)| *part == Part::Registration && id == trunk)
    }

    /// Makes Asterisk hold exactly `lines`, and returns the trunks that it unregistered.
    pub(super) async fn sync(
        &mut self,
        ari: &AriClient,
        ami: Option<&Ami>,
        lines: &[Line],
        salt: &str,
    ) -> Result<Vec<String>, AriError> {
        let wanted = wanted(lines, salt);
        self.failed
            .retain(|item, (at, _)| wanted.contains_key(item) && at.elapsed() < RETRY);
        let unregistered = self
            .remove(ari, |item| item.0 == Part::Registration && !wanted.contains_key(item))
            .await?;
        if !unregistered.is_empty() {
            // The provider challenges the final REGISTER, which needs the auth.
            sleep(UNREGISTERING).await;
        }
        self.remove(ari, |item| item.0 == Part::Endpoint && !wanted.contains_key(item))
            .await?;
        for (item, line) in &wanted {
            if self.written.contains(item) || self.failed.contains_key(item) {
                continue;
            }
            match create(ari, item, line).await {
                Ok(()) => self.written.push(item.clone()),
                Err(error @ AriError::Unreachable { .. }) => return Err(error),
                Err(error) => drop(
                    self.failed
                        .insert(item.clone(), (Instant::now(), explain(item.0, line, &error))),
                ),
            }
            self.save(ari).await?;
            if let Some(ami) = ami.filter(|_| item.0 == Part::Endpoint && line.provider.qualify > 0) {
                // Only brings the first probe forward.
                let _ = ami
                    .send(Action::new("PJSIPQualify").with("Endpoint", line.name()))
                    .await;
            }
        }
        // An identify stays until its successor exists, so calls are accepted during a DNS outage.
        let failed: BTreeMap<_, _> = self.faults().collect();
        self.remove(ari, |item| !wanted.contains_key(item) && !failed.contains_key(&item.1))
            .await?;
        Ok(unregistered)
    }

    /// The trunks in Asterisk, each with the digest of its settings.
    pub(super) fn endpoints(&self) -> Vec<(String, String)> {
        let endpoints = self.written.iter().filter(|item| item.0 == Part::Endpoint);
        endpoints.map(|item| (item.1.clone(), item.2.clone())).collect()
    }

    async fn remove(&mut self, ari: &AriClient, is_stale: impl Fn(&Item) -> bool) -> Result<Vec<String>, AriError> {
        let mut trunks = Vec::new();
        while let Some(index) = self.written.iter().position(&is_stale) {
            delete(ari, &self.written[index]).await?;
            trunks.push(self.written.remove(index).1);
            self.save(ari).await?;
        }
        Ok(trunks)
    }

    async fn save(&self, ari: &AriClient) -> Result<(), AriError> {
        ari.set_global(INVENTORY, &serde_json::json!(self.written).to_string())
            .await
    }
}

/// The digests are salted because they cover passwords.
fn wanted<'l>(lines: &'l [Line], salt: &str) -> BTreeMap<Item, &'l Line> {
    let period = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default()
        .as_secs()
        / RESOLVE_EVERY_S;
    let mut wanted = BTreeMap::new();
    for line in lines {
        let mut add = |part, content: String| {
            let digest = md5_hex(&format!("{salt}{content}"))[..8].to_owned();
            wanted.insert((part, line.id.clone(), digest), line);
        };
        add(
            Part::Endpoint,
            format!("{:?}", [line.auth(), line.aor(), line.endpoint()]),
        );
        add(
            Part::Identify,
            format!(
                "{:?}",
                (line.identify(), line.provider.has_named_source().then_some(period))
            ),
        );
        if line.registers {
            add(Part::Registration, format!("{:?}", [line.auth(), line.registration()]));
        }
    }
    wanted
}

/// The requests that create `lines`. Their digest is never wanted, so a returning fed-node replaces them.
///
/// In `realtime` mode the auths are still in the database, and Asterisk would log the password of a pushed one.
pub(super) fn standby(mut requests: Requests, lines: &[Line], realtime: bool) -> Requests {
    let item = |part, line: &Line| (part, line.id.clone(), "standby".to_owned());
    let items: Vec<_> = wanted(lines, "")
        .into_iter()
        .map(|((part, ..), line)| (item(part, line), line))
        .collect();
    requests.set_global(
        INVENTORY,
        &serde_json::Value::from_iter(items.iter().map(|(item, _)| serde_json::json!(item))).to_string(),
    );
    for (item, line) in items {
        let name = line.name();
        let (kind, options) = match item.0 {
            Part::Registration => ("registration", line.registration()),
            Part::Identify => {
                requests.put("identify", &identify_name(&item), &line.identify());
                continue;
            }
            Part::Endpoint => {
                if line.trunk.username.is_some() && !realtime {
                    requests.put("auth", &name, &line.auth());
                }
                if let Some(plain) = line.without_options() {
                    requests.put("aor", &name, &plain.aor());
                    requests.put("endpoint", &name, &without(plain.endpoint(), &OPTIONAL));
                }
                requests.put("aor", &name, &line.aor());
                ("endpoint", line.endpoint())
            }
        };
        // If this version rejects the first request, the second creates the object. Otherwise it changes nothing.
        requests.put(kind, &name, &options);
        requests.put(kind, &name, &without(options, &OPTIONAL));
    }
    requests
}

fn without(mut options: Options, omitted: &[&str]) -> Options {
    options.retain(|(option, _)| !omitted.contains(option));
    options
}

/// Sorts after the administrator's identifies and those of other nodes, which therefore win.
fn identify_name((_, trunk, digest): &Item) -> String {
    format!("~~{}-{digest}", object_name(trunk))
}

async fn delete(ari: &AriClient, item: &Item) -> Result<(), AriError> {
    let name = object_name(&item.1);
    match item.0 {
        Part::Registration => ari.delete_registration(&name).await,
        Part::Identify => ari
            .delete_object(ObjectType::Identify, &identify_name(item))
            .await
            .map(drop),
        Part::Endpoint => {
            for kind in [ObjectType::Endpoint, ObjectType::Aor, ObjectType::Auth] {
                ari.delete_object(kind, &name).await?;
            }
            Ok(())
        }
    }
}

async fn create(ari: &AriClient, item: &Item, line: &Line) -> Result<(), AriError> {
    let is_rejected = |result: &Result<(), AriError>| matches!(result, Err(AriError::Refused { status: 400, .. }));
    let mut result = write(ari, item, line, &[]).await;
    if is_rejected(&result) && item.0 != Part::Identify {
        result = write(ari, item, line, &OPTIONAL).await;
    }
    if let Some(plain) = line
        .without_options()
        .filter(|_| is_rejected(&result) && item.0 == Part::Endpoint)
    {
        tracing::warn!(
            trunk = line.id,
            "Asterisk rejected an option of the trunk, so none applies; see Asterisk's log"
        );
        result = write(ari, item, &plain, &OPTIONAL).await;
    }
    result
}

async fn write(ari: &AriClient, item: &Item, line: &Line, omitted: &[&str]) -> Result<(), AriError> {
    let name = line.name();
    let known = |options| without(options, omitted);
    // An interrupted attempt may have left something.
    delete(ari, item).await?;
    match item.0 {
        Part::Registration => ari.put_registration(&name, &known(line.registration())).await,
        Part::Identify => ari
            .put_object(ObjectType::Identify, &identify_name(item), &line.identify())
            .await
            .map(drop),
        Part::Endpoint => {
            if line.trunk.username.is_some() {
                ari.put_object(ObjectType::Auth, &name, &line.auth()).await?;
            }
            ari.put_object(ObjectType::Aor, &name, &line.aor()).await?;
            ari.put_object(ObjectType::Endpoint, &name, &known(line.endpoint()))
                .await
                .map(drop)
        }
    }
}

fn explain(part: Part, line: &Line, error: &AriError) -> String {
    let provider = &line.trunk.provider;
    match (part, error) {
        (_, AriError::Refused { status: 403, .. } | AriError::NotFound { .. }) => {
            "Asterisk cannot store it: run `fed-node asterisk-config --write` and restart Asterisk".to_owned()
        }
        (Part::Identify, _) => format!("a name of provider {provider} does not resolve: check its host and source"),
        _ => format!("Asterisk refused it: check the transport and codecs of provider {provider}, and Asterisk's log"),
    }
}
