//! What was noted, and what must have been true at each moment because of it.

use std::time::{Duration, Instant};

use fed_chaos::registration::{Sighting, What};

/// Within this a move is known everywhere, while nothing is broken and nothing has just been.
const CALM: Duration = Duration::from_secs(1);

/// Within this it is around a fault: silence until an election, the election, and the end of the sessions of the dead.
const BOUND: Duration = Duration::from_secs(4);

/// For so long after a cut or its healing the longer bound counts.
const UNREST: Duration = Duration::from_secs(5);

/// Whoever registered behind a cut stays there for so long after the bound, to be looked for: nobody would miss a registration that is lost at
/// healing and made anew before it must be known.
const HELD: Duration = Duration::from_secs(2);

/// A fault of the network.
#[derive(Debug, Clone)]
pub struct Fault {
    /// Hosts that may be cut off by it: what they say may be old, and what registers there may be known there only, until it is over.
    pub hosts: Vec<usize>,
    /// The others have a majority and hear nothing of these hosts, so they must notice that they are gone.
    pub lost: bool,
    /// Since when.
    pub since: Instant,
    /// Until when; `None` while it lasts.
    pub until: Option<Instant>,
}

impl Fault {
    fn lasts_at(&self, moment: Instant) -> bool {
        self.since <= moment && self.until.is_none_or(|until| moment < until)
    }
}

pub(super) struct Registration {
    pub(super) device: String,
    pub(super) host: usize,
    pub(super) sent: Instant,
    pub(super) ok: Instant,
}

pub(super) struct Lookup {
    pub(super) asked_at: usize,
    pub(super) device: String,
    pub(super) found: Vec<usize>,
    pub(super) from: Instant,
    pub(super) to: Instant,
}

pub(super) struct Failed {
    pub(super) at: usize,
    pub(super) device: Option<String>,
    pub(super) from: Instant,
    pub(super) to: Instant,
    pub(super) why: String,
}

#[derive(Default)]
pub(super) struct Notes {
    pub(super) faults: Vec<Fault>,
    pub(super) registrations: Vec<Registration>,
    pub(super) lookups: Vec<Lookup>,
    pub(super) failed: Vec<Failed>,
    pub(super) calls: usize,
    pub(super) local_calls: usize,
    pub(super) unanswered: usize,
}

impl Notes {
    fn cut_at(&self, host: usize, moment: Instant) -> Option<&Fault> {
        self.faults
            .iter()
            .find(|fault| fault.hosts.contains(&host) && fault.lasts_at(moment))
    }

    /// How long something that happened then may take to be known.
    fn bound(&self, moment: Instant) -> Duration {
        let unrest = |edge: Instant| edge <= moment + CALM && moment <= edge + UNREST;
        let restless = self
            .faults
            .iter()
            .any(|fault| unrest(fault.since) || fault.until.is_some_and(unrest));
        if restless { BOUND } else { CALM }
    }

    /// The last registration of a device before a moment.
    fn last(&self, device: &str, moment: Instant) -> Option<&Registration> {
        let earlier = self
            .registrations
            .iter()
            .filter(|r| r.device == device && r.ok <= moment);
        earlier.max_by_key(|r| r.ok)
    }

    /// Where the device was registered last before a moment.
    fn place_at(&self, device: &str, moment: Instant) -> Option<usize> {
        self.last(device, moment).map(|r| r.host)
    }

    /// The cut behind which a device registered last.
    fn cut_before(&self, device: &str, moment: Instant) -> Option<&Fault> {
        self.last(device, moment).and_then(|r| self.cut_at(r.host, r.ok))
    }

    pub(super) fn is_held(&self, device: &str, now: Instant) -> bool {
        let cut = self.cut_before(device, now);
        cut.is_some_and(|cut| cut.until.is_none_or(|until| now < until + BOUND + HELD))
    }

    /// Lookups of those who were held, when their registration had to be known.
    pub(super) fn held(&self) -> usize {
        let held = |lookup: &&Lookup| {
            let healed = self.cut_before(&lookup.device, lookup.from).and_then(|cut| cut.until);
            let left = |r: &Registration| r.device == lookup.device && r.sent <= lookup.to && r.ok > lookup.from;
            healed.is_some_and(|healed| healed + BOUND < lookup.from && lookup.to < healed + BOUND + HELD)
                && !self.registrations.iter().any(left)
        };
        self.lookups.iter().filter(held).count()
    }

    pub(super) fn sightings(&self, began: Instant, hosts: &[String]) -> Vec<Sighting> {
        let mut sightings = self.registered(began, hosts);
        sightings.extend(self.cut_away(began, hosts));
        sightings.extend(self.seen(began, hosts));
        sightings
    }

