//! What FreePBX needs beyond the general mechanism. `home.conf` names two more of its variables.

use super::dialplan::{Extension, Tree};

/// Holds the extensions. Menus and inbound routes reach it without the phones' context.
pub(super) const EXTENSIONS: &str = "ext-local";

/// Hold the ring groups and queues, which ring through macros.
pub(super) const SERVICES: [&str; 2] = ["ext-group", "ext-queues"];

/// Matches every number, to announce that it is wrong.
pub(super) const CATCH_ALL: &str = "bad-number";

/// Takes option `T` out of every `Dial`, also behind a Local channel, so that the caller cannot transfer.
pub(super) const CANNOT_TRANSFER: (&str, &str) = ("__DIRECTION", "INBOUND");

/// Marks a call from outside, whose caller ID is no extension's: no phone answers it by itself.
pub(super) const FROM_OUTSIDE: &str = "__FROM_DID";

pub(super) fn manages(tree: &Tree<'_>) -> bool {
    tree.includes("from-internal-additional") && tree.includes(EXTENSIONS)
}

pub(super) fn is_emergency_route(extension: &Extension) -> bool {
    let mut steps = extension.steps.iter();
    steps.any(|(application, data)| application == "Set" && data == "EMERGENCYROUTE=YES")
}
