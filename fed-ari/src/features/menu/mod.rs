//! Voice menus. A menu runs at the server where the call is, from its local replica and its own copy of the greeting.

use std::time::Duration;

use fed_core::{
    call::{Destination, Origin},
    features::menu::Menu,
    kinds::Kind,
};

use crate::{
    call::{Context, Ending, Feature, Result, Step, entry},
    live::{self, Note},
};

pub(super) const FEATURE: Feature = Feature::new(&[entry!(Menu::NAME, run).unprivileged()]);

/// The pause that ends a typed number.
const BETWEEN_KEYS: Duration = Duration::from_secs(3);

const GOODBYE: Ending = Ending::say("vm-goodbye");

async fn run(cx: &mut Context<'_>) -> Result<Step> {
    let menu: Menu = cx.record()?;
    cx.answer().await?;
    cx.note(Note::Step(live::Kind::Menu, cx.argument.clone()));
    // Without its greeting, a caller cannot know the keys.
    if let Some(greeting) = cx.sound(&menu.greeting)? {
        for _ in 0..=menu.retries {
            let Some(key) = cx
                .wait_for_key(Some(&greeting), Some(Duration::from_secs(menu.timeout)))
                .await?
            else {
                continue;
            };
            let typed = rest_of_number(cx, &menu, key).await?;
            match choice(cx, &menu, &typed).await? {
                Some(to) => {
                    cx.note(Note::Step(live::Kind::Key, typed));
                    return cx.follow_choice(to).await;
                }
                None => {
                    cx.note(Note::Step(live::Kind::InvalidKey, typed));
                    cx.announce("pbx-invalid").await?;
                }
            }
        }
    }
    match &menu.fallback {
        Some(to) => cx.pass_on(Destination::parse(to), Origin::Inbound, GOODBYE).await,
        None => Ok(Step::End(GOODBYE)),
    }
}

/// An edge node has to fetch the user first.
async fn choice(cx: &Context<'_>, menu: &Menu, typed: &str) -> Result<Option<Destination>> {
    let full = menu.with_prefix(&cx.map().view(), typed)?;
    for number in [typed].into_iter().chain(full.as_deref()).filter(|_| typed.len() > 1) {
        if let Some(fetched) = cx.services.port.lookup(number).await
            && let Some(to) = menu.choice(&fetched.view(), typed)?
        {
            return Ok(Some(to));
        }
    }
    Ok(menu.choice(&cx.map().view(), typed)?)
}

/// Reads keys for as long as they may continue a number. `#` ends it.
async fn rest_of_number(cx: &mut Context<'_>, menu: &Menu, first: char) -> Result<String> {
    let mut typed = first.to_string();
    while menu.awaits_more(&cx.map().view(), cx.services.port.here(), &typed)? {
        match cx.wait_for_key(None, Some(BETWEEN_KEYS)).await? {
            None | Some('#') => break,
            Some(key) => typed.push(key),
        }
    }
    Ok(typed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::call::testing::{Office, Script};

    fn office(more: &str) -> (Office, String) {
        let office = Office::new();
        let greeting = office.add_sound("hello");
        office.put("room", "r", r#"{"number":["500"]}"#);
        office.put(
            "menu",
            "main",
            &format!(r#"{{"greeting":"hello","key":["1=1003","2=room:r"],"retries":1{more}}}"#),
        );
        (office, greeting)
    }

    fn route(to: &str) -> Step {
        Step::Route(Destination::parse(to), Origin::Inbound)
    }

    #[tokio::test]
    async fn a_wrong_key_repeats_the_greeting_and_a_right_one_resets_the_passes() {
        let (office, greeting) = office("");
        let mut script = Script::of("ann").with("FED_FORWARDS", "111").pressing("72");
        assert_eq!(office.call(&mut script, "menu", "main").await, route("room:r"));
        assert_eq!(script.heard, [&greeting, "pbx-invalid", &greeting]);
        assert_eq!(script.get("FED_FORWARDS"), "");
        assert_eq!(
            office
                .call(&mut Script::of("ann").pressing("1002"), "menu", "main")
                .await,
            route("1003")
        );
    }

    #[tokio::test]
    async fn direct_dialling_reaches_users_only() {
        let (office, _) = office(r#","direct_dial":true"#);
        for (keys, expected) in [
            ("1002", route("1002")),
            ("1 ", route("1003")),
            ("1#", route("1003")),
            ("500", Step::End(GOODBYE)),
            ("*97", Step::End(GOODBYE)),
        ] {
            assert_eq!(
                office.call(&mut Script::of("ann").pressing(keys), "menu", "main").await,
                expected,
                "{keys}"
            );
        }
    }

    #[tokio::test]
    async fn a_caller_may_omit_the_prefix_of_the_menus_site() {
        let (office, _) = office("");
        office.put("site", "ten", r#"{"prefix":"10"}"#);
        for (site, keys, expected) in [
            (r#","site":"ten""#, "02", route("1002")),
            (r#","site":"ten""#, "1002", route("1002")),
            (r#","site":"ten""#, "09", Step::End(GOODBYE)),
            ("", "02", Step::End(GOODBYE)),
        ] {
            office.put(
                "menu",
                "main",
                &format!(r#"{{"greeting":"hello","direct_dial":true{site}}}"#),
            );
            let step = office.call(&mut Script::of("ann").pressing(keys), "menu", "main").await;
            assert_eq!(step, expected, "{site} {keys}");
        }
    }

    #[tokio::test]
    async fn a_silent_caller_cannot_circle_for_ever() {
        let (office, _) = office(r#","fallback":"menu:main""#);
        let mut script = Script::of("ann");
        for _ in 0..5 {
            assert_eq!(office.call(&mut script, "menu", "main").await, route("menu:main"));
        }
        assert_eq!(office.call(&mut script, "menu", "main").await, Step::End(GOODBYE));
        assert_eq!(script.heard.len(), 12);
    }
}
