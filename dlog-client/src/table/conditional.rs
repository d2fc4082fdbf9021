//! Writes with a condition. Each has a producer id to itself while it is in flight, so that a
//! repeated attempt gets the offset of the first one from any leader, and no conflict with it.

use super::{selector, wait_ms};
use crate::admin::leader::Target;
use crate::admin::topic_name;
use crate::connection::Connection;
use crate::deadline::Deadline;
use crate::metadata::Topic;
use crate::{Admin, Client, Error};
use bytes::Bytes;
use dlog_core::table::Condition;
use dlog_core::{
    BatchBuilder, Codec, ErrorCode, Offset, Outcome, PartitionIndex, ProducerSequence, Record,
    Stage, TimestampMs, TopicId,
};
use dlog_protocol::{services, v1};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The most partitions for which idle producer ids are kept. Those of the oldest topics go first.
const PARTITIONS_MAX: usize = 10_000;

/// A condition didn't hold, and nothing was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Conflict {
    /// The key's revision, if the condition was on a key that exists.
    pub revision: Option<Offset>,
    /// Where the partition ends.
    pub end: Offset,
}

impl fmt::Display for Conflict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the write's condition does not hold")
    }
}

impl std::error::Error for Conflict {}

type Idle = BTreeMap<(TopicId, u32), Vec<ProducerSequence>>;

/// The producer ids that have no attempt under way, with their next sequence numbers.
#[derive(Debug, Default)]
pub(crate) struct Sequences(Mutex<Idle>);

impl Sequences {
    fn idle(&self) -> MutexGuard<'_, Idle> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn keep(&self, partition: (TopicId, u32), sequence: ProducerSequence) {
        let mut idle = self.idle();
        idle.entry(partition).or_default().push(sequence);
        if idle.len() > PARTITIONS_MAX {
            idle.pop_first();
        }
    }
}

impl Admin {
    /// Appends records to any topic as one batch, if the partition ends at `end`. Returns the first
    /// one's offset once a majority has them. Records without a timestamp get the present time.
    ///
    /// # Errors
    /// Those of a [`Delivery`](crate::Delivery).
    pub async fn append_if(
        &self,
        name: &str,
        partition: u32,
        end: Offset,
        records: Vec<Record>,
    ) -> Result<Result<Offset, Conflict>, Error> {
        let topic = self.client.topic(&topic_name(name)?, false, self.client.deadline()).await?;
        self.client.append_if(&topic, partition, Condition::End(end), records).await
    }

    /// The same for a batch with the caller's own producer id. This is for dlog's own gateway.
    #[doc(hidden)]
    pub async fn append_batch_if(
        &self,
        name: &str,
        partition: u32,
        end: Offset,
        batch: Bytes,
    ) -> Result<Result<v1::ProduceOnceResponse, Conflict>, Error> {
        let client = &self.client;
        let deadline = self.client.deadline();
        let topic = client.topic(&topic_name(name)?, false, deadline).await?;
        Ok(client.send_if(&topic, partition, Condition::End(end), batch, deadline).await?.0)
    }
}

impl Client {
    pub(super) async fn append_if(
        &self,
        topic: &Topic,
        partition: u32,
        condition: Condition,
        mut records: Vec<Record>,
    ) -> Result<Result<Offset, Conflict>, Error> {
        let deadline = self.deadline();
        let now = crate::producer::now();
        let place = (topic.id, partition);
        records
            .iter_mut()
            .filter(|it| it.timestamp == TimestampMs::NONE)
            .for_each(|it| it.timestamp = now);
        let mut idle = self.sequences().idle().get_mut(&place).and_then(Vec::pop);
        loop {
            let mut sequence = match idle.take() {
                Some(sequence) => sequence,
                None => {
                    let (id, _) =
                        self.admin().allocate_within(1, deadline).await.map_err(Error::of_read)?;
                    ProducerSequence { id, epoch: 0, base_sequence: 0 }
                }
            };
            let mut builder = BatchBuilder::new(Codec::None);
            builder.set_producer(Some(sequence));
            let batch = records
                .iter()
                .try_for_each(|record| builder.push(record))
                .and_then(|()| builder.build());
            let batch = batch.map_err(|error| error.to_detail(Stage::Client))?;
            let (result, was_retried) =
                match self.send_if(topic, partition, condition, batch, deadline).await {
                    // The partition has forgotten the idle producer.
                    Err(error)
                        if (error.code(), error.outcome())
                            == (ErrorCode::UnknownProducerId, Outcome::Rejected) =>
                    {
                        continue;
                    }
                    answer => answer?,
                };
            let result = result.map(|appended| Offset(appended.base_offset));
            if result.is_ok() {
                sequence.base_sequence =
                    ProducerSequence::advance(sequence.base_sequence, records.len() as u32);
            }
            // An attempt that may still arrive must not share its sequence number with another
            // write.
            if !was_retried {
                self.sequences().keep(place, sequence);
            }
            return Ok(result);
        }
    }

    /// Also says whether an earlier attempt had an unknown outcome.
    async fn send_if(
        &self,
        topic: &Topic,
        partition: u32,
        condition: Condition,
        batch: Bytes,
        deadline: Deadline,
    ) -> Result<(Result<v1::ProduceOnceResponse, Conflict>, bool), Error> {
        let topic_selector = selector(topic);
        let batch = Some(batch);
        let write = v1::ProduceOnceRequest {
            topic: topic_selector,
            partition: Some(partition),
            batch,
            ..Default::default()
        };
        let call = |connection: Connection, within, earlier| {
            let write = Some(write.clone());
            let condition = Some(condition.into());
            let is_retry = earlier == Outcome::Unknown;
            let request = self.timed_request(
                v1::AppendIfRequest { write, condition, is_retry, timeout_ms: wait_ms(within) },
                within,
            );
            async move {
                Ok(services::kv_client(connection.channel)
                    .append_if(request)
                    .await?
                    .map(|it| (it, is_retry)))
            }
        };
        let target = (PartitionIndex(partition), Target::Decider);
        let (answer, is_retry) =
            self.ask_partition(topic, target, "writing to", deadline, call).await?;
        let conflict = Conflict { revision: answer.revision.map(Offset), end: Offset(answer.end) };
        Ok((answer.appended.ok_or(conflict), is_retry))
    }
}
