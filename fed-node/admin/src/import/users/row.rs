//! The columns.

use fed_proto::client as pb;
use serde::Serialize;

use crate::client::nodes::name_of_node;

/// Defines [`Row`] and [`COLUMNS`] from one list.
macro_rules! columns {
    ($($(#[$attribute:meta])* $name:ident),+) => {
        /// One device of one user, as text.
        #[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
        pub(super) struct Row {
            $($(#[$attribute])* pub(super) $name: String),+
        }

        /// Every column, in the order of an export. Only the first is required.
        pub(super) const COLUMNS: [&str; 23] = [$(stringify!($name)),+];

        impl Row {
            /// The values, in the order of [`COLUMNS`].
            pub(super) fn values(&self) -> [&str; COLUMNS.len()] {
                [$(&self.$name),+]
            }

            /// Sets one of [`COLUMNS`].
            pub(super) fn set(&mut self, column: &str, value: String) {
                match column {
                    $(stringify!($name) => self.$name = value,)+
                    _ => unreachable!("{column} is not a column"),
                }
            }
        }
    };
}

columns! {
    user, name, numbers, device, #[serde(skip_serializing)] password, realm, md5_ha1, technology, transport, codecs,
    max_contacts, ring, ring_timeout_s, forward_always, forward_busy, forward_no_answer, forward_offline,
    do_not_disturb, mailbox, service_class, preferred_nodes, profile, auth_name
}

/// The columns that a spreadsheet may mistake for quantities. No valid value has an apostrophe.
pub(super) const IDENTIFIERS: [&str; 9] = [
    "user",
    "numbers",
    "device",
    "auth_name",
    "mailbox",
    "forward_always",
    "forward_busy",
    "forward_no_answer",
    "forward_offline",
];

impl Row {
    /// Clears the user's columns that a mapping derives from the extension.
    pub(super) fn keep_only_device(&mut self) {
        self.numbers.clear();
        self.mailbox.clear();
    }

    /// What the line says of a device, by the name of the column.
    pub(super) fn says_of_its_device(&self) -> Option<&'static str> {
        let columns = [
            ("a password", &self.password),
            ("an md5_ha1", &self.md5_ha1),
            ("a technology", &self.technology),
            ("a transport", &self.transport),
            ("codecs", &self.codecs),
            ("max_contacts", &self.max_contacts),
            ("a profile", &self.profile),
            ("an auth_name", &self.auth_name),
        ];
        columns
            .into_iter()
            .find(|(_, value)| !value.is_empty())
            .map(|(name, _)| name)
    }

    /// True when the line says nothing of its user beyond the id: a further device.
    pub(super) fn user_columns_are_empty(&self) -> bool {
        let columns = [
            &self.name,
            &self.numbers,
            &self.ring,
            &self.ring_timeout_s,
            &self.forward_always,
            &self.forward_busy,
            &self.forward_no_answer,
            &self.forward_offline,
            &self.do_not_disturb,
            &self.mailbox,
            &self.service_class,
            &self.preferred_nodes,
        ];
        columns.iter().all(|column| column.is_empty())
    }

    /// The line of a user and perhaps a device of it.
    pub(super) fn of(user: &pb::User, device: Option<&pb::Device>, nodes: &[pb::Node]) -> Self {
        let optional = |text: &Option<String>| text.clone().unwrap_or_default();
        let mut row = Self {
            user: user.id.clone(),
            name: user.display_name.clone(),
            numbers: user.numbers.join(" "),
            ring: user.ring.clone(),
            ring_timeout_s: user.ring_timeout_s.to_string(),
            forward_always: optional(&user.forward_always),
            forward_busy: optional(&user.forward_busy),
            forward_no_answer: optional(&user.forward_no_answer),
            forward_offline: optional(&user.forward_offline),
            do_not_disturb: if user.do_not_disturb {
                "yes".to_owned()
            } else {
                String::new()
            },
            mailbox: optional(&user.mailbox),
            service_class: optional(&user.service_class),
            preferred_nodes: user
                .preferred_nodes
                .iter()
                .map(|id| name_of_node(nodes, *id))
                .collect::<Vec<_>>()
                .join(" "),
            ..Self::default()
        };
        if let Some(device) = device {
            row.device = device.id.clone();
            row.realm = device.realm.clone();
            row.md5_ha1 = device.md5_ha1.clone();
            row.technology = device.technology.clone();
            row.transport = device.transport.clone();
            row.codecs = device.codecs.join(" ");
            row.max_contacts = device.max_contacts.to_string();
        }
        row
    }
}

/// The numbers of a cell. Blanks separate them, and so does ` & `, which is never ambiguous.
pub(super) fn split_numbers(text: &str) -> Result<Vec<String>, String> {
    if text.contains([';', ',']) {
        return Err(format!("numbers {text:?}: separate numbers with spaces"));
    }
    Ok(text
        .split_whitespace()
        .filter(|word| *word != "&")
        .map(str::to_owned)
        .collect())
}
