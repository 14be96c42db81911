//! Finds the federation's users by the names that Asterisk's files have for them.

use std::collections::HashMap;

use fed_proto::client as pb;

/// Every value is a user id.
#[derive(Default)]
pub(super) struct Directory {
    pub(super) by_number: HashMap<String, String>,
    /// By the device's id in lower case.
    pub(super) by_device: HashMap<String, String>,
    /// By a mailbox of `app_voicemail`, as `box@context`.
    pub(super) by_mailbox: HashMap<String, Vec<String>>,
}

impl Directory {
    pub(super) fn new(
        users: impl IntoIterator<Item = pb::User>,
        devices: impl IntoIterator<Item = pb::Device>,
    ) -> Self {
        let mut all = Self::default();
        for user in users {
            let numbers = user.numbers.into_iter().map(|number| (number, user.id.clone()));
            all.by_number.extend(numbers);
            if let Some(mailbox) = user.mailbox.filter(|name| name.contains('@')) {
                all.by_mailbox.entry(mailbox).or_default().push(user.id);
            }
        }
        let owner = |device: pb::Device| (device.id.to_ascii_lowercase(), device.user);
        all.by_device.extend(devices.into_iter().map(owner));
        all
    }
}
