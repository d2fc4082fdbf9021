//! [`TransactionalProducer`]: writes records that committed readers get all together or not at all.
//!
//! It wraps a [`Producer`], whose queues and streams serve one transaction after the other. Each
//! transaction has its own producer epoch, so its late batches can't enter the next one. The
//! partitions register themselves at the coordinator, so the only call to it is the final one.

mod session;

use super::driver::{Command, OpenTransaction, Pending};
use super::many::{Divided, Records, Take};
use super::{Delivered, Deliveries, Delivery, Producer, ProducerOptions, runtime_ended};
use crate::client::Client;
use crate::encryption::Encryption;
use crate::error::Error;
use crate::metadata::Topic;
use dlog_core::{ErrorCode, Outcome, PartitionIndex, Record, TopicId};
use dlog_protocol::Acks;
use dlog_protocol::v1::CommitPositionsRequest;
use session::Session;
use std::collections::{BTreeMap, VecDeque};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot, watch};

/// The options of a [`TransactionalProducer`]. Start with [`TransactionOptions::default`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct TransactionOptions {
    /// How long a transaction may stay open, from its first batch, before the cluster aborts it. If
    /// the producer dies, readers of its partitions wait this long. Default 1 minute; at most the
    /// nodes' `transaction-timeout-max`.
    pub timeout: Duration,
    /// Batching, compression, memory limit, and the timeout of each record. The producer must be
    /// idempotent, and can't use [`Acks::Leader`]. Default: that of [`ProducerOptions`] with a
    /// linger of 5 ms, which a commit doesn't wait for.
    pub producer: ProducerOptions,
    /// Encrypts every value, as [`Client::encrypting_producer`] does. Default: none.
    pub encryption: Option<Encryption>,
}

impl Default for TransactionOptions {
    fn default() -> TransactionOptions {
        let producer =
            ProducerOptions { linger: Duration::from_millis(5), ..ProducerOptions::default() };
        TransactionOptions { timeout: Duration::from_secs(60), producer, encryption: None }
    }
}

impl TransactionOptions {
    /// Replaces [`TransactionOptions::timeout`].
    #[must_use]
    pub fn with_timeout(self, timeout: Duration) -> TransactionOptions {
        TransactionOptions { timeout, ..self }
    }

    /// Replaces [`TransactionOptions::producer`].
    #[must_use]
    pub fn with_producer(self, producer: ProducerOptions) -> TransactionOptions {
        TransactionOptions { producer, ..self }
    }

    /// Sets [`TransactionOptions::encryption`].
    #[must_use]
    pub fn with_encryption(self, encryption: Encryption) -> TransactionOptions {
        TransactionOptions { encryption: Some(encryption), ..self }
    }
}

impl Client {
    /// Creates a producer that writes in transactions, and takes over its transactional id (1 to
    /// 1,024 bytes). That aborts the open transaction of the id's previous producer, and *fences*
    /// that producer: it gets `invalid_producer_epoch` from then on. So give each instance of a
    /// program its own id, and the same one after a restart.
    ///
    /// # Errors
    /// `invalid_argument` for an invalid id or option, `permission_denied`, or `timeout`.
    pub async fn transactional_producer(
        &self,
        id: impl Into<String>,
        options: TransactionOptions,
    ) -> Result<TransactionalProducer, Error> {
        TransactionalProducer::open(self, Some(id.into()), options).await
    }

    /// As [`Client::transactional_producer`], with a random id that the caller's login may use. If
    /// the program dies, no successor aborts its transaction, so readers wait for the timeout.
    ///
    /// # Errors
    /// As [`Client::transactional_producer`].
    pub async fn unnamed_transactional_producer(
        &self,
        options: TransactionOptions,
    ) -> Result<TransactionalProducer, Error> {
        TransactionalProducer::open(self, None, options).await
    }
}

/// Runs one [`Transaction`] at a time. For several at once, create several producers with different
/// ids.
///
/// After a transaction has failed, the next one may begin, unless the producer is fenced.
#[derive(Debug)]
pub struct TransactionalProducer {
    producer: Producer,
    session: Session,
}

