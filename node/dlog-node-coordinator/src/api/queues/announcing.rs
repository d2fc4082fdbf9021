//! Tells a queue's coordinator of new records while no take waits for them here. A share consumer
//! may be waiting at another node, whose fetch can then end early.

use super::{QueueApi, Source};
use dlog_groups::queue::exchange::Exchange;
use std::sync::Arc;
use std::time::Duration;

/// A consumer that fetches from all nodes at once is back before this has passed.
const ANNOUNCE_EVERY: Duration = Duration::from_millis(50);

impl QueueApi {
    /// Runs until it is dropped. Of all that do so for the same partitions, one tells.
    pub async fn announce(self: Arc<Self>, queue: String, sources: Vec<Source>) {
        tokio::time::sleep(ANNOUNCE_EVERY).await;
        let line = self.announcers.line(&queue, &sources);
        let _first = line.lock().await;
        loop {
            let offers = Vec::from_iter(sources.iter().map(Source::offer));
            let exchange =
                Exchange { queue: queue.clone(), offers: offers.clone(), ..Exchange::default() };
            // If this fails, the consumer comes here after its whole wait.
            drop(self.exchange(exchange).await);
            tokio::join!(tokio::time::sleep(ANNOUNCE_EVERY), Source::any_grows(&sources, offers));
        }
    }
}
