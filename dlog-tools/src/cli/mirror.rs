//! `dlog mirror`: copies topics from Kafka or another dlog, with their offsets. It keeps no state.
//!
//! Each command takes a `survey` of both sides. `setup` makes dlog's topics follow the source's, and
//! `groups` its committed offsets. A task for each `partition` checks that both sides have one
//! `history`, and then appends what its `reader` fetches.

mod args;
mod follow;
mod groups;
mod history;
mod once;
mod partition;
mod progress;
mod promote;
mod reader;
mod report;
mod retries;
mod setup;
mod survey;
mod verify;

pub use args::MirrorCommand;

use super::runtime;
use crate::format::base64::kafka_id;
use crate::format::exit::{Exit, ExitError};
use crate::kafka::{Fetcher, Kafka};
use args::SourceArgs;
use dlog_client::Client;
use futures_util::{StreamExt, stream};
use progress::Progress;
use retries::retry;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// How many topics or groups are changed at once.
const AT_ONCE: usize = 16;

/// Both sides of a mirror.
struct Mirror {
    args: SourceArgs,
    source: Kafka,
    fetcher: Fetcher,
    client: Client,
    progress: Progress,
    /// The limit of one request, and of the retries of a command that ends by itself.
    timeout: Duration,
}

pub fn run(command: MirrorCommand) -> anyhow::Result<Exit> {
    match command {
        MirrorCommand::Run(args) if args.once || args.dry_run => runtime::run_until_interrupted(once::run(args)),
        MirrorCommand::Run(args) => runtime::run(follow::run(args)),
        MirrorCommand::Status(args) => runtime::run_until_interrupted(once::status(args)),
        MirrorCommand::Promote(args) if args.force => {
            runtime::run_change("`dlog topic describe NAME`", promote::force(args))
        }
        MirrorCommand::Promote(args) => runtime::run_change("`dlog mirror status`", promote::run(args)),
        MirrorCommand::Verify(args) => runtime::run_until_interrupted(verify::run(args)),
    }
}

impl Mirror {
    async fn connect(args: &SourceArgs, rate: Option<u64>) -> anyhow::Result<Arc<Mirror>> {
        let (timeout, settings) = (args.client.timeout(), args.settings()?);
        let (source, client) = (Kafka::new(settings, timeout), args.client.connect().await?);
        let metadata = retry(timeout, async || Ok(source.metadata(Instant::now()).await?)).await?;
        if client.cluster_id().is_some_and(|own| kafka_id(&own.0) == metadata.cluster_id) {
            return Err(ExitError::usage("the source is this very cluster; --server names the one that gets the copy"));
        }
        let (args, fetcher, progress) = (args.clone(), Fetcher::new(rate), Progress::default());
        Ok(Arc::new(Mirror { args, source, fetcher, client, progress, timeout }))
    }
}

/// Runs jobs side by side, and returns their results in any order.
async fn together<T>(jobs: impl IntoIterator<Item = impl Future<Output = T>>) -> Vec<T> {
    stream::iter(jobs).buffer_unordered(AT_ONCE).collect().await
}
