//! Connections to nodes. Each address has one connection for requests, and further ones for streams
//! of records. Connections are opened on demand, and again after a failure.

use crate::deadline::Deadline;
use crate::error::Error;
use crate::options::ClientOptions;
use crate::router::Router;
use crate::stream_permits::{self, StreamPermit, StreamPermits};
use dlog_core::limits::{GRPC_CONNECTION_WINDOW_BYTES, GRPC_FRAME_BYTES, GRPC_STREAM_WINDOW_BYTES};
use dlog_core::{ErrorCode, ErrorDetail, Stage};
use dlog_protocol::names;
use dlog_protocol::tls::{self, TlsClient};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::time::Instant;
use tonic::transport::{Channel, Endpoint};

/// How long the failure of a connection is returned to all callers, so that hundreds of partitions
/// don't each wait for the same dead node.
const FAILURE_CACHED_FOR: Duration = Duration::from_millis(200);
/// How long an address is tried last after it failed or had old metadata.
const AVOIDED_FOR: Duration = Duration::from_secs(2);

/// The target of a connection, and its purpose.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Target {
    address: String,
    /// The number of a connection for streams of records; `None` for the connection for all other
    /// requests.
    reading: Option<usize>,
}

/// An open connection.
#[derive(Clone, Debug)]
pub(crate) struct Connection {
    pub(crate) channel: Channel,
    target: Target,
    number: u64,
}

impl Connection {
    pub(crate) fn address(&self) -> &str {
        &self.target.address
    }
}

/// All connections of a client.
///
/// Invariant: each channel in a slot was connected at least once.
#[derive(Debug)]
pub(crate) struct Connections {
    /// The TLS settings of all connections; `None` without encryption.
    tls: Option<TlsClient>,
    router: Option<Router>,
    connect_timeout: Duration,
    keep_alive: Duration,
    numbers: AtomicU64,
    slots: Mutex<BTreeMap<Target, Arc<tokio::sync::Mutex<Slot>>>>,
    /// Permits for streams of records, by address.
    stream_permits: Mutex<BTreeMap<String, Arc<StreamPermits>>>,
    /// When each address last failed.
    avoided: Mutex<BTreeMap<String, Instant>>,
}

#[derive(Debug, Default)]
struct Slot {
    open: Option<Connection>,
    failed: Option<(Instant, Error)>,
}

impl Connections {
    pub(crate) fn new(
        options: &ClientOptions,
        tls: Option<TlsClient>,
        router: Option<Router>,
    ) -> Connections {
        Connections {
            tls,
            router,
            connect_timeout: options.connect_timeout,
            keep_alive: options.keep_alive,
            numbers: AtomicU64::new(1),
            slots: Mutex::default(),
            stream_permits: Mutex::default(),
            avoided: Mutex::default(),
        }
    }

    pub(crate) fn are_encrypted(&self) -> bool {
        self.tls.is_some()
    }

    /// The connection to an address, opened now if there is none. After an error, no request was
    /// sent.
    pub(crate) async fn get(&self, address: &str, deadline: Deadline) -> Result<Connection, Error> {
        self.on(Target { address: address.to_owned(), reading: None }, deadline).await
    }

    /// Waits for a permit for a stream of records from this address.
    pub(crate) async fn permit(&self, address: &str) -> StreamPermit {
        let stream_permits = self
            .stream_permits
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .entry(address.to_owned())
            .or_default()
            .clone();
        stream_permits.take().await
    }

    /// Does what [`Connections::get`] does, for the connection that this permit belongs to.
    pub(crate) async fn get_for(
        &self,
        address: &str,
        permit: &StreamPermit,
        deadline: Deadline,
    ) -> Result<Connection, Error> {
        self.on(
            Target { address: address.to_owned(), reading: Some(permit.connection()) },
            deadline,
        )
        .await
    }

    /// Opens a connection for streams of records that is neither shared nor kept.
    pub(crate) async fn open_unshared(
        &self,
        address: &str,
        deadline: Deadline,
    ) -> Result<Channel, Error> {
        let target = Target { address: address.to_owned(), reading: Some(0) };
        self.open(&target, deadline.remaining(self.connect_timeout)).await
    }

