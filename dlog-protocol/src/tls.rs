//! TLS for nodes and clients: [`TlsServer`] accepts connections with a node's certificate, and
//! [`TlsClient`] connects to nodes and checks their certificates.
//!
//! Every node of a cluster has a certificate of the cluster's own CA, valid for [`NODE_NAME`].
//! dlog's clients and nodes check for that name and not for an address, so tunnels, proxies and
//! port mappings work. The host names in a certificate are for other clients, such as browsers.
//! Sessions are never resumed, since that would skip the check of certificates.

#[cfg(feature = "certificates")]
pub mod certificates;
mod chain;
mod foreign;
mod pem;
mod refusal;

pub use chain::{Chain, Fingerprint};
pub use foreign::{ForeignClient, Trusted};
pub use pem::certificates;

use crate::names;
use crate::wire::Wire;
use hyper_util::rt::TokioIo;
use pem::private_key;
use refusal::{in_words, refused};
use rustls::client::danger::ServerCertVerifier;
use rustls::client::{Resumption, WantsClientCert, WebPkiServerVerifier};
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::pki_types::{ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{Acceptor, NoServerSessionStorage, WebPkiClientVerifier};
use rustls::version::{TLS12, TLS13};
use rustls::{CertificateError, ClientConfig, ConfigBuilder, RootCertStore, ServerConfig};
use std::collections::BTreeSet;
use std::fmt;
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio_rustls::{LazyConfigAcceptor, TlsConnector};
use tonic::codegen::Service;
use tonic::codegen::http::Uri;
use tonic::transport::{Channel, Endpoint};

/// The name that the certificate of every node has.
pub const NODE_NAME: &str = "node.dlog.internal";

/// The name that the certificate of every admin has.
pub const ADMIN_NAME: &str = "admin.dlog.internal";

/// The first byte of a TLS connection.
pub const FIRST_BYTE: u8 = 0x16;

/// The reason why certificates or keys can't be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct TlsError(String);

impl TlsError {
    fn new(what: &str, why: impl fmt::Display) -> TlsError {
        TlsError(format!("{what}: {why}"))
    }
}

pub(crate) fn provider() -> Arc<CryptoProvider> {
    Arc::new(aws_lc_rs::default_provider())
}

fn roots(ca: &[u8]) -> Result<Arc<RootCertStore>, TlsError> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates("the CA's certificate", ca)? {
        roots.add(certificate).map_err(|error| refused("the CA's certificate", &error))?;
    }
    Ok(Arc::new(roots))
}

/// Adds the certificate that a client shows, and its key.
fn with_own(
    config: ConfigBuilder<ClientConfig, WantsClientCert>,
    own: Option<(&[u8], &[u8])>,
) -> Result<ClientConfig, TlsError> {
    let Some((certificate, key)) = own else { return Ok(config.with_no_client_auth()) };
    let config = config
        .with_client_auth_cert(certificates("the certificate", certificate)?, private_key(key)?);
    config.map_err(|error| refused("the certificate and its key", &error))
}

/// Connects to nodes whose certificate is from the given CA.
#[derive(Clone)]
pub struct TlsClient {
    config: Arc<ClientConfig>,
    /// Whether to use plain text with a server that has no TLS.
    falls_back: bool,
    /// Fingerprints of certificates that it refuses.
    revoked: Arc<BTreeSet<[u8; 32]>>,
}

/// Equal clients make the same connections.
impl PartialEq for TlsClient {
    fn eq(&self, other: &TlsClient) -> bool {
        Arc::ptr_eq(&self.config, &other.config)
            && self.falls_back == other.falls_back
            && self.revoked == other.revoked
    }
}

impl fmt::Debug for TlsClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TlsClient").field("falls_back", &self.falls_back).finish_non_exhaustive()
    }
}

