//! The lamps of feature codes.

use super::Code;
use crate::call::Clock;
use crate::call::service::Service;
use crate::features::{queue, voicemail};
use crate::kinds::{Schedule, VoiceMessage};
use crate::kv::StoreError;
use crate::map::MapView;
use crate::presence::Lamp;

impl Lamp {
    /// The lamp of a feature code with the keys that follow it; `None` if it has none.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    pub fn of_code(view: &MapView<'_>, name: &str, clock: Clock) -> Result<Option<Self>, StoreError> {
        let Some((code, keys)) = Code::parse(view, name)? else {
            return Ok(None);
        };
        let is_lit = match code.service {
            Service::NightSwitch => return Schedule::lamp(view, name, clock),
            Service::QueueToggle | Service::PauseToggle => queue::agent::is_on(view, code.service, keys)?,
            Service::Voicemail => match voicemail::owner(view, keys)? {
                Some(owner) => {
                    let messages = VoiceMessage::of_user(view, &owner)?;
                    Some(
                        messages
                            .iter()
                            .any(|(_, message)| message.value.is_playable() && !message.value.heard),
                    )
                }
                None => None,
            },
            _ => None,
        };
        Ok(is_lit.map(|is_lit| if is_lit { Self::InUse } else { Self::Idle }))
    }
}
