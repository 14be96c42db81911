//! The sections of Asterisk's files that still define imported devices, and so take precedence over them.

use std::collections::HashSet;
use std::path::Path;

use fed_ari::stanzas::{ConfigFile, WIZARD_FILE};
use fed_node_base::install;
use fed_proto::client as pb;
use serde::Serialize;

use super::source::asterisk::{kind, references, sip_user};

/// A section to disable.
#[derive(Debug, Clone, Serialize, PartialEq, Eq, PartialOrd, Ord)]
pub struct OldStanza {
    pub file: String,
    pub line: u32,
    pub section: String,
    #[serde(rename = "type")]
    pub kind: String,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Found {
    pub(super) stanza: OldStanza,
    /// It only has the name of an imported device, which came from another section or file.
    pub(super) is_namesake: bool,
}

/// Searches an Asterisk's configuration folder, as far as it is readable.
pub(super) fn in_folder(folder: &Path, devices: &[pb::Device]) -> Vec<Found> {
    let files = ["pjsip.conf", WIZARD_FILE, "sip.conf", "users.conf"].into_iter();
    files
        .filter_map(|name| install::parsed(folder, name).ok())
        .flat_map(|file| in_file(&file, devices, &HashSet::new()))
        .collect()
}

/// `origins` has `file:line` of each section that a device was read from.
pub(super) fn in_file(file: &ConfigFile, devices: &[pb::Device], origins: &HashSet<String>) -> Vec<Found> {
    let ids: HashSet<String> = devices.iter().map(|device| device.id.to_ascii_lowercase()).collect();
    let imported = |name: &str| ids.contains(&name.to_ascii_lowercase());
    let (mut replaced, mut still_used) = (HashSet::new(), HashSet::new());
    for object in file.objects() {
        let parts = if imported(sip_user(object)) {
            &mut replaced
        } else {
            &mut still_used
        };
        for (option, kind) in [("auth", "auth"), ("outbound_auth", "auth"), ("aors", "aor")] {
            parts.extend(references(object, option).into_iter().map(|name| (kind, name)));
        }
    }
    let mut stanzas = Vec::new();
    for object in file.objects() {
        let kind = kind(object);
        let part = (kind.as_str(), object.name());
        let old = match part.0 {
            "endpoint" | "wizard" | "friend" | "peer" | "user" => imported(sip_user(object)),
            "auth" | "aor" => imported(object.name()) || (replaced.contains(&part) && !still_used.contains(&part)),
            // A section of `users.conf` needs no type.
            "" => imported(object.name()),
            _ => false,
        };
        let is_origin = |(file, line)| origins.contains(&format!("{file}:{line}"));
        let is_namesake = old && !["auth", "aor"].contains(&part.0) && !object.locations().any(is_origin);
        stanzas.extend(object.locations().filter(|_| old).map(|(file, line)| Found {
            stanza: OldStanza {
                file: file.to_owned(),
                line,
                section: object.name().to_owned(),
                kind: if kind.is_empty() { "user" } else { &kind }.to_owned(),
            },
            is_namesake,
        }));
    }
    stanzas.sort();
    stanzas
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_section_of_users_conf_is_listed_without_a_type() {
        let file = ConfigFile::parse("[general]\nhassip=yes\n[610]\nsecret=a\n[612]\nhassip=no\n", |_| {
            Vec::new()
        });
        let device = pb::Device {
            id: "610".to_owned(),
            ..pb::Device::default()
        };
        let old = in_file(&file, &[device], &HashSet::new());
        let old = Vec::from_iter(old.iter().map(|old| (&*old.stanza.section, &*old.stanza.kind)));
        assert_eq!(old, [("610", "user")]);
    }
}
