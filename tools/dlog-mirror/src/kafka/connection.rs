//! [`Link`]: the connection to one broker, with TLS and a login. Its callers take turns.

use super::settings::{Sasl, Settings};
use super::{Error, text};
use bytes::{Bytes, BytesMut};
use dlog_core::limits::{KIB, MIB};
use dlog_protocol::scram::{self, ClientExchange, Mechanism};
use dlog_protocol::wire::Wire;
use kafka_protocol::messages::api_versions_response::ApiVersion;
use kafka_protocol::messages::{
    ApiKey, ApiVersionsRequest, RequestHeader, ResponseHeader, SaslAuthenticateRequest,
    SaslHandshakeRequest,
};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request};
use std::io;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::Mutex;
use tokio::time::Instant;

const ANSWER_BYTES_MAX: usize = 256 * MIB;
/// The first bytes of other protocols read as a greater length.
const FIRST_ANSWER_BYTES_MAX: usize = 64 * KIB;
/// The most requests in flight. They fit into a socket's buffer, so that neither side waits for the
/// other.
const IN_FLIGHT_MAX: usize = 32;

pub struct Link {
    address: String,
    settings: Arc<Settings>,
    timeout: Duration,
    idle: Mutex<Idle>,
}

#[derive(Default)]
struct Idle {
    /// Taken during a request, so that one which is cancelled closes its connection.
    connection: Option<Connection>,
    /// When the broker was last found silent. Those who waited then don't wait as long again.
    silent_at: Option<Instant>,
}

struct Connection {
    wire: Wire,
    /// Empty until the broker has told them.
    versions: Vec<ApiVersion>,
    correlation: i32,
    /// How long the broker may be silent.
    timeout: Duration,
}

impl Link {
    pub fn new(address: &str, settings: &Arc<Settings>, timeout: Duration) -> Link {
        Link {
            address: address.to_owned(),
            settings: Arc::clone(settings),
            timeout,
            idle: Mutex::default(),
        }
    }

    pub fn timeout(&self) -> Duration {
        self.timeout
    }

    /// Sends a request in the newest of these versions that the broker knows.
    pub async fn ask<R: Request>(
        &self,
        versions: RangeInclusive<i16>,
        request: &R,
    ) -> Result<R::Response, Error> {
        Ok(self.ask_all(versions, std::slice::from_ref(request)).await?.remove(0))
    }

    /// The same for many small requests, which don't wait for each other's answers.
    pub async fn ask_all<R: Request>(
        &self,
        versions: RangeInclusive<i16>,
        requests: &[R],
    ) -> Result<Vec<R::Response>, Error> {
        let began = Instant::now();
        let mut idle = self.idle.lock().await;
        loop {
            let (mut connection, is_new) = self.take(&mut idle, began).await?;
            let version = match connection.version::<R>(versions.clone()) {
                Ok(version) => version,
                Err(error) => {
                    idle.connection = Some(connection);
                    return Err(self.failed(&mut idle, &error));
                }
            };
            match connection.exchange(version, requests).await {
                Ok(answers) => {
                    idle.connection = Some(connection);
                    return Ok(answers);
                }
                // Brokers close connections that are idle, or whose login is old.
                Err(error) if !is_new && error.kind() != io::ErrorKind::TimedOut => {}
                Err(error) => return Err(self.failed(&mut idle, &error)),
            }
        }
    }

    /// The newest version of a request that the broker knows.
    pub async fn newest<R: Request>(&self) -> Result<Option<i16>, Error> {
        let began = Instant::now();
        let mut idle = self.idle.lock().await;
        let (connection, _) = self.take(&mut idle, began).await?;
        Ok(idle
            .connection
            .insert(connection)
            .versions
            .iter()
            .find(|api| api.api_key == R::KEY)
            .map(|api| api.max_version))
    }

    /// A connection for a caller that has waited since `began`, and whether it is new.
    async fn take(&self, idle: &mut Idle, began: Instant) -> Result<(Connection, bool), Error> {
        if let Some(connection) = idle.connection.take() {
            return Ok((connection, false));
        }
        if idle.silent_at > Some(began) {
            return Err(self.failed(&mut Idle::default(), &silent()));
        }
        let opened = Connection::open(&self.address, &self.settings, self.timeout).await;
        opened.map(|connection| (connection, true)).map_err(|error| self.failed(idle, &error))
    }

