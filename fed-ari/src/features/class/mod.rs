//! Service classes: checks what a device dials, forwards or transfers.

use fed_core::{call::Call, route::Caller, services::admit};

use crate::call::{Context, Feature, Result, Step, entry};

pub(super) const FEATURE: Feature =
    Feature::new(&[entry!("fed-class/check", check).unprivileged()]).with_dialplan(&[include_str!("class.conf")]);

/// Reads the local replica: the check precedes every call, and must not add a round trip to the leader.
async fn check(cx: &mut Context<'_>) -> Result<Step> {
    let (source, nobody) = (cx.source().await?, Caller::default());
    let live = cx.router.live(cx.channel_name());
    let mut call = Call::new(cx.services.port.here(), &nobody, &cx.argument);
    (call.actor, call.origin, call.address) = (source.device, source.origin, source.address);
    call.live = Some(&live);
    let Some(verdict) = admit(&cx.map().view(), &call)?.filter(|verdict| !verdict.allowed) else {
        return Ok(Step::Goto("allowed".to_owned()));
    };
    tracing::info!(dialled = ?call.dialled, why = verdict.reason, "call barred");
    Ok(Step::Goto("barred".to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::call::testing::{Office, Script};

    #[tokio::test]
    async fn the_class_of_whoever_diverted_the_call_applies() {
        let office = Office::new();
        office.put("class", "local", r#"{"allow":["1XXX"]}"#);
        office.edit_user("ann", |ann| ann.service_class = Some("local".to_owned()));
        for (mut script, number, label) in [
            (Script::of("ann"), "1002", "allowed"),
            (Script::of("ann"), "5550100", "barred"),
            (Script::of("cat"), "5550100", "allowed"),
            (
                Script::of("cat").with("BLINDTRANSFER", "PJSIP/ann-00000002"),
                "5550100",
                "barred",
            ),
        ] {
            assert_eq!(
                office.call(&mut script, "fed-class/check", number).await,
                Step::Goto(label.to_owned())
            );
        }
    }
}
