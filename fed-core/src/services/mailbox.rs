//! Which users have a mailbox.

use crate::kv::StoreError;
use crate::map::MapView;
use crate::records::User;

/// Whether the user's unanswered calls go to voicemail.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn has_mailbox(_view: &MapView<'_>, user: &User) -> Result<bool, StoreError> {
    Ok(user.mailbox.is_some())
}