impl TlsClient {
    /// A client that accepts only certificates from this CA. `ca` has the CA's certificate in PEM
    /// form. `own` is the certificate that the client shows, and its key.
    ///
    /// # Errors
    /// If `ca` contains no valid certificate, or the parts of `own` don't belong together.
    pub fn new(ca: &[u8], own: Option<(&[u8], &[u8])>) -> Result<TlsClient, TlsError> {
        let config = ClientConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&TLS13])
            .map_err(|error| TlsError::new("TLS", error))?;
        let mut config = with_own(config.with_root_certificates(roots(ca)?), own)?;
        config.resumption = Resumption::disabled();
        config.alpn_protocols = vec![b"h2".to_vec()];
        Ok(TlsClient { config: Arc::new(config), falls_back: false, revoked: Arc::default() })
    }

    /// Allows unencrypted connections to servers without TLS. Nodes need this while the nodes of a
    /// running cluster get their certificates one by one.
    #[must_use]
    pub fn or_plain(mut self) -> TlsClient {
        self.falls_back = true;
        self
    }

    /// Refuses nodes whose certificate has one of these fingerprints.
    #[must_use]
    pub fn refusing(mut self, revoked: BTreeSet<[u8; 32]>) -> TlsClient {
        self.revoked = Arc::new(revoked);
        self
    }

    /// Connects to a node.
    ///
    /// # Errors
    /// Those of the connection; [`io::ErrorKind::InvalidData`] if the node's certificate isn't from
    /// this CA, or is revoked.
    pub async fn connect(&self, address: &str) -> io::Result<Wire> {
        self.connect_within(address, Duration::MAX).await
    }

    async fn connect_within(&self, address: &str, accept_timeout: Duration) -> io::Result<Wire> {
        let stream = accepted(address, accept_timeout).await?;
        let name = ServerName::try_from(NODE_NAME).expect("a valid name");
        match TlsConnector::from(Arc::clone(&self.config)).connect(name, stream).await {
            Ok(stream) => {
                let wire = Wire::Tls(Box::new(stream.into()));
                if wire.chain().is_some_and(|chain| chain.is_among(&self.revoked)) {
                    Err(io::Error::new(
                        io::ErrorKind::InvalidData,
                        format!("the certificate of {address} is revoked"),
                    ))
                } else {
                    Ok(wire)
                }
            }
            Err(error) if self.falls_back && knows_no_tls(&error) => {
                accepted(address, accept_timeout).await.map(Wire::Plain)
            }
            Err(error) => Err(explained(address, &error)),
        }
    }
}

/// The error of a failed handshake, with a text that says what to check.
fn explained(address: &str, error: &io::Error) -> io::Error {
    let text = match error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>()) {
        Some(rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer)) => {
            format!(
                "{address} isn't of the cluster that the login is for: another CA signed its \
                 certificate. Is the login file an old one?"
            )
        }
        Some(rustls::Error::InvalidCertificate(
            dates @ (CertificateError::ExpiredContext { .. }
            | CertificateError::NotValidYetContext { .. }),
        )) => format!("{address}: {dates}; compare `date -u` with `dlog cert show {address}`"),
        Some(refusal @ rustls::Error::InvalidCertificate(_)) => {
            format!(
                "the certificate of {address} isn't valid for a dlog node: {}",
                in_words(refusal)
            )
        }
        _ if knows_no_tls(error) => {
            format!(
                "{address} answers without TLS or hangs up: it runs without --certs, or too many \
                 connect at once"
            )
        }
        _ => format!("{address}: {error}"),
    };
    io::Error::new(error.kind(), text)
}

/// What is wrong with the other side's certificate, if a handshake has failed for that.
pub fn refused_certificate(error: &io::Error) -> Option<String> {
    let inner = error.get_ref()?;
    // HTTP clients wrap the handshake's error once more.
    if let Some(wrapped) = inner.downcast_ref::<io::Error>() {
        return refused_certificate(wrapped);
    }
    let error = inner.downcast_ref::<rustls::Error>()?;
    matches!(error, rustls::Error::InvalidCertificate(_)).then(|| in_words(error))
}

/// Whether a handshake failed because the other side closed the connection, or answered with
/// something else than TLS.
fn knows_no_tls(error: &io::Error) -> bool {
    match error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>()) {
        Some(rustls::Error::InvalidMessage(_)) => true,
        Some(_) => false,
        None => true,
    }
}

/// A slow lookup goes on after the timeout, so that a later attempt has its result.
async fn accepted(address: &str, timeout: Duration) -> io::Result<tokio::net::TcpStream> {
    let timed_out = |_| io::Error::new(io::ErrorKind::TimedOut, "the connection timed out");
    tokio::time::timeout(timeout, names::connect(address)).await.map_err(timed_out)?
}

