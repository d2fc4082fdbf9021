//! [`SharedConsumer`]: a member of a group of the new protocol. `member` decides, `link` calls the
//! coordinator, `starts` finds where new partitions begin, and `readers` reads them.

mod link;
pub(crate) mod member;
mod messages;
mod options;
mod readers;
mod starts;
mod steering;
mod transactions;

pub use member::TopicPartition;
pub use options::SharedOptions;

use crate::client::Client;
use crate::consumer::{ConsumedRecord, Consumer, check_decryption};
use crate::encryption::Decryption;
use crate::error::Error;
use crate::messages::Read;
use dlog_core::{ErrorCode, Offset};
use link::Link;
use member::{Change, Offsets, by_topic};
use readers::Readers;
use starts::{FoundStarts, Starts};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::task::{JoinError, JoinHandle, JoinSet};
use transactions::NextCommit;

/// The pause before the start of a partition is looked up again.
const LOOK_AGAIN_AFTER: Duration = Duration::from_millis(100);

/// What a [`SharedConsumer`] returns.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event {
    /// The next record of one of the member's partitions.
    Record {
        /// The topic's name.
        topic: Arc<str>,
        /// The record with its partition and offset.
        record: ConsumedRecord,
    },
    /// The member reads these partitions too from now on.
    Assigned(Vec<TopicPartition>),
    /// These partitions go to other members. Finish their records now: the next call commits those
    /// that are done, and releases the partitions.
    Revoked(Vec<TopicPartition>),
    /// The member was cut off or stopped for too long, and has lost all its partitions. Their
    /// uncommitted records are delivered again, perhaps to others. It joins again by itself.
    Lost(Vec<TopicPartition>),
}

/// One of several consumers that share the partitions of some topics. When members come and go,
/// only the partitions that move pause, and no record comes twice. If a member dies, others take
/// its partitions over after ten seconds, and get its uncommitted records again.
///
/// Offsets are committed as by a [`GroupConsumer`](crate::GroupConsumer). A program may take long
/// for a record, but partitions move only when it asks for the next. If one waits for five minutes,
/// the member is [`Event::Lost`].
///
/// Finish each record before you ask for the next. For parallel work and for the adapters of
/// streams, use [`SharedConsumer::messages`]. The consumer itself is no stream:
///
/// ```compile_fail
/// fn adapt(consumer: dlog_client::SharedConsumer) -> impl tokio_stream::Stream {
///     consumer
/// }
/// ```
///
/// Dropping the consumer commits the offsets of done records and leaves the group, as long as the
/// runtime lives. [`SharedConsumer::close`] waits until both have happened.
#[derive(Debug)]
pub struct SharedConsumer {
    link: Arc<Link>,
    task: JoinHandle<Result<(), Error>>,
    /// The task leaves the group when this is dropped.
    open: oneshot::Sender<Infallible>,
    news: mpsc::Receiver<()>,
    starts: Arc<Starts>,
    lookups: JoinSet<Lookup>,
    readers: Readers,
    /// Offsets of the returned records that aren't marked as done yet.
    read: Offsets,
    /// The partitions of [`Event::Revoked`] that aren't released yet.
    revoked: Vec<TopicPartition>,
    /// `None` unless it is transactional.
    next_commit: Option<NextCommit>,
    is_by_hand: bool,
    has_ended: bool,
}

/// The search for the starts of some partitions of one topic.
struct Lookup {
    grant: u64,
    partitions: Vec<TopicPartition>,
    found: Result<FoundStarts, Error>,
}

impl Client {
    /// Joins a group of the new protocol: one whose members divide the partitions of their topics
    /// among them.
    ///
    /// # Errors
    /// `unknown_topic`; `group_in_use` while the group has a
    /// [`GroupConsumer`](crate::GroupConsumer) or members of Kafka's classic protocol;
    /// `invalid_argument`, `permission_denied`, or `timeout`.
    pub async fn shared_consumer(
        &self,
        group: impl Into<String>,
        options: SharedOptions,
    ) -> Result<SharedConsumer, Error> {
        let group = group.into();
        let mut existing = BTreeMap::new();
        for topic in &options.topics {
            let topic =
                Consumer::find_topic(self, &options.of_topic(topic), self.deadline()).await?;
            existing.insert(topic.id, topic.partitions.len() as u32);
        }
        let Some(reading) = options.topics.first().map(|topic| Arc::new(options.of_topic(topic)))
        else {
            return Err(Error::rejected(
                ErrorCode::InvalidArgument,
                "a shared consumer needs at least one topic",
            ));
        };
        let (wake, news) = mpsc::channel(1);
        let (open, closed) = oneshot::channel();
        let (joins, joined) = oneshot::channel();
        let link = Arc::new(Link::new(self.clone(), group.clone(), options.topics, wake));
        let patience = if options.follow { Duration::MAX } else { options.timeout };
        // The task joins, so that it leaves again if this future is dropped.
        let task = tokio::spawn(Arc::clone(&link).run(patience, joins, closed));
        if joined.await.is_err() {
            return Err(task.await.map_err(task_ended)?.expect_err("it has ended without joining"));
        }
        let refusals = link.refusals.clone();
        let readers = Readers::new(self.clone(), Arc::clone(&reading), refusals.clone());
        let starts =
            Arc::new(Starts { client: self.clone(), group, options: reading, existing, refusals });
        let (lookups, read, revoked, is_by_hand, has_ended) = Default::default();
        Ok(SharedConsumer {
            link,
            task,
            open,
            news,
            starts,
            lookups,
            readers,
            read,
            revoked,
            next_commit: options.transactional.then(NextCommit::default),
            is_by_hand,
            has_ended,
        })
    }
}

