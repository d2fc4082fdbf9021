//! The tasks that copy a topic, one for each partition. After any error a task begins again at the
//! copy's end, so it needn't know what became of its last append.

use super::Mirror;
use super::facts::{History, Task, Topic};
use super::history::{Diverged, Tail};
use super::progress::Lag;
use super::reader::{Chunk, Reader};
use super::retries::{FORGIVEN_TO, PAUSES, is_full, pause};
use super::verdict::offsets;
use anyhow::bail;
use dlog_client::CopyTarget;
use dlog_client::v1::{CopyLoss, CopyNote};
use dlog_core::Offset;
use dlog_core::copy::{Backlog, Unfit};
use dlog_format::retries::Retries;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

/// How long a source may end below its copy. A new leader learns the high watermark late.
const LOWER_FOR: Duration = Duration::from_secs(10);
/// Elections are over sooner, and get no warning.
const WARN_AFTER: Duration = Duration::from_secs(3);
/// When a mirror that runs on tries again what only an operator can mend.
pub const RETRY_STOPPED_AFTER: Duration = Duration::from_secs(60);

/// How far a partition is copied.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Goal {
    /// Not at all: it is only checked that it could be.
    Check,
    /// Up to the source's present end.
    PresentEnd,
    Forever,
}

/// The tasks of a topic. They end when this is dropped, and all of them when one finds another
/// history.
///
/// No other task may read the topic meanwhile, because a fetch has one offset for each partition.
pub struct Copying {
    tasks: JoinSet<()>,
    found: Vec<Arc<Mutex<Task>>>,
}

impl Copying {
    /// Metadata of the source from before `since` is known to be wrong.
    pub fn start(mirror: &Arc<Mirror>, topic: &Topic, goal: Goal, since: Instant) -> Copying {
        let mut copying = Copying { tasks: JoinSet::new(), found: Vec::new() };
        let diverged = CancellationToken::new();
        let rules = Rules {
            source_id: topic.source.as_ref().map_or(Uuid::nil(), |source| source.id),
            compacts: topic.source_settings().cleanup_policy().compacts(),
            loses_at_log_start: topic.loses_at_log_start(),
            has_own_retention: topic.has_own_retention(&mirror.options.config),
            goal,
        };
        for (target, before) in topic.targets().zip(&topic.partitions) {
            let found =
                Arc::new(Mutex::new(Task { history: History::Unchecked, ..before.task.clone() }));
            copying.found.push(Arc::clone(&found));
            let partition = Partition {
                target,
                rules,
                found,
                lag: mirror.progress.new_lag(),
                since,
                retries: Retries::new(PAUSES),
                until: None,
                lower_since: None,
                end: 0,
                was_complete: topic.own_notes().is_some_and(|notes| notes.current_ms != 0),
            };
            let task = diverged
                .clone()
                .run_until_cancelled_owned(partition.run(Arc::clone(mirror), diverged.clone()));
            copying.tasks.spawn(async move { _ = task.await });
        }
        copying
    }

    /// Waits until each task has reached its goal or has given up.
    pub async fn finish(&mut self) {
        while let Some(ended) = self.tasks.join_next().await {
            ended.expect("no task panics");
        }
    }

    pub fn has_ended(&mut self) -> bool {
        std::iter::from_fn(|| self.tasks.try_join_next())
            .for_each(|ended| ended.expect("no task panics"));
        self.tasks.is_empty()
    }

    /// Adds what the tasks have found to the facts.
    pub fn report(&self, topic: &mut Topic) {
        for (partition, found) in topic.partitions.iter_mut().zip(&self.found) {
            partition.task = found.lock().expect("no holder panics").clone();
        }
    }
}

/// What holds for all partitions of a topic.
#[derive(Clone, Copy)]
struct Rules {
    source_id: Uuid,
    compacts: bool,
    loses_at_log_start: bool,
    has_own_retention: bool,
    goal: Goal,
}

struct Partition {
    target: CopyTarget,
    rules: Rules,
    found: Arc<Mutex<Task>>,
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
    /// Whether the copy has ever had all of the source.
    was_complete: bool,
}

impl Partition {
    async fn run(mut self, mirror: Arc<Mirror>, diverged: CancellationToken) {
        let runs_on = self.rules.goal == Goal::Forever;
        while let Err(error) = self.copy(&mirror).await {
            // These come after a check that has passed. A full copy needs the source's log start or
            // limit to go on.
            if !is_full(&error) && !error.is::<Unfit>() {
                self.found().history = History::Unchecked;
                self.lag.set(None);
            }
            self.since = Instant::now();
            if self.retries.failing_for() >= WARN_AFTER {
                mirror.progress.warn(&self.name(), format!("{error:#}; trying again"));
            }
            let patience = if runs_on || self.waits_for_source(&mirror).await {
                Duration::MAX
            } else {
                mirror.timeout
            };
            let Err(error) = pause(&mut self.retries, error, patience).await else { continue };
            if let Some(Diverged(why)) = error.downcast_ref() {
                self.found().history = History::Diverged(why.clone());
                return diverged.cancel();
            }
            self.found().is_unfit = error.is::<Unfit>();
            self.found().failure = Some(format!("{error:#}"));
            if !runs_on {
                return;
            }
            tokio::time::sleep(RETRY_STOPPED_AFTER).await;
        }
    }

