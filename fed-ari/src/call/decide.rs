//! Decides a call from the map and from what the call brings. Pure.

use fed_core::{
    call::{Action, Call, Live, Origin, Plan},
    capability::{self, Claims, Path, ReplayGuard, Spent},
    ids::{DeviceId, NodeId, Number},
    kv::StoreError,
    map::MapView,
    route::{Caller, Cause, Outside, Place},
};

use super::{
    dialling::{Dialling, Does, Leg, Stage, member_leg},
    source::Source,
    turns::{Turn, left},
};
use crate::{
    render::{OUTSIDE_CONTEXT, trunk},
    trunk_encryption::destination,
};

mod incoming;

/// Seconds for which a capability outlasts the time at which it is dialled, for latency and clock error.
pub(super) const CAPABILITY_SLACK_S: u32 = 20;

/// What is asked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Question {
    /// A device calls: where is what it dialled?
    Route,
    /// Another node calls: may it ring the device it names?
    Trunk,
    /// A call that [`Question::Trunk`] let in found the device gone: where is it now?
    Moved,
}

impl Question {
    /// Reads a request's name. The flag is [`Ask::again`].
    pub fn parse(word: &str) -> Option<(Self, bool)> {
        match word {
            "route" => Some((Self::Route, false)),
            "next" => Some((Self::Route, false)),
            "again" => Some((Self::Route, true)),
            "trunk" => Some((Self::Trunk, false)),
            "moved" => Some((Self::Moved, true)),
            _ => None,
        }
    }
}

/// One call that asks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ask {
    /// What is asked.
    pub question: Question,
    /// What was dialled; for [`Question::Trunk`] and [`Question::Moved`] the user part with its capability.
    pub dialled: String,
    /// The device that calls, where it is one of the federation's.
    pub device: Option<DeviceId>,
    /// The number that calls.
    pub number: Option<String>,
    /// Whom the call has rung so far, of those that [`Question::Route`] led to. Nobody, where they are still ringing.
    pub rang: Vec<Turn>,
    /// A leg ended with the cause that this node uses for rerouting.
    pub again: bool,
}

/// What varies from call to call but comes from outside the map.
pub struct Moment<'a> {
    /// Now, in Unix seconds.
    pub unix_s: u32,
    /// A number not used before by this node within the life of a capability; called once for each capability.
    pub nonce: &'a mut dyn FnMut() -> u32,
    /// Capabilities already used here.
    pub used: &'a mut ReplayGuard,
    /// The capability that this call spends, which the caller must persist.
    pub spent: Option<Spent>,
    /// The map may be behind: phones may have registered here of which it does not know yet.
    pub stale: bool,
}

/// Decides one call.
pub(super) fn decide_from(
    view: &MapView<'_>,
    here: NodeId,
    ask: &Ask,
    source: &Source,
    live: Option<&dyn Live>,
    moment: &mut Moment<'_>,
) -> Result<Dialling, StoreError> {
    match ask.question {
        Question::Route => route(view, here, ask, source, live, moment),
        Question::Trunk => incoming::admit(view, here, ask, moment),
        Question::Moved => incoming::follow(view, here, ask, moment),
    }
}

/// The request to make if none of a decision's phones is registered here any more. `None` if it would not differ.
pub fn in_vain(ask: &Ask) -> Option<Ask> {
    let question = match ask.question {
        Question::Route => Question::Route,
        Question::Trunk => Question::Moved,
        Question::Moved => return None,
    };
    Some(Ask {
        question,
        again: false,
        ..ask.clone()
    })
}

fn refuse(cause: Cause, why: String) -> Dialling {
    Dialling::Refuse {
        cause: cause.q850(),
        why,
    }
}

