//! What a blocked caller hears. The planner decides who is blocked, and the codes are settings like others.

use crate::call::{Ending, Feature, Step, entry};

pub(super) const FEATURE: Feature =
    Feature::new(&[entry!("fed-feature/blocked", async |_| Ok(Step::End(BLOCKED))).unprivileged()]);

const BLOCKED: Ending = Ending {
    prompts: "ss-noservice",
    ..Ending::BARRED
};

#[cfg(test)]
mod tests {
    use super::*;
    use crate::call::testing::{Office, Script};

    async fn is_blocked(office: &Office, endpoint: &str, [number, presentation]: [&str; 2], dialled: &str) -> bool {
        let script = Script::of(endpoint)
            .with("CALLERID(num)", number)
            .with("CALLERID(num-pres)", presentation);
        let routed = office.route(script.with("CHANNEL(state)", "Ring"), dialled).await;
        routed.get("FED_DIAL_1").starts_with("fed-feature/blocked")
    }

    #[tokio::test]
    async fn the_federation_blocks_only_outside_callers() {
        let office = Office::new();
        office.put("blocklist", "spam", r#"{"caller":["+1900.","1001"],"withheld":true}"#);
        for (endpoint, caller, expected) in [
            ("line", ["19005550100", "allowed"], true),
            ("line", ["+19005550100", "allowed"], true),
            ("line", ["15550100", "allowed"], false),
            ("line", ["15550100", "prohib"], true),
            ("line", ["anonymous", "allowed"], true),
            ("ann", ["1001", "prohib"], false),
        ] {
            assert_eq!(
                is_blocked(&office, endpoint, caller, "1002").await,
                expected,
                "{caller:?}"
            );
        }
        assert_eq!(
            office.call(&mut Script::of("line"), "fed-feature/blocked", "").await,
            Step::End(BLOCKED)
        );
    }

    #[tokio::test]
    async fn a_user_blocks_and_unblocks_by_code_and_only_for_that_user() {
        let office = Office::new();
        for (action, keys, prompt, blocked) in [
            ("block", "1001#", "activated", [true, false]),
            ("block", "0#", "activated", [true, true]),
            ("unblock", "1001#", "de-activated", [false, true]),
            ("unblock", "1001#", "pbx-invalid", [false, true]),
        ] {
            let step = office
                .call(
                    &mut Script::of("bob").pressing(keys),
                    &format!("fed-feature/{action}"),
                    "",
                )
                .await;
            assert_eq!(step, Step::End(Ending::say(prompt)));
            for (caller, expected) in [["1001", "allowed"], ["", "prohib"]].into_iter().zip(blocked) {
                assert_eq!(
                    is_blocked(&office, "ann", caller, "1002").await,
                    expected,
                    "{action} {keys}"
                );
                assert!(!is_blocked(&office, "ann", caller, "1003").await);
            }
        }
    }
}
