//! Follows the phones of a drain or a move until they have arrived or the deadline passes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use fed_node_admin::client::Client;
use fed_node_base::{Failure, Outcome, talk};
use fed_proto::client as pb;
use fed_proto::client::placement_client::PlacementClient;
use serde::Serialize;

use crate::cli::args::Output;
use crate::cli::output::{Show, print, table};

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Whether phones are to leave the node or to reach it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Goal {
    Leave,
    Reach,
}

#[derive(Clone, Serialize)]
pub(super) struct Phone {
    pub(super) user: String,
    device: String,
    pub(super) node: String,
    contact: String,
    user_agent: String,
}

pub(super) struct Progress {
    goal: Goal,
    node: pb::Node,
    deadline: Duration,
    users: BTreeSet<String>,
    /// Every device that has had to move, as it was last seen at the wrong server.
    affected: BTreeMap<String, Phone>,
}

#[derive(Serialize)]
struct Report {
    revision: u64,
    complete: bool,
    moved: usize,
    remaining: Vec<Phone>,
    /// Phones whose registration ended without a new one. They are not waited for.
    unregistered: Vec<Phone>,
    /// At the drained server.
    channels: Option<u64>,
    #[serde(skip)]
    summary: String,
}

impl Progress {
    /// Notes where the phones are before the change.
    pub(super) async fn start(
        client: &Client,
        goal: Goal,
        node: &pb::Node,
        users: BTreeSet<String>,
        deadline: Duration,
    ) -> Outcome<Self> {
        let mut progress = Self {
            goal,
            node: node.clone(),
            deadline,
            users,
            affected: BTreeMap::new(),
        };
        progress.poll(client, 0).await?;
        Ok(progress)
    }

    pub(super) async fn wait(mut self, client: &Client, revision: u64, output: Output) -> Outcome {
        let (started, mut shown) = (Instant::now(), String::new());
        let unfinished = |why: &str| {
            Failure::failed(format!(
                "{why}; the change stays in effect: repeat the command to keep waiting"
            ))
        };
        loop {
            let report = self
                .poll(client, revision)
                .await
                .map_err(|failure| unfinished(&failure.message))?;
            let left = self.deadline.saturating_sub(started.elapsed());
            if report.complete {
                return print(output, &report);
            }
            if left.is_zero() {
                print(output, &report)?;
                if !report.remaining.is_empty() {
                    talk!("check that these phones use the name USER.user.DOMAIN, and how often they register");
                }
                return Err(unfinished("the deadline has passed"));
            }
            if report.summary != shown {
                talk!("{:>4} s  {}", started.elapsed().as_secs(), report.summary);
                shown = report.summary;
            }
            // Polls, because channels are not in the map and cannot be watched.
            tokio::time::sleep(POLL_INTERVAL.min(left)).await;
        }
    }

    async fn poll(&mut self, client: &Client, revision: u64) -> Outcome<Report> {
        let leaving = self.goal == Goal::Leave;
        let (mut remaining, channels) = phones(client, if leaving { &self.node.name } else { "" }, &self.users).await?;
        let registered: BTreeSet<String> = remaining.iter().map(|phone| phone.device.clone()).collect();
        remaining.retain(|phone| (phone.node == self.node.name) == leaving);
        for phone in &remaining {
            self.users.insert(phone.user.clone());
            self.affected.insert(phone.device.clone(), phone.clone());
        }
        let gone = self
            .affected
            .values()
            .filter(|phone| !registered.contains(&phone.device));
        let unregistered: Vec<Phone> = gone.cloned().collect();
        let waiting: BTreeSet<&String> = remaining.iter().map(|phone| &phone.device).collect();
        let moved = self.affected.len() - waiting.len() - unregistered.len();
        // A running server that does not report its channels may still carry calls.
        let (idle, calls) = match channels {
            _ if !leaving || self.node.asterisk_version.is_empty() => (true, String::new()),
            Some(count) => (count == 0, format!("; channels in use: {count}")),
            None => (self.node.session == 0, "; channels in use: unknown".to_owned()),
        };
        Ok(Report {
            revision,
            complete: idle && remaining.is_empty(),
            summary: format!("{moved} of {} phones moved{calls}", self.affected.len()),
            moved,
            remaining,
            unregistered,
            channels,
        })
    }
}

impl Show for Report {
    fn text(&self) -> String {
        let row = |phone: &Phone, place: &str| {
            [
                phone.user.as_str(),
                &phone.device,
                place,
                &phone.contact,
                &phone.user_agent,
            ]
            .map(str::to_owned)
        };
        let remaining = self.remaining.iter().map(|phone| row(phone, &phone.node));
        let rows: Vec<_> = remaining
            .chain(self.unregistered.iter().map(|phone| row(phone, "(unregistered)")))
            .collect();
        if rows.is_empty() {
            return self.summary.clone();
        }
        let table = table(["USER", "DEVICE", "NODE", "CONTACT", "USER AGENT"], rows);
        format!("{}\n\nPhones that did not follow:\n{table}", self.summary)
    }
}

/// The phones at `node` and those of `users`, and the node's channels.
pub(super) async fn phones(
    client: &Client,
    node: &str,
    users: &BTreeSet<String>,
) -> Outcome<(Vec<Phone>, Option<u64>)> {
    let call = |_, consistency| async move {
        let request = pb::ListPhonesRequest {
            node: node.to_owned(),
            users: users.iter().cloned().collect(),
            consistency,
        };
        PlacementClient::new(client.channel())
            .max_decoding_message_size(fed_client::LARGEST_REPLY)
            .list_phones(request)
            .await
    };
    let reply = client.read(call).await?;
    let phones = reply.phones.into_iter().map(|phone| {
        let binding = phone.binding.unwrap_or_default();
        Phone {
            user: phone.user,
            device: binding.device,
            node: binding.node_name,
            contact: binding.contact,
            user_agent: binding.user_agent,
        }
    });
    Ok((phones.collect(), reply.channels))
}
