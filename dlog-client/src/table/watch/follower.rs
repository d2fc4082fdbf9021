//! [`Follower`]: lists one partition for a watch, and then follows its log.

use super::Event;
use crate::table::{Entry, ListOptions, Table};
use crate::{BatchStream, CheckedBatches, Condition, Error, Filter, Selection};
use bytes::Bytes;
use dlog_core::limits::KIB;
use dlog_core::partitioner::Partitioner;
use dlog_core::table::{Coverage, LogMarks, changes};
use dlog_core::{Codec, ErrorCode, Offset};
use dlog_protocol::TopicRef;
use dlog_protocol::v1::{KeyEntry, MetadataRequest};
use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::Instant;

/// How long one call lasts that brings nothing. The next one makes its replica ask the leader, so a
/// replica that is cut off can't keep the watch.
const IDLE_MAX: Duration = Duration::from_secs(5);
const ANSWER_BYTES: u32 = 256 * KIB as u32;
/// A response of no more bytes needs no turn.
const SMALL_BYTES: usize = 16 * KIB;
/// How long events may wait for the caller before their stream ends, which would go on reading
/// ahead.
const UNREAD_MAX: Duration = Duration::from_millis(250);
/// How long a turn may wait for its response. A partition without a leader must not keep it.
const TURN_WAIT_MAX: Duration = Duration::from_secs(3);

/// The most events in one update.
const EVENTS_AT_ONCE: usize = 256;

/// An event of one partition, and the offset at which a watch would go on after it.
type Step = (Option<Event>, Offset);

#[derive(Debug, Default)]
pub(super) struct Update {
    pub steps: VecDeque<Step>,
    pub turn: Turn,
}

/// The permit for the memory that a page or a response takes.
pub(super) type Turn = Option<Arc<OwnedSemaphorePermit>>;

pub(super) struct Follower {
    pub table: Table,
    pub partition: u32,
    pub prefix: Bytes,
    pub updates: mpsc::Sender<(u32, Result<Update, Error>)>,
    pub turns: Option<Arc<Semaphore>>,
}

/// Waits until the caller has room for some events.
async fn hand_on<T>(stream: &mut BatchStream, sending: impl Future<Output = T>) -> T {
    let mut sending = std::pin::pin!(sending);
    if let Ok(sent) = tokio::time::timeout(UNREAD_MAX, &mut sending).await {
        return sent;
    }
    stream.close();
    sending.await
}

/// Ends a watch when keys may go to partitions that it doesn't read.
pub(super) async fn keep_layout(table: Table, updates: mpsc::Sender<(u32, Result<Update, Error>)>) {
    loop {
        tokio::time::sleep(IDLE_MAX).await;
        if let Err(error) = check_layout(&table, false).await {
            return updates.send((0, Err(error))).await.unwrap_or(());
        }
    }
}

/// Waits until a node says whether keys still belong where they did at the start of the watch.
async fn check_layout(table: &Table, fresh: bool) -> Result<(), Error> {
    let Table { client, topic, .. } = table;
    let topics = vec![(&TopicRef::Name(topic.name.clone())).into()];
    let request = MetadataRequest { topics, fresh, ..MetadataRequest::default() };
    let answer = loop {
        match client.metadata(request.clone(), client.deadline()).await {
            Ok(answer) => break answer,
            Err(error) if error.is_retryable() => {}
            // The followers decide which errors end the watch.
            Err(_) if !fresh => return Ok(()),
            Err(error) => return Err(error),
        }
    };
    // The followers also notice a topic that was deleted.
    let Some(now) = answer.topics.iter().find(|now| now.id == topic.id.0) else { return Ok(()) };
    if now.partitions.len() == topic.partitions.len()
        && Partitioner::named(&now.partitioner) == topic.partitioner
    {
        return Ok(());
    }
    if !fresh {
        // This node may be behind.
        return Box::pin(check_layout(table, true)).await;
    }
    let text = format!(
        "the partitioner or the partitions of {} have changed; open the table again",
        topic.name
    );
    Err(Error::rejected(ErrorCode::InvalidArgument, text))
}

