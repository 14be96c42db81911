//! Ends the subscriptions that phones leave behind at a drained server, so that they subscribe at their new one.
//!
//! Their lamps would otherwise freeze when this Asterisk stops. Asterisk has no command for it, so this node sends the
//! final NOTIFY, from the dialog that Asterisk has saved. That reaches a phone on UDP that is not behind a NAT.

use std::{
    collections::HashSet,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    time::Duration,
};

use fed_core::{event::Change, ids::DeviceId, records::NodeState};
use futures::future::join_all;
use serde::Deserialize;
use tokio::{
    net::UdpSocket,
    time::{sleep, timeout},
};

use crate::{
    ami::Ami,
    call::Result,
    digest::random_hex,
    runtime::{Follower, Services},
    sip::Message,
};

const FAMILY: &str = "/subscription_persistence";
/// Rows of Asterisk's database in one query, which holds its lock.
const PAGE: usize = 50;
/// Lets further phones move before the next pass.
const BETWEEN_PASSES: Duration = Duration::from_secs(2);
/// SIP's timer T1.
const RETRANSMIT: Duration = Duration::from_millis(500);
/// Asterisk may have sent further requests since it saved the sequence number.
const CSEQ_MARGIN: u32 = 100;

#[derive(Deserialize)]
struct Saved {
    endpoint: String,
    /// The SUBSCRIBE that began the dialog.
    packet: String,
    /// Asterisk's.
    tag: String,
    cseq: String,
    src_name: String,
    src_port: String,
    transport_key: String,
}

impl Saved {
    fn phone(&self) -> Option<SocketAddr> {
        let address = SocketAddr::new(self.src_name.parse().ok()?, self.src_port.parse().ok()?);
        self.transport_key.starts_with("UDP").then_some(address)
    }

    /// With the reason `deactivated`, a subscriber subscribes again at once (RFC 6665).
    fn final_notify(&self, here: SocketAddr) -> Option<String> {
        let subscribe = Message::parse(self.packet.as_bytes())?;
        let [from, to, call, event, contact] =
            ["From", "To", "Call-ID", "Event", "Contact"].map(|name| subscribe.get(name));
        let target = contact.rsplit('<').next()?.split('>').next()?;
        let (own, tag) = (to.split(";tag=").next()?, &self.tag);
        let (cseq, branch) = (self.cseq.parse::<u32>().ok()?.checked_add(CSEQ_MARGIN)?, random_hex());
        let is_plain = [from, to, call, event, target, tag]
            .iter()
            .all(|text| !text.is_empty() && !text.contains(['\r', '\n']));
        is_plain.then(|| {
            format!(
                "NOTIFY {target} SIP/2.0\r\nVia: SIP/2.0/UDP {here};rport;branch=z9hG4bK{branch}\r\nMax-Forwards: 70\r\n\
                 From: {own};tag={tag}\r\nTo: {from}\r\nContact: <sip:{here}>\r\nCall-ID: {call}\r\nCSeq: {cseq} NOTIFY\r\n\
                 Event: {event}\r\nSubscription-State: terminated;reason=deactivated\r\nContent-Length: 0\r\n\r\n"
            )
        })
    }

    async fn end(self) -> Option<()> {
        let phone = self.phone()?;
        let any: IpAddr = if phone.is_ipv4() {
            Ipv4Addr::UNSPECIFIED.into()
        } else {
            Ipv6Addr::UNSPECIFIED.into()
        };
        let socket = UdpSocket::bind((any, 0)).await.ok()?;
        socket.connect(phone).await.ok()?;
        let request = self.final_notify(socket.local_addr().ok()?)?;
        for _ in 0..3 {
            socket.send(request.as_bytes()).await.ok()?;
            if timeout(RETRANSMIT, socket.recv(&mut [0; 16])).await.is_ok() {
                break;
            }
        }
        Some(())
    }
}

pub(super) async fn follow(services: &Services) -> Result {
    let (ami, here) = (services.connected().await, services.port.here());
    let (mut follower, mut ended) = (Follower::new(services, &ami), HashSet::new());
    loop {
        let own = services.port.local().view().node(here)?;
        let is_drained = own.is_some_and(|own| own.value.state == NodeState::Draining);
        if is_drained {
            ended = pass(services, &ami, &ended).await?;
            sleep(BETWEEN_PASSES).await;
        }
        let matters = move |change: &Change| match change {
            Change::NodePut { id } => *id == here,
            Change::Unbound { binding, .. } => is_drained && binding.node == here,
            _ => false,
        };
        if !follower.next(None, matters).await {
            return Ok(());
        }
    }
}

/// Takes and returns the keys of the saved subscriptions that have been ended.
async fn pass(services: &Services, ami: &Ami, ended: &HashSet<String>) -> Result<HashSet<String>> {
    let (mut after, mut now_ended) = (format!("{FAMILY}/"), HashSet::new());
    loop {
        let range = format!("key > '{after}' and key < '{FAMILY}0' order by key limit {PAGE}");
        let rows = ami
            .command(&format!(
                "database query \"select key || ' ' || value as row from astdb where {range}\""
            ))
            .await?;
        let (rows, mut notices) = (
            rows.lines().filter_map(|line| line.split_once(": ")?.1.split_once(' ')),
            Vec::new(),
        );
        let before = after.clone();
        for (key, saved) in rows.filter(|(key, _)| key.starts_with(FAMILY) && !key.contains(['\'', '"'])) {
            key.clone_into(&mut after);
            let saved = serde_json::from_str::<Saved>(saved).ok();
            if let Some(saved) = saved.filter(|saved| has_left(services, &saved.endpoint)) {
                notices.extend((!ended.contains(key)).then(|| saved.end()));
                now_ended.insert(key.to_owned());
            }
        }
        if after == before {
            return Ok(now_ended);
        }
        join_all(notices).await;
    }
}

fn has_left(services: &Services, endpoint: &str) -> bool {
    let bindings = DeviceId::new(endpoint)
        .ok()
        .and_then(|id| services.port.local().view().live_bindings_of(&id).ok());
    bindings.is_some_and(|all| !all.is_empty() && all.iter().all(|binding| binding.value.node != services.port.here()))
}

#[cfg(test)]
mod fuzz {
    use super::*;

    #[test]
    fn a_damaged_subscribe_adds_no_header_to_its_notify() {
        let packet = "SUBSCRIBE sip:1@a SIP/2.0\r\nFrom: <sip:b@a>;tag=1\r\nTo: <sip:1@a>\r\nCall-ID: c\r\nEvent: dialog\r\n\
                      Contact: <sip:b@192.0.2.1>\r\n\r\n";
        crate::fuzzing::fuzz(
            "saved subscription",
            &[packet.into()],
            &["\r", "\n ", "<", ";tag="],
            |bytes| {
                let saved = serde_json::json!({
                    "packet": String::from_utf8_lossy(bytes), "endpoint": "b", "tag": "t", "cseq": "7",
                    "src_name": "192.0.2.1", "src_port": "5060", "transport_key": "UDP",
                });
                let saved: Saved = serde_json::from_value(saved).expect("complete");
                let notify = saved.final_notify(saved.phone().expect("an address"));
                notify
                    .inspect(|notify| assert_eq!(notify.split(['\r', '\n']).count(), 25, "{notify}"))
                    .is_some()
            },
        );
    }
}
