//! Finds the delayed jobs that a queue still takes for ready ones. A leader reads a job's header
//! only when a worker asks, so those are all that were written while the workers were busy or
//! absent.

use crate::Known;
use crate::choosing::Name;
use crate::ranges::{Offsets, inside, length};
use crate::records::Records;
use dlog_client::queue::{self, QueueDescription};
use dlog_client::v1::{JobRange, JobState};
use dlog_client::{Client, Error, ErrorCode, OffsetsQuery};
use dlog_core::limits::MIB;

/// One search reads no more, however long the backlog is.
const JOBS_MAX: u64 = 200_000;
const BYTES_MAX: usize = 256 * MIB;

impl Known {
    /// Adds these jobs to the delayed ones. With `names`, it reads only the named jobs. It returns
    /// a message if a part of the backlog was not searched.
    pub async fn add_unexamined(
        &mut self,
        client: &Client,
        names: Option<&[Name]>,
    ) -> Result<Option<String>, Error> {
        let described = client.admin().describe_queue(&self.queue).await?;
        if described.delay_max.is_zero() {
            return Ok(None);
        }
        let client = client.clone().with_isolation(described.isolation);
        let searched = async {
            let mut ready = self.ready(&client, &described).await?;
            if let Some(names) = names {
                let named = Offsets::of_names(names);
                ready = ready.iter().flat_map(|range| inside(named.divide(range))).collect();
            }
            self.search(&client, ready).await
        };
        match searched.await {
            Ok(0) => Ok(None),
            Ok(left) => Ok(Some(format!(
                "{left} jobs of the backlog were not searched for delays; let workers reach them, \
                 or name single jobs"
            ))),
            Err(error) if error.code() == ErrorCode::PermissionDenied || error.is_retryable() => {
                Ok(Some(format!("the ready jobs were not searched for delays: {error}")))
            }
            Err(error) => Err(error),
        }
    }

    /// The offsets that a take could get, and that it doesn't have as delayed ones.
    async fn ready(
        &mut self,
        client: &Client,
        queue: &QueueDescription,
    ) -> Result<Vec<JobRange>, Error> {
        let admin = client.admin();
        // A job goes from new to ready to delayed. Asking in this order finds one that moves on
        // meanwhile.
        let mut ready = admin.list_ready_jobs(&self.queue).await?;
        self.jobs = admin.list_jobs(&self.queue, JobState::Delayed).await?.jobs;
        for partitions in queue.partitions.chunk_by(|one, next| one.topic == next.topic) {
            let topic = &partitions[0].topic;
            let topic_id = admin.topic_id(topic).await?.0;
            let ends = admin.offsets(topic, &[], OffsetsQuery::default());
            for end in ends.await? {
                let own = partitions.iter().find(|one| one.partition == end.partition);
                let partition = end.partition;
                let first = own.map_or(0, |one| one.next.0).max(end.log_start);
                let end = end.high_watermark.max(first);
                ready.push(JobRange {
                    topic: topic.clone(),
                    topic_id,
                    partition,
                    first,
                    end,
                    ..JobRange::default()
                });
            }
        }
        let mut seen = Offsets::default();
        self.jobs
            .iter()
            .for_each(|jobs| seen.insert(&jobs.topic, jobs.partition, jobs.first..jobs.end));
        let mut distinct = Vec::new();
        for range in ready {
            let [_, unseen] = seen.divide(&range);
            unseen
                .iter()
                .for_each(|jobs| seen.insert(&jobs.topic, jobs.partition, jobs.first..jobs.end));
            distinct.extend(unseen);
        }
        Ok(distinct)
    }

    /// Returns how many offsets it has not read.
    async fn search(&mut self, client: &Client, ready: Vec<JobRange>) -> Result<u64, Error> {
        let all: u64 = ready.iter().map(length).sum();
        let mut records = Records::with_isolation_of(client, ready);
        let mut offsets = 0;
        let mut bytes = 0;
        while let Some(found) = records.next().await? {
            if offsets >= JOBS_MAX || bytes >= BYTES_MAX {
                return Ok(all - offsets);
            }
            offsets += length(&found.covered);
            bytes += found.record.value.as_ref().map_or(0, |value| value.len());
            let left = queue::delay_left(&found.record);
            if !left.is_zero() {
                self.has_unexamined = true;
                self.jobs.push(JobRange {
                    deliveries: Some(0),
                    left_ms: Some(left.as_millis() as u64),
                    ..found.place()
                });
            }
        }
        Ok(0)
    }
}
