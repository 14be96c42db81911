//! A caller's wait in a queue, at the queue's owner, and the conversation that follows it.

use super::{Change, End, Kind, Model, Side};

/// One row of the table `queue_calls`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Wait {
    /// The id of the queue.
    pub queue: String,
    /// With the queue and [`Self::channel_id`], it names the wait. Seconds since 1970.
    pub since: u64,
    /// The unique id of the channel that began it.
    pub channel_id: String,
    /// The id of the call.
    pub call: String,
    /// The number of the party who waits, or has waited.
    pub caller: String,
    /// `None` while it lasts.
    pub outcome: Option<&'static str>,
    /// The user who answered.
    pub agent: Option<String>,
    /// Seconds until the outcome.
    pub waited: u64,
    /// Seconds from the answer to the end of the call.
    pub talk: Option<u64>,
}

/// The outcome for Asterisk's `QUEUESTATUS`, or for `ANSWERED` or `KEY`.
#[must_use]
pub fn outcome_of(status: &str) -> &'static str {
    match status.to_ascii_uppercase().as_str() {
        "ANSWERED" => "answered",
        "TIMEOUT" => "timeout",
        "FULL" => "full",
        "JOINEMPTY" | "LEAVEEMPTY" => "no members",
        "KEY" => "exit key",
        _ => "abandoned",
    }
}

impl Model {
    /// Follows a change of the parties of a channel that waits or has waited.
    pub(super) fn follow_wait(&mut self, name: &str) {
        let Some(wait) = self.channels.get(name).and_then(|channel| channel.wait.as_ref()) else {
            return;
        };
        let is_answered = wait.outcome.is_none() && self.peer(name).is_some();
        let ends = [Side::Behind, Side::Bridge].map(|side| self.end(name, side));
        let Some(wait) = self.channels.get_mut(name).and_then(|channel| channel.wait.as_mut()) else {
            return;
        };
        let [caller, agent] = ends.map(|end| match end {
            End::Party(party) => Some(party),
            _ => None,
        });
        let before = wait.clone();
        if let Some(caller) = caller.filter(|caller| !caller.number.is_empty()) {
            wait.caller = caller.number;
        }
        wait.agent = (wait.agent.take()).or(agent.map(|agent| agent.user).filter(|user| !user.is_empty()));
        if is_answered {
            self.tell(name, Kind::Dequeued, "answered", None);
        }
        if is_answered || before.outcome.is_some() && Some(&before) != self.channels[name].wait.as_ref() {
            self.report_wait(name, "answered", false);
        }
    }

    /// Reports the wait of a channel. The status is its outcome, unless it has one.
    pub(super) fn report_wait(&mut self, name: &str, status: &str, is_over: bool) {
        let Some(channel) = self.channels.get_mut(name) else {
            return;
        };
        let Some(wait) = &mut channel.wait else { return };
        let lasted = (self.now_ms / 1_000).saturating_sub(wait.since);
        match wait.outcome {
            None => (wait.outcome, wait.waited) = (Some(outcome_of(status)), lasted),
            Some(_) => wait.talk = is_over.then(|| lasted.saturating_sub(wait.waited)),
        }
        wait.call.clone_from(&channel.call);
        self.changes.push(Change::Waited(Box::new(wait.clone())));
        channel.wait.take_if(|_| is_over);
    }
}
