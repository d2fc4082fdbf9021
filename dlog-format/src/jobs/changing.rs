//! [`Change`]: retries or discards dead jobs. A job whose record exists is retried in place, so no
//! other reader of its topic gets it again.

use super::letters::{Meant, Pass};
use super::ranges::Offsets;
use super::records::Records;
use super::{Known, length};
use dlog_client::v1::{DeadJobsChange, JobRange, JobState, LetterChange, LetterRange};
use dlog_client::{Client, Error, ErrorCode, OffsetsQuery};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use utoipa::ToSchema;

pub struct Change<'a> {
    pub client: &'a Client,
    pub queue: &'a str,
    /// Topics, partitions and offsets. `None` stands for all dead jobs.
    pub jobs: Option<&'a [(String, u32, u64)]>,
    pub discards: bool,
    pub is_dry_run: bool,
    /// Whether a letter may go back to a compacted topic.
    pub overwrites: bool,
    /// It is asked before each batch of letters.
    pub is_stopped: &'a (dyn Fn() -> bool + Sync),
}

/// What was done, or in a dry run would be
#[derive(Debug, Default, Serialize, ToSchema)]
#[schema(as = DeadJobsReport)]
pub struct Report {
    pub dry_run: bool,
    /// Retried for this queue alone
    pub in_place: u64,
    /// Written to their topics again, from their letters
    pub from_letters: u64,
    pub discarded: u64,
    /// The other groups and queues of those topics, which get these jobs again
    pub other_readers: BTreeSet<String>,
    /// Why some jobs were left as they are; empty if none was
    pub problems: Vec<String>,
    /// Whether it has stopped early; the same request goes on
    pub interrupted: bool,
}

impl Report {
    pub fn count(&self) -> u64 {
        self.in_place + self.from_letters + self.discarded
    }
}

fn sum(ranges: &[LetterRange]) -> u64 {
    ranges.iter().filter_map(|range| range.jobs.as_ref()).map(length).sum()
}

