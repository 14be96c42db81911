//! Asks for a room's PIN, which therefore appears in no dialplan variable or log.

use std::io;

use async_trait::async_trait;
use fed_core::kinds::Room;

use crate::router::{Handler, Session};

const ATTEMPTS: usize = 3;

pub(super) struct CheckPin;

#[async_trait]
impl Handler for CheckPin {
    async fn handle(&self, session: &mut Session<'_>) -> io::Result<()> {
        let room = session
            .port()
            .local()
            .view()
            .record::<Room>(session.argument())
            .map_err(io::Error::other)?;
        let room = room.ok_or_else(|| io::Error::other(format!("room {:?} does not exist", session.argument())))?;
        let Some(pin) = room.value.pin else {
            return session.set("FED_VERDICT", "allowed").await;
        };
        for _ in 0..ATTEMPTS {
            if session
                .command("GET DATA", &["conf-getpin", "8000", "13"])
                .await?
                .result
                == pin
            {
                return session.set("FED_VERDICT", "allowed").await;
            }
            session.command("STREAM FILE", &["conf-invalidpin", ""]).await?;
        }
        tracing::info!(room = session.argument(), channel = session.channel(), "wrong room PIN");
        session.set("FED_VERDICT", "barred").await
    }
}
