//! Addresses, TLS and the token.

use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use tonic::transport::{Certificate, ClientTlsConfig, Endpoint, Identity};

use crate::{Client, Error, Node, Result, pb};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// The ping interval and timeout, which detect a host that vanished without closing the connection.
const KEEP_ALIVE: Duration = Duration::from_secs(10);

/// An endpoint with the timeouts that suit a node. The default scheme is `https`.
///
/// # Errors
/// If the address is malformed.
pub fn endpoint(address: &str) -> Result<Endpoint> {
    let scheme = if address.contains("://") { "" } else { "https://" };
    let endpoint = Endpoint::from_shared(format!("{scheme}{address}"))
        .ok()
        .filter(|endpoint| endpoint.uri().port().is_some());
    let endpoint = endpoint.ok_or_else(|| Error::Invalid(format!("{address:?} is not HOST:PORT")))?;
    Ok(endpoint
        .connect_timeout(CONNECT_TIMEOUT)
        .http2_keep_alive_interval(KEEP_ALIVE)
        .keep_alive_timeout(KEEP_ALIVE))
}

/// Configures a [`Client`].
#[derive(Debug, Clone)]
#[must_use]
pub struct Builder {
    addresses: Vec<String>,
    ca: Option<Source>,
    token: Option<Source>,
}

#[derive(Clone)]
enum Source {
    File(PathBuf),
    Text(String),
}

impl Source {
    fn read(&self) -> Result<String> {
        let text = match self {
            Self::File(path) => {
                std::fs::read_to_string(path).map_err(|why| Error::Invalid(format!("{}: {why}", path.display())))?
            }
            Self::Text(text) => text.clone(),
        };
        Ok(text.trim_start_matches('\u{feff}').trim_start().to_owned())
    }
}

impl std::fmt::Debug for Source {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::File(path) => path.fmt(f),
            // It may be a secret.
            Self::Text(_) => f.write_str("(in memory)"),
        }
    }
}

impl Client {
    /// Starts with the nodes' addresses: `HOST:PORT`, or `http://127.0.0.1:PORT` for those of `fed-node dev`.
    pub fn builder(addresses: impl IntoIterator<Item = impl Into<String>>) -> Builder {
        Builder {
            addresses: addresses.into_iter().map(Into::into).collect(),
            ca: None,
            token: None,
        }
    }
}

impl Builder {
    /// The federation's CA certificate: a copy of `security/ca.crt` from a node's data directory.
    pub fn ca_file(mut self, path: impl Into<PathBuf>) -> Self {
        self.ca = Some(Source::File(path.into()));
        self
    }

    /// A file with the output of `fed-node token create`.
    pub fn token_file(mut self, path: impl Into<PathBuf>) -> Self {
        self.token = Some(Source::File(path.into()));
        self
    }

    /// The content of [`ca_file`](Self::ca_file), from memory.
    pub fn ca(mut self, pem: impl Into<String>) -> Self {
        self.ca = Some(Source::Text(pem.into()));
        self
    }

    /// The whole content of [`token_file`](Self::token_file), from memory.
    pub fn token(mut self, text: impl Into<String>) -> Self {
        self.token = Some(Source::Text(text.into()));
        self
    }

    /// Connects to the first node that answers, trying each once.
    ///
    /// # Errors
    /// If an address or file is unusable, no node answers, or the token is refused.
    pub async fn connect(self) -> Result<Client> {
        let credentials = self.token.as_ref().map(Source::read).transpose()?;
        let token = credentials
            .as_deref()
            .map(|text| text.lines().next().unwrap_or_default().trim());
        let mut tls = ClientTlsConfig::new().timeout(CONNECT_TIMEOUT);
        if let Some(ca) = &self.ca {
            tls = tls.ca_certificate(Certificate::from_pem(ca.read()?));
        }
        if let Some(pem) = credentials.as_deref().filter(|text| text.contains("-----BEGIN")) {
            tls = tls.identity(Identity::from_pem(pem, pem));
        }
        let mut nodes = Vec::new();
        for address in &self.addresses {
            nodes.push(Node::new(self.secure(address, tls.clone())?.connect_lazy(), token)?);
        }
        let client = Client::new(nodes)?;
        client
            .clone()
            .retry_for(Duration::ZERO)
            .revision(pb::Consistency::Local)
            .await?;
        Ok(client)
    }

    fn secure(&self, address: &str, tls: ClientTlsConfig) -> Result<Endpoint> {
        let invalid = |why: &str| Error::Invalid(format!("{address}: {why}"));
        let endpoint = endpoint(address)?;
        let uri = endpoint.uri().clone();
        let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
        let loopback = host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
        match uri.scheme_str() {
            Some("http") if loopback => Ok(endpoint),
            Some("https") if self.ca.is_none() => Err(invalid("TLS needs the CA certificate: set ca_file or ca")),
            Some("https") => endpoint
                .tls_config(tls.domain_name(host))
                .map_err(|why| invalid(&format!("unusable CA or token file: {why:?}"))),
            _ => Err(invalid("use https; plaintext is allowed only on loopback")),
        }
    }
}
