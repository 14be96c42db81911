//! The findings from which `doctor`, `health`, `status`, `where`, the console and the metrics draw one verdict.
//!
//! Each node has two sources. The [account] has what real calls and phones have experienced, and is always current. An
//! [`Inspection`] asks Asterisk, reads its log and probes other servers; it runs on request and once a minute.

mod account;
mod asterisk;
pub(super) mod dialplan;
mod experience;
mod finding;
mod log;
mod observe;
pub(super) mod peers;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};

use fed_core::{
    features::site::address_of,
    ids::NodeId,
    kinds::{Provider, Schema, Trunk},
    kv::StoreError,
    records::Node,
};
use futures::future::join_all;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::{
    sync::{Notify, watch},
    time::{Instant, sleep, timeout},
};

use self::account::{Account, Aspect, Subject};
pub(crate) use self::{
    account::{REJECTED, Symptom},
    experience::{IN_A_ROW, provider_remedy},
    finding::GUESS,
};
pub use self::{
    finding::{Check, Finding, Grade},
    log::Log,
};
use crate::{
    call::Feature,
    metrics::Metric,
    runtime::{
        SIMULATED, Services,
        disk::DiskUse,
        link,
        peers::{PeerError, PeerRequest, Senders},
    },
};

pub(super) const FEATURE: Feature = Feature::new(&[]).with_metrics(metrics).with_task(|services, _| {
    peers::serve(&services);
    let shared = Arc::clone(&services);
    services.peers.handle(FINDINGS, move |_, query| {
        let services = Arc::clone(&shared);
        async move { Ok(answer(&services, query).await) }
    });
    Box::pin(async move {
        tokio::join!(
            link::repeat("the account of calls", || observe::follow(&services)),
            keep_inspecting(&services)
        );
    })
});

const FINDINGS: PeerRequest<Query, Vec<Finding>> = PeerRequest::new("findings", Senders::Members);
const MOST_FINDINGS: usize = 500;
const INSPECT_EVERY: Duration = Duration::from_secs(60);
/// Bounds the load that requests can put on Asterisk.
const LEAST_PAUSE: Duration = Duration::from_millis(200);
const PEER_TIMEOUT: Duration = Duration::from_millis(700);

/// How new the inspection must be.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Query {
    /// Waits for one that begins after the request. Otherwise the wait is short, and a recent one will do.
    pub(super) is_thorough: bool,
    /// The faults that were logged in this many milliseconds count, even if a later call has worked.
    pub(super) look_back_ms: u64,
}

impl Query {
    /// The greatest age, and the longest wait.
    fn bounds(self) -> (Duration, Duration) {
        match self.is_thorough {
            true => (Duration::ZERO, Duration::from_secs(6)),
            false => (Duration::from_secs(10), Duration::from_millis(300)),
        }
    }
}

/// What was found by asking and trying.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Inspection {
    /// Without those that the log yields.
    pub findings: Vec<Finding>,
    /// `None` if it cannot be read.
    pub log: Option<Log>,
}

impl Inspection {
    /// All its findings and `others`, with their quotes. A call was last connected at the Unix time `works_ms`.
    #[must_use]
    pub fn judge(&self, others: Vec<Finding>, works_ms: u64) -> Vec<Finding> {
        let mut found = [self.findings.clone(), others].concat();
        let Some(log) = &self.log else { return found };
        for logged in log.faults(works_ms, now_ms()) {
            let is_same = |own: &Finding| own.check == logged.check;
            if !found.iter().any(|own| is_same(own) && own.grade == Grade::Fail) {
                found.retain(|own| !is_same(own) || own.is_problem() && own.remedy != logged.remedy);
                found.push(logged);
            }
        }
        found.into_iter().map(|finding| log.quote(finding)).collect()
    }
}

type Inspector = Arc<dyn Fn(&mut Inspection) + Send + Sync>;

#[derive(Default)]
struct State {
    account: Mutex<Account>,
    inspectors: Mutex<Vec<Inspector>>,
    /// With the time at which it began.
    inspection: watch::Sender<Option<(Instant, Arc<Inspection>)>>,
    wanted: Notify,
}

fn now_ms() -> u64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64
}

async fn keep_inspecting(services: &Services) {
    let state = services.state::<State>();
    loop {
        let _ = timeout(INSPECT_EVERY, state.wanted.notified()).await;
        let begun = Instant::now();
        state
            .inspection
            .send_replace(Some((begun, Arc::new(inspect(services).await))));
        sleep(LEAST_PAUSE).await;
    }
}

