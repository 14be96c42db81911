//! Order: which of two registrations of a device was the later one, where one of them was made at a node that was cut off from the map.

use std::{
    collections::{BTreeMap, HashMap},
    iter,
    time::{Duration, Instant},
};

use fed_core::{ids::NodeId, kv::StoreError, map::MapView};
use futures::future::join_all;

use super::{
    differences::{Told, registration},
    observe::{Registration, Registrations},
};
use crate::client::Contact;

/// Longest wait for another node's answer, which is tried for anew: when a cut has just been healed, connections take a moment to come back. No caller
/// waits for it.
const WITHIN: Duration = Duration::from_secs(3);

/// Longest wait for one attempt.
const ATTEMPT: Duration = Duration::from_millis(500);

/// Pause between two.
const PAUSE: Duration = Duration::from_millis(50);

/// A registration here beside those of its device at other nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Order {
    /// It is later than one of them, whose place it takes.
    Later,
    /// All of them are later.
    Earlier,
    /// Nobody can say: the map's own order has to do.
    Unknown,
}

/// For so long after a registration here, its place at another node may go back to one that was made before it: a proposal made behind a cut is tried for
/// five seconds, and is recorded when the cut is over.
const CONTESTED: Duration = Duration::from_secs(10);

/// Live registrations elsewhere of devices that registered here.
type Rivals = BTreeMap<Registration, Vec<(NodeId, Registration)>>;

impl Registrations {
    /// Where each of these contacts stands that this node saw registering and could not tell the map; those that have the device to themselves are left
    /// out. Asks the other nodes.
    pub(crate) async fn order(
        &self,
        view: &MapView<'_>,
        contacts: &[Contact],
    ) -> Result<HashMap<Registration, Order>, StoreError> {
        let registrations = contacts.iter().filter_map(registration);
        let seen = registrations.filter(|(device, contact)| self.seen_at(device, contact).is_some());
        Ok(self.ask(self.rivals(view, seen)?).await)
    }

    /// True for a registration that the map has given away to one that was made before it. Asks the other nodes where that may be.
    pub(crate) async fn is_later_all_the_same(&self, registration: &Registration) -> bool {
        if self.heard.at(registration).is_none_or(|at| at.elapsed() > CONTESTED) {
            return false;
        }
        let snapshot = self.port.local();
        let rivals = self.rivals(&snapshot.view(), iter::once(registration.clone()));
        let order = self.ask(rivals.unwrap_or_default()).await;
        order.get(registration) == Some(&Order::Later)
    }

    async fn ask(&self, rivals: Rivals) -> HashMap<Registration, Order> {
        let mut asked: BTreeMap<NodeId, Vec<Registration>> = BTreeMap::new();
        for (node, rival) in rivals.values().flatten() {
            asked.entry(*node).or_default().push(rival.clone());
        }
        let asked = asked
            .into_iter()
            .map(|(node, registrations)| self.ask_node(node, registrations));
        let words: HashMap<_, _> = join_all(asked).await.into_iter().flatten().collect();
        let ordered = rivals.into_iter().map(|(registration, rivals)| {
            let ours = self.heard.at(&registration);
            let beside = |rival| Some(words.get(rival)?.order(ours?));
            let each: Vec<Order> = rivals.iter().map(|rival| beside(rival).unwrap_or(Order::Unknown)).collect();
            let order = among(&each);
            tracing::debug!(device = %registration.0, contact = %registration.1, ?order, "registered here and elsewhere");
            (registration, order)
        });
        ordered.collect()
    }

    /// When these phones registered at another node; nothing of those that it does not know, and nothing at all where it cannot be reached.
    async fn ask_node(&self, node: NodeId, registrations: Vec<Registration>) -> Vec<((NodeId, Registration), Word)> {
        let end = Instant::now() + WITHIN;
        loop {
            let asked = Instant::now();
            if let Some(heard) = self.port.heard(node, &registrations, ATTEMPT).await {
                let took = asked.elapsed();
                let word =
                    |(registration, ago): (_, Option<_>)| Some(((node, registration), Word { asked, took, ago: ago? }));
                return registrations.into_iter().zip(heard).filter_map(word).collect();
            }
            if Instant::now() + PAUSE >= end {
                return Vec::new();
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// What is known of a registration that was seen and is not bound yet.
    pub(crate) fn told(&self, registration: &Registration, order: &HashMap<Registration, Order>) -> Option<Told> {
        let at = self.seen_at(&registration.0, &registration.1)?;
        let order = order.get(registration).copied().unwrap_or(Order::Unknown);
        Some(Told { at, order })
    }

    fn rivals(
        &self,
        view: &MapView<'_>,
        registrations: impl Iterator<Item = Registration>,
    ) -> Result<Rivals, StoreError> {
        let here = self.port.here();
        let mut rivals = Rivals::new();
        for registration in registrations {
            let live = view.live_bindings_of(&registration.0)?.into_iter();
            let elsewhere = live.map(|binding| binding.value).filter(|b| b.node != here);
            let elsewhere: Vec<_> = elsewhere.map(|b| (b.node, (b.device, b.contact))).collect();
            if !elsewhere.is_empty() {
                rivals.insert(registration, elsewhere);
            }
        }
        Ok(rivals)
    }
}

/// What another node says of a registration there.
struct Word {
    /// When it was asked.
    asked: Instant,
    /// Until it had answered.
    took: Duration,
    /// How long before its answer the phone registered there.
    ago: Duration,
}

impl Word {
    /// Where a registration stands that was made here then. What lies closer together than the answer took is not told apart.
    fn order(&self, here: Instant) -> Order {
        let ours = self.asked.saturating_duration_since(here);
        if ours + self.took < self.ago {
            Order::Later
        } else if self.ago < ours {
            Order::Earlier
        } else {
            Order::Unknown
        }
    }
}

/// Where a registration stands among all others of its device, from where it stands beside each.
fn among(each: &[Order]) -> Order {
    if each.contains(&Order::Later) {
        Order::Later
    } else if each.contains(&Order::Unknown) {
        Order::Unknown
    } else {
        Order::Earlier
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_was_heard_last_was_the_later_one() {
        let ms = Duration::from_millis;
        let here = Instant::now();
        for (ours, theirs, expected) in [
            (1_000, 5_000, Order::Later),
            (5_000, 1_000, Order::Earlier),
            // Asked for 20 ms: within that they may have been the same moment.
            (1_000, 1_010, Order::Unknown),
            (1_000, 1_000, Order::Unknown),
        ] {
            let word = Word {
                asked: here + ms(ours),
                took: ms(20),
                ago: ms(theirs),
            };
            assert_eq!(word.order(here), expected, "{ours} beside {theirs}");
        }
    }

    #[test]
    fn of_several_it_takes_the_place_of_an_earlier_one() {
        use Order::{Earlier, Later, Unknown};
        for (each, expected) in [
            ([Earlier, Later], Later),
            ([Unknown, Later], Later),
            ([Earlier, Earlier], Earlier),
            ([Earlier, Unknown], Unknown),
        ] {
            assert_eq!(among(&each), expected, "{each:?}");
        }
    }
}