impl Follower {
    pub async fn run(self, start: Option<Coverage>) {
        let Err(error) = self.watch(start).await;
        let _ = self.updates.send((self.partition, Err(error))).await;
    }

    async fn watch(&self, mut start: Option<Coverage>) -> Result<Infallible, Error> {
        let mut reset_gap = None;
        loop {
            let coverage = match start.take() {
                Some(coverage) => coverage,
                None => self.list().await?,
            };
            match self.follow(coverage, &mut reset_gap).await {
                Err(error) if error.code() != ErrorCode::OffsetOutOfRange => return Err(error),
                _ => self.send(Some(Event::Reset(self.partition)), Offset::ZERO, &None).await,
            }
        }
    }

    async fn send(&self, event: Option<Event>, next: Offset, turn: &Turn) {
        self.send_steps([(event, next)].into(), turn).await;
    }

    async fn send_steps(&self, steps: VecDeque<Step>, turn: &Turn) {
        if !steps.is_empty() {
            let update = Update { steps, turn: turn.clone() };
            // The watch ends its tasks when it is dropped.
            let _ = self.updates.send((self.partition, Ok(update))).await;
        }
    }

    /// Updates that wait for a slow caller keep their turns from others, so those are small.
    fn is_full(&self, steps: &VecDeque<Step>) -> bool {
        self.turns.is_some() || steps.len() >= EVENTS_AT_ONCE
    }

    async fn turn(&self) -> Turn {
        self.turns.clone()?.acquire_owned().await.ok().map(Arc::new)
    }

    /// The next response, with a turn unless it is small. Without a free turn it is dropped, and
    /// read again.
    async fn read(
        &self,
        stream: &mut BatchStream,
        mut is_behind: bool,
    ) -> Result<Option<(CheckedBatches, Turn)>, Error> {
        let Some(turns) = &self.turns else {
            return Ok(stream.next().await?.map(|answer| (answer, None)));
        };
        let from = stream.request.from;
        loop {
            let turn = if is_behind {
                // An open stream would read ahead during the wait.
                (turns.available_permits() == 0).then(|| stream.close());
                self.turn().await
            } else {
                None
            };
            let within = if is_behind { TURN_WAIT_MAX } else { Duration::MAX };
            let answer = tokio::time::timeout(within, stream.next()).await;
            is_behind = answer.is_ok();
            if let Ok(answer) = answer {
                let Some(answer) = answer? else { return Ok(None) };
                let is_small =
                    answer.batches.iter().all(|(header, _)| header.codec() == Codec::None)
                        && answer.batches.iter().map(|(_, batch)| batch.len()).sum::<usize>()
                            <= SMALL_BYTES;
                if is_small {
                    return Ok(Some((answer, None)));
                } else if let Some(turn) =
                    turn.or_else(|| Arc::clone(turns).try_acquire_owned().ok().map(Arc::new))
                {
                    return Ok(Some((answer, Some(turn))));
                }
            }
            stream.seek(from, None);
        }
    }

    /// Sends the entries that haven't changed since the first page. The log has the others.
    async fn list(&self) -> Result<Coverage, Error> {
        let options =
            ListOptions { prefix: self.prefix.clone(), values: true, ..ListOptions::default() };
        let mut after = Bytes::new();
        let mut first = None;
        loop {
            let turn = self.turn().await;
            let page = match self.table.page(self.partition, &options, after.clone()).await {
                Err(error) if error.is_retryable() => continue,
                page => page?,
            };
            let indexed_to = *first.get_or_insert(Offset(page.indexed_to));
            let mut steps = VecDeque::new();
            for entry in page.entries.into_iter().filter(|entry| entry.revision < indexed_to.0) {
                steps.push_back((Some(Event::Put(Entry::new(self.partition, entry))), indexed_to));
                if self.is_full(&steps) {
                    self.send_steps(std::mem::take(&mut steps), &turn).await;
                }
            }
            self.send_steps(steps, &turn).await;
            match page.next {
                Some(next) => after = next,
                None => {
                    return Ok(Coverage {
                        indexed_to,
                        complete_at: Offset(page.indexed_to),
                        ..Coverage::default()
                    });
                }
            }
        }
    }

