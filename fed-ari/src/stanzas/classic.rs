//! The stanzas for the [classic](crate::classic) drivers, and the translation of the dialplan for them.

use std::{net::SocketAddr, path::Path};

use regex::Regex;

use super::{
    Asking, ConfigFile, RealtimeConflict, Stanza, StanzaOptions, dialplan, header,
    realtime::{FAMILIES_FILE, conflict},
    services::{ami_account, ami_listener},
};
use crate::{
    classic::{AMI_USER, Driver, Drivers, REALM_FILE, ROUTES, VARIABLES},
    render::{Meaning, same_meaning},
};

/// A regular expression and its replacement, in which `$$` is a dollar sign.
type Rule = (&'static str, &'static str);

/// The fragments assume that a device's channel is `PJSIP/<device>-<8 digits>`.
const ANY_CHANNEL: &[Rule] = &[
    (r"\$\{(\w+):6:-9\}", r#"$$["$${$1}" : "[^/]*/(.*)-"]"#),
    (r"\$\{(\w+):0:-9\}", r#"$$["$${$1}" : "(.*)-"]"#),
    (r"PARKER:6", "CUT(PARKER,/,2)"),
    (
        r"PJSIP/\$\{FED_ARG\}",
        r#"$${IF($${REGEX("~" $${FED_ARG})}?:PJSIP/)}$${STRREPLACE(FED_ARG,~,/)}"#,
    ),
];

/// `chan_sip` in the place of PJSIP.
const WITHOUT_PJSIP: &[Rule] = &[
    (
        r#"\$\{CHANNEL:0:(\d+)\}" (!?=) "PJSIP/"#,
        r#"$${CHANNEL:0:$$[$1 - 2]}" $2 "SIP/"#,
    ),
    (r"PJSIP(/\$\{DIALEDPEERNUMBER)", "SIP$1"),
    (r"PJSIP_HEADER\(read,", "SIP_HEADER("),
    (r"Set\(PJSIP_HEADER\(add,(.*?)\)=", "SIPAddHeader($1: "),
    // Trunk encryption, the choice of one codec, and PJSIP's contacts do not apply.
    (
        r"\$\{(PJSIP_ENDPOINT\(\S*?,(transport|allow)|PJSIP_DIAL_CONTACTS\(.*?|CHANNEL\(pjsip,.*?)\)\}",
        "",
    ),
    (r"Set\(PJSIP_(MEDIA_OFFER|MOH_PASSTHROUGH).*", "NoOp()"),
    (r"PJSIP_ENDPOINT\(", "REALTIME_FIELD(sippeers,name,"),
    (r"CHANNEL\(endpoint\)", "CHANNEL(peername)"),
    (
        r"AST_SORCERY\(res_pjsip,aor,(.*?)-fed,max_contacts",
        "DB(@VARIABLES@/FED_DEVICE_$1",
    ),
    (r"GLOBAL\((FED_(DEVICES_|PREFIX_|MAILBOX_|CODES))", "DB(@VARIABLES@/$1"),
    // Without ARI there is no standby configuration, so the routes must survive a restart in AstDB.
    (r"GLOBAL\((FED_(SOS_|OUTBOUND|EMERGENCY_))", "DB(@ROUTES@/$1"),
    (r"\{FED_NUMBERS_LOADED\}", "{DB(@VARIABLES@/FED_NUMBERS_LOADED)}"),
    // Only ARI can fetch a recording, so mailboxes are served by another node.
    (
        r"(?s)\[fed-voicemail\]\n.*?exten => here,",
        "[fed-voicemail]\ninclude => fed-hangup\ninclude => fed-voicemail-remote\nexten => here,",
    ),
];

/// The line of `fed-fallback` that looks up a device's PJSIP contacts.
const FALLBACK: &str = " same => n,Set(FED_FOUND=&";

/// The address at which fed-node reaches AMI once the stanzas are installed.
pub fn ami_address(manager: &ConfigFile) -> SocketAddr {
    ami_listener(manager).1
}

/// Adapts the result of [`add_realtime_stanzas`](super::add_realtime_stanzas) to `drivers`.
///
/// # Errors
/// If a file cannot be extended without changing its meaning.
pub fn add_driver_stanzas(
    stanzas: &mut Vec<Stanza>,
    options: &StanzaOptions,
    drivers: Drivers,
    database: &Path,
    read: impl Fn(&'static str) -> ConfigFile,
) -> Result<(), RealtimeConflict> {
    if drivers == Drivers::default() {
        return Ok(());
    }
    if options.asking != Asking::FastAgi {
        return conflict("extensions.conf", "must use FastAGI with these drivers; omit --ask");
    }
    for driver in drivers.classic() {
        let (name, file) = (driver.file(), read(driver.file()));
        check(driver, &file, &read(FAMILIES_FILE))?;
        // An earlier part of the block may have opened the section.
        let is_open = stanzas
            .iter()
            .any(|stanza| stanza.file == name && stanza.text.contains("[general]"));
        let mut text = if is_open {
            "[general](+)\n".to_owned()
        } else {
            header(&file, "general")
        };
        text.push_str("rtcachefriends=yes\nrtupdate=no\nrtautoclear=no\n");
        if driver == Driver::Sip {
            let realm = database.with_file_name(REALM_FILE);
            text.push_str(&format!(
                "allowguest=no\nignoreregexpire=no\n#tryinclude \"{}\"\n",
                realm.display()
            ));
        }
        append(stanzas, name, &text);
        for family in families(driver) {
            append(
                stanzas,
                FAMILIES_FILE,
                &format!("{family} => sqlite3,fed,{}\n", driver.table()),
            );
        }
    }
    let account = ami_account(AMI_USER, &options.ari_password, ami_address(&read("manager.conf")).ip());
    let rights = "read=system\nwrite=system,call,command,reporting\neventfilter=^Event: PeerStatus\n";
    append(stanzas, "manager.conf", &format!("\n{account}{rights}"));
    if !drivers.has_pjsip() {
        stanzas.retain(|stanza| !["http.conf", "ari.conf", "pjsip.conf", "sorcery.conf"].contains(&stanza.file));
    }
    for stanza in stanzas.iter_mut().filter(|stanza| stanza.file == "extensions.conf") {
        stanza.text = match drivers.has_pjsip() {
            true => translate(&stanza.text, drivers),
            // Realtime provisioning has added lookups that need PJSIP.
            false => translate(
                &dialplan::contexts(options, &ConfigFile::default()).unwrap_or_default(),
                drivers,
            ),
        };
    }
    Ok(())
}

fn families(driver: Driver) -> &'static [&'static str] {
    match driver {
        Driver::Sip => &["sippeers"],
        Driver::Iax2 => &["iaxpeers", "iaxusers"],
    }
}

fn check(driver: Driver, file: &ConfigFile, mappings: &ConfigFile) -> Result<(), RealtimeConflict> {
    if file.ends_in_comment() {
        return conflict(driver.file(), "ends inside a `;--` comment: close it with `--;`");
    }
    if let Some(family) = families(driver)
        .iter()
        .find(|family| mappings.option("settings", family).is_some())
    {
        return conflict(
            FAMILIES_FILE,
            &format!("already maps {family}; import those peers and remove the mapping"),
        );
    }
    for option in ["allowguest", "autocreatepeer"] {
        if driver == Driver::Sip
            && file
                .option("general", option)
                .is_some_and(|value| !same_meaning(Meaning::Flag, "no", &value))
        {
            return conflict(
                driver.file(),
                &format!("enables {option}, so any caller could pose as a device; set it to no"),
            );
        }
    }
    Ok(())
}

fn append(stanzas: &mut Vec<Stanza>, file: &'static str, text: &str) {
    match stanzas.iter_mut().find(|stanza| stanza.file == file) {
        Some(stanza) => stanza.text.push_str(text),
        None => stanzas.push(Stanza {
            file,
            text: text.to_owned(),
            reload: None,
        }),
    }
}

fn translate(dialplan: &str, drivers: Drivers) -> String {
    let mut text = dialplan.to_owned();
    for (pattern, replacement) in ANY_CHANNEL
        .iter()
        .chain(if drivers.has_pjsip() { &[] } else { WITHOUT_PJSIP })
    {
        let pattern = Regex::new(pattern).expect("the patterns are valid");
        text = pattern.replace_all(&text, *replacement).into_owned();
    }
    for driver in drivers.classic() {
        let leg = driver.leg("${FED_DEVICE}");
        text = text.replace(
            FALLBACK,
            &format!(" same => n,Set(FED_DIAL_1=${{FED_DIAL_1}}{leg})\n{FALLBACK}"),
        );
    }
    text.replace("@VARIABLES@", VARIABLES).replace("@ROUTES@", ROUTES)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_rule_applies_and_no_pjsip_function_is_left() {
        let original = dialplan::FRAGMENTS.concat();
        assert_eq!(original.matches(FALLBACK).count(), 1);
        for (pattern, _) in ANY_CHANNEL.iter().chain(WITHOUT_PJSIP) {
            assert!(Regex::new(pattern).expect("a pattern").is_match(&original), "{pattern}");
        }
        let translated = translate(&original, "sip".parse().expect("a driver"));
        for line in translated.lines().filter(|line| !line.starts_with(';')) {
            assert!(!line.contains("PJSIP_") && !line.contains("res_pjsip"), "{line}");
        }
    }
}
