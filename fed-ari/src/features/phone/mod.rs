//! Tells a phone at this server to fetch its configuration again.

use std::sync::Arc;

use fed_core::ids::DeviceId;

use crate::{ami::Action, call::Feature};

pub(super) const FEATURE: Feature = Feature::new(&[]).with_task(|services, _| {
    let shared = Arc::clone(&services);
    services
        .peers
        .serve_json("phone-resync", move |_, (device, event): (DeviceId, String)| {
            let ami = shared.ami();
            async move {
                let notify = Action::new("PJSIPNotify").with("Endpoint", device);
                let ami = ami.ok_or("AMI is not connected")?;
                let sent = ami.send(notify.with("Variable", format!("Event={event}"))).await;
                sent.map(drop).map_err(|error| error.to_string())
            }
        });
    Box::pin(std::future::ready(()))
});
