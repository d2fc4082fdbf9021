//! [`Ends`]: tells event streams when their partitions have more records.
//!
//! A consumer of records for each stream would decompress ahead of a client that may never read. So
//! the streams of one caller and the same partitions share a consumer that gets offsets only, and
//! each reads its records as pages, whose memory is limited.

use super::Gateway;
use super::page::Ranges;
use super::problem::Problem;
use super::routes::Call;
use dlog_client::{Client, ConsumerOptions, Error, OffsetsQuery, OnGap, Selection, Start};
use dlog_core::{Offset, TopicId};
use std::collections::HashMap;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tonic::codegen::http::StatusCode;

/// The most partitions that one gateway has consume streams for. Nodes limit these streams, and
/// real consumers need them more.
pub const PARTITIONS_MAX: usize = 2000;
/// The pause between two requests for the ends, after a failure or if there is no consumer.
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// How often it asks for partitions that were added.
const PARTITIONS_AGE: Duration = Duration::from_secs(1);

/// The log start and the end of each partition, or the error that ends the event streams.
type News = Result<Ranges, Problem>;
/// A topic and some of its partitions; none stands for all.
type Key = (TopicId, Vec<u32>);

/// The watches of one caller. Each ends with its last subscriber.
#[derive(Default)]
pub struct Watches(Mutex<HashMap<Key, Weak<Watch>>>);

struct Watch {
    news: watch::Receiver<News>,
    _task: JoinSet<()>,
}

/// One event stream's subscription.
pub struct Ends {
    news: watch::Receiver<News>,
    _watch: Arc<Watch>,
}

impl Ends {
    /// Subscribes to these partitions of the call's topic, or to all if there are none.
    pub fn of(call: &Call, topic: TopicId, partitions: &[u32]) -> Ends {
        let mut watches = call.caller.watches.0.lock().expect("no holder panics");
        watches.retain(|_, watch| watch.strong_count() > 0);
        let slot = watches.entry((topic, partitions.to_vec())).or_default();
        let running = slot.upgrade().filter(|watch| watch.news.borrow().is_ok());
        let watch = running.unwrap_or_else(|| Watcher::start(call, partitions));
        *slot = Arc::downgrade(&watch);
        let mut news = watch.news.clone();
        news.mark_changed();
        Ends { news, _watch: watch }
    }

    /// Waits until an end may have moved. Safe to cancel.
    pub async fn changed(&mut self) -> News {
        self.news.changed().await.map_err(|_| Problem::unavailable("the node is shutting down"))?;
        self.news.borrow_and_update().clone()
    }
}

/// The task of a watch.
struct Watcher {
    gateway: Arc<Gateway>,
    client: Client,
    topic: String,
    /// Empty for all.
    partitions: Vec<u32>,
    news: watch::Sender<News>,
}

impl Watcher {
    fn start(call: &Call, partitions: &[u32]) -> Arc<Watch> {
        let (sender, news) = watch::channel(Ok(Ranges::new()));
        let mut task = JoinSet::new();
        let watcher = Watcher {
            gateway: Arc::clone(&call.gateway),
            client: call.caller.client.clone(),
            topic: call.name().to_owned(),
            partitions: partitions.to_vec(),
            news: sender,
        };
        task.spawn(watcher.run());
        Arc::new(Watch { news, _task: task })
    }

    async fn run(self) {
        let problem = loop {
            match self.watch().await.map_err(Problem::from) {
                Err(problem) if problem.status != StatusCode::SERVICE_UNAVAILABLE => break problem,
                _ => tokio::time::sleep(RETRY_PAUSE).await,
            }
        };
        self.news.send_modify(|news| *news = Err(problem));
    }

    /// Publishes the ends as they move, until partitions are added. If it may have no consumer, it
    /// publishes them once.
    async fn watch(&self) -> Result<(), Error> {
        let admin = self.client.admin();
        let count = admin.refresh_topic(&self.topic, PARTITIONS_AGE).await?;
        let partitions =
            if self.partitions.is_empty() { (0..count).collect() } else { self.partitions.clone() };
        let offsets = admin.offsets(&self.topic, &partitions, OffsetsQuery::default()).await?;
        let ranges =
            offsets.iter().map(|one| (one.partition, one.log_start..one.high_watermark)).collect();
        self.news.send_modify(|news| *news = Ok(ranges));
        let Ok(_permits) = self.gateway.watched.try_acquire_many(partitions.len() as u32) else {
            return Ok(());
        };
        tokio::select! {
            followed = self.follow(partitions) => followed,
            () = self.until_more_than(count), if self.partitions.is_empty() => Ok(()),
        }
    }

    async fn follow(&self, partitions: Vec<u32>) -> Result<(), Error> {
        let options = ConsumerOptions {
            partitions,
            from: Start::Latest,
            follow: true,
            on_gap: OnGap::Latest,
            ..ConsumerOptions::new(&self.topic)
        };
        let mut consumer =
            self.client.clone().with_selection(Selection::offsets_only()).consumer(options).await?;
        consumer.positions().into_iter().for_each(|position| self.publish(position));
        while let Some(position) = consumer.advance().await {
            self.publish(position?);
        }
        Ok(())
    }

    fn publish(&self, (partition, end): (u32, Offset)) {
        self.news.send_modify(|news| {
            if let Some(range) = news.as_mut().ok().and_then(|ranges| ranges.get_mut(&partition)) {
                range.end = end.0;
            }
        });
    }

    /// Waits until the topic has more than `count` partitions. Errors are for the consumer to find.
    async fn until_more_than(&self, count: u32) {
        let admin = self.client.admin();
        while !admin
            .refresh_topic(&self.topic, PARTITIONS_AGE / 2)
            .await
            .is_ok_and(|now| now > count)
        {
            tokio::time::sleep(PARTITIONS_AGE / 2).await;
        }
    }
}
