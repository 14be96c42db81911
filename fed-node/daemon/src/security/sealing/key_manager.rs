//! Distributes and rotates the sealing key, and reseals the secrets in the map.
//!
//! The map names the current key by its id; the first id written wins. `init` creates the key, or the leader does once
//! all members support sealing. A member without the key fetches it from its peers.
//!
//! To rotate, the leader sends the new key to every member, then names it in the map, then reseals.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use fed_core::audit::{Actor, Origin};
use fed_core::command::{Command, Expect, Reply};
use fed_core::ids::DeviceId;
use fed_core::kinds;
use fed_core::kv::StoreError;
use fed_core::map::{FederationMap, MapView};
use fed_core::records::setting;
use fed_core::sealing::{Place, SealKey, open, sealed_with};
use fed_proto::client as pb;
use fed_raft::Cluster;
use prost::Message;
use tokio::time::Instant;

use super::vault::Vault;

/// The feature level from which members know sealed values and changes in somebody's name.
const LEVEL: u32 = 2;
/// Pause while something is still to be agreed on.
const SOON: Duration = Duration::from_millis(200);
/// Pause when all is agreed on.
const LATER: Duration = Duration::from_secs(5);
/// How often the leader looks for what is not sealed: only a node without the key writes such a thing.
const LOOK_EVERY: Duration = Duration::from_secs(3600);
/// Devices sealed in one change.
const PAGE: usize = 200;
/// Records resealed in one change; they can be much larger than devices.
const RECORD_PAGE: usize = 16;
/// Longest wait until changes can be told in somebody's name.
const NAMED_WITHIN: Duration = Duration::from_secs(3);
/// Longest wait for another member's answer.
const WITHIN: Duration = Duration::from_secs(2);

/// Works until it is dropped.
pub async fn keep(cluster: Cluster<FederationMap>, vault: Arc<Vault>) {
    let mut keeper = Keeper {
        cluster,
        vault,
        looked_at: None,
        next: None,
        said: String::new(),
    };
    loop {
        let pause = keeper.step().await.unwrap_or_else(|why| {
            // The same trouble is said once, not each time it is met.
            if keeper.said != why {
                tracing::warn!("sealing: {why}");
                keeper.said = why;
            }
            LATER
        });
        tokio::time::sleep(pause).await;
    }
}

struct Keeper {
    cluster: Cluster<FederationMap>,
    vault: Arc<Vault>,
    /// When this node, leading, last saw that everything is sealed.
    looked_at: Option<Instant>,
    /// The key that is to come, while not every member has it.
    next: Option<SealKey>,
    said: String,
}

impl Keeper {
    async fn step(&mut self) -> Result<Duration, String> {
        let status = self.cluster.status();
        if status.feature_level < LEVEL {
            return Ok(SOON);
        }
        let named = MapView::new(&self.cluster.local()).seal_key().map_err(text)?;
        let leads = status.leader == Some(self.cluster.id());
        if let Some(id) = &named
            && self.vault.key().is_some_and(|key| key.id() != id)
            && self.vault.seal_with(id).map_err(text)?
        {
            tracing::info!(id, "switched to a new sealing key");
            self.looked_at = None;
        }
        let (named, here) = (named.as_deref(), self.vault.key());
        self.vault
            .reached(here.as_ref().is_some_and(|key| named == Some(key.id())));
        match (named, here) {
            (Some(id), Some(key)) if key.id() == id => {
                if self.renews(leads).await? {
                    return Ok(Duration::ZERO);
                }
                self.said.clear();
                if !leads {
                    self.looked_at = None;
                } else if self.looked_at.is_none_or(|at| at.elapsed() > LOOK_EVERY) {
                    // Others may seal with an older key for a moment: until a look finds nothing.
                    let sealed = self.seal_the_rest(&key).await?;
                    self.looked_at = (sealed == 0).then(Instant::now);
                }
                Ok(LATER)
            }
            (Some(id), Some(key)) => Err(format!(
                "security/cluster.key is key {}, the federation's is {id}: move the file away and restart this node \
                 to fetch the right key",
                key.id()
            )),
            (Some(id), None) => self.ask_for(id).await.map(|()| Duration::ZERO),
            (None, key) if leads => self.name(key).await.map(|()| Duration::ZERO),
            (None, _) => Ok(SOON),
        }
    }

