//! The shell of the [live model](crate::live): its inputs, and the features that follow its changes.

mod exchange;
pub(crate) mod feed;
pub(crate) mod hooks;
pub(crate) mod journal;
pub(crate) mod own_trunks;
mod reader;

use std::{
    collections::HashMap,
    future::ready,
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};

use fed_core::ids::{DeviceId, NodeId};
use futures::{StreamExt, stream};
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc, watch};

pub(super) use self::reader::run;
use super::{Fault, Services};
use crate::{
    ami::Ami,
    live::{Change, Model, Note},
};

/// Changes that wait for one feature. One that falls further behind starts again from the model.
const BACKLOG: usize = 20_000;
const CONCURRENT: usize = 256;
/// Well within the time that the dialplan gives a handler.
const EVENT_LAG: Duration = Duration::from_millis(1_500);

/// Selects the changes that a feature follows.
type Filter = fn(&Change) -> bool;

pub(super) struct LiveCalls {
    /// Locked before the presence table and the feed, so that changes leave in their order.
    state: Mutex<State>,
    /// The connection whose channels the model has; `None` while it is incomplete.
    source: watch::Sender<Option<Ami>>,
    /// Signalled after each input to the model.
    updated: Notify,
    exchange: exchange::Exchange,
    feed: feed::Feed,
}

struct State {
    model: Model,
    followers: Vec<(Filter, mpsc::Sender<Change>)>,
    /// The device under which each channel is listed in presence.
    listed: HashMap<String, DeviceId>,
}

impl LiveCalls {
    pub(super) fn new(here: NodeId) -> Self {
        let state = State {
            model: Model::new(here),
            followers: Vec::new(),
            listed: HashMap::new(),
        };
        Self {
            state: Mutex::new(state),
            source: watch::Sender::new(None),
            updated: Notify::new(),
            exchange: exchange::Exchange::default(),
            feed: feed::Feed::default(),
        }
    }

    /// Empties the model, and ends the subscriptions of its followers.
    pub(super) fn clear(&self) {
        let mut state = self.state.lock();
        self.source.send_replace(None);
        state.model.at(now_ms(), Model::clear);
        (state.followers, state.listed) = Default::default();
        self.feed.interrupt();
    }
}

fn now_ms() -> u64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64
}

pub(super) fn serve(services: &Arc<Services>) {
    exchange::serve(services);
    feed::serve(services);
    hooks::serve(services);
}

impl Services {
    /// Reads the model. It is empty without AMI.
    pub(crate) fn calls<T>(&self, read: impl FnOnce(&Model) -> T) -> T {
        read(&self.calls.state.lock().model)
    }

    /// Whether the model has all channels of this node's Asterisk.
    pub(crate) fn knows_calls(&self) -> bool {
        self.calls.source.borrow().is_some()
    }

    /// Waits until the model has put a new channel into its call or ended it, and so has all earlier events too. The
    /// channel's AGI request can overtake them.
    pub(crate) async fn catch_up_with(&self, channel: &str) {
        let caught_up = async {
            loop {
                let updated = self.calls.updated.notified();
                if self.calls(|model| model.has_seen(channel)) {
                    return;
                }
                updated.await;
            }
        };
        if tokio::time::timeout(EVENT_LAG, caught_up).await.is_err() {
            tracing::warn!(channel, "AMI has not reported this channel in time");
        }
    }

    /// Tells the model what a handler does with a channel.
    pub(crate) fn note(&self, channel: &str, note: Note) {
        self.update_calls(|model| model.note(channel, note));
    }

    /// Waits until the model is complete. Returns its AMI connection, and the selected changes until that ends.
    pub(crate) async fn follow_calls(&self, filter: Filter) -> (Ami, mpsc::Receiver<Change>) {
        let mut sources = self.calls.source.subscribe();
        loop {
            {
                let mut state = self.calls.state.lock();
                if let Some(ami) = sources.borrow_and_update().clone().filter(|ami| !ami.is_closed()) {
                    let (sender, changes) = mpsc::channel(BACKLOG);
                    state.followers.push((filter, sender));
                    return (ami, changes);
                }
            }
            // The sender outlives the receiver, so this cannot fail.
            let _ = sources.changed().await;
        }
    }

    /// Runs `act` for each selected change, several at a time, until the AMI connection ends.
    pub(crate) async fn react_to_calls<F>(&self, filter: Filter, act: impl Fn(Ami, Change) -> F) -> Result<(), Fault>
    where
        F: Future<Output = Result<(), Fault>>,
    {
        let (ami, mut changes) = self.follow_calls(filter).await;
        let acts = stream::poll_fn(|context| changes.poll_recv(context)).map(|change| act(ami.clone(), change));
        let log = |result: Result<(), Fault>| {
            // Most often a channel has hung up meanwhile.
            result.unwrap_or_else(|error| tracing::debug!(%error, "a change of a call was not followed"));
            ready(())
        };
        acts.buffer_unordered(CONCURRENT).for_each(log).await;
        Ok(())
    }

    /// Gives the model inputs, and passes its changes on.
    pub(crate) fn update_calls<T>(&self, inputs: impl FnOnce(&mut Model) -> T) -> T {
        let state = &mut *self.calls.state.lock();
        let (result, changes) = state.model.at(now_ms(), inputs);
        for change in changes {
            match &change {
                Change::Fact(fact, is_stored) => self.calls.feed.push(fact, *is_stored),
                Change::Waited(wait) => self.calls.feed.save(feed::Unsaved::Wait(wait.clone())),
                Change::LegsChanged { is_urgent } => self.calls.exchange.wake(*is_urgent),
                change => reader::show_in_presence(self, state, change),
            }
            let followers = &mut state.followers;
            followers.retain(|(filter, sender)| !filter(&change) || sender.try_send(change.clone()).is_ok());
        }
        self.calls.updated.notify_waiters();
        result
    }
}
