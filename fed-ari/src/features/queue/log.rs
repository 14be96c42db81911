//! The events of callers' waits, which the dialplan saves in AstDB. They complete a [`Wait`] whose end fed-node has missed.
//!
//! A key is `queue~since~uniqueid~linkedid~caller~STATUS`, and its value the time. `ANSWERED` is followed by `~member`,
//! and at the end of the call also by `~answered`. No key is written twice.

use std::time::UNIX_EPOCH;

use crate::{
    ami::{Action, Ami, AmiError},
    call::{Context, Result},
    live::{Note, Wait, outcome_of},
};

const FAMILY: &str = "fed-queue-calls";
/// Names the wait on the caller's channel, and on those of the members that ring.
pub(crate) const QUEUED: &str = "FED_QUEUED";

/// What became of a caller in a queue. One wait can have several events, of which `answered` outranks the others.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueueEvent {
    /// The id of the queue.
    pub queue: String,
    /// When the wait began, in seconds since 1970.
    pub started: u64,
    /// The unique id of the caller's channel.
    pub channel_id: String,
    /// Its linked id.
    pub linked_id: String,
    /// The caller's number.
    pub caller: String,
    /// `answered`, `abandoned`, `timeout`, `full`, `no members` or `exit key`.
    pub outcome: &'static str,
    /// The user who answered.
    pub member: Option<String>,
    /// Seconds of waiting.
    pub wait: u64,
    /// Seconds from the answer to the end, once the call has ended.
    pub talk: Option<u64>,
}

impl QueueEvent {
    fn parse(key: &str, time: &str) -> Option<Self> {
        let [queue, started, channel_id, linked_id, caller, status, ref rest @ ..] = Vec::from_iter(key.split('~'))[..]
        else {
            return None;
        };
        let (started, time): (u64, u64) = (started.parse().ok()?, time.parse().ok()?);
        let answered: Option<u64> = rest.get(1).and_then(|answered| answered.parse().ok());
        Some(Self {
            queue: queue.to_owned(),
            started,
            channel_id: channel_id.to_owned(),
            linked_id: linked_id.to_owned(),
            caller: caller.to_owned(),
            outcome: outcome_of(status),
            member: rest.first().map(|member| (*member).to_owned()),
            wait: answered.unwrap_or(time).saturating_sub(started),
            talk: answered.map(|answered| time.saturating_sub(answered)),
        })
    }
}

impl Ami {
    /// Passes the saved events of queues to `store`, and deletes them if it accepts them.
    ///
    /// # Errors
    /// See [`AmiError`].
    pub async fn collect_queue_events<F: Future<Output = bool>>(
        &self,
        store: impl Fn(Vec<QueueEvent>) -> F,
    ) -> std::result::Result<(), AmiError> {
        let saved = self.database(FAMILY).await?;
        let events = saved.iter().filter_map(|(key, time)| QueueEvent::parse(key, time));
        if !saved.is_empty() && store(events.collect()).await {
            for key in saved.keys() {
                self.send(Action::new("DBDel").with("Family", FAMILY).with("Key", key))
                    .await?;
            }
        }
        Ok(())
    }
}

/// Begins a wait that has already lasted `waited_s` at another owner.
pub(super) async fn begin(cx: &mut Context<'_>, queue: &str, waited_s: u64) -> Result {
    let [linked, caller, has_log] = cx
        .read(["CHANNEL(linkedid)", "CALLERID(num)", "DIALPLAN_EXISTS(fed-queue-log)"])
        .await?;
    let plain = |text: &str, most| {
        let kept = text
            .chars()
            .filter(|c| c.is_ascii_alphanumeric() || "+._-".contains(*c));
        kept.take(most).collect::<String>()
    };
    // AstDB's keys hold 255 bytes.
    let (own, linked, caller) = (plain(cx.unique_id(), 48), plain(&linked, 48), plain(&caller, 25));
    let since = UNIX_EPOCH.elapsed()?.as_secs().saturating_sub(waited_s);
    cx.note(Note::Waits(Wait {
        queue: queue.to_owned(),
        since,
        channel_id: own.clone(),
        caller: caller.clone(),
        ..Wait::default()
    }));
    cx.set(
        &format!("_{QUEUED}"),
        &format!("{queue}~{since}~{own}~{linked}~{caller}"),
    )
    .await?;
    cx.set("QUEUESTATUS", "").await?;
    if has_log == "1" {
        cx.set("CHANNEL(hangup_handler_push)", "fed-queue-log,s,1").await?;
    }
    Ok(())
}

/// Ends a wait that the call outlasts. Without a status, the caller will rejoin.
pub(super) async fn end(cx: &mut Context<'_>, status: Option<&str>) -> Result {
    let [queued] = cx.read([QUEUED]).await?;
    if let Some(status) = status.filter(|_| !queued.is_empty()) {
        let now = UNIX_EPOCH.elapsed()?.as_secs().to_string();
        cx.set(&format!("DB({FAMILY}/{queued}~{status})"), &now).await?;
    }
    cx.set(QUEUED, "").await
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, test_runner::RngSeed};

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(48), failure_persistence: None, ..Default::default() })]

        #[test]
        fn the_times_of_a_call_add_up(since: u32, wait: u16, talk: u16, junk in "[0-9a-z~]{0,30}") {
            let (answered, key) = (u64::from(since) + u64::from(wait), format!("q~{since}~1.2~1.1~555~ANSWERED~bob"));
            let ended = (answered + u64::from(talk)).to_string();
            for (key, time, talk) in [(key.clone(), answered.to_string(), None), (format!("{key}~{answered}"), ended, Some(talk.into()))] {
                let event = QueueEvent::parse(&key, &time).expect("valid");
                prop_assert_eq!((event.outcome, event.member.as_deref(), event.wait, event.talk), ("answered", Some("bob"), wait.into(), talk));
            }
            prop_assert!(QueueEvent::parse(&junk, "1").is_none_or(|event| event.outcome == "abandoned"));
        }
    }

    mod fuzz {
        #[test]
        fn damaged_events_are_read_or_refused() {
            let corpus = [b"q~1000~1.2~1.1~555~ANSWERED~bob~1010 1070".to_vec()];
            crate::fuzzing::fuzz("queue event", &corpus, &["~", "-", "18446744073709551615"], |bytes| {
                let text = String::from_utf8_lossy(bytes);
                text.rsplit_once(' ')
                    .is_some_and(|(key, time)| super::QueueEvent::parse(key, time).is_some())
            });
        }
    }
}
