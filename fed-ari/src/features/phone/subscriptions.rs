//! Ends the subscriptions whose lamps would freeze, so that the phones subscribe again: those that a phone has left
//! behind when it moved, and those that Asterisk drops at its start because their endpoints are not pushed yet.
//!
//! Asterisk has no command for it. So this node sends a final NOTIFY, from the dialog that Asterisk has saved. That
//! reaches only a phone on UDP whose NAT admits it. The node then renews the subscription for one second, in the
//! phone's place. When that expires, Asterisk sends a final NOTIFY over the phone's own connection.

use std::{
    collections::HashSet,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    time::Duration,
};

use fed_core::{event::Change, ids::DeviceId, records::NodeState};
use serde::Deserialize;
use tokio::{
    net::{UdpSocket, lookup_host},
    task::JoinSet,
    time::{Instant, sleep, timeout},
};

use crate::{
    ami::Ami,
    call::Result,
    digest::random_hex,
    port::MapEvent,
    runtime::{Services, config_file::unless_refused},
    sip::Message,
};

/// The family in which Asterisk saves its subscriptions.
const SAVED: &str = "/subscription_persistence";
/// This node's copies of them, which outlast a start of Asterisk.
const COPIES: &str = "/fed-subscriptions";
/// Rows of Asterisk's database in one query, which holds its lock.
const PAGE: usize = 50;
/// The least and the most time between two updates of the copies. In between, they take a hundredth of the time.
const COPY_EVERY: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(10)];
/// Lets further phones move before the next pass.
const BETWEEN_PASSES: Duration = Duration::from_secs(2);
/// Spreads the new subscriptions, so that they do not overload a server.
const BETWEEN_NOTICES: Duration = Duration::from_millis(5);
/// SIP's timer T1.
const RETRANSMIT: Duration = Duration::from_millis(500);
/// Exceeds the requests that either side can have sent since the dialog was saved.
const CSEQ_MARGIN: u32 = 1 << 24;

#[derive(Deserialize)]
pub(in crate::features) struct Saved {
    endpoint: String,
    /// The SUBSCRIBE that began the dialog.
    packet: String,
    /// Asterisk's.
    tag: String,
    cseq: String,
    src_name: String,
    src_port: String,
    transport_key: String,
    /// The address at which the SUBSCRIBE arrived.
    #[serde(default)]
    pub(in crate::features) local_name: String,
    /// Where Asterisk sends its requests.
    #[serde(default)]
    contact_uri: String,
}

impl Saved {
    pub(in crate::features) fn phone(&self) -> Option<SocketAddr> {
        let address = SocketAddr::new(self.src_name.parse().ok()?, self.src_port.parse().ok()?);
        self.transport_key.starts_with("UDP").then_some(address)
    }

    /// With the reason `deactivated`, a subscriber subscribes again at once (RFC 6665).
    pub(in crate::features) fn final_notify(&self, here: SocketAddr) -> Option<String> {
        let subscribe = Message::parse(self.packet.as_bytes())?;
        let target = subscribe.get("Contact").rsplit('<').next()?.split('>').next()?;
        let (parties, cseq) = (
            [&self.notifier(&subscribe)?, subscribe.get("From")],
            self.cseq.parse().ok()?,
        );
        let more = format!("Contact: <sip:{here}>\r\nSubscription-State: terminated;reason=deactivated");
        request(&subscribe, ["NOTIFY", target], parties, cseq, here, &more)
    }

    /// After an expiry of 0, Asterisk 16 may send no NOTIFY.
    ///
    /// With `rewrite_contact`, Asterisk would send its NOTIFY to this node, unless it has a `Record-Route` to rewrite
    /// instead. The route of an established dialog does not change.
    fn last_refresh(&self, here: SocketAddr) -> Option<String> {
        let subscribe = Message::parse(self.packet.as_bytes())?;
        let target = subscribe.start_line().split(' ').nth(1)?;
        let cseq = subscribe.get("CSeq").split(' ').next()?.parse().ok()?;
        let parties = [subscribe.get("From"), &self.notifier(&subscribe)?];
        let contact = Some(&self.contact_uri).filter(|uri| !uri.is_empty() && !uri.contains(['\r', '\n']))?;
        let more = format!("Contact: {contact}\r\nRecord-Route: <sip:{here};lr>\r\nExpires: 1");
        request(&subscribe, ["SUBSCRIBE", target], parties, cseq, here, &more)
    }

    fn notifier(&self, subscribe: &Message) -> Option<String> {
        Some(format!(
            "{};tag={}",
            subscribe.get("To").split(";tag=").next()?,
            self.tag
        ))
    }

