//! The mappings in `sorcery.conf` that let ARI write PJSIP objects.

use super::{ConfigFile, StanzaError, header};
use crate::names::PUBLISHER;

const PJSIP: &str = "res_pjsip";

/// Asterisk applies this section after `res_pjsip` has registered its object types.
const IDENTIFIER: &str = "res_pjsip_endpoint_identifier_ip";

const MAPPINGS: [(&str, &str); 4] = [
    (PJSIP, "endpoint"),
    (PJSIP, "auth"),
    (PJSIP, "aor"),
    (IDENTIFIER, "identify"),
];

/// The objects in the block of `pjsip.conf`, each with an option that tells it from the administrator's.
const IN_FILE: [(&str, &str, &str, &str); 3] = [
    (PJSIP, "endpoint", "auth", PUBLISHER),
    ("res_pjsip_pubsub", "inbound-publication", "endpoint", PUBLISHER),
    (
        "res_pjsip_publish_asterisk",
        "asterisk-publication",
        "mailbox_state",
        "yes",
    ),
];

/// The stores that the administrator has given a type. Any type can also be mapped in the section of `res_pjsip`.
fn stores(file: &ConfigFile, home: &str, object: &str) -> Vec<String> {
    let sections = [PJSIP].into_iter().chain((home != PJSIP).then_some(home));
    sections.flat_map(|section| file.options(section, object)).collect()
}

/// Loads our objects of the types that the administrator has mapped away from the files. Other objects there stay
/// unloaded, as they are now.
fn own_objects(file: &ConfigFile) -> String {
    let mut text = String::new();
    for (home, object, option, value) in IN_FILE {
        let there = stores(file, home, object);
        if !there.is_empty() && !there.iter().any(|wizard| wizard.starts_with("config")) {
            let criteria = format!("criteria=type={object},criteria={option}={value}");
            text.push_str(&format!(
                "{}{object}=config,pjsip.conf,{criteria}\n",
                header(file, home)
            ));
        }
    }
    text
}

/// A `memory` store after those of the files and the database, for each type that is pushed.
///
/// Before 18.25, 20.10 and 21.5 a type can have only one `memory` store, so ours would displace that of
/// `pjsip_wizard.conf`. With `share_wizard_store` both use the same one: ours is either tagged as the wizard's, or
/// mapped so late that it takes effect only if the wizard module is not loaded. Later versions cannot share it.
pub(super) fn mappings(file: &ConfigFile, share_wizard_store: bool) -> Result<String, StanzaError> {
    let mut text = String::new();
    let mut open = "";
    for (home, object) in MAPPINGS {
        let there = stores(file, home, object);
        let is_memory = |wizard: &String| wizard.split(',').next() == Some("memory");
        // Asterisk writes to every store, and reads from the first that has the object. A table refuses our objects
        // (`client::MEMORY_ONLY`), but AstDB would take them and lose attributes.
        let mut before_memory = there.iter().take_while(|wizard| !is_memory(wizard));
        if let Some(wizard) = before_memory.find(|wizard| wizard.starts_with("astdb")) {
            return Err(StanzaError::MappedElsewhere {
                file: "sorcery.conf",
                object,
                wizard: wizard.clone(),
            });
        }
        if there.iter().any(is_memory) {
            continue;
        }
        let section = if share_wizard_store { IDENTIFIER } else { home };
        if open != section {
            text.push_str(&header(file, section));
            open = section;
        }
        // A mapping in the type's own section replaces its default one.
        if there.is_empty() && section == home {
            text.push_str(&format!("{object}=config,pjsip.conf,criteria=type={object}\n"));
        }
        let tag = if share_wizard_store { ",pjsip_wizard" } else { "" };
        text.push_str(&format!("{object}=memory{tag}\n"));
    }
    Ok(text + &own_objects(file) + &registrations(file, share_wizard_store))
}

/// The store for the registrations of trunks. An administrator's database is left alone, because only trunks need it.
fn registrations(file: &ConfigFile, share_wizard_store: bool) -> String {
    const SECTION: &str = "res_pjsip_outbound_registration";
    let there = file.options(SECTION, "registration");
    if there.iter().any(|wizard| !wizard.starts_with("config")) {
        return String::new();
    }
    let files = if there.is_empty() {
        "registration=config,pjsip.conf,criteria=type=registration\n"
    } else {
        ""
    };
    let tag = if share_wizard_store { ",pjsip_wizard" } else { "" };
    format!("{}{files}registration=memory{tag}\n", header(file, SECTION))
}
