//! Checks and chooses the object store, and describes tiered partitions.

mod check;
pub(super) mod first_store;
mod probe;
mod status;

pub use check::check;
pub(crate) use probe::probe;
pub use status::describe;
pub(crate) use status::report;

use dlog_tier::StoreError;
use std::time::Duration;

/// The longest wait for the store. Clients give up after 10 s, and should learn the cause before.
const STORE_TIMEOUT: Duration = Duration::from_secs(4);
/// The longest wait for another node that waits for the store.
const PEER_TIMEOUT: Duration = Duration::from_secs(5);

/// Waits at most [`STORE_TIMEOUT`] for requests to the store. The error continues a sentence that
/// begins with the node.
async fn in_time<T>(requests: impl Future<Output = Result<T, StoreError>>) -> Result<T, String> {
    match tokio::time::timeout(STORE_TIMEOUT, requests).await {
        Ok(done) => done.map_err(|error| format!("can't use the store: {error}")),
        Err(_) => Err(format!("got no answer from the store within {STORE_TIMEOUT:?}")),
    }
}