/// Connects to a node. The connection is unencrypted without `tls`. The timeout doesn't cover the
/// handshake of TLS, so it can be short and still allow for a far node.
///
/// # Errors
/// As [`TlsClient::connect`].
pub async fn open(
    address: &str,
    tls: Option<&TlsClient>,
    accept_timeout: Duration,
) -> io::Result<Wire> {
    match tls {
        Some(tls) => tls.connect_within(address, accept_timeout).await,
        None => accepted(address, accept_timeout).await.map(Wire::Plain),
    }
}

/// Takes the place of tonic's own connector, which looks names up by itself.
pub struct Connector {
    tls: Option<TlsClient>,
    accept_timeout: Duration,
}

impl Connector {
    /// It connects as [`open`] does.
    pub fn new(tls: Option<&TlsClient>, accept_timeout: Duration) -> Connector {
        Connector { tls: tls.cloned(), accept_timeout }
    }
}

impl Service<Uri> for Connector {
    type Response = TokioIo<Wire>;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<TokioIo<Wire>>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let tls = self.tls.clone();
        let accept_timeout = self.accept_timeout;
        Box::pin(async move {
            let address =
                format!("{}:{}", uri.host().unwrap_or_default(), uri.port_u16().unwrap_or(80));
            open(&address, tls.as_ref(), accept_timeout).await.map(TokioIo::new)
        })
    }
}

/// A connection for gRPC that is opened on first use. It is unencrypted without `tls`.
pub fn connect_lazy(endpoint: &Endpoint, tls: Option<&TlsClient>) -> Channel {
    endpoint.connect_with_connector_lazy(Connector::new(tls, Duration::MAX))
}

/// Opens a connection for gRPC. It is unencrypted without `tls`.
///
/// # Errors
/// Those of the connection.
pub async fn connect(
    endpoint: &Endpoint,
    tls: Option<&TlsClient>,
) -> Result<Channel, tonic::transport::Error> {
    endpoint.connect_with_connector(Connector::new(tls, Duration::MAX)).await
}

/// Accepts TLS connections with a node's certificate. A caller may show a certificate of the same
/// CA, or none; one of another CA ends the handshake.
#[derive(Clone)]
pub struct TlsServer {
    config: Arc<ServerConfig>,
    verifier: Arc<dyn ClientCertVerifier>,
    /// The node's own certificate, and the settings for the names that it lacks.
    web: Option<(Chain, Arc<ServerConfig>)>,
}

impl fmt::Debug for TlsServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TlsServer")
    }
}

/// The kind of clients that connect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Callers {
    /// Clients, including those of other vendors. Some support only TLS 1.2.
    Clients,
    Nodes,
}

impl TlsServer {
    /// A server with this certificate (PEM, followed by the CA's if there is a chain).
    ///
    /// # Errors
    /// If the certificate or the key can't be read, or they don't belong together.
    pub fn new(
        ca: &[u8],
        certificate: &[u8],
        key: &[u8],
        callers: Callers,
    ) -> Result<TlsServer, TlsError> {
        let chain = certificates("the certificate", certificate)?;
        let verifier = WebPkiClientVerifier::builder_with_provider(roots(ca)?, provider())
            .allow_unauthenticated();
        let verifier =
            verifier.build().map_err(|error| TlsError::new("the CA's certificate", error))?;
        let (versions, protocols): (&[_], &[&[u8]]) = match callers {
            Callers::Clients => (&[&TLS13, &TLS12], &[b"h2", b"http/1.1"]),
            Callers::Nodes => (&[&TLS13], &[b"h2"]),
        };
        let config = ServerConfig::builder_with_provider(provider())
            .with_protocol_versions(versions)
            .map_err(|error| TlsError::new("TLS", error))?;
        let config = config
            .with_client_cert_verifier(Arc::clone(&verifier))
            .with_single_cert(chain, private_key(key)?);
        let mut config = config.map_err(|error| refused("the certificate and its key", &error))?;
        config.alpn_protocols = protocols.iter().map(|protocol| protocol.to_vec()).collect();
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Ok(TlsServer { config: Arc::new(config), verifier, web: None })
    }

