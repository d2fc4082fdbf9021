//! [`ClientOptions`]: the addresses and timeouts of a client.

use dlog_protocol::ClusterId;
use std::time::Duration;

/// Where a [`Client`](crate::Client) finds the cluster, and how long it waits. Start with
/// [`ClientOptions::new`]. Producers and consumers have timeouts of their own.
#[derive(Clone, Debug)]
pub struct ClientOptions {
    /// Addresses of nodes, `host:port`; one that answers is enough. The client learns the others
    /// from it.
    pub servers: Vec<String>,
    /// The longest time for each admin, metadata or offsets request, including retries. The default
    /// is 10 s.
    pub timeout: Duration,
    /// The longest time for one attempt to connect. Default 1 s.
    pub connect_timeout: Duration,
    /// The time between two HTTP/2 pings on a connection, and the longest wait for the answer to a
    /// ping. A connection without a response is closed. Default 2 s.
    pub keep_alive: Duration,
    /// The id of the expected cluster. The client refuses other clusters. Default: the cluster of
    /// the first node that answers.
    pub cluster_id: Option<ClusterId>,
}

impl ClientOptions {
    /// Default options with these bootstrap addresses, each `host:port` without a scheme.
    pub fn new<S: Into<String>>(servers: impl IntoIterator<Item = S>) -> ClientOptions {
        ClientOptions {
            servers: servers.into_iter().map(Into::into).collect(),
            timeout: Duration::from_secs(10),
            connect_timeout: Duration::from_secs(1),
            keep_alive: Duration::from_secs(2),
            cluster_id: None,
        }
    }

    /// Replaces [`ClientOptions::timeout`], the limit for each request including its retries.
    #[must_use]
    pub fn with_timeout(mut self, timeout: Duration) -> ClientOptions {
        self.timeout = timeout;
        self
    }
}
