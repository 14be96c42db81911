//! The admin token in the data folder. It is regenerated at each start, bound to a certificate, and valid only at this
//! node.

use std::path::{Path, PathBuf};

use fed_core::ids::TokenId;
use fed_core::records::SecretHash;
use fed_raft::security::ClientCertificate;

use super::token_text::{TokenSecret, TokenText};
use crate::identity::files::{folder, write_private};

/// Its file in the folder of secrets.
pub const LOCAL_TOKEN: &str = "local-token";

/// Its id, which no other token has: those made by `token create` are hexadecimal.
const ID: &str = "local";

/// What the node keeps of it.
#[derive(Debug, Clone, Copy)]
pub struct LocalToken(SecretHash);

impl LocalToken {
    /// Where it is in a data folder.
    #[must_use]
    pub fn file(data_dir: &Path) -> PathBuf {
        data_dir.join("security").join(LOCAL_TOKEN)
    }

    /// Makes one and writes it. Its certificate stays what it was, so that whoever keeps a way to connect needs to read only the token again.
    ///
    /// # Errors
    /// When it cannot be written, or others may look into the folder.
    pub fn make(data_dir: &Path) -> Result<Self, String> {
        folder(data_dir)?;
        let token = TokenText::new(TokenId::new(ID).expect("letters make an id"));
        let file = Self::file(data_dir);
        let failed = |why: &dyn std::fmt::Display| format!("{}: {why}", file.display());
        let kept = std::fs::read_to_string(&file).ok().and_then(|text| {
            let (_, pem) = text.split_once('\n')?;
            Some((pem.to_owned(), ClientCertificate::from_pem(pem).ok()?))
        });
        let (pem, certificate) = match kept {
            Some(kept) => kept,
            None => {
                let pem = ClientCertificate::make(ID).map_err(|why| failed(&why))?;
                let certificate = ClientCertificate::from_pem(&pem).map_err(|why| failed(&why))?;
                (pem, certificate)
            }
        };
        write_private(&file, &format!("{}\n{pem}", token.reveal())).map_err(|why| failed(&why))?;
        Ok(Self(token.secret.hash(Some(certificate.fingerprint()))))
    }

    /// One that nobody has: where none can be written, nobody comes in by it.
    #[must_use]
    pub fn nobodys() -> Self {
        Self(TokenSecret::random().hash(None))
    }

    /// Whether a token's id says that it is one of these.
    #[must_use]
    pub fn is_named(id: &TokenId) -> bool {
        id.as_str() == ID
    }

    /// Whether this is its secret, shown with its certificate. Takes the same time whatever was guessed.
    #[must_use]
    pub fn is(&self, secret: &TokenSecret, certificate: Option<[u8; 32]>) -> bool {
        same(&self.0, &secret.hash(certificate))
    }
}

/// Compares without telling by the time it takes how much was right.
pub fn same(a: &SecretHash, b: &SecretHash) -> bool {
    use subtle::ConstantTimeEq;
    a.0.ct_eq(&b.0).into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::TokenFile;

    #[test]
    fn it_is_new_at_each_start_and_the_old_one_opens_nothing() {
        let data = tempfile::tempdir().unwrap();
        let read = || {
            let file = TokenFile::read(&LocalToken::file(data.path())).unwrap().unwrap();
            let token = TokenText::parse(&file.token).unwrap();
            (token, file.certificate.map(|certificate| certificate.fingerprint()))
        };
        let first = LocalToken::make(data.path()).unwrap();
        let (old, certificate) = read();
        assert!(first.is(&old.secret, certificate) && LocalToken::is_named(&old.id));
        assert!(!first.is(&old.secret, None), "nor without its certificate");
        let second = LocalToken::make(data.path()).unwrap();
        assert!(!second.is(&old.secret, certificate) && second.is(&read().0.secret, certificate));
    }
}
