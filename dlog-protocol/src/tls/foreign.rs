//! TLS with servers that aren't checked as nodes of the own cluster, such as a mirror's source.

use super::{TlsError, provider, roots, with_own};
use crate::wire::Wire;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::{verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};
use std::io;
use std::sync::Arc;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

/// The CAs that a [`ForeignClient`] trusts.
#[derive(Debug)]
pub enum Trusted {
    Pem(Vec<u8>),
    /// Those that can't be read are left out.
    System(Vec<CertificateDer<'static>>),
}

/// Connects to servers by their host names.
#[derive(Clone, Debug)]
pub struct ForeignClient(Arc<ClientConfig>);

impl ForeignClient {
    /// `own` is the certificate that the client shows, and its key.
    ///
    /// # Errors
    /// As [`TlsClient::new`](super::TlsClient::new).
    pub fn new(
        trusted: Trusted,
        own: Option<(&[u8], &[u8])>,
        checks_name: bool,
    ) -> Result<ForeignClient, TlsError> {
        let roots = match trusted {
            Trusted::Pem(ca) => roots(&ca)?,
            Trusted::System(all) => {
                let mut roots = RootCertStore::empty();
                roots.add_parsable_certificates(all);
                Arc::new(roots)
            }
        };
        let config =
            ClientConfig::builder_with_provider(provider()).with_safe_default_protocol_versions();
        let config = config.map_err(|error| TlsError::new("TLS", error))?;
        let config = if checks_name {
            config.with_root_certificates(roots)
        } else {
            config.dangerous().with_custom_certificate_verifier(Arc::new(AnyName(Some(roots))))
        };
        Ok(ForeignClient(Arc::new(with_own(config, own)?)))
    }

    /// Begins TLS on a connection to this host.
    ///
    /// # Errors
    /// Those of the connection; [`io::ErrorKind::InvalidData`] if either side refuses the other.
    pub async fn connect(&self, host: &str, stream: TcpStream) -> io::Result<Wire> {
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        Ok(Wire::Tls(Box::new(
            TlsConnector::from(Arc::clone(&self.0)).connect(name, stream).await?.into(),
        )))
    }
}

/// Accepts a certificate from these CAs whatever its names are. Without CAs it accepts every one.
#[derive(Debug)]
pub(super) struct AnyName(pub Option<Arc<RootCertStore>>);

impl ServerCertVerifier for AnyName {
    fn verify_server_cert(
        &self,
        first: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        if let Some(roots) = &self.0 {
            let first = ParsedCertificate::try_from(first)?;
            let algorithms = provider().signature_verification_algorithms;
            verify_server_cert_signed_by_trust_anchor(&first, roots, others, now, algorithms.all)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(
            message,
            certificate,
            signature,
            &provider().signature_verification_algorithms,
        )
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(
            message,
            certificate,
            signature,
            &provider().signature_verification_algorithms,
        )
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        provider().signature_verification_algorithms.supported_schemes()
    }
}
