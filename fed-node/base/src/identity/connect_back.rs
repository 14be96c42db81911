//! Has the leader connect to a server that is about to join, which would otherwise become a member that nobody reaches.
//!
//! It is a join request that the leader always refuses, with the result as the reason. The token stays unused.

use std::net::IpAddr;
use std::time::Duration;

use bytes::Bytes;
use fed_core::map::FederationMap;
use fed_proto::security as pb;
use fed_raft::security::{Connector, Trust};
use fed_raft::{Application, Cluster, StartError};
use prost::Message;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

use super::JoinToken;
use crate::config::Config;
use crate::datadir::raft_config;

const TIMEOUT: Duration = Duration::from_secs(3);
const REACHED: &str = "the leader has connected back";
/// An earlier release finds no token in the request.
const UNSUPPORTED: &str = "joining requires a token";

/// Wraps a join request, with tags that neither it nor an edge's request uses.
#[derive(Clone, PartialEq, Message)]
pub struct ConnectBack {
    #[prost(bytes = "bytes", tag = "110")]
    pub application: Bytes,
    /// What the server sends on every connection.
    #[prost(fixed64, tag = "111")]
    nonce: u64,
}

impl ConnectBack {
    pub fn of(payload: &Bytes) -> Option<Self> {
        let request = Self::decode(payload.clone()).ok();
        request.filter(|request| !request.application.is_empty())
    }

    /// The leader's part, once it has accepted the token. Returns the reason with which it refuses the request.
    pub async fn answer(&self, address: &str, from: IpAddr) -> String {
        let read = async { TcpStream::connect(address).await?.read_u64().await };
        let why = match timeout(TIMEOUT, read).await {
            Ok(Ok(nonce)) if nonce == self.nonce => return REACHED.to_owned(),
            Ok(Ok(_)) => "another program answers".to_owned(),
            Ok(Err(error)) => error.to_string(),
            Err(_) => "no answer".to_owned(),
        };
        format!(
            "the leader cannot connect to this server at {address} ({why}): open that port. Behind NAT, forward it and \
             give the outside address with --address; the leader got the request from {from}"
        )
    }
}

/// Returns false if the leader's release cannot connect back.
///
/// # Errors
/// Why the join would fail.
pub async fn request(config: &Config, token: &JoinToken, listener: TcpListener) -> Result<bool, String> {
    let application = pb::Application {
        token: token.id.to_string(),
        secret: token.secret.reveal().to_owned(),
        node_name: config.node.name.clone(),
        ..pb::Application::default()
    };
    let (application, nonce) = (application.encode_to_vec().into(), rand::random());
    let application = Application {
        seed: token.address.to_string(),
        connector: Connector::tls(Trust::pinned(token.authority, token.node)).map_err(|why| why.to_string())?,
        payload: ConnectBack { application, nonce }.encode_to_vec().into(),
    };
    let greet = async {
        loop {
            if let Ok((mut stream, _)) = listener.accept().await {
                let _ = stream.write_u64(nonce).await;
            }
        }
    };
    let raft = raft_config(config);
    let refusal = Cluster::<FederationMap>::apply(&raft, application, |_, _| Err(UNSUPPORTED.to_owned()));
    match tokio::select! { refusal = refusal => refusal, never = greet => never } {
        Err(StartError::Join { why, .. }) if why.contains(REACHED) => Ok(true),
        Err(StartError::Join { why, .. }) if !why.contains(UNSUPPORTED) => Err(why),
        Err(StartError::Join { .. }) | Ok(_) => Ok(false),
        Err(error) => Err(error.to_string()),
    }
}