    fn failed(&self, idle: &mut Idle, error: &io::Error) -> Error {
        let at = format!("the source at {}", self.address);
        idle.silent_at = (error.kind() == io::ErrorKind::TimedOut).then(Instant::now);
        match error.kind() {
            io::ErrorKind::InvalidData => Error::Refused(format!("{at}: {error}")),
            io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset => {
                Error::Transient(format!(
                    "{at} has closed the connection; if it always does, check security.protocol in \
                     --source-config"
                ))
            }
            _ => Error::Transient(format!("{at}: {error}")),
        }
    }
}

fn silent() -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, "no answer within --timeout")
}

async fn within<T>(timeout: Duration, step: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    tokio::time::timeout(timeout, step).await.unwrap_or_else(|_| Err(silent()))
}

/// Whether TLS failed since the broker's certificate is of X.509 version 1.
fn is_of_version_one(error: &io::Error) -> bool {
    use rustls::{CertificateError, Error, OtherError};
    let tls = error.get_ref().and_then(|inner| inner.downcast_ref());
    let Some(Error::InvalidCertificate(CertificateError::Other(OtherError(why)))) = tls else {
        return false;
    };
    why.downcast_ref() == Some(&webpki::Error::UnsupportedCertVersion)
}

fn explain_tls(error: io::Error) -> io::Error {
    match error.kind() {
        io::ErrorKind::InvalidData if is_of_version_one(&error) => refused(
            "TLS: its certificate is of X.509 version 1, which dlog can't check. Issue it \
                 again with an extension (`openssl x509 -req -extfile`), use another listener, or \
                 copy with MirrorMaker",
        ),
        io::ErrorKind::InvalidData => {
            refused(format!("TLS: {error}; check the ssl.* keys of --source-config"))
        }
        _ => error,
    }
}

fn refused(why: impl ToString) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why.to_string())
}

fn not_kafka() -> io::Error {
    refused(
        "its answer isn't in Kafka's protocol; check the port, and security.protocol in \
         --source-config",
    )
}

impl Connection {
    async fn open(address: &str, settings: &Settings, timeout: Duration) -> io::Result<Connection> {
        let stream = within(timeout, dlog_protocol::names::connect(address)).await?;
        let host =
            address.rsplit_once(':').map_or(address, |(host, _)| host.trim_matches(['[', ']']));
        let wire = match &settings.tls {
            Some(tls) => within(timeout, tls.connect(host, stream)).await.map_err(explain_tls)?,
            None => Wire::Plain(stream),
        };
        let mut connection = Connection { wire, versions: Vec::new(), correlation: 0, timeout };
        connection.versions =
            connection.exchange(0, &[ApiVersionsRequest::default()]).await?.remove(0).api_keys;
        if let Some(sasl) = &settings.sasl {
            connection.log_in(sasl).await?;
        }
        Ok(connection)
    }

    async fn log_in(&mut self, Sasl { scram, user, password }: &Sasl) -> io::Result<()> {
        let name = scram.map_or("PLAIN", Mechanism::name);
        let agreed =
            self.ask(1..=1, &SaslHandshakeRequest::default().with_mechanism(text(name))).await?;
        if agreed.error_code != 0 {
            let offered =
                Vec::from_iter(agreed.mechanisms.iter().map(|name| name.as_str())).join(", ");
            return Err(refused(format!("it takes no login by {name}; it offers [{offered}]")));
        }
        let Some(mechanism) = scram else {
            return self.authenticate(format!("\0{user}\0{password}")).await.map(drop);
        };
        let (exchange, first) = ClientExchange::begin(*mechanism, user, scram::nonce());
        let (proof, expected) =
            exchange.prove(&self.authenticate(first).await?, password).map_err(refused)?;
        if self.authenticate(proof).await?.starts_with(expected.as_bytes()) {
            Ok(())
        } else {
            Err(refused("it hasn't proved that it knows the password"))
        }
    }

    async fn authenticate(&mut self, message: String) -> io::Result<Bytes> {
        let answer = self
            .ask(0..=2, &SaslAuthenticateRequest::default().with_auth_bytes(message.into()))
            .await?;
        match answer.error_code {
            0 => Ok(answer.auth_bytes),
            _ => Err(refused(format!(
                "it refuses the login: {}",
                answer.error_message.unwrap_or_default()
            ))),
        }
    }

