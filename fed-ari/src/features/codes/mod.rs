//! Feature codes that change a user's settings.

use fed_core::services::{ChangeError, Service, change, untoggled};

use crate::call::{Context, Ending, Feature, Result, Step, entry};

pub(super) const FEATURE: Feature = Feature::new(&[entry!("fed-feature/*", set)]);

async fn set(cx: &mut Context<'_>) -> Result<Step> {
    let (Some(user), Some(service)) = (cx.user.clone(), Service::at(&cx.handler)) else {
        return Err("a feature code needs FED_USER and the name of an action".into());
    };
    cx.answer().await?;
    let store = async |cx: &Context<'_>, number: &str| {
        // A partial map must hold the forward's target.
        cx.services.port.lookup(number).await;
        let changed = cx.services.commit(|view| {
            let (service, number) = untoggled(view, user.as_str(), service, number)?;
            Ok((change(view, &user, service, number)?, service))
        });
        changed.await
    };
    let mut stored = store(cx, &cx.argument).await?;
    if matches!(stored, Err(ChangeError::NeedsNumber)) {
        let number = cx.read_number("vm-enter-num-to-call").await?;
        stored = store(cx, &number).await?;
    }
    Ok(Step::End(Ending::say(match stored {
        Ok(Service::QueueLogin) => "agent-loginok",
        Ok(Service::QueueLogout) => "agent-loggedoff",
        Ok(Service::QueueResume | Service::Unblock) => "de-activated",
        Ok(_) if cx.handler.ends_with("-off") => "de-activated",
        Ok(_) => "activated",
        Err(ChangeError::Store(error)) => return Err(error.into()),
        Err(why) => {
            tracing::info!(%user, action = cx.handler, %why, "feature code refused");
            "pbx-invalid"
        }
    })))
}

#[cfg(test)]
mod tests {
    use fed_core::presence::Lamp;

    use super::*;
    use crate::call::testing::{Office, Script};

    #[tokio::test]
    async fn a_forward_asks_for_a_missing_number_and_confirms_only_what_it_stored() {
        let office = Office::new();
        for (action, keys, prompt, forward) in [
            ("on", "1002#", "activated", Some("1002")),
            ("on", "1001#", "pbx-invalid", Some("1002")),
            ("off", "", "de-activated", None),
        ] {
            let handler = format!("fed-feature/forward-always-{action}");
            let step = office.call(&mut Script::of("ann").pressing(keys), &handler, "").await;
            assert_eq!(step, Step::End(Ending::say(prompt)));
            assert_eq!(office.user("ann").forwards.always.map(String::from).as_deref(), forward);
        }
    }

    #[tokio::test]
    async fn a_toggle_acts_only_for_its_own_member_and_its_lamp_follows() {
        let office = Office::new();
        office.put("queue", "q", r#"{"number":["600"],"member":["ann","bob"]}"#);
        office.put(
            "feature-codes",
            "own",
            r#"{"codes":{"queue-toggle":"*43","pause-toggle":"*44"}}"#,
        );
        for (action, keys, prompt, lit) in [
            ("queue", "1001*600", "agent-loggedoff", [false, false]),
            ("queue", "1002*600", "pbx-invalid", [false, false]),
            ("queue", "", "agent-loginok", [true, false]),
            ("pause", "1001", "activated", [true, true]),
            ("pause", "1001", "de-activated", [true, false]),
        ] {
            let step = office
                .call(&mut Script::of("ann"), &format!("fed-feature/{action}-toggle"), keys)
                .await;
            assert_eq!(step, Step::End(Ending::say(prompt)));
            let lamp = |name| Lamp::of_code(&office.map.snapshot().view(), name, |_| None).expect("reads");
            assert_eq!(
                ["*431001*600", "*441001"].map(|name| lamp(name) == Some(Lamp::InUse)),
                lit,
                "{action} {keys}"
            );
            assert_eq!(lamp("*441003"), None);
        }
    }
}
