//! The night switch code. The planner evaluates schedules, and the busy lamps show their state.

use fed_core::{kinds::Schedule, kv::StoreError};

use crate::{
    call::{Context, Ending, Feature, Result, Step, entry},
    runtime::local_time,
};

pub(super) const FEATURE: Feature = Feature::new(&[entry!("fed-feature/night-switch", toggle)]);

async fn toggle(cx: &mut Context<'_>) -> Result<Step> {
    cx.answer().await?;
    let stored = cx.services.commit(|view| {
        let (put, is_open) = Schedule::toggle(view, &cx.argument, local_time)?.ok_or(None::<StoreError>)?;
        Ok((put.into(), is_open))
    });
    Ok(Step::End(Ending::say(match stored.await? {
        Ok(is_open) => {
            tracing::info!(user = ?cx.user, keys = cx.argument, is_open, "night switch toggled");
            if is_open { "de-activated" } else { "activated" }
        }
        Err(None) => "pbx-invalid",
        Err(Some(error)) => return Err(StoreError::into(error)),
    })))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::call::testing::{Office, Script};

    #[tokio::test]
    async fn the_code_closes_and_reopens_and_refuses_an_invalid_time() {
        let office = Office::new();
        office.put(
            "schedule",
            "day",
            r#"{"open_to":"1001","number":["800"],"time_zone":"UTC"}"#,
        );
        for (keys, prompt, is_forced) in [
            ("800", "activated", true),
            ("", "de-activated", false),
            ("800*2500", "pbx-invalid", false),
            ("800*0800", "activated", true),
        ] {
            let step = office
                .call(&mut Script::of("ann"), "fed-feature/night-switch", keys)
                .await;
            assert_eq!(step, Step::End(Ending::say(prompt)), "{keys}");
            let schedule = office
                .map
                .snapshot()
                .view()
                .record::<Schedule>("day")
                .expect("exists")
                .expect("exists")
                .value;
            assert_eq!(schedule.switch.is_some(), is_forced, "{keys}");
        }
    }
}
