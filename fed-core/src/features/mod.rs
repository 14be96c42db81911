//! The call features, one folder each: its [`Declaration`], its records, and its part of a call's plan.
//!
//! `docs/internals/adding-a-feature.md` describes how to add one.

pub mod ban;
pub mod blocklist;
pub(crate) mod class;
pub(crate) mod codes;
mod declaration;
pub mod desk;
mod echo;
pub mod floating;
pub(crate) mod group;
pub mod home;
pub(crate) mod inbound;
pub mod menu;
pub mod mobile;
pub(crate) mod music;
pub(crate) mod outbound;
pub mod page;
pub(crate) mod parking;
pub mod phone;
pub(crate) mod pickup;
pub(crate) mod queue;
pub(crate) mod reconnect;
pub mod recording;
pub(crate) mod room;
pub(crate) mod schedule;
pub mod site;
pub(crate) mod sound;
pub(crate) mod texts;
pub(crate) mod trunk;
pub(crate) mod voicemail;

pub(crate) use self::declaration::{AtEdges, Declaration, Permission};
use crate::kinds::{self, Schema};

/// The feature level that introduced paging, mobiles, blocklists and recording.
pub(crate) const LEVEL: u32 = 11;

/// The level of display names, of a menu's site, and of a phone's model, placement and administrator's password.
pub(crate) const DETAILS_LEVEL: u32 = 13;

/// The display name of a group, queue or menu.
pub(crate) const DISPLAY_NAME: crate::kinds::Field = crate::kinds::Field::new(
    "name",
    crate::kinds::FieldType::Text,
    DETAILS_LEVEL,
    "Display name, for the console and lamp keys",
);

/// Every feature, in the order of its kinds in the help. Companions are deleted in this order, so it is frozen.
const ALL: &[Declaration] = &[
    Declaration::new(&[
        || Schema::new::<kinds::Profile>(AtEdges::All),
        || Schema::new::<kinds::DeviceOptions>(AtEdges::WithOwner),
        || Schema::new::<kinds::Iax2Secret>(AtEdges::WithOwner),
    ]),
    class::FEATURE,
    codes::FEATURE,
    group::FEATURE,
    parking::FEATURE,
    pickup::FEATURE,
    page::FEATURE,
    sound::FEATURE,
    music::FEATURE,
    queue::FEATURE,
    room::FEATURE,
    schedule::FEATURE,
    codes::USER_OPTIONS,
    mobile::FEATURE,
    blocklist::FEATURE,
    Declaration::new(&[
        || Schema::new::<kinds::Assignment>(AtEdges::WithOwner),
        || Schema::new::<kinds::Domain>(AtEdges::All),
    ]),
    voicemail::FEATURE,
    trunk::FEATURE,
    outbound::FEATURE,
    inbound::FEATURE,
    recording::FEATURE,
    site::FEATURE,
    menu::FEATURE,
    phone::FEATURE,
    desk::FEATURE,
    ban::FEATURE,
    texts::FEATURE,
    voicemail::MESSAGES,
    home::FEATURE,
    floating::FEATURE,
    echo::FEATURE,
    Declaration::new(&[|| Schema::new::<crate::call::hosting::HostReturns>(AtEdges::All)]),
    #[cfg(test)]
    Declaration::new(&[|| Schema::new::<kinds::tests::Room>(AtEdges::All)]),
];

pub(crate) fn registry() -> Vec<Schema> {
    ALL.iter()
        .flat_map(|feature| feature.kinds)
        .map(|kind| kind())
        .collect()
}

pub(crate) fn all_codes() -> impl Iterator<Item = &'static codes::Code> {
    ALL.iter().flat_map(|feature| feature.codes)
}

const PERMISSION_COUNT: usize = {
    let (mut count, mut feature) = (0, 0);
    while feature < ALL.len() {
        count += ALL[feature].permissions.len();
        feature += 1;
    }
    count
};

/// A constant, because the description of a class's fields lists them.
const PERMISSIONS: [Permission; PERMISSION_COUNT] = {
    let (mut all, mut count, mut feature) = ([Permission::new("", 0); PERMISSION_COUNT], 0, 0);
    while feature < ALL.len() {
        let own = ALL[feature].permissions;
        all.split_at_mut(count).1.split_at_mut(own.len()).0.copy_from_slice(own);
        (count, feature) = (count + own.len(), feature + 1);
    }
    all
};

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_declarations_agree_with_their_kinds_and_codes() {
        for schema in kinds::all().iter().filter(|schema| schema.at_edges != AtEdges::Nothing) {
            let follows_owner = matches!(schema.at_edges, AtEdges::WithOwner | AtEdges::WrittenForOwner);
            assert_eq!(follows_owner, schema.owner.is_some(), "{}", schema.name);
        }
        let entries = kinds::all().iter().filter_map(|schema| schema.entry?.feature);
        for needed in all_codes().filter_map(|code| code.feature).chain(entries) {
            assert!(PERMISSIONS.contains(&needed), "{} is not declared", needed.name);
        }
        for name in class::FEATURES {
            assert!(PERMISSIONS.iter().any(|declared| declared.name == name), "{name}");
        }
    }
}
