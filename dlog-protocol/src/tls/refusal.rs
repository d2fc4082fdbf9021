//! Says in words why rustls refuses a certificate or a key.

use super::TlsError;
use rustls::{CertificateError, Error, InconsistentKeys};

/// The error about `what`, such as "the certificate".
pub fn refused(what: &str, error: &Error) -> TlsError {
    TlsError::new(what, in_words(error))
}

pub fn in_words(error: &Error) -> String {
    match error {
        Error::InvalidCertificate(error) => of_certificate(error),
        Error::InconsistentKeys(InconsistentKeys::KeyMismatch) => {
            "the key doesn't belong to the first certificate in the file".to_owned()
        }
        Error::General(text) if text.contains("private key") => {
            "the key is damaged or of an unsupported type: use ECDSA (P-256, P-384 or P-521), \
             Ed25519, or RSA with at least 2048 bits"
                .to_owned()
        }
        other => other.to_string(),
    }
}

fn of_certificate(error: &CertificateError) -> String {
    let text = match error {
        CertificateError::BadEncoding => "it is damaged",
        CertificateError::UnknownIssuer => "no trusted CA has signed it",
        CertificateError::BadSignature => "its CA has the name of a trusted one, but another key",
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
            "it or an intermediate CA has expired"
        }
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            "it or an intermediate CA isn't valid yet"
        }
        CertificateError::UnsupportedSignatureAlgorithmContext { .. }
        | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => {
            "its signature has an unsupported algorithm, such as SHA-1: sign it with SHA-256"
        }
        CertificateError::NotValidForNameContext { expected, .. } => {
            return format!("its subject alternative names lack {}", expected.to_str());
        }
        CertificateError::InvalidPurposeContext { required, .. } => {
            return format!("its extended key usage lacks {required}");
        }
        // rustls passes these on from its verifier without a type of its own.
        CertificateError::Other(other) => match other.to_string().as_str() {
            "UnsupportedCertVersion" => {
                "it is of version 1, so it has no subject alternative names; `openssl x509 -req` \
                 adds them with -extfile or -copy_extensions copy"
            }
            "CaUsedAsEndEntity" => {
                "it is a CA's certificate; issue it with basicConstraints=CA:FALSE"
            }
            "EndEntityUsedAsCa" => {
                "its issuer isn't a CA: that certificate lacks basicConstraints=CA:TRUE"
            }
            "PathLenConstraintViolated" => {
                "its chain is longer than the pathlen of a CA in it allows"
            }
            "NameConstraintViolation" => "it has a name that the name constraints of its CA forbid",
            "UnsupportedCriticalExtension" => "it has a critical extension that dlog doesn't know",
            name => return format!("it is malformed ({name})"),
        },
        other => return other.to_string(),
    };
    text.to_owned()
}
