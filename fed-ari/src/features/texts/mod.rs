//! Carries SIP MESSAGE requests to the recipient's nodes, and reports failures to the sender.
//!
//! Asterisk answers 202 before the dialplan sees a message, so a failure can only be reported by a message back.

use crate::runtime::peers::{PeerRequest, Senders};
use std::{collections::BTreeSet, sync::Arc, time::Duration};

use data_encoding::BASE64;
use fed_core::{
    ids::{DeviceId, Number},
    records::Binding,
    services::route_text,
};
use futures::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc::{self, UnboundedReceiver};

use crate::{
    ami::Packet,
    call::{Feature, READ_BUDGET},
    port::fresh_for,
    render::MESSAGES_CONTEXT,
    runtime::{Fault, Services},
};

pub(super) const FEATURE: Feature = Feature::new(&[])
    .with_dialplan(&[include_str!("messages.conf")])
    .with_task(|services, _| {
        serve(&services);
        Box::pin(async move {
            loop {
                run(&services, services.connected().await.events(&["UserEvent"])).await;
            }
        })
    });

const SERVICE: PeerRequest<Delivery, ()> = PeerRequest::new("text", Senders::AllNodes);
const TIMEOUT: Duration = Duration::from_secs(3);

/// Messages that may wait for their turn. They are relayed one at a time, which keeps them in order.
const BACKLOG: usize = 256;

/// A message as the dialplan passes it on.
#[derive(Debug, PartialEq, Eq)]
struct Received {
    sender: DeviceId,
    to: Number,
    body: Option<String>,
}

/// A message for a device's registrations at one node.
#[derive(Serialize, Deserialize)]
struct Delivery {
    device: DeviceId,
    from: Number,
    body: String,
}

/// Delivers messages for other nodes.
fn serve(services: &Arc<Services>) {
    let shared = Arc::clone(services);
    services.peers.handle(SERVICE, move |_, delivery: Delivery| {
        let services = Arc::clone(&shared);
        async move { deliver(&services, &delivery).await.map_err(|fault| fault.to_string()) }
    });
}

/// Relays the messages among the user events of a connection.
async fn run(services: &Services, mut events: UnboundedReceiver<Packet>) {
    let (backlog, mut waiting) = mpsc::channel(BACKLOG);
    let accept = async move {
        while let Some(event) = events.recv().await {
            if let Some(Err(full)) = parse(&event).map(|message| backlog.try_send(message)) {
                report(services, full.into_inner(), "the server is overloaded").await;
            }
        }
    };
    let work = async {
        while let Some(message) = waiting.recv().await {
            if let Err(why) = relay(services, &message).await {
                report(services, message, &why.to_string()).await;
            }
        }
    };
    tokio::join!(accept, work);
}

async fn relay(services: &Services, message: &Received) -> Result<(), Fault> {
    let body = message
        .body
        .as_ref()
        .ok_or("the text is empty, too long or not UTF-8")?;
    let snapshot = fresh_for(&*services.port, message.to.as_str(), READ_BUDGET).await;
    let (from, bindings) = route_text(&snapshot.view(), &message.sender, message.to.as_str())?;
    send(services, &Number::new(from)?, bindings, body).await
}

/// Succeeds if any of the registrations' servers has sent the text.
pub(super) async fn send(services: &Services, from: &Number, bindings: Vec<Binding>, body: &str) -> Result<(), Fault> {
    let targets: BTreeSet<_> = bindings
        .into_iter()
        .map(|binding| (binding.node, binding.device))
        .collect();
    let mut requests = Vec::new();
    for (node, device) in targets {
        let delivery = Delivery {
            device,
            from: from.clone(),
            body: body.to_owned(),
        };
        requests.push(async move { services.peers.ask(node, SERVICE, &delivery, TIMEOUT).await });
    }
    match join_all(requests).await.contains(&Ok(())) {
        true => Ok(()),
        false => Err("the recipient's server is unavailable".into()),
    }
}

