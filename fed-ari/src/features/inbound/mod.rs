//! Calls from providers.

mod shared;

use fed_core::{
    call::{Destination, Origin},
    map::MapView,
    trunks::Inbound,
};

use super::{
    site,
    trunk::{Counted, Line, admit},
};
use crate::{
    call::{Context, Ending, Feature, Result, Step, entry},
    live::{Kind, Note},
    runtime::{Services, local_time},
};

pub(super) const FEATURE: Feature = Feature::new(&[
    entry!("fed-in/s", receive),
    entry!("fed-in/shared", shared::identify),
    entry!("fed-in/unreached", unreached),
])
.with_dialplan(&[include_str!("inbound.conf")]);

async fn receive(cx: &mut Context<'_>) -> Result<Step> {
    let [trunk, did, to, caller, presentation] = cx
        .read(["FED_TRUNK", "FED_DID", "FED_TO", "CALLERID(num)", "CALLERID(num-pres)"])
        .await?;
    let Some(line) = Line::find(&*cx.services.port, &trunk)? else {
        return Ok(Step::End(Ending::UNKNOWN));
    };
    // For a call that `shared` has not seen, such as a relayed one. The contact names the account.
    let is_called = |other: &Line| {
        other.trunk.username.as_ref() == Some(&did) && other.provider.sources() == line.provider.sources()
    };
    let line = match is_called(&line) {
        true => line,
        false => Line::all_here(&*cx.services.port)?
            .into_iter()
            .find(is_called)
            .unwrap_or(line),
    };
    if line.trunk.disabled {
        return Ok(Step::End(Ending::FAILED));
    }
    let shown = line.trunk.inbound_number(&caller);
    if shown != caller {
        cx.set("CALLERID(num)", &shown).await?;
        // The provider gets the number back as it sent it, if the call is forwarded from this server.
        cx.set("__FED_RECEIVED", &caller).await?;
    }
    cx.note(Note::Caller {
        trunk: line.id.clone(),
        number: shown,
        is_withheld: presentation.starts_with("prohib"),
    });
    let decided = destination(Some(cx.services), &cx.map().view(), &line, &did, &to)?;
    route(cx, &line, &did, decided).await
}

/// The dispatcher's call back has not reached its endpoint, so the inbound route applies.
async fn unreached(cx: &mut Context<'_>) -> Result<Step> {
    let [trunk, did, to] = cx.read(["FED_TRUNK", "FED_DID", "FED_TO"]).await?;
    let Some(line) = Line::find(&*cx.services.port, &trunk)? else {
        return Ok(Step::End(Ending::FAILED));
    };
    let decided = destination(None, &cx.map().view(), &line, &did, &to)?;
    route(cx, &line, &did, decided).await
}

/// Where a call goes, and its DID; or the reason for refusing it.
type Decided = std::result::Result<(Step, String), String>;

async fn route(cx: &mut Context<'_>, line: &Line, did: &str, decided: Decided) -> Result<Step> {
    cx.note(Note::Step(
        Kind::Inbound,
        decided.as_ref().map_or(did, |(_, matched)| matched).to_owned(),
    ));
    // A dispatcher's call back is counted, but not limited.
    let limit = match decided {
        Ok((Step::Route(Destination::Phone(_), _) | Step::Send { .. }, _)) => {
            cx.set(site::IS_EMERGENCY, "1").await.map(|()| 0)?
        }
        _ => line.trunk.max_channels,
    };
    Ok(match decided {
        Ok((step, matched)) if admit(cx, Counted::Trunk, &line.id, limit).await? => {
            if matched != did {
                cx.set("CALLERID(dnid)", &matched).await?;
            }
            step
        }
        Ok(_) => {
            cx.note(Note::Routed(format!("refused: the trunk {} is full", line.id), None));
            Step::End(Ending::BUSY)
        }
        Err(why) => {
            let [to] = cx.read(["FED_TO"]).await?;
            tracing::info!(trunk = line.id, did, to, why, "inbound call refused");
            cx.note(Note::Routed(format!("refused: {why}"), None));
            Step::End(Ending::UNKNOWN)
        }
    })
}

/// Decides by the user parts of the request URI and of `To` or the trunk's `did_header`. With `services`, a dispatcher's
/// call back takes precedence.
fn destination(
    services: Option<&Services>,
    view: &MapView<'_>,
    line: &Line,
    requested: &str,
    to: &str,
) -> Result<Decided> {
    // A provider that calls the registered contact names the DID in `To`, or not at all.
    let numbers = match requested == line.username() || requested == "s" {
        true => vec![to, requested, line.trunk.caller_id.as_deref().unwrap_or_default()],
        false if line.trunk.did_header.is_some() => vec![to, requested],
        false => vec![requested],
    };
    let clock = |zone: &str| {
        let now = local_time(zone);
        if now.is_none() {
            tracing::warn!(zone, "opening hours are ignored: install tzdata on this host");
        }
        now
    };
    for did in numbers {
        if let Some(services) = services
            && let Some(caller) = site::called_back(services, view, did)?
        {
            let step = match caller {
                site::Caller::Device(device) => Step::Route(Destination::Phone(device.into()), Origin::Inbound),
                site::Caller::Endpoint(node, name) => Step::Send {
                    node,
                    context: site::ENDPOINT,
                    argument: name.into(),
                    then: site::UNREACHED,
                },
            };
            return Ok(Ok((step, did.to_owned())));
        }
        if let Some(Inbound { id, to, .. }) = Inbound::find(view, did, clock)? {
            return Ok(match to.fault(view)? {
                None => Ok((Step::Route(to, Origin::Inbound), did.to_owned())),
                Some(fault) => Err(format!("inbound-route {id}: {fault}")),
            });
        }
    }
    Ok(Err(
        "no inbound route has this DID: see `fed-node inbound-route add`".to_owned()
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::call::testing::{Office, Script};

    #[tokio::test]
    async fn only_a_did_of_a_route_leads_anywhere() {
        let office = Office::new();
        office.add_trunk();
        office.put("inbound-route", "main", r#"{"did":["5550100"],"to":"1002"}"#);
        let routed = Step::Route(Destination::parse("1002"), Origin::Inbound);
        for (did, to, expected) in [
            ("5550100", "", &routed),
            ("s", "5550100", &routed),
            ("1002", "5550100", &Step::End(Ending::UNKNOWN)),
        ] {
            let mut script = Script::of("fed-line-t")
                .with("FED_TRUNK", "t")
                .with("FED_DID", did)
                .with("FED_TO", to);
            assert_eq!(office.call(&mut script, "fed-in/s", "").await, *expected);
        }
    }
}
