//! The leg to a user's mobile. The planner adds it to the stage that rings the user.

use fed_core::{features::mobile::Mobile, ids::Number};

use crate::{
    call::{Context, Feature, Result, Step, entry},
    live::Note,
};

pub(super) const FEATURE: Feature =
    Feature::new(&[entry!("fed-mobile/s", ring)]).with_dialplan(&[include_str!("mobile.conf")]);

/// Runs after the delay, and sets what `fed-outside` needs.
async fn ring(cx: &mut Context<'_>) -> Result<Step> {
    let (snapshot, id) = (cx.map(), cx.user.clone().ok_or("no user")?);
    let (Some(user), Some(mobile)) = (
        snapshot.view().user(&id)?,
        snapshot.view().record::<Mobile>(id.as_str())?,
    ) else {
        return Ok(Step::Goto("end".to_owned()));
    };
    let Ok(outside) = mobile.value.outside(&snapshot.view(), &user.value)? else {
        return Ok(Step::Goto("end".to_owned()));
    };
    let number = user.value.numbers.first().map_or(id.as_str(), Number::as_str);
    for (name, value) in [
        ("__FED_MOBILE", outside.number.as_str()),
        ("__FED_OUTSIDE", &outside.context),
        ("__FED_DIVERTED", outside.by.as_ref().map_or("", Number::as_str)),
        ("CONNECTEDLINE(name,i)", &user.value.display_name),
        ("CONNECTEDLINE(num)", number),
    ] {
        cx.set(name, value).await?;
    }
    cx.note(Note::DialsMobile);
    Ok(Step::Goto("ring".to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::call::testing::{Office, Script};

    #[tokio::test]
    async fn the_mobile_is_dialled_in_the_users_name_if_the_class_allows_it() {
        let (office, mut script) = (Office::new(), Script::of("bob"));
        office.add_trunk();
        office.put("outbound-route", "all", r#"{"pattern":["555XXXX"],"trunk":["t"]}"#);
        office.put("mobile", "bob", r#"{"number":"5550100","delay":4}"#);
        assert_eq!(
            office.call(&mut script, "fed-mobile/s", "").await,
            Step::Goto("ring".to_owned())
        );
        let set = ["FED_MOBILE", "FED_OUTSIDE", "FED_DIVERTED", "CONNECTEDLINE(num)"].map(|name| script.get(name));
        assert_eq!(set, ["5550100", "fed-outbound", "1002", "1002"]);
        let routed = office.route(Script::of("ann"), "1002").await;
        assert!(
            routed.get("FED_DIAL_1").ends_with("&Local/bob~4@fed-mobile/n"),
            "{}",
            routed.get("FED_DIAL_1")
        );
        assert_eq!(routed.get("FED_TIMEOUT_1"), "30", "the stanzas are older");
        let current = Script::of("ann").with("DIALPLAN_EXISTS(fed-mobile-timer)", "1");
        let routed = office.route(current, "1002").await;
        assert_eq!(routed.get("FED_TIMEOUT_1"), "45");
        assert!(routed.get("FED_OPTIONS").contains("b(fed-mobile-timer^leg^1(30))"));
        let from_mobile = office
            .route(Script::of("line").with("CALLERID(num)", "5550100"), "1002")
            .await;
        assert!(!from_mobile.get("FED_DIAL_1").contains("fed-mobile"));

        office.put("class", "local", r#"{"allow":["1XXX"]}"#);
        office.edit_user("bob", |bob| bob.service_class = Some("local".to_owned()));
        assert_eq!(
            office.call(&mut script, "fed-mobile/s", "").await,
            Step::Goto("end".to_owned())
        );
        assert!(
            !office
                .route(Script::of("ann"), "1002")
                .await
                .get("FED_DIAL_1")
                .contains("fed-mobile")
        );
    }
}
