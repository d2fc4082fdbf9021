//! The source of `dlog consume`: a plain consumer, or a member of a consumer group.

use crate::format::out;
use dlog_client::encryption::Decryption;
use dlog_client::{
    Client, ConsumedRecord, Consumer, ConsumerOptions, Error, Event, GroupConsumer, SharedConsumer, SharedOptions,
};
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio_stream::Stream;

pub enum Source {
    /// No consumer group, so no offsets are committed.
    Plain(Box<Consumer>),
    /// Commits the offsets of printed records.
    Group(Box<GroupConsumer>),
    /// The same, for the partitions that the group's coordinator assigns.
    Shared(Box<SharedConsumer>),
}

pub enum Step {
    Record(Result<ConsumedRecord, Error>),
    /// Partitions move. The records so far must be printed and marked before the next step.
    Flush,
}

impl Source {
    pub async fn open(
        client: &Client,
        group: Option<&str>,
        shares: bool,
        options: ConsumerOptions,
    ) -> Result<Source, Error> {
        Ok(match group {
            None => Source::Plain(Box::new(client.consumer(options).await?)),
            Some(group) if shares => {
                let mut shared = SharedOptions::new([options.topic]);
                (shared.from, shared.follow, shared.prefer_rack) = (options.from, options.follow, options.prefer_rack);
                (shared.read, shared.on_gap, shared.timeout) = (options.read, options.on_gap, options.timeout);
                Source::Shared(Box::new(client.shared_consumer(group, shared).await?.by_hand()))
            }
            Some(group) => Source::Group(Box::new(client.group_consumer(group, options).await?.by_hand())),
        })
    }

    pub fn decrypting(self, decryption: Option<Decryption>) -> Result<Source, Error> {
        let Some(decryption) = decryption else { return Ok(self) };
        Ok(match self {
            Source::Plain(consumer) => Source::Plain(Box::new(consumer.decrypting(decryption)?)),
            Source::Group(consumer) => Source::Group(Box::new(consumer.decrypting(decryption)?)),
            Source::Shared(consumer) => Source::Shared(Box::new(consumer.decrypting(decryption)?)),
        })
    }

    /// Warnings that weren't returned yet.
    pub fn take_warnings(&mut self) -> Vec<String> {
        match self {
            Source::Plain(consumer) => consumer.take_warnings(),
            Source::Group(consumer) => consumer.take_warnings(),
            Source::Shared(consumer) => consumer.take_warnings(),
        }
    }

    /// Marks all records so far as printed, so that they can be committed.
    pub fn mark_printed(&mut self) {
        match self {
            Source::Plain(_) => {}
            Source::Group(consumer) => consumer.mark_done(),
            Source::Shared(consumer) => consumer.mark_done(),
        }
    }

    /// Commits all records so far, and closes the consumer.
    ///
    /// # Errors
    /// If the commit fails.
    pub async fn close(mut self) -> Result<(), Error> {
        self.mark_printed();
        match self {
            Source::Plain(_) => Ok(()),
            Source::Group(consumer) => consumer.close().await,
            Source::Shared(consumer) => consumer.close().await,
        }
    }
}

impl Stream for Source {
    type Item = Step;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Step>> {
        match self.get_mut() {
            Source::Plain(consumer) => Pin::new(consumer).poll_next(context).map(|next| next.map(Step::Record)),
            Source::Group(consumer) => Pin::new(consumer).poll_next(context).map(|next| next.map(Step::Record)),
            Source::Shared(consumer) => Pin::new(consumer).poll_next(context).map(|next| next.map(step)),
        }
    }
}

fn step(event: Result<Event, Error>) -> Step {
    match event {
        Ok(Event::Record { record, .. }) => return Step::Record(Ok(record)),
        Err(error) => return Step::Record(Err(error)),
        Ok(Event::Lost(_)) => {
            out::note("warning: the group has removed this member, which joins again; records may repeat")
        }
        Ok(_) => {}
    }
    Step::Flush
}
