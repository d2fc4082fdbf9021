//! Reads certificates and keys in PEM form, and says what a file is if it isn't that.

use super::TlsError;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

/// The text without byte-order marks, behind which the parser overlooks a section. Files that were
/// joined have them in the middle too.
fn unmarked(pem: &[u8]) -> String {
    String::from_utf8_lossy(pem).replace('\u{feff}', "")
}

/// The cause if a file isn't even text. `tool` is OpenSSL's command for what it should hold.
fn other_encoding(file: &[u8], tool: &str) -> Option<String> {
    match file {
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => Some("it is in UTF-16; save it as UTF-8".to_owned()),
        [0x30, ..] if str::from_utf8(file).is_err() => Some(format!(
            "it is binary (DER or PKCS#12), not PEM; convert it with `openssl {tool} -inform der` \
             or `openssl pkcs12`"
        )),
        _ => None,
    }
}

/// All certificates of a file. `what` names it in an error.
///
/// # Errors
/// If there is none, or a malformed section.
pub fn certificates(what: &str, pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let text = unmarked(pem);
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();
    let why = match found {
        Ok(certificates) if !certificates.is_empty() => return Ok(certificates),
        Ok(_) if text.contains("CERTIFICATE REQUEST-----") => {
            "it is a request, which the CA has yet to sign".to_owned()
        }
        Ok(_) => other_encoding(pem, "x509")
            .unwrap_or_else(|| "it has no certificate in PEM form".to_owned()),
        Err(_) => "its PEM text is damaged or incomplete".to_owned(),
    };
    Err(TlsError::new(what, why))
}

/// The first private key of a file.
pub fn private_key(pem: &[u8]) -> Result<PrivateKeyDer<'static>, TlsError> {
    let text = unmarked(pem);
    // The parser's error may quote the key.
    PrivateKeyDer::from_pem_slice(text.as_bytes()).map_err(|_| {
        let why = if ["BEGIN ENCRYPTED PRIVATE KEY", "Proc-Type: 4,ENCRYPTED"]
            .iter()
            .any(|mark| text.contains(mark))
        {
            "it has a passphrase; write it without one: `openssl pkey -in KEY -out NEW`".to_owned()
        } else {
            other_encoding(pem, "pkey")
                .unwrap_or_else(|| "it is no private key in PEM form".to_owned())
        };
        TlsError::new("the key", why)
    })
}
