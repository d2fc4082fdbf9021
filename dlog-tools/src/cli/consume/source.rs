//! The source of `dlog consume`: a plain consumer, or a member of a consumer group.

use dlog_client::encryption::Decryption;
use dlog_client::{Client, ConsumedRecord, Consumer, ConsumerOptions, Error, GroupConsumer};
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio_stream::Stream;

pub enum Source {
    /// No consumer group, so no offsets are committed.
    Plain(Box<Consumer>),
    /// Commits the offsets of printed records.
    Group(Box<GroupConsumer>),
}

impl Source {
    pub async fn open(
        client: &Client,
        group: Option<&str>,
        options: ConsumerOptions,
        decryption: Option<Decryption>,
    ) -> Result<Source, Error> {
        let Some(group) = group else {
            let consumer = client.consumer(options).await?;
            return Ok(Source::Plain(Box::new(match decryption {
                Some(decryption) => consumer.decrypting(decryption)?,
                None => consumer,
            })));
        };
        let consumer = client.group_consumer(group, options).await?.by_hand();
        Ok(Source::Group(Box::new(match decryption {
            Some(decryption) => consumer.decrypting(decryption)?,
            None => consumer,
        })))
    }

    /// The next record; `None` after the last.
    pub async fn next(&mut self) -> Option<Result<ConsumedRecord, Error>> {
        match self {
            Source::Plain(consumer) => consumer.next().await,
            Source::Group(consumer) => consumer.next().await,
        }
    }

    /// Warnings that weren't returned yet.
    pub fn take_warnings(&mut self) -> Vec<String> {
        match self {
            Source::Plain(consumer) => consumer.take_warnings(),
            Source::Group(consumer) => consumer.take_warnings(),
        }
    }

    /// Marks all records so far as printed, so that they can be committed.
    pub fn mark_printed(&mut self) {
        if let Source::Group(consumer) = self {
            consumer.mark_done();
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
        }
    }
}

impl Stream for Source {
    type Item = Result<ConsumedRecord, Error>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        match self.get_mut() {
            Source::Plain(consumer) => Pin::new(&mut **consumer).poll_next(context),
            Source::Group(consumer) => Pin::new(&mut **consumer).poll_next(context),
        }
    }
}
