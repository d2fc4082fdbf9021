//! [`Jobs`]: a queue's jobs in one state, one by one.

use crate::Known;
use crate::partitions::Partitions;
use crate::ranges::length;
use crate::reasons::Neighbours;
use crate::records::Records;
use crate::waiting::is_hurried;
use bytes::Bytes;
use dlog_client::Isolation;
use dlog_client::v1::{Death, JobRange};
use dlog_client::{Client, Error, ErrorCode, Header, Record};
use dlog_core::queue::deliver_at;
use dlog_protocol::dead_letter::{self, Origin};
use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, SystemTime};

/// A record with more is listed as if it were gone.
const KEY_AND_HEADERS_MAX: usize = 16 * dlog_core::limits::KIB;

#[derive(Clone)]
pub struct Job {
    /// One offset, with what is known of its deliveries and its lock.
    pub place: JobRange,
    pub reason: Option<String>,
    pub died_ms: Option<i64>,
    /// When a job is due that waits, in milliseconds since the Unix epoch.
    pub due_ms: Option<i64>,
    pub letter: Option<JobRange>,
    /// False if only its letter tells of it.
    pub is_remembered: bool,
    pub record: Option<Record>,
    /// The size of its whole value, once the record is shortened.
    pub value_bytes: Option<usize>,
}

pub struct Jobs {
    client: Client,
    queue: String,
    ranges: VecDeque<Neighbours>,
    /// Whether the jobs of each range come from its end.
    is_newest_first: bool,
    /// The deaths in each partition, the newest first, and their lowest offset.
    deaths: BTreeMap<(u64, u32), (u64, Vec<Death>)>,
    failures: Vec<Death>,
    are_delayed: bool,
    of_ready: Option<(Isolation, Duration)>,
    /// When the times that are left were told.
    listed_ms: i64,
    unread: Records,
    partitions: Partitions,
    /// Why some letters were not read, so that jobs may be missing.
    pub failure: Option<Error>,
}

type Key = (u64, u32, u64);

fn now_ms() -> i64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as i64
}

fn key(place: &JobRange) -> Key {
    (place.topic_id, place.partition, place.first)
}

impl Job {
    /// Whether an offset of [`Known::find_ready`] has a job that is due. It needs its record.
    pub fn is_ready(&self) -> bool {
        let is_job = self.record.is_some() || self.place.deliveries > Some(0);
        is_job && self.due_ms.is_none_or(|due_ms| due_ms <= now_ms())
    }

    /// Copies what it keeps of the record, so that a page holds no batches.
    pub fn shorten(&mut self, value_max: Option<usize>) {
        let Some((record, most)) = self.record.take().zip(value_max) else { return };
        let size = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
        let others = size(&record.key)
            + record.headers.iter().map(|it| it.key.len() + size(&it.value)).sum::<usize>();
        let copy = |bytes: Bytes| Bytes::copy_from_slice(&bytes);
        self.value_bytes.get_or_insert(size(&record.value));
        self.record = (others <= KEY_AND_HEADERS_MAX).then(|| Record {
            timestamp: record.timestamp,
            key: record.key.map(copy),
            value: record.value.map(|value| copy(dlog_core::text::cut(&value, most))),
            headers: record
                .headers
                .into_iter()
                .map(|it| Header { value: it.value.map(copy), ..it })
                .collect(),
        });
    }

    fn note_letter(&mut self, origin: Origin, mut record: Record) {
        self.place.deliveries.get_or_insert(origin.deliveries);
        self.died_ms.get_or_insert(record.timestamp.0);
        dead_letter::strip(&mut record);
        self.record = self.record.take().or(origin.has_record.then_some(record));
        self.reason.get_or_insert(origin.message);
    }
}

impl Jobs {
    /// The jobs by their places.
    pub async fn open(client: &Client, known: Known) -> Jobs {
        let ranges = known.neighbours().collect();
        Jobs::with_ranges(client, known, ranges).await
    }

    /// Dead jobs, the newest first. Those that the queue knows only by their letters come last.
    pub async fn open_newest_first(client: &Client, known: Known) -> Jobs {
        let ranges = known.newest_first().collect();
        Jobs { is_newest_first: true, ..Jobs::with_ranges(client, known, ranges).await }
    }

