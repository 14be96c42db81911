//! The per-server tables that Asterisk lists over AMI. Application arguments can hold passwords and have no column.

use std::collections::HashMap;
use std::sync::Arc;

use fed_ari::ami::{Action, AmiError, Packet};
use fed_ari::services::Services;
use fed_core::records::Role;
use fed_node_base::time::unix_now;

use super::catalog::row;
use super::channel::{self, present, redacted, unescaped};
use super::protocol::Row;
use super::{Column, LiveTable};

pub(super) const TABLES: &[LiveTable] = &[CHANNELS, BRIDGES, CONTACTS, QUEUE_CALLERS, TRUNK_HEALTH];

const CHANNELS: LiveTable = LiveTable {
    name: "channels",
    help: "The legs of calls in progress",
    role: Role::Reader,
    columns: &[
        Column::text("id", "Asterisk's unique id"),
        Column::text("name", "Channel name"),
        Column::text("call_id", "The same at every server"),
        Column::text("kind", "device, node (a leg between servers), local or other"),
        Column::text("device", "The federation's device on it"),
        Column::text("state", "Down, Ring, Ringing, Up and so on"),
        Column::text("caller_number", "Number of the party on this channel"),
        Column::text("caller_name", "Name of that party"),
        Column::text("connected_number", "Number of the other party"),
        Column::text("connected_name", "Name of the other party"),
        Column::text("dialled", "What the party dialled"),
        Column::text("context", "Dialplan context"),
        Column::text("extension", "Dialplan extension"),
        Column::text("application", "The application that it runs"),
        Column::text("bridge_id", "The bridge that it is in"),
        Column::text("account_code", "Account code"),
        Column::integer("started", "Seconds since 1970"),
        Column::integer("duration", "Seconds since it started"),
        Column::integer("is_origin", "1 for the channel that began the call"),
    ],
    rows: |services| Box::pin(channels(services)),
};

const BRIDGES: LiveTable = LiveTable {
    name: "bridges",
    help: "Asterisk's bridges between channels",
    role: Role::Reader,
    columns: &[
        Column::text("id", "Asterisk's unique id"),
        Column::text("type", "Such as basic or parking"),
        Column::text("technology", "Such as simple_bridge or softmix"),
        Column::text("creator", "Such as ConfBridge"),
        Column::text("name", "The name that its creator gave it"),
        Column::integer("channels", "Number of channels"),
    ],
    rows: |services| Box::pin(bridges(services)),
};

const CONTACTS: LiveTable = LiveTable {
    name: "contacts",
    help: "PJSIP registrations as Asterisk has them",
    role: Role::Reader,
    columns: &[
        Column::text("id", "Asterisk's id"),
        Column::text("device", "The aor, which for the federation's phones is the device id"),
        Column::text("uri", "Contact URI"),
        Column::text("user_agent", "User-Agent header"),
        Column::text("status", "Reachable, Unreachable, NonQualified or Unknown"),
        Column::integer("rtt_ms", "Round trip of the last OPTIONS request"),
        Column::integer("expires", "Seconds since 1970"),
    ],
    rows: |services| Box::pin(contacts(services)),
};

const QUEUE_CALLERS: LiveTable = LiveTable {
    name: "queue_callers",
    help: "Callers who wait in a queue, at the server that hosts it",
    role: Role::Reader,
    columns: &[
        Column::text("channel_id", "The waiting channel"),
        Column::text("queue", "Id of the queue, or its name in queues.conf"),
        Column::integer("position", "1 is next"),
        Column::text("call_id", "The same at every server"),
        Column::text("caller_number", "Caller ID number"),
        Column::text("caller_name", "Caller ID name"),
        Column::integer("wait", "Seconds in the queue"),
    ],
    rows: |services| Box::pin(queue_callers(services)),
};

const TRUNK_HEALTH: LiveTable = LiveTable {
    name: "trunk_health",
    help: "The state of each trunk at each server that runs it",
    role: Role::Reader,
    columns: &[
        Column::text("trunk", "Id of the trunk"),
        Column::text(
            "state",
            "registered, up, unmonitored, pending, rejected, unreachable or failed",
        ),
        Column::integer("owner", "1 if this server owns the registration"),
        Column::integer("channels", "Calls on the trunk at this server"),
        Column::text("problem", "What is wrong, and the remedy"),
    ],
    rows: |services| {
        let trunks = services.trunk_health().into_iter();
        let rows = trunks.map(|one| row![one.trunk, one.state, one.owner, one.channels, one.problem]);
        Box::pin(std::future::ready(Ok(rows.collect())))
    },
};

/// How Asterisk refuses a listing if the module is not loaded, or there is nothing to list.
const EMPTY: [&str; 4] = [
    "Invalid/unknown command",
    "No Contacts found",
    "No active conferences",
    "No Conference by that name",
];

/// The events named `event` in the reply to `action`.
pub async fn list(services: &Services, action: Action, event: &str) -> Result<Vec<Packet>, String> {
    let ami = services
        .ami()
        .ok_or("no AMI connection to its Asterisk; run `fed-node doctor` there")?;
    match ami.list(action).await {
        Ok(packets) => Ok(packets.into_iter().filter(|packet| packet.event() == event).collect()),
        Err(AmiError::Refused { message, .. }) if EMPTY.iter().any(|text| message.starts_with(text)) => Ok(Vec::new()),
        Err(error) => Err(error.to_string()),
    }
}

