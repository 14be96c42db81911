//! The call features, one folder each: its handlers, what it provisions, and the dialplan that it needs without fed-node.
//!
//! `docs/internals/adding-a-feature.md` describes how to add one.

pub(crate) mod ban;
mod blocklist;
pub(crate) mod check;
mod class;
mod codes;
mod desk;
pub(crate) mod findings;
pub(crate) mod floating;
pub(crate) mod home;
mod hosting;
mod inbound;
mod menu;
mod mobile;
mod music;
pub(crate) mod outbound;
mod page;
mod parking;
pub(crate) mod phone;
mod pickup;
pub(crate) mod quality;
pub(crate) mod queue;
mod reconnect;
pub(crate) mod recording;
mod room;
mod schedule;
pub(crate) mod site;
pub(crate) mod sound;
mod texts;
mod transfer;
pub(crate) mod trunk;
pub(crate) mod voicemail;

use crate::{
    call::Feature,
    client::AriClient,
    runtime::{Fault, extensions, link},
};

pub(crate) static ALL: &[Feature] = &[
    crate::call::BASE,
    ban::FEATURE,
    blocklist::FEATURE,
    check::FEATURE,
    class::FEATURE,
    codes::FEATURE,
    desk::FEATURE,
    findings::FEATURE,
    floating::FEATURE,
    home::FEATURE,
    hosting::FEATURE,
    inbound::FEATURE,
    menu::FEATURE,
    mobile::FEATURE,
    music::FEATURE,
    outbound::FEATURE,
    page::FEATURE,
    parking::FEATURE,
    phone::FEATURE,
    pickup::FEATURE,
    quality::FEATURE,
    queue::FEATURE,
    reconnect::FEATURE,
    recording::FEATURE,
    room::FEATURE,
    schedule::FEATURE,
    site::FEATURE,
    sound::FEATURE,
    texts::FEATURE,
    transfer::FEATURE,
    trunk::FEATURE,
    voicemail::FEATURE,
];

/// Removes the trunks, routes and numbers from the Asterisk of a node that has left, which would otherwise stay registered.
pub(crate) async fn withdraw(ari: &AriClient) {
    let removed = async {
        trunk::withdraw_sip(ari).await?;
        if let Some(ami) = link::connect(ari).await? {
            trunk::withdraw_iax(&ami).await?;
            outbound::withdraw(&ami).await?;
            extensions::withdraw(&ami).await?;
            ban::withdraw(ari).await?;
        }
        Ok::<_, Fault>(())
    };
    if let Err(error) = removed.await {
        tracing::warn!(%error, "failed to remove the trunks: delete fed-iax-trunks.conf and restart Asterisk");
    }
}

/// Removes what the Asterisk of a home has gained. Unlike [`withdraw`], it needs the client's store.
pub(crate) async fn withdraw_home(ari: &AriClient) {
    let removed = async {
        match link::connect(ari).await? {
            Some(ami) => home::withdraw(ari, &ami).await,
            None => Ok(()),
        }
    };
    if let Err(error) = removed.await {
        tracing::warn!(%error, "failed to remove the other servers' numbers: run `fed-node asterisk-config --remove`");
    }
}
