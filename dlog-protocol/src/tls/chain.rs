//! [`Chain`]: the certificates that one side of a connection shows.

use super::refusal::refused;
use super::{TlsError, certificates};
use crate::token::random_text;
use rustls::client::verify_server_name;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::server::ParsedCertificate;
use sha2::{Digest, Sha256};
use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;
use std::sync::LazyLock;

/// A label that no certificate has. One that is valid for it has a wildcard.
static UNKNOWN_LABEL: LazyLock<String> = LazyLock::new(|| random_text(24));

/// The SHA-256 of a certificate's public key. A hash of the whole certificate would not do: whoever
/// holds one can write its signature in a second valid form.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fingerprint(pub [u8; 32]);

/// A certificate, followed by those between it and the CA.
#[derive(Clone, Debug)]
pub struct Chain {
    pub(super) first: CertificateDer<'static>,
    pub(super) others: Vec<CertificateDer<'static>>,
    fingerprint: Fingerprint,
    /// The SHA-256 of the whole first certificate, which other tools print as its fingerprint.
    digest: [u8; 32],
}

impl Chain {
    /// `None` if there is no certificate, or the first can't be read.
    pub(crate) fn new(certificates: &[CertificateDer<'static>]) -> Option<Chain> {
        let (first, others) = certificates.split_first()?;
        let key = ParsedCertificate::try_from(first).ok()?.subject_public_key_info();
        let fingerprint = Fingerprint(Sha256::digest(key).into());
        let digest = Sha256::digest(first).into();
        Some(Chain { first: first.clone(), others: others.to_vec(), fingerprint, digest })
    }

    /// Reads certificates in PEM form.
    ///
    /// # Errors
    /// If there is none, or the first can't be read.
    pub fn from_pem(pem: &[u8]) -> Result<Chain, TlsError> {
        let all = certificates("the certificate", pem)?;
        ParsedCertificate::try_from(&all[0]).map_err(|error| refused("the certificate", &error))?;
        Ok(Chain::new(&all).expect("the first can be read"))
    }

    /// The first certificate as DER.
    pub fn der(&self) -> &[u8] {
        &self.first
    }

    /// This chain, then the chain from each later certificate on.
    pub fn links(self) -> impl Iterator<Item = Chain> {
        std::iter::successors(Some(self), |chain| Chain::new(&chain.others))
    }

    /// The fingerprint of the first certificate.
    pub fn fingerprint(&self) -> Fingerprint {
        self.fingerprint
    }

    /// Whether the first certificate is in a set of fingerprints, dlog's or those of other tools.
    pub fn is_among(&self, fingerprints: &BTreeSet<[u8; 32]>) -> bool {
        fingerprints.contains(&self.fingerprint.0) || fingerprints.contains(&self.digest)
    }

    /// Whether it is valid for a host's name or address, by a wildcard too.
    pub fn covers(&self, host: &str) -> bool {
        let parsed =
            ParsedCertificate::try_from(&self.first).ok().zip(ServerName::try_from(host).ok());
        parsed.is_some_and(|(certificate, name)| verify_server_name(&certificate, &name).is_ok())
    }

    /// Whether it has a wildcard for the names below `domain`.
    pub fn covers_all_below(&self, domain: &str) -> bool {
        self.covers(&format!("{}.{domain}", *UNKNOWN_LABEL))
    }

    /// Whether it is valid for `name`, and not by a wildcard, which would make every node every
    /// other.
    pub fn is_for(&self, name: &str) -> bool {
        self.covers(name)
            && name.split_once('.').is_none_or(|(_, domain)| !self.covers_all_below(domain))
    }
}

impl fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.map(|byte| format!("{byte:02x}")).join(":"))
    }
}

impl FromStr for Fingerprint {
    type Err = TlsError;

    /// Reads 64 hex digits, with or without colons.
    fn from_str(text: &str) -> Result<Fingerprint, TlsError> {
        hex::FromHex::from_hex(text.replace(':', ""))
            .map(Fingerprint)
            .map_err(|_| TlsError::new("the fingerprint", "it doesn't have 64 hex digits"))
    }
}
