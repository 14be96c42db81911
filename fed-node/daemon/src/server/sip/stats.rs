//! Counters for metrics.

use fed_ari::services::Metric;
use std::sync::atomic::{AtomicU64, Ordering};

macro_rules! counters {
    ($($(#[$doc:meta])* $name:ident),* $(,)?) => {
        /// Live counters of one redirect server.
        #[derive(Debug, Default)]
        pub struct Stats { $(pub(super) $name: AtomicU64,)* }

        /// The counters at one moment, since the start of the server.
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
        pub struct Counts { $($(#[$doc])* pub $name: u64,)* }

        impl Stats {
            /// Reads all counters.
            pub fn counts(&self) -> Counts {
                Counts { $($name: self.$name.load(Ordering::Relaxed),)* }
            }
        }
    };
}

counters! {
    /// Requests understood, ACK included.
    requests,
    /// `302`: sent on to the owner.
    redirected,
    /// `200`: OPTIONS and CANCEL.
    accepted,
    /// Any other answer.
    refused,
    /// Answers from a copy of the map that may be old.
    stale,
    /// Messages that deserved no answer.
    ignored,
    /// Messages dropped because their source, or this server, was over its limit.
    dropped,
    /// Datagrams and TCP connections of those who may not ask.
    strangers,
    /// TCP connections refused because there were too many.
    connections_refused,
    /// TCP connections that had said nothing and gave way to newer ones.
    connections_displaced,
}

impl Stats {
    /// The counters as metrics.
    #[must_use]
    pub fn metrics(&self) -> String {
        let counts = self.counts();
        let unanswered = [
            ("garbage", counts.ignored),
            ("too many", counts.dropped),
            ("not allowed", counts.strangers),
        ];
        let closed = [
            ("refused", counts.connections_refused),
            ("gave way", counts.connections_displaced),
        ];
        [
            Metric::counter(
                "fed_node_redirect_requests",
                "Requests that the redirect server understood.",
            )
            .of(counts.requests),
            Metric::counter(
                "fed_node_redirect_unanswered",
                "Messages that the redirect server did not answer, by why.",
            )
            .by("why", unanswered),
            Metric::counter(
                "fed_node_redirect_connections_closed",
                "TCP connections that the redirect server did not keep, by why.",
            )
            .by("why", closed),
        ]
        .concat()
    }
}

pub(super) fn add(counter: &AtomicU64) {
    counter.fetch_add(1, Ordering::Relaxed);
}