    async fn on(&self, target: Target, deadline: Deadline) -> Result<Connection, Error> {
        let slot = self
            .slots
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .entry(target.clone())
            .or_default()
            .clone();
        let mut slot = slot.lock().await;
        if let Some(open) = &slot.open {
            return Ok(open.clone());
        }
        if let Some((at, error)) = &slot.failed
            && at.elapsed() < FAILURE_CACHED_FOR
        {
            return Err(error.clone());
        }
        match self.open(&target, deadline.remaining(self.connect_timeout)).await {
            Ok(channel) => {
                let number = self.numbers.fetch_add(1, Ordering::Relaxed);
                self.avoided.lock().unwrap_or_else(PoisonError::into_inner).remove(&target.address);
                let connection = Connection { channel, target, number };
                *slot = Slot { open: Some(connection.clone()), failed: None };
                Ok(connection)
            }
            Err(error) => {
                slot.failed = Some((Instant::now(), error.clone()));
                self.avoid(&target.address);
                Err(error)
            }
        }
    }

    /// Drops a connection that failed. The next caller gets a new one.
    pub(crate) async fn forget(&self, connection: &Connection) {
        self.avoid(&connection.target.address);
        let slot = self
            .slots
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .get(&connection.target)
            .cloned();
        if let Some(slot) = slot {
            let mut slot = slot.lock().await;
            if slot.open.as_ref().is_some_and(|open| open.number == connection.number) {
                slot.open = None;
            }
        }
    }

    /// Notes that this address failed, so that it is tried last for a while.
    pub(crate) fn avoid(&self, address: &str) {
        self.avoided
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .insert(address.to_owned(), Instant::now());
    }

    /// Whether an address has failed since a connection to it was last opened.
    pub(crate) fn has_failed(&self, address: &str) -> bool {
        self.avoided.lock().unwrap_or_else(PoisonError::into_inner).contains_key(address)
    }

    /// When an address last failed, if that was less than [`AVOIDED_FOR`] ago.
    pub(crate) fn avoided_since(&self, address: &str) -> Option<Instant> {
        let avoided = self.avoided.lock().unwrap_or_else(PoisonError::into_inner);
        avoided.get(address).copied().filter(|at| at.elapsed() < AVOIDED_FOR)
    }

    async fn open(&self, target: &Target, within: Duration) -> Result<Channel, Error> {
        let mut address = target.address.clone();
        let until = Deadline::after(within);
        if let Some(router) = &self.router {
            address = until.bound(router.find(&address)).await.unwrap_or(address);
        }
        if address.is_empty() {
            // The caller made no mistake: the cluster metadata has no address yet for a node that
            // was admitted but hasn't registered.
            let message = "the node has not said yet where it is reached: it is just joining";
            return Err(Error::new(ErrorDetail::rejected(
                ErrorCode::Unavailable,
                Stage::Connection,
                message,
            )));
        }
        let endpoint = Endpoint::from_shared(format!("http://{address}")).map_err(|_| {
            Error::rejected(
                ErrorCode::InvalidArgument,
                format!("{address:?} is no address; give host:port"),
            )
        })?;
        let window = if target.reading.is_some() {
            stream_permits::WINDOW_BYTES
        } else {
            GRPC_CONNECTION_WINDOW_BYTES
        };
        let endpoint = endpoint
            .connect_timeout(self.connect_timeout)
            .tcp_nodelay(true)
            .http2_keep_alive_interval(self.keep_alive)
            .keep_alive_timeout(self.keep_alive)
            .keep_alive_while_idle(true)
            .initial_stream_window_size(GRPC_STREAM_WINDOW_BYTES)
            .initial_connection_window_size(window)
            .max_frame_size(GRPC_FRAME_BYTES);
        let failed = |reason: String| {
            let message = format!("no connection to {address}: {reason}");
            Error::new(ErrorDetail::rejected(ErrorCode::Unavailable, Stage::Connection, message))
        };
        match tokio::time::timeout(
            until.remaining(within),
            tls::connect(&endpoint, self.tls.as_ref()),
        )
        .await
        {
            Ok(Ok(channel)) => Ok(channel),
            Ok(Err(error)) => Err(failed(innermost(&error))),
            // A slow lookup goes on, so that a later attempt has its result.
            Err(_) => Err(failed(
                names::trouble_of(&address)
                    .unwrap_or_else(|| format!("no answer within {within:?}")),
            )),
        }
    }
}

/// The text of the innermost cause. The outer errors only say that a transport failed.
fn innermost(error: &dyn std::error::Error) -> String {
    let mut error = error;
    while let Some(source) = error.source() {
        error = source;
    }
    error.to_string()
}
