//! Tells a phone at this server to fetch its configuration again, or ends its registration.

pub(super) mod subscriptions;

use std::sync::Arc;

use fed_core::ids::{DeviceId, NodeId};

use crate::runtime::peers::{PeerRequest, Senders};
use crate::{
    ami::Action,
    call::Feature,
    runtime::{Fault, Services, link},
};

/// Tells a registered device to fetch its file, with this event.
pub const PHONE_RESYNC: PeerRequest<(DeviceId, String), ()> = PeerRequest::new("phone-resync", Senders::Members);

pub(super) const FEATURE: Feature = Feature::new(&[]).with_task(|services, _| {
    let shared = Arc::clone(&services);
    services
        .peers
        .handle(PHONE_RESYNC, move |from, (device, event): (DeviceId, String)| {
            let services = Arc::clone(&shared);
            async move {
                tell(&services, from, device, &event)
                    .await
                    .map_err(|error| error.to_string())
            }
        });
    Box::pin(async move { link::repeat("the subscriptions of phones", || subscriptions::follow(&services)).await })
});

async fn tell(services: &Services, from: NodeId, device: DeviceId, event: &str) -> Result<(), Fault> {
    if event != "unregister" {
        let notify = Action::new("PJSIPNotify").with("Endpoint", device);
        let ami = services.ami().ok_or("AMI is not connected")?;
        ami.send(notify.with("Variable", format!("Event={event}"))).await?;
    } else if from == services.port.here() || services.members().contains(&from) {
        services.ari.as_ref().ok_or("no ARI")?.unregister(&device).await?;
    }
    Ok(())
}
