//! A connection of a Kafka client. It answers one request at a time, because clients expect the
//! answers in order. Meanwhile clients collect larger batches.

use super::groups::membership::Client;
use super::request::{Answer, Fault, Parsed, Request, answer_in_first_version};
use super::sasl::Login;
use super::seen::{Connected, Program};
use super::{Broker, api_versions, fetch, groups, order, produce, questions};
use crate::gate::Direction;
use crate::service::listener::ConnectionInfo;
use crate::service::listener::limiter::ConnectionSlot;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use dlog_core::limits;
use dlog_protocol::wire::Wire;
use kafka_protocol::messages::{ApiKey, ApiVersionsRequest};
use std::convert::Infallible;
use std::io::{self, IoSlice};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;

/// How long a client may send no request before its connection is closed. This is Kafka's default,
/// which clients expect.
const IDLE_TIMEOUT: Duration = Duration::from_secs(600);
/// How long a client may stop in the middle of a request or an answer before its connection is
/// closed.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// The least bytes that a request counts for in the limit of bytes in flight.
const REQUEST_BYTES_MIN: usize = 512;
/// The longest request of a client that needs a login and has none yet.
const STRANGER_BYTES_MAX: usize = 16 * 1024;
/// The time within which such a client must log in.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(5);
/// The most parts of an answer in one write.
const PARTS_AT_ONCE: usize = 64;

/// Whether a connection's first four bytes can be the length of a Kafka request. The first bytes of
/// HTTP and TLS would be far too large a length.
pub fn begins_request(first: [u8; 4]) -> bool {
    u32::from_be_bytes(first) as usize <= limits::KAFKA_REQUEST_BYTES_MAX
}

/// The state that the requests of a connection share.
#[derive(Debug, Default)]
pub(super) struct Session {
    /// The client's description of itself.
    pub(super) client: String,
    /// Counts the connection for the list of connected clients.
    connected: Option<Connected>,
    /// Whether the last records were read from memory. The next ones are then looked for there
    /// first.
    pub(super) reads_memory: bool,
    /// Batches that were refused for now. The client must send them again before later ones.
    pub(super) order: order::Order,
}

/// A connection that speaks Kafka's protocol.
pub struct Connection {
    stream: Wire,
    info: ConnectionInfo,
    slot: ConnectionSlot,
    session: Session,
    login: Login,
}

impl Connection {
    /// Creates a connection whose first four bytes were read already.
    pub fn new(stream: Wire, info: ConnectionInfo, slot: ConnectionSlot) -> Connection {
        Connection { stream, info, slot, session: Session::default(), login: Login::default() }
    }

    /// Answers requests until the client disconnects, another connection needs the slot, or the
    /// node stops. `first` is the length of the first request. `broker` returns `None` until the
    /// node is ready.
    pub async fn serve(mut self, first: [u8; 4], broker: impl Fn() -> Option<Broker>, closing: CancellationToken) {
        let leave = self.slot.leave().clone();
        let ended = tokio::select! {
            () = leave.cancelled() => return,
            ended = self.requests(first, &broker, &closing) => ended,
        };
        match ended {
            Err(Fault::Refused(what)) => self.log_refused(&what, broker().as_ref()),
            Err(why) => tracing::debug!(remote = ?self.info.remote, %why, "a Kafka client's connection has ended"),
        }
    }

    fn log_refused(&self, what: &str, broker: Option<&Broker>) {
        let client = match self.session.client.as_str() {
            "" => "a Kafka client",
            client => client,
        };
        // Clients reconnect and fail again, so the warnings are grouped.
        let times = broker.map_or(Some(1), |broker| broker.context().grouped_log.warns(&format!("{client} {what}")));
        if let Some(times) = times {
            let remote = self.info.remote;
            tracing::warn!(client, ?remote, times, "the connection was closed: the client asks for {what}");
        }
    }

