//! PostgreSQL's protocol: the start of a connection, with its login or its cancel request.
//!
//! `pgwire` encodes the messages. Its handlers aren't used, because they collect a portal's whole
//! result in memory, and can't be cancelled meanwhile.

mod connection;
mod copy;
mod cursor;
mod parameters;
mod statement;
mod transaction;
mod values;
mod wire;

use super::logins::{LOGIN_TIMEOUT, Logins};
use crate::engine::Session;
use crate::engine::settings::{Change, Settings, TIME_ZONE, VERSION};
use crate::error::{Kind, Result};
use connection::Connection;
use pgwire::api::auth::{self, DefaultServerParameterProvider};
use pgwire::api::{ClientInfo, ConnectionManager, METADATA_USER, PgWireConnectionState};
use pgwire::api::{PidSecretKeyGenerator, RandomPidSecretKeyGenerator};
use pgwire::messages::startup::Authentication;
use pgwire::messages::{PgWireBackendMessage as Backend, PgWireFrontendMessage as Frontend};
use std::collections::HashMap;
use std::sync::Arc;
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout_at};
use wire::Wire;

pub struct Server {
    logins: Arc<Logins>,
    /// Finds the connection that a cancel request names.
    connections: Arc<ConnectionManager>,
    keys: RandomPidSecretKeyGenerator,
}

impl Server {
    pub fn new(logins: Arc<Logins>) -> Server {
        Server { logins, connections: Arc::default(), keys: RandomPidSecretKeyGenerator::default() }
    }

    pub async fn serve(self: Arc<Self>, stream: TcpStream) -> anyhow::Result<()> {
        let deadline = Instant::now() + LOGIN_TIMEOUT;
        let socket = timeout_at(
            deadline,
            pgwire::tokio::server::negotiate_tls(stream, self.logins.tls.clone()),
        );
        let Some(mut wire) = socket.await??.map(Wire::new) else { return Ok(()) };
        let result = match timeout_at(deadline, self.start(&mut wire)).await? {
            Ok(Some(session)) => self.converse(&mut wire, session).await,
            ended => ended.map(drop),
        };
        Ok(tokio::time::timeout(LOGIN_TIMEOUT, wire.close(result.err())).await??)
    }

    /// Returns `None` if the client wants no session.
    async fn start(&self, wire: &mut Wire) -> Result<Option<Session>> {
        match wire.receive().await? {
            Some(Frontend::Startup(startup)) => {
                auth::protocol_negotiation(&mut wire.socket, &startup).await?;
                auth::save_startup_parameters_to_metadata(&mut wire.socket, &startup);
            }
            Some(Frontend::CancelRequest(request)) => {
                self.connections.cancel(request.pid, &request.secret_key).await;
                return Ok(None);
            }
            _ => return Ok(None),
        }
        if let Some(session) = self.logins.anonymous() {
            return Ok(Some(session));
        }
        if !wire.socket.is_secure() {
            return Err(
                Kind::Login.error("this server requires TLS: connect with sslmode=verify-full")
            );
        }
        wire.socket.set_state(PgWireConnectionState::AuthenticationInProgress);
        wire.send(Backend::Authentication(Authentication::CleartextPassword)).await?;
        let Some(Frontend::PasswordMessageFamily(message)) = wire.receive().await? else {
            return Ok(None);
        };
        let user = wire.socket.metadata().get(METADATA_USER).cloned().unwrap_or_default();
        self.logins.log_in(Some(&user), &message.into_password()?.password).await.map(Some)
    }

    async fn converse(&self, wire: &mut Wire, mut session: Session) -> Result<()> {
        let (pid, key) = self.keys.generate(&wire.socket);
        let (cancels, _registered) = self.connections.register(pid, key.clone());
        wire.cancels = cancels;
        wire.socket.set_pid_and_secret_key(pid, key);
        let mut idle = Vec::new();
        for change in asked_at_login(wire.socket.metadata()) {
            if !session.settings.apply(&change, &Settings::default())? {
                idle.push(change.name);
            }
        }
        let mut told = DefaultServerParameterProvider::default();
        (told.server_version, told.time_zone) =
            (VERSION.into(), session.settings.get(TIME_ZONE)?.into());
        (told.date_style, told.is_superuser) = ("ISO, MDY".into(), false);
        (told.search_path, told.client_encoding) =
            (session.settings.get("search_path")?.into(), Some("UTF8".into()));
        auth::finish_authentication(&mut wire.socket, &told).await?;
        Connection::new(wire, Session { has_postgres_names: true, ..session }, &idle).run().await
    }
}

/// The settings in the first message, also those in `options`, which is like `-c name=value`.
fn asked_at_login(sent: &HashMap<String, String>) -> Vec<Change> {
    let options =
        sent.get("options").map(|options| options.replace("\\ ", "\0")).unwrap_or_default();
    let in_options = options
        .split(' ')
        .filter_map(|word| word.trim_start_matches("-c").trim_start_matches("--").split_once('='));
    let direct = sent.iter().map(|(name, value)| (name.as_str(), value.as_str()));
    let direct = direct.filter(|(name, _)| !["user", "database", "options"].contains(name));
    let change = |(name, value): (&str, &str)| Change {
        name: name.to_lowercase().replace('-', "_"),
        value: Some(value.replace('\0', " ")),
        is_local: false,
    };
    in_options.chain(direct).map(change).collect()
}