    fn registered(&self, began: Instant, hosts: &[String]) -> Vec<Sighting> {
        self.registrations
            .iter()
            .map(|r| {
                // At a host that is cut off it may count only there, until the cut is healed.
                let cut = self.cut_at(r.host, r.ok).or_else(|| self.cut_at(r.host, r.ok + CALM));
                Sighting {
                    device: r.device.clone(),
                    start_ns: ns(began, r.sent),
                    end_ns: cut.is_none().then(|| ns(began, r.ok + self.bound(r.ok))),
                    what: What::Registered(hosts[r.host].clone()),
                }
            })
            .collect()
    }

    /// What a cut does to those who are registered behind it: they are gone for the others, and come back.
    fn cut_away(&self, began: Instant, hosts: &[String]) -> Vec<Sighting> {
        let mut devices: Vec<&str> = self.registrations.iter().map(|r| r.device.as_str()).collect();
        devices.sort_unstable();
        devices.dedup();
        let mut sightings = Vec::new();
        let each = |fault: &Fault| {
            fault
                .hosts
                .iter()
                .map(|host| (fault.clone(), *host))
                .collect::<Vec<_>>()
        };
        for (fault, host) in self.faults.iter().flat_map(each) {
            let here = |moment: Instant| {
                let place = move |device: &&&str| self.place_at(device, moment) == Some(host);
                devices.iter().filter(place).map(|device| (*device).to_owned())
            };
            let healed = fault.until.map(|until| ns(began, until));
            // Where the others need not notice, they may, at any moment before it is over.
            let gone = match fault.lost {
                true => Some(ns(began, fault.since + BOUND + CALM)),
                false => healed.map(|healed| healed - 1),
            };
            // Whoever arrives at the very moment may be on either side; whoever arrives later is known to the others only if they hear of it.
            let later = fault.until.filter(|_| !fault.lost);
            for device in here(fault.since + CALM)
                .chain(here(fault.since))
                .chain(later.into_iter().flat_map(here))
            {
                sightings.push(Sighting {
                    device,
                    start_ns: ns(began, fault.since - CALM),
                    end_ns: gone,
                    what: What::Left(hosts[host].clone()),
                });
            }
            for device in fault.until.into_iter().flat_map(here) {
                sightings.push(Sighting {
                    device,
                    start_ns: ns(began, fault.until.unwrap_or(fault.since)),
                    end_ns: fault.until.map(|healed| ns(began, healed + BOUND)),
                    what: What::Registered(hosts[host].clone()),
                });
            }
        }
        sightings
    }

    /// What the side with the majority said; the other may be behind, and says so.
    fn seen(&self, began: Instant, hosts: &[String]) -> Vec<Sighting> {
        let behind = |lookup: &Lookup| {
            let caught_up = |fault: &Fault| fault.until.is_some_and(|until| until + BOUND < lookup.from);
            self.faults
                .iter()
                .any(|fault| fault.hosts.contains(&lookup.asked_at) && fault.since <= lookup.to && !caught_up(fault))
        };
        self.lookups
            .iter()
            .filter(|lookup| !behind(lookup))
            .map(|lookup| Sighting {
                device: lookup.device.clone(),
                start_ns: ns(began, lookup.from),
                end_ns: Some(ns(began, lookup.to)),
                what: What::Found(lookup.found.iter().map(|host| hosts[*host].clone()).collect()),
            })
            .collect()
    }

    /// A call between neighbours has to work always; one to a mover in calm times, when it did not move just now.
    pub(super) fn had_to_work(&self, failed: &Failed) -> bool {
        let Some(device) = &failed.device else { return true };
        let unrest = self.faults.iter().any(|fault| {
            let calm_again = fault.until.is_some_and(|until| until + UNREST < failed.from);
            fault.since <= failed.to && !calm_again
        });
        let moving = self
            .registrations
            .iter()
            .any(|r| r.device == *device && r.sent <= failed.to && failed.from <= r.ok + CALM);
        !unrest && !moving
    }
}

