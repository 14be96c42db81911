//! Consensus, the members and the store.

use super::{Code, Explanation, row};

pub(super) static ROWS: &[Explanation] = &[
    row(
        Code::NoLeader,
        "No leader was found in time. Nothing was changed.",
        &[
            "no majority of the voters is up and reachable",
            "an election is in progress",
        ],
        &[
            "fed-node status",
            "start a majority of the voters; `fed-node doctor` tells what else can help",
        ],
    ),
    row(
        Code::Overloaded,
        "Too many requests are queued. Nothing was changed.",
        &["a burst of changes", "a slow disk"],
        &["retry after a pause", "fed-node check perf"],
    ),
    row(
        Code::LowSpace,
        "The disk is nearly full, so only deletions are accepted.",
        &["logs, recordings or backups on the same disk"],
        &["df -h DIR", "free some space, or lower disk.min_free_mb"],
    ),
    row(
        Code::TooLarge,
        "The change exceeds the maximum size of a log entry.",
        &["too many objects in one call"],
        &["split it"],
    ),
    row(
        Code::LevelTooLow,
        "Not all nodes support this change yet.",
        &["nodes of an older version"],
        &[
            "fed-node status",
            "upgrade every node to the same version; the feature level then rises automatically",
        ],
    ),
    row(
        Code::CommandUnreadable,
        "The change could not be encoded, or the leader could not read it.",
        &["nodes of different versions", "a defect"],
        &["upgrade every node to the same version"],
    ),
    row(
        Code::Stopping,
        "The node is stopping.",
        &["a shutdown request or a fatal error"],
        &["fed-node --server OTHER status"],
    ),
    row(
        Code::WriteUnknown,
        "The change was not acknowledged in time. It may have been applied, or may be applied later.",
        &["the quorum was lost during the write", "the leader failed"],
        &["check whether the change was applied", "retry only if it was not"],
    ),
    row(
        Code::ReadNoQuorum,
        "No majority confirmed the read in time.",
        &["no majority is up and reachable"],
        &["fed-node status", "fed-node doctor"],
    ),
    row(
        Code::ReadBehind,
        "This node has not yet reached the revision that the read requires.",
        &["it is catching up", "a slow disk"],
        &["fed-node status   (BEHIND)", "retry"],
    ),
    row(
        Code::StoreDamaged,
        "The node's store failed or is corrupt.",
        &["a failing disk"],
        &[
            "fed-node check replicas",
            "remove and rejoin the node: fed-node leave ID at another node, empty the folder, fed-node setup --join TOKEN",
        ],
    ),
    row(
        Code::MembersRefused,
        "The membership change was refused because it is unsafe or does not apply to this node.",
        &[
            "the remaining voters would have no majority",
            "the node is a learner, or not a member",
        ],
        &["fed-node status", "start the other voters first, or join another node"],
    ),
    row(
        Code::MembersNoLeader,
        "The membership was not changed: no leader was found in time.",
        &["no majority of the voters is up and reachable"],
        &["fed-node status"],
    ),
    row(
        Code::MembersUnknown,
        "The membership change was not confirmed in time. It may have been applied, or may be applied later.",
        &["the quorum was lost during the write"],
        &["fed-node status", "retry once a majority is up"],
    ),
    row(
        Code::NoMember,
        "The node is not a member of the federation.",
        &["a misspelt id, or it has left"],
        &["fed-node node list"],
    ),
    row(
        Code::MemberUnreachable,
        "The connected node cannot reach that member.",
        &["it is down", "a firewall or a network failure"],
        &["fed-node status", "fed-node doctor"],
    ),
    row(
        Code::MemberTooOld,
        "The member does not support the request.",
        &["it runs an older version"],
        &["upgrade the nodes to the same version"],
    ),
    row(
        Code::MemberFailed,
        "The member failed to handle the request.",
        &["its Asterisk is down", "it is stopping"],
        &["fed-node status", "fed-node logs --node NODE --level warn"],
    ),
    row(
        Code::LastNode,
        "This is the last node: it cannot leave.",
        &["a federation needs at least one node"],
        &["stop it and delete its data folder"],
    ),
    row(
        Code::NodeStillUp,
        "A running node cannot be removed from another node.",
        &["the node is running and would add itself back"],
        &["fed-node leave   (on that node)", "or stop it first"],
    ),
    row(
        Code::HalfLeft,
        "The node was removed from the map, but may still be a member.",
        &["the quorum was lost half-way"],
        &["fed-node leave NODE   (again, once a majority is up)"],
    ),
];
