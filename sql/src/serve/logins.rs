//! [`Logins`]: makes a session from a user's token, JWT or password. The server has no rights of
//! its own: each request to the cluster carries that secret, and the nodes decide.

use crate::engine::{Engine, Session};
use crate::error::{Kind, Result};
use crate::records::decoder::Decoding;
use crate::records::source::Source;
use anyhow::Context;
use dlog_client::{Client, ClientOptions, Login};
use dlog_format::cli::sql::ServeArgs;
use dlog_format::exit::ExitError;
use dlog_protocol::tls::certificates::{CA, CERTIFICATE, KEY};
use dlog_protocol::tls::{self, Chain, NODE_NAME};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::crypto::aws_lc_rs;
use tokio_rustls::rustls::pki_types::PrivateKeyDer;
use tokio_rustls::rustls::pki_types::pem::PemObject;

/// A connection that hasn't logged in by then is closed.
pub const LOGIN_TIMEOUT: Duration = Duration::from_secs(30);

pub struct Logins {
    /// With TLS, each session needs a login. Without, all are anonymous.
    pub tls: Option<TlsAcceptor>,
    engine: Arc<Engine>,
    /// Has the connections, and no token.
    client: Client,
    decoding: Option<Decoding>,
    timeout: Duration,
}

impl Logins {
    /// Makes no request, so the server can start before the cluster.
    pub fn new(args: &ServeArgs, engine: Arc<Engine>) -> anyhow::Result<Logins> {
        if !matches!(args.client.login(), Ok(None)) {
            return Err(ExitError::usage(
                "the server takes no --login: with --certs, each user brings a token",
            ));
        }
        let certs = args.certs.as_deref().map(read_certs).transpose();
        let (tls, login) = certs
            .map_err(|error| ExitError::usage(format!("can't use --certs: {error:#}")))?
            .unzip();
        let timeout = args.client.timeout();
        let client = dlog_format::cli::args::ClientArgs::lazy(
            ClientOptions::new(args.client.servers()).with_timeout(timeout),
            login,
        )?;
        Ok(Logins { tls, engine, client, decoding: Decoding::of(&args.decode, timeout)?, timeout })
    }

    /// The session of a server without logins.
    pub fn anonymous(&self) -> Option<Session> {
        self.tls.is_none().then(|| self.session(self.client.clone()))
    }

    /// Asks the cluster whether the secret is valid, and belongs to `user` if that is given.
    pub async fn log_in(&self, user: Option<&str>, secret: &str) -> Result<Session> {
        // A password may have the dots of a JWT, but not the beginning of a token or of a JWT's
        // header.
        let is_bearer = secret.starts_with("dlog_")
            || (secret.starts_with("ey") && secret.split('.').count() == 3);
        let client = match user {
            Some(user) if !is_bearer => self.client.as_user(user, secret)?,
            _ => self.client.as_bearer(secret).map_err(|error| Kind::Login.error(error))?,
        };
        let owner = client.security().who_am_i().await?.user;
        if owner.is_empty() || user.is_some_and(|user| user != owner) {
            return Err(Kind::Login.error("the token is not one of this user"));
        }
        Ok(self.session(client))
    }

    fn session(&self, client: Client) -> Session {
        Session::new(
            Arc::clone(&self.engine),
            Source::new(client, None, self.decoding.clone(), self.timeout),
        )
    }
}

fn read_certs(dir: &Path) -> anyhow::Result<(TlsAcceptor, Login)> {
    let read = |name| {
        dlog_protocol::files::read_to_string(dir.join(name))
            .with_context(|| dir.join(name).display().to_string())
    };
    let certificate = read(CERTIFICATE)?;
    if Chain::from_pem(certificate.as_bytes())?.covers(NODE_NAME) {
        tracing::warn!(
            "--certs has a node's key, which gives every right; `dlog cert server` makes one \
             without any"
        );
    }
    let chain = tls::certificates(CERTIFICATE, certificate.as_bytes())?;
    let key = PrivateKeyDer::from_pem_slice(read(KEY)?.as_bytes()).context(KEY)?;
    let config = ServerConfig::builder_with_provider(aws_lc_rs::default_provider().into());
    let mut config = config
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_single_cert(chain, key)?;
    config.alpn_protocols = vec![b"h2".to_vec(), b"postgresql".to_vec()];
    Ok((Arc::new(config).into(), Login::new(&read(CA)?, None)?))
}
