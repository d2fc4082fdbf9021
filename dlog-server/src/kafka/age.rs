//! [`Age`]: when a connection was accepted. In the old protocol of transactions, coordinators know
//! a late request only by its connection: the client has repeated it on a newer one.

use dlog_core::MonotonicTime;
use dlog_groups::transactions::TransactionError;
use dlog_node::api::NodeContext;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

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

    /// Notes a coordinator's refusal of one of the connection's requests.
    pub fn note(&self, error: &TransactionError) {
        self.is_too_old.fetch_or(*error == TransactionError::Late, Ordering::Relaxed);
    }

    /// Whether it must be closed after the answer, so that a client that still uses it connects again.
    pub fn is_too_old(&self) -> bool {
        self.is_too_old.load(Ordering::Relaxed)
    }
}
