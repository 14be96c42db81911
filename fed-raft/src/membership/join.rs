//! Getting into a cluster: an id from the leader, a folder with it, and later, when the node runs, the door.

use std::net::IpAddr;
use std::time::Duration;

use bytes::Bytes;
use fed_machine::ids::NodeId;
use fed_machine::machine::Machine;
use tonic::{Code, Request, Status};

use super::Change;
use super::Members;
use crate::base::config::Config;
use crate::base::error::StartError;
use crate::consensus::members::Member;
use crate::membership::join_policy::Turned;
use crate::platform::chance;
use crate::protocol::proto;
use crate::security::ClusterId;
use crate::security::{Connector, Security};
use crate::storage::identity::{self, Identity};
use crate::storage::{log, state};
use crate::transport::{Badge, PROTOCOL, describe_failure, dial};

const PATIENCE: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(100);

/// Makes the folder of the first node of a new cluster.
pub(crate) fn found(config: &Config) -> Result<Identity, StartError> {
    config.check()?;
    let identity = Identity {
        cluster: ClusterId(chance::draw_u128() | 1),
        // The first leader's blank entry has index 1: no later node gets this id.
        node: NodeId(1),
        incarnation: chance::draw_u64(),
        founder: true,
        seeds: Vec::new(),
    };
    make_folder(config, &identity)?;
    Ok(identity)
}

/// A request to join a cluster.
#[derive(Debug, Clone)]
pub struct Application {
    /// `host:port` of a member.
    pub seed: String,
    /// The connector for that address.
    pub connector: Connector,
    /// Credentials for the cluster's [join policy](crate::Doorkeeper), such as a token.
    pub payload: Bytes,
}

/// Gets an id from the cluster that answers at `seed`, and makes the folder.
pub(crate) async fn join(config: &Config, seed: &str) -> Result<Identity, StartError> {
    let application = Application {
        seed: seed.to_owned(),
        connector: Connector::plain(),
        payload: Bytes::new(),
    };
    apply(config, application, |_, _| Ok(())).await
}

pub(crate) async fn apply(
    config: &Config,
    application: Application,
    keep: impl FnOnce(&Identity, Bytes) -> Result<(), String>,
) -> Result<Identity, StartError> {
    config.check()?;
    if let Some(owner) = identity::inspect(&config.data_dir)? {
        return Err(StartError::Occupied {
            path: config.data_dir.clone(),
            node: owner.node,
        });
    }
    let (identity, equipment) = enroll(&application, &config.advertise).await?;
    keep(&identity, equipment).map_err(|why| StartError::Join {
        seed: application.seed,
        why,
        refused: false,
    })?;
    make_folder(config, &identity)?;
    Ok(identity)
}

pub(crate) async fn enroll(application: &Application, address: &str) -> Result<(Identity, Bytes), StartError> {
    let seed = application.seed.clone();
    let not_joined = |why: String, refused: bool| StartError::Join {
        seed: seed.clone(),
        why,
        refused,
    };
    let failed = |why: String| not_joined(why, false);
    let incarnation = chance::draw_u64();
    let reply = tokio::time::timeout(PATIENCE, ask(application, incarnation, address))
        .await
        .map_err(|_| failed("timed out".to_owned()))?
        .map_err(|status| not_joined(describe_failure(&status), status.code() == Code::PermissionDenied))?;
    let cluster =
        <[u8; 16]>::try_from(&*reply.cluster).map_err(|_| failed("the reply has no cluster id".to_owned()))?;
    let mut seeds: Vec<String> = reply.members.into_iter().map(|m| m.address).collect();
    if !seeds.contains(&seed) {
        seeds.push(seed.clone());
    }
    let identity = Identity {
        cluster: ClusterId(u128::from_be_bytes(cluster)),
        node: NodeId(reply.id),
        incarnation,
        founder: false,
        seeds,
    };
    Ok((identity, reply.equipment))
}

/// Asks until there is a leader to answer.
async fn ask(application: &Application, incarnation: u64, address: &str) -> Result<proto::JoinReply, Status> {
    let mut client = dial(&application.seed, application.connector.clone())?;
    let message = proto::JoinRequest {
        incarnation,
        address: address.to_owned(),
        protocol: PROTOCOL,
        application: application.payload.clone(),
    };
    loop {
        let mut request = Request::new(message.clone());
        Badge::stranger(incarnation).write(request.metadata_mut());
        match client.join(request).await {
            Ok(reply) => return Ok(reply.into_inner()),
            Err(status) if status.code() == Code::Aborted => {
                tokio::time::sleep(PAUSE).await;
            }
            Err(status) => return Err(status),
        }
    }
}

fn make_folder(config: &Config, identity: &Identity) -> Result<(), StartError> {
    identity::make(&config.data_dir, identity, || {
        log::LogStore::create(&config.data_dir.join("log"), identity)?;
        state::create(&config.data_dir, identity)
    })
}

impl<M: Machine> Members<M> {
    /// The leader's part of a join: whether, under which id, and with what.
    pub(crate) async fn let_in(&self, from: IpAddr, request: proto::JoinRequest) -> Result<(u64, Bytes), Status> {
        let turned = |turned: Turned| match turned {
            Turned::Away(why) => Status::permission_denied(why),
            Turned::Later(why) => Status::aborted(why),
        };
        let doorkeeper = match (self.doorkeeper.get(), &self.engine.config.security) {
            (Some(doorkeeper), _) => doorkeeper,
            (None, Security::Plaintext) => {
                let taken = |member: &Member| !member.address.is_empty() && member.address == request.address;
                if let Some(other) = self.engine.members().into_iter().find(taken) {
                    return Err(Status::permission_denied(format!(
                        "node {} of this cluster already uses {}: advertise another address, or remove that node \
                         first",
                        other.id, other.address
                    )));
                }
                let id = self.new_id().await.map_err(Status::aborted)?;
                return Ok((id, Bytes::new()));
            }
            (None, Security::Tls(_)) => return Err(Status::aborted("no join policy is installed")),
        };
        let admitted = doorkeeper.admit(from, request.address.clone(), request.application.clone());
        admitted.await.map_err(turned)?;
        let id = self.new_id().await.map_err(Status::aborted)?;
        let equipped = doorkeeper.equip(NodeId(id), request.address, request.application);
        Ok((id, equipped.await.map_err(turned)?))
    }

    /// Whether a node may say where it is, if that is anything new.
    pub(crate) async fn may_be_placed(&self, change: &Change, certificate: Option<[u8; 32]>) -> Result<(), String> {
        let (Change::Enter(id, peer), Some(doorkeeper)) = (change, self.doorkeeper.get()) else {
            return Ok(());
        };
        if self.engine.recorded_address(*id).as_ref() == Some(&peer.address) {
            return Ok(());
        }
        doorkeeper.place(NodeId(*id), certificate).await
    }

    /// The leader's part of a join: an id that was never given and never will be, the index of an entry made for
    /// nothing else.
    pub(crate) async fn new_id(&self) -> Result<u64, String> {
        #[cfg(feature = "planted-bugs")]
        if let (Some(id), true) = (self.engine.state.any_retired(), crate::planted::is("id-reused")) {
            return Ok(id);
        }
        let made = tokio::time::timeout(PATIENCE / 2, self.engine.raft.write_blank()).await;
        match made {
            Ok(Ok(response)) => Ok(response.log_id.index),
            Ok(Err(error)) => Err(error.to_string()),
            Err(_) => Err("no majority confirmed it in time".to_owned()),
        }
    }
}