fn ns(began: Instant, moment: Instant) -> i64 {
    i64::try_from(moment.saturating_duration_since(began).as_nanos()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use fed_chaos::registration::check;

    use super::*;

    fn at(began: Instant, seconds: f64) -> Instant {
        began + Duration::from_secs(100) + Duration::from_secs_f64(seconds)
    }

    /// A device registers at 0 at first and at the hosts and seconds given, the hosts given are cut off from the 10th to the 18th second,
    /// and host 2 looks for it once.
    fn notes(began: Instant, moves: &[(usize, f64)], cut: &[usize], lost: bool, looked: f64, found: &[usize]) -> Notes {
        let at = |seconds: f64| at(began, seconds);
        let mut notes = Notes::default();
        for (host, seconds) in [(0, 0.0)].iter().chain(moves) {
            notes.registrations.push(Registration {
                device: "d".into(),
                host: *host,
                sent: at(*seconds),
                ok: at(*seconds),
            });
        }
        if !cut.is_empty() {
            notes.faults.push(Fault {
                hosts: cut.to_vec(),
                lost,
                since: at(10.0),
                until: Some(at(18.0)),
            });
        }
        notes.lookups.push(Lookup {
            asked_at: 2,
            device: "d".into(),
            found: found.to_vec(),
            from: at(looked),
            to: at(looked),
        });
        notes
    }

    /// Whether what was found is wrong.
    fn is_wrong(moves: &[(usize, f64)], cut: &[usize], lost: bool, looked: f64, found: &[usize]) -> bool {
        let began = Instant::now();
        let notes = notes(began, moves, cut, lost, looked, found);
        let hosts: Vec<String> = (0..3).map(|host| format!("h{host}")).collect();
        !check(&notes.sightings(began, &hosts)).faults.is_empty()
    }

    #[test]
    fn a_place_that_was_left_is_wrong_after_the_bound() {
        let moved = [(1, 2.0)];
        assert!(!is_wrong(&moved, &[], false, 2.5, &[0]));
        assert!(is_wrong(&moved, &[], false, 4.0, &[0]));
        assert!(!is_wrong(&moved, &[], false, 4.0, &[1]));
        assert!(is_wrong(&moved, &[], false, 4.0, &[]), "she is registered");
    }

    #[test]
    fn a_host_that_a_majority_lost_is_gone_for_it_and_back_after_healing() {
        assert!(!is_wrong(&[], &[0], true, 12.0, &[0]));
        assert!(is_wrong(&[], &[0], true, 17.0, &[0]));
        assert!(!is_wrong(&[], &[0], true, 17.0, &[]));
        assert!(is_wrong(&[], &[0], true, 24.0, &[]));
        assert!(!is_wrong(&[], &[0], true, 24.0, &[0]));
    }

    #[test]
    fn a_host_that_may_be_heard_may_be_found_or_not_and_must_be_found_after_healing() {
        for found in [&[0][..], &[]] {
            assert!(!is_wrong(&[], &[0, 1], false, 17.0, found));
        }
        assert!(is_wrong(&[], &[0, 1], false, 24.0, &[]));
        assert!(is_wrong(&[], &[0, 1], false, 17.0, &[1]), "she never was there");
    }

    #[test]
    fn who_asks_where_nobody_has_a_majority_may_be_told_anything() {
        assert!(!is_wrong(&[(1, 12.0)], &[0, 1, 2], false, 17.0, &[0]));
        assert!(is_wrong(&[(1, 12.0)], &[0, 1, 2], false, 24.0, &[0]));
    }

    #[test]
    fn a_registration_behind_a_cut_is_not_lost_when_it_is_healed() {
        let moved = [(1, 5.0), (0, 12.0)];
        for lost in [true, false] {
            assert!(!is_wrong(&moved, &[0], lost, 17.0, &[1]));
            assert!(is_wrong(&moved, &[0], lost, 24.0, &[1]));
            assert!(!is_wrong(&moved, &[0], lost, 24.0, &[0]));
        }
        assert!(is_wrong(&moved, &[0], true, 24.0, &[]));
    }

    #[test]
    fn who_registered_behind_a_cut_stays_until_it_was_seen_whether_that_is_known() {
        let began = Instant::now();
        let held = |moves: &[(usize, f64)], now: f64| {
            let notes = notes(began, moves, &[0], true, now, &[0]);
            (notes.is_held("d", at(began, now)), notes.held())
        };
        let behind = [(1, 5.0), (0, 12.0)];
        assert_eq!(held(&behind, 17.0), (true, 0), "it is not healed");
        assert_eq!(held(&behind, 21.0), (true, 0), "it need not be known yet");
        assert_eq!(held(&behind, 23.0), (true, 1));
        assert_eq!(held(&behind, 25.0), (false, 0));
        assert_eq!(held(&[(1, 5.0), (0, 12.0), (1, 20.0)], 23.0), (false, 0), "it has left");
        assert_eq!(held(&[(1, 5.0)], 23.0), (false, 0), "it never was there");
    }
}
