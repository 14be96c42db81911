//! Gives a party the music of the other party, who may hold it. A hold from another server does not name a class.

use fed_core::kinds::{Music, Schema};

use crate::{
    ami::Ami,
    call::Result,
    live::{Change, End, Path},
    names::{PREFIX, node_of_channel},
    render::{is_foreign_music, music_of},
    runtime::Services,
};

pub(super) async fn follow(services: &Services) -> Result {
    let is_new_party = |change: &_| match change {
        Change::Bridged(path) => !path.is_first,
        change => matches!(change, Change::PartyChanged(_)),
    };
    let choose = async |ami: Ami, change: Change| {
        let has_music = services.port.local().view().record_count(Schema::of::<Music>())? > 0;
        match change.path().filter(|_| has_music) {
            Some(path) => choose(services, &ami, path).await,
            None => Ok(()),
        }
    };
    services.react_to_calls(is_new_party, choose).await
}

async fn choose(services: &Services, ami: &Ami, path: &Path) -> Result {
    for (holder, channels) in path.sides() {
        let class = match (
            holder,
            holder.device().filter(|_| node_of_channel(channels[0]).is_some()),
        ) {
            (_, Some(device)) => {
                let snapshot = services.port.lookup(device.as_str()).await;
                music_of(&snapshot.unwrap_or_else(|| services.port.local()).view(), &device)?
            }
            // A phone at this server names its class itself.
            (End::Party(_), None) => None,
            _ => continue,
        };
        // Any channel that faces the holder may be the one that plays the music.
        for listener in channels.into_iter().skip(1).step_by(2) {
            let own = ami.variable(listener, "CHANNEL(musicclass)").await?;
            if !is_foreign_music(&own) && class.as_ref() != Some(&own).filter(|own| own.starts_with(PREFIX)) {
                let class = class.as_deref().unwrap_or_default();
                ami.set_variable(listener, "CHANNEL(musicclass)", class).await?;
            }
        }
    }
    Ok(())
}
