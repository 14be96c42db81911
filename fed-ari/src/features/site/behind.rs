//! Keeps [`BEHIND`] up to date as the parties of a call change.

use crate::{
    ami::Ami,
    call::{
        Result,
        behind::{BEHIND, has_sites, place_of},
    },
    live::{Change, End, Path},
    names::node_of_channel,
    runtime::Services,
};

pub(super) async fn follow(services: &Services) -> Result {
    let locate = async |ami: Ami, change: Change| match change.path() {
        Some(path) if has_sites(&services.port.local().view()) => locate(services, &ami, path).await,
        _ => Ok(()),
    };
    services.react_to_calls(|change| change.path().is_some(), locate).await
}

async fn locate(services: &Services, ami: &Ami, path: &Path) -> Result {
    // An open end is about to get its next party.
    let is_news = |end: &End| matches!(end, End::Party(_)) || !path.is_first && *end != End::Open;
    for (end, channels) in path.sides().into_iter().filter(|(end, _)| is_news(end)) {
        let node = node_of_channel(channels[0]);
        let value = match end.device() {
            Some(device) => place_of(
                &services.port.local().view(),
                &device,
                node.unwrap_or(services.port.here()),
            )?,
            None => None,
        };
        for channel in channels.into_iter().step_by(2).skip(usize::from(node.is_none())) {
            ami.set_variable(channel, BEHIND, value.as_deref().unwrap_or_default())
                .await?;
        }
    }
    Ok(())
}
