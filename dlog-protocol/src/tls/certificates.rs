//! The certificates of nodes: their files and names, and the dates and names in one, which are only
//! shown. rustls decides whether a certificate is valid.

use super::{Chain, NODE_NAME, TlsError};
use jiff::{SignedDuration, Timestamp};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use yasna::{ASN1Error, ASN1ErrorKind, ASN1Result, BERReaderSeq, Tag};

/// The object identifier of the extension with the names (subjectAltName).
const NAMES: [u64; 4] = [2, 5, 29, 17];
/// The tag of a name that is an IP address.
const ADDRESS: u64 = 7;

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
}

impl Fields {
    /// Reads the first certificate of a chain.
    ///
    /// # Errors
    /// If it is malformed.
    pub fn of(chain: &Chain) -> Result<Fields, TlsError> {
        yasna::parse_der(chain.der(), |reader| reader.read_sequence(certificate))
            .map_err(|error| TlsError::new("the certificate can't be read", error))
    }
}

/// The end of the CA that lives longest, of those in a PEM file.
///
/// # Errors
/// If there is no certificate, or a malformed one.
pub fn last_end(pem: &str) -> Result<Timestamp, TlsError> {
    Chain::from_pem(pem.as_bytes())?.links().try_fold(Timestamp::MIN, |last, ca| Ok(last.max(Fields::of(&ca)?.until)))
}

fn certificate(all: &mut BERReaderSeq<'_, '_>) -> ASN1Result<Fields> {
    let found = all.next().read_sequence(|fields| {
        // Version, serial number, algorithm and issuer.
        for _ in 0..4 {
            fields.next().read_der()?;
        }
        let (from, until) = fields.next().read_sequence(|dates| Ok((date(dates)?, date(dates)?)))?;
        // Subject and its key.
        for _ in 0..2 {
            fields.next().read_der()?;
        }
        let extensions = fields.read_optional(|field| {
            field.read_tagged(Tag::context(3), |all| all.collect_sequence_of(|one| one.read_sequence(extension)))
        })?;
        let names = extensions.unwrap_or_default().into_iter().flatten().flatten().collect();
        Ok(Fields { from, until, names })
    })?;
    // The signature.
    all.next().read_der()?;
    all.next().read_der()?;
    Ok(found)
}

fn date(dates: &mut BERReaderSeq<'_, '_>) -> ASN1Result<Timestamp> {
    let date = dates.next().read_tagged_der()?;
    let text = String::from_utf8_lossy(date.value());
    // Years from 1950 to 2049 have two digits.
    let century = match text.len() {
        13 if &*text < "50" => "20",
        13 => "19",
        _ => "",
    };
    let whole = format!("{century}{text}");
    let parsed = whole.split_at_checked(8).and_then(|(day, time)| format!("{day}T{time}").parse().ok());
    // The last day of 9999 means "never", and is beyond what a `Timestamp` holds.
    parsed.or(whole.starts_with("9999").then_some(Timestamp::MAX)).ok_or(ASN1Error::new(ASN1ErrorKind::Invalid))
}

/// Returns the names in an extension, or `None` if it has none.
fn extension(fields: &mut BERReaderSeq<'_, '_>) -> ASN1Result<Option<Vec<String>>> {
    let id = fields.next().read_oid()?;
    fields.read_optional(|field| field.read_bool())?;
    let value = fields.next().read_bytes()?;
    if id.components()[..] != NAMES {
        return Ok(None);
    }
    let names = yasna::parse_der(&value, |reader| reader.collect_sequence_of(|name| name.read_tagged_der()))?;
    Ok(Some(names.iter().map(|der| name(der.tag(), der.value())).collect()))
}

/// Formats a name, which is a host or an address of 4 or 16 bytes.
fn name(tag: Tag, value: &[u8]) -> String {
    let address = match tag.tag_number {
        ADDRESS => <[u8; 4]>::try_from(value)
            .map(|v4| IpAddr::from(Ipv4Addr::from(v4)))
            .or_else(|_| <[u8; 16]>::try_from(value).map(|v6| IpAddr::from(Ipv6Addr::from(v6))))
            .ok(),
        _ => None,
    };
    address.map_or_else(|| String::from_utf8_lossy(value).into_owned(), |address| address.to_string())
}
