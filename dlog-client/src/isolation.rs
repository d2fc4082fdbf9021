//! What a client's readers get of transactions.

use crate::client::Client;
use dlog_protocol::Isolation;

impl Client {
    /// This client with another isolation for its consumers, and for the offsets and batches that
    /// its [`Admin`](crate::Admin) reads. The default is [`Isolation::Committed`]. Clones that were
    /// made before keep theirs.
    #[must_use]
    pub fn with_isolation(mut self, isolation: Isolation) -> Client {
        self.isolation = isolation;
        self
    }

    /// Which records of transactions this client reads.
    pub fn isolation(&self) -> Isolation {
        self.isolation
    }
}
