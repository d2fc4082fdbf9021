//! The source of `dlog consume`: a plain consumer, or a member of a consumer group.

use super::progress::Mark;
use dlog_client::encryption::Decryption;
use dlog_client::{
    Client, ConsumedRecord, Consumer, ConsumerOptions, Error, Event, GroupConsumer, SharedConsumer,
    SharedOptions,
};
use dlog_format::out;
use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio_stream::Stream;

/// The consumers of the topics that aren't read to their ends yet.
type Topics = VecDeque<(Arc<str>, Box<Consumer>)>;

pub enum Source {
    /// No consumer group, so no offsets are committed. The topics take turns.
    Plain(Topics),
    /// Commits the offsets of printed records.
    Group(Arc<str>, Box<GroupConsumer>),
    /// The same, for the partitions that the group's coordinator assigns.
    Shared(Box<SharedConsumer>),
}

pub enum Step {
    /// A record and its topic.
    Record(Arc<str>, ConsumedRecord),
    /// Partitions move. The records so far must have arrived and be marked before the next step.
    Flush,
}

impl Source {
    /// In a group that isn't shared, `topics` is just the topic of `options`.
    pub async fn open(
        client: &Client,
        group: Option<&str>,
        shares: bool,
        topics: &[&str],
        options: ConsumerOptions,
    ) -> Result<Source, Error> {
        Ok(match group {
            None => {
                let mut consumers = VecDeque::new();
                for &topic in topics {
                    let options = ConsumerOptions { topic: topic.into(), ..options.clone() };
                    consumers.push_back((topic.into(), Box::new(client.consumer(options).await?)));
                }
                Source::Plain(consumers)
            }
            Some(group) if shares => {
                let mut shared = SharedOptions::new(topics.iter().copied());
                (shared.from, shared.follow, shared.prefer_rack) =
                    (options.from, options.follow, options.prefer_rack);
                (shared.read, shared.on_gap, shared.timeout) =
                    (options.read, options.on_gap, options.timeout);
                Source::Shared(Box::new(client.shared_consumer(group, shared).await?.by_hand()))
            }
            Some(group) => Source::Group(
                topics[0].into(),
                Box::new(client.group_consumer(group, options).await?.by_hand()),
            ),
        })
    }

    pub fn decrypting(self, decryption: Option<Decryption>) -> Result<Source, Error> {
        let Some(decryption) = decryption else { return Ok(self) };
        Ok(match self {
            Source::Plain(all) => {
                let all = all
                    .into_iter()
                    .map(|(topic, it)| Ok((topic, Box::new(it.decrypting(decryption.clone())?))));
                Source::Plain(all.collect::<Result<_, Error>>()?)
            }
            Source::Group(topic, consumer) => {
                Source::Group(topic, Box::new(consumer.decrypting(decryption)?))
            }
            Source::Shared(consumer) => Source::Shared(Box::new(consumer.decrypting(decryption)?)),
        })
    }

    /// Prints the warnings that have come since the last call.
    pub fn warn(&mut self) {
        match self {
            Source::Plain(all) => all.iter_mut().for_each(|(_, it)| warn(it.take_warnings())),
            Source::Group(_, consumer) => warn(consumer.take_warnings()),
            Source::Shared(consumer) => warn(consumer.take_warnings()),
        }
    }

    pub fn commits(&self) -> bool {
        !matches!(self, Source::Plain(_))
    }

    /// Lets the group commit up to this mark.
    pub fn mark(&mut self, Mark { topic, partition, next, .. }: Mark) {
        match self {
            Source::Plain(_) => {}
            Source::Group(_, consumer) => consumer.mark_done_before(partition, next),
            Source::Shared(consumer) => consumer.mark_done_before(&topic, partition, next),
        }
    }

    /// Lets the group commit all records so far, and the gaps after them.
    pub fn mark_all(&mut self) {
        match self {
            Source::Plain(_) => {}
            Source::Group(_, consumer) => consumer.mark_done(),
            Source::Shared(consumer) => consumer.mark_done(),
        }
    }

    /// Commits the marked records, and closes the consumer.
    ///
    /// # Errors
    /// If the commit fails.
    pub async fn close(self) -> Result<(), Error> {
        match self {
            Source::Plain(_) => Ok(()),
            Source::Group(_, consumer) => consumer.close().await,
            Source::Shared(consumer) => consumer.close().await,
        }
    }

    /// `None` at the end. Safe to cancel.
    pub async fn next(&mut self) -> Option<Result<Step, Error>> {
        match self {
            Source::Plain(all) => std::future::poll_fn(|context| poll_turn(all, context)).await,
            Source::Group(topic, consumer) => {
                Some(consumer.next().await?.map(|record| Step::Record(Arc::clone(topic), record)))
            }
            Source::Shared(consumer) => Some(consumer.next().await?.map(step)),
        }
    }
}

fn warn(warnings: Vec<String>) {
    warnings.into_iter().for_each(|warning| out::note(format!("warning: {warning}")));
}

/// The next record of the first topic in turn that has one.
fn poll_turn(all: &mut Topics, context: &mut Context<'_>) -> Poll<Option<Result<Step, Error>>> {
    for _ in 0..all.len() {
        if all.len() > 1 {
            all.rotate_left(1);
        }
        let (topic, consumer) = &mut all[0];
        match Pin::new(&mut *consumer).poll_next(context) {
            Poll::Pending => {}
            // Each further poll of it would use some of the task's budget, and starve the others.
            Poll::Ready(None) => {
                warn(consumer.take_warnings());
                all.pop_front();
                all.rotate_right(all.len().min(1));
            }
            next => return next.map_ok(|record| Step::Record(Arc::clone(topic), record)),
        }
    }
    if all.is_empty() { Poll::Ready(None) } else { Poll::Pending }
}

fn step(event: Event) -> Step {
    match event {
        Event::Record { topic, record } => return Step::Record(topic, record),
        Event::Lost(_) => out::note(
            "warning: the group has removed this member, which rejoins; records may repeat",
        ),
        _ => {}
    }
    Step::Flush
}
