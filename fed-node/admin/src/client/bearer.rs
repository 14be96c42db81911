//! The token that the command line shows.

use std::path::Path;

use fed_node_base::address::Address;
use fed_node_base::config::{CONSOLE_SESSION, Config};
use fed_node_base::identity::{LocalToken, TokenFile};
use fed_node_base::{Failure, Outcome};
use fed_raft::security::ClientCertificate;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::service::Interceptor;
use tonic::{Request, Status};

use super::access::is_here;

/// Shows a token with every call, or none.
#[derive(Debug, Clone, Default)]
pub struct Bearer {
    token: Option<MetadataValue<Ascii>>,
    certificate: Option<ClientCertificate>,
}

impl Bearer {
    /// The token in `file`, or of the node whose data folder this is. The node's own token opens that node alone, so it is sent to
    /// nobody but this machine, and left out where it cannot be read: a node that asks nobody needs none, and one that does says what to do.
    ///
    /// # Errors
    /// When a file was named and holds no token, or others may read it; of the node's own the same, where it can be read at all.
    pub fn find(file: Option<&Path>, config: Option<&Config>, address: &Address) -> Outcome<Self> {
        if let Some(token) = std::env::var_os(CONSOLE_SESSION) {
            return Ok(Self::new(&token.to_string_lossy(), None));
        }
        if let Some(file) = file {
            let shown = file.display();
            let read = TokenFile::read(file).map_err(Failure::usage)?;
            let read = read.ok_or_else(|| Failure::usage(format!("{shown}: there is no such file")))?;
            return Ok(Self::of(read));
        }
        let local = config.filter(|config| is_here(address, config));
        let Some(file) = local.map(|config| LocalToken::file(&config.data_dir)) else {
            return Ok(Self::default());
        };
        match TokenFile::read(&file) {
            Ok(read) => Ok(read.map(Self::of).unwrap_or_default()),
            Err(_) if std::fs::File::open(&file).is_err() => Ok(Self::default()),
            Err(why) => Err(Failure::usage(format!(
                "{why} (a node regenerates its local token at each start)"
            ))),
        }
    }

    fn of(file: TokenFile) -> Self {
        Self::new(&file.token.to_string(), file.certificate)
    }

    fn new(token: &str, certificate: Option<ClientCertificate>) -> Self {
        let mut token: Option<MetadataValue<Ascii>> = format!("Bearer {token}").parse().ok();
        token.iter_mut().for_each(|value| value.set_sensitive(true));
        Self { token, certificate }
    }

    /// What stands in `authorization`.
    pub fn header(&self) -> Option<&str> {
        self.token.as_ref()?.to_str().ok()
    }

    /// What the connection has to show, so that the token is worth something.
    pub fn certificate(&self) -> Option<&ClientCertificate> {
        self.certificate.as_ref()
    }
}

impl Interceptor for Bearer {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(value) = &self.token {
            request.metadata_mut().insert("authorization", value.clone());
        }
        Ok(request)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use fed_node_base::config::{ConfigFlags, load_with};
    use fed_node_base::identity::TokenText;

    #[test]
    fn the_nodes_own_token_goes_to_no_other_machine() {
        let data = tempfile::tempdir().unwrap();
        LocalToken::make(data.path()).unwrap();
        let environment = [("FED_DATA_DIR".to_owned(), data.path().display().to_string())];
        let config = load_with(None, environment, &ConfigFlags::default()).unwrap();
        let shows = |address: &str| {
            let address = address.parse().unwrap();
            let found = Bearer::find(None, Some(&config), &address).unwrap();
            assert_eq!(found.token.is_some(), found.certificate().is_some());
            found.token.is_some()
        };
        assert!(shows("127.0.0.1:7400") && shows("localhost:1") && shows("[::1]:7400"));
        assert!(!shows("192.0.2.1:7400") && !shows("elsewhere.example:7400"));
    }

    #[test]
    fn a_token_file_that_others_may_read_is_refused_without_its_secret() {
        use std::os::unix::fs::PermissionsExt;
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("token");
        let token = TokenText::random(false).reveal();
        std::fs::write(&file, format!("{token}\n")).unwrap();
        std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o644)).unwrap();
        let address = "127.0.0.1:1".parse().unwrap();
        let said = Bearer::find(Some(&file), None, &address).unwrap_err().message;
        assert!(said.contains("chmod") && !said.contains(&token), "{said}");
        assert!(Bearer::find(Some(&folder.path().join("none")), None, &address).is_err());
        std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o600)).unwrap();
        let bearer = Bearer::find(Some(&file), None, &address).unwrap();
        assert!(!format!("{bearer:?}").contains(&token), "{bearer:?}");
    }
}
