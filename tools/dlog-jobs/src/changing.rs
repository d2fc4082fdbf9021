//! [`Change`]: retries or discards dead and delayed jobs. A job whose record exists is retried in
//! place, so no other reader of its topic gets it again.

use crate::choosing::{Name, choose};
use crate::partitions::Partitions;
use crate::pass::{Kind, Pass};
use crate::ranges::{Offsets, inside, joined, length, pair};
use crate::records::Records;
use crate::{Delayed, Known, Plan};
use dlog_client::v1::{DeadJobsChange, JobRange, JobState, LetterChange, LetterRange};
use dlog_client::{Client, Error};
use std::collections::BTreeSet;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Goal {
    Retry,
    Discard,
    /// Gives up jobs that wait for a delivery, in place of dead ones.
    DiscardDelayed,
    /// Makes those due.
    RetryDelayed,
}

impl Goal {
    pub fn is_of_delayed(self) -> bool {
        matches!(self, Goal::DiscardDelayed | Goal::RetryDelayed)
    }
}

pub struct Change<'a> {
    pub client: &'a Client,
    pub queue: &'a str,
    /// The places of jobs, or of their letters. `None` stands for all.
    pub jobs: Option<&'a [Name]>,
    /// Only the jobs that have died for this reason.
    pub reason: Option<&'a str>,
    /// With the plan of a dry run, jobs that have died since stay as they are.
    pub plan: Option<&'a Plan>,
    pub goal: Goal,
    pub is_dry_run: bool,
    /// Whether a letter may go back to a compacted topic.
    pub overwrites: bool,
    /// With about so many ranges of delayed jobs, it stops early.
    pub ranges_max: usize,
    /// It is asked before each batch of letters.
    pub is_stopped: &'a (dyn Fn() -> bool + Sync),
}

/// What was done, or in a dry run would be.
#[derive(Debug, Default)]
pub struct Report {
    pub dry_run: bool,
    /// Retried for this queue alone.
    pub in_place: u64,
    /// Written to their topics again, from their letters.
    pub from_letters: u64,
    pub discarded: u64,
    /// The other groups and queues of those topics, which get these jobs again.
    pub other_readers: BTreeSet<String>,
    /// Why some jobs were left as they are; empty if none was.
    pub problems: Vec<String>,
    /// Whether it has stopped early; the same request goes on.
    pub interrupted: bool,
}

impl Report {
    pub fn count(&self) -> u64 {
        self.in_place + self.from_letters + self.discarded
    }
}

fn sum(ranges: &[LetterRange]) -> u64 {
    ranges.iter().filter_map(|range| range.letters.as_ref()).map(length).sum()
}