    async fn requests(
        &mut self,
        first: [u8; 4],
        broker: &impl Fn() -> Option<Broker>,
        closing: &CancellationToken,
    ) -> Result<Infallible, Fault> {
        let (mut first, deadline) = (Some(first), Instant::now() + LOGIN_TIMEOUT);
        let caller = loop {
            if let Login::Done(caller) = &self.login {
                break caller.clone();
            }
            let is_let_in = self.is_let_in(broker().as_ref());
            let exchange = self.exchange(first.take(), broker, closing);
            if is_let_in {
                exchange.await?
            } else {
                timeout_at(deadline, exchange).await.map_err(|_| Fault::NoLogin)??
            }
        };
        let mut logged_out = std::pin::pin!(caller.loses(None));
        loop {
            tokio::select! {
                biased;
                _ = &mut logged_out => return Err(Fault::NoLogin),
                exchanged = self.exchange(None, broker, closing) => exchanged?,
            }
        }
    }

    /// Whether the client has logged in, or needs no SASL.
    fn is_let_in(&self, broker: Option<&Broker>) -> bool {
        matches!(self.login, Login::Done(_))
            || broker.is_some_and(|broker| broker.context().gate.needs_no_token(&self.info.transport))
    }

    /// Reads one request and answers it. `length` is its length, if that was read already.
    async fn exchange(
        &mut self,
        length: Option<[u8; 4]>,
        broker: &impl Fn() -> Option<Broker>,
        closing: &CancellationToken,
    ) -> Result<(), Fault> {
        let length = match length {
            Some(length) => length,
            None => {
                let next = closing.run_until_cancelled(tokio::time::timeout(IDLE_TIMEOUT, self.stream.read_u32()));
                next.await.ok_or(Fault::Later("the node stops"))?.map_err(|_| idle())??.to_be_bytes()
            }
        };
        let mut running = broker();
        let (bytes, room) = self.read_request(length, running.as_ref()).await?;
        let answer = self.answer(bytes, running.as_mut()).await?;
        drop(room);
        if self.is_let_in(running.as_ref()) {
            self.info.settle();
            self.slot.count_as_kafka();
        }
        if let Some(answer) = answer {
            self.write(answer).await?;
        }
        if matches!(self.login, Login::Failed) { Err(Fault::NoLogin) } else { Ok(()) }
    }

    /// Reads a request after its length. It first waits until the user's quota allows it, and the
    /// node has room for it.
    async fn read_request(
        &mut self,
        length: [u8; 4],
        broker: Option<&Broker>,
    ) -> Result<(Bytes, Option<OwnedSemaphorePermit>), Fault> {
        let length = u32::from_be_bytes(length) as usize;
        let mut bytes = BytesMut::new();
        self.read_to(&mut bytes, length.min(2)).await?;
        let is_produce = bytes[..] == (ApiKey::Produce as i16).to_be_bytes();
        let max = if is_produce { limits::KAFKA_REQUEST_BYTES_MAX } else { limits::KAFKA_QUESTION_BYTES_MAX };
        if length > max {
            return Err(Fault::Refused(format!("a request of {length} bytes, and {max} are allowed")));
        }
        let is_let_in = self.is_let_in(broker);
        if length > STRANGER_BYTES_MAX && !is_let_in {
            return Err(Fault::NoLogin);
        }
        let is_fetch = bytes[..] == (ApiKey::Fetch as i16).to_be_bytes();
        if let (Login::Done(caller), true) = (&self.login, is_produce || is_fetch) {
            caller.throttle(if is_fetch { Direction::Consume } else { Direction::Produce }, 0).await;
        }
        let permit = match broker.filter(|_| is_let_in).map(|broker| &broker.log.in_flight) {
            Some(room) => {
                let permits = u32::try_from(length.max(REQUEST_BYTES_MIN)).expect("far less");
                let taken = Arc::clone(room).acquire_many_owned(permits).await;
                Some(taken.map_err(|_| Fault::Later("the node stops"))?)
            }
            None => None,
        };
        bytes.reserve(length - bytes.len());
        self.read_to(&mut bytes, length).await?;
        Ok((bytes.freeze(), permit))
    }

    /// Reads until `bytes` has `length` bytes.
    async fn read_to(&mut self, bytes: &mut BytesMut, length: usize) -> Result<(), Fault> {
        while bytes.len() < length {
            let left = length - bytes.len();
            let mut part = (&mut *bytes).limit(left);
            let read = tokio::time::timeout(STALL_TIMEOUT, self.stream.read_buf(&mut part)).await;
            if read.map_err(|_| idle())?? == 0 {
                return Err(Fault::Gone(io::ErrorKind::UnexpectedEof.into()));
            }
        }
        Ok(())
    }

