//! Asks for a room's PIN, which therefore appears in no dialplan variable or log.

use std::{io, time::Instant};

use async_trait::async_trait;
use fed_core::{kinds::Room, kv::StoreError};
use parking_lot::Mutex;

use super::guesses::{Guesser, Guesses, Verdict};
use crate::router::{Handler, Session};

/// In one call.
const ATTEMPTS: usize = 3;

#[derive(Default)]
pub(super) struct CheckPin(Mutex<Guesses>);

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
        let guesser = guesser(session, pin).map_err(io::Error::other)?;
        for _ in 0..ATTEMPTS {
            let guess = session.command("GET DATA", &["conf-getpin", "8000", "13"]).await?;
            // Silence is no guess.
            let verdict = match guess.result.as_str() {
                "" | "-1" => Verdict::Wrong,
                digits => self.0.lock().check(&guesser, digits, Instant::now()),
            };
            match verdict {
                Verdict::Correct => return session.set("FED_VERDICT", "allowed").await,
                Verdict::Wrong => session.command("STREAM FILE", &["conf-invalidpin", ""]).await?,
                Verdict::Locked => {
                    tracing::warn!(
                        room = guesser.room,
                        channel = session.channel(),
                        "too many wrong room PINs"
                    );
                    session.command("STREAM FILE", &["please-try-call-later", ""]).await?;
                    return session.set("FED_VERDICT", "barred").await;
                }
            };
        }
        tracing::info!(room = session.argument(), channel = session.channel(), "wrong room PIN");
        session.set("FED_VERDICT", "barred").await
    }
}

fn guesser(session: &Session<'_>, pin: String) -> Result<Guesser, StoreError> {
    // The name of any endpoint looks like a device id, also a trunk's.
    let device = match session.device() {
        Some(id) => session.port().local().view().device(&id)?.map(|_| id),
        None => None,
    };
    let room = session.argument().to_owned();
    Ok(Guesser { room, pin, device })
}
