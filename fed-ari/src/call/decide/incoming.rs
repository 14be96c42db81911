//! Decides calls that arrive with a capability.

use fed_core::{
    capability::{self, CapabilityError, Claims, Spent},
    ids::{DeviceId, NodeId},
    kv::StoreError,
    map::MapView,
    route::{Cause, StageCondition},
};

use super::{Ask, CAPABILITY_SLACK_S, Dialling, Does, Leg, Moment, Stage, crossing, no_key, refuse};
use crate::trunk_encryption::destination;

/// Seconds a call from another node rings here at most; its own server decides when to give up.
const TRUNK_TIMEOUT_S: u16 = 300;

/// Q.850: call rejected, which a phone sees as 403.
const REJECTED: u8 = 21;

/// A call that another node sent: it rings the device's own registrations here.
///
/// Where there are none because the device moved while the call was on its way, it goes on to where the map says it is now, with one more
/// hop and this node in its capability ([`onward`] says what ends that).
pub(super) fn admit(
    view: &MapView<'_>,
    here: NodeId,
    ask: &Ask,
    moment: &mut Moment<'_>,
) -> Result<Dialling, StoreError> {
    let (key, claims) = match entitled(view, here, ask, moment, Uses::First)? {
        Ok(entitled) => entitled,
        Err(refused) => return Ok(refused),
    };
    let mut stages = vec![registered_stage(&claims.device)];
    // What rings here rings in any case; where nothing does, the call asks again, and is told why it goes no further.
    if let Onward::To(legs) = onward(view, here, ask, &key, &claims, moment)? {
        // Follows only where nothing is registered here: a stage of which nothing is left gives its place to the next.
        stages.push(Stage {
            does: Does::Ring(legs),
            timeout_s: TRUNK_TIMEOUT_S,
            after: 0,
            on: StageCondition::NoAnswer,
            name_prefix: None,
            group: None,
        });
    }
    Ok(Dialling::Dial {
        stages,
        cause: Cause::Offline.q850(),
        why: String::new(),
    })
}

/// A call that was let in and found the device gone goes on to where it is now. Its capability was used when it was let in.
pub(super) fn follow(
    view: &MapView<'_>,
    here: NodeId,
    ask: &Ask,
    moment: &mut Moment<'_>,
) -> Result<Dialling, StoreError> {
    let (key, claims) = match entitled(view, here, ask, moment, Uses::Second)? {
        Ok(entitled) => entitled,
        Err(refused) => return Ok(refused),
    };
    let stage = match onward(view, here, ask, &key, &claims, moment)? {
        // Perhaps it came back.
        Onward::Nowhere => registered_stage(&claims.device),
        Onward::To(legs) => Stage {
            does: Does::Ring(legs),
            timeout_s: TRUNK_TIMEOUT_S,
            after: 0,
            on: StageCondition::Always,
            name_prefix: None,
            group: None,
        },
        Onward::Refused(cause, why) => return Ok(refuse(cause, why)),
    };
    Ok(Dialling::Dial {
        stages: vec![stage],
        cause: Cause::Offline.q850(),
        why: String::new(),
    })
}

fn registered_stage(device: &DeviceId) -> Stage {
    Stage {
        does: Does::Ring(vec![Leg::Registered(device.clone())]),
        timeout_s: TRUNK_TIMEOUT_S,
        after: 0,
        on: StageCondition::Always,
        name_prefix: None,
        group: None,
    }
}

/// Whether a call spends its capability or has done so already.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Uses {
    First,
    Second,
}

/// The capability's key and claims, where the call may ring the device it names.
fn entitled(
    view: &MapView<'_>,
    here: NodeId,
    ask: &Ask,
    moment: &mut Moment<'_>,
    uses: Uses,
) -> Result<Result<([u8; 32], Claims), Dialling>, StoreError> {
    let Some(key) = view.capability_key()? else {
        return Ok(Err(no_key()));
    };
    let checked = capability::verify(&key, here, &ask.dialled, moment.unix_s).and_then(|claims| match uses {
        Uses::First => {
            moment.used.check(&claims, moment.unix_s)?;
            moment.spent = Some(Spent::of(&claims));
            Ok(claims)
        }
        Uses::Second => Ok(claims),
    });
    let claims = match checked {
        Ok(claims) => claims,
        Err(error @ (CapabilityError::Overloaded | CapabilityError::Doubtful)) => {
            return Ok(Err(refuse(Cause::Unavailable, error.to_string())));
        }
        Err(error) => {
            return Ok(Err(Dialling::Refuse {
                cause: REJECTED,
                why: error.to_string(),
            }));
        }
    };
    let limit = view.hop_limit()?;
    if claims.hops > limit {
        return Ok(Err(refuse(
            Cause::TooManyHops,
            format!("the call has crossed {} nodes, the limit is {limit}", claims.hops),
        )));
    }
    if view.device(&claims.device)?.is_none() {
        return Ok(Err(refuse(
            Cause::UnknownUser,
            format!("there is no device {}", claims.device),
        )));
    }
    Ok(Ok((key, claims)))
}

/// Where a call from another node goes when the device is not registered here.
enum Onward {
    /// Nowhere else: the map says here, or nowhere.
    Nowhere,
    /// To where it is now.
    To(Vec<Leg>),
    /// It is elsewhere, but this call has gone far enough.
    Refused(Cause, String),
}

/// Where the map says the device is, when that is not here.
///
/// A node sends a call for a device on once. A call that comes back may ring, for the device may have come back too, but without having rung it is sent nowhere any
/// more: the nodes that sent it to each other do not agree on where the device is. So every circle ends where it closes, and every chase at the hop limit.
fn onward(
    view: &MapView<'_>,
    here: NodeId,
    ask: &Ask,
    key: &[u8; 32],
    claims: &Claims,
    moment: &mut Moment<'_>,
) -> Result<Onward, StoreError> {
    let bindings = view.live_bindings_of(&claims.device)?;
    if bindings.is_empty() || bindings.iter().any(|binding| binding.value.node == here) {
        return Ok(Onward::Nowhere);
    }
    if claims.path.holds(here) && !ask.again {
        let why = format!(
            "routing loop for {}: the call passed nodes {} and returned to node {here}; if this recurs, run \
             `fed-node check replicas`",
            claims.device, claims.path
        );
        return Ok(Onward::Refused(Cause::Loop, why));
    }
    let limit = view.hop_limit()?;
    if claims.hops >= limit {
        let why = format!(
            "the call for {} reached the hop limit after {} nodes (the last were {})",
            claims.device, claims.hops, claims.path
        );
        return Ok(Onward::Refused(Cause::TooManyHops, why));
    }
    let mut nodes: Vec<NodeId> = bindings.iter().map(|binding| binding.value.node).collect();
    nodes.sort_unstable();
    nodes.dedup();
    let mut legs = Vec::with_capacity(nodes.len());
    for id in nodes {
        let Some(node) = view.node(id)? else { continue };
        let expires_unix_s = moment.unix_s.saturating_add(CAPABILITY_SLACK_S);
        let nonce = (moment.nonce)();
        let next = Claims {
            device: claims.device.clone(),
            path: claims.path.then(here),
            expires_unix_s,
            nonce,
            hops: claims.hops + 1,
        };
        legs.push(crossing(key, id, &destination(view, &node.value.sip_address)?, &next));
    }
    Ok(if legs.is_empty() {
        Onward::Nowhere
    } else {
        Onward::To(legs)
    })
}