    async fn with_ranges(client: &Client, known: Known, ranges: VecDeque<Neighbours>) -> Jobs {
        let mut deaths = BTreeMap::<_, (u64, Vec<Death>)>::new();
        for death in known.deaths {
            let (topic, partition, first) = death.jobs.as_ref().map(key).unwrap_or_default();
            let (lowest, all) = deaths.entry((topic, partition)).or_insert((first, Vec::new()));
            *lowest = first.min(*lowest);
            all.push(death);
        }
        let mut letters = [known.counted, known.unread].concat();
        let mut partitions = Partitions::default();
        partitions.ask(client, letters.iter().collect()).await;
        let failure = partitions.remove_failed(&mut letters);
        let unread = Records::new(client, letters);
        Jobs {
            client: client.clone(),
            queue: known.queue,
            ranges,
            is_newest_first: false,
            deaths,
            failures: known.failures,
            are_delayed: known.are_delayed,
            of_ready: known.of_ready,
            listed_ms: now_ms(),
            unread,
            partitions,
            failure,
        }
    }

    pub async fn skip(&mut self, mut count: u64) -> Result<(), Error> {
        while count > 0
            && let Some(taken) = self.take(count)
        {
            count -= length(&taken.jobs);
        }
        while count > 0 && self.next_letter().await?.is_some() {
            count -= 1;
        }
        Ok(())
    }

    /// At most `count` jobs of the next range.
    fn take(&mut self, count: u64) -> Option<Neighbours> {
        let whole = self.ranges.pop_front()?;
        let JobRange { first, end, .. } = &whole.jobs;
        let count = count.min(length(&whole.jobs));
        let (taken, rest) = if self.is_newest_first {
            (end - count..*end, *first..end - count)
        } else {
            (*first..first + count, first + count..*end)
        };
        if !rest.is_empty() {
            self.ranges.push_front(whole.part(rest));
        }
        Some(whole.part(taken))
    }

    /// The next job, without what only a read of its record or letter tells.
    pub async fn next(&mut self) -> Result<Option<Job>, Error> {
        let Some(Neighbours { jobs: mut place, letters: letter }) = self.take(1) else {
            return self.next_letter().await;
        };
        let deaths = self
            .deaths
            .get(&(place.topic_id, place.partition))
            .filter(|(lowest, _)| *lowest <= place.first);
        let has_it = |death: &&Death| {
            death.jobs.as_ref().is_some_and(|jobs| (jobs.first..jobs.end).contains(&place.first))
        };
        let death = deaths.and_then(|(_, all)| all.iter().find(has_it));
        place.deliveries =
            place.deliveries.or(death.and_then(|death| death.jobs.as_ref()?.deliveries));
        let is_last = |failure: &&Death| {
            let same = |jobs: &JobRange| {
                (jobs.topic_id, jobs.partition, jobs.deliveries)
                    == (place.topic_id, place.partition, place.deliveries)
            };
            has_it(failure) && failure.jobs.as_ref().is_some_and(same)
        };
        let failure =
            if place.deliveries > Some(0) { self.failures.iter().find(is_last) } else { None };
        let reason = death.or(failure).map(|death| death.reason.clone());
        let left_ms = if self.are_delayed { place.left_ms } else { None };
        let due_ms = left_ms.map(|left_ms| self.listed_ms.saturating_add_unsigned(left_ms));
        let died_ms = death.map(|death| death.at_ms);
        Ok(Some(Job {
            place,
            reason,
            died_ms,
            due_ms,
            letter,
            is_remembered: true,
            record: None,
            value_bytes: None,
        }))
    }

    async fn next_letter(&mut self) -> Result<Option<Job>, Error> {
        loop {
            let found = match self.unread.next().await {
                Err(error) if error.code() == ErrorCode::PermissionDenied => {
                    self.failure = Some(error);
                    None
                }
                found => found?,
            };
            let Some(found) = found else { return Ok(None) };
            let Some(origin) =
                Origin::of(&found.record).filter(|origin| origin.queue == self.queue)
            else {
                continue;
            };
            let topic = origin.topic.clone();
            let partition = origin.partition;
            let first = origin.offset;
            let place = JobRange {
                topic,
                partition,
                first,
                end: first.saturating_add(1),
                ..JobRange::default()
            };
            let letter = Some(found.place());
            let mut job = Job {
                place,
                reason: None,
                died_ms: None,
                due_ms: None,
                letter,
                is_remembered: false,
                record: None,
                value_bytes: None,
            };
            job.note_letter(origin, found.record);
            return Ok(Some(job));
        }
    }

