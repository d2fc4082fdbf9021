//! [`Token`]: the secret with which a program logs in.
//!
//! A token is `dlog_`, an id of 10 characters, `_`, a secret of 43 and a checksum of 6, all of them
//! letters and digits. The secret has 256 random bits, so a SHA-256 is enough to keep it.

use crate::bearer::{Bearer, after_scheme};
use dlog_core::limits::TOKEN_ID_BYTES;
use sha2::{Digest, Sha256};
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;
use subtle::ConstantTimeEq;
use tonic::metadata::MetadataMap;

/// The beginning of every token, by which scanners for secrets know it.
const PREFIX: &str = "dlog_";
/// The characters of id, secret and checksum.
const ALPHABET: &[u8; 62] = b"0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
/// Characters of the secret.
const SECRET_BYTES: usize = 43;
/// Characters of the checksum: a CRC-32C of all before it, in base 62, the lowest digit first.
const CHECKSUM_BYTES: usize = 6;
/// Characters of a token.
const TOKEN_BYTES: usize = PREFIX.len() + TOKEN_ID_BYTES + 1 + SECRET_BYTES + CHECKSUM_BYTES;

/// A token. It has no `==` and no `Display`, and `Debug` shows only its id. Cheap to clone.
#[derive(Clone)]
pub struct Token(Arc<str>);

/// The reason why a text isn't a token. It never repeats the text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotAToken {
    #[error("this is no token: a token begins with {PREFIX}")]
    Other,
    #[error("this is not a whole token ({0} of {TOKEN_BYTES} characters)")]
    Length(usize),
    #[error("a character of this token is wrong: copy it again")]
    Checksum,
}

impl Token {
    /// Draws a new token. A cluster accepts it once an admin has sent its [`hash`](Token::hash).
    ///
    /// # Panics
    /// If the operating system has no random numbers.
    pub fn draw() -> Token {
        let text = format!("{PREFIX}{}_{}", random_text(TOKEN_ID_BYTES), random_text(SECRET_BYTES));
        Token(format!("{text}{}", checksum(&text)).into())
    }

    /// The part that names the token in lists and logs. It is no secret.
    pub fn id(&self) -> &str {
        &self.0[PREFIX.len()..][..TOKEN_ID_BYTES]
    }

    /// The whole token, secret included.
    pub fn reveal(&self) -> &str {
        &self.0
    }

    /// The SHA-256 of the whole token.
    pub fn hash(&self) -> [u8; 32] {
        Sha256::digest(self.0.as_bytes()).into()
    }

    /// Whether this is the token with that hash. The time taken says nothing about the hash.
    pub fn has_hash(&self, hash: &[u8]) -> bool {
        self.hash()[..].ct_eq(hash).into()
    }

    /// Adds the token to a call's headers.
    pub fn attach(&self, headers: &mut MetadataMap) {
        Bearer::Token(self.clone()).attach(headers);
    }

    /// Reads the value of a header `authorization`.
    ///
    /// # Errors
    /// If it isn't `Bearer` and a token.
    pub fn from_header(value: &[u8]) -> Result<Token, NotAToken> {
        after_scheme(value)?.parse()
    }
}

/// Letters and digits from the operating system's generator.
pub(crate) fn random_text(length: usize) -> String {
    let random = crate::tls::provider().secure_random;
    let blocks = std::iter::repeat_with(|| {
        let mut block = [0u8; 64];
        random.fill(&mut block).expect("the operating system has random numbers");
        block
    });
    // Values beyond the alphabet are dropped, so that all characters are equally likely.
    blocks
        .flatten()
        .filter_map(|byte| ALPHABET.get(usize::from(byte % 64)))
        .map(|c| char::from(*c))
        .take(length)
        .collect()
}

fn checksum(text: &str) -> String {
    let rests = std::iter::successors(Some(crc32c::crc32c(text.as_bytes()) as usize), |rest| {
        Some(rest / ALPHABET.len())
    });
    rests.take(CHECKSUM_BYTES).map(|rest| char::from(ALPHABET[rest % ALPHABET.len()])).collect()
}

impl FromStr for Token {
    type Err = NotAToken;

    fn from_str(text: &str) -> Result<Token, NotAToken> {
        let text = text.trim();
        if !text.starts_with(PREFIX) {
            return Err(NotAToken::Other);
        }
        if text.len() != TOKEN_BYTES {
            return Err(NotAToken::Length(text.len()));
        }
        let is_plain = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
        if is_plain && text.ends_with(&checksum(&text[..TOKEN_BYTES - CHECKSUM_BYTES])) {
            Ok(Token(text.into()))
        } else {
            Err(NotAToken::Checksum)
        }
    }
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "token:{}", self.id())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_survives_its_header_and_is_never_printed() {
        let (token, mut headers) = (Token::draw(), MetadataMap::new());
        token.attach(&mut headers);
        let back = Token::from_header(headers.get("authorization").expect("set").as_bytes())
            .expect("a token");
        assert!(
            back.has_hash(&token.hash())
                && !back.has_hash(&Token::draw().hash())
                && !back.has_hash(&[])
        );
        assert!(!format!("{token:?} {headers:?}").contains(&token.reveal()[16..30]));
    }

    #[test]
    fn a_bad_copy_is_told_as_one() {
        let token = Token::draw();
        let (text, why) =
            (token.reveal(), |text: &str| text.parse::<Token>().expect_err("no token"));
        assert_eq!(why(&text[..43]).to_string(), "this is not a whole token (43 of 65 characters)");
        assert_eq!(why("password"), NotAToken::Other);
        assert_eq!(why(&format!("{}_{}", &text[..30], &text[31..])), NotAToken::Checksum);
        assert_eq!(why(&format!("{}ä{}", &text[..58], &text[60..])), NotAToken::Checksum);
    }
}
