//! Helpers for the statements.

use std::{net::IpAddr, time::Duration};

use fed_ari::client::{AriClient, AriEvent, EventStream, Fields, Link, ObjectType};
use fed_tests::{
    lab::Namespace,
    phone::{Phone, Transport},
};
use tokio::time::timeout;

/// The deadline of every wait.
pub(super) const PATIENCE: Duration = Duration::from_secs(20);

/// The password of every device.
const PASSWORD: &str = "pw";

/// The digest of a device's credentials.
pub(super) fn ha1(device: &str) -> String {
    fed_client::ha1(device, "federated", PASSWORD)
}

/// The lab's phone, in the network namespace of the calling thread.
pub(super) fn real_phone(ip: IpAddr, device: &str, transport: Transport) -> Phone {
    Phone::new(&Namespace::here(), ip, device, PASSWORD, transport).expect("a phone's sockets")
}

/// Runs a blocking call of a phone without stalling the runtime.
pub(super) async fn on_a_thread<T: Send + 'static>(what: impl FnOnce() -> T + Send + 'static) -> T {
    tokio::task::spawn_blocking(what).await.expect("no panic")
}

/// Writes an object that Asterisk must accept.
pub(super) async fn put(client: &AriClient, type_: ObjectType, id: &str, fields: &[(&str, &str)]) -> Fields {
    client
        .put_object(type_, id, fields)
        .await
        .expect("the object is accepted")
}

/// The next event or change of the connection.
pub(super) async fn next(events: &mut EventStream) -> Link {
    timeout(PATIENCE, events.next()).await.expect("an item in time")
}

/// The next event, skipping changes of the connection.
pub(super) async fn next_event(events: &mut EventStream) -> AriEvent {
    loop {
        if let Link::Event(event) = next(events).await {
            return event;
        }
    }
}

/// Skips everything until the stream is connected.
pub(super) async fn connected(events: &mut EventStream) {
    while !matches!(next(events).await, Link::Connected { .. }) {}
}