    /// Sends changes until the watcher needs a reset. That is so if it may have missed a deletion,
    /// or has seen changes that a recovery has lost. Each gap causes only one reset: `reset_gap`
    /// is the start of the last such gap.
    async fn follow(
        &self,
        mut coverage: Coverage,
        reset_gap: &mut Option<u64>,
    ) -> Result<(), Error> {
        let mut stream = self.stream(coverage.indexed_to);
        let mut advanced_at = Instant::now();
        let mut is_behind = !coverage.covers(coverage.indexed_to);
        loop {
            let from = coverage.indexed_to;
            hand_on(
                &mut stream,
                self.send(coverage.covers(from).then_some(Event::Synced), from, &None),
            )
            .await;
            let Some((CheckedBatches { batches, marks }, turn)) =
                self.read(&mut stream, is_behind).await?
            else {
                return Ok(());
            };
            if let Some(lost) = stream.gaps.lost_before(from.0)
                && reset_gap.replace(lost.start) != Some(lost.start)
            {
                return Ok(());
            }
            is_behind = turn.is_some() && marks.next_offset < marks.high_watermark;
            let compacted_to = Offset(marks.compacted_to);
            let tombstones_below = Offset(marks.tombstones_below);
            let removed = LogMarks { compacted_to, tombstones_below, ..LogMarks::default() };
            let Some(after) = coverage.after_read(Offset(stream.request.from), removed) else {
                return Ok(());
            };
            let mut is_checked = false;
            for (_, batch) in batches {
                hand_on(&mut stream, self.send_changes(&batch, from, &turn, &mut is_checked))
                    .await?;
            }
            coverage = after;
            if after.indexed_to > from {
                advanced_at = Instant::now();
            } else if advanced_at.elapsed() >= IDLE_MAX {
                stream.close();
                advanced_at = Instant::now();
            }
        }
    }

    /// `is_checked` says that the layout was checked since this batch was read.
    async fn send_changes(
        &self,
        batch: &Bytes,
        from: Offset,
        turn: &Turn,
        is_checked: &mut bool,
    ) -> Result<(), Error> {
        let mut steps = VecDeque::new();
        for (key, record) in changes(batch, from).filter(|(key, _)| key.starts_with(&self.prefix)) {
            if self.table.partition_of(&key) != self.partition {
                // The key may be older than the table. Otherwise no cursor must pass it.
                if !std::mem::replace(is_checked, true) {
                    self.send_steps(std::mem::take(&mut steps), turn).await;
                    check_layout(&self.table, true).await?;
                }
            } else {
                let event = if record.record.value.is_some() { Event::Put } else { Event::Delete };
                let next = record.offset.plus(1);
                let entry = Entry::new(self.partition, KeyEntry::of_record(key, record));
                steps.push_back((Some(event(entry)), next));
                if self.is_full(&steps) {
                    self.send_steps(std::mem::take(&mut steps), turn).await;
                }
            }
        }
        self.send_steps(steps, turn).await;
        Ok(())
    }

    fn stream(&self, from: Offset) -> BatchStream {
        let Table { client, topic, .. } = &self.table;
        let mut stream =
            BatchStream::new(client, topic.name.clone(), topic.id, self.partition, Duration::MAX);
        stream.seek(from.0, None);
        (stream.request.follow, stream.request.linearizable, stream.request.max_bytes) =
            (true, true, ANSWER_BYTES);
        let by_prefix = (!self.prefix.is_empty()).then(|| Condition::key_prefix(&self.prefix[..]));
        stream.request.select(&Selection::new(Filter::new(by_prefix).unwrap_or_default()));
        stream
    }
}
