//! Creates join tokens. The map stores only their hashes.

use std::time::Duration;

use data_encoding::HEXLOWER;
use fed_core::command::{Command, Expect};
use fed_core::ids::TokenId;
use fed_core::records::{Role, Token};
use fed_node_base::codes::Code;
use fed_node_base::config::Secret;
use fed_node_base::identity::JoinToken;
use fed_proto::client as pb;
use fed_raft::security::fingerprint;
use tokio::time::Instant;

use super::authenticate::now_unix;
use crate::service::ServiceError;
use crate::service::node::NodeView;
use crate::service::records::write;

/// How long a token holds when nothing else was asked for, in seconds.
const TTL: u64 = 3600;
/// Seconds that it may hold: a minute to a week.
const TTLS: std::ops::RangeInclusive<u64> = 60..=7 * 24 * 3600;

/// Whether a join token may hold so long, in seconds.
///
/// # Errors
/// The rule.
pub fn check_join_ttl(ttl: u64) -> Result<(), String> {
    if TTLS.contains(&ttl) {
        return Ok(());
    }
    Err(format!(
        "a join token must be valid for a minute to a week, not for {ttl} seconds"
    ))
}

/// Longest wait for this node to be let in itself, and how often it is looked.
const LET_IN_WITHIN: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(50);

/// A new token that lets one node in, over this one, and the command that makes it.
pub(crate) async fn create(
    node: &NodeView,
    asked: &pb::CreateJoinTokenRequest,
) -> Result<(JoinToken, Token, Command), ServiceError> {
    let ttl = if asked.ttl_s == 0 { TTL } else { asked.ttl_s };
    check_join_ttl(ttl).map_err(ServiceError::invalid_argument)?;
    let Some(source) = &node.certificates else {
        let text =
            "this federation runs with security.plaintext and needs no join token: use `fed-node join HOST:PORT`";
        return Err(ServiceError::failed_precondition(text));
    };
    let unreadable = |error: &dyn std::fmt::Display| {
        ServiceError::failed_precondition(error.to_string()).coded(Code::CertificateUnusable)
    };
    let authority = source.authority_pem().map_err(|error| unreadable(&error))?;
    let authority = fingerprint(&authority).map_err(|error| unreadable(&error))?;
    let id: TokenId = write::parse("token", &HEXLOWER.encode(&rand::random::<[u8; 8]>()))?;
    let text = JoinToken {
        address: own_address(node).await?.parse().map_err(|error| unreadable(&error))?,
        node: node.cluster.identity().name(),
        authority,
        id: id.clone(),
        secret: Secret::new(HEXLOWER.encode(&rand::random::<[u8; 32]>())),
    };
    let token = Token {
        id,
        name: "join".to_owned(),
        role: Role::Node,
        secret_hash: JoinToken::hash(text.secret.reveal()),
        expires_at_unix: now_unix() + ttl,
        one_use: true,
        node: None,
    };
    let command = Command::PutToken {
        token: token.clone(),
        expect: Expect::Absent,
    };
    Ok((text, token, command))
}

/// Where the others find this node. One that has just joined is let in a moment later.
async fn own_address(node: &NodeView) -> Result<String, ServiceError> {
    let deadline = Instant::now() + LET_IN_WITHIN;
    loop {
        let members = node.cluster.members();
        let own = members.into_iter().find(|member| member.id == node.cluster.id());
        match own {
            Some(own) => return Ok(own.address),
            None if Instant::now() > deadline => {
                return Err(ServiceError::unavailable(
                    "this node has not been admitted to the federation yet",
                ));
            }
            None => tokio::time::sleep(PAUSE).await,
        }
    }
}
