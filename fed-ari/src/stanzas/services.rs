//! The stanzas that telephone services need: an AMI user, an endpoint for PUBLISH, queues, parking and call records.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use super::{ConfigFile, Stanza, StanzaError, StanzaOptions, header, is_plain};
use crate::{
    ami::{
        permissions::{READ, WRITE},
        saved_records,
    },
    names::{AMI_ADDRESS, AMI_USER, IAX_REGISTRATIONS, IAX_TRUNKS, MUSIC_FILE, PARKING_LOT, PUBLISHER, QUEUES_FILE},
    render::{Meaning, NO_MESSAGES, same_meaning},
    sip::reachable,
};

/// The files that [`add_service_stanzas`] extends in addition to [`FILES`](super::FILES).
pub const SERVICE_FILES: &[&str] = &[
    "manager.conf",
    "queues.conf",
    "res_parking.conf",
    "cdr_manager.conf",
    "iax.conf",
    "musiconhold.conf",
];

/// The files that Asterisk writes when fed-node asks it over AMI.
#[doc(hidden)]
pub const FILES_WRITTEN_BY_AMI: [&str; 3] = [QUEUES_FILE, MUSIC_FILE, IAX_TRUNKS];

/// Modules without which calls work, but a service does not.
pub const SERVICE_MODULES: &[&str] = &[
    "app_chanspy.so",
    "app_confbridge.so",
    "app_directed_pickup.so",
    "app_echo.so",
    "app_mixmonitor.so",
    "app_originate.so",
    "app_page.so",
    "app_playback.so",
    "app_queue.so",
    "app_read.so",
    "app_record.so",
    "bridge_holding.so",
    "cdr_manager.so",
    "format_pcm.so",
    "format_wav.so",
    "func_base64.so",
    "func_cdr.so",
    "func_db.so",
    "func_frame_trace.so",
    "func_groupcount.so",
    "func_module.so",
    "res_ari_recordings.so",
    "res_http_media_cache.so",
    "res_manager_devicestate.so",
    "res_musiconhold.so",
    "res_parking.so",
    "res_pjsip_dialog_info_body_generator.so",
    "res_pjsip_exten_state.so",
    "res_pjsip_messaging.so",
    "res_pjsip_mwi.so",
    "res_pjsip_mwi_body_generator.so",
    "res_pjsip_notify.so",
    "res_pjsip_outbound_authenticator_digest.so",
    "res_pjsip_outbound_registration.so",
    "res_pjsip_pidf_body_generator.so",
    "res_pjsip_publish_asterisk.so",
];

/// The AMI events that fed-node receives, by the start of their names.
pub(super) const EVENTS: &str = "Newchannel|Newstate|Hold|Unhold|Hangup|ParkedCall|UnParkedCall|ExtensionStatus|MessageWaiting|\
                      UserEvent|Cdr|AttendedTransfer|BridgeEnter|BridgeLeave|DTMFEnd";

const AMI_PORT: u16 = 5038;

