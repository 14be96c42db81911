//! Changes that the map refuses.

use super::{Code, Explanation, row};

pub(super) static ROWS: &[Explanation] = &[
    row(
        Code::AlreadyThere,
        "An object with that name already exists.",
        &["it was added earlier, or by another client"],
        &["fed-node user set ID ...", "choose another id"],
    ),
    row(
        Code::ChangedMeanwhile,
        "Another client changed the object after it was read. Nothing was changed.",
        &["concurrent changes by another administrator or a script"],
        &["review the object, then repeat the command"],
    ),
    row(
        Code::NumberTaken,
        "The number, alias or id already belongs to another user.",
        &["a number was assigned twice"],
        &[
            "fed-node where NUMBER",
            "choose another number, or remove it from that user first",
        ],
    ),
    row(
        Code::NameInUse,
        "A unique name belongs to another object, or a record references the object that was to be removed.",
        &["two nodes with one name", "a profile that a device still uses"],
        &[
            "set node.name",
            "fed-node node list",
            "change or remove the record that the message names",
        ],
    ),
    row(
        Code::ObjectMissing,
        "The object does not exist.",
        &["a misspelt id", "it was removed"],
        &["fed-node user list", "fed-node device list"],
    ),
    row(
        Code::FieldInvalid,
        "A field has an invalid value.",
        &[
            "characters with a special meaning in the dialplan",
            "too long, or out of range",
        ],
        &["the error message names the field and its valid values"],
    ),
    row(
        Code::UserMissing,
        "A device needs a user that exists.",
        &["the user has not been added yet"],
        &["fed-node user add USER --no-device"],
    ),
    row(
        Code::SessionEnded,
        "The node's session is not open, so its registrations are ignored.",
        &["the node was partitioned or slow for longer than raft.session_ttl_ms"],
        &["wait: the node opens a new session within seconds", "fed-node status"],
    ),
    row(
        Code::BoundElsewhere,
        "The device has since registered at another node.",
        &["the phone moved"],
        &["fed-node where DEVICE"],
    ),
    row(
        Code::RealmBound,
        "The realm cannot be changed while there are devices: their digests contain it.",
        &["realm set after the first user"],
        &["remove the devices, set the realm, add them again with their passwords"],
    ),
    row(
        Code::RequestForgotten,
        "The request is too old for its outcome to be known.",
        &["it was sent again after a very long time"],
        &["check whether it was applied before retrying"],
    ),
];
