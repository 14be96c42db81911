//! The RTP statistics of one leg.

use crate::{ami::Ami, call::Result, runtime::Services};

/// What `CHANNEL(rtcp,all)` returns. The counters start again when a stream changes its SSRC.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Sample {
    received: u32,
    lost: u32,
    sent: u32,
    sent_lost: u32,
    jitter_s: f64,
    rtt_s: f64,
}

/// Asterisk runs a session's actions in order, so those of calls would wait behind pipelined readings.
#[derive(Default)]
struct Turn(tokio::sync::Mutex<()>);

impl Sample {
    /// The native bridge does not count the packets that it sends, which are those that the leg's peer has received.
    pub(super) async fn read(services: &Services, ami: &Ami, channel: &str) -> Result<Self> {
        let turn = services.state::<Turn>();
        let _turn = turn.0.lock().await;
        let mut sample = Self::as_counted(ami, channel).await?;
        let peer = services.calls(|model| model.peer(channel).map(str::to_owned));
        if let Some(peer) = peer.filter(|peer| peer.starts_with("PJSIP/") && sample.sent < sample.received / 2)
            && let Ok(relayed) = Self::as_counted(ami, &peer).await
        {
            sample.sent = sample.sent.max(relayed.received);
        }
        Ok(sample)
    }

    async fn as_counted(ami: &Ami, channel: &str) -> Result<Self> {
        let text = ami.variable(channel, "CHANNEL(rtcp,all)").await?;
        Ok(Self::parse(&text).ok_or("the leg has no media")?)
    }

    /// The packets that were sent and received.
    pub(super) fn counts(self) -> (u32, u32) {
        (self.sent, self.received)
    }

    /// Without the losses that the [counts](Self::counts) of the other end rule out. Those were read after `before`, and
    /// before this sample, so that no packet in flight counts.
    pub(super) fn bounded(self, before: Self, (sent, received): (u32, u32)) -> Self {
        /// If more than this were received beyond those sent, a counter has started again.
        const COMPARABLE: u32 = 50;
        let bound = |lost: u32, sent: u32, received: u32| match received.saturating_sub(sent) > COMPARABLE {
            true => lost,
            false => lost.min(sent.saturating_sub(received)),
        };
        Self {
            lost: bound(self.lost, sent, self.received),
            sent_lost: bound(self.sent_lost, before.sent, received),
            ..self
        }
    }

    /// With only the losses that an earlier [bounded](Self::bounded) sample has too.
    pub(super) fn confirming(self, earlier: Self) -> Self {
        Self {
            lost: self.lost.min(earlier.lost),
            sent_lost: self.sent_lost.min(earlier.sent_lost),
            ..self
        }
    }

    pub(super) fn has_loss_since(self, earlier: Self) -> bool {
        let more = self.since(earlier);
        more.lost + more.sent_lost > 0
    }

    pub(super) fn parse(text: &str) -> Option<Self> {
        let field = |name: &str| {
            text.split(';')
                .find_map(|part| part.strip_prefix(name)?.strip_prefix('='))
        };
        // Duplicates make a loss negative, which Asterisk prints as a number of 24 or 32 bits.
        let loss = |name| Some(field(name)?.parse().ok()?).map(|lost: u32| if lost < 1 << 23 { lost } else { 0 });
        let seconds = |name| {
            Some(field(name)?.parse().ok()?).map(|time: f64| if (0.0..60.0).contains(&time) { time } else { 0.0 })
        };
        Some(Self {
            received: field("rxcount")?.parse().ok()?,
            lost: loss("lp")?,
            sent: field("txcount")?.parse().ok()?,
            sent_lost: loss("rlp")?,
            // Despite its name, this is the jitter of the received audio.
            jitter_s: seconds("txjitter")?,
            rtt_s: seconds("rtt")?,
        })
    }