    /// `run --once` waits out an outage of the whole source, but not that of one partition.
    async fn waits_for_source(&mut self, mirror: &Mirror) -> bool {
        let is_run = self.rules.goal == Goal::PresentEnd
            && mirror.options.purpose == super::plan::Purpose::Run;
        let is_down = is_run && mirror.source.metadata(self.since).await.is_err();
        if is_down {
            self.retries.forgive(FORGIVEN_TO);
        }
        is_down
    }

    fn name(&self) -> String {
        format!("{}/{}", self.target.topic, self.target.partition)
    }

    fn found(&self) -> MutexGuard<'_, Task> {
        self.found.lock().expect("no holder panics")
    }

    /// Appends one fetch while the next is in flight.
    async fn copy(&mut self, mirror: &Mirror) -> anyhow::Result<()> {
        let mut reader = self.begin(mirror).await?;
        self.found().history = History::Same;
        let until = match self.rules.goal {
            Goal::Check if reader.is_at_end() => return Ok(()),
            Goal::Check => return reader.next().await.map(drop),
            Goal::PresentEnd => *self.until.get_or_insert(reader.bounds.last_stable),
            Goal::Forever => u64::MAX,
        };
        let mut end = Offset(self.end);
        let mut chunk = Chunk::default();
        loop {
            let is_last = reader.position >= until;
            let source_end = reader.bounds.last_stable;
            // Some clients show markers as records, so a gap gets one only where no record follows
            // yet.
            let reach = if is_last || reader.is_at_end() { Offset(reader.position) } else { end };
            for skipped in std::mem::take(&mut chunk.skipped) {
                self.lose(mirror, skipped, true).await?;
            }
            let mut backlog =
                Backlog { end, batches: std::mem::take(&mut chunk.batches).into(), reach };
            let appending = async {
                let bytes = backlog.batches.iter().map(|(_, batch)| batch.len()).sum();
                mirror.client.admin().copy(&self.target, &mut backlog).await?;
                drop(chunk);
                self.was_complete |= backlog.end.0 >= source_end;
                if backlog.end > end || backlog.end.0 >= source_end {
                    self.retries.reset();
                    self.found().failure = None;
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
            end = appended;
            chunk = next?;
        }
    }

    /// Checks the history, and returns a reader of what the copy lacks.
    async fn begin<'a>(&mut self, mirror: &'a Mirror) -> anyhow::Result<Reader<'a>> {
        let lower_since = self.lower_since.take();
        let target = &self.target;
        let tail = Tail::read(mirror, target).await?;
        // Another mirror may be the one that gets ahead.
        if std::mem::replace(&mut self.end, tail.end) != tail.end {
            self.retries.reset();
        }
        let mut reader = Reader::open(
            mirror,
            (&target.topic, self.rules.source_id),
            target.partition,
            self.since,
        )
        .await?;
        let source = reader.bounds;
        if source.last_stable < tail.end {
            let why = format!(
                "the source ends at offset {}, and dlog at {}",
                source.last_stable, tail.end
            );
            if self.lower_since.insert(lower_since.unwrap_or_else(Instant::now)).elapsed()
                >= LOWER_FOR
            {
                bail!(Diverged(why));
            }
            self.retries.reset();
            bail!(why);
        }
        mirror.check_recoveries(target, tail.end..source.last_stable, self.since).await?;
        reader.skips_unfit = true;
        if let Some(offset) = tail.compare(&mut reader).await?
            && !self.rules.compacts
            && !mirror.source_compacts(&target.topic, self.since).await?
        {
            bail!(Diverged(format!("at offset {offset} the source lacks a record that dlog has")));
        }
        let counts = self.rules.goal != Goal::Check
            && self.rules.loses_at_log_start
            && (tail.end > 0 || self.was_complete);
        if counts && tail.end < source.log_start {
            // Another mirror may have copied them since the tail was read.
            anyhow::ensure!(
                Tail::read(mirror, target).await?.end == tail.end,
                "another mirror is ahead"
            );
            self.lose(mirror, tail.end..source.log_start, false).await?;
        }
        reader.skips_unfit = mirror.options.accepts_loss;
        reader.copies_to = Some(self.target.topic.clone());
        reader.position = tail.end.max(source.log_start);
        Ok(reader)
    }

    /// Records a loss before the copy passes it, after which nothing else would show it.
    async fn lose(
        &self,
        mirror: &Mirror,
        range: Range<u64>,
        is_skipped: bool,
    ) -> anyhow::Result<()> {
        let loss = CopyLoss {
            partition: self.target.partition,
            from: range.start,
            to: range.end,
            is_skipped,
        };
        // What expires during the first copy would be gone from a complete one too.
        if is_skipped || self.was_complete || self.rules.has_own_retention {
            let topic = self.target.topic.clone();
            let note = CopyNote {
                topic,
                topic_id: self.target.topic_id.0,
                losses: vec![loss],
                ..CopyNote::default()
            };
            mirror.client.admin().note_copies(vec![note]).await?;
        }
        if self.rules.goal == Goal::Forever {
            let what = format!("{} of {}", offsets(&range), self.name());
            let why = if is_skipped {
                format!("dlog can't take {what}")
            } else {
                format!("the source has deleted {what} before they were copied")
            };
            mirror.progress.warn("records are lost", why);
        } else if !self.found().losses.contains(&loss) {
            self.found().losses.push(loss);
        }
        Ok(())
    }
}
