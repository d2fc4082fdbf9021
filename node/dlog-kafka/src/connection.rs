//! A connection of a Kafka client. It answers in the order of the requests, and handles one at a
//! time. Only Produce requests overlap ([`super::pipeline`]).

use super::age::Age;
use super::budget::Budget;
use super::framing::Received;
use super::pace::Pace;
use super::pipeline::Pipeline;
use super::request::{EncodedResponse, Fault, Parsed, Request, answer_in_first_version};
use super::sasl::{self, Login, check_still_valid};
use super::{Broker, api_versions, dispatch, framing, order, stats};
use bytes::Bytes;
use dlog_core::limits;
use dlog_memory::{Pool, RESERVATION_BYTES_MAX, Reservation, heavy};
use dlog_metrics::kafka::{Connected, Program};
use dlog_net::incoming::ConnectionInfo;
use dlog_net::limiter::ConnectionSlot;
use dlog_node::api::Audience;
use dlog_node_runtime::base::polling::when_woken;
use dlog_protocol::wire::Wire;
use kafka_protocol::messages::{ApiKey, ApiVersionsRequest};
use std::convert::Infallible;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::BufReader;
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;

/// The time within which a client that needs a login must log in.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(5);
/// A request that fits into this buffer takes one system call instead of four.
const READ_AHEAD_BYTES: usize = 2 * limits::KIB;

/// Whether a connection's first four bytes can be the length of a Kafka request. The first bytes of
/// HTTP and TLS would be far too large a length.
pub fn begins_request(first: [u8; 4]) -> bool {
    u32::from_be_bytes(first) as usize <= limits::KAFKA_REQUEST_BYTES_MAX
}

/// The state that the requests of a connection share.
#[derive(Default)]
pub(super) struct Session {
    /// The client's description of itself.
    pub(super) client: String,
    /// Counts the connection for the list of connected clients.
    connected: Option<Connected>,
    /// Whether the last records were read from memory. The next ones are then looked for there
    /// first.
    pub(super) reads_memory: bool,
    pub(super) referrals: super::redirect::Referrals,
    pub(super) redirects: super::fetch::Redirects,
    pub(super) fetch: Option<Box<super::fetch::FetchSession>>,
    pub(super) order: order::Order,
    pub(super) shares: super::queues::sessions::Opened,
}

/// A connection that speaks Kafka's protocol.
pub struct Connection {
    stream: BufReader<Wire>,
    info: ConnectionInfo,
    slot: ConnectionSlot,
    session: Session,
    login: Login,
    age: Arc<Age>,
    pace: Pace,
    /// Whether the client has closed the connection. The requests that it sent before are still
    /// handled, without answers.
    is_closed: bool,
}

impl Connection {
    /// Creates a connection whose first four bytes were read already.
    pub fn new(stream: Wire, info: ConnectionInfo, slot: ConnectionSlot) -> Connection {
        let age = Arc::new(Age::new(info.accepted));
        let stream = BufReader::with_capacity(READ_AHEAD_BYTES, stream);
        Connection {
            stream,
            info,
            slot,
            age,
            pace: Pace::default(),
            session: Session::default(),
            login: Login::default(),
            is_closed: false,
        }
    }