    /// `asterisk` is its address, unless it has lost the subscription.
    async fn end(self, asterisk: Option<SocketAddr>) {
        if let Some(phone) = self.phone() {
            send(phone, |here| self.final_notify(here)).await;
        }
        if let Some(asterisk) = asterisk {
            send(asterisk, |here| self.last_refresh(here)).await;
        }
    }
}

/// A request in the dialog of `subscribe`, whose sequence number is well above `cseq`.
fn request(
    subscribe: &Message,
    [method, target]: [&str; 2],
    [from, to]: [&str; 2],
    cseq: u32,
    here: SocketAddr,
    more: &str,
) -> Option<String> {
    let [call, event] = ["Call-ID", "Event"].map(|name| subscribe.get(name));
    let (cseq, branch) = (cseq.checked_add(CSEQ_MARGIN)?, random_hex());
    let is_plain = [from, to, call, event, target]
        .iter()
        .all(|text| !text.is_empty() && !text.contains(['\r', '\n']));
    is_plain.then(|| {
        format!(
            "{method} {target} SIP/2.0\r\nVia: SIP/2.0/UDP {here};rport;branch=z9hG4bK{branch}\r\nMax-Forwards: 70\r\n\
             From: {from}\r\nTo: {to}\r\nCall-ID: {call}\r\nCSeq: {cseq} {method}\r\nEvent: {event}\r\n{more}\r\n\
             Content-Length: 0\r\n\r\n"
        )
    })
}

/// Sends a request, which is made for the local address, until there is any response.
async fn send(to: SocketAddr, request: impl FnOnce(SocketAddr) -> Option<String>) -> Option<()> {
    let any: IpAddr = if to.is_ipv4() {
        Ipv4Addr::UNSPECIFIED.into()
    } else {
        Ipv6Addr::UNSPECIFIED.into()
    };
    let socket = UdpSocket::bind((any, 0)).await.ok()?;
    socket.connect(to).await.ok()?;
    let request = request(socket.local_addr().ok()?)?;
    for _ in 0..3 {
        socket.send(request.as_bytes()).await.ok()?;
        if timeout(RETRANSMIT, socket.recv(&mut [0; 16])).await.is_ok() {
            break;
        }
    }
    Some(())
}

/// Runs until the AMI connection ends.
pub(super) async fn follow(services: &Services) -> Result {
    let ami = services.connected().await;
    tokio::select! {
        () = ami.closed() => Ok(()),
        result = follow_moves(services, &ami) => result,
        result = keep_copies(&ami) => result,
    }
}

/// A phone may well subscribe here and register elsewhere. So only one that has just moved loses its subscriptions,
/// unless this server is drained.
async fn follow_moves(services: &Services, ami: &Ami) -> Result {
    let (port, here) = (&services.port, services.port.here());
    let matters = move |change: &Change| match change {
        Change::NodePut { id } => *id == here,
        Change::Unbound { binding, .. } => binding.node == here,
        change => matches!(change, Change::Bound { .. }),
    };
    let mut watch = port.watch_only(port.applied(), Box::new(matters));
    // A phone stays a resident until it is bound elsewhere, because it may unregister here first.
    let (mut residents, mut moved, mut is_due) = (HashSet::new(), HashSet::new(), true);
    loop {
        let own = port.local().view().node(here)?.map(|own| own.value);
        let is_drained = own.as_ref().is_some_and(|own| own.state == NodeState::Draining);
        let mut until = None;
        if let Some(own) = own.filter(|_| !moved.is_empty() || is_due && is_drained) {
            let asterisk = lookup_host(&own.sip_address).await.ok().and_then(|mut all| all.next());
            let is_stale = |id: &DeviceId| (is_drained || moved.contains(id)) && has_left(services, id);
            end_all(ami, &keys_of(SAVED), asterisk, is_stale).await?;
            until = Some(Instant::now() + BETWEEN_PASSES);
        }
        (moved, is_due) = (HashSet::new(), false);
        while until.is_some() || !is_due && moved.is_empty() {
            let wait = until.map_or(Duration::MAX, |until| until.saturating_duration_since(Instant::now()));
            let changes = match timeout(wait, watch.next()).await {
                Ok(MapEvent::Changes { changes, .. }) => changes,
                Ok(_) => return Ok(()),
                Err(_) => {
                    until = None;
                    continue;
                }
            };
            for change in changes {
                match change {
                    Change::NodePut { id } => is_due |= id == here,
                    Change::Bound { binding } | Change::Unbound { binding, .. } => {
                        let device = binding.device;
                        residents.extend((binding.node == here).then(|| device.clone()));
                        if residents.contains(&device) && has_left(services, &device) {
                            moved.extend(residents.take(&device));
                        }
                    }
                    _ => {}
                }
            }
        }
    }
}

