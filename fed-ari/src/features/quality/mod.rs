//! Measures loss, jitter and round trip of each PJSIP leg, by reading its RTP statistics during the call.
//!
//! A hangup handler would see the last seconds too, but would slow down every call, and Asterisk 16 has discarded the
//! statistics by then if the other end hangs up.

mod sample;

use std::{
    collections::{BTreeMap, HashMap},
    time::{Duration, UNIX_EPOCH},
};

use fed_core::ids::NodeId;
use parking_lot::Mutex;
use tokio::time::{Instant, MissedTickBehavior, interval};

pub use self::sample::Quality;
use self::sample::Sample;
use crate::metrics::Metric;
use crate::{
    ami::{Action, AmiError, Packet},
    call::{Feature, Result},
    names::node_of_channel,
    runtime::{Services, link},
};

pub(super) const FEATURE: Feature = Feature::new(&[])
    .with_metrics(Services::quality_metrics)
    .with_task(|services, _| Box::pin(async move { link::repeat("call quality", || measure(&services)).await }));

/// Asterisk updates the loss with each RTCP report, every five seconds.
const SHORTEST_PAUSE: Duration = Duration::from_secs(6);
const LONGEST_PAUSE: Duration = Duration::from_secs(15);
/// Bounds the load on Asterisk. More legs are read less often.
const READS_A_SECOND: usize = 200;
/// Finished legs that wait in memory while the call records cannot be written.
const BACKLOG: usize = 50_000;

/// A leg that has ended.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct MeasuredLeg {
    /// The name of its channel.
    pub channel: String,
    /// The channel's unique id.
    pub channel_id: String,
    /// Its linked id.
    pub linked_id: String,
    /// When it was answered, in seconds since 1970.
    pub started: u64,
    /// The node at its other end, if it is a leg between servers.
    pub peer: Option<NodeId>,
    /// Up to the last reading.
    pub quality: Quality,
}

struct Leg {
    since: Instant,
    due: Instant,
    last: Sample,
    total: Quality,
}

/// The sums over all readings of the legs to one node.
#[derive(Default)]
struct Link {
    total: Quality,
    jitter: (f64, u64),
    rtt: (f64, u64),
}

#[derive(Default)]
struct Measured {
    legs: Mutex<Vec<MeasuredLeg>>,
    links: Mutex<BTreeMap<NodeId, Link>>,
}

async fn measure(services: &Services) -> Result {
    let (ami, measured) = (services.connected().await, services.state::<Measured>());
    let mut events = ami.events(&["Newstate", "Hangup"]);
    let mut legs = HashMap::new();
    for channel in ami.list(Action::new("CoreShowChannels")).await? {
        add(&mut legs, channel.get("Channel"), channel.get("ChannelStateDesc"));
    }
    // A reading waits for the leg's SIP session, which must not delay the actions of calls.
    let reader = services.connected_for_cdr().await;
    let mut ticks = interval(Duration::from_secs(1));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            biased;
            event = events.recv() => match event {
                None => return Ok(()),
                Some(event) if event.event() == "Newstate" => add(&mut legs, event.get("Channel"), event.get("ChannelStateDesc")),
                Some(event) => legs.remove(event.get("Channel")).into_iter().for_each(|leg| measured.finish(&event, &leg)),
            },
            now = ticks.tick() => {
                let mut due = Vec::from_iter(legs.iter().filter(|(_, leg)| leg.due <= now).map(|(name, leg)| (leg.due, name.clone())));
                due.sort();
                for (_, channel) in due.into_iter().take(READS_A_SECOND) {
                    let text = match reader.variable(&channel, "CHANNEL(rtcp,all)").await {
                        Err(error @ AmiError::Closed) => return Err(error.into()),
                        read => read,
                    };
                    let Some(leg) = legs.get_mut(&channel) else { continue };
                    leg.due = now + (leg.since.elapsed() / 4).clamp(SHORTEST_PAUSE, LONGEST_PAUSE);
                    match text.map(|text| Sample::parse(&text)) {
                        Ok(Some(sample)) => measured.note(&channel, leg, sample),
                        // Its Hangup event may be on its way.
                        Err(_) if leg.total == Quality::default() => drop(legs.remove(&channel)),
                        _ => {}
                    }
                }
            }
        }
    }
}

