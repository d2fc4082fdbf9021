//! Visits the partitions of a request side by side, since each may wait for the object store.

use futures_util::{StreamExt, stream};

/// How many partitions are read at once. Each may pin a block in the store's cache.
const AT_ONCE: usize = 64;

/// Returns the results in the order of the visits.
pub async fn each_partition<T>(visits: Vec<impl Future<Output = T>>) -> Vec<T> {
    stream::iter(visits).buffered(AT_ONCE).collect().await
}
