//! Mutual TLS and SRTP between the Asterisk servers: the settings, and the PJSIP transport that carries the trunks.
//!
//! ARI cannot create a transport. `pjsip.conf` therefore includes a file from [`FOLDER`], which fed-node writes.

use std::net::SocketAddr;

use fed_core::{kv::StoreError, map::MapView};

use crate::conf::{ConfigFile, ConfigObject};

/// The setting that turns encryption `on` or `off`. Also the capability of a node that is ready for it.
pub const SETTING: &str = "trunk_encryption";
/// The setting for the TCP port of the transport on every server.
pub const PORT_SETTING: &str = "trunk_tls_port";
/// The folder, inside Asterisk's configuration folder, that fed-node writes and Asterisk reads.
pub const FOLDER: &str = "fed-tls";
/// The file in [`FOLDER`] that defines the transport; empty until encryption is first turned on.
pub const TRANSPORT_FILE: &str = "transport.conf";
/// The file in [`FOLDER`] with this server's certificate and private key.
pub const IDENTITY_FILE: &str = "identity.pem";
/// The file in [`FOLDER`] with the CA certificate.
pub const CA_FILE: &str = "ca.pem";

const DEFAULT_PORT: u16 = 5062;
const NAT_OPTIONS: [&str; 3] = ["external_signaling_address", "external_media_address", "local_net"];

/// The TLS port of every server, or `None` while encryption is off.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn port(view: &MapView<'_>) -> Result<Option<u16>, StoreError> {
    if view.setting(SETTING)?.is_none_or(|set| set.value.as_str() != "on") {
        return Ok(None);
    }
    let port = view.setting(PORT_SETTING)?;
    let port = port.and_then(|port| port.value.as_str().parse().ok());
    Ok(Some(port.unwrap_or(DEFAULT_PORT)))
}

/// The id of the transport. It contains the port, so a new port is a new transport and calls on the old one continue.
pub fn transport_id(port: u16) -> String {
    format!("fed-tls-{port}")
}

/// The host, port and parameters of the SIP URI for the node that advertises `sip_address`.
pub(crate) fn destination(view: &MapView<'_>, sip_address: &str) -> Result<String, StoreError> {
    let host = sip_address.rsplit_once(':').map_or(sip_address, |(host, _)| host);
    Ok(match port(view)? {
        Some(port) => format!("{host}:{port};transport=tls"),
        None => sip_address.to_owned(),
    })
}

/// The content of [`TRANSPORT_FILE`]. `config_dir` is the configuration folder as Asterisk sees it. NAT options are
/// copied from the first transport in the administrator's `pjsip` file that has any.
pub fn transport(bind: SocketAddr, config_dir: &str, pjsip: &ConfigFile) -> String {
    let id = transport_id(bind.port());
    let mut text = format!(
        "; Written by fed-node. Changes are overwritten.\n\
         [{id}]\ntype=transport\nprotocol=tls\nbind={bind}\nmethod=tlsv1_2\n\
         cert_file={config_dir}/{FOLDER}/{IDENTITY_FILE}\npriv_key_file={config_dir}/{FOLDER}/{IDENTITY_FILE}\n\
         ca_list_file={config_dir}/{FOLDER}/{CA_FILE}\n\
         verify_server=yes\nverify_client=yes\nrequire_client_cert=yes\n"
    );
    let behind_nat = |object: &ConfigObject<'_>| {
        object.option("type") == Some("transport") && NAT_OPTIONS.iter().any(|name| object.option(name).is_some())
    };
    if let Some(model) = pjsip.objects().find(behind_nat) {
        for name in NAT_OPTIONS {
            text.extend(model.values(name).map(|value| format!("{name}={value}\n")));
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_transport_takes_the_nat_options_of_the_administrators_transport() {
        let nat = "external_media_address=192.0.2.1\nlocal_net=10.0.0.0/8\nlocal_net=172.16.0.0/12\n";
        let pjsip = format!("[lan]\ntype=transport\n[wan]\ntype=transport\nexternal_signaling_port=15060\n{nat}");
        let pjsip = ConfigFile::parse(&pjsip, |_| Vec::new());
        let text = transport(([0, 0, 0, 0], 5062).into(), "/etc/asterisk", &pjsip);
        assert!(text.ends_with(nat) && !text.contains("15060"), "{text}");
    }
}
