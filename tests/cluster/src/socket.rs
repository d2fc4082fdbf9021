//! [`Socket`]: a blocking connection to a node, with or without TLS.

pub use dlog_client::Login;
use dlog_protocol::tls::NODE_NAME;
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::time::Duration;

/// A node that says nothing for this long fails the test instead of hanging it.
const READ_TIMEOUT: Duration = Duration::from_secs(60);

pub enum Socket {
    Plain(TcpStream),
    Tls(Box<StreamOwned<ClientConnection, TcpStream>>),
}

impl Socket {
    /// Connects. With a login it uses TLS, and trusts that login's CA. It shows the login's
    /// certificate if the key stands in the same text.
    #[track_caller]
    pub fn connect(address: &str, login: Option<&Login>) -> Socket {
        let stream = TcpStream::connect(address)
            .unwrap_or_else(|error| panic!("can't connect to {address}: {error}"));
        Socket::over(stream, login)
    }

    /// As [`Socket::connect`], over a connection that exists.
    pub fn over(stream: TcpStream, login: Option<&Login>) -> Socket {
        stream.set_read_timeout(Some(READ_TIMEOUT)).expect("a timeout above zero");
        stream.set_nodelay(true).expect("a TCP socket");
        let Some(login) = login else { return Socket::Plain(stream) };
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(
            CertificateDer::pem_slice_iter(login.ca().as_bytes()).flatten(),
        );
        let config = ClientConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()));
        let config = config.with_safe_default_protocol_versions().expect("the provider has them");
        let (config, own) = (
            config.with_root_certificates(roots),
            login.certificate().unwrap_or_default().as_bytes(),
        );
        let config = match PrivateKeyDer::from_pem_slice(own) {
            Ok(key) => config
                .with_client_auth_cert(CertificateDer::pem_slice_iter(own).flatten().collect(), key)
                .expect("a pair"),
            Err(_) => config.with_no_client_auth(),
        };
        let name = ServerName::try_from(NODE_NAME).expect("a valid name");
        let tls = ClientConnection::new(Arc::new(config), name).expect("valid settings");
        Socket::Tls(Box::new(StreamOwned::new(tls, stream)))
    }

    /// The connection below TLS.
    pub fn tcp(&self) -> &TcpStream {
        match self {
            Socket::Plain(stream) => stream,
            Socket::Tls(stream) => &stream.sock,
        }
    }
}

impl Read for Socket {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Socket::Plain(stream) => stream.read(buffer),
            Socket::Tls(stream) => stream.read(buffer),
        }
    }
}

impl Write for Socket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Socket::Plain(stream) => stream.write(bytes),
            Socket::Tls(stream) => stream.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            Socket::Plain(stream) => stream.flush(),
            Socket::Tls(stream) => stream.flush(),
        }
    }
}