fn integer(packet: &Packet, header: &str) -> Option<u64> {
    packet.get(header).parse().ok()
}

/// The call id that came from another server.
fn inherited_id(status: &Packet) -> Option<&str> {
    present(status.get("Variable").strip_prefix("FED_CALL=")?)
}

/// Each channel's status and call id, by its unique id.
async fn statuses(services: &Services) -> Result<HashMap<String, (Packet, String)>, String> {
    let mut all = list(services, Action::new("Status").with("Variables", "FED_CALL"), "Status").await?;
    all.retain(|status| !channel::is_helper(status.get("Channel")));
    let inherited: HashMap<String, String> = all
        .iter()
        .filter_map(|status| Some((status.get("Uniqueid").to_owned(), inherited_id(status)?.to_owned())))
        .collect();
    let identified = all.into_iter().map(|status| {
        let (id, linked_id) = (status.get("Uniqueid").to_owned(), status.get("Linkedid"));
        let call = inherited.get(&id).or_else(|| inherited.get(linked_id)).cloned();
        let call = call.unwrap_or_else(|| channel::call_id(services.port.here(), linked_id));
        (id, (status, call))
    });
    Ok(identified.collect())
}

/// Whether Asterisk has no AMI connection, as in `fed-node dev`, but ARI shows that it has no calls to list.
pub(crate) async fn is_idle_without_ami(services: &Services) -> bool {
    match (services.ami(), &services.ari) {
        (None, Some(ari)) => ari.channels().await.is_ok_and(|channels| channels.is_empty()),
        _ => false,
    }
}

async fn channels(services: Arc<Services>) -> Result<Vec<Row>, String> {
    if is_idle_without_ami(&services).await {
        return Ok(Vec::new());
    }
    let all = statuses(&services).await?;
    let (snapshot, now) = (services.port.local(), unix_now());
    let rows = all.into_iter().map(|(id, (status, call_id))| {
        let (name, seconds) = (status.get("Channel"), integer(&status, "Seconds"));
        let device = channel::device(&snapshot.view(), name);
        let is_origin =
            call_id == channel::call_id(services.port.here(), &id) && fed_ari::ami::text::resumed_call(&id).is_none();
        let kind = match device {
            Some(_) => "device",
            None if channel::is_between_nodes(name) => "node",
            None if name.starts_with("Local/") => "local",
            None => "other",
        };
        row![
            id.as_str(),
            redacted(name),
            call_id,
            kind,
            device,
            status.get("ChannelStateDesc"),
            redacted(status.get("CallerIDNum")),
            unescaped(status.get("CallerIDName")),
            redacted(status.get("ConnectedLineNum")),
            unescaped(status.get("ConnectedLineName")),
            redacted(status.get("DNID")).filter(|_| kind != "node"),
            present(status.get("Context")),
            redacted(status.get("Exten")),
            present(status.get("Application")),
            present(status.get("BridgeID")),
            present(status.get("AccountCode")),
            seconds.map(|seconds| now.saturating_sub(seconds)),
            seconds,
            is_origin,
        ]
    });
    Ok(rows.collect())
}

async fn bridges(services: Arc<Services>) -> Result<Vec<Row>, String> {
    let all = list(&services, Action::new("BridgeList"), "BridgeListItem").await?;
    let rows = all.iter().map(|bridge| {
        row![
            bridge.get("BridgeUniqueid"),
            bridge.get("BridgeType"),
            bridge.get("BridgeTechnology"),
            present(bridge.get("BridgeCreator")),
            present(bridge.get("BridgeName")),
            integer(bridge, "BridgeNumChannels"),
        ]
    });
    Ok(rows.collect())
}

async fn contacts(services: Arc<Services>) -> Result<Vec<Row>, String> {
    let all = list(&services, Action::new("PJSIPShowContacts"), "ContactList").await?;
    let now = unix_now();
    let rows = all.iter().filter_map(|contact| {
        let id = contact.get("ObjectName");
        Some(row![
            id,
            id.split_once(";@")?.0,
            contact.get("Uri"),
            present(contact.get("UserAgent")),
            contact.get("Status"),
            integer(contact, "RoundtripUsec").map(|micros| micros.div_ceil(1_000)),
            // Asterisk keeps an expired contact until its next sweep.
            integer(contact, "ExpirationTime").filter(|expires| *expires > now)?,
        ])
    });
    Ok(rows.collect())
}

async fn queue_callers(services: Arc<Services>) -> Result<Vec<Row>, String> {
    if is_idle_without_ami(&services).await {
        return Ok(Vec::new());
    }
    // No member has this name, so only queues and callers are listed.
    let entries = list(&services, Action::new("QueueStatus").with("Member", "~"), "QueueEntry").await?;
    if entries.is_empty() {
        return Ok(Vec::new());
    }
    let channels = statuses(&services).await?;
    let rows = entries.iter().filter_map(|entry| {
        let (id, queue) = (entry.get("Uniqueid"), entry.get("Queue"));
        let (status, call_id) = channels.get(id)?;
        Some(row![
            id,
            queue.strip_prefix("fed-").unwrap_or(queue),
            integer(entry, "Position"),
            call_id.as_str(),
            redacted(status.get("CallerIDNum")),
            unescaped(status.get("CallerIDName")),
            integer(entry, "Wait"),
        ])
    });
    Ok(rows.collect())
}
