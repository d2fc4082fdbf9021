//! Finds the jobs that wait for a delivery: the delayed ones, or the ready ones.
//!
//! A leader reads a job's header only when a worker asks. So the queue takes all jobs for ready that
//! were written while the workers were busy or absent, and only their records tell.

use crate::Known;
use crate::choosing::Name;
use crate::ranges::{Offsets, inside, length};
use crate::records::Records;
use dlog_client::queue::{self, QueueDescription};
use dlog_client::v1::{JobRange, JobState};
use dlog_client::{Admin, Client, Error, ErrorCode, OffsetsQuery};
use dlog_core::limits::MIB;
use std::time::Duration;

/// One search reads no more, however long the backlog is.
const JOBS_MAX: u64 = 200_000;
const BYTES_MAX: usize = 256 * MIB;
/// The most ranges that a node lists by their times.
pub const SOONEST_MAX: u32 = 10_000;
/// A job that asks for so much more than the longest delay dies of its header.
const TOLERANCE: Duration = Duration::from_secs(1);

/// Which of the delayed jobs are wanted.
#[derive(Clone, Copy)]
pub enum Delayed<'a> {
    /// By their places, until there are so many ranges.
    First(usize),
    /// So many ranges, by their times.
    Soonest(u32),
    Named(&'a [Name]),
}

impl Known {
    /// It also returns a message if a part of the backlog was not searched.
    pub async fn find_delayed(
        client: &Client,
        queue: &str,
        wanted: Delayed<'_>,
    ) -> Result<(Known, Option<String>), Error> {
        let admin = client.admin();
        let described = admin.describe_queue(queue).await?;
        let client = client.clone().with_isolation(described.isolation);
        let mut known = Known { queue: queue.to_owned(), are_delayed: true, ..Known::default() };
        // A job goes from new to ready to delayed. Asking in this order finds one that moves on
        // meanwhile.
        let ready = if described.delay_max.is_zero() {
            Ok(Vec::new())
        } else {
            ready(&client, &described).await
        };
        known.list_delayed(&admin, wanted).await?;
        known.failures = admin.list_failures(queue).await?;
        if known.has_more {
            return Ok((known, None));
        }
        let searched = async {
            let mut ready = ready?;
            // The new offsets were read before the others, and may have been hurried since.
            let hurried = Vec::from_iter(ready.extract_if(.., |range| is_hurried(range)));
            ready = distinct(ready, &hurried);
            if let Delayed::Named(names) = wanted {
                let named = Offsets::of_names(names);
                ready = ready.iter().flat_map(|range| inside(named.divide(range))).collect();
            }
            let ready = distinct(ready, &known.jobs);
            known.search(&client, ready, described.delay_max).await
        };
        let left_out = match searched.await {
            Ok(0) => None,
            Ok(left) => Some(format!(
                "{left} jobs of the backlog were not searched for delays; let workers reach them, \
                 or name single jobs"
            )),
            Err(error) if error.code() == ErrorCode::PermissionDenied || error.is_retryable() => {
                Some(format!("the ready jobs were not searched for delays: {error}"))
            }
            Err(error) => return Err(error),
        };
        if matches!(wanted, Delayed::Soonest(_)) {
            known.jobs.sort_by_key(|jobs| jobs.left_ms);
        }
        Ok((known, left_out))
    }

    /// The offsets that a take could get. [`Job::is_ready`](crate::Job::is_ready) tells which of
    /// them are jobs that are due.
    pub async fn find_ready(client: &Client, queue: &str) -> Result<Known, Error> {
        let described = client.admin().describe_queue(queue).await?;
        let jobs = distinct(ready(client, &described).await?, &[]);
        let of_ready = Some((described.isolation, described.delay_max));
        Ok(Known { queue: queue.to_owned(), jobs, of_ready, ..Known::default() })
    }

    async fn list_delayed(&mut self, admin: &Admin, wanted: Delayed<'_>) -> Result<(), Error> {
        if let Delayed::Soonest(count) = wanted {
            let page = admin.list_soonest_jobs(&self.queue, count).await?;
            self.jobs = page.jobs;
            self.hidden = page.hidden;
            return Ok(());
        }
        let named =
            if let Delayed::Named(names) = wanted { Some(Offsets::of_names(names)) } else { None };
        let mut from = None;
        loop {
            let mut page = admin.page_of_jobs(&self.queue, JobState::Delayed, from).await?;
            match &named {
                Some(named) => {
                    page.next = page.next.map(|next| named.skip_to_wanted(&page.jobs, next));
                    self.jobs.extend(page.jobs.iter().flat_map(|it| inside(named.divide(it))))
                }
                None => self.jobs.extend(page.jobs),
            }
            self.hidden += page.hidden;
            from = page.next;
            self.has_more = from.is_some()
                && matches!(wanted, Delayed::First(enough) if self.jobs.len() >= enough);
            if from.is_none() || self.has_more {
                return Ok(());
            }
        }
    }

    /// Returns how many offsets it has not read.
    async fn search(
        &mut self,
        client: &Client,
        ready: Vec<JobRange>,
        delay_max: Duration,
    ) -> Result<u64, Error> {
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
            if !left.is_zero() && left <= delay_max + TOLERANCE {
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

/// A node lists the hurried jobs among the ready ones without a time.
pub(crate) fn is_hurried(ready: &JobRange) -> bool {
    ready.deliveries.is_some() && ready.left_ms.is_none()
}

/// The jobs that have come back, and then the offsets that were never handed out.
async fn ready(client: &Client, queue: &QueueDescription) -> Result<Vec<JobRange>, Error> {
    let admin = client.admin();
    let mut ready = admin.list_ready_jobs(&queue.queue, JOBS_MAX as usize + 1).await?;
    for partitions in queue.partitions.chunk_by(|one, next| one.topic == next.topic) {
        let topic = &partitions[0].topic;
        let topic_id = admin.topic_id(topic).await?.0;
        for end in admin.offsets(topic, &[], OffsetsQuery::default()).await? {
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
    Ok(ready)
}

/// Leaves out the offsets that are among the `others`, or come twice.
fn distinct(ranges: Vec<JobRange>, others: &[JobRange]) -> Vec<JobRange> {
    let mut seen = Offsets::default();
    others.iter().for_each(|jobs| seen.insert(&jobs.topic, jobs.partition, jobs.first..jobs.end));
    let mut distinct = Vec::new();
    for range in ranges {
        let [_, unseen] = seen.divide(&range);
        unseen
            .iter()
            .for_each(|jobs| seen.insert(&jobs.topic, jobs.partition, jobs.first..jobs.end));
        distinct.extend(unseen);
    }
    distinct
}
