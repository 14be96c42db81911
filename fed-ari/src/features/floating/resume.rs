//! The heir resumes the conversations of a floating address's previous holder.
//!
//! It sends each phone an INVITE with `Replaces`. The new channel then waits for its other party as in any
//! [repair](crate::features::reconnect). Nothing is released before the phone has reacted.

use std::{
    collections::{BTreeMap, HashMap},
    net::IpAddr,
    sync::Arc,
    time::Duration,
};

use fed_core::ids::NodeId;
use futures::{StreamExt, future::join_all, stream::FuturesUnordered};
use serde_json::json;
use tokio::time::{Instant, sleep, timeout};

use super::{
    dialogs::{Dialog, Other},
    mirror::{Mirror, Table},
    witness,
};
use crate::{
    ami::{Action, text::resuming_id},
    call::{Result, Router, contacts},
    features::{
        reconnect::{
            Policy, REPAIR,
            heir::{self, Phase},
            repairs::{Lost, Repairs},
        },
        recording::resumed,
        room::LEADS_TO_ROOM,
    },
    live::{Change, Key, Next, State},
    runtime::Services,
    sip,
};

const INTERVAL: Duration = Duration::from_millis(500);
/// For a previous holder that has fallen silent, and for one whose node has reported the move.
const PROBE_TIMEOUTS: [Duration; 2] = [Duration::from_millis(150), Duration::from_secs(1)];
/// For how long the previous holder is asked to drop a replaced channel. A split may last that long.
const DROP_WITHIN: Duration = Duration::from_mins(30);
/// The Q.850 cause for 481, with which a phone says that its user has hung up.
const NO_SUCH_DIALOG: u8 = 127;
/// Those for 420, 486, 403 and 603, 501, and 488.
const REFUSALS: [u8; 5] = [3, 17, 21, 29, 58];

/// What has become of a dialog at this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Attempt {
    Running,
    Resumed,
    /// The phone was asked, and is not asked again.
    Failed,
}

type Attempts = HashMap<Key, Attempt>;

/// How the other end of a dialog is reached.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Way {
    /// This node releases the channel with this key, and its peer waits.
    Release(NodeId, Key),
    /// This node resumes the dialog with this key too.
    Meet(NodeId, Key),
    Room(String),
}

/// `None` if the dialog has to stay as it is for now. `holder` names the holder of the partner's address.
fn way(
    old: NodeId,
    is_alive: bool,
    (key, other): (&Key, &Other),
    attempts: &Attempts,
    holder: Option<NodeId>,
) -> Option<Way> {
    match other {
        _ if attempts.contains_key(key) => None,
        Other::Leg(node, leg) => Some(Way::Release(*node, leg.clone())),
        Other::Room { id, .. } => Some(Way::Room(id.clone())),
        Other::Local => is_alive.then(|| Way::Release(old, key.clone())),
        Other::Partner { key: partner, .. } if !is_alive => holder
            .filter(|node| *node != old)
            .map(|node| Way::Meet(node, partner.clone())),
        // One phone at a time, because the other may not support `Replaces`. The second is then behind a leg.
        Other::Partner { key: partner, .. } => match attempts.get(partner) {
            Some(Attempt::Running | Attempt::Resumed) => None,
            None if partner < key && holder != Some(old) => None,
            _ => Some(Way::Release(old, key.clone())),
        },
    }
}

/// Whether a phone that rings instead may go on ringing, as its call back.
fn may_ring(dialog: &Dialog, is_alive: bool) -> bool {
    match dialog.other {
        // The room's server calls its members back.
        Other::Room { is_local: false, .. } => false,
        // A held call cannot be retrieved once its address has moved.
        _ => !is_alive || dialog.is_holding,
    }
}

