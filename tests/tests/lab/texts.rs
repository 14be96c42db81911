//! Text messages.

use anyhow::{Result, ensure};

use crate::runner::{Case, at_edge, gate};
use crate::support::{DEADLINE, Roles};
use crate::topologies::OFFICE;

pub(crate) fn cases() -> Vec<Case> {
    vec![
        at_edge().both(a_text_reaches_every_device_or_is_reported),
        gate(&OFFICE).both(a_text_reaches_every_device_or_is_reported),
    ]
}

fn a_text_reaches_every_device_or_is_reported(t: &Roles<'_>) -> Result<()> {
    let (ann, bob, away) = (
        t.user("ann", t.near, "")?,
        t.user("bob", t.far, "")?,
        t.offline_user("cid", "")?,
    );
    let mobile = t.device(&bob, t.near)?;
    let syntax = " Grüße :) 12:30, 5% ${EXTEN} $[1+1] \"a\\b; }(\r\n\r\nEvent: Hangup 📞 ";
    for text in [syntax, &":".repeat(1_000)] {
        ensure!(ann.phone.send_text(ann.server, &bob.number, text)? == 202);
        for device in [&bob, &mobile] {
            let message = device.phone.wait_request("MESSAGE", "", DEADLINE)?;
            let from = message.uri_in("From").unwrap_or_default();
            ensure!(
                message.body == text && from.starts_with(&format!("sip:{}@", ann.number)),
                "{message:?}"
            );
        }
    }
    for (to, text, why) in [
        (&away.number, "hello", "offline"),
        (&t.number(), "hello", "no such user"),
        (&bob.number, &"x".repeat(1_100), "too long"),
    ] {
        ann.phone.send_text(ann.server, to, text)?;
        ann.phone.wait_request("MESSAGE", why, DEADLINE)?;
    }
    Ok(())
}
