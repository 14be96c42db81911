//! Switches off the events that fed-node does not use. That affects every client of AMI and ARI.

use super::{ConfigFile, Stanza, header};
use crate::render::{Meaning, same_meaning};

/// The file of the declined messages.
pub const FILE: &str = "stasis.conf";

/// Asterisk raises one of these for each variable that is set, and two for each AGI command.
const DECLINED: [&str; 4] = [
    "ast_channel_varset_type",
    "agi_exec_start_type",
    "agi_exec_end_type",
    "ast_test_suite_message_type",
];

const DISABLED: &str = "Newexten,VarSet,TestEvent,AGIExecStart,AGIExecEnd,NewCallerid,NewConnectedLine,DialBegin,\
                        DialEnd,BridgeCreate,BridgeDestroy,SoftHangupRequest,HangupHandlerPush,\
                        HangupHandlerRun,DeviceStateChange,ChallengeSent,RTCPSent,RTCPReceived";

/// The other users of AMI and ARI, each with its file. A file that programs add to may have any.
pub fn other_clients(read: impl Fn(&'static str) -> ConfigFile) -> Vec<String> {
    let mut clients = Vec::new();
    for name in ["manager.conf", "ari.conf"] {
        let file = read(name);
        let users = file.objects().map(|user| user.name()).filter(|user| *user != "general");
        clients.extend(users.map(|user| format!("[{user}] in {name}")));
        clients.extend(file.runs_programs().then(|| format!("#exec in {name}")));
    }
    let users = read("users.conf");
    let default = users.option("general", "hasmanager").unwrap_or_default();
    let managers = users.objects().filter(|user| {
        user.name() != "general" && same_meaning(Meaning::Flag, "yes", user.option("hasmanager").unwrap_or(&default))
    });
    clients.extend(managers.map(|user| format!("[{}] in users.conf", user.name())));
    clients
}

/// Extends the result of [`add_service_stanzas`](super::add_service_stanzas).
pub fn add_stanzas(stanzas: &mut Vec<Stanza>, read: impl Fn(&'static str) -> ConfigFile) {
    let own = read("manager.conf").option("general", "disabledevents");
    let own = own.map(|events| events + ",").unwrap_or_default();
    for manager in stanzas.iter_mut().filter(|stanza| stanza.file == "manager.conf") {
        manager.text += &format!("\n[general](+)\ndisabledevents={own}{DISABLED}\n");
    }
    let declines = DECLINED.map(|name| format!("decline={name}\n")).concat();
    stanzas.push(Stanza {
        file: FILE,
        text: header(&read(FILE), "declined_message_types") + &declines,
        reload: None,
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_event_of_the_live_model_or_the_ami_user_is_disabled() {
        let used = super::super::services::EVENTS.split('|');
        for event in used.chain(crate::live::EVENTS.iter().copied()) {
            assert!(DISABLED.split(',').all(|disabled| disabled != event), "{event}");
        }
    }
}
