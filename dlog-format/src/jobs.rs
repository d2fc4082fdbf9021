//! Lists, retries and discards the jobs of a queue, for its commands and for HTTP.
//!
//! A dead job is one of three kinds. The queue keeps it without a letter, or remembers it with its
//! letter, or knows only the offsets of a dead-letter topic at which such letters are or may be.

mod bookkeeping;
mod changing;
mod choosing;
mod letters;
mod listing;
mod partitions;
mod plan;
mod ranges;
mod records;

pub use bookkeeping::{delete_group, without_bookkeeping};
pub use changing::{Change, Report};
pub use letters::compacts;
pub use listing::{Job, Jobs};
pub use plan::Plan;
pub use ranges::{follows, pair};

use dlog_client::v1::{Death, JobRange, JobState, LetterRange};
use dlog_client::{Admin, Error, ErrorCode, Offset};
use dlog_core::queue::progress_of;
use ranges::Offsets;

/// What a queue knows of its jobs in one state.
#[derive(Default)]
pub struct Known {
    pub queue: String,
    /// For dead jobs, those without letters.
    pub jobs: Vec<JobRange>,
    pub remembered: Vec<LetterRange>,
    /// Letters of the queue whose jobs it doesn't remember.
    pub counted: Vec<JobRange>,
    /// The offsets that may have further ones, among those of other queues.
    pub unread: Vec<JobRange>,
    /// The ends of partitions that can only have the letters of dying jobs, and repeated copies.
    pub empty_tails: Vec<JobRange>,
    deaths: Vec<Death>,
    /// The number of jobs in topics that the caller may not see.
    pub hidden: u64,
    /// Below level 8: the dead-letter topic. A second queue then says which letters were sent back.
    old_topic: Option<String>,
}

pub(crate) fn length(range: &JobRange) -> u64 {
    range.end - range.first
}

/// Reads the name of a job.
pub fn place(text: &str) -> Result<(String, u32, u64), String> {
    let [topic, partition, offset] = Vec::from_iter(text.split([':', '/']))[..] else {
        return Err("write TOPIC:PARTITION:OFFSET, like uploads:0:17".to_owned());
    };
    let numbers = partition.parse().ok().zip(offset.parse().ok());
    let (partition, offset) = numbers.ok_or("the partition and the offset are numbers")?;
    Ok((topic.to_owned(), partition, offset))
}

impl Known {
    /// It stops once it has `enough` jobs.
    pub async fn find(admin: &Admin, queue: &str, state: JobState, enough: u64) -> Result<Known, Error> {
        let mut known = Known { queue: queue.to_owned(), ..Known::default() };
        // Letters come first, since their jobs join the others when they expire.
        let has_letters = state == JobState::Dead && known.find_letters(admin, enough).await?;
        let (mut from, mut count) = (None, 0);
        loop {
            let page = match admin.page_of_jobs(queue, state, from).await {
                Err(error) if error.code() == ErrorCode::Unsupported && has_letters => return Ok(known),
                page => page?,
            };
            count += page.jobs.iter().map(length).sum::<u64>();
            known.jobs.extend(page.jobs);
            (known.hidden, from) = (known.hidden + page.hidden, page.next);
            if from.is_none() || count >= enough {
                return Ok(known);
            }
        }
    }

    /// Returns whether the queue can have letters.
    async fn find_letters(&mut self, admin: &Admin, enough: u64) -> Result<bool, Error> {
        let (mut from, mut tails, mut tails_are_empty, mut count) = (None, Vec::new(), false, 0);
        loop {
            let page = match admin.list_letters(&self.queue, from).await {
                Err(error) if error.code() == ErrorCode::Unsupported => return self.find_old_letters(admin).await,
                page => page?,
            };
            tails.extend(page.tails);
            tails_are_empty |= page.tails_are_empty;
            for range in page.ranges {
                count += range.jobs.as_ref().map_or(0, length);
                match range.jobs {
                    Some(_) => self.remembered.push(range),
                    None if range.counted => self.counted.extend(range.letters),
                    None => self.unread.extend(range.letters),
                }
            }
            self.deaths.extend(page.deaths);
            (self.hidden, from) = (self.hidden + page.hidden, page.next);
            if from.is_none() || count >= enough {
                self.add_tails(tails, tails_are_empty);
                return Ok(true);
            }
        }
    }

    fn add_tails(&mut self, tails: Vec<JobRange>, are_empty: bool) {
        // The first page has the tails, and a later one may have ranges that were counted in them since.
        let mut offsets = Offsets::default();
        tails.iter().for_each(|tail| offsets.insert(&tail.topic, tail.partition, tail.first..tail.end));
        self.counted.retain(|range| !offsets.has_first_of(range));
        self.unread.retain(|range| !offsets.has_first_of(range));
        if are_empty { self.empty_tails = tails } else { self.unread.extend(tails) }
    }

    async fn find_old_letters(&mut self, admin: &Admin) -> Result<bool, Error> {
        let Some(topic) = admin.describe_queue(&self.queue).await?.dead_letter else { return Ok(false) };
        let progress = match admin.describe_queue(&progress_of(&self.queue)).await {
            Err(error) if error.code() == ErrorCode::UnknownGroup => Vec::new(),
            described => described?.partitions,
        };
        let count = match admin.refresh_topic(&topic, std::time::Duration::ZERO).await {
            Err(error) if error.code() == ErrorCode::UnknownTopic => return Ok(true),
            count => count?,
        };
        let topic_id = admin.topic_id(&topic).await?.0;
        for partition in 0..count {
            let first =
                progress.iter().find(|it| it.topic == topic && it.partition == partition).map_or(0, |it| it.start.0);
            self.unread.push(JobRange {
                topic: topic.clone(),
                topic_id,
                partition,
                first,
                end: Offset::MAX.0,
                ..JobRange::default()
            });
        }
        self.old_topic = Some(topic);
        Ok(true)
    }

    /// The jobs that it knows without reading a letter.
    pub fn ranges(&self) -> impl Iterator<Item = &JobRange> {
        self.jobs.iter().chain(self.remembered.iter().filter_map(|range| range.jobs.as_ref()))
    }
}