    /// Adds a certificate (PEM) for clients that ask for a name which `own` lacks: one that
    /// browsers trust. They aren't asked for a certificate, which would open a dialog on phones.
    ///
    /// # Errors
    /// As [`TlsServer::new`].
    pub fn with_web(
        self,
        own: Chain,
        certificate: &[u8],
        key: &[u8],
    ) -> Result<TlsServer, TlsError> {
        let config = ServerConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&TLS13, &TLS12]);
        let config = config.map_err(|error| TlsError::new("TLS", error))?.with_no_client_auth();
        let config = config
            .with_single_cert(certificates("the certificate", certificate)?, private_key(key)?);
        let mut config = config.map_err(|error| refused("the certificate and its key", &error))?;
        config.alpn_protocols.clone_from(&self.config.alpn_protocols);
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Ok(TlsServer { web: Some((own, Arc::new(config))), ..self })
    }

    /// Checks a caller's certificates as a handshake would now.
    ///
    /// # Errors
    /// The reason why they aren't valid for a caller.
    pub fn verify(&self, chain: &Chain) -> Result<(), TlsError> {
        verify_caller(&*self.verifier, chain)
    }

    /// Accepts a connection whose first byte is [`FIRST_BYTE`].
    ///
    /// # Errors
    /// Those of the connection, and of a failed handshake.
    pub async fn accept(&self, stream: TcpStream) -> io::Result<Wire> {
        let start = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;
        let config = match (&self.web, start.client_hello().server_name()) {
            (Some((own, web)), Some(name)) if !own.covers(name) => web,
            _ => &self.config,
        };
        let stream = start.into_stream(Arc::clone(config)).await?;
        Ok(Wire::Tls(Box::new(stream.into())))
    }
}

/// Reads a node's certificates. The connection is closed after the handshake, and the
/// certificates aren't checked.
///
/// # Errors
/// Those of the connection.
pub async fn shown_by(address: &str) -> io::Result<Chain> {
    let config = ClientConfig::builder_with_provider(provider()).with_protocol_versions(&[&TLS13]);
    let config = config.map_err(io::Error::other)?.dangerous();
    let config = config
        .with_custom_certificate_verifier(Arc::new(foreign::AnyName(None)))
        .with_no_client_auth();
    let name = ServerName::try_from(NODE_NAME).expect("a valid name");
    let stream = names::connect(address).await?;
    let stream = TlsConnector::from(Arc::new(config)).connect(name, stream).await?;
    let shown = stream.get_ref().1.peer_certificates().unwrap_or_default();
    Chain::new(shown).ok_or_else(|| io::Error::other("its certificate can't be read"))
}

/// Checks that a certificate is from this CA, that it is valid at the present time, and that it is
/// valid for `name`.
///
/// # Errors
/// The reason why the certificate isn't valid.
pub fn check(ca: &[u8], certificate: &[u8], name: &str) -> Result<(), TlsError> {
    let chain = certificates("the certificate", certificate)?;
    let verifier = WebPkiServerVerifier::builder_with_provider(roots(ca)?, provider()).build();
    let verifier = verifier.map_err(|error| TlsError::new("the CA's certificate", error))?;
    let name = ServerName::try_from(name.to_owned()).map_err(|error| TlsError::new(name, error))?;
    let (first, others) = chain.split_first().expect("there is one");
    let checked = verifier.verify_server_cert(first, others, &name, &[], UnixTime::now());
    checked.map(|_| ()).map_err(|error| refused("the certificate", &error))
}

/// Checks a caller's certificate as a node with this CA would.
///
/// # Errors
/// The reason why the certificate isn't valid.
pub fn check_caller(ca: &[u8], chain: &Chain) -> Result<(), TlsError> {
    let verifier = WebPkiClientVerifier::builder_with_provider(roots(ca)?, provider()).build();
    verify_caller(&*verifier.map_err(|error| TlsError::new("the CA's certificate", error))?, chain)
}

fn verify_caller(verifier: &dyn ClientCertVerifier, chain: &Chain) -> Result<(), TlsError> {
    let verified = verifier.verify_client_cert(&chain.first, &chain.others, UnixTime::now());
    verified.map(drop).map_err(|error| refused("the certificate", &error))
}
