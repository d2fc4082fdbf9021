//! The certificates of nodes: their files and names, and the dates and names in one.
//! rustls decides whether a certificate is valid.

use super::{Chain, NODE_NAME, TlsError, certificates};
use jiff::{SignedDuration, Timestamp};
use std::net::IpAddr;
use x509_cert::Certificate;
use x509_cert::der::oid::db::rfc4519::COMMON_NAME;
use x509_cert::der::{self, Decode};
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::ext::pkix::{BasicConstraints, SubjectAltName};
use x509_cert::time::Time;

/// The CA's certificate, by which nodes and clients know each other.
pub const CA: &str = "ca.crt";
/// The node's certificate.
pub const CERTIFICATE: &str = "tls.crt";
/// Its key.
pub const KEY: &str = "tls.key";

/// How long before the end of a certificate or a token dlog warns of it.
pub const WARN_AHEAD: SignedDuration = SignedDuration::from_hours(30 * 24);

/// The name in the certificate of the node that is called so.
pub fn name_of(node: &str) -> String {
    format!("{node}.{NODE_NAME}")
}

/// What a certificate says of itself.
#[derive(Debug)]
pub struct Fields {
    pub from: Timestamp,
    pub until: Timestamp,
    /// Host names and addresses; a CA has none.
    pub names: Vec<String>,
    /// The distinguished name, such as `CN=dlog CA`.
    pub subject: String,
    /// The CN in the subject; `None` unless there is exactly one.
    pub common_name: Option<String>,
    /// That of the certificate that has signed it.
    pub issuer: String,
    pub is_ca: bool,
}

impl Fields {
    /// Reads the first certificate of a chain.
    ///
    /// # Errors
    /// If it is malformed.
    pub fn of(chain: &Chain) -> Result<Fields, TlsError> {
        read(chain.der())
    }

    /// Reads all certificates of a PEM file.
    ///
    /// # Errors
    /// If there is none, or a malformed one.
    pub fn of_all(pem: &[u8]) -> Result<Vec<Fields>, TlsError> {
        certificates("the certificate", pem)?.iter().map(|der| read(der)).collect()
    }

    pub fn is_self_signed(&self) -> bool {
        self.subject == self.issuer
    }
}

/// The end of the CA that lives longest, of those in a PEM file.
///
/// # Errors
/// If there is no certificate, or a malformed one.
pub fn last_end(pem: &str) -> Result<Timestamp, TlsError> {
    Ok(Fields::of_all(pem.as_bytes())?
        .iter()
        .map(|ca| ca.until)
        .fold(Timestamp::MIN, Timestamp::max))
}

/// Replaces the error for a refused chain (PEM) if its order or its issuers show the cause. The
/// verifier knows only that it has found no path to a CA.
pub fn explain(error: TlsError, ca: &[u8], chain: &[u8]) -> TlsError {
    let (Ok(trusted), Ok(chain)) = (Fields::of_all(ca), Fields::of_all(chain)) else {
        return error;
    };
    let first = &chain[0];
    let last = &chain[chain.len() - 1];
    let is_issued_by_trusted = |link: &Fields| trusted.iter().any(|ca| ca.subject == link.issuer);
    let why = if first.is_ca && !last.is_ca {
        format!(
            "its chain is in the wrong order: {:?} must come first, and the CAs after it",
            last.subject
        )
    } else if chain.iter().any(is_issued_by_trusted) {
        return error;
    } else if first.is_self_signed() {
        "it is self-signed, but the cluster's CA must issue it".to_owned()
    } else {
        format!(
            "its chain ends at the issuer {:?}, but the trusted CAs are {:?}: append the missing \
             intermediate CA to the certificate, or use the right CA",
            last.issuer,
            Vec::from_iter(trusted.iter().map(|ca| &ca.subject))
        )
    };
    TlsError::new("the certificate", why)
}

fn read(der: &[u8]) -> Result<Fields, TlsError> {
    decode(der).map_err(|error| TlsError::new("the certificate can't be read", error))
}

fn decode(der: &[u8]) -> der::Result<Fields> {
    let certificate = Certificate::from_der(der)?;
    let fields = certificate.tbs_certificate();
    let names =
        fields.get_extension::<SubjectAltName>()?.map(|(_, names)| names.0).unwrap_or_default();
    let is_single = fields.subject().iter().filter(|part| part.oid == COMMON_NAME).count() == 1;
    let common_name = if is_single { fields.subject().common_name().ok().flatten() } else { None };
    Ok(Fields {
        common_name: common_name.map(|name| name.value().into_owned()),
        from: timestamp(fields.validity().not_before),
        until: timestamp(fields.validity().not_after),
        names: names.iter().filter_map(name).collect(),
        subject: fields.subject().to_string(),
        issuer: fields.issuer().to_string(),
        is_ca: fields
            .get_extension::<BasicConstraints>()?
            .is_some_and(|(_, constraints)| constraints.ca),
    })
}

fn timestamp(time: Time) -> Timestamp {
    // The last day of 9999 means "never", and is beyond what a `Timestamp` holds.
    Timestamp::UNIX_EPOCH.checked_add(time.to_unix_duration()).unwrap_or(Timestamp::MAX)
}

/// The text of a name, if it has one.
fn name(name: &GeneralName) -> Option<String> {
    match name {
        GeneralName::DnsName(text)
        | GeneralName::UniformResourceIdentifier(text)
        | GeneralName::Rfc822Name(text) => Some(text.to_string()),
        GeneralName::IpAddress(bytes) => {
            let v4 = <[u8; 4]>::try_from(bytes.as_bytes()).map(IpAddr::from);
            let address = v4.or_else(|_| <[u8; 16]>::try_from(bytes.as_bytes()).map(IpAddr::from));
            address.ok().map(|address| address.to_string())
        }
        _ => None,
    }
}
