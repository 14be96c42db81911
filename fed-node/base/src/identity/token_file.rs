//! The format of a token file: the token on the first line, then its certificate and key as PEM.

use std::path::Path;

use fed_raft::security::{ClientCertificate, CredentialsError};

use crate::identity::TokenText;
use crate::identity::files::read_private;

/// What a client shows of itself.
#[derive(Clone)]
pub struct TokenFile {
    /// The token, for `authorization: Bearer`.
    pub token: String,
    /// None: the token is good without one.
    pub certificate: Option<ClientCertificate>,
}

impl TokenFile {
    /// Reads it; `None` where there is no file.
    ///
    /// # Errors
    /// When it cannot be read, others may read or change it, or what is below the token is not whole: the text says what to do, and nothing
    /// of what is in it.
    pub fn read(file: &Path) -> Result<Option<Self>, String> {
        let shown = file.display();
        let Some(text) = read_private(file)? else {
            return Ok(None);
        };
        let read = Self::parse(&text).map_err(|why| {
            format!(
                "{shown}: {why}; it must contain the whole output of `fed-node token create`, including the \
                certificate and key"
            )
        })?;
        Ok(Some(read))
    }

    /// What is in such a text. Its first line is a token and nothing more, since it is sent: the rest is secret even to the node.
    ///
    /// # Errors
    /// When the first line is something else, or what is below it is not whole.
    pub fn parse(text: &str) -> Result<Self, CredentialsError> {
        let text = text.trim_start_matches('\u{feff}');
        let (token, rest) = text.split_once('\n').unwrap_or((text, ""));
        TokenText::parse(token.trim()).ok_or_else(|| CredentialsError::Unreadable {
            what: "token",
            why: "its first line is not a token".to_owned(),
        })?;
        let certificate = match rest.trim() {
            "" => None,
            pem => Some(ClientCertificate::from_pem(pem)?),
        };
        Ok(Self {
            token: token.trim().to_owned(),
            certificate,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::write_private;

    #[test]
    fn a_token_stands_alone_or_above_its_certificate_and_half_a_file_is_said_to_be_one() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("token");
        let read = |text: &str| {
            write_private(&file, text).unwrap();
            TokenFile::read(&file)
        };
        assert!(TokenFile::read(&file).unwrap().is_none());
        let token = TokenText::random(true).reveal();
        let alone = read(&format!("\u{feff}{token}\r\n\n")).unwrap().unwrap();
        assert!(alone.token == token && alone.certificate.is_none());
        let pem = ClientCertificate::make("billing").unwrap();
        let whole = read(&format!("{token}\n{pem}")).unwrap().unwrap();
        assert!(whole.token == token && whole.certificate.is_some());
        let half = format!("{token}\n{}", &pem[..pem.find("-----BEGIN PRIVATE").unwrap()]);
        // What is sent is the token alone, whatever became of the line breaks.
        let joined = format!("{token}\n{pem}").replace('\n', " ");
        for bad in [half, joined, format!("# mine\n{token}\n"), String::new()] {
            let why = read(&bad).err().unwrap();
            assert!(why.contains("token create") && !why.contains(&token), "{why}");
        }
    }
}