    async fn answer(&mut self, bytes: Bytes, broker: Option<&mut Broker>) -> Result<Option<Answer>, Fault> {
        if let (Login::AgreedBare, Some(broker)) = (&self.login, &broker) {
            return self.login.authenticate_bare(&broker.context().gate, &self.info, &bytes).await.map(Some);
        }
        let mut request = match Request::parse(bytes)? {
            Parsed::Known(request) => request,
            Parsed::NewerVersions { correlation } => {
                return answer_in_first_version(correlation, &api_versions::newer()).map(Some);
            }
        };
        if let Some(why) = self.info.refused.as_deref() {
            return Err(Fault::Refused(format!("a place: {why}")));
        }
        if request.key() == ApiKey::ApiVersions {
            let said: ApiVersionsRequest = request.decode()?;
            self.session.client = api_versions::client(&said, request.client_id());
            if let Some(broker) = broker {
                let address = self.info.address();
                let program = Program { name: self.session.client.clone(), address };
                let seen = &broker.context().metrics.kafka;
                seen.request(ApiKey::ApiVersions);
                self.session.connected = Some(seen.connect(program));
            }
            return request.answer(&api_versions::all()).map(Some);
        }
        let broker = broker.ok_or(Fault::Later("the node doesn't run yet"))?;
        let version = request.version();
        broker.context().metrics.kafka.request(request.key());
        let gate = &broker.context().gate;
        broker.caller = match request.key() {
            ApiKey::SaslHandshake => return self.login.handshake(&self.info, &mut request).map(Some),
            ApiKey::SaslAuthenticate => return self.login.authenticate(gate, &self.info, &mut request).await.map(Some),
            _ => self.login.caller(gate, &self.info).await?,
        };
        match request.key() {
            ApiKey::Produce => {
                let sent = request.decode()?;
                let answer = produce::answer(broker, &mut self.session, sent, version).await?;
                answer.map(|answer| request.answer(&answer)).transpose()
            }
            ApiKey::Fetch => {
                let asked = request.decode()?;
                fetch::answer(broker, &mut self.session, &request, asked).await.map(Some)
            }
            _ => match questions::answer(broker, &mut request).await? {
                Some(answer) => Ok(Some(answer)),
                None => self.answer_member(broker, request).await.map(Some),
            },
        }
    }

    /// Answers a request about a consumer group. Some answers wait for other members of the group.
    /// If the client disconnects meanwhile, the coordinator must not count it as a member.
    async fn answer_member(&self, broker: &Broker, mut request: Request) -> Result<Answer, Fault> {
        let (key, name) = (request.key(), request.client_id().unwrap_or_default().to_owned());
        let client = Client { name: &name, address: self.info.remote.map(|remote| remote.ip()) };
        let answer = tokio::select! {
            answer = groups::answer(broker, client, &mut request) => answer?,
            () = gone(self.stream.tcp()) => return Err(Fault::Gone(io::ErrorKind::UnexpectedEof.into())),
        };
        answer.ok_or_else(|| Fault::Refused(format!("{key:?}, which dlog failed to answer; please report it")))
    }

    async fn write(&mut self, answer: Answer) -> Result<(), Fault> {
        let Answer { mut parts, room } = answer;
        while !parts.is_empty() {
            let slices: Vec<IoSlice<'_>> = parts.iter().take(PARTS_AT_ONCE).map(|part| IoSlice::new(part)).collect();
            let written = tokio::time::timeout(STALL_TIMEOUT, self.stream.write_vectored(&slices)).await;
            let mut written = written.map_err(|_| idle())??;
            if written == 0 {
                return Err(Fault::Gone(io::ErrorKind::WriteZero.into()));
            }
            while let Some(part) = parts.front_mut() {
                if written < part.len() {
                    part.advance(written);
                    break;
                }
                written -= part.len();
                parts.pop_front();
            }
        }
        tokio::time::timeout(STALL_TIMEOUT, self.stream.flush()).await.map_err(|_| idle())??;
        drop(room);
        Ok(())
    }
}

/// Returns once the client has closed its end. If the client has sent its next request already,
/// that is noticed only after the answer.
async fn gone(stream: &TcpStream) {
    if let Ok(1..) = stream.peek(&mut [0]).await {
        std::future::pending().await
    }
}

fn idle() -> Fault {
    Fault::Gone(io::ErrorKind::TimedOut.into())
}