pub(super) async fn follow(services: &Arc<Services>, router: &Router) {
    let mirror = services.state::<Mirror<Dialog>>();
    let (mut updated, mut holdings) = (mirror.updated.subscribe(), services.floating.holdings.subscribe());
    let (mut attempts, mut running) = (Attempts::new(), FuturesUnordered::new());
    let (results, mut finished) = tokio::sync::mpsc::unbounded_channel();
    loop {
        let tables = mirror.heritable(services);
        attempts.retain(|key, attempt| *attempt == Attempt::Running || tables.values().any(|of| of.contains_key(key)));
        let plan = plan(services, router, tables, &attempts);
        let planned = tokio::select! {
            planned = plan => planned,
            never = drive(&mut running) => never,
        };
        for resume in planned {
            attempts.insert(resume.key.clone(), Attempt::Running);
            let results = results.clone();
            running.push(async move {
                let attempt = resume.run(services).await;
                let _ = results.send((resume.key.clone(), attempt));
                if attempt == Some(Attempt::Resumed) {
                    resume.drop_replaced(services).await;
                }
            });
        }
        let wait = async {
            tokio::select! {
                _ = updated.changed() => {}
                _ = holdings.changed() => {}
                () = services.floating.has_answer.notified() => {}
                () = sleep(INTERVAL) => {}
            }
        };
        tokio::select! {
            () = wait => {}
            never = drive(&mut running) => never,
        }
        while let Ok((key, attempt)) = finished.try_recv() {
            attempts.remove(&key);
            attempts.extend(attempt.map(|attempt| (key, attempt)));
        }
    }
}

async fn drive<T, F: Future<Output = ()>>(running: &mut FuturesUnordered<F>) -> T {
    while running.next().await.is_some() {}
    std::future::pending().await
}

async fn plan(
    services: &Services,
    router: &Router,
    mut tables: BTreeMap<NodeId, Table<Dialog>>,
    attempts: &Attempts,
) -> Vec<Resume> {
    tables.retain(|_, table| table.keys().any(|key| !attempts.contains_key(key)));
    let policy = (!tables.is_empty()).then(|| Policy::read(&services.port.local().view()).ok());
    let Some(policy) = policy.flatten().filter(|policy| policy.is_on) else {
        return Vec::new();
    };
    let of_node = tables.into_iter().map(async |(old, table)| {
        // Before the probe, so that a previous holder that is silent cannot be one that this node is cut off from.
        if !witness::confirms(services, &table).await {
            return Vec::new();
        }
        let has_reported = (services.floating.current().held()).any(|(_, tenure)| tenure.released.contains(&old));
        let probe = sip::probe_node(&*services.port, old, PROBE_TIMEOUTS[usize::from(has_reported)]).await;
        let is_alive = matches!(probe, Ok(true));
        if !is_alive {
            router.set_silent(old, true);
        }
        let holdings = services.floating.current();
        let resumes = table.into_iter().filter_map(|(key, dialog)| {
            let holder = match dialog.other {
                Other::Partner { address, .. } => services.holders(address).first().copied(),
                _ => None,
            };
            // Two holders would take the calls from each other. When a split heals, the other's claim arrives late.
            let (_, tenure) = holdings.held().find(|(address, _)| *address == dialog.address)?;
            let is_contested = is_alive && !tenure.released.contains(&old);
            let way = way(old, is_alive, (&key, &dialog.other), attempts, holder).filter(|_| !is_contested)?;
            Some(Resume {
                old,
                is_alive,
                may_ring: may_ring(&dialog, is_alive),
                timeout: policy.timeout,
                key,
                dialog,
                way,
            })
        });
        Vec::from_iter(resumes)
    });
    join_all(of_node).await.into_iter().flatten().collect()
}

struct Resume {
    old: NodeId,
    key: Key,
    dialog: Dialog,
    way: Way,
    /// Whether the previous holder's Asterisk answers.
    is_alive: bool,
    may_ring: bool,
    timeout: Duration,
}

/// How a phone has reacted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reaction {
    Answered,
    /// Its user has hung up, or has not taken the call back.
    Ended,
    /// It has refused the INVITE, so it is reachable, and gets an ordinary call back.
    Refused,
    /// The call stays as if it had no heir.
    Withdrawn,
}