    /// Writes into the map which key seals: the one here, or a new one.
    async fn name(&self, here: Option<Arc<SealKey>>) -> Result<(), String> {
        let key = match here {
            Some(key) => key,
            None => {
                let key = SealKey::new(rand::random());
                self.vault.install(key.clone()).map_err(text)?;
                tracing::info!(id = key.id(), "created the sealing key");
                Arc::new(key)
            }
        };
        self.propose(Command::PutSetting {
            key: setting::SEAL_KEY.to_owned(),
            value: key.id().into(),
            expect: Expect::Absent,
        })
        .await
    }

    /// Makes a new key where somebody wants one, and names it in the map once every member has it: whether it did.
    async fn renews(&mut self, leads: bool) -> Result<bool, String> {
        let wanted = self.vault.new_key_wanted();
        if !leads {
            self.next = None;
            return match wanted {
                Some(file) => Err(format!(
                    "{} requests a new key, which only the leader creates: make this node the leader (`fed-node \
                     node lead`)",
                    file.display()
                )),
                None => Ok(false),
            };
        }
        if wanted.is_none() && self.next.is_none() {
            return Ok(false);
        }
        let next = self.next.get_or_insert_with(|| SealKey::new(rand::random())).clone();
        self.vault.also_open_with(&next).map_err(text)?;
        self.offer(&next).await?;
        // First of all, or a file that cannot be removed would have a key made every few seconds.
        if let Some(file) = wanted {
            std::fs::remove_file(&file).map_err(|why| format!("{}: {why}", file.display()))?;
        }
        let record = MapView::new(&self.cluster.local())
            .setting(setting::SEAL_KEY)
            .map_err(text)?;
        self.propose(Command::PutSetting {
            key: setting::SEAL_KEY.to_owned(),
            value: next.id().into(),
            expect: record.map_or(Expect::Absent, |record| Expect::Revision(record.modified)),
        })
        .await?;
        let named = MapView::new(&self.cluster.local()).seal_key().map_err(text)?;
        if named.as_deref() != Some(next.id()) {
            return Err("the map changed during key rotation; retrying".to_owned());
        }
        self.next = None;
        Ok(true)
    }

    /// Gives every other member a key to open with.
    async fn offer(&self, key: &SealKey) -> Result<(), String> {
        let offer = pb::SealKeyOffer { key: key.to_hex() };
        let what = Some(pb::member_question::What::TakeSealKey(offer));
        let question = pb::MemberQuestion { what }.encode_to_vec();
        for member in self.cluster.members() {
            if member.id != self.cluster.id() {
                let taken = self.cluster.ask(member.id, question.clone().into(), WITHIN).await;
                taken.map_err(|why| {
                    format!(
                        "key rotation is waiting for node {} to receive the new key: {why}",
                        member.id
                    )
                })?;
            }
        }
        Ok(())
    }

    /// Asks the other members for the key.
    async fn ask_for(&self, id: &str) -> Result<(), String> {
        let what = pb::member_question::What::SealKey(pb::SealKeyRequest {});
        let question = pb::MemberQuestion { what: Some(what) }.encode_to_vec();
        for member in self.cluster.members() {
            if member.id == self.cluster.id() {
                continue;
            }
            let answer = self.cluster.ask(member.id, question.clone().into(), WITHIN).await;
            let key = answer.ok().and_then(|answer| pb::SealKeyReply::decode(answer).ok());
            if let Some(key) = key
                .and_then(|reply| SealKey::from_hex(&reply.key))
                .filter(|key| key.id() == id)
            {
                tracing::info!(id, from = %member.id, "received the sealing key");
                return self.vault.install(key).map_err(text);
            }
        }
        Err(format!(
            "no member could provide key {id}: this node cannot decrypt credentials until one does, or until you \
             copy security/cluster.key from one"
        ))
    }

    /// Seals what stands open in the map, written before there was a key or by a node that had none, and anew what an older key sealed. How much
    /// that was.
    async fn seal_the_rest(&self, key: &SealKey) -> Result<usize, String> {
        let mut after: Option<DeviceId> = None;
        let mut sealed = self.reseal_records(key).await?;
        loop {
            let (open, last) = self.open_devices(key, after.as_ref()).map_err(text)?;
            if !open.is_empty() {
                sealed += open.len();
                self.propose(Command::Batch(open)).await?;
            }
            match last {
                Some(last) => after = Some(last),
                None => break,
            }
        }
        let record = MapView::new(&self.cluster.local())
            .setting(setting::CAPABILITY_KEY)
            .map_err(text)?;
        if let Some(record) = record.filter(|record| sealed_with(record.value.as_str()) != Some(key.id())) {
            let place = Place::Setting(setting::CAPABILITY_KEY);
            let value = open(Some(key), place, record.value.as_str()).map_err(text)?;
            sealed += 1;
            self.propose(Command::PutSetting {
                key: setting::CAPABILITY_KEY.to_owned(),
                value: key.seal(place, &value, rand::random()).into(),
                expect: Expect::Revision(record.modified),
            })
            .await?;
        }
        if sealed > 0 {
            tracing::info!(
                sealed,
                id = key.id(),
                "sealed secrets that were unencrypted or used an older key"
            );
        }
        Ok(sealed)
    }

