//! The call features, one folder each: its records, and its part of a call's plan.
//!
//! `docs/internals/adding-a-feature.md` describes how to add one.

pub mod ban;
pub mod blocklist;
pub(crate) mod class;
pub(crate) mod codes;
pub mod desk;
pub(crate) mod group;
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

use crate::kinds::{self, Schema};

/// The feature level that introduced paging, mobiles, blocklists and recording.
pub(crate) const LEVEL: u32 = 11;

/// Every record kind, in the order of the help.
pub(crate) fn registry() -> Vec<Schema> {
    vec![
        Schema::new::<kinds::Profile>(),
        Schema::new::<kinds::DeviceOptions>(),
        Schema::new::<kinds::Iax2Secret>(),
        Schema::new::<class::Class>(),
        Schema::new::<codes::FeatureCodes>(),
        Schema::new::<group::Group>(),
        Schema::new::<parking::ParkingLot>(),
        Schema::new::<pickup::PickupGroup>(),
        Schema::new::<page::PageGroup>(),
        Schema::new::<sound::Sound>(),
        Schema::new::<music::Music>(),
        Schema::new::<queue::Queue>(),
        Schema::new::<room::Room>(),
        Schema::new::<menu::Menu>(),
        Schema::new::<schedule::Schedule>(),
        Schema::new::<codes::UserOptions>(),
        Schema::new::<mobile::Mobile>(),
        Schema::new::<blocklist::Blocklist>(),
        Schema::new::<blocklist::UserBlocklist>(),
        Schema::new::<kinds::Assignment>(),
        Schema::new::<kinds::Domain>(),
        Schema::new::<voicemail::Mailbox>(),
        Schema::new::<voicemail::SmtpServer>(),
        Schema::new::<trunk::Provider>(),
        Schema::new::<trunk::Trunk>(),
        Schema::new::<outbound::OutboundRoute>(),
        Schema::new::<inbound::InboundRoute>(),
        Schema::new::<recording::RecordingPolicy>(),
        Schema::new::<site::Site>(),
        Schema::new::<site::Location>(),
        Schema::new::<phone::Provisioning>(),
        Schema::new::<phone::Phone>(),
        Schema::new::<desk::DeskLogin>(),
        Schema::new::<ban::BanPolicy>(),
        Schema::new::<ban::Ban>(),
        Schema::new::<voicemail::VoiceMessage>(),
        Schema::new::<voicemail::VoicemailReceipts>(),
        Schema::new::<crate::call::hosting::HostReturns>(),
        #[cfg(test)]
        Schema::new::<kinds::tests::Room>(),
    ]
}
