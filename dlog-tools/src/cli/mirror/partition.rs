//! The tasks that copy a topic, one for each partition. After any error a task begins again at the
//! copy's end, so it needn't know what became of its last append.

use super::Mirror;
use super::history::{Diverged, Tail};
use super::progress::Lag;
use super::reader::{Chunk, Reader};
use super::retries::{Retries, is_full};
use super::survey::Topic;
use anyhow::{Context, bail};
use dlog_client::CopyTarget;
use dlog_core::Offset;
use dlog_core::copy::Backlog;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::Instant;
use uuid::Uuid;

/// How long a source may end below its copy. A new leader learns the high watermark late.
const LOWER_FOR: Duration = Duration::from_secs(10);
/// Elections are over sooner, and get no warning.
const WARN_AFTER: Duration = Duration::from_secs(3);

/// How far a partition is copied.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Goal {
    /// Not at all: it is only checked that it could be.
    Check,
    /// Up to the source's present end. A failure may last this long.
    PresentEnd(Duration),
    Forever,
}

/// The tasks of a topic. They end when this is dropped.
pub struct Copying {
    tasks: JoinSet<anyhow::Result<()>>,
    pub lags: Vec<Arc<Lag>>,
}

impl Copying {
    pub fn start(mirror: &Arc<Mirror>, topic: &Topic, goal: Goal, since: Instant) -> Copying {
        let (mut tasks, mut lags) = (JoinSet::new(), Vec::new());
        for target in topic.targets() {
            let (lag, source_id) = (mirror.progress.new_lag(), topic.source.as_ref().map_or(Uuid::nil(), |it| it.id));
            lags.push(Arc::clone(&lag));
            let (retries, until, lower_since, end) = Default::default();
            let partition = Partition { target, source_id, goal, lag, since, retries, until, lower_since, end };
            tasks.spawn(partition.run(Arc::clone(mirror)));
        }
        Copying { tasks, lags }
    }

    /// Fails unless the source still has the copy's history. No other task may read the topic meanwhile,
    /// because a fetch has one offset for each partition.
    pub async fn check(mirror: &Arc<Mirror>, topic: &Topic) -> anyhow::Result<()> {
        Copying::start(mirror, topic, Goal::Check, Instant::now()).finish().await
    }

    /// Waits until all have reached their goal. The first that fails ends the others.
    pub async fn finish(mut self) -> anyhow::Result<()> {
        while let Some(ended) = self.tasks.join_next().await {
            ended??;
        }
        Ok(())
    }
}

struct Partition {
    target: CopyTarget,
    source_id: Uuid,
    goal: Goal,
    lag: Arc<Lag>,
    /// Older metadata of the source is known to be wrong.
    since: Instant,
    retries: Retries,
    /// The source's end when it was first seen.
    until: Option<u64>,
    /// Since when the source ends below the copy.
    lower_since: Option<Instant>,
    /// The copy's end when the task last began.
    end: u64,
}

impl Partition {
    async fn run(mut self, mirror: Arc<Mirror>) -> anyhow::Result<()> {
        let patience = match self.goal {
            Goal::Check => mirror.timeout,
            Goal::PresentEnd(patience) => patience,
            Goal::Forever => Duration::MAX,
        };
        while let Err(error) = self.copy(&mirror).await {
            // A full copy has just passed its check, and needs the source's log start or limit to go on.
            if !is_full(&error) {
                self.lag.set(None);
            }
            self.since = Instant::now();
            if self.retries.failing_for() >= WARN_AFTER {
                mirror.progress.warn(&self.name(), format!("{error:#}; trying again"));
            }
            let paused = self.retries.pause(error, patience).await;
            paused.with_context(|| format!("partition {}", self.target.partition))?;
        }
        Ok(())
    }

    fn name(&self) -> String {
        format!("{}/{}", self.target.topic, self.target.partition)
    }

    /// Appends one fetch while the next is in flight.
    async fn copy(&mut self, mirror: &Mirror) -> anyhow::Result<()> {
        let mut reader = self.begin(mirror).await?;
        let until = match self.goal {
            Goal::Check if reader.is_at_end() => return Ok(()),
            Goal::Check => return reader.next().await.map(drop),
            Goal::PresentEnd(_) => *self.until.get_or_insert(reader.bounds.last_stable),
            Goal::Forever => u64::MAX,
        };
        let (mut end, mut chunk) = (Offset(self.end), Chunk::default());
        loop {
            let (is_last, source_end) = (reader.position >= until, reader.bounds.last_stable);
            // Some clients show markers as records, so a gap gets one only where no record follows yet.
            let reach = if is_last || reader.is_at_end() { Offset(reader.position) } else { end };
            let mut backlog = Backlog { end, batches: std::mem::take(&mut chunk.batches).into(), reach };
            let appending = async {
                let bytes = backlog.batches.iter().map(|(_, batch)| batch.len()).sum();
                mirror.client.admin().copy(&self.target, &mut backlog).await?;
                drop(chunk);
                if backlog.end > end || backlog.end.0 >= source_end {
                    self.retries = Retries::default();
                }
                mirror.progress.add(bytes);
                self.lag.set(Some(backlog.end.0..source_end));
                anyhow::Ok(backlog.end)
            };
            if is_last {
                return appending.await.map(drop);
            }
            // A fetch that fails must not cancel the append.
            let (appended, next) = tokio::try_join!(appending, async { Ok(reader.next().await) })?;
            (end, chunk) = (appended, next?);
        }
    }

    /// Checks the history, and returns a reader of what the copy lacks.
    async fn begin<'a>(&mut self, mirror: &'a Mirror) -> anyhow::Result<Reader<'a>> {
        let (target, lower_since) = (&self.target, self.lower_since.take());
        let tail = Tail::read(mirror, target).await?;
        // Another mirror may be the one that gets ahead.
        if std::mem::replace(&mut self.end, tail.end) != tail.end {
            self.retries = Retries::default();
        }
        let mut reader = Reader::open(mirror, (&target.topic, self.source_id), target.partition, self.since).await?;
        let (end, source_start, source_end) = (tail.end, reader.bounds.log_start, reader.bounds.last_stable);
        if source_end < end {
            let why = format!("the source ends at offset {source_end}, and dlog at {end}");
            if self.lower_since.insert(lower_since.unwrap_or_else(Instant::now)).elapsed() >= LOWER_FOR {
                bail!(Diverged(why));
            }
            self.retries = Retries::default();
            bail!(why);
        }
        if let Some(offset) = tail.compare(&mut reader).await?
            && !mirror.source_compacts(&target.topic, self.since).await?
        {
            bail!(Diverged(format!("at offset {offset} the source lacks a record that dlog has")));
        }
        if (1..source_start).contains(&end) {
            let lost = format!(
                "the source has deleted the offsets {end} to {} of {} before they were copied",
                source_start - 1,
                self.name()
            );
            mirror.progress.warn("records are lost", lost);
        }
        reader.position = end.max(source_start);
        Ok(reader)
    }
}