/// The report appears to come from the recipient, so that phones show it in the same conversation.
async fn report(services: &Services, message: Received, why: &str) {
    let Received { sender, to, .. } = message;
    tracing::info!(%sender, %to, why, "text message not delivered");
    let report = Delivery {
        device: sender,
        body: format!("Message to {to} not delivered: {why}."),
        from: to,
    };
    if let Err(error) = deliver(services, &report).await {
        tracing::debug!(%error, "failed to report an undelivered message");
    }
}

async fn deliver(services: &Services, Delivery { device, from, body }: &Delivery) -> Result<(), Fault> {
    let ari = services.ari.as_ref().ok_or("this node has no Asterisk")?;
    let contacts = ari.contact_uris(device.as_str()).await?.unwrap_or_default();
    if contacts.is_empty() {
        return Err("the device is not registered here".into());
    }
    for contact in contacts {
        ari.send_message(&format!("pjsip:{device}/{contact}"), from.as_str(), body)
            .await?;
    }
    Ok(())
}

fn parse(event: &Packet) -> Option<Received> {
    if (event.get("UserEvent"), event.get("Context")) != ("FedMessage", MESSAGES_CONTEXT)
        || !event.get("Channel").starts_with("Message/")
    {
        return None;
    }
    let body = decode(event.get("Body")).and_then(|bytes| String::from_utf8(bytes).ok());
    Some(Received {
        sender: sender(&String::from_utf8_lossy(&decode(event.get("From"))?))?,
        to: Number::new(event.get("To")).ok()?,
        // Asterisk drops a body of 1,024 bytes or more.
        body: body.filter(|body| !body.is_empty()),
    })
}

/// Reverses the encoding of `fed-messages`.
fn decode(encoded: &str) -> Option<Vec<u8>> {
    let bytes = BASE64.decode(encoded.as_bytes()).ok()?;
    Some(
        bytes
            .into_iter()
            .map(|byte| if byte == 0xff { b':' } else { byte })
            .collect(),
    )
}

/// The user part of a From header as Asterisk prints it. Asterisk has authenticated the device of that name; the
/// display name and the parameters are whatever the sender likes.
fn sender(from: &str) -> Option<DeviceId> {
    let mut rest = from.chars();
    if from.starts_with('"') {
        rest.next();
        loop {
            match rest.next()? {
                '"' => break,
                '\\' => _ = rest.next(),
                _ => {}
            }
        }
    }
    let uri = rest.as_str().trim_start().strip_prefix('<')?;
    DeviceId::new(uri.split([':', '@', ';']).nth(1)?).ok()
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, test_runner::RngSeed};

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(31), failure_persistence: None, ..Default::default() })]

        #[test]
        fn a_display_name_or_parameter_cannot_change_the_sender(text in r#"(<sip:boss@h>|["\\ a]){0,6}"#) {
            let quoted = text.replace('\\', "\\\\").replace('"', "\\\"");
            let from = format!("\"{quoted}\" <sip:ann@h;x=\"{quoted}\">");
            prop_assert_eq!(sender(&from), DeviceId::new("ann").ok());
        }
    }

    mod fuzz {
        #[test]
        fn damaged_from_headers_are_refused() {
            let corpus = [
                br#""A \"B\"" <sip:ann@host;x=1>"#.to_vec(),
                b"<sips:ann@[::1]>".to_vec(),
            ];
            crate::fuzzing::fuzz("message sender", &corpus, &["\"", "\\", "<", "@"], |bytes| {
                super::sender(&String::from_utf8_lossy(bytes)).is_some()
            });
        }

        #[test]
        fn a_damaged_body_is_refused() {
            crate::fuzzing::fuzz("message body", &[b"Yf9i".to_vec()], &["=", "//8="], |bytes| {
                super::super::decode(&String::from_utf8_lossy(bytes)).is_some()
            });
        }
    }
}