fn task_ended(error: JoinError) -> Error {
    Error::rejected(
        ErrorCode::Internal,
        format!("a task of the shared consumer has ended: {error}"),
    )
}

impl SharedConsumer {
    /// Switches to manual commits: records count as done only when [`SharedConsumer::mark_done`] or
    /// [`SharedConsumer::commit`] is called. Call one of them after [`Event::Revoked`] too, or the
    /// next owner gets the unmarked records again.
    #[must_use]
    pub fn by_hand(mut self) -> SharedConsumer {
        self.is_by_hand = true;
        self
    }

    /// Verifies and decrypts all records, as [`Consumer::decrypting`] does. The first record of a
    /// partition that is taken over is no gap.
    ///
    /// # Errors
    /// As [`Consumer::decrypting`], and `invalid_argument` after the first event.
    pub fn decrypting(mut self, decryption: Decryption) -> Result<SharedConsumer, Error> {
        check_decryption(
            self.readers.decryption.is_some(),
            !self.starts.client.selection().is_everything(),
        )?;
        decryption.check()?;
        if self.readers.has_started() {
            return Err(Error::rejected(
                ErrorCode::InvalidArgument,
                "call `decrypting` before the first event",
            ));
        }
        self.readers.decryption = Some(decryption);
        Ok(self)
    }

    /// Marks all records that were returned so far as done. Their offsets are committed within a
    /// second. A transactional consumer ignores this.
    pub fn mark_done(&mut self) {
        while self.next_commit.is_none()
            && let Some((partition, next)) = self.read.pop_first()
        {
            self.link.member().done(&partition, next);
        }
    }

    /// As [`SharedConsumer::mark_done`], for the returned records of one partition that are before
    /// the offset `next`.
    pub fn mark_done_before(&mut self, topic: &str, partition: u32, next: Offset) {
        let is_named = |it: &TopicPartition| it.partition == partition && *it.topic == *topic;
        if self.next_commit.is_none()
            && let Some((partition, end)) = self.read.iter().find(|(it, _)| is_named(it))
        {
            self.link.member().done(partition, next.min(*end));
        }
    }

    /// As [`SharedConsumer::mark_done`], and returns once a majority has the offsets on disk.
    ///
    /// # Errors
    /// `group_in_use` if the member has lost its partitions, or `timeout`. The consumer can go on
    /// after either. A transactional consumer gets `invalid_argument`.
    pub async fn commit(&mut self) -> Result<(), Error> {
        if self.next_commit.is_some() {
            return Err(Error::rejected(
                ErrorCode::InvalidArgument,
                "a transactional consumer needs `commit_in`",
            ));
        }
        self.mark_done();
        self.link.commit().await
    }

    /// Commits the offsets, then leaves the group, so that others get its partitions at once. All
    /// returned records count as done; after [`SharedConsumer::by_hand`], only the marked ones do.
    ///
    /// # Errors
    /// As [`SharedConsumer::commit`]. The consumer leaves the group in any case.
    pub async fn close(mut self) -> Result<(), Error> {
        if !self.is_by_hand {
            self.mark_done();
        }
        drop(self.open);
        self.task.await.map_err(task_ended)?
    }

    /// As [`Consumer::take_warnings`].
    pub fn take_warnings(&mut self) -> Vec<String> {
        std::mem::take(&mut self.readers.warnings)
    }

    /// The next event; `None` after the last, and after an error. Safe to cancel.
    ///
    /// # Errors
    /// Those of [`Consumer::next`], apart from `unknown_topic`: the partitions of a deleted topic
    /// are revoked. Also `permission_denied`, and `group_in_use` if the member can't join again.
    pub async fn next(&mut self) -> Option<Result<Event, Error>> {
        std::future::poll_fn(|context| self.poll_next(context)).await
    }

    /// This is no `Stream`: its adapters ask ahead, and so would mark unfinished records as done.
    fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<Event, Error>>> {
        if self.has_ended {
            return Poll::Ready(None);
        }
        if !self.is_by_hand {
            self.mark_done();
        }
        self.release_revoked();
        let next = ready!(self.poll_event(context)).transpose();
        self.has_ended = !matches!(next, Some(Ok(_)));
        Poll::Ready(next)
    }

