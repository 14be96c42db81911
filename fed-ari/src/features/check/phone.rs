//! The tests with a real phone: the echo that its user dials, and `fed-node check phone`, which rings it.

use std::time::Duration;

use fed_core::{
    ids::DeviceId,
    records::Binding,
    route::{Dialled, resolve},
};
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::{
    CallCheck,
    call::{self, Measured, Placed},
};
use crate::{
    call::{Context, Ending, Result, Step, Then},
    digest::random_hex,
    runtime::{
        Services,
        peers::{PeerRequest, Senders},
    },
};

/// Rings a device at the node where it is registered.
pub(super) const RING: PeerRequest<DeviceId, Placed> = PeerRequest::new("check-phone", Senders::Members);
const ANSWER_WITHIN: Duration = Duration::from_secs(25);
const KEY_WITHIN: Duration = Duration::from_secs(2);
/// Together longer than the interval of RTCP reports.
const PROMPTS: usize = 3;
const TIMEOUT: Duration = Duration::from_secs(45);

pub(super) async fn echo(cx: &mut Context<'_>) -> Result<Step> {
    cx.answer().await?;
    cx.announce("beep").await?;
    Ok(Step::Execute("Echo()".to_owned(), Then::end(Ending::NORMAL)))
}

pub(super) async fn ring(services: &Services, device: &DeviceId) -> Result<Placed> {
    let id = random_hex();
    let variables = json!({
        "CDR_PROP(disable)": "1",
        "CONNECTEDLINE(name,i)": "Test call",
        "CONNECTEDLINE(num,i)": "test",
        "FED_SERVICE": format!("fed-check/phone/{id}/"),
    });
    call::originate(
        services,
        (&format!("PJSIP/{device}"), None),
        ANSWER_WITHIN,
        &id,
        variables,
    )
    .await
}

/// Asks for a key, because only the user or an RTCP report can confirm that audio arrives at the phone.
pub(super) async fn answered(cx: &mut Context<'_>) -> Result<Step> {
    let result = call::result_of(cx)?;
    let (mut keys, _) = call::begin(cx).await?;
    // The user may hang up at any time.
    result.send_replace(Some(Measured::default()));
    let mut has_key = false;
    for _ in 0..PROMPTS {
        if has_key {
            // The key has come before enough audio could.
            sleep(KEY_WITHIN / 2).await;
        } else {
            cx.announce(&format!("vm-press&digits/{}", call::KEY)).await?;
            has_key = call::has_key(cx, &mut keys, Instant::now() + KEY_WITHIN).await;
        }
        let [round_trip] = cx.read(["CHANNEL(rtcp,rtt)"]).await?;
        let measured = Measured {
            has_key,
            has_report: round_trip.parse().is_ok_and(|seconds: f64| seconds > 0.0),
            ..call::measure(cx).await?
        };
        let is_complete = has_key && measured.has_audio();
        result.send_replace(Some(measured));
        if is_complete {
            break;
        }
    }
    Ok(Step::End(Ending::say("auth-thankyou")))
}

impl Services {
    /// Rings one registered phone of a user, number or device.
    ///
    /// # Errors
    /// If there is no such phone, or the map cannot be read.
    #[doc(hidden)]
    pub async fn check_phone(&self, who: &str) -> std::result::Result<CallCheck, String> {
        self.require_real_asterisk()?;
        let (binding, server) = self.registered_phone(who).map_err(|why| why.to_string())?;
        let placed = self.peers.ask(binding.node, RING, &binding.device, TIMEOUT).await;
        let mut check = CallCheck::default();
        check.add_phone(&server, binding.device.as_str(), placed);
        Ok(check)
    }

    /// With the name of its node.
    fn registered_phone(&self, who: &str) -> Result<(Binding, String)> {
        let snapshot = self.port.local();
        let view = snapshot.view();
        let devices = match resolve(&view, who)? {
            Some(Dialled::User(user)) => view.phones_of(&user)?,
            Some(Dialled::Device(device)) => vec![device],
            None => return Err(format!("there is no user, number or device {who:?}").into()),
        };
        for device in devices {
            if let Some(binding) = view.live_bindings_of(&device)?.pop() {
                let server = view.node(binding.value.node)?.ok_or("its node has left")?;
                return Ok((binding.value, server.value.name));
            }
        }
        Err(format!("no phone of {who} is registered; `fed-node where {who}` shows whether one was refused").into())
    }
}
