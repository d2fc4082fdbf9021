//! [`Bearer`]: what a caller sends in `Authorization: Bearer`.

use crate::token::{NotAToken, Token};
use sha2::{Digest, Sha256};
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;
use tonic::metadata::{MetadataMap, MetadataValue};

/// A token of dlog, or one of an identity provider.
#[derive(Clone, Debug)]
pub enum Bearer {
    Token(Token),
    Jwt(Jwt),
}

/// Three parts in URL-safe base64, with dots between them. Nothing else is checked, and `Debug` shows none.
#[derive(Clone)]
pub struct Jwt(Arc<str>);

impl Jwt {
    pub fn reveal(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Jwt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("jwt")
    }
}

impl Bearer {
    /// Reads the value of a header `authorization`.
    ///
    /// # Errors
    /// If it isn't `Bearer` and a token of either kind.
    pub fn from_header(value: &[u8]) -> Result<Bearer, NotAToken> {
        after_scheme(value)?.parse()
    }

    pub fn reveal(&self) -> &str {
        match self {
            Bearer::Token(token) => token.reveal(),
            Bearer::Jwt(jwt) => jwt.reveal(),
        }
    }

    /// Its SHA-256.
    pub fn hash(&self) -> [u8; 32] {
        Sha256::digest(self.reveal()).into()
    }

    /// Adds it to a call's headers.
    pub fn attach(&self, headers: &mut MetadataMap) {
        let mut value = MetadataValue::try_from(format!("Bearer {}", self.reveal())).expect("printable ASCII");
        value.set_sensitive(true);
        headers.insert("authorization", value);
    }
}

pub(crate) fn after_scheme(header: &[u8]) -> Result<&str, NotAToken> {
    match str::from_utf8(header).ok().and_then(|text| text.split_once(' ')) {
        Some((scheme, token)) if scheme.eq_ignore_ascii_case("bearer") => Ok(token),
        _ => Err(NotAToken::Other),
    }
}

impl FromStr for Bearer {
    type Err = NotAToken;

    fn from_str(text: &str) -> Result<Bearer, NotAToken> {
        let (text, is_allowed) = (text.trim(), |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
        match text.parse() {
            Err(NotAToken::Other) if text.split('.').count() == 3 && text.bytes().all(is_allowed) => {
                Ok(Bearer::Jwt(Jwt(text.into())))
            }
            token => token.map(Bearer::Token),
        }
    }
}
