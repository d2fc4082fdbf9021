//! [`Records`]: reads the records in some ranges of offsets.

use crate::ranges::{last_of, part};
use dlog_client::v1::JobRange;
use dlog_client::{
    Client, Consumer, ConsumerOptions, End, Error, ErrorCode, Isolation, Offset, OnGap, ReadLevel,
    Record,
};
use std::collections::VecDeque;

/// Ranges that are so close share a request.
const GAP_MAX: u64 = 1_000;

pub struct Records {
    client: Client,
    /// Sorted. The first begins after the last record that was returned.
    ranges: VecDeque<JobRange>,
    /// It reads this many of the first ranges.
    reading: Option<(Consumer, usize)>,
}

pub struct JobRecord {
    /// It ends with the record. The offsets before it have none.
    pub covered: JobRange,
    pub record: Record,
}

impl JobRecord {
    pub fn place(&self) -> JobRange {
        last_of(&self.covered)
    }
}

impl Records {
    /// Deleted topics and records are passed over. A queue may have aborted records as jobs.
    pub fn new(client: &Client, ranges: impl IntoIterator<Item = JobRange>) -> Records {
        Records::with_isolation_of(&client.clone().with_isolation(Isolation::Uncommitted), ranges)
    }

    pub fn with_isolation_of(
        client: &Client,
        ranges: impl IntoIterator<Item = JobRange>,
    ) -> Records {
        let mut ranges = Vec::from_iter(ranges.into_iter().filter(|range| !range.topic.is_empty()));
        ranges.sort_by_key(|range| (range.topic_id, range.partition, range.first));
        Records { client: client.clone(), ranges: ranges.into(), reading: None }
    }

    pub async fn next(&mut self) -> Result<Option<JobRecord>, Error> {
        while !self.ranges.is_empty() {
            let Some((consumer, count)) = &mut self.reading else {
                self.open().await?;
                continue;
            };
            let found = consumer.next().await.transpose()?;
            let offset = found.as_ref().map_or(u64::MAX, |found| found.offset.0);
            while *count > 0 && self.ranges[0].end <= offset {
                self.ranges.pop_front();
                *count -= 1;
            }
            if *count == 0 {
                self.reading = None;
            } else if let Some(found) = found
                && self.ranges[0].first <= offset
            {
                let covered = part(&self.ranges[0], self.ranges[0].first..offset + 1);
                self.ranges[0].first = offset + 1;
                return Ok(Some(JobRecord { covered, record: found.record }));
            }
        }
        Ok(None)
    }

    async fn open(&mut self) -> Result<(), Error> {
        let JobRange { topic, topic_id, partition, first, .. } = self.ranges[0].clone();
        let is_near = |(one, next): &(&JobRange, &JobRange)| {
            (next.topic_id, next.partition) == (topic_id, partition)
                && next.first <= one.end.saturating_add(GAP_MAX)
        };
        let count =
            1 + self.ranges.iter().zip(self.ranges.iter().skip(1)).take_while(is_near).count();
        let mut options = ConsumerOptions::new(topic);
        (options.partitions, options.read, options.on_gap) =
            (vec![partition], ReadLevel::Linearizable, OnGap::Earliest);
        options.to = Some(Offset(self.ranges[count - 1].end))
            .filter(|end| *end < Offset::MAX)
            .map(End::Offset);
        match self.client.consumer_at(options, &[(partition, Offset(first))].into()).await {
            Ok(consumer) if consumer.topic_id().0 == topic_id => {
                self.reading = Some((consumer, count))
            }
            Err(error)
                if !matches!(
                    error.code(),
                    ErrorCode::UnknownTopic | ErrorCode::UnknownPartition
                ) =>
            {
                return Err(error);
            }
            _ => drop(self.ranges.drain(..count)),
        }
        Ok(())
    }
}
