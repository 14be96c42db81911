//! Renders users as the configuration of an Asterisk without fed-node. Pure.

use std::collections::{BTreeMap, BTreeSet};

use fed_core::kinds::Profile;

use super::row::Row;

/// The federation's settings that apply where a profile has none.
pub(super) struct Defaults {
    pub(super) context: String,
    pub(super) qualify_frequency: String,
}

fn or<'a>(value: &'a str, default: &'a str) -> &'a str {
    if value.is_empty() { default } else { value }
}

/// An auth, an aor and an endpoint for each device.
pub(super) fn pjsip(rows: &[Row], profiles: &BTreeMap<String, Profile>, defaults: &Defaults) -> String {
    let mut text = "; Devices exported by fed-node. The digests are equivalent to passwords.\n".to_owned();
    let none = Profile::default();
    for row in rows.iter().filter(|row| row.technology == "pjsip") {
        let id = row.device.as_str();
        let profile = profiles.get(or(&row.profile, Profile::DEFAULT)).unwrap_or(&none);
        let codecs = or(
            &row.codecs,
            profile.options.get("allow").map_or("ulaw,alaw,g722", String::as_str),
        );
        let allow = format!("!all,{}", codecs.replace(' ', ","));
        let number = row.numbers.split_whitespace().next().unwrap_or(&row.user);
        let caller_id = format!("\"{}\" <{number}>", &row.name[..row.name.floor_char_boundary(79)]);
        let auth = [
            ("type", "auth"),
            ("auth_type", "md5"),
            ("username", or(&row.auth_name, id)),
            ("realm", &row.realm),
            ("md5_cred", &row.md5_ha1),
        ];
        let aor = [
            ("type", "aor"),
            ("max_contacts", &row.max_contacts),
            ("remove_existing", "yes"),
            ("support_path", "yes"),
            ("qualify_frequency", &defaults.qualify_frequency),
        ];
        let endpoint = [
            ("type", "endpoint"),
            ("auth", id),
            ("aors", id),
            ("context", &defaults.context),
            ("callerid", &caller_id),
            ("mailboxes", &row.mailbox),
            ("allow", &allow),
            ("webrtc", if row.transport == "webrtc" { "yes" } else { "" }),
            ("direct_media", "no"),
            ("rtp_symmetric", "yes"),
            ("force_rport", "yes"),
            ("rewrite_contact", "yes"),
            ("send_pai", "yes"),
        ];
        let overrides: Vec<_> = profile
            .endpoint_options()
            .filter(|(name, _)| *name != "allow")
            .collect();
        text += &section(id, &auth, &[]);
        text += &section(id, &aor, &profile.aor_options().collect::<Vec<_>>());
        text += &section(id, &endpoint, &overrides);
    }
    text
}

fn section(id: &str, options: &[(&str, &str)], overrides: &[(&str, &str)]) -> String {
    let kept = options
        .iter()
        .filter(|(name, value)| !value.is_empty() && overrides.iter().all(|(other, _)| other != name));
    let lines = kept
        .chain(overrides)
        .map(|(name, value)| format!("{name} = {}\n", value.replace(';', "\\;")));
    format!("\n[{id}]\n{}", lines.collect::<String>())
}

/// A replacement for the context `fed-users` that rings a user's devices. The rows of a user are adjacent.
pub(super) fn dialplan(rows: &[Row]) -> String {
    let mut text =
        "; Numbers exported by fed-node, without forwards, do-not-disturb and services.\n[fed-users]\n".to_owned();
    for devices in rows
        .chunk_by(|a, b| a.user == b.user)
        .filter(|rows| !rows[0].device.is_empty())
    {
        let user = &devices[0];
        let mut extension = |name: &str, devices: &[Row]| {
            let contacts: Vec<_> = devices
                .iter()
                .map(|row| format!("${{PJSIP_DIAL_CONTACTS({})}}", row.device))
                .collect();
            text += &format!(
                "exten => {name},1,Dial({},{})\n",
                contacts.join("&"),
                user.ring_timeout_s
            );
        };
        let names: BTreeSet<&str> = user.numbers.split_whitespace().chain([user.user.as_str()]).collect();
        for name in &names {
            extension(name, devices);
        }
        for row in devices.iter().filter(|row| !names.contains(row.device.as_str())) {
            extension(&row.device, std::slice::from_ref(row));
        }
    }
    text
}
