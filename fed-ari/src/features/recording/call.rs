//! Follows a call from one channel to both of its parties, across servers, and acts on the recordings on the way.
//!
//! Call ids would not do: an attended transfer joins two calls without the other servers noticing.

use crate::runtime::peers::{PeerRequest, Senders};
use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
    time::Duration,
};

use fed_core::ids::NodeId;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::recorder::Recorder;
use crate::{ami::other_half, call::Result, features::site, names::node_of_channel, render::trunk, runtime::Services};

const SERVICE: PeerRequest<(String, Act, u8), Found> = PeerRequest::new("recording", Senders::AllNodes);
const PEER_TIMEOUT: Duration = Duration::from_secs(3);
const MOST_CHANNELS: usize = 24;
const MOST_SERVERS: u8 = 16;
const CALL_ID: &str = "CHANNEL(pjsip,call-id)";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Act {
    List,
    Pause,
    Resume,
    /// Ends all but the recording with this id.
    KeepOnly(String),
    /// Begins a new segment, unless the current one is younger than this. Stays at one server.
    Restart(Duration),
    /// Finds out whether it is an emergency call.
    Classify,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Found {
    pub(super) ids: BTreeSet<String>,
    /// A channel on the way is in no bridge: it is being connected, or talks to an application.
    pub(super) is_open: bool,
    /// There may be further recordings: in a conference, or at a server that did not answer.
    pub(super) is_partial: bool,
    /// One of the recordings is paused.
    pub(super) is_paused: bool,
    /// Only for [`Act::Classify`].
    #[serde(default)]
    pub(super) is_emergency: bool,
}

impl Found {
    fn and(mut self, more: Self) -> Self {
        self.ids.extend(more.ids);
        Self {
            is_open: self.is_open || more.is_open,
            is_partial: self.is_partial || more.is_partial,
            is_paused: self.is_paused || more.is_paused,
            is_emergency: self.is_emergency || more.is_emergency,
            ..self
        }
    }
}

pub(super) fn serve(services: &Arc<Services>) {
    let shared = Arc::clone(services);
    services
        .peers
        .handle(SERVICE, move |from, (call_id, act, hops): (String, Act, u8)| {
            let services = Arc::clone(&shared);
            async move {
                let leg = leg_to(&services, from, &call_id).await.map_err(|why| why.to_string())?;
                Ok(follow(&services, leg, true, &act, hops.min(MOST_SERVERS)).await)
            }
        });
}

pub(super) async fn walk(services: &Services, channel: &str, act: &Act) -> Found {
    let hops = if matches!(act, Act::Restart(_)) {
        0
    } else {
        MOST_SERVERS
    };
    let one = follow(services, channel.to_owned(), true, act, hops).await;
    one.and(follow(services, channel.to_owned(), false, act, hops).await)
}

/// Goes alternately through a bridge, and to the other end of a channel. Stops at a party or a conference.
async fn follow(services: &Services, mut channel: String, mut is_bridge_next: bool, act: &Act, hops: u8) -> Found {
    let (recorder, mut found) = (services.state::<Recorder>(), Found::default());
    let Some(ami) = services.ami() else { return found };
    for _ in 0..MOST_CHANNELS {
        recorder.act(services, &ami, &channel, act, &mut found).await;
        found.is_emergency |= *act == Act::Classify && site::is_emergency(services, &ami, &channel).await;
        channel = if is_bridge_next {
            let peer = ami.variable(&channel, "BRIDGEPEER").await.unwrap_or_default();
            found.is_open = peer.is_empty();
            if !is_party(&peer) {
                found.is_partial |= !found.is_open;
                break;
            }
            peer
        } else if let Some(half) = other_half(&channel) {
            half
        } else if let Some((node, hops)) = node_of_channel(&channel).zip(hops.checked_sub(1)) {
            let request = (
                ami.variable(&channel, CALL_ID).await.unwrap_or_default(),
                act.clone(),
                hops,
            );
            let beyond = services.peers.ask(node, SERVICE, &request, PEER_TIMEOUT).await;
            found.is_partial |= beyond.is_err();
            return found.and(beyond.unwrap_or_default());
        } else {
            break;
        };
        is_bridge_next = !is_bridge_next;
    }
    found
}

/// Whether a value of `BRIDGEPEER` names one channel, and no conference.
pub(super) fn is_party(peer: &str) -> bool {
    !(peer.is_empty() || peer.contains(',') || peer.starts_with("CBAnn/"))
}

/// The SIP Call-ID of each leg to a node, by channel id, so that each is read once.
#[derive(Default)]
struct CallIds(Mutex<HashMap<NodeId, HashMap<String, String>>>);

async fn leg_to(services: &Services, node: NodeId, call_id: &str) -> Result<String> {
    let (ari, cache) = (services.ari.as_ref().ok_or("no ARI")?, services.state::<CallIds>());
    let legs = ari
        .endpoint("PJSIP", &trunk(node))
        .await?
        .map(|endpoint| endpoint.channel_ids)
        .unwrap_or_default();
    let mut known = cache.0.lock().get(&node).cloned().unwrap_or_default();
    known.retain(|leg, _| legs.contains(leg));
    for leg in legs {
        if !known.contains_key(&leg)
            && let Ok(Some(id)) = ari.channel_variable(&leg, CALL_ID).await
            && !id.is_empty()
        {
            known.insert(leg, id);
        }
    }
    let leg = known.iter().find(|(_, id)| *id == call_id).map(|(leg, _)| leg.clone());
    cache.0.lock().insert(node, known);
    Ok(ari
        .channel(&leg.ok_or("no such leg")?)
        .await?
        .ok_or("the leg has ended")?
        .name)
}