    /// What has happened since an earlier sample.
    pub(super) fn since(self, earlier: Self) -> Quality {
        let growth = |(count, lost): (u32, u32), (before, lost_before): (u32, u32)| match count.checked_sub(before) {
            Some(more) => (u64::from(more), u64::from(lost.saturating_sub(lost_before))),
            None => (count.into(), lost.into()),
        };
        let (received, lost) = growth((self.received, self.lost), (earlier.received, earlier.lost));
        let (sent, sent_lost) = growth((self.sent, self.sent_lost), (earlier.sent, earlier.sent_lost));
        Quality {
            received,
            lost,
            sent,
            sent_lost,
            jitter_s: self.jitter_s,
            rtt_s: self.rtt_s,
        }
    }
}

/// The audio of a leg during some time.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct Quality {
    /// Packets that the server received.
    pub received: u64,
    /// Packets that it missed.
    pub lost: u64,
    /// Packets that it sent.
    pub sent: u64,
    /// Those that the other end has reported missing.
    pub sent_lost: u64,
    /// The highest jitter of the received audio.
    pub jitter_s: f64,
    /// The highest round trip; 0 if the other end sends no RTCP.
    pub rtt_s: f64,
}

impl Quality {
    pub(super) fn add(&mut self, more: Self) {
        self.received += more.received;
        self.lost += more.lost;
        self.sent += more.sent;
        self.sent_lost += more.sent_lost;
        self.jitter_s = self.jitter_s.max(more.jitter_s);
        self.rtt_s = self.rtt_s.max(more.rtt_s);
    }
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, test_runner::RngSeed};

    use super::*;

    fn sample(received: u32, lost: u32) -> Sample {
        let text = format!(
            "ssrc=1;themssrc=2;lp={lost};rxjitter=9.0;rxcount={received};txjitter=0.002;txcount=7;rlp=16777215;rtt=0.04"
        );
        Sample::parse(&text).expect("valid")
    }

    #[test]
    fn totals_continue_across_a_new_stream() {
        let (mut total, mut last) = (Quality::default(), Sample::default());
        for next in [sample(100, 2), sample(200, 5), sample(50, 1), sample(60, u32::MAX)] {
            total.add(next.since(std::mem::replace(&mut last, next)));
        }
        assert_eq!(
            total,
            Quality {
                received: 260,
                lost: 6,
                sent: 7,
                sent_lost: 0,
                jitter_s: 0.002,
                rtt_s: 0.04
            }
        );
    }

    #[test]
    fn a_gap_in_the_numbering_is_no_loss_if_the_other_end_never_sent_those_packets() {
        for (sent, lost) in [(400, 0), (399, 0), (410, 10), (900, 47), (20, 47)] {
            assert_eq!(sample(400, 47).bounded(sample(399, 47), (sent, 7)).lost, lost, "{sent}");
        }
    }

    #[test]
    fn a_packet_is_lost_only_if_two_readings_miss_it() {
        let reading = |received, sent| sample(received, 47).bounded(sample(399, 47), (sent, 7));
        for (first, second, lost) in [(401, 405, 0), (400, 406, 0), (411, 415, 10)] {
            assert_eq!(reading(405, second).confirming(reading(400, first)).lost, lost);
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(48), failure_persistence: None, ..Default::default() })]

        #[test]
        fn times_are_plausible_whatever_the_text(jitter in "-?[0-9.e]{0,6}|nan|inf", junk in ".*") {
            let text = format!("lp=0;rxcount=1;txcount=1;rlp=0;rtt=0;txjitter={jitter};{junk}");
            prop_assert!(Sample::parse(&text).is_none_or(|sample| (0.0..60.0).contains(&sample.jitter_s)));
        }
    }

    mod fuzz {
        #[test]
        fn damaged_statistics_give_plausible_times() {
            let corpus = [b"ssrc=1;lp=2;rxcount=100;txjitter=0.002;txcount=7;rlp=16777215;rtt=0.04".to_vec()];
            crate::fuzzing::fuzz(
                "quality sample",
                &corpus,
                &[";", "=", "-", "nan", "e308", "4294967295"],
                |bytes| {
                    let text = String::from_utf8_lossy(bytes);
                    let sample = super::Sample::parse(&text).map(|sample| sample.since(super::sample(200, 5)));
                    assert!(sample.is_none_or(
                        |quality| (0.0..60.0).contains(&quality.jitter_s) && (0.0..60.0).contains(&quality.rtt_s)
                    ));
                    sample.is_some()
                },
            );
        }
    }
}
