//! Writes the realm, the capability key and the defaults of a new federation to the map, once, on the first node.

use std::time::Duration;

use data_encoding::HEXLOWER;
use fed_ari::port::MapPort;
use fed_core::command::{Command, Expect, Refusal, Reply};
use fed_core::records::setting;
use fed_node_base::codes::Code;
use fed_node_base::records::settings::{INITIAL, is_bootstrapped};

use crate::security::Vault;
use crate::service::records::write::together;

/// Pause before another try.
const PAUSE: Duration = Duration::from_millis(300);
/// Interval of the check for the sealing key.
const POLL: Duration = Duration::from_millis(20);

/// Writes the settings that are missing, and retries until the outcome is known. A realm that is already set stays.
pub(super) async fn found(port: &dyn MapPort, vault: &Vault, realm: String) {
    loop {
        if is_bootstrapped(&port.local().view()).unwrap_or(false) {
            return;
        }
        // The capability key is never stored unsealed.
        if vault.sealing_key().is_some() {
            break;
        }
        tokio::time::sleep(POLL).await;
    }
    // The realm first: it can only be set while there are no devices.
    put_absent(port, setting::REALM, &realm, &[]).await;
    // The capability key last: it marks the bootstrap as complete.
    let key: [u8; 32] = rand::random();
    put_absent(port, setting::CAPABILITY_KEY, &HEXLOWER.encode(&key), INITIAL).await;
}

/// Sets `key` unless it is set, atomically with those of `along` that are not set.
async fn put_absent(port: &dyn MapPort, key: &str, value: &str, along: &[(&str, &str)]) {
    let put = |key: &str, value: &str| Command::PutSetting {
        key: key.to_owned(),
        value: value.into(),
        expect: Expect::Absent,
    };
    loop {
        match port.local().view().setting(key) {
            Ok(Some(_)) => return,
            Ok(None) => {}
            Err(error) => return tracing::error!(%error, "the map cannot be read [{}]", Code::StoreDamaged),
        }
        let mut puts = vec![put(key, value)];
        for &(key, value) in along {
            if matches!(port.local().view().setting(key), Ok(None)) {
                puts.push(put(key, value));
            }
        }
        match port.propose(together(puts)).await.map(|proposed| proposed.reply) {
            // Set concurrently: the next pass sees which.
            Ok(Reply::Refused(Refusal::Conflict { .. } | Refusal::InBatch { .. })) => {}
            Ok(Reply::Refused(why)) => {
                return tracing::error!(key, %why, "failed to write a bootstrap setting");
            }
            Ok(_) => return tracing::info!(key, "wrote a bootstrap setting"),
            Err(error) => tracing::debug!(%error, "bootstrap is not complete yet"),
        }
        tokio::time::sleep(PAUSE).await;
    }
}
