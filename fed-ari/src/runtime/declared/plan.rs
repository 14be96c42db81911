//! What a feature declares, and the steps from what Asterisk holds to that. Pure.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::client::ObjectType;

pub(crate) type Options = Vec<(&'static str, String)>;

/// What is written as a whole, in the order of creation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Part {
    /// With the auth and aor of the same name, if any.
    Endpoint,
    Registration,
    Identify,
}

/// A part, the id of what it belongs to, and a digest of its content. Nothing is updated in place, which Asterisk would
/// merge or ignore. Earlier releases have left these in Asterisk as JSON.
pub(crate) type Item = (Part, String, String);

/// The objects of a part, in the order of creation. A registration has no [`ObjectType`].
pub(crate) type Objects = Vec<(Option<ObjectType>, Options)>;

/// For each item, its objects and then their fallbacks for an Asterisk that rejects an option.
pub(crate) type Declaration = BTreeMap<Item, Vec<Objects>>;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Step {
    Delete(Item),
    /// The provider challenges the final REGISTER, which needs the auth.
    AwaitUnregistration,
    Create(Item),
    /// Delete it unless a part with the same id could not be created, so that calls are accepted during a DNS outage.
    Retire(Item),
}

/// `name` is an item's name in Asterisk. An item whose successor has another name stays until that exists.
pub(super) fn plan(written: &[Item], wanted: &Declaration, name: fn(&Item) -> String) -> Vec<Step> {
    let stale = || written.iter().filter(|item| !wanted.contains_key(*item));
    let is_in_the_way = |old: &&Item| wanted.keys().any(|new| new.0 == old.0 && name(new) == name(old));
    let registrations = stale().filter(|item| item.0 == Part::Registration);
    let mut steps = Vec::from_iter(registrations.cloned().map(Step::Delete));
    if !steps.is_empty() {
        steps.push(Step::AwaitUnregistration);
    }
    let others = stale().filter(|item| item.0 != Part::Registration);
    let (replaced, retired): (Vec<_>, Vec<_>) = others.partition(is_in_the_way);
    steps.extend(replaced.into_iter().cloned().map(Step::Delete));
    steps.extend(
        wanted
            .keys()
            .filter(|item| !written.contains(item))
            .cloned()
            .map(Step::Create),
    );
    steps.extend(retired.into_iter().rev().cloned().map(Step::Retire));
    steps
}

#[cfg(test)]
mod tests {
    use super::*;

    fn items(text: &str) -> Vec<Item> {
        let item = |word: &str| {
            let part = [Part::Endpoint, Part::Registration, Part::Identify]["eri".find(&word[..1]).expect("a part")];
            (part, word[1..2].to_owned(), word[2..].to_owned())
        };
        text.split_whitespace().map(item).collect()
    }

    #[test]
    fn nothing_is_deleted_before_it_has_to_be() {
        let name: fn(&Item) -> String = |(part, id, digest)| match part {
            Part::Identify => format!("{id}-{digest}"),
            _ => id.clone(),
        };
        for (case, written, wanted, expected) in [
            ("unchanged", "ea1 ra1 ia1", "ea1 ra1 ia1", ""),
            ("new", "", "ia1 ra1 ea1", "+ea1 +ra1 +ia1"),
            (
                "a new password",
                "ea1 ra1 ia1",
                "ea2 ra2 ia1",
                "-ra1 wait -ea1 +ea2 +ra2",
            ),
            ("a new address", "ea1 ia1", "ea1 ia2", "+ia2 ~ia1"),
            ("removed", "ea1 ra1 ia1 eb1", "eb1", "-ra1 wait ~ia1 ~ea1"),
            ("repaired", "ra1 ia1", "ea1 ra1 ia1", "+ea1"),
        ] {
            let wanted = items(wanted).into_iter().map(|item| (item, Vec::new())).collect();
            let show = |step: Step| {
                let (sign, (part, id, digest)) = match step {
                    Step::AwaitUnregistration => return "wait".to_owned(),
                    Step::Delete(item) => ('-', item),
                    Step::Create(item) => ('+', item),
                    Step::Retire(item) => ('~', item),
                };
                format!("{sign}{}{id}{digest}", ['e', 'r', 'i'][part as usize])
            };
            let steps = Vec::from_iter(plan(&items(written), &wanted, name).into_iter().map(show));
            assert_eq!(steps.join(" "), expected, "{case}");
        }
    }

    #[test]
    fn the_inventory_of_an_earlier_release_is_read() {
        let stored = r#"[["Endpoint","a","1"],["Registration","a","2"],["Identify","a","3"]]"#;
        assert_eq!(
            serde_json::from_str::<Vec<Item>>(stored).expect("JSON"),
            items("ea1 ra2 ia3")
        );
    }
}
