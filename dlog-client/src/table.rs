//! [`Table`]: a topic as a key-value store, with compare-and-swap.
//!
//! A put is a record, a delete is a tombstone, and a key's *revision* is the offset of its record.
//! Operations on one key are linearizable. An absent key and a conflict are results, and no errors.
//!
//! ```no_run
//! use dlog_client::table::If;
//!
//! # async fn increment(client: dlog_client::Client) -> Result<(), Box<dyn std::error::Error>> {
//! let counters = client.table("counters").await?;
//! loop {
//!     let (count, unchanged) = match counters.get("visits").await? {
//!         Some(entry) => (str::from_utf8(&entry.value)?.parse::<u64>()?, If::Revision(entry.revision)),
//!         None => (0, If::Absent),
//!     };
//!     if counters.put_if("visits", (count + 1).to_string(), unchanged).await?.is_ok() {
//!         return Ok(());
//!     }
//! }
//! # }
//! ```

mod conditional;
mod listing;
mod watch;

pub use conditional::Conflict;
pub(crate) use conditional::Sequences;
pub use listing::{ListOptions, Listing};
pub use watch::{Cursor, Event, Watch, WatchFrom};

use crate::admin::leader::Target;
use crate::admin::topic_name;
use crate::connection::Connection;
use crate::metadata::Topic;
use crate::{Client, Error, Producer, ProducerOptions, ReadLevel};
use bytes::Bytes;
use dlog_core::table::{self, Condition};
use dlog_core::{ErrorCode, Header, Offset, PartitionIndex, Record, Stage, TimestampMs, TopicId};
use dlog_protocol::convert::PRODUCE_TIMEOUT_MS_MAX;
use dlog_protocol::{TopicRef, services, v1};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The newest record of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Entry {
    /// The key.
    pub key: Bytes,
    /// Empty in a list without values, and in the event of a delete.
    pub value: Bytes,
    /// The key's partition.
    pub partition: u32,
    /// The record's offset. It rises with every write of the key.
    pub revision: Offset,
    /// The record's timestamp.
    pub timestamp: TimestampMs,
    /// The record's headers, if a producer has written it.
    pub headers: Vec<Header>,
}

/// What must be true of a key for a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum If {
    /// The key has this revision.
    Revision(Offset),
    /// The table doesn't have the key.
    Absent,
    /// The table has the key.
    Exists,
}

/// One table. Clones share their batches, so use one for all tasks. Every call has the client's
/// timeout, and fails with `unknown_topic` once the table is deleted, even if a new one has its
/// name.
#[derive(Clone, Debug)]
pub struct Table {
    client: Client,
    topic: Arc<Topic>,
    producer: Producer,
    read: ReadLevel,
}

impl Client {
    /// Opens a table: a topic with the settings `cleanup.policy=compact` and `kv.partitioner`.
    ///
    /// # Errors
    /// `unknown_topic`, `timeout`, or the reason `not_a_table`.
    pub async fn table(&self, name: &str) -> Result<Table, Error> {
        self.refresh(&topic_name(name)?, false, Instant::now(), self.deadline()).await?;
        let timeout = self.timeout().min(Duration::from_millis(PRODUCE_TIMEOUT_MS_MAX.into()));
        self.table_over(
            self.producer(ProducerOptions { timeout, ..ProducerOptions::default() })?,
            name,
        )
        .await
    }

    /// As [`Client::table`], by cached metadata. This is for dlog's own gateway.
    #[doc(hidden)]
    pub async fn table_over(&self, producer: Producer, name: &str) -> Result<Table, Error> {
        let name = topic_name(name)?;
        let deadline = self.deadline();
        if self.topic(&name, false, deadline).await?.partitioner.is_none() {
            // The topic may have been converted a moment ago.
            let topics = vec![(&TopicRef::Name(name.clone())).into()];
            self.metadata(
                v1::MetadataRequest { topics, fresh: true, ..Default::default() },
                deadline,
            )
            .await?;
        }
        let topic = self.topic(&name, false, deadline).await?;
        topic.partitioner.ok_or_else(|| table::not_a_table(name.as_str(), Stage::Client))?;
        let client = self.clone().with_isolation(crate::Isolation::Committed);
        Ok(Table { client, topic, producer, read: ReadLevel::Linearizable })
    }
}

impl Table {
    /// This table with another level for `get` and `list`. The default is linearizable. A committed
    /// read may miss the newest writes, but is faster, and works without a majority.
    #[must_use]
    pub fn with_read(self, read: ReadLevel) -> Table {
        Table { read, ..self }
    }

    /// The id of the table's topic. Revisions are valid only in that topic.
    pub fn topic_id(&self) -> TopicId {
        self.topic.id
    }

    /// The number of partitions, which never changes.
    pub fn partitions(&self) -> u32 {
        self.topic.partitions.len() as u32
    }