impl TransactionalProducer {
    async fn open(
        client: &Client,
        id: Option<String>,
        options: TransactionOptions,
    ) -> Result<Self, Error> {
        if options.producer.acks == Acks::Leader || !options.producer.idempotent {
            let message = "a transactional producer must be idempotent, and needs acks from a \
                           quorum or from all";
            return Err(Error::rejected(ErrorCode::InvalidArgument, message));
        }
        let producer = match options.encryption {
            Some(encryption) => client.encrypting_producer(options.producer, encryption)?,
            None => client.fail_stop_producer(options.producer)?,
        };
        Ok(TransactionalProducer {
            producer,
            session: Session::open(client.clone(), id, options.timeout).await?,
        })
    }

    /// The transactional id.
    pub fn id(&self) -> &str {
        self.session.id()
    }

    /// Begins a transaction. The cluster learns of it with its first batch.
    pub fn begin(&mut self) -> Transaction<'_> {
        Transaction {
            owner: self,
            open: None,
            failure: watch::Sender::new(None),
            queues: BTreeMap::new(),
            has_positions: false,
        }
    }
}

/// Records for any topics and partitions, which take effect with [`Transaction::commit`]. If one of
/// them fails, the transaction can only be aborted.
///
/// Dropping the transaction aborts it in the background. If the runtime ends before that is done,
/// the transaction stays open until its timeout, so call [`Transaction::abort`] before the end of
/// `main`.
#[derive(Debug)]
#[must_use = "a transaction is aborted unless it is committed"]
pub struct Transaction<'a> {
    owner: &'a mut TransactionalProducer,
    /// `None` before the first record.
    open: Option<OpenTransaction>,
    /// The first error of a record. It stops all queues of the transaction.
    failure: watch::Sender<Option<Error>>,
    /// The queues that have records of this transaction.
    queues: BTreeMap<(TopicId, PartitionIndex), mpsc::UnboundedSender<Command>>,
    has_positions: bool,
}

/// A record in a transaction. Awaiting it is optional, since [`Transaction::commit`] fails if any
/// record does. It resolves as a [`Delivery`] does: when the record is in the log, where committed
/// readers don't see it yet.
#[derive(Debug)]
pub struct Sent(Delivery);

impl Future for Sent {
    type Output = Result<Delivered, Error>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.0).poll(context)
    }
}

impl From<Sent> for Delivery {
    fn from(sent: Sent) -> Delivery {
        sent.0
    }
}