    fn poll_event(&mut self, context: &mut Context<'_>) -> Poll<Result<Option<Event>, Error>> {
        while self.news.poll_recv(context).is_ready() {}
        loop {
            if let Some(error) = self.link.failure.get() {
                return Poll::Ready(Err(error.clone()));
            }
            let change = self.link.member().next_change(self.link.now());
            let event = if let Some(change) = change {
                self.apply(change)
            } else if let Poll::Ready(Some(lookup)) = self.lookups.poll_join_next(context) {
                self.start(lookup.map_err(task_ended)?)?
            } else if let Some(Read { partition, next, record }) =
                ready!(self.readers.poll(context))?
            {
                self.advance(partition, next, record)
            } else if self.is_at_end() {
                return Poll::Ready(Ok(None));
            } else {
                return Poll::Pending;
            };
            if event.is_some() {
                return Poll::Ready(Ok(event));
            }
        }
    }

    /// Whether the stream ends, given that no reader has anything left.
    fn is_at_end(&self) -> bool {
        !self.starts.options.follow && self.link.member().is_settled()
    }

    fn apply(&mut self, change: Change) -> Option<Event> {
        match change {
            Change::Granted(grant, partitions) => {
                by_topic(&partitions)
                    .for_each(|partitions| self.look_up(grant, partitions, Duration::ZERO));
                None
            }
            Change::Revoked(partitions) => {
                self.readers.stop(&partitions);
                self.revoked.extend_from_slice(&partitions);
                Some(Event::Revoked(partitions))
            }
            Change::Lost(partitions) => {
                self.readers.stop(&partitions);
                if let Some(next) = &mut self.next_commit {
                    next.must_abort |= !self.read.is_empty();
                    next.passed.clear();
                }
                self.read.clear();
                self.revoked.clear();
                (!partitions.is_empty()).then_some(Event::Lost(partitions))
            }
        }
    }

    fn look_up(&mut self, grant: u64, partitions: &[TopicPartition], after: Duration) {
        let starts = Arc::clone(&self.starts);
        let partitions = partitions.to_vec();
        self.lookups.spawn(async move {
            tokio::time::sleep(after).await;
            Lookup { grant, found: starts.find(&partitions).await, partitions }
        });
    }

    /// Starts the readers of the partitions that were found, and looks the others up again.
    fn start(
        &mut self,
        Lookup { grant, mut partitions, found }: Lookup,
    ) -> Result<Option<Event>, Error> {
        let mut assigned = Vec::new();
        let mut together = partitions.len();
        match found {
            Ok(FoundStarts { beginnings, warnings }) => {
                self.readers.warnings.extend(warnings);
                for beginning in beginnings {
                    if self.link.member().start(grant, &beginning.partition, beginning.to_commit) {
                        assigned.push(beginning.partition.clone());
                        self.readers.start(beginning);
                    }
                }
            }
            // Either a node is behind, or the topic is gone and its partitions will be revoked.
            Err(error)
                if matches!(
                    error.code(),
                    ErrorCode::UnknownTopic | ErrorCode::UnknownPartition
                ) => {}
            // One partition without a leader must not hold up the others.
            Err(error) if error.is_retryable() && self.starts.options.follow => together = 1,
            Err(error) => return Err(error.of_read()),
        }
        partitions.retain(|partition| self.link.member().is_starting(grant, partition));
        partitions
            .chunks(together)
            .for_each(|partitions| self.look_up(grant, partitions, LOOK_AGAIN_AFTER));
        Ok((!assigned.is_empty()).then(|| {
            self.link.commit_now.notify_one();
            Event::Assigned(assigned)
        }))
    }

    fn advance(
        &mut self,
        partition: TopicPartition,
        next: Offset,
        record: Option<ConsumedRecord>,
    ) -> Option<Event> {
        let event =
            record.map(|record| Event::Record { topic: Arc::clone(&partition.topic), record });
        // A gap is done as soon as the records before it are.
        if event.is_some() || self.read.contains_key(&partition) {
            self.read.insert(partition, next);
        } else if let Some(commit) = &mut self.next_commit {
            commit.passed.insert(partition, next);
        } else {
            self.link.member().done(&partition, next);
        }
        event
    }

    fn release_revoked(&mut self) {
        let awaits_commit =
            self.next_commit.is_some() && self.revoked.iter().any(|it| self.read.contains_key(it));
        if self.revoked.is_empty() || awaits_commit {
            return;
        }
        for partition in self.revoked.drain(..) {
            self.read.remove(&partition);
            self.next_commit.iter_mut().for_each(|next| _ = next.passed.remove(&partition));
        }
        self.link.member().release();
        self.link.commit_now.notify_one();
    }
}
