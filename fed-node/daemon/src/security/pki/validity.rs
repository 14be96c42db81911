//! The metric for certificate expiry.

use fed_ari::services::Metric;
use fed_node_base::config::Config;
use fed_raft::security::{Keyring, Security};

/// Watches a node's certificate, also when it is renewed.
#[derive(Debug, Clone)]
pub(crate) struct Validity {
    keyring: Keyring,
    /// `built_in`, whose certificates renew themselves, or `own`: somebody has to have a new one signed.
    authority: &'static str,
}

impl Validity {
    /// That of this node; none where nothing is encrypted.
    pub(crate) fn of(config: &Config, security: &Security) -> Option<Self> {
        let Security::Tls(keyring) = security else { return None };
        let authority = if config.tls.ca.is_some() { "own" } else { "built_in" };
        Some(Self {
            keyring: keyring.clone(),
            authority,
        })
    }

    /// In the text format that Prometheus reads.
    pub(crate) fn metrics(&self) -> String {
        let help = "When the certificate that this node uses ends, by whose authority.";
        let expires = fed_node_base::time::unix_seconds(self.keyring.current().expires());
        Metric::gauge("fed_node_certificate_expires_timestamp_seconds", help)
            .by("authority", [(&self.authority, expires)])
    }
}
