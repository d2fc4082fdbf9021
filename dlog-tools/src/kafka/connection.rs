//! [`Link`]: the connection to one broker, with TLS and a login. It has one request in flight.

use super::settings::{Sasl, Settings};
use super::{Error, text};
use bytes::{Bytes, BytesMut};
use dlog_core::limits::{KIB, MIB};
use dlog_protocol::scram::{self, ClientExchange, Mechanism};
use dlog_protocol::wire::Wire;
use kafka_protocol::messages::api_versions_response::ApiVersion;
use kafka_protocol::messages::{
    ApiVersionsRequest, RequestHeader, ResponseHeader, SaslAuthenticateRequest, SaslHandshakeRequest,
};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request};
use std::io;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::Mutex;

const ANSWER_BYTES_MAX: usize = 256 * MIB;
/// The first bytes of other protocols read as a greater length.
const FIRST_ANSWER_BYTES_MAX: usize = 64 * KIB;

pub struct Link {
    address: String,
    settings: Arc<Settings>,
    timeout: Duration,
    /// Empty during a request, so that one which is cancelled closes its connection.
    idle: Mutex<Option<Connection>>,
}

struct Connection {
    wire: Wire,
    /// Empty until the broker has told them.
    versions: Vec<ApiVersion>,
    correlation: i32,
}

impl Link {
    pub fn new(address: &str, settings: &Arc<Settings>, timeout: Duration) -> Link {
        Link { address: address.to_owned(), settings: Arc::clone(settings), timeout, idle: Mutex::default() }
    }

    /// Sends a request in the newest of these versions that the broker knows.
    pub async fn ask<R: Request>(&self, versions: RangeInclusive<i16>, request: &R) -> Result<R::Response, Error> {
        let asking = async {
            let mut idle = self.idle.lock().await;
            loop {
                let (mut connection, is_new) = match idle.take() {
                    Some(connection) => (connection, false),
                    None => (Connection::open(&self.address, &self.settings).await?, true),
                };
                match connection.ask(versions.clone(), request).await {
                    // Brokers close connections that are idle, or whose login is old.
                    Err(_) if !is_new => {}
                    answer => return answer.inspect(|_| *idle = Some(connection)),
                }
            }
        };
        let answer = tokio::time::timeout(self.timeout, asking).await;
        answer.unwrap_or_else(|_| Err(io::Error::other("no answer within --timeout"))).map_err(|error| {
            let at = format!("the source at {}", self.address);
            match error.kind() {
                io::ErrorKind::InvalidData => Error::Refused(format!("{at}: {error}")),
                io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset => Error::Transient(format!(
                    "{at} has closed the connection; if it always does, check security.protocol in --source-config"
                )),
                _ => Error::Transient(format!("{at}: {error}")),
            }
        })
    }
}

fn refused(why: impl ToString) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why.to_string())
}

fn not_kafka() -> io::Error {
    refused("its answer isn't in Kafka's protocol; check the port, and security.protocol in --source-config")
}

impl Connection {
    async fn open(address: &str, settings: &Settings) -> io::Result<Connection> {
        let stream = dlog_protocol::names::connect(address).await?;
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host.trim_matches(['[', ']']));
        let wire = match &settings.tls {
            Some(tls) => tls.connect(host, stream).await.map_err(|error| match error.kind() {
                io::ErrorKind::InvalidData => refused(format!("TLS: {error}; check the ssl.* keys of --source-config")),
                _ => error,
            })?,
            None => Wire::Plain(stream),
        };
        let mut connection = Connection { wire, versions: Vec::new(), correlation: 0 };
        connection.versions = connection.exchange(0, &ApiVersionsRequest::default()).await?.api_keys;
        if let Some(sasl) = &settings.sasl {
            connection.log_in(sasl).await?;
        }
        Ok(connection)
    }

    async fn log_in(&mut self, Sasl { scram, user, password }: &Sasl) -> io::Result<()> {
        let name = scram.map_or("PLAIN", Mechanism::name);
        let agreed = self.ask(1..=1, &SaslHandshakeRequest::default().with_mechanism(text(name))).await?;
        if agreed.error_code != 0 {
            let offered = Vec::from_iter(agreed.mechanisms.iter().map(|name| name.as_str())).join(", ");
            return Err(refused(format!("it takes no login by {name}; it offers [{offered}]")));
        }
        let Some(mechanism) = scram else { return self.authenticate(format!("\0{user}\0{password}")).await.map(drop) };
        let (exchange, first) = ClientExchange::begin(*mechanism, user, scram::nonce());
        let (proof, expected) = exchange.prove(&self.authenticate(first).await?, password).map_err(refused)?;
        match self.authenticate(proof).await?.starts_with(expected.as_bytes()) {
            true => Ok(()),
            false => Err(refused("it hasn't proved that it knows the password")),
        }
    }

    async fn authenticate(&mut self, message: String) -> io::Result<Bytes> {
        let answer = self.ask(0..=2, &SaslAuthenticateRequest::default().with_auth_bytes(message.into())).await?;
        match answer.error_code {
            0 => Ok(answer.auth_bytes),
            _ => Err(refused(format!("it refuses the login: {}", answer.error_message.unwrap_or_default()))),
        }
    }

    async fn ask<R: Request>(&mut self, ours: RangeInclusive<i16>, request: &R) -> io::Result<R::Response> {
        let theirs = self.versions.iter().find(|api| api.api_key == R::KEY);
        let common = theirs.and_then(|api| ours.rev().find(|it| (api.min_version..=api.max_version).contains(it)));
        let too_old = || refused(format!("it lacks request {} as the brokers of Kafka 2.1 and later have it", R::KEY));
        self.exchange(common.ok_or_else(too_old)?, request).await
    }

    async fn exchange<R: Request>(&mut self, version: i16, request: &R) -> io::Result<R::Response> {
        self.correlation = self.correlation.wrapping_add(1);
        let header = RequestHeader::default().with_request_api_key(R::KEY).with_request_api_version(version);
        let header = header.with_correlation_id(self.correlation).with_client_id(Some(text("dlog-mirror")));
        let mut message = BytesMut::zeroed(4);
        header.encode(&mut message, R::header_version(version)).map_err(refused)?;
        request.encode(&mut message, version).map_err(refused)?;
        let mut answer = self.transfer(message).await?;
        let header = ResponseHeader::decode(&mut answer, R::Response::header_version(version));
        header.ok().filter(|header| header.correlation_id == self.correlation).ok_or_else(not_kafka)?;
        R::Response::decode(&mut answer, version).map_err(|_| not_kafka())
    }

    /// Sends a message that begins with room for its length, and reads the answer.
    async fn transfer(&mut self, mut message: BytesMut) -> io::Result<Bytes> {
        let length = message.len() as u32 - 4;
        message[..4].copy_from_slice(&length.to_be_bytes());
        self.wire.write_all(&message).await?;
        self.wire.flush().await?;
        let length = self.wire.read_u32().await? as usize;
        if length > if self.versions.is_empty() { FIRST_ANSWER_BYTES_MAX } else { ANSWER_BYTES_MAX } {
            return Err(not_kafka());
        }
        let mut answer = vec![0; length];
        self.wire.read_exact(&mut answer).await?;
        Ok(answer.into())
    }
}