impl Change<'_> {
    /// Returns the jobs that it has looked at. After an error, `report` has what was done, and the
    /// change can be repeated.
    pub async fn run(&self, report: &mut Report) -> Result<Plan, Error> {
        report.dry_run = self.is_dry_run;
        let mut known = if self.goal.is_of_delayed() {
            let wanted = self.jobs.map_or(Delayed::First(self.ranges_max), Delayed::Named);
            let (known, left_out) = Known::find_delayed(self.client, self.queue, wanted).await?;
            report.problems.extend(left_out);
            known
        } else if let (Some(names), None) = (self.jobs, self.reason) {
            Known::find_named(&self.client.admin(), self.queue, names).await?
        } else {
            Known::find(&self.client.admin(), self.queue, JobState::Dead, u64::MAX).await?
        };
        if let Some(reason) = self.reason {
            report.problems.extend(known.keep_reason(reason));
            if known.count() == 0 {
                report.problems.push("no dead job has exactly this reason".to_owned());
            }
        }

        let includes_new = known.has_unexamined;
        if let Some(names) = self.jobs {
            known = choose(self, known, names, &mut report.problems).await?;
        } else if known.hidden > 0 {
            report.problems.push(format!(
                "{} jobs are left out, since this login may not see their topics",
                known.hidden
            ));
        }
        if let Some(plan) = self.plan {
            plan.restrict(&mut known);
        }
        if self.goal.is_of_delayed() {
            self.change_delayed(&known, includes_new, report).await?;
            return Ok(Plan::of(&known));
        }
        // This comes before any change, so that the letters of jobs that die again are left alone.
        let mut partitions = Partitions::default();
        let mut needed = Vec::new();
        if !self.discards() {
            needed.extend(known.ranges().chain(&known.counted));
        }
        needed.extend(&known.unread);
        partitions.ask(self.client, needed).await;
        let failure_of_unread = partitions.remove_failed(&mut known.unread);
        known.unread = known
            .unread
            .iter()
            .flat_map(|letters| inside(partitions.written.divide(letters)))
            .collect();
        let plan = Plan::of(&known);
        let mut gone = Vec::new();
        if self.discards() {
            self.discard(&mut known, report).await?;
        } else {
            gone = self.retry(&mut known, &partitions, report).await?;
            partitions.ask(self.client, gone.iter().collect()).await;
        }
        let failures = [&mut gone, &mut known.counted].map(|it| partitions.remove_failed(it));
        let failure = failures.into_iter().flatten().next().or(failure_of_unread);
        report
            .problems
            .extend(failure.iter().map(|error| format!("dead letters are left out: {error}")));

        let mut pass = Pass::new(self, report);
        pass.run(gone, Kind::Remembered).await?;
        pass.run(known.counted, Kind::Counted).await?;
        pass.run(known.unread, Kind::Unread).await?;
        pass.finish().await;
        Ok(plan)
    }

    pub(crate) fn discards(&self) -> bool {
        matches!(self.goal, Goal::Discard | Goal::DiscardDelayed)
    }

    async fn change_delayed(
        &self,
        known: &Known,
        includes_new: bool,
        report: &mut Report,
    ) -> Result<(), Error> {
        let admin = self.client.admin();
        // The queue's own ranges stay apart, since their number bounds the work of a request.
        let jobs = if includes_new { &joined(known.jobs.iter().cloned()) } else { &known.jobs };
        let count = if self.is_dry_run {
            known.count()
        } else if self.discards() {
            admin.discard_jobs(self.queue, jobs, includes_new).await?
        } else {
            admin.hurry_jobs(self.queue, jobs, includes_new).await?
        };
        if self.discards() {
            report.discarded += count;
        } else {
            report.in_place += count;
        }
        report.interrupted = known.has_more && count > 0;
        if let missed @ 1.. = known.count().saturating_sub(count) {
            report
                .problems
                .push(format!("{missed} jobs no longer waited, and may have been delivered"));
        }
        Ok(())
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

    /// Discards all that needs no read, and so also the counted letters that are lost.
    async fn discard(&self, known: &mut Known, report: &mut Report) -> Result<(), Error> {
        let changes = (DeadJobsChange::Discard, LetterChange::Discard);
        report.discarded += self.apply(changes, &known.jobs, &known.remembered).await?;
        let counted = Vec::from_iter(known.counted.drain(..).map(|letters| pair(letters, None)));
        report.discarded += self.apply(changes, &[], &counted).await?;
        Ok(())
    }

    /// Returns the letters of the jobs whose records are gone.
    async fn retry(
        &self,
        known: &mut Known,
        partitions: &Partitions,
        report: &mut Report,
    ) -> Result<Vec<JobRange>, Error> {
        let failure = known.ranges().find_map(|jobs| partitions.failure(jobs));
        if let Some(error) = failure {
            let has_failed = |jobs: &JobRange| partitions.failure(jobs).is_some();
            let count = known.ranges().filter(|jobs| has_failed(jobs)).map(length).sum::<u64>();
            report.problems.push(format!(
                "{count} dead jobs are left, since their partitions didn't answer: {error}"
            ));
            known.jobs.retain(|jobs| !has_failed(jobs));
            known.remembered.retain(|range| !range.jobs.as_ref().is_some_and(has_failed));
        }
        let present = self.present(known, partitions).await?;
        let ([mut jobs, mut lost], [mut letters, mut gone]) = Default::default();
        known.jobs.iter().for_each(|range| extend([&mut jobs, &mut lost], present.divide(range)));
        known
            .remembered
            .iter()
            .for_each(|range| extend([&mut letters, &mut gone], present.divide_letters(range)));
        report.in_place +=
            self.apply((DeadJobsChange::Retry, LetterChange::Retry), &jobs, &letters).await?;
        if let count @ 1.. = lost.iter().map(length).sum::<u64>() {
            report.problems.push(format!(
                "{count} dead jobs have lost their records, and have no letters; discard them"
            ));
        }
        Ok(gone.into_iter().filter_map(|range| range.letters).collect())
    }

    /// The offsets that still have the records of these jobs. Compacted ones have to be read.
    async fn present(&self, known: &Known, partitions: &Partitions) -> Result<Offsets, Error> {
        let mut present = partitions.intact.clone();
        let doubtful = Vec::from_iter(
            known.ranges().flat_map(|jobs| inside(partitions.compacted.divide(jobs))),
        );
        let mut records = Records::new(self.client, doubtful);
        while let Some(found) = records.next().await? {
            let JobRange { topic, partition, first, end, .. } = found.place();
            present.insert(&topic, partition, first..end);
        }
        Ok(present)
    }
}

fn extend<T>(lists: [&mut Vec<T>; 2], parts: [Vec<T>; 2]) {
    lists.into_iter().zip(parts).for_each(|(list, parts)| list.extend(parts));
}
