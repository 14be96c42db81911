//! A group or queue calls a member through the dialplan of its home, so do-not-disturb, busy and forwards apply. Only a
//! phone may answer, or a mailbox would take the call from the other members.

use std::{io, time::Duration};

use async_trait::async_trait;
use fed_core::{
    ids::Number,
    kinds::{Group, Kind},
};
use tokio::time::sleep;

use super::{NOWHERE, freepbx, keeper::Latest};
use crate::{
    call::{Context, Ending, Handler, Result, Session, Step, Then},
    live::other_half,
};

/// The name of [`Screen`].
pub(super) const SCREEN: &str = "fed-member";

/// The channel that runs the home's dialplan has the call record, so the two before it need none.
const NO_RECORD: &str = "CDR_PROP(disable)";

/// `user~unique id` of the member's call that has led to this channel.
const MEMBER: &str = "FED_MEMBER";

/// The last 40 ms of a stock prompt.
const SHORT_SILENCE: [&str; 3] = ["silence/1", "", "7680"];

const POLL: Duration = Duration::from_millis(40);

/// The dialplan runs behind a Local channel, whose answer [`Screen`] holds back. It passes a hold on, so that a room
/// which the call reaches later gets no music.
pub(super) async fn ring(cx: &mut Context<'_>, context: &str, number: &str) -> Result<Step> {
    if Latest::for_call(cx.services).await.freepbx.is_some() {
        freepbx::block_mailboxes(cx).await?;
    }
    cx.set("_TRANSFER_CONTEXT", NOWHERE).await?;
    cx.set(NO_RECORD, "1").await?;
    cx.set(&format!("__{MEMBER}"), &format!("{}~{}", cx.argument, cx.unique_id()))
        .await?;
    let dial = format!(
        "Dial(Local/{number}@{context}/nm,,grU(fed-session^{SCREEN}^{}))",
        cx.unique_id()
    );
    Ok(Step::Execute(dial, Then::ask("fed-visit/ended", Ending::FAILED)))
}

/// Whether a member's home forwards a group's call to a group of that member, which would ring all the others once more.
/// The argument is the number.
pub(super) async fn returns_to_group(cx: &mut Context<'_>) -> Result<bool> {
    let ([member], snapshot) = (cx.read([MEMBER]).await?, cx.map());
    let Some(((user, call), number)) = member.rsplit_once('~').zip(Number::new(cx.argument.as_str()).ok()) else {
        return Ok(false);
    };
    let Some(record) = snapshot
        .view()
        .record_of_number(&number)?
        .filter(|of| of.kind == Group::NAME)
    else {
        return Ok(false);
    };
    let group = snapshot.view().record::<Group>(&record.id)?;
    // After the answer it is a transfer.
    Ok(
        group.is_some_and(|of| of.value.member.iter().any(|member| member == user))
            && cx.read([&format!("IMPORT({call},CHANNEL(state))")]).await? != ["Up"],
    )
}

/// Runs on the Local channel once the dialplan has answered it. The parameter is the caller's unique id.
pub(super) struct Screen;

/// Whether to connect the caller; `None` while the dialplan may still call somebody.
fn verdict([status, peer, application, has_hung_up]: [&str; 4]) -> Option<bool> {
    let is_mailbox = application.eq_ignore_ascii_case("VoiceMail");
    let is_connected = status == "ANSWER" || !peer.is_empty();
    (is_connected || is_mailbox || has_hung_up != "0").then_some(is_connected && !is_mailbox)
}

#[async_trait]
impl Handler for Screen {
    async fn handle(&self, session: &mut Session<'_>) -> io::Result<()> {
        let (half, caller) = (other_half(session.channel()).unwrap_or_default(), session.parameter(0));
        let own = ["DIALSTATUS", "BRIDGEPEER", "CHANNEL(appname)"].map(|name| format!("${{IMPORT({half},{name})}}|"));
        let question = own.concat() + &format!("${{IMPORT({caller},CHANNEL(checkhangup))}}");
        session.set("GOSUB_RESULT", "BUSY").await?;
        session.set(NO_RECORD, "1").await?;
        loop {
            let answer = session.evaluate(&question).await?;
            let mut values = answer.split('|');
            match verdict([(); 4].map(|()| values.next().unwrap_or_default())) {
                Some(true) => return session.set("GOSUB_RESULT", "").await,
                // `VoiceMail` misses a hangup while it waits for the first audio, and would store an empty message.
                Some(false) => return session.command("STREAM FILE", &SHORT_SILENCE).await.map(drop),
                None => sleep(POLL).await,
            }
        }
    }

    fn is_privileged(&self) -> bool {
        false
    }
}
