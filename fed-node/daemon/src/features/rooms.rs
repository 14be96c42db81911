//! Lists, mutes and removes the participants of rooms. Every member is asked, because a room can be split.

use std::sync::Arc;
use std::time::Duration;

use fed_ari::ami::{Action, Packet};
use fed_ari::services::Services;
use fed_ari::services::{PeerRequest, Senders};
use fed_core::kinds::{Room, Schema};
use fed_core::records::Role;
use fed_node_base::records::convert::BadRequest;
use fed_proto::client as pb;
use futures::future::join_all;

use super::Feature;
use super::api::api;
use crate::server::http::api::routes::{Verb, route};
use crate::service::error::refused;
use crate::service::records::lookup::found;
use crate::service::sql::{Column, LiveTable, Row, is_idle_without_ami, list_over_ami, redacted, row, unescaped};
use crate::service::{ApiService, Caller, ServiceError, ServiceResult};

pub(super) const FEATURE: Feature = Feature::new(&[ROOMS])
    .with_routes(&[route(Verb::Post, "/v1/rooms/control", "ControlRoom")])
    .with_tables(&[ROOM_MEMBERS])
    .serving_peers(serve);

api! {
    ROOMS = rooms_server::{Rooms, RoomsServer} {}
    ControlRoom: control_room(pb::ControlRoomRequest) -> pb::ControlRoomReply, Operator, Audited;
}

const SERVICE: PeerRequest<[String; 3], u32> = PeerRequest::new("room-control", Senders::Members);
const TIMEOUT: Duration = Duration::from_secs(5);
const ALL: &str = "all";
/// Each action with its name in AMI.
const ACTIONS: [(&str, &str); 3] = [
    ("mute", "ConfbridgeMute"),
    ("unmute", "ConfbridgeUnmute"),
    ("remove", "ConfbridgeKick"),
];

/// The participants of the federation's rooms at this server, each with the id of its room.
async fn participants(services: &Services) -> Result<Vec<(String, Packet)>, String> {
    let mut all = Vec::new();
    for room in list_over_ami(services, Action::new("ConfbridgeListRooms"), "ConfbridgeListRooms").await? {
        let name = room.get("Conference");
        if let Some(id) = name.strip_prefix("fed-") {
            let members = list_over_ami(
                services,
                Action::new("ConfbridgeList").with("Conference", name),
                "ConfbridgeList",
            );
            all.extend(members.await?.into_iter().map(|member| (id.to_owned(), member)));
        }
    }
    Ok(all)
}

fn serve(services: &Arc<Services>) {
    let shared = Arc::clone(services);
    services.peers.handle(SERVICE, move |_, request| {
        let services = Arc::clone(&shared);
        async move { control(&services, request).await }
    });
}

/// Returns how many participants at this server were affected.
async fn control(services: &Services, [room, action, who]: [String; 3]) -> Result<u32, String> {
    let (Some(ami), Some((_, name))) = (services.ami(), ACTIONS.iter().find(|(known, _)| *known == action)) else {
        return Ok(0);
    };
    let mut count = 0;
    for (_, member) in participants(services).await?.iter().filter(|(id, _)| *id == room) {
        let is_meant = match who.as_str() {
            ALL => action != "mute" || member.get("Admin") != "Yes",
            _ => [member.get("CallerIDNum"), member.get("Uniqueid")].contains(&who.as_str()),
        };
        let request = Action::new(name)
            .with("Conference", member.get("Conference"))
            .with("Channel", member.get("Channel"));
        // The participant may just have left.
        count += u32::from(is_meant && ami.send(request).await.is_ok());
    }
    Ok(count)
}

impl ApiService {
    pub(crate) async fn control_room(
        &self,
        caller: &Caller,
        request: pb::ControlRoomRequest,
    ) -> ServiceResult<pb::ControlRoomReply> {
        let run = async {
            let pb::ControlRoomRequest {
                room,
                action,
                participant,
            } = request;
            Schema::of::<Room>().reference(&room).map_err(|why| refused(&why))?;
            if ACTIONS.iter().all(|(known, _)| *known != action) {
                return Err(BadRequest::field("the request", "action", "must be mute, unmute or remove").into());
            }
            if !(1..=150).contains(&participant.len()) || !participant.bytes().all(|c| c.is_ascii_graphic()) {
                return Err(
                    BadRequest::field("the request", "participant", "must be a number, a channel id or all").into(),
                );
            }
            let stored = self.read(pb::Consistency::Local as i32, false, |reader| {
                reader.view.record_body(Schema::of::<Room>(), &room)
            });
            found("room", &room, stored.await?)?;
            self.0.door.did(
                &caller.who,
                &format!("requested in room {room}: {action} {participant}"),
            );
            let (services, request) = (&self.0.services, [&room, &action, &participant].map(String::clone));
            let asked = services
                .members()
                .into_iter()
                .map(|node| services.peers.ask(node, SERVICE, &request, TIMEOUT));
            let replies = join_all(asked).await;
            match (
                replies.iter().flatten().sum(),
                replies.into_iter().find_map(Result::err),
            ) {
                (0, Some(error)) => Err(ServiceError::failed_precondition(format!(
                    "{participant} was not found, but not every node answered: {error}"
                ))),
                (0, None) if participant == ALL => {
                    Err(ServiceError::not_found(format!("room {room} has nobody to {action}")))
                }
                (0, None) => Err(ServiceError::not_found(format!(
                    "room {room} has no participant {participant}"
                ))),
                (participants, _) => Ok(pb::ControlRoomReply { participants }),
            }
        };
        self.call(caller, "ControlRoom", run).await
    }
}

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
