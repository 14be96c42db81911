//! The heir ends the subscriptions that the previous holder had, so that the phones subscribe again.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use serde::{Deserialize, Serialize};
use tokio::{
    net::UdpSocket,
    time::{Instant, sleep, timeout},
};

use super::mirror::{Entry, Mirror, Table, Update};
use crate::{
    call::Result,
    features::phone::subscriptions,
    runtime::{
        Services,
        floating::Address,
        peers::{PeerRequest, Senders},
    },
};

/// Asterisk has the SIP port. A firewall rule gives it to the datagrams from this one, so that they pass a phone's NAT.
pub const NOTIFY_PORT: u16 = 65_060;

/// The least and the most time between two reads. In between, they take a fiftieth of the time.
const READ_EVERY: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(60)];
const INTERVAL: Duration = Duration::from_millis(500);
/// The responses go to Asterisk, so each request is simply repeated.
const COPIES: usize = 3;
/// Spreads the new subscriptions, so that they do not overload the server.
const BETWEEN_NOTICES: Duration = Duration::from_millis(5);

/// Nodes of different versions exchange it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Subscription {
    address: IpAddr,
    phone: SocketAddr,
    final_notify: String,
}

impl Entry for Subscription {
    const REQUEST: PeerRequest<Update<Self>, bool> = PeerRequest::new("floating-subscriptions", Senders::Members);

    fn address(&self) -> IpAddr {
        self.address
    }
}

/// Runs until the AMI connection ends.
pub(super) async fn collect(services: &Services, own: &[Address]) -> Result {
    let (ami, mirror) = (services.connected().await, services.state::<Mirror<Subscription>>());
    loop {
        let (started, before) = (Instant::now(), mirror.own.borrow().clone().unwrap_or_default());
        let describe = |(key, saved): (String, subscriptions::Saved)| {
            let local = saved.local_name.trim_matches(['[', ']']).parse::<IpAddr>().ok()?;
            let address = own.iter().find(|address| address.ip == local)?;
            let phone = saved.phone()?;
            let known = before.get(&key).filter(|known| known.phone == phone).cloned();
            let new = || {
                Some(Subscription {
                    address: local,
                    phone,
                    final_notify: saved.final_notify(SocketAddr::new(local, address.record.port.try_into().ok()?))?,
                })
            };
            Some((key, known.or_else(new)?))
        };
        let saved = subscriptions::saved(&ami).await?;
        if ami.is_closed() {
            return Ok(());
        }
        mirror.publish(Table::from_iter(saved.into_iter().filter_map(describe)));
        let pause = (started.elapsed() * 50).clamp(READ_EVERY[0], READ_EVERY[1]);
        if timeout(pause, ami.closed()).await.is_ok() {
            return Ok(());
        }
    }
}

pub(super) async fn follow(services: &Services) {
    let (mirror, mut holdings) = (
        services.state::<Mirror<Subscription>>(),
        services.floating.holdings.subscribe(),
    );
    let mut ended = BTreeSet::new();
    loop {
        let (mut present, mut due) = (BTreeSet::new(), BTreeMap::<_, Vec<_>>::new());
        for (old, table) in mirror.heritable(services) {
            for (key, subscription) in table {
                // A second holder may still serve it.
                if !ended.contains(&key) && !services.holders(subscription.address).contains(&old) {
                    ended.insert(key.clone());
                    due.entry(subscription.address).or_default().push(subscription);
                }
                present.insert(key);
            }
        }
        ended.retain(|key| present.contains(key));
        for (address, subscriptions) in due {
            if let Err(error) = notify(address, &subscriptions).await {
                tracing::warn!(%address, %error, "failed to end the previous holder's subscriptions");
            }
        }
        let _ = timeout(INTERVAL, holdings.changed()).await;
    }
}

async fn notify(address: IpAddr, subscriptions: &[Subscription]) -> std::io::Result<()> {
    let socket = match UdpSocket::bind((address, NOTIFY_PORT)).await {
        Err(_) => UdpSocket::bind((address, 0)).await?,
        socket => socket?,
    };
    for _ in 0..COPIES {
        for subscription in subscriptions {
            // One phone without a route delays no other.
            let _ = (socket.send_to(subscription.final_notify.as_bytes(), subscription.phone)).await;
            sleep(BETWEEN_NOTICES).await;
        }
        sleep(INTERVAL).await;
    }
    Ok(())
}
