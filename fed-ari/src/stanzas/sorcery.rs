//! The mappings in `sorcery.conf` that let ARI write PJSIP objects.

use super::{ConfigFile, StanzaError, header};

const PJSIP: &str = "res_pjsip";

/// Asterisk applies this section after `res_pjsip` has registered its object types.
const IDENTIFIER: &str = "res_pjsip_endpoint_identifier_ip";

const MAPPINGS: [(&str, &str); 4] = [
    (PJSIP, "endpoint"),
    (PJSIP, "auth"),
    (PJSIP, "aor"),
    (IDENTIFIER, "identify"),
];

/// A `memory` store after that of the files, for each type that is pushed.
///
/// Before 18.25, 20.10 and 21.5 a type can have only one `memory` store, so ours would displace that of
/// `pjsip_wizard.conf`. With `share_wizard_store` both use the same one: ours is either tagged as the wizard's, or
/// mapped so late that it takes effect only if the wizard module is not loaded. Later versions cannot share it.
pub(super) fn mappings(file: &ConfigFile, share_wizard_store: bool) -> Result<String, StanzaError> {
    let mut text = String::new();
    let mut open = "";
    for (home, object) in MAPPINGS {
        let there = file.options(home, object);
        let is_memory = |wizard: &String| wizard.split(',').next() == Some("memory");
        // Asterisk asks them in turn and writes to the first that can be written to.
        let mut before_memory = there.iter().take_while(|wizard| !is_memory(wizard));
        if let Some(wizard) = before_memory.find(|w| w.starts_with("realtime") || w.starts_with("astdb")) {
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
    Ok(text + &registrations(file, share_wizard_store))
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
