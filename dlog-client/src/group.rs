//! [`GroupConsumer`]: a consumer that stores its progress as the committed offsets of a consumer
//! group.

mod messages;
pub(crate) mod reader;

use crate::client::Client;
use crate::consumer::{ConsumedRecord, Consumer, ConsumerOptions, Start};
use crate::deadline::Deadline;
use crate::encryption::{Decryption, Refusals};
use crate::error::Error;
use crate::metadata::Topic;
use dlog_core::Offset;
use reader::{Command, Offsets, Reader};
use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};
use tokio::sync::{mpsc, oneshot};
use tokio_stream::Stream;

/// A reader of a topic's records that begins at the group's committed offsets. So a program can
/// continue after a restart or a crash, or on another machine. A group has one reader at a time: a
/// second one is refused. For several, use a [`SharedConsumer`](crate::SharedConsumer).
///
/// A record counts as done when the next one is requested. Offsets of done records are committed
/// within a second, in the background; with [`GroupConsumer::by_hand`] the program says when
/// records are done. So each record is processed at least once: after a crash, the last records may
/// come again.
///
/// Finish each record before you ask for the next. For parallel work and for the adapters of
/// streams, use [`GroupConsumer::messages`]. The consumer itself is no stream:
///
/// ```compile_fail
/// fn adapt(consumer: dlog_client::GroupConsumer) -> impl tokio_stream::Stream {
///     consumer
/// }
/// ```
///
/// Dropping the consumer commits the offsets of done records and leaves the group, as long as the
/// runtime lives. [`GroupConsumer::close`] waits until both have happened.
#[derive(Debug)]
pub struct GroupConsumer {
    consumer: Consumer,
    /// The offsets that the reader commits.
    done: Arc<Mutex<Offsets>>,
    /// Offsets of the returned records that aren't marked as done yet. Used only with `is_by_hand`.
    read: Offsets,
    /// The partition of the last record, and the offset after it.
    last: Option<(u32, Offset)>,
    is_by_hand: bool,
    refusals: Refusals,
    commands: mpsc::Sender<Command>,
    /// Receives the error with which the group was lost.
    lost: mpsc::Receiver<Error>,
    is_lost: bool,
}

impl GroupConsumer {
    pub(crate) async fn open(
        client: Client,
        group: String,
        options: ConsumerOptions,
    ) -> Result<GroupConsumer, Error> {
        // A missing topic must give its own error before the reader joins the group.
        let topic = Consumer::find_topic(&client, &options, client.deadline()).await?;
        let done = Arc::<Mutex<Offsets>>::default();
        let (commands, received) = mpsc::channel(1);
        let (lose, lost) = mpsc::channel(1);
        let reader = Reader::join(client.clone(), group, &topic, Arc::clone(&done)).await?;
        let from = options.from;
        let deadline = Deadline::after(options.timeout);
        let mut consumer =
            Consumer::of_topic(client, Arc::clone(&topic), options, reader.committed(), deadline)
                .await?;
        // A start such as "latest" moves. Unless it is committed, the next run would skip the
        // records that come meanwhile, and the earlier ones would count as lag.
        if from != Start::Earliest {
            let mut starts = consumer.positions();
            starts.retain(|partition, _| !reader.committed().contains_key(partition));
            if !reader.committed().is_empty() {
                for (partition, next) in starts.iter() {
                    consumer.warnings.extend(skipped(&topic, *partition, from, *next));
                }
            }
            *done.lock().unwrap_or_else(PoisonError::into_inner) = starts;
        }
        let refusals = reader.refusals.clone();
        tokio::spawn(reader.run(received, lose));
        let read = BTreeMap::new();
        let last = None;
        Ok(GroupConsumer {
            consumer,
            done,
            read,
            last,
            is_by_hand: false,
            refusals,
            commands,
            lost,
            is_lost: false,
        })
    }

    /// Switches to manual commits: records count as done only when [`GroupConsumer::mark_done`] or
    /// [`GroupConsumer::commit`] is called. This is for programs that process many records
    /// together, or later than they read them.
    #[must_use]
    pub fn by_hand(mut self) -> GroupConsumer {
        self.is_by_hand = true;
        self
    }

    /// Verifies and decrypts all records, as [`Consumer::decrypting`] does. The group never commits
    /// past a record that can't be verified, unless it is [skipped](Decryption::skip_unverified).
    /// Its commit notes a replay or a gap, so that its next reader stops there too.
    ///
    /// # Errors
    /// As [`Consumer::decrypting`].
    pub fn decrypting(self, decryption: Decryption) -> Result<GroupConsumer, Error> {
        let mut consumer = self.consumer.decrypting(decryption)?;
        consumer.share_refusals(&self.refusals);
        Ok(GroupConsumer { consumer, ..self })
    }

    /// Marks all records that were returned so far as done. Their offsets are committed within a
    /// second.
    pub fn mark_done(&mut self) {
        let mut done = self.done.lock().unwrap_or_else(PoisonError::into_inner);
        done.extend(std::mem::take(&mut self.read));
        done.extend(self.last.take());
    }

