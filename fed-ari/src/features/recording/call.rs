//! Follows a call from one channel to both of its parties, across servers, and acts on the recordings on the way.

use crate::runtime::peers::{PeerRequest, Senders};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use serde::{Deserialize, Serialize};

use super::recorder::Recorder;
use crate::{
    features::site,
    live::{End, Side, Stop},
    names::node_of_channel,
    runtime::Services,
};

const SERVICE: PeerRequest<(String, Act, u8), Found> = PeerRequest::new("recording", Senders::AllNodes);
const PEER_TIMEOUT: Duration = Duration::from_secs(3);
const MOST_SERVERS: u8 = 16;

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
    /// One was paused before the call was [resumed](super::resumed).
    #[serde(default)]
    pub(super) has_earlier_pause: bool,
    /// Only for [`Act::Classify`].
    #[serde(default)]
    pub(super) is_emergency: bool,
    /// The number of each party, by its node and channel.
    #[serde(default)]
    pub(super) parties: BTreeMap<String, String>,
}

impl Found {
    fn and(mut self, more: Self) -> Self {
        self.ids.extend(more.ids);
        self.parties.extend(more.parties);
        Self {
            is_open: self.is_open || more.is_open,
            is_partial: self.is_partial || more.is_partial,
            is_paused: self.is_paused || more.is_paused,
            has_earlier_pause: self.has_earlier_pause || more.has_earlier_pause,
            is_emergency: self.is_emergency || more.is_emergency,
            ..self
        }
    }
}

pub(super) fn serve(services: &Arc<Services>) {
    let shared = Arc::clone(services);
    services
        .peers
        .handle(SERVICE, move |from, (dialog, act, hops): (String, Act, u8)| {
            let services = Arc::clone(&shared);
            async move {
                let ami = services.ami().ok_or("AMI is not connected")?;
                let leg = services
                    .leg_to(&ami, from, &dialog)
                    .await
                    .map_err(|why| why.to_string())?;
                Ok(follow(&services, &leg, Side::Bridge, &act, hops.min(MOST_SERVERS)).await)
            }
        });
}

pub(super) async fn walk(services: &Services, channel: &str, act: &Act) -> Found {
    let hops = if matches!(act, Act::Restart(_)) {
        0
    } else {
        MOST_SERVERS
    };
    let one = follow(services, channel, Side::Bridge, act, hops).await;
    one.and(follow(services, channel, Side::Behind, act, hops).await)
}

/// Goes from a channel to the party or conference on one side.
async fn follow(services: &Services, channel: &str, side: Side, act: &Act, hops: u8) -> Found {
    let (recorder, mut found) = (services.state::<Recorder>(), Found::default());
    let Some(ami) = services.ami() else { return found };
    let ((channels, stop), end) = services.calls(|model| (model.walk(channel, side), model.end(channel, side)));
    for channel in &channels {
        recorder.act(services, &ami, channel, act, &mut found).await;
        found.is_emergency |= *act == Act::Classify && site::is_emergency(services, &ami, channel).await;
    }
    let last = channels.last().map_or(channel, String::as_str);
    match (stop, node_of_channel(last), end) {
        (Stop::Open, ..) => found.is_open = true,
        (Stop::Conference(_) | Stop::Several, ..) => found.is_partial = true,
        (Stop::Terminal, Some(node), _) if hops > 0 => {
            let request = (
                services.dialog_of(&ami, last).await.unwrap_or_default(),
                act.clone(),
                hops - 1,
            );
            let beyond = services.peers.ask(node, SERVICE, &request, PEER_TIMEOUT).await;
            found.is_partial |= beyond.is_err();
            return found.and(beyond.unwrap_or_default());
        }
        (Stop::Terminal, _, End::Party(party)) => {
            found
                .parties
                .insert(format!("{}/{last}", services.port.here()), party.number);
        }
        (Stop::Terminal, ..) => {}
    }
    found
}
