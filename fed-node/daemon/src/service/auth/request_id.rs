//! Request ids, which let a client repeat a write at any node without a second effect.

use fed_core::audit::Actor;
use fed_core::ids::ClientId;
use sha2::{Digest, Sha256};

use crate::service::{ServiceError, ServiceResult};

/// The operations that propose exactly one command, and whose reply follows from that command's reply.
const OPERATIONS: [&str; 9] = [
    "PutUser",
    "DeleteUser",
    "PutDevice",
    "DeleteDevice",
    "PutSetting",
    "DeleteSetting",
    "PutRecord",
    "DeleteRecord",
    "WriteRecords",
];

/// The name of a command in the state machine's table of replies.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RequestId {
    pub(crate) client: ClientId,
    pub(crate) sequence: u64,
}

impl RequestId {
    /// Parses `CLIENT.SEQUENCE`. The client is hashed with the caller, so it cannot collide with a node or another token.
    pub(crate) fn parse(text: &str, who: &Actor, operation: &str) -> ServiceResult<Self> {
        if !OPERATIONS.contains(&operation) {
            let text = format!("{operation} takes no request id; these do: {}", OPERATIONS.join(", "));
            return Err(ServiceError::invalid_argument(text));
        }
        let (client, sequence) = text
            .rsplit_once('.')
            .and_then(|(client, sequence)| Some((client, sequence.parse::<u64>().ok()?)))
            .filter(|(client, _)| !client.is_empty())
            .ok_or_else(|| ServiceError::invalid_argument("a request id is CLIENT.SEQUENCE, such as 7f3a9c1e.42"))?;
        let hash = Sha256::digest(format!("{who}\n{client}"));
        let client = ClientId(u128::from_be_bytes(std::array::from_fn(|index| hash[index])));
        Ok(Self { client, sequence })
    }
}
