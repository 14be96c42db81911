//! A phone that is away transfers at the server where it is. Its channels at home then have another party behind them,
//! who must neither keep its extension busy nor gain its rights.

use std::time::Duration;

use tokio::time::sleep;

use super::{NOWHERE, freepbx};
use crate::{
    ami::{Action, Ami},
    call::{Result, Source},
    live::Change,
    runtime::Services,
};

/// Set on the channel of a stand-in contact whose call continues without it.
pub(super) const IS_TAKEN: &str = "FED_IS_TAKEN";

/// A party that hangs up also leaves its bridge first.
const HANG_UP: Duration = Duration::from_millis(300);

pub(super) async fn follow(services: &Services) -> Result {
    let check = async |ami: Ami, change: Change| {
        for name in change.path().into_iter().flat_map(|path| &path.channels) {
            if services.calls(|model| model.has_lost_visitor(name)) {
                sleep(HANG_UP).await;
                release(services, &ami, name).await?;
            }
        }
        Ok(())
    };
    services.react_to_calls(|change| change.path().is_some(), check).await
}

async fn release(services: &Services, ami: &Ami, name: &str) -> Result {
    if !services.update_calls(|model| model.forget_lost_visitor(name)) {
        return Ok(());
    }
    let (extension, leg) = services.calls(|model| {
        let extension = model.channel(name).and_then(|channel| channel.partner.clone());
        (extension, model.peer(name).map(str::to_owned))
    });
    let rights = [
        ("TRANSFER_CONTEXT", NOWHERE),
        (Source::GUEST, ""),
        freepbx::CANNOT_TRANSFER,
    ];
    for (variable, value) in rights {
        ami.set_variable(extension.as_deref().unwrap_or(name), variable, value)
            .await?;
    }
    // A page has no single other party to take over.
    let extension = extension.filter(|extension| services.calls(|model| model.peer(extension).is_some()));
    let Some((extension, leg)) = extension.zip(leg) else {
        return Ok(());
    };
    ami.set_variable(name, IS_TAKEN, "1").await?;
    ami.set_variable(&leg, "FED_HANDLER", "fed-pull/here").await?;
    ami.set_variable(&leg, "FED_ARG", extension.trim_start_matches("PJSIP/"))
        .await?;
    ami.set_variable(&leg, "TRANSFER_CONTEXT", NOWHERE).await?;
    ami.send(redirect(&leg)).await?;
    Ok(())
}

/// Makes a channel run the handler that its variables name.
pub(super) fn redirect(channel: &str) -> Action {
    let action = Action::new("Redirect")
        .with("Channel", channel)
        .with("Context", "fed-service");
    action.with("Exten", "s").with("Priority", "run")
}
