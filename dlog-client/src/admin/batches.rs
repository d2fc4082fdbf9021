//! Single reads and writes of encoded batches, for gateways that keep no state between requests.

use super::{Admin, topic_name};
use crate::connection::Connection;
use crate::error::Error;
use bytes::Bytes;
use dlog_core::batch::BatchHeader;
use dlog_core::{ErrorCode, PartitionIndex};
use dlog_protocol::{TopicRef, services, v1};
use std::ops::Range;
use std::time::Duration;
use tonic::Response;

impl Admin {
    /// Appends one RecordBatch v2 that has a producer id and a sequence number, and returns once a
    /// majority has it on disk. If it is one of the producer's last five in this partition, it
    /// isn't appended again, and the answer has the offsets of the first time.
    ///
    /// # Errors
    /// `invalid_batch`, also without a producer id; `out_of_order_sequence`, `unknown_producer_id`,
    /// and those of [`Delivery`](crate::Delivery).
    pub async fn append_batch(
        &self,
        name: &str,
        partition: u32,
        batch: Bytes,
    ) -> Result<v1::ProduceOnceResponse, Error> {
        if !BatchHeader::decode(&batch).is_ok_and(|header| header.producer().is_some()) {
            return Err(Error::rejected(ErrorCode::InvalidBatch, "this is no batch with a producer id"));
        }
        let (client, deadline) = (&self.client, self.client.deadline());
        let topic = client.topic(&topic_name(name)?, false, deadline).await?;
        let request = v1::ProduceOnceRequest {
            topic: Some((&TopicRef::Id(topic.id)).into()),
            partition: Some(partition),
            batch: Some(batch),
            ..v1::ProduceOnceRequest::default()
        };
        let call = |connection: Connection, within: Duration| {
            let request = client.timed_request(request.clone(), within);
            async move { services::log_client(connection.channel).produce_once(request).await }
        };
        client.ask_leader(&topic, PartitionIndex(partition), "appending to", deadline, call).await
    }

    /// Reads the batches that hold these committed offsets from the leader, neither checked nor
    /// decompressed. It stops early after the answer with which it has `enough_bytes`; an answer
    /// has up to 1 MiB, or one larger batch.
    ///
    /// # Errors
    /// `unknown_topic`, `unknown_partition`, `offset_out_of_range`, `corrupt_data`, `timeout`.
    pub async fn read_batches(
        &self,
        name: &str,
        partition: u32,
        offsets: Range<u64>,
        enough_bytes: usize,
    ) -> Result<Vec<Bytes>, Error> {
        let (client, deadline) = (&self.client, self.client.deadline());
        let topic = client.topic(&topic_name(name)?, false, deadline).await?;
        let request = v1::ConsumeRequest {
            topic: Some((&TopicRef::Id(topic.id)).into()),
            partition,
            from: offsets.start,
            until: Some(offsets.end),
            ..v1::ConsumeRequest::default()
        };
        let call = |connection: Connection, within: Duration| {
            let request = client.timed_request(request.clone(), within);
            async move {
                let mut answers = services::log_client(connection.channel).consume(request).await?.into_inner();
                let mut batches: Vec<Bytes> = Vec::new();
                while let Some(answer) = answers.message().await? {
                    batches.extend(answer.batches);
                    if batches.iter().map(Bytes::len).sum::<usize>() >= enough_bytes {
                        break;
                    }
                }
                Ok(Response::new(batches))
            }
        };
        client.ask_leader(&topic, PartitionIndex(partition), "reading", deadline, call).await.map_err(Error::of_read)
    }
}
