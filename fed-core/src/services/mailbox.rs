//! Which users have a mailbox.

use crate::kinds::{Mailbox, Schema};
use crate::kv::StoreError;
use crate::map::MapView;
use crate::records::User;

/// Whether the user's unanswered calls go to the federation's voicemail: there is a [`Mailbox`] record, or the user's
/// `mailbox` has no context. With a context, it names a mailbox of `app_voicemail`.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn has_mailbox(view: &MapView<'_>, user: &User) -> Result<bool, StoreError> {
    let named = user.mailbox.as_ref().is_some_and(|name| !name.contains('@'));
    Ok(named || view.record_body(Schema::of::<Mailbox>(), user.id.as_str())?.is_some())
}
