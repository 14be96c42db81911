//! Measures loss, jitter and round trip of each PJSIP leg, by reading its RTP statistics during the call.
//!
//! A hangup handler would see the last seconds too, but would slow down every call, and Asterisk 16 has discarded the
//! statistics by then if the other end hangs up.

mod link_loss;
mod sample;
mod silence;
mod stall;

use std::{
    collections::{BTreeMap, HashMap},
    time::{Duration, UNIX_EPOCH},
};

use fed_core::ids::NodeId;
use futures::future::join_all;
use parking_lot::Mutex;
use tokio::time::{Instant, MissedTickBehavior, interval};

pub use self::sample::Quality;
use self::sample::Sample;
use crate::metrics::Metric;
use crate::{
    ami::{Ami, AmiError},
    call::{Feature, Result},
    live::{Change, Channel, State},
    names::node_of_channel,
    runtime::{Services, link},
};

pub(super) const FEATURE: Feature =
    Feature::new(&[])
        .with_metrics(Services::quality_metrics)
        .with_task(|services, _| {
            link_loss::serve(&services);
            Box::pin(async move {
                tokio::join!(
                    link::repeat("call quality", || measure(&services)),
                    link::repeat("stalled translators", || stall::follow(&services))
                );
            })
        });

/// Asterisk updates the loss with each RTCP report, every five seconds.
const SHORTEST_PAUSE: Duration = Duration::from_secs(6);
const LONGEST_PAUSE: Duration = Duration::from_secs(15);
/// Bounds the load on Asterisk. More legs are read less often.
const READS_A_SECOND: usize = 200;
/// A reading waits for the leg's SIP session, and the events of calls wait for the reading.
const READING_A_SECOND: Duration = Duration::from_millis(250);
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
    /// The id of its call, which after a transfer is that of the call in which it continued.
    pub call_id: String,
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
    /// What the findings were told.
    has_audio: Option<bool>,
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
    let is_read =
        |change: &_| matches!(change, Change::Answered(name) | Change::Ended(name, _) if name.starts_with("PJSIP/"));
    let ((reader, mut changes), measured) = (services.follow_calls(is_read).await, services.state::<Measured>());
    // Asterisk logs a warning for each reading of a leg without media.
    let mut legs: HashMap<String, Leg> = services.calls(|model| {
        let answered = model
            .channels()
            .filter(|(name, of)| name.starts_with("PJSIP/") && of.state == State::Up);
        answered.map(|(name, _)| (name.clone(), Leg::new())).collect()
    });
    let mut ticks = interval(Duration::from_secs(1));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            biased;
            change = changes.recv() => match change {
                Some(Change::Answered(name)) => drop(legs.entry(name).or_insert_with(Leg::new)),
                Some(Change::Ended(name, channel)) => {
                    let leg = legs.remove(&name).filter(|_| !super::check::is_test(services, &name));
                    leg.into_iter().for_each(|leg| measured.finish(&name, &channel, &leg));
                }
                _ => return Ok(()),
            },
            now = ticks.tick() => {
                for (channel, sample) in read_due(services, &reader, &mut legs, now).await? {
                    legs.entry(channel.clone()).and_modify(|leg| measured.note(&channel, leg, sample));
                }
            }
        }
    }
}

async fn read_due(
    services: &Services,
    reader: &Ami,
    legs: &mut HashMap<String, Leg>,
    now: Instant,
) -> Result<Vec<(String, Sample)>> {
    let mut due = Vec::from_iter(legs.iter_mut().filter(|(_, leg)| leg.due <= now));
    due.sort_by_key(|(_, leg)| leg.due);
    let mut checks = Vec::new();
    let began = Instant::now();
    let has_time = move |_: &_| began.elapsed() < READING_A_SECOND;
    for (channel, leg) in due.into_iter().take(READS_A_SECOND).take_while(has_time) {
        leg.due = now + (leg.since.elapsed() / 4).clamp(SHORTEST_PAUSE, LONGEST_PAUSE);
        // A leg that has just ended cannot be read.
        if let Ok(sample) = Sample::read(services, reader, channel).await {
            let (last, has_audio) = (leg.last, &mut leg.has_audio);
            checks.push(async move {
                if *has_audio != Some(true) {
                    *has_audio = silence::report(services, reader, channel, sample, *has_audio).await;
                }
                let own = link_loss::verify(services, reader, channel, last, sample).await;
                (channel.clone(), own.unwrap_or(sample))
            });
        }
    }
    match reader.is_closed() {
        true => Err(AmiError::Closed.into()),
        false => Ok(join_all(checks).await),
    }
}

impl Leg {
    fn new() -> Self {
        let since = Instant::now();
        Self {
            since,
            due: since + SHORTEST_PAUSE,
            last: Sample::default(),
            total: Quality::default(),
            has_audio: None,
        }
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

    fn finish(&self, channel: &str, ended: &Channel, leg: &Leg) {
        let mut legs = self.legs.lock();
        if leg.total.received + leg.total.sent > 0 && legs.len() < BACKLOG {
            legs.push(MeasuredLeg {
                channel: channel.to_owned(),
                channel_id: ended.id.clone(),
                linked_id: ended.linked.clone(),
                call_id: ended.call.clone(),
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
        let office = Office::new();
        let sample = Sample::parse("lp=3;rxcount=250;txjitter=0.004;txcount=9;rlp=0;rtt=0.02").expect("valid");
        for channel in ["PJSIP/fed-node-2-00000001", "PJSIP/ann-00000002"] {
            office
                .services
                .state::<Measured>()
                .note(channel, &mut Leg::new(), sample);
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
