//! Measures the rate of REGISTERs: groups of phones, each of which sends its next one when the last is answered.

use std::net::SocketAddr;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use super::Sender;
use crate::lab::Lab;

/// What the phones do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// The same contact again and again: what nearly all REGISTERs of a day are.
    Refresh,
    /// Another contact each time: every one is a change that the federation has to hear of.
    Change,
}

/// What came of it.
#[derive(Debug, Clone, Copy, Default)]
pub struct Rate {
    /// Accepted REGISTERs (each with its challenge) a second.
    pub per_second: f64,
    /// How many these were.
    pub accepted: u64,
    /// REGISTERs that were not answered within a second or were refused.
    pub failed: u64,
}

/// Devices that register at one server, in groups: each group sends its next REGISTER when the last is answered. They keep their ports, so that a
/// device which registered before refreshes the same contact.
#[derive(Debug)]
pub struct Fleet {
    server: SocketAddr,
    groups: Vec<Group>,
}

#[derive(Debug)]
struct Group {
    client: Sender,
    devices: Vec<String>,
    /// The part of the contacts that the last change of place gave.
    instance: u32,
}

impl Fleet {
    /// Puts the devices into so many groups.
    ///
    /// # Errors
    /// When a socket cannot be opened.
    pub fn open(lab: &Lab, server: SocketAddr, devices: &[String], groups: usize) -> Result<Self> {
        let group = |group| {
            Ok(Group {
                client: Sender::open(lab)?,
                devices: devices.iter().skip(group).step_by(groups).cloned().collect(),
                instance: 0,
            })
        };
        let groups = (0..groups).map(group).collect::<Result<_>>()?;
        Ok(Self { server, groups })
    }

    /// Has every device register again and again for that long.
    ///
    /// # Errors
    /// When nothing is accepted at all.
    pub fn register(&mut self, kind: Kind, time: Duration) -> Result<Rate> {
        let (server, began) = (self.server, Instant::now());
        let results: Vec<(u64, u64)> = thread::scope(|scope| {
            let groups = self.groups.iter_mut();
            let handles: Vec<_> = groups
                .map(|group| scope.spawn(move || group.register(server, kind, began + time)))
                .collect();
            handles.into_iter().map(|h| h.join().unwrap_or_default()).collect()
        });
        let took = began.elapsed().as_secs_f64();
        let (accepted, failed) = results
            .into_iter()
            .fold((0, 0), |sum, each| (sum.0 + each.0, sum.1 + each.1));
        ensure!(accepted > 0, "{server} accepted no REGISTER at all");
        Ok(Rate {
            per_second: accepted as f64 / took,
            accepted,
            failed,
        })
    }
}

impl Group {
    /// How many were accepted, and how many were not.
    fn register(&mut self, server: SocketAddr, kind: Kind, until: Instant) -> (u64, u64) {
        let (mut accepted, mut failed) = (0, 0);
        while Instant::now() < until {
            if kind == Kind::Change {
                self.instance += 1;
            }
            for device in &self.devices {
                if Instant::now() >= until {
                    break;
                }
                match self.client.register(server, device, self.instance) {
                    Ok(true) => accepted += 1,
                    _ => failed += 1,
                }
            }
        }
        (accepted, failed)
    }
}