impl Resume {
    /// `None` if the other end cannot be reached now.
    async fn run(&self, services: &Services) -> Option<Attempt> {
        let repairs = services.state::<Repairs>();
        if let Way::Release(node, key) | Way::Meet(node, key) = &self.way {
            let party = match &self.dialog.other {
                Other::Partner { device, .. } if matches!(self.way, Way::Meet(..)) => Next::Phone(device.clone()),
                _ => Next::Leg(*node, key.clone()),
            };
            let (node, places) = (self.old, vec![(*node, key.clone())]);
            repairs.begin_resumed(&self.key, Lost { node, party, places }, self.timeout);
        }
        if !self.report(services, Phase::Announce).await {
            repairs.forget(&self.key);
            return None;
        }
        let mut reaction = self.invite(services, None).await;
        // Linphone refuses a second call from the same URI, even one that replaces the first.
        if matches!(reaction, Ok(Reaction::Refused))
            && let Some(own) = sip::address_of(&*services.port, services.port.here()).await
        {
            reaction = self.invite(services, Some(own.ip())).await;
        }
        let reaction = reaction.unwrap_or_else(|error| {
            tracing::warn!(device = %self.dialog.device, %error, "failed to resume a conversation");
            Reaction::Withdrawn
        });
        tracing::info!(device = %self.dialog.device, call = self.dialog.call, ?reaction, "asked a phone to resume its call");
        match reaction {
            Reaction::Answered => drop(self.report(services, Phase::Answered).await),
            Reaction::Ended => {
                repairs.end(&self.key);
                self.report(services, Phase::Ended).await;
            }
            Reaction::Refused | Reaction::Withdrawn => {
                if reaction == Reaction::Withdrawn || !self.may_ring {
                    self.report(services, Phase::Withdrawn).await;
                }
                repairs.forget(&self.key);
                return Some(Attempt::Failed);
            }
        }
        Some(Attempt::Resumed)
    }

    /// Reports to the node of the other end, and returns whether to go on.
    async fn report(&self, services: &Services, phase: Phase) -> bool {
        let (node, key, phase) = match (&self.way, phase) {
            (Way::Release(node, key), phase) => (node, key, phase),
            (Way::Meet(node, key), Phase::Ringing) => (node, key, Phase::Meeting),
            _ => return true,
        };
        let request = heir::Request {
            old: self.old,
            key: key.clone(),
            resumed: self.key.clone(),
            device: self.dialog.device.clone(),
            phase,
        };
        request.send(services, *node).await == Some(true)
    }

    async fn invite(&self, services: &Services, from_host: Option<IpAddr>) -> Result<Reaction> {
        let (dialog, ari) = (&self.dialog, services.ari.as_ref().ok_or("no ARI")?);
        let dial = format!("PJSIP/{}/{}", dialog.device, dialog.contact);
        let dial = contacts(std::slice::from_ref(&dialog.device), &dial)
            .into_values()
            .next();
        let dial = dial
            .filter(|dial| !dial.is_empty())
            .ok_or("its contact cannot be dialled")?;
        let [name, number, presentation] = &dialog.shown;
        let mut variables = json!({
            "__FED_CALL": dialog.call,
            resumed::BEFORE: dialog.recorded,
            "CONNECTEDLINE(name,i)": name,
            "CONNECTEDLINE(num,i)": number,
            "CONNECTEDLINE(pres,i)": if presentation.is_empty() { "allowed" } else { presentation },
        });
        if let Some(host) = from_host {
            variables["SIPFROMDOMAIN"] = json!(host);
        }
        // Replacing a held call would open the microphone.
        if !dialog.is_holding {
            variables["PJSIP_HEADER(add,Replaces)"] = json!(dialog.replaces);
        } else if !self.may_ring
            || !self
                .report(services, if self.is_alive { Phase::Stranded } else { Phase::Ringing })
                .await
        {
            return Ok(Reaction::Withdrawn);
        }
        let context = if let Way::Room(id) = &self.way {
            variables["FED_HOSTED"] = json!(format!("room/{id}"));
            variables[format!("_{LEADS_TO_ROOM}")] = json!("1");
            "fed-hosted"
        } else {
            variables[REPAIR] = json!(self.key);
            "fed-reconnect"
        };
        let follow = services.follow_calls(|change| matches!(change, Change::State(_) | Change::Ended(..)));
        let (ami, mut changes) = timeout(INTERVAL, follow).await.map_err(|_| "AMI is not connected")?;
        let id = resuming_id(&dialog.call);
        let originate = ari.originate_resumed([&dial, context, &id, &dialog.codec], self.timeout, variables);
        let channel = originate.await?.name;
        let (mut has_rung, mut next_check) = (false, Instant::now());
        loop {
            match timeout(INTERVAL, changes.recv()).await {
                Ok(None) => return Err("AMI is not connected".into()),
                Ok(Some(Change::Ended(name, ended))) if name == channel => {
                    return Ok(match ended.state {
                        State::Up => Reaction::Answered,
                        State::Ringing if self.may_ring => Reaction::Ended,
                        _ if ended.reported_cause == NO_SUCH_DIALOG && !dialog.is_holding => Reaction::Ended,
                        _ if REFUSALS.contains(&ended.reported_cause) => Reaction::Refused,
                        _ => Reaction::Withdrawn,
                    });
                }
                Ok(Some(Change::State(name) | Change::Ended(name, _))) if name != channel => continue,
                _ => {}
            }
            let state = services.calls(|model| model.channel(&channel).map(|channel| channel.state));
            services.state::<Repairs>().prolong(&self.key);
            if state == Some(State::Up) {
                return Ok(Reaction::Answered);
            } else if !services.floating.current().holds(dialog.address) {
                let _ = ami.send(Action::new("Hangup").with("Channel", &channel)).await;
                return Ok(Reaction::Withdrawn);
            } else if state == Some(State::Ringing) && !std::mem::replace(&mut has_rung, true) {
                // Some phones send 180 just before they replace the call.
                next_check = Instant::now() + INTERVAL / 2;
            } else if has_rung && Instant::now() >= next_check {
                let goes_on = self.may_ring && self.report(services, Phase::Ringing).await;
                let is_up =
                    |model: &crate::live::Model| model.channel(&channel).is_some_and(|of| of.state == State::Up);
                if !goes_on && !services.calls(is_up) {
                    let _ = ami.send(Action::new("Hangup").with("Channel", &channel)).await;
                    return Ok(Reaction::Withdrawn);
                }
            }
        }
    }

