//! The state of the service `dlog.v1.Log`, for producing and consuming. Each call is implemented in
//! its own module.

use dlog_core::limits;
use dlog_node::api::NodeContext;
use std::sync::Arc;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

/// The service. Clones share everything.
#[derive(Clone)]
pub struct LogService {
    pub context: Arc<NodeContext>,
    /// Permits for open consume streams.
    pub consumers: Arc<Semaphore>,
    /// Cancelled when the listener closes, so that long streams end.
    pub closing: CancellationToken,
}

impl LogService {
    pub fn new(context: Arc<NodeContext>, closing: CancellationToken) -> LogService {
        let consumers = Arc::new(Semaphore::new(limits::CONSUME_STREAMS_MAX));
        // A node has one log service. If there are several, the metrics show the first.
        let _ = context.metrics().consumers.set(Arc::clone(&consumers));
        LogService { context, consumers, closing }
    }
}
