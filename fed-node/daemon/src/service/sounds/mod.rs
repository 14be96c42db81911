//! The audio of sounds. A file is named by its SHA-256, and every node stores every file that the map references.
//!
//! [`upload`] stores a file at two members before a record may reference it. [`sync`] fetches what this node lacks,
//! through [`transfer`], and [`retention`] removes what is no longer used.

mod methods;
mod retention;
mod sync;
mod transfer;
mod upload;

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};

use fed_ari::port::MapSnapshot;
use fed_ari::services::{DiskUse, Services};
use fed_core::edge::is_edge;
use fed_core::ids::NodeId;
use fed_core::map::FederationMap;
use fed_node_base::audio::MAX_WAV_BYTES;
use fed_node_base::config::Config;
use fed_node_base::datadir::audio::AudioStore;
use fed_node_base::install::realtime;
use fed_raft::Cluster;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use crate::backup::FetchSound;

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

pub(crate) struct Sounds {
    /// `None` at an edge.
    cluster: Option<Cluster<FederationMap>>,
    services: Arc<Services>,
    store: AudioStore,
    /// The copies that Asterisk plays. Their folder exists only after `asterisk-config --write`.
    shared: AudioStore,
    retention: retention::Retention,
    /// A permit for each upload whose file this node holds.
    uploads: Arc<Semaphore>,
    /// Held while one is converted and stored.
    upload_turn: Arc<tokio::sync::Mutex<()>>,
    /// The current upload, which peers read before it is on this node's disk.
    staged: Mutex<Weak<upload::Staged>>,
}

impl Sounds {
    /// Starts the synchronization. A member, which has a `cluster`, also serves its peers and accepts uploads.
    pub(crate) fn start(
        config: &Config,
        cluster: Option<&Cluster<FederationMap>>,
        services: &Arc<Services>,
        tasks: &mut JoinSet<()>,
    ) -> Arc<Self> {
        let sounds = Arc::new(Self {
            cluster: cluster.cloned(),
            services: services.clone(),
            store: AudioStore::sounds(&config.data_dir),
            shared: AudioStore::shared(realtime::store(config).sound_folder()),
            uploads: Arc::new(Semaphore::new(upload::AT_ONCE)),
            retention: retention::Retention::default(),
            upload_turn: Arc::default(),
            staged: Mutex::default(),
        });
        if cluster.is_some() {
            sounds.serve_peers();
            services.use_sound_store(Arc::new(upload::Recordings(Arc::downgrade(&sounds))));
        }
        tasks.spawn(sounds.clone().run_sync());
        sounds
    }

    /// Whether this node has the audio. If so, it is kept for at least another hour.
    pub(crate) fn claim(&self, id: &str) -> bool {
        if !self.store.contains(id) {
            return false;
        }
        self.retention.touch(id);
        // It may have expired just before it was touched.
        self.store.contains(id)
    }

    /// For backups, which are packed on a blocking thread.
    pub(crate) fn audio_for_backups(self: &Arc<Self>) -> FetchSound {
        let (sounds, runtime) = (self.clone(), tokio::runtime::Handle::current());
        Arc::new(move |id| runtime.block_on(sounds.audio(id)).ok())
    }

    /// Verified audio, from this node or from another member.
    pub(crate) async fn audio(&self, id: &str) -> Result<Vec<u8>> {
        match read(&self.store, id).await {
            Ok(audio) => Ok(audio),
            Err(_) => self.fetch(id).await,
        }
    }

    fn other_members(&self) -> Result<Vec<NodeId>> {
        let port = &self.services.port;
        let mut members: Vec<NodeId> = match &self.cluster {
            Some(cluster) => cluster.members().iter().map(|member| member.id).collect(),
            None => {
                let nodes = port.local().view().nodes()?.into_iter().map(|node| node.value);
                nodes.filter(|node| !is_edge(node)).map(|node| node.id).collect()
            }
        };
        members.retain(|member| *member != port.here());
        Ok(members)
    }

    /// Spares a transfer whose audio could not be stored.
    fn check_space(&self, purpose: DiskUse) -> Result {
        Ok(self
            .services
            .disk
            .take(purpose, self.store.folder(), MAX_WAV_BYTES)
            .map(drop)?)
    }

    async fn write(&self, store: &AudioStore, id: &str, audio: Vec<u8>, purpose: DiskUse) -> Result {
        self.retention.touch(id);
        let (store, id, disk) = (store.clone(), id.to_owned(), self.services.disk.clone());
        Ok(tokio::task::spawn_blocking(move || store.write(&id, &audio, (&disk, purpose))).await??)
    }
}

async fn read(store: &AudioStore, id: &str) -> Result<Vec<u8>> {
    let (store, id) = (store.clone(), id.to_owned());
    Ok(tokio::task::spawn_blocking(move || store.read_verified(&id, &id)).await??)
}

/// The ids of the audio that sounds reference.
fn referenced(snapshot: &MapSnapshot) -> Result<BTreeSet<String>> {
    Ok(crate::backup::audio_in(&snapshot.view())?.into_keys().collect())
}
