//! [`Known`]: what a queue says of its jobs in one state, without a read of any record.

use crate::choosing::Name;
use crate::ranges::{Offsets, length};
use dlog_client::v1::{Death, JobRange, JobState, LetterRange};
use dlog_client::{Admin, Error};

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
    pub(crate) deaths: Vec<Death>,
    /// For delayed jobs: the newest failed deliveries.
    pub(crate) failures: Vec<Death>,
    pub(crate) are_delayed: bool,
    /// For ready jobs: what their queue reads, and the longest delay that it allows.
    pub(crate) of_ready: Option<(dlog_client::Isolation, std::time::Duration)>,
    /// Whether there are more jobs than were asked for.
    pub has_more: bool,
    /// The dead jobs without a known reason that [`Known::find_newest`] has left out.
    pub(crate) left_out: u64,
    /// The number of jobs in topics that the caller may not see.
    pub hidden: u64,
    /// Whether the queue takes some of its delayed jobs for ready ones.
    pub(crate) has_unexamined: bool,
}

#[derive(Clone, Copy)]
struct Wanted<'a> {
    /// The number of jobs after which no further page is read.
    enough: u64,
    /// See [`Known::find_newest`].
    others_max: usize,
    /// If set, jobs without letters may be left out unless they are among these.
    named: Option<&'a Offsets>,
}

impl Wanted<'_> {
    const ALL: Self = Wanted { enough: u64::MAX, others_max: usize::MAX, named: None };
}

impl Known {
    /// It stops once it has `enough` jobs.
    pub async fn find(
        admin: &Admin,
        queue: &str,
        state: JobState,
        enough: u64,
    ) -> Result<Known, Error> {
        Known::read(admin, queue, state, Wanted { enough, ..Wanted::ALL }).await
    }

    /// The dead jobs whose deaths the queue remembers, and at least the newest `others_max` ranges
    /// of the others. It never holds many more.
    pub async fn find_newest(
        admin: &Admin,
        queue: &str,
        others_max: usize,
    ) -> Result<Known, Error> {
        Known::read(admin, queue, JobState::Dead, Wanted { others_max, ..Wanted::ALL }).await
    }

    /// The dead jobs with letters, and of the others at least those with these names.
    pub(crate) async fn find_named(
        admin: &Admin,
        queue: &str,
        names: &[Name],
    ) -> Result<Known, Error> {
        let named = Some(&Offsets::of_names(names));
        Known::read(admin, queue, JobState::Dead, Wanted { named, ..Wanted::ALL }).await
    }

    async fn read(
        admin: &Admin,
        queue: &str,
        state: JobState,
        wanted: Wanted<'_>,
    ) -> Result<Known, Error> {
        let mut known = Known { queue: queue.to_owned(), ..Known::default() };
        // Letters come first, since their jobs join the others when they expire.
        if state == JobState::Dead {
            known.find_letters(admin, wanted).await?;
        }
        let mut from = None;
        let mut count = 0;
        loop {
            let mut page = admin.page_of_jobs(queue, state, from).await?;
            if let Some(named) = wanted.named {
                page.next = page.next.map(|next| named.skip_to_wanted(&page.jobs, next));
            }
            count += page.jobs.iter().map(length).sum::<u64>();
            known.jobs.extend(page.jobs);
            (known.hidden, from) = (known.hidden + page.hidden, page.next);
            known.drop_older(wanted.others_max);
            if from.is_none() || count >= wanted.enough {
                known.has_more |= from.is_some();
                return Ok(known);
            }
        }
    }

    async fn find_letters(&mut self, admin: &Admin, wanted: Wanted<'_>) -> Result<(), Error> {
        let mut from = None;
        let mut tails = Vec::new();
        let mut tails_are_empty = false;
        let mut count = 0;
        loop {
            let page = admin.list_letters(&self.queue, from).await?;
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
            self.drop_older(wanted.others_max);
            if from.is_none() || count >= wanted.enough {
                self.has_more |= from.is_some();
                self.add_tails(tails, tails_are_empty);
                return Ok(());
            }
        }
    }

    fn add_tails(&mut self, tails: Vec<JobRange>, are_empty: bool) {
        // The first page has the tails, and a later one may have ranges that were counted in them
        // since.
        let mut offsets = Offsets::default();
        tails
            .iter()
            .for_each(|tail| offsets.insert(&tail.topic, tail.partition, tail.first..tail.end));
        self.counted.retain(|range| !offsets.has_first_of(range));
        self.unread.retain(|range| !offsets.has_first_of(range));
        if are_empty { self.empty_tails = tails } else { self.unread.extend(tails) }
    }

    /// The number of jobs in [`Known::ranges`].
    pub fn count(&self) -> u64 {
        self.ranges().map(length).sum()
    }

    /// The jobs that it knows without reading a letter.
    pub fn ranges(&self) -> impl Iterator<Item = &JobRange> {
        self.jobs.iter().chain(self.remembered.iter().filter_map(|range| range.jobs.as_ref()))
    }
}
