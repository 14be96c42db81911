//! Whether Asterisk tells of registrations that are refreshed, by its `pjsip.conf`, and goes on taking calls while it tells of much.
//!
//! Otherwise a phone that went to another server and came back is told apart from one that stayed away only after its old contact is gone.
//! What an administrator has set stays, except that `header` may move to the front of the identifiers.

use crate::conf::{ConfigFile, ConfigObject};
use crate::render::{Meaning, same_meaning};

/// The option of the `global` object.
pub const REFRESH_OPTION: &str = "send_contact_status_on_update_registration";

/// By default Asterisk drops new SIP requests while any of its queues is long, and thirty calls at once are enough for the one of the events that fed-node
/// subscribes to: of a call it queues some fifty, whatever is listened to. Its SIP queues alone say whether it can take more. Exists from 16.3.
const OVERLOAD: (&str, &str) = ("taskprocessor_overload_trigger", "pjsip_only");

/// The option that orders the ways of finding a request's endpoint, and its default.
const ORDER: (&str, &str) = ("endpoint_identifier_order", "ip,username,anonymous");

/// How a `pjsip.conf` stands to it.
///
/// Asterisk reads one `global` object and no other, or none where there are two: it is added to or made only where that is beyond doubt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refreshes {
    /// Its administrator has it told.
    Told,
    /// This block has it told.
    ByBlock(String),
    /// Its administrator does not want it told.
    SetOff {
        /// The section of the `global` object.
        section: String,
        /// What else this block says there.
        block: String,
    },
    /// It makes several `global` objects, of which Asterisk reads none.
    SeveralGlobals {
        /// Their sections.
        sections: Vec<String>,
    },
    /// It has sections of the same name that are something else: what is added might go to the wrong one.
    SharedName {
        /// The name.
        section: String,
    },
    /// Programs add to it (`#exec`): it may hold more than what is read here.
    RunsPrograms,
}

impl Refreshes {
    /// Looks at the file as its administrator wrote it.
    pub fn of(file: &ConfigFile) -> Self {
        Self::with(file, true, false)
    }

    /// As [`Refreshes::of`]. An Asterisk without `overload_trigger` would drop a `global` object that sets it.
    /// `header_first` moves that identifier to the front of the administrator's order.
    pub(super) fn with(file: &ConfigFile, overload_trigger: bool, header_first: bool) -> Self {
        // A section of that name is one without saying so.
        let is_global = |object: &ConfigObject<'_>| match object.option("type") {
            Some(type_) => type_ == "global",
            None => object.name() == "global",
        };
        let globals: Vec<_> = file.objects().filter(is_global).collect();
        let global = match globals.as_slice() {
            [_, _, ..] => {
                return Self::SeveralGlobals {
                    sections: globals.iter().map(|global| global.name().to_owned()).collect(),
                };
            }
            [global] => Some(global),
            [] => None,
        };
        let section = global.map_or("global", ConfigObject::name).to_owned();
        let missing = [(REFRESH_OPTION, "yes")]
            .into_iter()
            .chain(overload_trigger.then_some(OVERLOAD));
        let mut lines: String = missing
            .filter(|(name, _)| global.is_none_or(|global| global.option(name).is_none()))
            .map(|(name, value)| format!("{name}={value}\n"))
            .collect();
        let order = global.and_then(|global| global.option(ORDER.0)).unwrap_or(ORDER.1);
        if header_first && order.split(',').next() != Some("header") {
            let others = order.split(',').filter(|name| !["header", ""].contains(name));
            let names = Vec::from_iter(["header"].into_iter().chain(others));
            lines += &format!("{}={}\n", ORDER.0, names.join(","));
        }
        let shared = match global {
            Some(_) => file.objects().filter(|object| object.name() == section).count() > 1,
            None => file.has_section(&section),
        };
        let block = match global {
            _ if lines.is_empty() || shared || file.runs_programs() => String::new(),
            Some(_) => format!("[{section}](+)\n{lines}"),
            None => format!("[{section}]\ntype=global\n{lines}"),
        };
        match global.and_then(|global| global.option(REFRESH_OPTION)) {
            Some(set) if !same_meaning(Meaning::Flag, "yes", set) => Self::SetOff { section, block },
            Some(_) if block.is_empty() => Self::Told,
            None if file.runs_programs() => Self::RunsPrograms,
            None if shared => Self::SharedName { section },
            _ => Self::ByBlock(block),
        }
    }

    /// What `asterisk-config` adds; empty where it adds nothing.
    pub(super) fn block(self) -> String {
        match self {
            Self::ByBlock(block) | Self::SetOff { block, .. } => block,
            _ => String::new(),
        }
    }
}