    /// Seals the secret fields of records with `key`, and returns how many records needed it.
    async fn reseal_records(&self, key: &SealKey) -> Result<usize, String> {
        let mut sealed = 0;
        for schema in kinds::all() {
            let mut next = schema.has_secrets().then(String::new);
            while let Some(after) = next {
                let page = MapView::new(&self.cluster.local())
                    .record_bodies(schema, &after, RECORD_PAGE)
                    .map_err(text)?;
                next = page.last().map(|(id, _)| id.clone());
                let mut commands = Vec::new();
                for (id, stored) in page {
                    match schema.reseal(&id, stored, key, rand::random) {
                        Ok(command) => commands.extend(command.map(Command::from)),
                        Err(why) => tracing::warn!("failed to reseal a record: {why}"),
                    }
                }
                if !commands.is_empty() {
                    sealed += commands.len();
                    self.propose(Command::Batch(commands)).await?;
                }
            }
        }
        Ok(sealed)
    }

    /// A page of devices: the changes that seal those that this key has not sealed, and where the next page begins.
    fn open_devices(
        &self,
        key: &SealKey,
        after: Option<&DeviceId>,
    ) -> Result<(Vec<Command>, Option<DeviceId>), StoreError> {
        let snapshot = self.cluster.local();
        let view = MapView::new(&snapshot).with_key(Some(key));
        let page = view.devices(after, PAGE)?;
        let last = page.last().filter(|_| page.len() == PAGE);
        let last = last.map(|record| record.value.id.clone());
        let rest = page
            .into_iter()
            .filter(|record| sealed_with(&record.value.credentials.md5_ha1) != Some(key.id()));
        let sealed = rest.filter_map(|record| {
            let mut device = record.value;
            match view.ha1(&device) {
                Ok(ha1) => device.credentials.md5_ha1 = ha1,
                // A new password is all that helps it.
                Err(why) => {
                    tracing::warn!("resealing failed: {why}");
                    return None;
                }
            }
            device.credentials = device.credentials.sealed(key, &device.id, rand::random());
            Some(Command::PutDevice {
                device,
                expect: Expect::Revision(record.modified),
            })
        });
        Ok((sealed.collect(), last))
    }

    async fn propose(&self, command: Command) -> Result<(), String> {
        let command = by_node(&self.cluster, command);
        match self.cluster.propose(command).await {
            // Somebody was first; the next look sees it.
            Ok(proposed) if matches!(proposed.reply, Reply::Refused(_)) => {
                tracing::debug!(reply = ?proposed.reply, "the map changed concurrently");
                Ok(())
            }
            Ok(_) => Ok(()),
            Err(error) => Err(error.to_string()),
        }
    }
}

/// The command in this node's own name.
pub(crate) fn by_node(cluster: &Cluster<FederationMap>, command: Command) -> Command {
    let here = cluster.id();
    Command::By {
        origin: origin(Actor::Node(here), here),
        command: Box::new(command),
    }
}

/// The command in the name of whoever asked for it here; without a name while some members do not know such commands.
pub(crate) fn in_the_name_of(who: Actor, cluster: &Cluster<FederationMap>, vault: &Vault, command: Command) -> Command {
    // The vault hears of it a moment later than the leader, who takes nothing in nobody's name from then on.
    if !vault.names_changes() && cluster.feature_level() < LEVEL {
        return command;
    }
    Command::By {
        origin: origin(who, cluster.id()),
        command: Box::new(command),
    }
}

/// Returns once changes can be told in somebody's name: a new node learns that while it catches up, a new federation after its first moment. Where
/// members of an older version know no names, it is over after [`NAMED_WITHIN`].
pub(crate) async fn names_known(cluster: &Cluster<FederationMap>) {
    let until = Instant::now() + NAMED_WITHIN;
    while cluster.feature_level() < LEVEL && Instant::now() < until {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Who, at this node, now.
pub(crate) fn origin(who: Actor, via: fed_core::ids::NodeId) -> Origin {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Origin {
        who,
        via,
        at_unix: now.as_secs(),
    }
}

fn text(error: impl std::fmt::Display) -> String {
    error.to_string()
}
