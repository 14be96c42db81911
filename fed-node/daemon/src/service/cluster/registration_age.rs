//! Queries another member for the age of registrations, when the map cannot order two of them.

use std::time::Duration;

use bytes::Bytes;
use fed_ari::port::{Heard, Registration};
use fed_core::ids::{ContactUri, DeviceId, NodeId};
use fed_proto::client as pb;
use fed_raft::AskError;
use pb::member_question::What;
use prost::Message;

use super::peers::Asker;
use crate::service::AsteriskSide;

/// Asks one other member; `None` where it cannot be reached now.
pub(crate) async fn ask(
    asker: &dyn Asker,
    node: NodeId,
    registrations: &[Registration],
    within: Duration,
) -> Option<Heard> {
    let registered = registrations.iter().map(|(device, contact)| pb::Registered {
        device: device.to_string(),
        contact: contact.to_string(),
    });
    let asked = pb::HeardRequest {
        registered: registered.collect(),
    };
    let question = pb::MemberQuestion {
        what: Some(What::Heard(asked)),
    };
    let answer = asker.ask_node(node, question.encode_to_vec().into(), within).await;
    let answer = match answer {
        Err(AskError::Unreachable(why)) => {
            tracing::debug!(%node, why, "peer is unreachable for a registration age query");
            return None;
        }
        answer => answer.map_err(|error| error.to_string()),
    };
    Some(match answer.and_then(|answer| told(answer, registrations.len())) {
        Ok(heard) => heard,
        Err(why) => {
            // The map's own order has to do then, as with nodes of an older version.
            tracing::debug!(%node, why, "peer did not report registration ages");
            vec![None; registrations.len()]
        }
    })
}

/// What another member answered to a question about so many registrations.
pub(crate) fn told(answer: Bytes, asked: usize) -> Result<Heard, String> {
    let answer = pb::HeardReply::decode(answer).map_err(|error| error.to_string())?;
    if answer.heard.len() != asked {
        return Err("the reply does not match the request".to_owned());
    }
    let ago = answer.heard.into_iter();
    Ok(ago.map(|heard| heard.ago_us.map(Duration::from_micros)).collect())
}

/// What another member asks about.
pub(crate) fn registrations(asked: &pb::HeardRequest) -> Result<Vec<Registration>, String> {
    let registrations = asked.registered.iter().map(|registered| {
        let device = DeviceId::new(registered.device.as_str()).map_err(|error| error.to_string())?;
        let contact = ContactUri::new(registered.contact.as_str()).map_err(|error| error.to_string())?;
        Ok((device, contact))
    });
    registrations.collect()
}

/// What this node answers.
pub(crate) fn here(asterisk: &dyn AsteriskSide, asked: &pb::HeardRequest) -> Result<pb::HeardReply, String> {
    let registrations = registrations(asked)?;
    let heard = asterisk.heard(&registrations).into_iter().map(|ago| pb::Heard {
        ago_us: ago.map(|ago| u64::try_from(ago.as_micros()).unwrap_or(u64::MAX)),
    });
    Ok(pb::HeardReply { heard: heard.collect() })
}
