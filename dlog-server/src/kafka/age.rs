//! [`Age`]: when a connection was accepted. In the old protocol of transactions, coordinators know
//! a late request only by its connection: the client has repeated it on a newer one.

use super::request::Fault;
use dlog_core::MonotonicTime;
use dlog_groups::transactions::TransactionError;
use dlog_node::api::NodeContext;
use kafka_protocol::messages::ApiKey;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// How long a connection must be idle before it is closed, so that this rarely crosses a request.
const IDLE_BEFORE_CLOSE: Duration = Duration::from_millis(50);

/// The versions by which KafkaJS is known. It doesn't name itself, and sends ApiVersions on its first
/// connection only.
const OF_KAFKAJS: [(ApiKey, u8); 4] =
    [(ApiKey::ApiVersions, 2), (ApiKey::Metadata, 6), (ApiKey::Produce, 7), (ApiKey::FindCoordinator, 2)];

/// The age of one connection.
#[derive(Debug)]
pub struct Age {
    accepted: Instant,
    is_too_old: AtomicBool,
    /// Whether the client gives up a transaction when a coordinator refuses a request once.
    repeats_no_request: AtomicBool,
}

impl Age {
    pub fn new(accepted: Instant) -> Age {
        Age { accepted, is_too_old: AtomicBool::new(false), repeats_no_request: AtomicBool::new(false) }
    }

    /// When it was accepted, by the clock of the node's coordinators.
    pub fn accepted(&self, context: &NodeContext) -> MonotonicTime {
        context.clock().at(self.accepted)
    }

    /// Notes a request of a client that hasn't described itself.
    pub fn note_request(&self, request: &[u8]) {
        let is_known = OF_KAFKAJS.iter().any(|(key, version)| request.starts_with(&[0, *key as u8, 0, *version]));
        self.repeats_no_request.fetch_or(is_known, Ordering::Relaxed);
    }

    /// Waits for the length of the next request.
    ///
    /// # Errors
    /// Also if a new coordinator would refuse the connection, and the client can't handle that. It
    /// connects again when it finds the connection closed.
    pub async fn wait_idle(
        &self,
        context: impl FnOnce() -> Option<Arc<NodeContext>>,
        length: impl Future<Output = Result<u32, Fault>>,
    ) -> Result<u32, Fault> {
        let context = self.repeats_no_request.load(Ordering::Relaxed).then(context).flatten();
        let Some(context) = context else { return length.await };
        let outlived = async {
            context.coordinator_takes_over(self.accepted(&context)).await;
            tokio::time::sleep(IDLE_BEFORE_CLOSE).await;
        };
        tokio::select! {
            biased;
            length = length => length,
            () = outlived => Err(Fault::Later("a coordinator has moved to this node")),
        }
    }

    /// Notes a coordinator's refusal of one of the connection's requests.
    pub fn note(&self, error: &TransactionError) {
        self.is_too_old.fetch_or(*error == TransactionError::Late, Ordering::Relaxed);
    }

    /// Whether it must be closed after the answer, so that a client that still uses it connects again.
    pub fn is_too_old(&self) -> bool {
        self.is_too_old.load(Ordering::Relaxed)
    }
}
