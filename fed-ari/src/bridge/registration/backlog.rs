//! The jobs that wait for their turn at Asterisk.
//!
//! A burst of moves leaves thousands. As tasks they would each hold a request's memory, time out in the ARI client's
//! queue, and keep listings and provisioning waiting there.

use std::collections::{BTreeMap, HashMap, VecDeque};

use fed_core::ids::DeviceId;

/// Jobs in progress. Leaves some of the ARI client's connections to others.
const AT_ONCE: usize = 6;

pub(super) struct Backlog<J> {
    urgent: VecDeque<(DeviceId, J)>,
    background: BTreeMap<u64, (DeviceId, J)>,
    /// The keys of the background jobs. A device has at most one job.
    numbers: HashMap<DeviceId, u64>,
    workers: usize,
}

impl<J> Backlog<J> {
    pub(super) fn new() -> Self {
        Self {
            urgent: VecDeque::new(),
            background: BTreeMap::new(),
            numbers: HashMap::new(),
            workers: 0,
        }
    }

    /// Returns whether the caller has to start a worker, which calls [`Backlog::pop`] until that returns `None`.
    pub(super) fn push(&mut self, device: DeviceId, is_urgent: bool, job: J) -> bool {
        if is_urgent {
            self.urgent.push_back((device, job));
        } else {
            let number = self.background.last_key_value().map_or(0, |(last, _)| last + 1);
            self.numbers.insert(device.clone(), number);
            self.background.insert(number, (device, job));
        }
        let needs_worker = self.workers < AT_ONCE;
        self.workers += usize::from(needs_worker);
        needs_worker
    }

    /// Moves the device's job ahead of the background jobs.
    pub(super) fn expedite(&mut self, device: &DeviceId) {
        if let Some(number) = self.numbers.remove(device) {
            self.urgent.extend(self.background.remove(&number));
        }
    }

    pub(super) fn pop(&mut self) -> Option<(DeviceId, J)> {
        let next = self.urgent.pop_front().or_else(|| Some(self.background.pop_first()?.1));
        match &next {
            Some((device, _)) => drop(self.numbers.remove(device)),
            None => self.workers -= 1,
        }
        next
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn few_workers_take_every_job_once_and_urgent_ones_first() {
        let (mut backlog, device) = (Backlog::new(), |n: u8| DeviceId::new(format!("d{n}")).expect("valid"));
        assert_eq!(
            (0..9).filter(|n| backlog.push(device(*n), *n == 5, *n)).count(),
            AT_ONCE
        );
        for n in [7, 3, 7, 20] {
            backlog.expedite(&device(n));
        }
        let order = Vec::from_iter(std::iter::from_fn(|| Some(backlog.pop()?.1)));
        assert_eq!(order, [5, 7, 3, 0, 1, 2, 4, 6, 8]);
        assert!(backlog.numbers.is_empty());
        let starts_worker = [0, 1].map(|n| backlog.push(device(n), false, n));
        assert_eq!(starts_worker, [true, false], "one worker has ended");
    }
}
