//! The engine of `dlog mirror`: copies topics from Kafka or another dlog, with their offsets. It
//! keeps no state of its own.
//!
//! A `survey` collects the `facts` of both sides. From them the pure `plan` gives the `steps` to
//! take and a `verdict`. Only records aren't planned: a task for each `partition` checks that both
//! sides have one `history`, and then appends what its `reader` fetches.
//!
//! The commands are `follow`, `once`, `promote`, `verify` and `check`.

pub mod check;
pub mod facts;
pub mod follow;
mod hidden;
mod history;
pub mod kafka;
pub mod once;
mod partition;
pub mod plan;
mod progress;
pub mod promote;
mod reader;
mod retries;
pub mod selection;
pub mod settings;
mod share_starts;
mod steps;
pub mod survey;
pub mod verdict;
pub mod verify;

use crate::kafka::{Fetcher, Kafka};
use dlog_client::Client;
use dlog_format::base64::kafka_id;
use dlog_format::exit::ExitError;
use futures_util::{StreamExt, stream};
use plan::Options;
use progress::Progress;
use retries::retry;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// How many topics or groups are changed at once.
const CONCURRENCY_MAX: usize = 16;

/// Both sides of a mirror.
pub struct Mirror {
    options: Options,
    source: Kafka,
    fetcher: Fetcher,
    client: Client,
    progress: Progress,
    /// The limit of silence in one request, and of the retries of a command that ends by itself.
    timeout: Duration,
}

impl Mirror {
    /// `rate` is the most bytes a second to read from the source.
    pub fn new(source: Kafka, client: Client, options: Options, rate: Option<u64>) -> Arc<Mirror> {
        Arc::new(Mirror {
            options,
            timeout: source.timeout(),
            source,
            fetcher: Fetcher::new(rate),
            client,
            progress: Progress::default(),
        })
    }

    pub fn client(&self) -> &Client {
        &self.client
    }

    /// Checks that the source answers, and is another cluster.
    ///
    /// # Errors
    /// If it doesn't or isn't.
    pub async fn reach_source(&self) -> anyhow::Result<()> {
        let metadata =
            retry(self.timeout, async || Ok(self.source.metadata(Instant::now()).await?)).await?;
        if self.client.cluster_id().is_some_and(|own| kafka_id(&own.0) == metadata.cluster_id) {
            return Err(ExitError::usage(
                "the source is this very cluster; --server names the one that gets the copy",
            ));
        }
        Ok(())
    }
}

/// Runs jobs side by side, and returns their results in any order.
async fn together<T>(jobs: impl IntoIterator<Item = impl Future<Output = T>>) -> Vec<T> {
    stream::iter(jobs).buffer_unordered(CONCURRENCY_MAX).collect().await
}
