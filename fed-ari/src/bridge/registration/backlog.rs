//! The jobs that wait for their turn at Asterisk.
//!
//! A burst of moves leaves thousands. As tasks they would each hold a request's memory, time out in the ARI client's
//! queue, and keep listings and provisioning waiting there.

use std::collections::{BTreeMap, HashMap};

use fed_core::ids::DeviceId;

/// Jobs in progress. Leaves some of the ARI client's connections to others.
const AT_ONCE: usize = 6;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Priority {
    Urgent,
    Background,
}

pub(super) struct Backlog<J> {
    waiting: BTreeMap<(Priority, u64), (DeviceId, J)>,
    /// The numbers of the background jobs. A device has at most one job.
    background: HashMap<DeviceId, u64>,
    pushed: u64,
    workers: usize,
}

impl<J> Backlog<J> {
    pub(super) fn new() -> Self {
        Self {
            waiting: BTreeMap::new(),
            background: HashMap::new(),
            pushed: 0,
            workers: 0,
        }
    }

    /// Returns whether the caller has to start a worker, which calls [`Backlog::pop`] until that returns `None`.
    pub(super) fn push(&mut self, device: DeviceId, job: J) -> bool {
        self.pushed += 1;
        self.background.insert(device.clone(), self.pushed);
        self.waiting.insert((Priority::Background, self.pushed), (device, job));
        let needs_worker = self.workers < AT_ONCE;
        self.workers += usize::from(needs_worker);
        needs_worker
    }

    /// Moves the device's job ahead of the background jobs.
    pub(super) fn expedite(&mut self, device: &DeviceId) {
        if let Some(number) = self.background.remove(device)
            && let Some(job) = self.waiting.remove(&(Priority::Background, number))
        {
            self.waiting.insert((Priority::Urgent, number), job);
        }
    }

    pub(super) fn pop(&mut self) -> Option<(DeviceId, J)> {
        let next = self.waiting.pop_first().map(|(_, next)| next);
        match &next {
            Some((device, _)) => drop(self.background.remove(device)),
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
        assert_eq!((0..9).filter(|n| backlog.push(device(*n), *n)).count(), AT_ONCE);
        for n in [7, 3, 7, 20] {
            backlog.expedite(&device(n));
        }
        let order = Vec::from_iter(std::iter::from_fn(|| Some(backlog.pop()?.1)));
        assert_eq!(order, [3, 7, 0, 1, 2, 4, 5, 6, 8]);
        assert!(backlog.background.is_empty());
        assert_eq!(
            [0, 1].map(|n| backlog.push(device(n), n)),
            [true, false],
            "one worker has ended"
        );
    }
}