    async fn ask<R: Request>(
        &mut self,
        ours: RangeInclusive<i16>,
        request: &R,
    ) -> io::Result<R::Response> {
        Ok(self.exchange(self.version::<R>(ours)?, std::slice::from_ref(request)).await?.remove(0))
    }

    fn version<R: Request>(&self, ours: RangeInclusive<i16>) -> io::Result<i16> {
        let theirs = self.versions.iter().find(|api| api.api_key == R::KEY);
        let common = theirs.and_then(|api| {
            ours.clone().rev().find(|it| (api.min_version..=api.max_version).contains(it))
        });
        common.ok_or_else(|| {
            let name = ApiKey::try_from(R::KEY)
                .map_or_else(|()| R::KEY.to_string(), |key| format!("{key:?}"));
            let offered = theirs.map_or_else(
                || "none".to_owned(),
                |api| format!("{} to {}", api.min_version, api.max_version),
            );
            let is_needed = [ApiKey::Metadata, ApiKey::Fetch, ApiKey::ListOffsets]
                .iter()
                .any(|key| *key as i16 == R::KEY);
            let next = if is_needed { "; MirrorMaker can copy from such a source" } else { "" };
            refused(format!(
                "dlog needs version {} of the request {name}, and it offers {offered}{next}",
                ours.start()
            ))
        })
    }

    async fn exchange<R: Request>(
        &mut self,
        version: i16,
        requests: &[R],
    ) -> io::Result<Vec<R::Response>> {
        let mut answers = Vec::new();
        for some in requests.chunks(IN_FLIGHT_MAX) {
            let mut messages = BytesMut::new();
            for (number, request) in (1..).zip(some) {
                messages.unsplit(encode(self.correlation.wrapping_add(number), version, request)?);
            }
            within(self.timeout, self.wire.write_all(&messages)).await?;
            within(self.timeout, self.wire.flush()).await?;
            for _ in some {
                self.correlation = self.correlation.wrapping_add(1);
                let mut answer = self.receive().await?;
                let header =
                    ResponseHeader::decode(&mut answer, R::Response::header_version(version));
                header
                    .ok()
                    .filter(|header| header.correlation_id == self.correlation)
                    .ok_or_else(not_kafka)?;
                answers.push(R::Response::decode(&mut answer, version).map_err(|_| not_kafka())?);
            }
        }
        Ok(answers)
    }

    /// Reads an answer. On a thin link that may take any time, as long as bytes arrive.
    async fn receive(&mut self) -> io::Result<Bytes> {
        let length = within(self.timeout, self.wire.read_u32()).await? as usize;
        if length > if self.versions.is_empty() { FIRST_ANSWER_BYTES_MAX } else { ANSWER_BYTES_MAX }
        {
            return Err(not_kafka());
        }
        let mut answer = vec![0; length];
        let mut filled = 0;
        while filled < length {
            match within(self.timeout, self.wire.read(&mut answer[filled..])).await? {
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                bytes => filled += bytes,
            }
        }
        Ok(answer.into())
    }
}

/// A request with its length before it.
fn encode<R: Request>(correlation: i32, version: i16, request: &R) -> io::Result<BytesMut> {
    let header =
        RequestHeader::default().with_request_api_key(R::KEY).with_request_api_version(version);
    let header = header.with_correlation_id(correlation).with_client_id(Some(text("dlog-mirror")));
    let mut message = BytesMut::zeroed(4);
    header.encode(&mut message, R::header_version(version)).map_err(refused)?;
    request.encode(&mut message, version).map_err(refused)?;
    let length = message.len() as u32 - 4;
    message[..4].copy_from_slice(&length.to_be_bytes());
    Ok(message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_of_version_one_is_explained() {
        let why = rustls::OtherError(std::sync::Arc::new(webpki::Error::UnsupportedCertVersion));
        use rustls::{CertificateError, Error};
        let tls = Error::InvalidCertificate(CertificateError::Other(why));
        let told = explain_tls(io::Error::new(io::ErrorKind::InvalidData, tls)).to_string();
        assert!(told.contains("X.509 version 1"), "{told}");
    }
}
