//! Answers `fed-class`.

use std::io;

use async_trait::async_trait;
use fed_core::{
    ids::DeviceId,
    route::Caller,
    services::{Call, Origin, admit},
};

use crate::router::{Handler, Session};

/// Parameters: the device; `dial`, `forward` or `transfer`; the number.
pub(super) struct Check;

#[async_trait]
impl Handler for Check {
    fn is_privileged(&self) -> bool {
        false
    }

    async fn handle(&self, session: &mut Session<'_>) -> io::Result<()> {
        let verdict = if is_allowed(session)? { "allowed" } else { "barred" };
        session.set("FED_VERDICT", verdict).await
    }
}

/// Reads the local replica: the check precedes every call, and must not add a round trip to the leader.
fn is_allowed(session: &Session<'_>) -> io::Result<bool> {
    let (port, caller, live) = (
        session.port(),
        Caller::default(),
        session.router.live(session.channel()),
    );
    let mut call = Call::new(port.here(), &caller, session.parameter(2));
    call.actor = Some(DeviceId::new(session.parameter(0)).map_err(io::Error::other)?);
    call.origin = match session.parameter(1) {
        "forward" => Origin::Forwarded,
        "transfer" => Origin::Transferred,
        _ => Origin::Dialled,
    };
    call.live = Some(&live);
    match admit(&port.local().view(), &call).map_err(io::Error::other)? {
        Some(verdict) if !verdict.allowed => {
            tracing::info!(dialled = ?call.dialled, why = verdict.reason, "call barred");
            Ok(false)
        }
        _ => Ok(true),
    }
}
