//! Whether this node runs beside the simulated Asterisk of `fed-node dev`, which has no AMI, audio or spool.

use std::sync::OnceLock;

use super::Services;

/// What a simulated node reports in place of the checks that need a real Asterisk.
pub(crate) const SIMULATED: &str = "Asterisk is simulated: it routes calls, but has no audio, trunks or services";

#[derive(Default)]
struct Simulated(OnceLock<()>);

impl Services {
    /// Call it before [`Services::run`].
    #[doc(hidden)]
    pub fn set_simulated(&self) {
        self.state::<Simulated>().0.get_or_init(|| ());
    }

    pub(crate) fn is_simulated(&self) -> bool {
        self.state::<Simulated>().0.get().is_some()
    }

    /// The refusal of a test that needs audio.
    pub(crate) fn require_real_asterisk(&self) -> Result<(), String> {
        if self.is_simulated() {
            Err(SIMULATED.to_owned())
        } else {
            Ok(())
        }
    }
}
