//! A call from a home to another server: the caller keeps what it has in a call to an extension, and the other
//! party gains none of it.

use fed_core::{ids::DeviceId, route::Cause};

use super::{NOWHERE, keeper::Latest, member, placement::caller_keys};
use crate::{
    ami::{Ami, text::endpoint},
    call::{Context, Ending, Result, Source, Step},
    live::Change,
    names::node_of_channel,
    runtime::Services,
};

/// The argument is the number.
pub(super) async fn prepare(cx: &mut Context<'_>) -> Result<Step> {
    if member::returns_to_group(cx).await? {
        return Ok(Step::End(Ending::cause(Cause::Loop.q850())));
    }
    let found = Latest::for_call(cx.services).await;
    let [guest, transfers] = cx.read([Source::GUEST, "TRANSFER_CONTEXT"]).await?;
    let name = match node_of_channel(cx.channel_name()) {
        Some(_) => guest,
        None => endpoint(cx.channel_name()).unwrap_or_default().to_owned(),
    };
    let mut keys = String::new();
    if DeviceId::new(name.as_str()).is_ok() {
        let [context] = cx.read([&format!("PJSIP_ENDPOINT({name},context)")]).await?;
        keys.extend(found.keys.get(&context).cloned());
        // The channel is about to leave that context.
        if transfers.is_empty() && !keys.is_empty() {
            cx.set("TRANSFER_CONTEXT", &context).await?;
        }
    }
    if let Some(edition) = found.freepbx {
        let allowed = caller_keys(&edition.prepare_caller(cx, &cx.argument.clone()).await?);
        keys.retain(|key| allowed.contains(key));
    }
    if !keys.is_empty() {
        cx.set("BRIDGE_FEATURES", &keys).await?;
    }
    Ok(Step::Goto("9001".to_owned()))
}

/// A `Dial` with option `T` lets its caller transfer. That must not include another server's party whom this home's
/// dialplan sends through a Local channel, which inherits no `TRANSFER_CONTEXT`, or whom a phone transfers to it.
pub(super) async fn withhold_transfers(services: &Services) -> Result {
    let is_meant = |change: &Change| match change {
        Change::State(name) => name.starts_with("Local/") && name.ends_with(";2"),
        Change::Sent(name, _) => node_of_channel(name).is_some(),
        _ => false,
    };
    let withhold = async |ami: Ami, change: Change| {
        let (name, is_barred) = match change {
            Change::Sent(name, _) => (name.clone(), ami.variable(&name, Source::GUEST).await?.is_empty()),
            Change::State(name) => match services.calls(|model| model.entered_before(&name)) {
                Some(caller) => (name, ami.variable(&caller, "TRANSFER_CONTEXT").await? == NOWHERE),
                None => return Ok(()),
            },
            _ => return Ok(()),
        };
        if is_barred {
            ami.set_variable(&name, "TRANSFER_CONTEXT", NOWHERE).await?;
        }
        Ok(())
    };
    services.react_to_calls(is_meant, withhold).await
}
