//! How long a request may take.

use dlog_core::limits::MIB;
use dlog_core::object_store::StoreError;
use dlog_core::units::show_duration;
use std::time::Duration;

/// Gives a request 30 s, and 1 s more for each MiB that it transfers.
pub(crate) async fn within<T>(
    bytes: u64,
    request: impl Future<Output = T>,
) -> Result<T, StoreError> {
    let limit = Duration::from_secs(30 + bytes / MIB as u64);
    tokio::time::timeout(limit, request).await.map_err(|_| {
        StoreError::Failed(format!(
            "no answer within {}; check the store and the network",
            show_duration(limit)
        ))
    })
}
