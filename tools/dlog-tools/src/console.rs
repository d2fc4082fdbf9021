//! `dlog console`: the web console on the user's own machine. It reaches the cluster as any client
//! does, so an admin's certificate works as a login, and no browser must know the cluster's CA.

use anyhow::Context;
use dlog_client::Token;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_format::cli::signals::StopSignals;
use dlog_format::cli::{ClientArgs, runtime};
use dlog_format::exit::Exit;
use dlog_format::out;
use dlog_format::schemas::settings::RegistryArgs;
use dlog_http::Gateway;
use dlog_http::authenticator::{Authenticator, Credentials, Identity};
use dlog_protocol::bearer::Bearer;
use std::net::Ipv4Addr;
use std::sync::Arc;
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

/// The most connections at once. Further ones wait.
const CONNECTIONS_MAX: usize = 512;

#[derive(clap::Args, Debug)]
pub struct ConsoleArgs {
    /// Port to listen on at 127.0.0.1; 0 chooses a free port
    #[arg(long, default_value_t = 7400)]
    port: u16,
    #[command(flatten)]
    registry: RegistryArgs,
    #[command(flatten)]
    client: ClientArgs,
}

/// Accepts the secret that has this hash.
struct Secret([u8; 32]);

impl Authenticator for Secret {
    fn authenticate(&self, credentials: Credentials) -> Result<Identity, ErrorDetail> {
        if matches!(credentials.token, Some(Ok(Bearer::Token(token))) if token.has_hash(&self.0)) {
            return Ok(Identity::Gateway);
        }
        let text = "open the link that `dlog console` has printed";
        Err(ErrorDetail::rejected(ErrorCode::Unauthenticated, Stage::Service, text))
    }
}

/// Prints the console's link, and serves it until a signal comes.
///
/// # Errors
/// If the port is taken, or the cluster doesn't answer or refuses the login.
pub fn run(args: ConsoleArgs) -> anyhow::Result<Exit> {
    runtime::run(async {
        let mut signals = StopSignals::listen()?;
        tokio::select! {
            failed = serve(args) => failed,
            _ = signals.stop() => Ok(Exit::Done),
        }
    })
}

async fn serve(args: ConsoleArgs) -> anyhow::Result<Exit> {
    let registry = args.registry.read(dlog_http::TIMEOUT)?;
    let taken = || {
        format!(
            "can't listen on 127.0.0.1:{}; `dlog console --port 0` chooses a free port",
            args.port
        )
    };
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, args.port)).await.with_context(taken)?;
    // Other users of this machine reach the port too, and must not get this login's permissions.
    let address = listener.local_addr()?;
    let secret = Token::draw();
    let gateway =
        Arc::new(Gateway::of_client(args.client.connect().await?, address.port(), registry).await?);
    let authenticator: Arc<dyn Authenticator> = Arc::new(Secret(secret.hash()));
    // Browsers don't send the fragment after `#`, so the secret appears in no log.
    out::line(&format!("http://{address}/#secret={}", secret.reveal()))?;
    out::note(
        "Open this link. Anyone on this machine who has it can act with your login. Press Ctrl-C \
         to stop.",
    );
    let mut connections = JoinSet::new();
    loop {
        if connections.len() == CONNECTIONS_MAX {
            connections.join_next().await;
        }
        let (stream, _) = listener.accept().await.context("can't accept a connection")?;
        let _ = stream.set_nodelay(true);
        let phase = dlog_http::Phase::Running(Arc::clone(&gateway));
        connections.spawn(dlog_http::serve(
            Arc::clone(&authenticator),
            stream,
            move || phase.clone(),
            CancellationToken::new(),
        ));
    }
}
