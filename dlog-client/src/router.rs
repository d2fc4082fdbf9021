//! [`Router`]: for a client that runs beside a node, where the advertised addresses may not work.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;

type PendingAddress = Pin<Box<dyn Future<Output = String> + Send>>;

/// Gives the address to connect to for one that a node advertises.
#[derive(Clone)]
pub struct Router(Arc<dyn Fn(String) -> PendingAddress + Send + Sync>);

impl Router {
    /// `find` is called for each new connection, and counts against its timeout.
    pub fn new<F: Future<Output = String> + Send + 'static>(
        find: impl Fn(String) -> F + Send + Sync + 'static,
    ) -> Router {
        Router(Arc::new(move |advertised| Box::pin(find(advertised))))
    }

    pub(crate) fn find(&self, advertised: &str) -> PendingAddress {
        self.0(advertised.to_owned())
    }
}

impl fmt::Debug for Router {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Router")
    }
}