    /// As [`GroupConsumer::mark_done`], for the returned records of one partition that are before
    /// the offset `next`.
    pub fn mark_done_before(&mut self, partition: u32, next: Offset) {
        let last = self.last.filter(|(last, _)| *last == partition).map(|(_, end)| end);
        if let Some(end) = last.or_else(|| self.read.get(&partition).copied()) {
            let mut done = self.done.lock().unwrap_or_else(PoisonError::into_inner);
            done.insert(partition, next.min(end));
        }
    }

    /// As [`GroupConsumer::mark_done`], and returns once a majority has the offsets on disk.
    ///
    /// # Errors
    /// `group_in_use` if another reader has taken the group over; `timeout` if no majority
    /// confirmed within the client's timeout. The consumer then tries again in the background, as
    /// long as it lives.
    pub async fn commit(&mut self) -> Result<(), Error> {
        self.mark_done();
        ask(self.commands.clone(), Command::Commit).await
    }

    /// Commits the offsets, then leaves the group. Once this returns, another reader can join. All
    /// returned records count as done; after [`GroupConsumer::by_hand`], only the marked ones do.
    ///
    /// # Errors
    /// As [`GroupConsumer::commit`]. The consumer leaves the group in any case.
    pub async fn close(mut self) -> Result<(), Error> {
        if !self.is_by_hand {
            self.mark_done();
        }
        ask(self.commands.clone(), Command::Close).await
    }

    /// As [`Consumer::seek`]. The group commits the new offset within a second, so records before
    /// it count as done.
    ///
    /// # Errors
    /// As [`Consumer::seek`].
    pub async fn seek(&mut self, partition: u32, to: Start) -> Result<Offset, Error> {
        let next = self.consumer.seek(partition, to).await?;
        self.last.take_if(|(last, _)| *last == partition);
        self.read.remove(&partition);
        self.done.lock().unwrap_or_else(PoisonError::into_inner).insert(partition, next);
        Ok(next)
    }

    /// As [`Consumer::pause`].
    pub fn pause(&mut self, partition: u32) {
        self.consumer.pause(partition);
    }

    /// As [`Consumer::resume`].
    pub fn resume(&mut self, partition: u32) {
        self.consumer.resume(partition);
    }

    /// A gap is done as soon as the records before it are.
    fn pass_gaps(&mut self) {
        while let Some((partition, next)) = self.consumer.passed.pop_first() {
            match self.read.get_mut(&partition) {
                Some(unmarked) => *unmarked = next,
                None => {
                    _ = self
                        .done
                        .lock()
                        .unwrap_or_else(PoisonError::into_inner)
                        .insert(partition, next)
                }
            }
        }
    }

    /// As [`Consumer::take_warnings`].
    pub fn take_warnings(&mut self) -> Vec<String> {
        self.consumer.take_warnings()
    }

    /// The next record; `None` after the last, and after an error. As safe to cancel as
    /// [`Consumer::next`].
    ///
    /// # Errors
    /// Those of [`Consumer::next`]; `offset_out_of_range` also if records were deleted before the
    /// group read them, unless [`OnGap`](crate::OnGap) says to continue; `group_in_use` if another
    /// reader has taken the group over.
    pub async fn next(&mut self) -> Option<Result<ConsumedRecord, Error>> {
        std::future::poll_fn(|context| self.poll_record(context)).await
    }

    /// This is no `Stream`: its adapters ask ahead, and so would mark unfinished records as done.
    fn poll_record(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<ConsumedRecord, Error>>> {
        if self.is_lost {
            return Poll::Ready(None);
        }
        if let Some((partition, next)) = self.last.take() {
            if self.is_by_hand {
                self.read.insert(partition, next);
            } else {
                self.done.lock().unwrap_or_else(PoisonError::into_inner).insert(partition, next);
            }
        }
        if let Poll::Ready(Some(error)) = self.lost.poll_recv(context) {
            self.is_lost = true;
            return Poll::Ready(Some(Err(error)));
        }
        let next = Pin::new(&mut self.consumer).poll_next(context);
        self.pass_gaps();
        if let Poll::Ready(Some(Ok(record))) = &next {
            self.last = Some((record.partition, record.offset.plus(1)));
        }
        next
    }
}

/// The warning for a partition that has no committed offset while others of its topic have. It was
/// probably added while the group didn't run.
pub(crate) fn skipped(topic: &Topic, partition: u32, from: Start, next: Offset) -> Option<String> {
    let name = &topic.name;
    (from == Start::Latest && next > Offset::ZERO).then(|| {
        format!(
            "the group has no offset in {name}/{partition}, and skips its records below {next}; \
             `dlog group seek` goes back"
        )
    })
}

async fn ask(
    commands: mpsc::Sender<Command>,
    command: fn(oneshot::Sender<Result<(), Error>>) -> Command,
) -> Result<(), Error> {
    let (reply, answer) = oneshot::channel();
    let _ = commands.send(command(reply)).await;
    answer.await.unwrap_or_else(|_| Err(reader::lost("the group was lost before")))
}