    /// Answers requests until the client disconnects, another connection needs the slot, or the
    /// node stops. `first` is the length of the first request. `broker` returns `None` until the
    /// node is ready.
    ///
    /// The future is boxed, because every handler would otherwise be compiled in the crate that
    /// awaits it.
    pub fn serve<'a>(
        self,
        first: [u8; 4],
        broker: &'a (dyn Fn() -> Option<Broker> + Sync),
        closing: CancellationToken,
    ) -> Pin<Box<dyn Future<Output = ()> + Send + 'a>> {
        Box::pin(self.run(first, broker, closing))
    }

    async fn run(
        mut self,
        first: [u8; 4],
        broker: impl Fn() -> Option<Broker>,
        closing: CancellationToken,
    ) {
        let leave = self.slot.leave().clone();
        let ended = tokio::select! {
            () = when_woken(leave.cancelled()) => return,
            ended = self.requests(first, &broker, &closing) => ended,
        };
        match ended {
            Err(Fault::Refused(what)) => self.log_refused(&what, broker().as_ref()),
            Err(Fault::LoginTimeout) if self.login.has_begun() => {
                self.log_slow_login(broker().as_ref())
            }
            Err(why) => {
                tracing::debug!(
                    remote = ?self.info.remote,
                    %why,
                    "a Kafka client's connection has ended"
                )
            }
        }
    }

    fn log_refused(&self, what: &str, broker: Option<&Broker>) {
        let client = match self.session.client.as_str() {
            "" => "a Kafka client",
            client => client,
        };
        // Clients reconnect and fail again, so the warnings are grouped.
        let times =
            broker.map_or(Some(1), |broker| broker.context().warns(&format!("{client} {what}")));
        if let Some(times) = times {
            let remote = self.info.remote;
            tracing::warn!(
                client,
                ?remote,
                times,
                "the connection was closed: the client asks for {what}"
            );
        }
    }

    fn log_slow_login(&self, broker: Option<&Broker>) {
        if let Some(times) = broker.and_then(|broker| broker.context().warns("a slow login")) {
            let client = self.session.client.as_str();
            let remote = self.info.remote;
            tracing::warn!(
                client,
                ?remote,
                times,
                "the connection was closed: its login took over {LOGIN_TIMEOUT:?}"
            );
        }
    }

    async fn requests(
        &mut self,
        first: [u8; 4],
        broker: &impl Fn() -> Option<Broker>,
        closing: &CancellationToken,
    ) -> Result<Infallible, Fault> {
        let mut first = Some(first);
        let deadline = Instant::now() + LOGIN_TIMEOUT;
        loop {
            if let (Some(caller), count) = (self.login.caller.clone(), self.login.count) {
                let mut logged_out = std::pin::pin!(when_woken(caller.loses(None)));
                while self.login.count == count {
                    tokio::select! {
                        biased;
                        _ = &mut logged_out => return Err(Fault::NoLogin),
                        exchanged = self.exchange(None, broker, closing) => exchanged?,
                    }
                }
            } else if self.is_authenticated(broker().as_ref()) {
                self.exchange(first.take(), broker, closing).await?;
            } else {
                timeout_at(deadline, self.exchange(first.take(), broker, closing))
                    .await
                    .map_err(|_| Fault::LoginTimeout)??;
            }
        }
    }

    /// Whether the client has logged in, or needs no SASL.
    fn is_authenticated(&self, broker: Option<&Broker>) -> bool {
        self.login.caller.is_some()
            || broker.is_some_and(|broker| sasl::is_needless(broker.context(), &self.info))
    }

    /// Reads one request and answers it, after any Produce requests that come first. `length` is
    /// the length of the next request, if that was read already.
    async fn exchange(
        &mut self,
        length: Option<[u8; 4]>,
        broker: &impl Fn() -> Option<Broker>,
        closing: &CancellationToken,
    ) -> Result<(), Fault> {
        let length = match length {
            Some(length) => u32::from_be_bytes(length),
            None => {
                let length = framing::read_length(&mut self.stream, closing);
                self.age.wait_idle(|| broker().map(|broker| broker.coordinators), length).await?
            }
        };
        let running = broker();
        // Requests without a login are small and have a short deadline. They must not take the
        // memory of users, so each has a pool of its own.
        let own = || Pool::new(0).reservation();
        let counted = running.as_ref().filter(|broker| self.is_authenticated(Some(broker)));
        let memory =
            counted.map_or_else(own, |broker| broker.context().memory().requests.reservation());
        let caller = self.login.caller.as_ref();
        let mut received =
            framing::read_request(&mut self.stream, length, caller, counted.is_some(), memory)
                .await?;
        // Clients that begin with another ApiVersions may use the same versions later.
        if self.session.connected.is_none() {
            self.age.note_request(&received.bytes);
        }
        if let (Some(caller), Some(broker), true) =
            (caller, &running, framing::begins_with(&received.bytes, ApiKey::Produce))
        {
            let broker = Broker { caller: caller.clone(), ..broker.clone() };
            let pipeline =
                Pipeline { broker: &broker, order: &self.session.order, age: &self.age, closing };
            received = pipeline.run(&mut self.stream, &mut self.is_closed, received).await?;
        }
        let Received { bytes, memory } = received;
        let answer = self.answer(bytes, memory, running).await?;
        if self.is_authenticated(broker().as_ref()) {
            self.info.settle();
            self.slot.count_as_kafka();
        }
        if let Some((answer, memory)) = answer {
            self.login.caller.iter().try_for_each(check_still_valid)?;
            framing::write_if_open(&mut self.stream, &mut self.is_closed, answer, memory).await?;
        }
        if self.age.is_too_old() {
            return Err(Fault::Later("a newer connection has used its transactional id"));
        }
        if self.login.has_failed { Err(Fault::NoLogin) } else { Ok(()) }
    }

    /// Returns the answer to a request, and its reservation. `memory` is that of the request.
    async fn answer(
        &mut self,
        bytes: Bytes,
        mut memory: Reservation,
        broker: Option<Broker>,
    ) -> Result<Option<(EncodedResponse, Reservation)>, Fault> {
        if let Some(broker) = broker.as_ref()
            && self.login.expects_bare_message()
        {
            return Ok(Some((
                self.login.authenticate_bare(broker.context().auth(), &self.info, &bytes).await?,
                memory,
            )));
        }
        api_versions::name_by_id(&mut self.session.client, &bytes);
        let mut request = match Request::parse_without_blocking(bytes).await? {
            Parsed::Known(request) => request,
            Parsed::NewerVersions { correlation } => {
                return Ok(Some((
                    answer_in_first_version(correlation, &api_versions::newer())?,
                    memory,
                )));
            }
        };
        if let Some(why) = self.info.refused.as_deref() {
            return Err(Fault::Refused(format!("a connection slot: {why}")));
        }
        let decoded = memory.bytes() + request.decoded_bytes();
        if decoded > RESERVATION_BYTES_MAX {
            let key = request.key();
            let elements = request.elements();
            return Err(Fault::Refused(format!(
                "{key:?} with {elements} list elements, which exceeds the memory limit for one \
                 request"
            )));
        }
        memory.resize(decoded).await?;
        if request.key() == ApiKey::ApiVersions {
            return Ok(Some((self.api_versions(request, broker.as_ref())?, memory)));
        }
        let mut broker = broker.ok_or(Fault::Later("the node isn't running yet"))?;
        if !broker.context().may_answer(Audience::Clients) {
            broker
                .context()
                .until_informed(Audience::Clients)
                .await
                .map_err(|_| Fault::Later("the node is still catching up"))?;
        }
        stats::count_request(&broker.context().metrics().kafka, request.key());
        let auth = broker.context().auth();
        broker.caller = match request.key() {
            ApiKey::SaslHandshake => {
                return Ok(Some((
                    self.login.handshake(broker.context(), &self.info, &mut request)?,
                    memory,
                )));
            }
            ApiKey::SaslAuthenticate => {
                return Ok(Some((
                    self.login.authenticate(auth, &self.info, &mut request).await?,
                    memory,
                )));
            }
            _ => self.login.caller(broker.context(), &self.info).await?,
        };
        broker.budget = Budget::new(memory);
        broker.age = Arc::clone(&self.age);
        if self.is_closed && dispatch::only_reads(request.key()) {
            return Ok(None);
        }
        let Some(paced) = self.pace.begin(request.key(), Instant::now()).map(Arc::new) else {
            return self.dispatch(broker, request).await;
        };
        broker.paced = Some(Arc::clone(&paced));
        let answer = Box::pin(self.dispatch(broker, request)).await?;
        if let Some(due) = paced.answer_due() {
            let _ = tokio::time::timeout_at(due, has_next_request(&self.stream)).await;
        }
        self.pace.end(&paced, Instant::now());
        Ok(answer)
    }

    fn api_versions(
        &mut self,
        mut request: Request,
        broker: Option<&Broker>,
    ) -> Result<EncodedResponse, Fault> {
        let decoded: ApiVersionsRequest = request.decode()?;
        self.session.client = api_versions::client(&decoded, request.client_id());
        if let Some(broker) = broker {
            let program =
                Program { name: self.session.client.clone(), address: self.info.address() };
            let stats = &broker.context().metrics().kafka;
            stats::count_request(stats, ApiKey::ApiVersions);
            self.session.connected = Some(stats.connect(program));
        }
        request.answer(&api_versions::all(broker))
    }

    /// Handles a request of a known caller.
    async fn dispatch(
        &mut self,
        broker: Broker,
        request: Request,
    ) -> Result<Option<(EncodedResponse, Reservation)>, Fault> {
        let address = self.info.remote.map(|remote| remote.ip());
        if matches!(request.key(), ApiKey::JoinGroup | ApiKey::SyncGroup) {
            // These wait for other members. If the client disconnects meanwhile, the coordinator
            // must not count it as a member. The first poll passes the request on.
            return tokio::select! {
                biased;
                answer = dispatch::answer(&broker, &mut self.session, address, request) => answer,
                () = gone(&self.stream) => Err(Fault::Gone(io::ErrorKind::UnexpectedEof.into())),
                () = broker.budget.needed_by_others() => Err(Fault::Later("other requests need the memory")),
            };
        }
        // A fetch may wait for a long time, and its connection takes a descriptor. Jobs that were
        // locked for a client that is gone would use up a delivery.
        let is_fetch = matches!(request.key(), ApiKey::Fetch | ApiKey::ShareFetch);
        let is_heavy = request.key() != ApiKey::ShareFetch && dispatch::is_heavy(&broker, &request);
        let paced = broker.paced.clone();
        let session = &mut self.session;
        let work = async move {
            if !is_heavy {
                return dispatch::answer(&broker, session, address, request).await;
            }
            let mut lent = std::mem::take(session);
            let work =
                async move { (dispatch::answer(&broker, &mut lent, address, request).await, lent) };
            let answer;
            (answer, *session) = heavy::run_if(true, Box::pin(work)).await;
            answer
        };
        let work = std::pin::pin!(work);
        let gone = async {
            if has_next_request(&self.stream).await {
                paced.inspect(|paced| paced.next_request.cancel());
                std::future::pending().await
            }
        };
        tokio::select! {
            biased;
            answer = work => answer,
            () = gone, if is_fetch => Err(Fault::Gone(io::ErrorKind::UnexpectedEof.into())),
        }
    }
}

/// Returns once the client has closed its end. If the client has sent its next request already,
/// that is noticed only after the answer.
async fn gone(stream: &BufReader<Wire>) {
    if has_next_request(stream).await {
        std::future::pending().await
    }
}

/// Returns once the client has sent more, or has closed its end.
async fn has_next_request(stream: &BufReader<Wire>) -> bool {
    !stream.buffer().is_empty() || matches!(stream.get_ref().tcp().peek(&mut [0]).await, Ok(1..))
}
