//! [`Bearer`]: what a caller sends in `Authorization: Bearer`.

use crate::token::{NotAToken, Token};
use sha2::{Digest, Sha256};
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;
use tonic::metadata::{MetadataMap, MetadataValue};

/// The beginning of a [`Password`] in a header.
const PASSWORD_PREFIX: &str = "password:";

/// A token of dlog, one of an identity provider, or a password.
#[derive(Clone, Debug)]
pub enum Bearer {
    Token(Token),
    Jwt(Jwt),
    Password(Password),
}

/// A user's name and password. Both are in hexadecimal, because a header allows only some bytes.
/// `Debug` shows neither.
#[derive(Clone)]
pub struct Password(Arc<str>);

impl Password {
    pub fn new(user: &str, password: &str) -> Password {
        Password(format!("{PASSWORD_PREFIX}{}:{}", hex::encode(user), hex::encode(password)).into())
    }

    /// The user and the password. `None` if either is no text.
    pub fn reveal(&self) -> Option<(String, String)> {
        let text = |digits| String::from_utf8(hex::decode(digits).ok()?).ok();
        let (user, password) = self.0.strip_prefix(PASSWORD_PREFIX)?.split_once(':')?;
        text(user).zip(text(password))
    }
}

impl fmt::Debug for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("password")
    }
}

/// Three parts in URL-safe base64, with dots between them. Nothing else is checked, and `Debug`
/// shows none.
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

    /// As [`Bearer::from_header`], for a gRPC call, which may also have a password.
    ///
    /// # Errors
    /// If it is none of the three.
    pub fn from_call(value: &[u8]) -> Result<Bearer, NotAToken> {
        match after_scheme(value)? {
            text if text.starts_with(PASSWORD_PREFIX) => {
                Ok(Bearer::Password(Password(text.into())))
            }
            text => text.parse(),
        }
    }

    pub fn reveal(&self) -> &str {
        match self {
            Bearer::Token(token) => token.reveal(),
            Bearer::Jwt(jwt) => jwt.reveal(),
            Bearer::Password(password) => &password.0,
        }
    }

    /// Its SHA-256.
    pub fn hash(&self) -> [u8; 32] {
        Sha256::digest(self.reveal()).into()
    }

    /// Adds it to a call's headers.
    pub fn attach(&self, headers: &mut MetadataMap) {
        let mut value =
            MetadataValue::try_from(format!("Bearer {}", self.reveal())).expect("printable ASCII");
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
        let text = text.trim();
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
        match text.parse() {
            Err(NotAToken::Other)
                if text.split('.').count() == 3 && text.bytes().all(is_allowed) =>
            {
                Ok(Bearer::Jwt(Jwt(text.into())))
            }
            token => token.map(Bearer::Token),
        }
    }
}