fn add(legs: &mut HashMap<String, Leg>, channel: &str, state: &str) {
    // Asterisk logs a warning for each reading of a leg without media.
    if channel.starts_with("PJSIP/") && state == "Up" && !legs.contains_key(channel) {
        let (since, last, total) = (Instant::now(), Sample::default(), Quality::default());
        legs.insert(
            channel.to_owned(),
            Leg {
                since,
                due: since + SHORTEST_PAUSE,
                last,
                total,
            },
        );
    }
}

impl Measured {
    fn note(&self, channel: &str, leg: &mut Leg, sample: Sample) {
        let more = sample.since(std::mem::replace(&mut leg.last, sample));
        leg.total.add(more);
        if let Some(node) = node_of_channel(channel).filter(|_| more.received > 0) {
            let mut links = self.links.lock();
            let link = links.entry(node).or_default();
            link.total.add(more);
            link.jitter = (link.jitter.0 + more.jitter_s, link.jitter.1 + 1);
            link.rtt = (link.rtt.0 + more.rtt_s, link.rtt.1 + u64::from(more.rtt_s > 0.0));
        }
    }

    fn finish(&self, hangup: &Packet, leg: &Leg) {
        // Earlier headers of these names could be a caller's text.
        let last = |name| hangup.all(name).last().unwrap_or_default().to_owned();
        let (channel, mut legs) = (hangup.get("Channel"), self.legs.lock());
        if leg.total.received + leg.total.sent > 0 && legs.len() < BACKLOG {
            legs.push(MeasuredLeg {
                channel: channel.to_owned(),
                channel_id: last("Uniqueid"),
                linked_id: last("Linkedid"),
                started: UNIX_EPOCH
                    .elapsed()
                    .unwrap_or_default()
                    .saturating_sub(leg.since.elapsed())
                    .as_secs(),
                peer: node_of_channel(channel),
                quality: leg.total,
            });
        }
    }
}

impl Services {
    /// Takes the legs that have ended since the last call.
    pub fn take_measured_legs(&self) -> Vec<MeasuredLeg> {
        std::mem::take(&mut self.state::<Measured>().legs.lock())
    }

    /// The quality of the audio from each other server, in the OpenMetrics text format.
    pub fn quality_metrics(&self) -> String {
        let (measured, snapshot) = (self.state::<Measured>(), self.port.local());
        let links = measured.links.lock();
        let named = links
            .iter()
            .filter_map(|(node, link)| Some((snapshot.view().node(*node).ok()??.value.name, link)));
        let named = Vec::from_iter(named);
        let links = || named.iter().map(|(peer, link)| (peer, *link));
        [
            Metric::counter("fed_node_audio_packets", "RTP packets received from another server.")
                .by("peer", links().map(|(peer, link)| (peer, link.total.received))),
            Metric::counter(
                "fed_node_audio_lost_packets",
                "RTP packets from another server that did not arrive.",
            )
            .by("peer", links().map(|(peer, link)| (peer, link.total.lost))),
            Metric::summary(
                "fed_node_audio_jitter_seconds",
                "Readings of the jitter of audio from another server.",
                "peer",
                links().map(|(peer, link)| (peer, link.jitter)),
            ),
            Metric::summary(
                "fed_node_audio_round_trip_seconds",
                "Readings of the RTCP round trip to another server.",
                "peer",
                links().map(|(peer, link)| (peer, link.rtt)),
            ),
        ]
        .concat()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::call::testing::Office;

    #[test]
    fn only_legs_between_servers_count_towards_the_metrics() {
        let (office, mut legs) = (Office::new(), HashMap::new());
        let sample = Sample::parse("lp=3;rxcount=250;txjitter=0.004;txcount=9;rlp=0;rtt=0.02").expect("valid");
        for channel in ["PJSIP/fed-node-2-00000001", "PJSIP/ann-00000002"] {
            add(&mut legs, channel, "Up");
            office
                .services
                .state::<Measured>()
                .note(channel, legs.get_mut(channel).expect("added"), sample);
        }
        let metrics = office.services.quality_metrics();
        for line in [
            "o_packets_total{peer=\"n2\"} 250\n",
            "lost_packets_total{peer=\"n2\"} 3\n",
            "trip_seconds_sum{peer=\"n2\"} 0.02\n",
        ] {
            assert!(metrics.contains(line), "{metrics}");
        }
    }
}