/// Extends the result of [`stanzas`](super::stanzas) by what the services need.
///
/// # Errors
/// [`StanzaError`] if a file cannot be extended without changing its meaning.
pub fn add_service_stanzas(
    stanzas: &mut Vec<Stanza>,
    options: &StanzaOptions,
    read: impl Fn(&'static str) -> ConfigFile,
) -> Result<(), StanzaError> {
    if !is_plain(&options.ari_password) {
        let (what, value) = ("the ARI password", "***".into());
        return Err(StanzaError::Unsafe { what, value });
    }
    if let Some(file) = SERVICE_FILES.iter().copied().find(|file| read(file).ends_in_comment()) {
        return Err(StanzaError::OpenComment { file });
    }
    for (file, section) in [
        ("manager.conf", AMI_USER),
        ("pjsip.conf", PUBLISHER),
        ("res_parking.conf", PARKING_LOT),
    ] {
        if read(file).has_section(section) {
            let section = section.to_owned();
            return Err(StanzaError::SectionTaken { file, section });
        }
    }
    let (general, address) = ami_listener(&read("manager.conf"));
    if let Some(pjsip) = stanzas.iter_mut().find(|stanza| stanza.file == "pjsip.conf") {
        pjsip.text.push_str(&publisher(address));
    }
    let manager = general + &ami_user(&options.ari_password, address.ip());
    // fed-node chooses the slots. Without `parkext`, the lot creates no extensions for its range. The tone stops the
    // music of a retrieved call, which Asterisk fails to do while it is generating a frame.
    let parking =
        format!("[{PARKING_LOT}]\ncontext=fed-parked\nparkpos=1-99999999\ncourtesytone=beep\nparkedplay=callee\n");
    let added = [
        ("manager.conf", manager, "manager"),
        ("queues.conf", format!("#tryinclude {QUEUES_FILE}\n"), "app_queue.so"),
        ("res_parking.conf", parking, "res_parking.so"),
        (
            "cdr_manager.conf",
            call_records(&read("cdr_manager.conf")),
            "cdr_manager.so",
        ),
        ("iax.conf", iax_trunks(&read("iax.conf")), "chan_iax2.so"),
        (
            "musiconhold.conf",
            format!("#tryinclude {MUSIC_FILE}\n"),
            "res_musiconhold.so",
        ),
    ];
    stanzas.extend(added.map(|(file, text, module)| Stanza {
        file,
        text,
        reload: Some(module),
    }));
    Ok(())
}

/// Sends call records over AMI. Option `u` gives seconds since 1970; the standard fields are in local time.
fn call_records(file: &ConfigFile) -> String {
    format!(
        "{}enabled=yes\n\n{}start,u=FedStart\nanswer,u=FedAnswer\nend,u=FedEnd\nlinkedid=FedLinkedId\ndnid=FedDialled\n{}",
        header(file, "general"),
        header(file, "mappings"),
        saved_records::mapping()
    )
}

/// Nothing if IAX2 is not configured: creating the file would open its port.
///
/// AMI cannot write `[general](+)`, so that inherits the registrations, or the empty template if there are none.
fn iax_trunks(file: &ConfigFile) -> String {
    if !file.is_read("general") {
        return String::new();
    }
    format!("#tryinclude {IAX_TRUNKS}\n[{IAX_REGISTRATIONS}](!)\n[general](+,{IAX_REGISTRATIONS})\n")
}

/// The lines that enable AMI on loopback, none if it is enabled already, and the address at which it is reached.
pub(super) fn ami_listener(file: &ConfigFile) -> (String, SocketAddr) {
    let option = |name| file.option("general", name).unwrap_or_default();
    let loopback = SocketAddr::from((Ipv4Addr::LOCALHOST, option("port").parse().unwrap_or(AMI_PORT)));
    if !same_meaning(Meaning::Flag, "yes", &option("enabled")) {
        let header = header(file, "general");
        return (
            format!("{header}enabled=yes\nwebenabled=no\ntlsenable=no\nbindaddr=127.0.0.1\n\n"),
            loopback,
        );
    }
    let host = option("bindaddr")
        .trim_matches(['[', ']'])
        .parse()
        .unwrap_or(loopback.ip());
    (String::new(), reachable(SocketAddr::new(host, loopback.port())))
}

/// The start of a user's section.
pub(super) fn ami_account(user: &str, password: &str, host: IpAddr) -> String {
    let source = if host.is_loopback() && host.is_ipv4() {
        Ipv4Addr::LOCALHOST.into()
    } else {
        host
    };
    format!(
        "[{user}]\nsecret={password}\ndeny=0.0.0.0/0,::/0\npermit={source}\nwritetimeout=5000\nallowmultiplelogin=yes\n"
    )
}

fn ami_user(password: &str, host: IpAddr) -> String {
    let account = ami_account(AMI_USER, password, host);
    format!("{account}read={READ}\nwrite={WRITE}\neventfilter=^Event: ({EVENTS})\n")
}

/// Asterisk refuses the endpoint's requests until fed-node has pushed its auth.
fn publisher(ami: SocketAddr) -> String {
    format!(
        "[{PUBLISHER}]\ntype=endpoint\nauth={PUBLISHER}\nidentify_by=username\ndeny=0.0.0.0/0,::/0\n\
         permit=127.0.0.0/8,::1\ncontext={NO_MESSAGES}\nallow=ulaw\n{AMI_ADDRESS}={ami}\n\n\
         [{PUBLISHER}]\ntype=inbound-publication\nendpoint={PUBLISHER}\nevent_asterisk-devicestate={PUBLISHER}\n\
         event_asterisk-mwi={PUBLISHER}\n\n\
         [{PUBLISHER}]\ntype=asterisk-publication\ndevice_state=yes\nmailbox_state=yes\n"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ami_keeps_its_address_or_is_enabled_on_loopback() {
        for (general, is_changed, address) in [
            ("", true, "127.0.0.1:5038"),
            ("enabled=no\nbindaddr=0.0.0.0\nport=6000", true, "127.0.0.1:6000"),
            ("enabled=yes", false, "127.0.0.1:5038"),
            ("enabled=on\nbindaddr=::", false, "[::1]:5038"),
            ("enabled=yes\nbindaddr=10.0.0.1\nport=6000", false, "10.0.0.1:6000"),
        ] {
            let (lines, found) = ami_listener(&ConfigFile::parse(&format!("[general]\n{general}"), |_| Vec::new()));
            assert_eq!(lines.contains("bindaddr=127.0.0.1"), is_changed, "{general}");
            assert_eq!(found.to_string(), address, "{general}");
        }
    }
}
