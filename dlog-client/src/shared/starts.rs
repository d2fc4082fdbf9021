//! [`Starts`]: finds where a member begins to read the partitions that it was given.

use super::member::{TopicPartition, message};
use crate::admin::topic_name;
use crate::client::{Client, Retry};
use crate::connection::Connection;
use crate::consumer::range::{self, Range, Wanted};
use crate::consumer::{ConsumerOptions, Start};
use crate::deadline::Deadline;
use crate::encryption::Refusals;
use crate::error::Error;
use crate::group::skipped;
use crate::metadata::Topic;
use dlog_core::{ErrorCode, Offset, PartitionIndex, TopicId};
use dlog_protocol::services;
use dlog_protocol::v1::{FetchPositionsRequest, FetchPositionsResponse};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::time::Instant;

#[derive(Debug)]
pub(super) struct Starts {
    pub(super) client: Client,
    pub(super) group: String,
    pub(super) options: Arc<ConsumerOptions>,
    /// The partition counts of the topics when the consumer began.
    pub(super) existing: BTreeMap<TopicId, u32>,
    pub(super) refusals: Refusals,
}

/// Where one partition begins.
pub(super) struct Beginning {
    pub(super) partition: TopicPartition,
    pub(super) topic: Arc<Topic>,
    pub(super) range: Range,
    /// Every start moves, with new records or with retention. Unless it is committed, the next
    /// owner would skip records in silence.
    pub(super) to_commit: Option<Offset>,
}

#[derive(Default)]
pub(super) struct FoundStarts {
    pub(super) beginnings: Vec<Beginning>,
    pub(super) warnings: Vec<String>,
}

impl Starts {
    /// Looks up sorted partitions of one topic. It leaves out those whose offsets wait for a
    /// transaction.
    pub(super) async fn find(&self, partitions: &[TopicPartition]) -> Result<FoundStarts, Error> {
        let deadline = Deadline::after(self.options.timeout);
        let id = partitions[0].topic_id;
        let FetchPositionsResponse { positions, unstable } =
            self.fetch(partitions, deadline).await?;
        self.refusals.load(&positions);
        let starts =
            BTreeMap::from_iter(positions.iter().map(|at| (at.partition, Offset(at.offset))));
        let topic = self.topic_of(&partitions[0], deadline).await?;
        let from = |of: &TopicPartition| match self.existing.get(&id) {
            Some(count) if of.partition < *count => self.options.from,
            _ => self.options.from.in_added_partition(),
        };
        let stable =
            Vec::from_iter(partitions.iter().filter(|of| !unstable.contains(&of.partition)));
        let mut found = FoundStarts::default();
        for alike in stable.chunk_by(|one, next| from(one) == from(next)) {
            let options =
                ConsumerOptions { from: from(alike[0]), ..ConsumerOptions::clone(&self.options) };
            let indexes = Vec::from_iter(alike.iter().map(|of| PartitionIndex(of.partition)));
            let wanted =
                Wanted { partitions: &indexes, starts: &starts, ends: None, options: &options };
            let ranges =
                range::find(&self.client, &topic, wanted, None, deadline, &mut found.warnings)
                    .await?;
            found.beginnings.extend(alike.iter().zip(ranges).map(|(partition, range)| {
                let to_commit =
                    (!starts.contains_key(&partition.partition)).then_some(range.position.next);
                if to_commit.is_some() && !starts.is_empty() {
                    found.warnings.extend(skipped(
                        &topic,
                        partition.partition,
                        options.from,
                        range.position.next,
                    ));
                }
                Beginning {
                    partition: (*partition).clone(),
                    topic: Arc::clone(&topic),
                    range,
                    to_commit,
                }
            }));
        }
        Ok(found)
    }

    /// Looks up a start that the program has chosen.
    pub(super) async fn at(
        &self,
        partition: &TopicPartition,
        from: Start,
        warnings: &mut Vec<String>,
    ) -> Result<Beginning, Error> {
        let deadline = Deadline::after(self.options.timeout);
        let topic = self.topic_of(partition, deadline).await?;
        let options = ConsumerOptions { from, ..ConsumerOptions::clone(&self.options) };
        let partitions = &[PartitionIndex(partition.partition)];
        let starts = &BTreeMap::new();
        let wanted = Wanted { partitions, starts, ends: None, options: &options };
        let range = range::find(&self.client, &topic, wanted, None, deadline, warnings).await?[0];
        Ok(Beginning { partition: partition.clone(), topic, range, to_commit: None })
    }

    async fn topic_of(
        &self,
        partition: &TopicPartition,
        deadline: Deadline,
    ) -> Result<Arc<Topic>, Error> {
        let topic = self
            .client
            .refresh(&topic_name(&partition.topic)?, false, Instant::now(), deadline)
            .await?;
        if topic.id != partition.topic_id {
            return Err(Error::rejected(
                ErrorCode::UnknownTopic,
                format!("topic {} was created again", topic.name),
            ));
        }
        Ok(topic)
    }

    async fn fetch(
        &self,
        partitions: &[TopicPartition],
        deadline: Deadline,
    ) -> Result<FetchPositionsResponse, Error> {
        let request = FetchPositionsRequest {
            group: self.group.clone(),
            partitions: Some(message(partitions)),
        };
        let call = |connection: Connection, within| {
            let request = self.client.timed_request(request.clone(), within);
            async move { services::members_client(connection.channel).fetch_positions(request).await }
        };
        self.client
            .any_node(0, "fetching the group's positions", deadline, Retry::Always, call)
            .await
    }
}
