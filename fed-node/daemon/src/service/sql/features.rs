//! The per-server tables of queue members, room participants and recordings.

use std::sync::Arc;

use fed_ari::services::Services;
use fed_core::ids::UserId;
use fed_core::kinds::{Queue, Schema};
use fed_core::kv::StoreError;
use fed_core::map::MapView;
use fed_core::presence::Lamp;
use fed_core::records::Role;
use fed_core::services::{hosts, logged_in};

use super::catalog::row;
use super::channel::{redacted, unescaped};
use super::live::is_idle_without_ami;
use super::protocol::Row;
use super::{Column, LiveTable};
use crate::service::rooms::participants;

pub(super) const TABLES: &[LiveTable] = &[QUEUE_MEMBERS, ROOM_MEMBERS, RECORDINGS];

const QUEUE_MEMBERS: LiveTable = LiveTable {
    name: "queue_members",
    help: "The members of each queue, at the server that hosts it",
    role: Role::Reader,
    columns: &[
        Column::text("id", "The queue and the user, joined by /"),
        Column::text("queue", "Id of the queue"),
        Column::text("user", "Id of the member"),
        Column::integer("priority", "1 rings first"),
        Column::text(
            "state",
            "logged out, paused, ringing, in a call, offline, do not disturb or free",
        ),
    ],
    rows: |services| Box::pin(async move { queue_members(&services).map_err(|why| why.to_string()) }),
};

const ROOM_MEMBERS: LiveTable = LiveTable {
    name: "room_members",
    help: "The participants of each room, at the server that hosts it",
    role: Role::Reader,
    columns: &[
        Column::text("channel_id", "The participant's channel"),
        Column::text("room", "Id of the room"),
        Column::text("caller_number", "Caller ID number"),
        Column::text("caller_name", "Caller ID name"),
        Column::integer("moderator", "1 for a moderator"),
        Column::integer("waiting", "1 while the participant waits for a moderator"),
        Column::integer("muted", "1 if the participant is muted"),
        Column::integer("duration", "Seconds since the channel was answered"),
    ],
    rows: |services| Box::pin(room_members(services)),
};

const RECORDINGS: LiveTable = LiveTable {
    name: "recordings",
    help: "Finished recordings of calls, at the server that has their audio",
    role: Role::Operator,
    columns: &[
        Column::text("id", "For `fed-node recording save`"),
        Column::integer("started", "Seconds since 1970"),
        Column::integer("seconds", "Length of the audio"),
        Column::text("call_id", "As in cdr"),
        Column::text("policy", "Id of the recording policy"),
        Column::text("kind", "user, queue or trunk"),
        Column::text("subject", "Id of the user, queue or trunk for which it began"),
        Column::text("number", "Number of the party on that side"),
        Column::text("other_number", "Number of the other party"),
    ],
    rows: |services| Box::pin(recordings(services)),
};

fn queue_members(services: &Services) -> Result<Vec<Row>, Box<dyn std::error::Error>> {
    let (snapshot, mut rows) = (services.port.local(), Vec::new());
    let view = snapshot.view();
    for (id, record) in view.records::<Queue>()? {
        if hosts(&view, &Schema::of::<Queue>().reference(&id)?)?.first() != Some(&services.port.here()) {
            continue;
        }
        let (queue, present) = (&record.value, logged_in(&view, &id, &record.value)?);
        for member in &queue.member {
            let state = match present.iter().find(|(user, _)| user == member) {
                None => "logged out",
                Some((_, true)) => "paused",
                Some((_, false)) => activity(services, &view, &UserId::new(member)?)?,
            };
            rows.push(row![
                format!("{id}/{member}"),
                id.as_str(),
                member.as_str(),
                queue.priority_of(member),
                state
            ]);
        }
    }
    Ok(rows)
}

fn activity(services: &Services, view: &MapView<'_>, user: &UserId) -> Result<&'static str, StoreError> {
    let mut is_registered = false;
    for device in view.phones_of(user)? {
        is_registered |= !view.live_bindings_of(&device)?.is_empty();
    }
    Ok(match Lamp::of_calls(&services.calls_of_user(user)) {
        Some(Lamp::Ringing) => "ringing",
        Some(_) => "in a call",
        None if !is_registered => "offline",
        None if view.user(user)?.is_some_and(|user| user.value.do_not_disturb) => "do not disturb",
        None => "free",
    })
}

async fn room_members(services: Arc<Services>) -> Result<Vec<Row>, String> {
    if is_idle_without_ami(&services).await {
        return Ok(Vec::new());
    }
    let rows = participants(&services).await?.into_iter().map(|(room, member)| {
        let flag = |name| member.get(name) == "Yes";
        row![
            member.get("Uniqueid"),
            room,
            redacted(member.get("CallerIDNum")),
            unescaped(member.get("CallerIDName")),
            flag("Admin"),
            flag("Waiting"),
            flag("Muted"),
            member.get("AnsweredTime").parse::<u64>().ok(),
        ]
    });
    Ok(rows.collect())
}

async fn recordings(services: Arc<Services>) -> Result<Vec<Row>, String> {
    let all = services
        .recordings()
        .await
        .map_err(|why| format!("failed to list the recordings: {why}"))?;
    let rows = all.into_iter().map(|(one, seconds)| {
        row![
            one.id(),
            one.started_ms / 1_000,
            seconds,
            one.call_id,
            one.policy,
            one.kind,
            one.subject,
            one.number,
            one.other_number
        ]
    });
    Ok(rows.collect())
}