    /// The partition of a key.
    pub fn partition_of(&self, key: &[u8]) -> u32 {
        self.topic.partitioner.unwrap_or_default().partition(key, self.partitions())
    }

    /// The entry of a key, if the table has it.
    ///
    /// # Errors
    /// `invalid_argument` unless the key has 1 to 4,096 bytes; `timeout`, also while a transaction
    /// stays open in the key's partition.
    pub async fn get(&self, key: impl Into<Bytes>) -> Result<Option<Entry>, Error> {
        let key = checked(key.into())?;
        let committed = self.read == ReadLevel::Committed;
        let client = &self.client;
        let partition = self.partition_of(&key);
        let call = |connection: Connection, within, _| {
            let topic = selector(&self.topic);
            let key = key.clone();
            let timeout_ms = wait_ms(within);
            let request = client
                .timed_request(v1::GetKeyRequest { topic, key, committed, timeout_ms }, within);
            async move { services::kv_client(connection.channel).get(request).await }
        };
        let target = (PartitionIndex(partition), Target::Any);
        let answer = client
            .ask_partition(&self.topic, target, "reading a key of", client.deadline(), call)
            .await;
        Ok(answer.map_err(Error::of_read)?.entry.map(|entry| Entry::new(partition, entry)))
    }

    /// Sets a key's value, and returns its new revision once a majority has it on disk.
    ///
    /// # Errors
    /// `invalid_argument` for the key, and those of a [`Delivery`](crate::Delivery). If the outcome
    /// is unknown, or the call is cancelled, the write is applied at most once, perhaps later.
    pub async fn put(
        &self,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
    ) -> Result<Offset, Error> {
        self.write(key.into(), Some(value.into())).await
    }

    /// Deletes a key, whether the table has it or not. Returns the tombstone's offset.
    ///
    /// # Errors
    /// As [`Table::put`].
    pub async fn delete(&self, key: impl Into<Bytes>) -> Result<Offset, Error> {
        self.write(key.into(), None).await
    }

    /// As [`Table::put`] if the condition holds. Otherwise nothing is written.
    ///
    /// # Errors
    /// As [`Table::put`] and [`Table::get`].
    pub async fn put_if(
        &self,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
        condition: If,
    ) -> Result<Result<Offset, Conflict>, Error> {
        self.change(key.into(), Some(value.into()), Some(condition)).await
    }

    /// As [`Table::delete`] if the condition holds. Otherwise nothing is written.
    ///
    /// # Errors
    /// As [`Table::put_if`].
    pub async fn delete_if(
        &self,
        key: impl Into<Bytes>,
        condition: If,
    ) -> Result<Result<Offset, Conflict>, Error> {
        self.change(key.into(), None, Some(condition)).await
    }

    /// Any of the four writes: a put if there is a value, and otherwise a delete.
    ///
    /// # Errors
    /// As [`Table::put_if`].
    pub async fn change(
        &self,
        key: Bytes,
        value: Option<Bytes>,
        condition: Option<If>,
    ) -> Result<Result<Offset, Conflict>, Error> {
        let condition = match condition {
            None => return self.write(key, value).await.map(Ok),
            Some(If::Revision(revision)) => Condition::Revision(revision),
            Some(If::Absent) => Condition::Absent,
            Some(If::Exists) => Condition::Exists,
        };
        let partition = self.partition_of(&key);
        self.client.append_if(&self.topic, partition, condition, vec![record(key, value)?]).await
    }

    async fn write(&self, key: Bytes, value: Option<Bytes>) -> Result<Offset, Error> {
        Ok(self.producer.send_to(&self.topic, record(key, value)?).await?.await?.offset)
    }
}

impl Entry {
    fn new(
        partition: u32,
        v1::KeyEntry { key, value, revision, timestamp_ms, headers }: v1::KeyEntry,
    ) -> Entry {
        let headers = headers
            .into_iter()
            .map(|header| Header { key: header.key, value: header.value })
            .collect();
        Entry {
            key,
            value,
            partition,
            revision: Offset(revision),
            timestamp: TimestampMs(timestamp_ms),
            headers,
        }
    }
}

fn invalid(why: impl Into<String>) -> Error {
    Error::rejected(ErrorCode::InvalidArgument, why)
}

fn checked(key: Bytes) -> Result<Bytes, Error> {
    table::check_key(&key).map(|()| key).map_err(invalid)
}

fn record(key: Bytes, value: Option<Bytes>) -> Result<Record, Error> {
    Ok(Record {
        timestamp: TimestampMs::NONE,
        key: Some(checked(key)?),
        value,
        headers: Vec::new(),
    })
}

fn selector(topic: &Topic) -> Option<v1::TopicSelector> {
    Some((&TopicRef::Id(topic.id)).into())
}

/// How long a node may wait in an attempt of this length. Its error says more than the client's
/// timeout.
fn wait_ms(within: Duration) -> u32 {
    (within.as_millis() as u32 / 2).max(1)
}
