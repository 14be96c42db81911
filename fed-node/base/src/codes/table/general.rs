//! General command failures and connection errors.

use super::{Code, Explanation, row};

pub(super) static ROWS: &[Explanation] = &[
    row(
        Code::Failed,
        "The command failed; the error message gives the reason.",
        &["an error in a file, the terminal or an external program"],
        &["read the message before the code", "fed-node doctor"],
    ),
    row(
        Code::Usage,
        "The command's arguments or input are invalid. Nothing was attempted.",
        &["a misspelt flag, a value out of range, or a malformed file"],
        &["fed-node help COMMAND"],
    ),
    row(
        Code::Refused,
        "The change violates a rule of the federation. Nothing was changed.",
        &["the object is in use, or in the wrong state for this change"],
        &["fed-node where NAME", "fed-node status"],
    ),
    row(
        Code::NotFound,
        "There is no such object.",
        &["a misspelt name", "another client removed it"],
        &["fed-node user list", "fed-node device list", "fed-node node list"],
    ),
    row(
        Code::Unavailable,
        "The node or the federation is unavailable. Nothing was changed.",
        &[
            "no majority of the nodes is up and reachable",
            "the node is starting or stopping",
        ],
        &["fed-node status", "fed-node doctor"],
    ),
    row(
        Code::OutcomeUnknown,
        "No reply arrived. The change may have been applied, or may be applied later.",
        &[
            "the connection was lost after the request was sent",
            "the leader failed during the write",
        ],
        &[
            "check whether it was applied: fed-node user show ID, fed-node device show ID",
            "retry only if it was not",
        ],
    ),
    row(
        Code::DriftFound,
        "An Asterisk differs from the map.",
        &[
            "something other than fed-node changed Asterisk's objects",
            "Asterisk has just restarted and is still being provisioned",
        ],
        &[
            "fed-node drift   (again, half a minute later)",
            "if it persists: restart that fed-node to force a resync",
        ],
    ),
    row(
        Code::NotAllCompared,
        "Some nodes did not answer: an SQL result lacks their rows, or they could not be compared.",
        &["a node or its Asterisk is down"],
        &["fed-node status", "start the listed nodes, then repeat the command"],
    ),
    row(
        Code::CheckWarned,
        "A check reported a warning.",
        &["see the findings above the code"],
        &["follow the `fix` line of each finding"],
    ),
    row(
        Code::CheckFailed,
        "A check failed.",
        &["see the findings above the code"],
        &["follow the `fix` line of each finding, in order"],
    ),
    row(
        Code::NoNodeThere,
        "The client API is unreachable.",
        &[
            "fed-node is not running on this host",
            "it listens elsewhere: client.listen",
            "a firewall blocks the connection",
        ],
        &[
            "systemctl status fed-node",
            "fed-node run",
            "fed-node --server ADDRESS status",
        ],
    ),
    row(
        Code::NotAClientApi,
        "The server at this address is not a compatible client API.",
        &[
            "the address is the peer port (7401) or belongs to another program",
            "an older fed-node runs there",
        ],
        &["fed-node --server HOST:7400 status"],
    ),
    row(
        Code::ConnectionBroke,
        "The connection to the node was lost.",
        &[
            "the node was stopped or killed",
            "the address belongs to something that does not speak this protocol",
        ],
        &["fed-node status", "fed-node --server HOST:7400 status"],
    ),
    row(
        Code::Malformed,
        "The request contains an invalid id, number or field.",
        &[
            "characters that are not allowed in an id or a number",
            "a value out of its range",
        ],
        &[
            "the error message names the field and its valid values",
            "fed-node help COMMAND",
        ],
    ),
    row(
        Code::ConfirmationMissing,
        "An irreversible change was not confirmed. Nothing was changed.",
        &[
            "the command runs in a script without --yes",
            "the prompt was answered with no",
        ],
        &["repeat it with --yes"],
    ),
    row(
        Code::PasswordUnusable,
        "The password could not be read, or is empty. Nothing was changed.",
        &[
            "an empty file or line",
            "two different answers at the prompt",
            "the file is world-readable",
        ],
        &[
            "chmod o-rwx FILE",
            "printf '%s\\n' PASSWORD | fed-node user add ID --password-stdin",
        ],
    ),
    row(
        Code::WatchEnded,
        "The stream ended early.",
        &[
            "the node is stopping",
            "the requested changes are no longer kept: a node's history begins at its start",
        ],
        &["resume at another node: fed-node --server ADDRESS watch --after REVISION"],
    ),
    row(
        Code::ImportStopped,
        "The import failed, completely or in part.",
        &[
            "lines that contradict each other or the map",
            "the federation stopped accepting writes during the import",
        ],
        &[
            "correct the listed lines",
            "run the import again: it writes only what differs",
        ],
    ),
    row(
        Code::BackupUnusable,
        "The backup cannot be opened or is incomplete. None of it was used.",
        &[
            "the key is wrong",
            "the file is damaged or truncated",
            "a newer fed-node created it",
            "the file is not a backup",
        ],
        &[
            "fed-node backup verify FILE --key-file KEY   (KEY: a file with the key on its first line)",
            "use another copy of the file, or another backup",
            "install the version of fed-node that made it, or a later one",
        ],
    ),
];