    /// The phone's BYE for the replaced dialog comes here, so the previous holder would keep its channel.
    async fn drop_replaced(&self, services: &Services) {
        let request = heir::Request {
            old: self.old,
            key: self.key.clone(),
            resumed: self.key.clone(),
            device: self.dialog.device.clone(),
            phase: Phase::Replaced,
        };
        let began = Instant::now();
        while request.send(services, self.old).await.is_none() && began.elapsed() < DROP_WITHIN {
            sleep((began.elapsed() / 8).clamp(INTERVAL, 10 * INTERVAL)).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use fed_core::ids::DeviceId;

    use super::{Attempt::*, *};

    const OLD: NodeId = NodeId(1);
    const HEIR: NodeId = NodeId(2);

    #[test]
    fn a_call_is_taken_only_if_its_other_end_can_be_reached() {
        let partner = |key: &str| Other::Partner {
            key: key.to_owned(),
            address: [192, 0, 2, 1].into(),
            device: DeviceId::new("bob").expect("an id"),
        };
        let (own, far) = ("m".to_owned(), Other::Leg(NodeId(3), "k".into()));
        let through_old = || Some(Way::Release(OLD, own.clone()));
        #[rustfmt::skip]
        let cases = [
            (far.clone(), false, None, None, Some(Way::Release(NodeId(3), "k".into()))),
            (far, false, Some(("m", Failed)), None, None),
            // A provider's call may live on at a server that is only cut off.
            (Other::Local, false, None, None, None),
            (Other::Local, true, None, None, through_old()),
            (partner("a"), false, None, Some(HEIR), Some(Way::Meet(HEIR, "a".into()))),
            (partner("a"), false, None, Some(OLD), None),
            (partner("a"), false, None, None, None),
            (partner("z"), true, None, Some(HEIR), through_old()),
            (partner("a"), true, None, Some(HEIR), None),
            (partner("a"), true, None, Some(OLD), through_old()),
            (partner("a"), true, Some(("a", Resumed)), Some(HEIR), None),
            (partner("a"), true, Some(("a", Failed)), Some(HEIR), through_old()),
        ];
        for (other, is_alive, earlier, holder, expected) in cases {
            let attempts = Attempts::from_iter(earlier.map(|(key, attempt)| (key.to_owned(), attempt)));
            let found = way(OLD, is_alive, (&own, &other), &attempts, holder);
            assert_eq!(found, expected, "{other:?} {is_alive} {earlier:?} {holder:?}");
        }
    }
}
