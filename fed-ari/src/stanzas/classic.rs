//! The stanzas for the [classic](crate::classic) drivers.

use std::{net::SocketAddr, path::Path};

use super::{
    Asking, ConfigFile, RealtimeConflict, Stanza, StanzaOptions, dialplan, header,
    realtime::{FAMILIES_FILE, conflict},
    services::{ami_account, ami_listener},
};
use crate::{
    classic::{AMI_USER, Driver, Drivers, REALM_FILE},
    render::{Meaning, same_meaning},
};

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
        // An edge node's contexts follow the generated ones, which have been checked against the file.
        let generated = |drivers| dialplan::contexts(options, drivers, &ConfigFile::default()).unwrap_or_default();
        stanza.text = stanza
            .text
            .replacen(&generated(Drivers::default()), &generated(drivers), 1);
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
