//! The source of `dlog consume`: a plain consumer, or a member of a consumer group.

use dlog_client::encryption::Decryption;
use dlog_client::{
    Client, ConsumedRecord, Consumer, ConsumerOptions, Error, Event, GroupConsumer, Offset,
    SharedConsumer, SharedOptions, Start,
};
use dlog_format::out;
use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio_stream::Stream;

pub enum Source {
    /// No consumer group, so no offsets are committed. The topics take turns.
    Plain(VecDeque<(Arc<str>, Box<Consumer>)>),
    /// Commits the offsets of printed records.
    Group(Arc<str>, Box<GroupConsumer>),
    /// The same, for the partitions that the group's coordinator assigns.
    Shared(Box<SharedConsumer>),
}

pub enum Step {
    /// A record and its topic.
    Record(Arc<str>, ConsumedRecord),
    /// Partitions move. The records so far must be printed and marked before the next step.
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

    /// Warnings that weren't returned yet.
    pub fn take_warnings(&mut self) -> Vec<String> {
        match self {
            Source::Plain(all) => {
                all.iter_mut().flat_map(|(_, consumer)| consumer.take_warnings()).collect()
            }
            Source::Group(_, consumer) => consumer.take_warnings(),
            Source::Shared(consumer) => consumer.take_warnings(),
        }
    }

    /// Marks all records so far as printed, so that they can be committed.
    pub fn mark_printed(&mut self) {
        match self {
            Source::Plain(_) => {}
            Source::Group(_, consumer) => consumer.mark_done(),
            Source::Shared(consumer) => consumer.mark_done(),
        }
    }

    /// Commits the records so far, and closes the consumer. If the last one is `unprinted`, the
    /// group stays before it: right there, or else at the last mark.
    ///
    /// # Errors
    /// If the commit fails.
    pub async fn close(mut self, unprinted: Option<(u32, Offset)>) -> Result<(), Error> {
        let may_mark = match (&mut self, unprinted) {
            (_, None) => true,
            (Source::Group(_, group), Some((partition, at))) => {
                group.seek(partition, Start::Offset(at)).await.is_ok()
            }
            _ => false,
        };
        if may_mark {
            self.mark_printed();
        }
        match self {
            Source::Plain(_) => Ok(()),
            Source::Group(_, consumer) => consumer.close().await,
            Source::Shared(consumer) => consumer.close().await,
        }
    }
}

impl Stream for Source {
    type Item = Result<Step, Error>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let record = |topic: &Arc<str>, record| Step::Record(Arc::clone(topic), record);
        match self.get_mut() {
            Source::Plain(all) => {
                let mut nothing = Poll::Ready(None);
                for _ in 0..all.len() {
                    if all.len() > 1 {
                        all.rotate_left(1);
                    }
                    let (topic, consumer) = &mut all[0];
                    match Pin::new(consumer).poll_next(context) {
                        Poll::Pending => nothing = Poll::Pending,
                        Poll::Ready(None) => {}
                        next => return next.map_ok(|it| record(topic, it)),
                    }
                }
                nothing
            }
            Source::Group(topic, consumer) => {
                Pin::new(consumer).poll_next(context).map_ok(|it| record(topic, it))
            }
            Source::Shared(consumer) => Pin::new(consumer).poll_next(context).map_ok(step),
        }
    }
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