async fn inspect(services: &Services) -> Inspection {
    let mut findings = Vec::new();
    if let Some(ami) = services.session().filter(|_| services.ari.is_some()) {
        let legs = services.calls(|model| model.channels().filter(|(name, _)| name.starts_with("PJSIP/")).count());
        let own = async {
            let is_native = crate::trunk_media::is_forced(&services.port.local().view())?;
            let found = asterisk::inspect(&ami, asterisk::Load::now(legs as u64), is_native).await?;
            crate::call::Result::Ok([found, dialplan::inspect(services, &ami).await?].concat())
        };
        let (own, peers) = tokio::join!(own, peers::inspect(services));
        let own = own.unwrap_or_else(|why| vec![asterisk::unasked(&why.to_string())]);
        findings = [own, peers].concat();
    }
    findings.extend(super::floating::inspect::inspect(services).await);
    let inspectors = services.state::<State>().inspectors.lock().clone();
    let (disk, folder) = (services.disk.clone(), services.data_dir.clone());
    let has_asterisk = services.has_asterisk();
    let on_disk = tokio::task::spawn_blocking(move || {
        let space = match disk.take(DiskUse::Recording, &folder, 0) {
            Ok(_) => Check::SPACE.ok("there is enough"),
            Err(why) => Check::SPACE.warn(format!("no call is recorded: {why}"), "free some space there"),
        };
        findings.extend(has_asterisk.then_some(space));
        let mut inspection = Inspection { findings, log: None };
        inspectors.iter().for_each(|inspect| inspect(&mut inspection));
        inspection
    });
    on_disk.await.unwrap_or_default()
}

async fn answer(services: &Services, query: Query) -> Vec<Finding> {
    let (state, (age, wait), asked) = (services.state::<State>(), query.bounds(), Instant::now());
    let is_new = |last: &Option<(Instant, _)>| last.as_ref().is_some_and(|(begun, _)| *begun + age >= asked);
    let mut inspections = state.inspection.subscribe();
    let is_recent = is_new(&inspections.borrow());
    if !is_recent {
        state.wanted.notify_one();
    }
    let is_current = timeout(wait, inspections.wait_for(is_new)).await.is_ok();
    let mut found = current(services, query.look_back_ms);
    if !is_current && query.is_thorough {
        found.retain(|finding| finding.grade != Grade::Ok || finding.check == Check::TRUNKS.name);
        let remedy = "check the load of that host and its disk, and read Asterisk's log";
        found.push(
            Check::OTHER
                .warn(format!("Asterisk could not be inspected within {wait:?}"), remedy)
                .guessed(),
        );
    }
    found
}

/// This node's findings, by the last inspection.
fn current(services: &Services, look_back_ms: u64) -> Vec<Finding> {
    let (state, snapshot, now_ms) = (services.state::<State>(), services.port.local(), now_ms());
    let view = snapshot.view();
    let phones = || {
        let bindings = view.bindings_at(services.port.here()).unwrap_or_default().into_iter();
        let located = bindings.filter_map(|of| Some((address_of(of.value.contact.as_str())?, of.value.device)));
        BTreeMap::from_iter(located.map(|(address, device)| (device, account::network(address))))
    };
    let is_phone = |(subject, _, entry): (&_, _, &account::Entry)| {
        matches!(subject, &Subject::Phone(_) | &Subject::Network(_)) && entry.symptom.is_some()
    };
    let has_failed = state.account.lock().recent(now_ms).any(is_phone);
    let name_of = |id: NodeId| view.node(id).ok().flatten().map_or(id.to_string(), |of| of.value.name);
    let around = experience::Surroundings {
        now_ms,
        name_of: &name_of,
        exists: &|device| !matches!(view.device(device), Ok(None)),
        phones: has_failed.then(phones).unwrap_or_default(),
    };
    let mut observed = services.trunk_findings();
    let (knows_calls, account) = (services.knows_calls(), state.account.lock());
    match knows_calls {
        true => observed.extend(experience::findings(&account, &around)),
        false if services.is_simulated() => observed.push(Check::CALLS.skipped(SIMULATED).about("simulated")),
        false if services.has_asterisk() => observed.push(Check::CALLS.skipped("there is no AMI connection")),
        false => {}
    }
    let bridged = account.get(Subject::Server, Aspect::Bridging, now_ms);
    let works_ms = bridged.map_or(0, |entry| entry.first_ms.min(now_ms.saturating_sub(look_back_ms)));
    drop(account);
    let inspection = state.inspection.borrow().clone().map(|(_, inspection)| inspection);
    let inspection = inspection.unwrap_or_default();
    if let Some(log) = &inspection.log {
        let providers = view.records::<Provider>().unwrap_or_default();
        let sources = providers.iter().flat_map(|(_, provider)| provider.value.sources());
        let near = BTreeSet::from_iter(sources.filter_map(|source| source.parse().ok()).map(account::network));
        let is_near_provider = |address| near.contains(&account::network(address));
        observed.extend(log.refusals(
            |address| services.knows_address(address),
            is_near_provider,
            works_ms,
            now_ms,
        ));
    }
    let mut found = inspection.judge(observed, works_ms);
    // A trunk without a finding would seem to run at no node.
    found.sort_by_key(|finding| (finding.check != Check::TRUNKS.name, std::cmp::Reverse(finding.grade)));
    if found.len() > MOST_FINDINGS {
        let more = found.drain(MOST_FINDINGS - 1..).count();
        found.push(Check::OTHER.skipped(format!("{more} more findings are not listed")));
    }
    found
}

