//! The attributes that a device's busy lamps and message lamp need.

use fed_core::{kv::StoreError, map::MapView, records::User, services::has_mailbox};

use super::{DEVICES_CONTEXT, Object};
use crate::{client::ObjectType, names::HINTS_CONTEXT};

/// Appended to a user id, it names the mailbox whose counts fed-node publishes.
pub(crate) const LAMP_SUFFIX: &str = "@fed";

/// The mailboxes that a user's message lamp adds up.
#[derive(PartialEq, Eq)]
pub(crate) struct Mailboxes {
    /// The one in `app_voicemail`, as `box@context`.
    pub(crate) own: Option<String>,
    published: String,
}

impl Mailboxes {
    /// `None` for a user without a mailbox, who is spared the NOTIFY that follows each REGISTER.
    pub(crate) fn of(view: &MapView<'_>, user: &User) -> Result<Option<Self>, StoreError> {
        let own = user.mailbox.as_ref().filter(|name| !name.ends_with(LAMP_SUFFIX));
        Ok((user.mailbox.is_some() || has_mailbox(view, user)?).then(|| Self {
            own: own.map(|name| {
                if name.contains('@') {
                    name.clone()
                } else {
                    format!("{name}@default")
                }
            }),
            published: format!("{}{LAMP_SUFFIX}", user.id),
        }))
    }

    fn list(self) -> String {
        self.own
            .into_iter()
            .chain([self.published])
            .collect::<Vec<_>>()
            .join(",")
    }
}

/// Adds the attributes to the endpoint and aor `id`. They go in front, so that the profile's options override them.
pub(super) fn apply(view: &MapView<'_>, user: &User, id: &str, objects: &mut [Object]) -> Result<(), StoreError> {
    let mailboxes = Mailboxes::of(view, user)?.map(Mailboxes::list).unwrap_or_default();
    for object in objects.iter_mut().filter(|object| object.id == id) {
        // An administrator's context may have hints of its own, and includes ours where it wants them.
        let hints = if object.get("context") == Some(DEVICES_CONTEXT) {
            HINTS_CONTEXT
        } else {
            ""
        };
        let fields = match object.kind {
            ObjectType::Endpoint => vec![
                ("subscribe_context", hints.to_owned()),
                ("mailboxes", mailboxes.clone()),
                ("mwi_subscribe_replaces_unsolicited", "yes".to_owned()),
            ],
            ObjectType::Aor if !mailboxes.is_empty() => vec![("mailboxes", mailboxes.clone())],
            _ => continue,
        };
        object.fields.splice(..0, fields);
    }
    Ok(())
}
