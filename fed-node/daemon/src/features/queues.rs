//! The table of queue members.

use fed_ari::services::Services;
use fed_core::ids::UserId;
use fed_core::kinds::{Queue, Schema};
use fed_core::kv::StoreError;
use fed_core::map::MapView;
use fed_core::presence::Lamp;
use fed_core::records::Role;
use fed_core::services::{hosts, logged_in};

use super::Feature;
use crate::service::sql::{Column, LiveTable, Row, row};

pub(super) const FEATURE: Feature = Feature::new(&[]).with_tables(&[QUEUE_MEMBERS]);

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
