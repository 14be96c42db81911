//! Feature codes that change a user's settings.

use fed_core::services::{ChangeError, Service, change};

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
        cx.commit(|view| Ok((change(view, &user, service, number)?, ()))).await
    };
    let mut stored = store(cx, &cx.argument).await?;
    if matches!(stored, Err(ChangeError::NeedsNumber)) {
        let number = cx.read_number("vm-enter-num-to-call").await?;
        stored = store(cx, &number).await?;
    }
    Ok(Step::End(Ending::say(match (stored, service) {
        (Ok(()), Service::QueueLogin) => "agent-loginok",
        (Ok(()), Service::QueueLogout) => "agent-loggedoff",
        (Ok(()), _) if service == Service::QueueResume || cx.handler.ends_with("-off") => "de-activated",
        (Ok(()), _) => "activated",
        (Err(ChangeError::Store(error)), _) => return Err(error.into()),
        (Err(why), _) => {
            tracing::info!(%user, action = cx.handler, %why, "feature code refused");
            "pbx-invalid"
        }
    })))
}

#[cfg(test)]
mod tests {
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
}