impl Transaction<'_> {
    /// Queues a record, as [`Producer::send`] does. Safe to cancel: the record is then not part of
    /// the transaction.
    ///
    /// # Errors
    /// Always with outcome rejected: those of [`Producer::send`], the error of an earlier record,
    /// or `invalid_producer_epoch` if the producer is fenced. The transaction can then no longer be
    /// committed.
    pub async fn send(
        &mut self,
        topic: &str,
        partition: Option<u32>,
        record: Record,
    ) -> Result<Sent, Error> {
        let sent = self
            .queue(topic, partition, record)
            .await
            .map_err(|error| error.with_outcome(Outcome::Rejected));
        sent.inspect_err(|error| self.fail(error))
    }

    async fn open(&mut self) -> Result<(), Error> {
        self.check()?;
        if self.open.is_none() {
            let producer = self.owner.session.begin().await?;
            let id = self.owner.session.id().into();
            let failure = self.failure.clone();
            self.open =
                Some(OpenTransaction { id, producer, failure, is_committed: Arc::default() });
        }
        Ok(())
    }

    pub(crate) async fn add_positions(
        &mut self,
        commit: CommitPositionsRequest,
    ) -> Result<(), Error> {
        self.open().await?;
        self.owner.session.add_positions(commit).await?;
        self.has_positions = true;
        Ok(())
    }

    async fn queue(
        &mut self,
        topic: &str,
        partition: Option<u32>,
        record: Record,
    ) -> Result<Sent, Error> {
        self.open().await?;
        let (topic, partition, pending, delivery) =
            self.owner.producer.prepare(topic, partition, record).await?;
        self.give(&topic, partition, pending)?;
        Ok(Sent(delivery))
    }

    /// Queues the first of `records`, as [`Producer::send_some`] does.
    ///
    /// # Errors
    /// As [`Transaction::send`], for the first record.
    pub async fn send_some(
        &mut self,
        topic: &str,
        records: &mut VecDeque<(Option<u32>, Record)>,
    ) -> Result<Deliveries, Error> {
        let sent = self.queue_some(topic, records).await;
        sent.map_err(|error| error.with_outcome(Outcome::Rejected)).inspect_err(|it| self.fail(it))
    }

    async fn queue_some(
        &mut self,
        topic: &str,
        records: &mut Records,
    ) -> Result<Deliveries, Error> {
        self.open().await?;
        let Divided { topic, parts, deliveries } =
            self.owner.producer.divide(topic, records, Take::AtLeastOne).await?;
        for (partition, pending) in parts {
            // The records of a queue that has ended get that as their result.
            self.give(&topic, partition, pending).unwrap_or_else(|error| self.fail(&error));
        }
        Ok(deliveries)
    }

    fn give(
        &mut self,
        topic: &Topic,
        partition: PartitionIndex,
        pending: Pending,
    ) -> Result<(), Error> {
        let producer = &self.owner.producer;
        let open = self.open.as_ref().expect("it was opened");
        let join =
            || producer.with_queue(topic, partition, Command::Begin(open.clone()), Clone::clone);
        let queue = self.queues.entry((topic.id, partition)).or_insert_with(join);
        let ended = |_| runtime_ended().with_outcome(Outcome::Rejected);
        queue.send(Command::Records(pending)).map_err(ended)
    }

    /// Sends the queued records without linger, and waits until all are acknowledged or have
    /// failed. The transaction stays open. Safe to cancel.
    ///
    /// # Errors
    /// The error of the first record that failed, with outcome rejected.
    pub async fn flush(&mut self) -> Result<(), Error> {
        let flush = |queue: &mpsc::UnboundedSender<Command>| {
            let (reply, settled) = oneshot::channel();
            // If the queue has ended, `settled` says so.
            queue.send(Command::Flush(reply)).unwrap_or(());
            settled
        };
        for settled in Vec::from_iter(self.queues.values().map(flush)) {
            if settled.await.is_err() {
                self.fail(&runtime_ended().with_outcome(Outcome::Rejected));
            }
        }
        self.check()
    }

    /// Flushes, and commits the transaction. Returns when every partition shows the records, so a
    /// read that follows gets them. If a partition is unavailable for
    /// [`ClientOptions::timeout`](crate::ClientOptions::timeout) after the commit was stored, the
    /// call succeeds too, and that partition shows them when it returns.
    ///
    /// If the future is dropped, the transaction is either committed or aborted in the background.
    ///
    /// # Errors
    /// With outcome rejected, the transaction is aborted or will be: the error of a record,
    /// `invalid_producer_epoch` after its timeout, an operator's abort or a newer producer, or
    /// `timeout`. With outcome unknown, either all of it is committed or none.
    pub async fn commit(mut self) -> Result<(), Error> {
        if let Err(error) = self.flush().await {
            // The record's error says more than that of the abort, and the timeout aborts anyway.
            drop(self.abort().await);
            return Err(error);
        }
        if let Some(open) = self.open.as_ref()
            && (self.has_positions || !self.queues.is_empty())
        {
            self.owner.session.commit().await?;
            open.is_committed.store(true, Ordering::Release);
        }
        Ok(())
    }

    /// Aborts the transaction. Records that aren't sent yet are dropped.
    ///
    /// # Errors
    /// `invalid_producer_epoch` if the producer is fenced, or `timeout`. The transaction is never
    /// committed, but after a `timeout` it may hold readers back until its own timeout.
    pub async fn abort(self) -> Result<(), Error> {
        self.fail(&aborted());
        if self.open.is_none() { Ok(()) } else { self.owner.session.finish().await }
    }

    fn check(&self) -> Result<(), Error> {
        self.failure.borrow().clone().map_or(Ok(()), Err)
    }

    fn fail(&self, error: &Error) {
        super::note_first(&self.failure, error);
    }
}

impl Drop for Transaction<'_> {
    fn drop(&mut self) {
        if self.open.is_some() && self.owner.session.is_unfinished() {
            self.fail(&aborted());
            self.owner.session.finish_in_background();
        }
    }
}

fn aborted() -> Error {
    Error::rejected(ErrorCode::InvalidProducerEpoch, "the record's transaction was aborted")
}