/// Ends the subscriptions that Asterisk has lost since the last connection, and then keeps a copy of each.
async fn keep_copies(ami: &Ami) -> Result {
    let counterpart = |of: &str, to: &str| format!("'{to}' || substr(own.key, {})", of.len() + 1);
    let lacks = |of, to| {
        format!(
            "{} and not exists (select 1 from astdb where key = {})",
            keys_of(of),
            counterpart(of, to)
        )
    };
    let (lost, new) = (lacks(COPIES, SAVED), lacks(SAVED, COPIES));
    end_all(ami, &lost, None, |_| true).await?;
    let update = format!(
        "database query \"delete from astdb where key in (select key from astdb own where {lost}); \
         insert into astdb select {}, value from astdb own where {new}\"",
        counterpart(SAVED, COPIES)
    );
    loop {
        let started = Instant::now();
        unless_refused(ami.command(&update).await)?;
        sleep((started.elapsed() * 100).clamp(COPY_EVERY[0], COPY_EVERY[1])).await;
    }
}

/// The SQL condition for the rows of a family.
fn keys_of(family: &str) -> String {
    format!("key > '{family}/' and key < '{family}0'")
}

/// Ends the subscriptions in the rows that meet an SQL condition, if their devices are selected.
async fn end_all(ami: &Ami, rows: &str, asterisk: Option<SocketAddr>, selects: impl Fn(&DeviceId) -> bool) -> Result {
    let mut notices = JoinSet::new();
    for (_, saved) in read(ami, rows).await? {
        if DeviceId::new(&saved.endpoint).is_ok_and(|id| selects(&id)) {
            notices.spawn(saved.end(asterisk));
            sleep(BETWEEN_NOTICES).await;
        }
    }
    notices.join_all().await;
    Ok(())
}

/// Asterisk's subscriptions, each with the key of its row.
pub(in crate::features) async fn saved(ami: &Ami) -> Result<Vec<(String, Saved)>> {
    read(ami, &keys_of(SAVED)).await
}

async fn read(ami: &Ami, rows: &str) -> Result<Vec<(String, Saved)>> {
    let (mut after, mut all) = (String::new(), Vec::new());
    loop {
        let range = format!("key > '{after}' and {rows} order by key limit {PAGE}");
        let query = format!("database query \"select key || ' ' || value as row from astdb own where {range}\"");
        let page = unless_refused(ami.command(&query).await)?.unwrap_or_default();
        let page = page.lines().filter_map(|line| line.split_once(": ")?.1.split_once(' '));
        let before = after.clone();
        for (key, saved) in page.filter(|(key, _)| key.starts_with('/') && !key.contains(['\'', '"'])) {
            key.clone_into(&mut after);
            all.extend(serde_json::from_str(saved).ok().map(|saved| (key.to_owned(), saved)));
        }
        if after == before {
            return Ok(all);
        }
    }
}

fn has_left(services: &Services, device: &DeviceId) -> bool {
    let bindings = services.port.local().view().live_bindings_of(device).ok();
    bindings.is_some_and(|all| !all.is_empty() && all.iter().all(|binding| binding.value.node != services.port.here()))
}

#[cfg(test)]
mod fuzz {
    use super::*;

    #[test]
    fn a_damaged_subscribe_adds_no_header_to_its_notify() {
        let packet = "SUBSCRIBE sip:1@a SIP/2.0\r\nFrom: <sip:b@a>;tag=1\r\nTo: <sip:1@a>\r\nCall-ID: c\r\nEvent: dialog\r\n\
                      CSeq: 1 SUBSCRIBE\r\nContact: <sip:b@192.0.2.1>\r\n\r\n";
        crate::fuzzing::fuzz(
            "saved subscription",
            &[packet.into()],
            &["\r", "\n ", "<", ";tag="],
            |bytes| {
                let saved = serde_json::json!({
                    "packet": String::from_utf8_lossy(bytes), "endpoint": "b", "tag": "t", "cseq": "7",
                    "src_name": "192.0.2.1", "src_port": "5060", "transport_key": "UDP",
                    "contact_uri": "<sip:b@192.0.2.1>",
                });
                let saved: Saved = serde_json::from_value(saved).expect("complete");
                let here = saved.phone().expect("an address");
                let (notify, last_refresh) = (saved.final_notify(here), saved.last_refresh(here));
                last_refresh.inspect(|request| assert_eq!(request.split(['\r', '\n']).count(), 27, "{request}"));
                notify
                    .inspect(|notify| assert_eq!(notify.split(['\r', '\n']).count(), 25, "{notify}"))
                    .is_some()
            },
        );
    }
}