impl Change<'_> {
    /// After an error, `report` has what was done, and the change can be repeated.
    pub async fn run(&self, report: &mut Report) -> Result<(), Error> {
        report.dry_run = self.is_dry_run;
        let ends = self.ends_of_letters().await?;
        let mut known = Known::find(&self.client.admin(), self.queue, JobState::Dead, u64::MAX).await?;
        known.unread = known.unread.iter().flat_map(|letters| inside(ends.divide(letters))).collect();
        let chosen = self.chosen();
        if let Some(chosen) = &chosen {
            known.jobs = known.jobs.iter().flat_map(|jobs| inside(chosen.divide(jobs))).collect();
            known.remembered = known.remembered.iter().flat_map(|range| inside(chosen.divide_letters(range))).collect();
        } else if known.hidden > 0 {
            report
                .problems
                .push(format!("{} jobs are left out, since this login may not see their topics", known.hidden));
        }
        let wanted = self.jobs.map(|jobs| BTreeSet::from_iter(jobs).len() as u64);
        let mut found = known.ranges().map(length).sum::<u64>();
        let gone = if self.discards { self.discard(&known, report).await? } else { self.retry(&known, report).await? };
        let mut pass = Pass::new(self, known.old_topic.take(), report);
        pass.send(gone.into_iter().filter_map(|range| range.letters).collect(), Meant::Remembered).await?;
        if wanted.is_none_or(|wanted| found < wanted) {
            found += pass.send(known.unread, chosen.as_ref().map_or(Meant::All, Meant::Chosen)).await?;
        }
        pass.finish().await;
        if let Some(missing @ 1..) = wanted.map(|wanted| wanted.saturating_sub(found)) {
            report.problems.push(format!("{missing} of these jobs are not dead"));
        }
        Ok(())
    }

    /// The offsets of the letters that exist by now. The queue may remember later ones without this
    /// change knowing, such as those of retried jobs that die again. So those are left alone.
    async fn ends_of_letters(&self) -> Result<Offsets, Error> {
        let (admin, mut ends) = (self.client.admin(), Offsets::default());
        let unread = Known::find(&admin, self.queue, JobState::Dead, 0).await?.unread;
        for topic in BTreeSet::from_iter(unread.iter().map(|it| &it.topic).filter(|topic| !topic.is_empty())) {
            match admin.offsets(topic, &[], OffsetsQuery::default()).await {
                Ok(all) => all.iter().for_each(|it| ends.insert(topic, it.partition, 0..it.high_watermark)),
                Err(error) if error.code() == ErrorCode::UnknownTopic => {}
                // Their reading fails too, and is reported.
                Err(error) if error.code() == ErrorCode::PermissionDenied => {
                    unread
                        .iter()
                        .filter(|it| it.topic == *topic)
                        .for_each(|it| ends.insert(topic, it.partition, 0..u64::MAX));
                }
                Err(error) => return Err(error),
            }
        }
        Ok(ends)
    }

    fn chosen(&self) -> Option<Offsets> {
        let mut chosen = Offsets::default();
        self.jobs?
            .iter()
            .for_each(|(topic, partition, at)| chosen.insert(topic, *partition, *at..at.saturating_add(1)));
        Some(chosen)
    }

    async fn apply(
        &self,
        changes: (DeadJobsChange, LetterChange),
        jobs: &[JobRange],
        letters: &[LetterRange],
    ) -> Result<u64, Error> {
        if self.is_dry_run {
            return Ok(jobs.iter().map(length).sum::<u64>() + sum(letters));
        }
        let admin = self.client.admin();
        let changed = admin.change_dead_jobs(self.queue, changes.0, jobs).await?;
        Ok(changed + admin.change_letters(self.queue, changes.1, letters).await?.changed)
    }

    async fn discard(&self, known: &Known, report: &mut Report) -> Result<Vec<LetterRange>, Error> {
        report.discarded +=
            self.apply((DeadJobsChange::Discard, LetterChange::Discard), &known.jobs, &known.remembered).await?;
        Ok(Vec::new())
    }

    /// Returns the letters of the jobs whose records are gone.
    async fn retry(&self, known: &Known, report: &mut Report) -> Result<Vec<LetterRange>, Error> {
        let present = self.present(known).await?;
        let ([mut jobs, mut lost], [mut letters, mut gone]) = Default::default();
        known.jobs.iter().for_each(|range| extend([&mut jobs, &mut lost], present.divide(range)));
        known.remembered.iter().for_each(|range| extend([&mut letters, &mut gone], present.divide_letters(range)));
        report.in_place += self.apply((DeadJobsChange::Retry, LetterChange::Retry), &jobs, &letters).await?;
        if let count @ 1.. = lost.iter().map(length).sum::<u64>() {
            report
                .problems
                .push(format!("{count} dead jobs have lost their records, and have no letters; discard them"));
        }
        Ok(gone)
    }

    /// The offsets that still have the records of these jobs. Compacted ones have to be read.
    async fn present(&self, known: &Known) -> Result<Offsets, Error> {
        let (admin, mut present, mut compacted) = (self.client.admin(), Offsets::default(), Offsets::default());
        let mut partitions = BTreeMap::<&str, BTreeSet<u32>>::new();
        for jobs in known.ranges().filter(|jobs| !jobs.topic.is_empty()) {
            partitions.entry(&jobs.topic).or_default().insert(jobs.partition);
        }
        for (topic, partitions) in partitions {
            let all = match admin.offsets(topic, &Vec::from_iter(partitions), OffsetsQuery::default()).await {
                Err(error) if error.code() == ErrorCode::UnknownTopic => continue,
                all => all?,
            };
            for one in all {
                compacted.insert(topic, one.partition, one.log_start..one.compacted_to);
                present.insert(topic, one.partition, one.log_start.max(one.compacted_to)..u64::MAX);
            }
        }
        let doubtful = Vec::from_iter(known.ranges().flat_map(|jobs| inside(compacted.divide(jobs))));
        let mut records = Records::new(self.client, doubtful);
        while let Some(found) = records.next().await? {
            let JobRange { topic, partition, first, end, .. } = found.place();
            present.insert(&topic, partition, first..end);
        }
        Ok(present)
    }
}

fn inside<T>([inside, _]: [Vec<T>; 2]) -> Vec<T> {
    inside
}

fn extend<T>(lists: [&mut Vec<T>; 2], parts: [Vec<T>; 2]) {
    lists.into_iter().zip(parts).for_each(|(list, parts)| list.extend(parts));
}