    /// The next jobs. Letters give the reasons that the queue has forgotten. With `value_max`, the
    /// jobs have their records.
    pub async fn page(
        &mut self,
        limit: usize,
        value_max: Option<usize>,
    ) -> Result<Vec<Job>, Error> {
        let mut jobs = Vec::new();
        while jobs.len() < limit
            && let Some(mut job) = self.next().await?
        {
            job.shorten(value_max);
            jobs.push(job);
        }
        if value_max.is_some() {
            // Otherwise records and letters could each wait for a timeout.
            let places = jobs
                .iter()
                .filter(|job| job.is_remembered)
                .flat_map(|job| job.letter.iter().chain([&job.place]));
            self.partitions.ask(&self.client, places.collect()).await;
        }
        let own = |job: &Job| (job.is_remembered && value_max.is_some()).then(|| job.place.clone());
        // A job that asks for more than its queue allows is ready, and dies when it is taken.
        let latest_ms = match self.of_ready {
            Some((_, delay_max)) if !delay_max.is_zero() => {
                Some(now_ms() + delay_max.as_millis() as i64)
            }
            _ => self.are_delayed.then_some(i64::MAX),
        };
        let keep = |job: &mut Job, record: Record| {
            // After a delivery the backoff counts. Before, neighbours may share an earlier timer.
            if job.place.deliveries.unwrap_or(0) == 0
                && !is_hurried(&job.place)
                && let Some(Ok(time)) = deliver_at(&record.headers)
                && Some(time.0) <= latest_ms
            {
                job.due_ms = Some(time.0);
            }
            job.record = Some(record);
            job.shorten(value_max);
        };
        self.read_into(&mut jobs, own, keep).await?;
        let is_lacking =
            |job: &Job| job.reason.is_none() || (value_max.is_some() && job.record.is_none());
        let note = |job: &mut Job, letter: Record| {
            let Some(origin) = Origin::of(&letter) else { return };
            let had_record = job.record.is_some();
            job.note_letter(origin, letter);
            if !had_record {
                job.shorten(value_max);
            }
        };
        self.read_into(
            &mut jobs,
            |job| if job.is_remembered && is_lacking(job) { job.letter.clone() } else { None },
            note,
        )
        .await?;
        Ok(jobs)
    }

    /// Jobs are listed even if their partition is forbidden, or has no leader.
    async fn read_into(
        &mut self,
        jobs: &mut [Job],
        place: impl Fn(&Job) -> Option<JobRange>,
        note: impl Fn(&mut Job, Record),
    ) -> Result<(), Error> {
        let mut by_topic = BTreeMap::<u64, BTreeMap<Key, (usize, JobRange)>>::new();
        for (index, place) in
            jobs.iter().enumerate().filter_map(|(index, job)| Some((index, place(job)?)))
        {
            by_topic.entry(place.topic_id).or_default().insert(key(&place), (index, place));
        }
        for places in by_topic.into_values() {
            let mut ranges = Vec::from_iter(places.values().map(|(_, place)| place.clone()));
            self.partitions.ask(&self.client, ranges.iter().collect()).await;
            let mut failure = self.partitions.remove_failed(&mut ranges);
            let isolation = self.of_ready.map_or(Isolation::Uncommitted, |(own, _)| own);
            let mut records =
                Records::with_isolation_of(&self.client.clone().with_isolation(isolation), ranges);
            loop {
                match records.next().await {
                    Ok(Some(found)) => {
                        note(&mut jobs[places[&key(&found.place())].0], found.record)
                    }
                    Err(error) if error.code() != ErrorCode::PermissionDenied => return Err(error),
                    Err(error) => {
                        failure = Some(error);
                        break;
                    }
                    Ok(None) => break,
                }
            }
            // Only their records tell which offsets are ready jobs.
            if self.of_ready.is_some() {
                self.failure = self.failure.take().or(failure);
            }
        }
        Ok(())
    }
}
