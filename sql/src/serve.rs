//! `dlog sql serve`: opens the ports for PostgreSQL's protocol and Arrow Flight.

mod flight;
mod logins;
mod postgres;

use crate::engine::Engine;
use anyhow::Context;
use dlog_format::cli::signals::StopSignals;
use dlog_format::cli::sql::ServeArgs;
use dlog_format::exit::{Exit, ExitError};
use dlog_format::{addresses, out};
use logins::Logins;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

/// The most connections of each port. Further ones are closed.
const CONNECTIONS_MAX: usize = 256;
/// The pause after a failed accept, which usually means that no file descriptor is free.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

pub async fn run(args: ServeArgs) -> anyhow::Result<Exit> {
    let mut signals = StopSignals::listen()?;
    let may_be_public = args.certs.is_some() || args.insecure == Some(true);
    let pg_port = listen("--pg-listen", &args.pg_listen, may_be_public).await?;
    let flight_port = listen("--flight-listen", &args.flight_listen, may_be_public).await?;
    if pg_port.is_none() && flight_port.is_none() {
        return Err(ExitError::usage("--pg-listen and --flight-listen are both off"));
    }
    let engine = Engine::new(&args.memory, args.queries, args.query_timeout)?;
    let logins = Arc::new(Logins::new(&args, Arc::clone(&engine))?);
    let postgres = Arc::new(postgres::Server::new(Arc::clone(&logins)));
    out::note("ready");
    let exit = tokio::select! {
        exit = signals.stop() => exit,
        never = accept(pg_port, |stream| Arc::clone(&postgres).serve(stream)) => match never {},
        never = accept(flight_port, |stream| flight::serve(Arc::clone(&logins), stream)) => match never {},
    };
    engine.close().await;
    Ok(exit)
}

async fn listen(
    flag: &str,
    address: &str,
    may_be_public: bool,
) -> anyhow::Result<Option<TcpListener>> {
    if address == "off" {
        return Ok(None);
    }
    let failure = || format!("can't listen on {address} ({flag})");
    let found = match address.parse() {
        Ok(address) => vec![address],
        Err(_) => {
            addresses::check_host_port(flag, address)
                .map_err(|error| ExitError::usage(error.to_string()))?;
            tokio::net::lookup_host(address).await.with_context(failure)?.collect()
        }
    };
    if !may_be_public
        && found.iter().any(|address: &std::net::SocketAddr| !address.ip().is_loopback())
    {
        return Err(ExitError::usage(format!(
            "{flag} {address} is beyond loopback: give --certs DIR, or --insecure to let anyone \
             there read all topics"
        )));
    }
    let listener = TcpListener::bind(&found[..]).await.with_context(failure)?;
    tracing::info!("{flag} {}", listener.local_addr()?);
    Ok(Some(listener))
}

async fn accept<F>(listener: Option<TcpListener>, serve: impl Fn(TcpStream) -> F) -> !
where
    F: Future<Output = anyhow::Result<()>> + Send + 'static,
{
    let Some(listener) = listener else { std::future::pending().await };
    let mut connections = JoinSet::new();
    let mut was_full = false;
    loop {
        let accepted = listener
            .accept()
            .await
            .inspect_err(|error| tracing::warn!(%error, "can't accept a connection"));
        let Ok((stream, peer)) = accepted else {
            tokio::time::sleep(ACCEPT_PAUSE).await;
            continue;
        };
        while connections.try_join_next().is_some() {}
        let is_full = connections.len() >= CONNECTIONS_MAX;
        if !is_full {
            // Without probes, a client that has vanished would keep its place for ever.
            drop((stream.set_nodelay(true), socket2::SockRef::from(&stream).set_keepalive(true)));
            let served = serve(stream);
            connections.spawn(async move {
                served.await.map_err(|error| tracing::debug!(%peer, %error, "closed"))
            });
        } else if !was_full {
            tracing::warn!(
                %peer,
                "a port has {CONNECTIONS_MAX} connections, and refuses further ones"
            );
        }
        was_full = is_full;
    }
}
