//! The format of a token, `fed1.<id>.<secret>`. The id is public.
//!
//! Most tokens are bound to a certificate (RFC 8705): the map stores a hash of the secret and the certificate's
//! fingerprint, so the text alone grants nothing.

use std::fmt;

use data_encoding::{BASE64URL_NOPAD, HEXLOWER};
use fed_core::ids::TokenId;
use fed_core::records::SecretHash;
use sha2::{Digest, Sha256};

const MARK: &str = "fed1.";
/// How the id of a token begins that is bound to a certificate; other ids are hexadecimal.
const BOUND: &str = "mtls";

/// The secret of a token: 32 random bytes.
#[derive(Clone, PartialEq, Eq)]
pub struct TokenSecret([u8; 32]);

impl TokenSecret {
    /// A new one.
    #[must_use]
    pub fn random() -> Self {
        Self(rand::random())
    }

    /// What the map keeps of it, with the fingerprint of the certificate that it is bound to.
    #[must_use]
    pub fn hash(&self, certificate: Option<[u8; 32]>) -> SecretHash {
        match certificate {
            Some(fingerprint) => hash_of(&[self.0, fingerprint].concat()),
            None => hash_of(&self.0),
        }
    }
}

impl fmt::Debug for TokenSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}

/// SHA-256 of a secret. The secrets are random and long: nobody guesses them, however fast the hash is.
#[must_use]
pub fn hash_of(secret: &[u8]) -> SecretHash {
    SecretHash(Sha256::digest(secret).into())
}

/// A token as its bearer has it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TokenText {
    /// What names it.
    pub id: TokenId,
    /// What proves it.
    pub secret: TokenSecret,
}

impl TokenText {
    /// A new token of this id.
    #[must_use]
    pub fn new(id: TokenId) -> Self {
        let secret = TokenSecret::random();
        Self { id, secret }
    }

    /// A new token with an id of its own, which says whether it is bound to a certificate.
    #[must_use]
    pub fn random(bound: bool) -> Self {
        let id = HEXLOWER.encode(&rand::random::<[u8; 6]>());
        let mark = if bound { BOUND } else { "" };
        Self::new(TokenId::new(format!("{mark}{id}")).expect("letters and digits make an id"))
    }

    /// Whether the token of this id is bound to a certificate.
    #[must_use]
    pub fn is_bound(id: &TokenId) -> bool {
        id.as_str().starts_with(BOUND)
    }

    /// The token in this text. `None`: it is not one; why is not said, for there is nothing to learn from it.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (id, secret) = text.strip_prefix(MARK)?.split_once('.')?;
        let id = TokenId::new(id).ok()?;
        let secret = BASE64URL_NOPAD.decode(secret.as_bytes()).ok()?;
        let secret = TokenSecret(secret.try_into().ok()?);
        Some(Self { id, secret })
    }

    /// The text, for its bearer alone.
    #[must_use]
    pub fn reveal(&self) -> String {
        format!("{MARK}{}.{}", self.id, BASE64URL_NOPAD.encode(&self.secret.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_survives_its_text_and_is_never_printed() {
        let token = TokenText::random(true);
        assert!(TokenText::is_bound(&token.id) && !TokenText::is_bound(&TokenText::random(false).id));
        let text = token.reveal();
        assert_eq!(TokenText::parse(&text), Some(token.clone()));
        let secret = text.rsplit('.').next().unwrap();
        assert!(!format!("{token:?}").contains(secret));
        assert_ne!(TokenText::random(true), token);
    }

    #[test]
    fn a_bound_secret_is_worth_nothing_without_its_certificate() {
        let secret = TokenSecret::random();
        let bound = secret.hash(Some([1; 32]));
        assert!(
            bound == secret.hash(Some([1; 32])) && bound != secret.hash(Some([2; 32])) && bound != secret.hash(None)
        );
    }

    #[test]
    fn what_is_no_token_is_none() {
        let good = TokenText::random(false).reveal();
        for bad in [
            "",
            "fed1.",
            "fed1..",
            "fed1.a.b",
            "fed1.A.",
            &good[1..],
            &good[..good.len() - 1],
            &format!("{good}A"),
        ] {
            assert_eq!(TokenText::parse(bad), None, "{bad}");
        }
    }
}