fn route(
    view: &MapView<'_>,
    here: NodeId,
    ask: &Ask,
    source: &Source,
    live: Option<&dyn Live>,
    moment: &mut Moment<'_>,
) -> Result<Dialling, StoreError> {
    let caller = Caller {
        device: ask.device.clone(),
        number: ask.number.clone(),
        hops: 0,
    };
    let mut call = Call::new(here, &caller, &ask.dialled);
    (call.origin, call.actor, call.services) = (source.origin, source.actor(ask), source.services);
    (call.live, call.mailboxes) = (live, !(source.is_shared && source.origin == Origin::Forwarded));
    (call.withheld, call.is_new) = (source.is_withheld, source.is_new);
    (call.received, call.address) = (source.received.as_deref(), source.address);
    // Without a session, the map has no live binding at this node.
    call.isolated = moment.stale || view.session_of(here)?.is_none();
    let Plan {
        steps,
        cause,
        explanation,
        ..
    } = Plan::of(view, &call)?;
    if steps.is_empty() {
        return Ok(refuse(cause, explanation.join("; ")));
    }
    let Some(key) = view.capability_key()? else {
        return Ok(no_key());
    };
    let (mut expires_unix_s, mut stages) = (moment.unix_s.saturating_add(CAPABILITY_SLACK_S), Vec::new());
    for step in left(steps, &ask.rang) {
        let does = match step.action {
            Action::Enter(call) => Does::Enter(call),
            Action::DialOut(Outside { number, context, by }) => {
                let dial = format!("Local/{number}@{OUTSIDE_CONTEXT}");
                Does::Ring(vec![Leg::Outside {
                    number,
                    context,
                    by,
                    dial,
                }])
            }
            Action::Ring(targets) => {
                let mut legs = Vec::with_capacity(targets.len());
                for target in targets {
                    let Place::There { node, sip_address } = target.place else {
                        legs.push(Leg::Registered(target.device));
                        continue;
                    };
                    let (path, nonce) = (Path::default().then(here), (moment.nonce)());
                    let claims = Claims {
                        device: target.device,
                        path,
                        expires_unix_s,
                        nonce,
                        hops: 1,
                    };
                    legs.push(crossing(&key, node, &destination(view, &sip_address)?, &claims));
                }
                legs.extend(step.mobile.map(|mobile| {
                    let Outside { number, context, by } = mobile.outside;
                    let dial = format!("Local/{}~{}@fed-mobile/n", mobile.user, mobile.delay_s);
                    Leg::Outside {
                        number,
                        context,
                        by,
                        dial,
                    }
                }));
                let at_home = step.at_home.iter().filter_map(|user| Number::new(user.as_str()).ok());
                legs.extend(at_home.map(|number| Leg::Outside {
                    dial: member_leg(number.as_str()) + "/n",
                    number,
                    context: String::new(),
                    by: None,
                }));
                Does::Ring(legs)
            }
            other => {
                return Ok(refuse(
                    Cause::Unavailable,
                    format!("the dialplan cannot perform {other:?}"),
                ));
            }
        };
        expires_unix_s = expires_unix_s.saturating_add(step.timeout_s.into());
        stages.push(Stage {
            does,
            timeout_s: step.timeout_s,
            after: step.after,
            on: step.on,
            name_prefix: step.name_prefix,
            group: step.group,
        });
    }
    Ok(match stages.is_empty() {
        true => refuse(cause, "no stage is left".into()),
        false => Dialling::Dial {
            stages,
            cause: cause.q850(),
            why: explanation.join("; "),
        },
    })
}

/// A leg to a device at another node, with its capability.
fn crossing(key: &[u8; 32], node: NodeId, sip_address: &str, claims: &Claims) -> Leg {
    let user = capability::mint(key, node, claims);
    Leg::There {
        device: claims.device.clone(),
        node,
        dial: format!("PJSIP/{}/sip:{user}@{sip_address}", trunk(node)),
    }
}

fn no_key() -> Dialling {
    refuse(
        Cause::Unavailable,
        "the setting capability_key is missing; run fed-node init, or set it".into(),
    )
}
