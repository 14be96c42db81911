//! Adds up failed authentications by address. Pure.

use std::{
    collections::HashMap,
    net::IpAddr,
    time::{Duration, Instant},
};

use serde::{Deserialize, Serialize};

const WINDOW: Duration = Duration::from_secs(600);

/// Addresses that are counted at once.
const MOST: usize = 10_000;

/// The failed authentications from one address.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Failures {
    pub(super) all: u64,
    /// Those on a connection, whose address cannot be forged.
    pub(super) proven: u64,
    /// Whether the reporting server never blocks the address. Not added up.
    #[serde(default)]
    pub(super) is_exempt: bool,
    /// Whether that server has authenticated the address. Not added up.
    #[serde(default)]
    pub(super) is_known: bool,
}

impl Failures {
    pub(super) fn add(&mut self, more: Self) {
        self.all = self.all.saturating_add(more.all);
        self.proven = self.proven.saturating_add(more.proven);
    }
}

#[derive(Default)]
pub(super) struct Tally(HashMap<IpAddr, (Instant, Failures)>);

impl Tally {
    /// Returns the sum since the start of the window.
    pub(super) fn add(&mut self, address: IpAddr, more: Failures, now: Instant) -> Failures {
        if self.0.len() >= MOST {
            self.halve(now);
        }
        let fresh = (now, Failures::default());
        let entry = self.0.entry(address).or_insert(fresh);
        if now > entry.0 + WINDOW {
            *entry = fresh;
        }
        entry.1.add(more);
        entry.1
    }

    pub(super) fn forget(&mut self, address: IpAddr) {
        self.0.remove(&address);
    }

    /// Keeps the worst addresses, so that a flood of forged ones does not clear them.
    fn halve(&mut self, now: Instant) {
        let mut current = Vec::from_iter(self.0.drain().filter(|(_, (since, _))| now <= *since + WINDOW));
        current.sort_unstable_by_key(|(_, (_, failures))| std::cmp::Reverse((failures.proven, failures.all)));
        self.0.extend(current.into_iter().take(MOST / 2));
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    #[test]
    fn a_flood_neither_grows_nor_clears_the_count_and_time_does() {
        let (mut tally, start) = (Tally::default(), Instant::now());
        let mut add = |address: u32, all, proven, after: Duration| {
            let sum = tally.add(
                Ipv4Addr::from_bits(address).into(),
                Failures {
                    all,
                    proven,
                    ..Failures::default()
                },
                start + after,
            );
            assert!(tally.0.len() <= MOST);
            (sum.all, sum.proven)
        };
        add(1, 29, 29, Duration::ZERO);
        for forged in 10..5 * MOST as u32 {
            add(forged, u64::MAX, 0, Duration::ZERO);
        }
        assert_eq!(add(1, 1, 0, WINDOW), (30, 29));
        assert_eq!(add(1, 1, 1, 2 * WINDOW), (1, 1));
    }
}
