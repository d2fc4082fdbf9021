//! [`Age`]: when a connection was accepted. In the old protocol of transactions, coordinators know
//! a late request only by its connection: the client has repeated it on a newer one.

use dlog_core::MonotonicTime;
use dlog_groups::transactions::TransactionError;
use dlog_node::api::NodeContext;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// How long a connection must be idle before it is closed, so that this rarely crosses a request.
const IDLE_BEFORE_CLOSE: Duration = Duration::from_millis(50);

/// The age of one connection.
#[derive(Debug)]
pub struct Age {
    accepted: Instant,
    is_too_old: AtomicBool,
}

impl Age {
    pub fn new(accepted: Instant) -> Age {
        Age { accepted, is_too_old: AtomicBool::new(false) }
    }

    /// When it was accepted, by the clock of the node's coordinators.
    pub fn accepted(&self, context: &NodeContext) -> MonotonicTime {
        context.clock().at(self.accepted)
    }

    /// Returns a moment after a coordinator has begun that would refuse the connection. A client
    /// that can't handle the refusal connects again if it finds the connection closed.
    pub async fn outlived(&self, context: &NodeContext) {
        context.coordinator_takes_over(self.accepted(context)).await;
        tokio::time::sleep(IDLE_BEFORE_CLOSE).await;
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
