//! Reads certificates and keys in PEM form.

use super::TlsError;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

/// The text without byte-order marks, behind which the parser overlooks a section. Files that were
/// joined have them in the middle too. What stands between the sections need not be well-formed.
fn unmarked(pem: &[u8]) -> String {
    encoding_rs::UTF_8.decode(pem).0.replace('\u{feff}', "")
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
        Ok(_) => "it has no certificate in PEM form; `openssl x509 -inform der` or `openssl \
                  pkcs12` converts a binary file"
            .to_owned(),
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
            "it is no private key in PEM form; `openssl pkey -inform der` or `openssl pkcs12` \
             converts a binary file"
                .to_owned()
        };
        TlsError::new("the key", why)
    })
}
