//! `room participants|mute|unmute|kick`. The other verbs of `room` are those of every record kind.

use clap::{Args, Subcommand};
use fed_core::kinds::{Kind, Room, Schema};
use fed_node_admin::client::{Client, records};
use fed_node_base::{Failure, Outcome};
use fed_proto::client as pb;
use fed_proto::client::rooms_client::RoomsClient;

use super::sql::Rows;
use crate::cli::change::Intent;
use crate::cli::output::{Rendered, print};
use crate::cli::table;

#[derive(Debug, Subcommand)]
pub(crate) enum RoomCommand {
    /// List who is in a room
    #[command(after_help = "Example:\n  fed-node room participants board")]
    Participants {
        /// Name of the room
        name: String,
    },
    /// Mute a participant, or all but the moderators
    #[command(after_help = "Example:\n  fed-node room mute board all")]
    Mute(Target),
    /// Unmute a participant, or all
    #[command(after_help = "Example:\n  fed-node room unmute board 1001")]
    Unmute(Target),
    /// Remove a participant from a room, or all
    #[command(after_help = "Example:\n  fed-node room kick board 1001")]
    Kick(Target),
}

#[derive(Debug, Args)]
pub(crate) struct Target {
    /// Name of the room
    name: String,
    /// Caller's number, channel id, or `all`
    participant: String,
}

pub(in crate::cli) fn extend(root: clap::Command) -> clap::Command {
    table::extend_at(root, &[Room::NAME], RoomCommand::augment_subcommands)
}

pub(in crate::cli) fn select(matches: &clap::ArgMatches) -> Option<RoomCommand> {
    table::subcommand(matches, Room::NAME)
}

pub(crate) async fn run(client: &Client, command: RoomCommand, intent: Intent) -> Outcome {
    let (action, done, Target { name, participant }) = match command {
        RoomCommand::Participants { name } => {
            records::get(client, Schema::of::<Room>(), &name).await?;
            let sql = "SELECT caller_number AS number, caller_name AS name, moderator, waiting, muted, duration, channel_id \
                       FROM room_members WHERE room = ? ORDER BY duration DESC";
            return Rows::query(client, sql, &[&name]).await?.print(intent.output);
        }
        RoomCommand::Mute(target) => ("mute", "muted", target),
        RoomCommand::Unmute(target) => ("unmute", "unmuted", target),
        RoomCommand::Kick(target) => ("remove", "removed", target),
    };
    if intent.dry_run {
        return Err(Failure::usage(
            "this command has no --dry-run: `room participants` shows who is there",
        ));
    }
    let request = pb::ControlRoomRequest {
        room: name,
        action: action.to_owned(),
        participant,
    };
    let count = RoomsClient::new(client.channel())
        .control_room(request)
        .await?
        .into_inner()
        .participants;
    let (text, data) = (
        format!("participants {done}: {count}"),
        serde_json::json!({ "participants": count }),
    );
    print(intent.output, &Rendered { text, data })
}