fn metrics(services: &Services) -> String {
    let found = current(services, 0);
    let gauge = |name, help, grade| {
        let count = |check: &Check| {
            found
                .iter()
                .filter(|of| of.check == check.name && of.grade == grade)
                .count()
        };
        Metric::gauge(name, help).by("check", Check::ALL.iter().map(|check| (check.name, count(check))))
    };
    gauge(
        "fed_node_failures",
        "Findings of this node that are failures.",
        Grade::Fail,
    ) + &gauge(
        "fed_node_warnings",
        "Findings of this node that are warnings.",
        Grade::Warn,
    )
}

impl Services {
    /// Adds a part to each inspection. It may block.
    #[doc(hidden)]
    pub fn inspect_with(&self, inspector: impl Fn(&mut Inspection) + Send + Sync + 'static) {
        self.state::<State>().inspectors.lock().push(Arc::new(inspector));
    }

    /// The findings of the nodes with these names, or of all; the worst first.
    ///
    /// # Errors
    /// If the map cannot be read.
    #[doc(hidden)]
    pub async fn findings(&self, names: &[String], is_thorough: bool) -> Result<Vec<Finding>, StoreError> {
        let look_back_ms = 0;
        self.findings_by(
            names,
            Query {
                is_thorough,
                look_back_ms,
            },
        )
        .await
    }

    pub(super) async fn findings_by(&self, names: &[String], query: Query) -> Result<Vec<Finding>, StoreError> {
        let mut nodes = Vec::from_iter(self.port.local().view().nodes()?.into_iter().map(|of| of.value));
        let live = self.live_nodes();
        let is_asked = |node: &Node| names.is_empty() || names.contains(&node.name);
        let mut is_complete = nodes.iter().all(|node| is_asked(node) || !live.contains(&node.id));
        nodes.retain(is_asked);
        let ask = async |node: &Node| {
            let within = query.bounds().1 + PEER_TIMEOUT + 4 * self.port.round_trip(node.id);
            self.peers.ask(node.id, FINDINGS, &query, within).await
        };
        let mut found = Vec::new();
        for (node, reply) in nodes.iter().zip(join_all(nodes.iter().map(ask)).await) {
            is_complete &= reply.is_ok() || !live.contains(&node.id);
            let own = reply.unwrap_or_else(|why| match why {
                PeerError::Unsupported => vec![Check::OTHER.skipped("it runs an earlier release, or is starting")],
                why => vec![Check::OTHER.skipped(why.to_string())],
            });
            found.extend(
                own.into_iter()
                    .take(MOST_FINDINGS)
                    .map(|of| of.received_from(&node.name)),
            );
        }
        if is_complete {
            found.extend(self.trunks_without_a_node(&found)?);
        }
        finding::relate(&mut found);
        Ok(found)
    }

    fn trunks_without_a_node(&self, found: &[Finding]) -> Result<Vec<Finding>, StoreError> {
        let (snapshot, mut missing) = (self.port.local(), Vec::new());
        let view = snapshot.view();
        for (id, _) in view.record_bodies(Schema::of::<Trunk>(), "", usize::MAX)? {
            let is_enabled = matches!(view.record::<Trunk>(&id), Ok(Some(trunk)) if !trunk.value.disabled);
            if is_enabled
                && !found
                    .iter()
                    .any(|of| of.check == Check::TRUNKS.name && of.subject == id)
            {
                let remedy = "check that a node of its --node or --zone is up";
                missing.push(Check::TRUNKS.fail(format!("no node runs trunk {id}"), remedy).about(id));
            }
        }
        Ok(missing)
    }
}
