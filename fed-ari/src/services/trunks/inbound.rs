//! Answers `fed-in`.

use std::{io, sync::Arc};

use async_trait::async_trait;
use fed_core::{
    kv::StoreError,
    trunks::{Destination, Inbound, LocalTime},
};
use jiff::{Timestamp, tz::TimeZone};

use super::{
    limit::{Counted, admit},
    line::Line,
};
use crate::{
    router::{Handler, Session},
    services::Services,
};

/// The time in an IANA time zone; `None` if this host's database lacks it.
pub fn local_time(zone: &str) -> Option<LocalTime> {
    let now = TimeZone::get(zone).ok()?.to_datetime(Timestamp::now());
    Some(LocalTime::new(
        (now.year() as u16, now.month() as u16, now.day() as u16),
        now.weekday().to_monday_zero_offset() as u8,
        now.hour() as u16 * 60 + now.minute() as u16,
    ))
}

/// Parameters: the trunk, and the user parts of the request URI and of `To`.
pub(super) struct Receive(pub(super) Arc<Services>);

/// `Err` holds the reason for refusing the call.
fn decide(session: &Session<'_>, line: &Line) -> Result<Result<Destination, String>, StoreError> {
    let (snapshot, requested) = (session.port().local(), session.parameter(1));
    // A provider that calls the registered contact names the DID in `To`, or not at all.
    let numbers = match requested == line.username() || requested == "s" {
        true => vec![
            session.parameter(2),
            requested,
            line.trunk.caller_id.as_deref().unwrap_or_default(),
        ],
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
        if let Some(Inbound { id, to, .. }) = Inbound::find(&snapshot.view(), did, clock)? {
            return Ok(to
                .fault(&snapshot.view())?
                .map_or(Ok(to), |fault| Err(format!("inbound-route {id}: {fault}"))));
        }
    }
    Ok(Err(
        "no inbound route has this DID: see `fed-node inbound-route add`".to_owned()
    ))
}

#[async_trait]
impl Handler for Receive {
    async fn handle(&self, session: &mut Session<'_>) -> io::Result<()> {
        let Some(line) = Line::find(&*self.0.port, session.parameter(0)).map_err(io::Error::other)? else {
            return session.set("FED_VERDICT", "unknown").await;
        };
        let (verdict, argument) = match decide(session, &line).map_err(io::Error::other)? {
            Ok(Destination::Internal(name)) => ("internal", name),
            Ok(Destination::Mailbox(user)) => ("mailbox", user),
            Ok(Destination::Forward(number)) => ("forward", number),
            Ok(_) => ("closed", String::new()),
            Err(why) => {
                let (did, to) = (session.parameter(1), session.parameter(2));
                tracing::info!(trunk = line.id, did, to, why, "inbound call refused");
                return session.set("FED_VERDICT", "unknown").await;
            }
        };
        let admitted = admit(&self.0, session, Counted::Trunk, &line.id, line.trunk.max_channels).await?;
        session.set("FED_ARG", &argument).await?;
        session
            .set("FED_VERDICT", if admitted { verdict } else { "full" })
            .await
    }
}
