//! Keeps calls between servers off the native RTP bridge on an Asterisk without `func_frame_trace`.
//!
//! See `NO_NATIVE_BRIDGE` in `render/trunk.rs`, which does the same for each trunk leg where that module exists.

use super::config_file::unless_refused;
use crate::ami::{Action, Ami, AmiError};

/// Asterisk forgets the suspension when it restarts, so this runs for each connection.
pub(super) async fn suspend_if_needed(ami: &Ami) -> Result<(), AmiError> {
    let check = Action::new("ModuleCheck").with("Module", "func_frame_trace");
    if unless_refused(ami.send(check).await)?.is_none() {
        tracing::warn!("func_frame_trace.so is not loaded: native RTP bridging and direct media are now off");
        unless_refused(ami.command("bridge technology suspend native_rtp").await)?;
    }
    Ok(())
}
