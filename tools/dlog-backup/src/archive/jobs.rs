//! [`JobsFile`]: a queue's jobs in one partition, as a backup has them.

use dlog_client::v1::{JobRange, SavedJobs, SavedState};
use dlog_client::{Admin, Error, ErrorCode};
use dlog_protocol::message;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::Range;

/// By topic and partition.
pub type JobFiles = BTreeMap<(String, u32), JobsFile>;

/// The offsets below `next` that are in no range are finished.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
pub struct JobsFile {
    /// The first offset that was never handed out.
    pub next: u64,
    /// By offset.
    pub ranges: Vec<RangeFile>,
}

/// As [`SavedJobs`].
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
pub struct RangeFile {
    pub first: u64,
    pub end: u64,
    #[serde(default, skip_serializing_if = "is_default")]
    pub state: StateInFile,
    #[serde(default, skip_serializing_if = "is_default")]
    pub deliveries: u32,
    #[serde(default, skip_serializing_if = "is_default")]
    pub until_ms: i64,
    #[serde(default, skip_serializing_if = "is_default")]
    pub delay_ms: u64,
    #[serde(default, skip_serializing_if = "is_default")]
    pub reason: String,
    #[serde(default, skip_serializing_if = "is_default")]
    pub hurried: bool,
}

#[derive(Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub enum StateInFile {
    #[default]
    Waiting,
    Dying,
    Dead,
    Finished,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// `None` if the queue is gone.
pub async fn read(admin: &Admin, queue: &str) -> Result<Option<JobFiles>, Error> {
    let mut all = JobFiles::new();
    let mut from = None;
    loop {
        let page = match admin.save_jobs(queue, from).await {
            Err(error)
                if matches!(error.code(), ErrorCode::UnknownGroup | ErrorCode::GroupInUse) =>
            {
                return Ok(None);
            }
            page => page?,
        };
        for mut saved in page.ranges {
            let jobs = saved.jobs.take().unwrap_or_default();
            all.entry((jobs.topic.clone(), jobs.partition)).or_default().add(&jobs, saved);
        }
        from = page.next;
        if from.is_none() {
            return Ok(Some(all));
        }
    }
}

impl JobsFile {
    /// That of a backup which has only the start, and the dead jobs.
    pub fn of_start(start: u64, dead: &[[u64; 2]]) -> JobsFile {
        let range = |&[first, end]: &[u64; 2]| RangeFile {
            first,
            end,
            state: StateInFile::Dead,
            ..RangeFile::default()
        };
        let mut file = JobsFile { next: start, ranges: dead.iter().map(range).collect() };
        file.end_at(start);
        file
    }

    fn add(&mut self, jobs: &JobRange, saved: SavedJobs) {
        let state = match saved.state() {
            SavedState::New => return self.end_at(jobs.first),
            SavedState::Dying => StateInFile::Dying,
            SavedState::Dead => StateInFile::Dead,
            SavedState::Finished => StateInFile::Finished,
            // A job of an unknown state is not lost.
            _ => StateInFile::Waiting,
        };
        let SavedJobs { until_ms, delay_ms, reason, hurried, .. } = saved;
        let JobRange { first, end, deliveries, .. } = *jobs;
        let deliveries = deliveries.unwrap_or(0);
        self.ranges.push(RangeFile {
            first,
            end,
            state,
            deliveries,
            until_ms,
            delay_ms,
            reason,
            hurried,
        });
        self.next = end;
    }

    /// Makes all jobs from `next` on new ones.
    pub fn end_at(&mut self, next: u64) {
        self.next = next;
        self.ranges.iter_mut().for_each(|range| range.end = range.end.min(next));
        self.ranges.retain(|range| range.first < range.end);
    }

    fn unfinished(&self) -> impl Iterator<Item = &RangeFile> {
        self.ranges
            .iter()
            .filter(|range| matches!(range.state, StateInFile::Waiting | StateInFile::Dying))
    }

    /// The first unfinished offset.
    pub fn start(&self) -> u64 {
        self.unfinished().next().map_or(self.next, |range| range.first)
    }

    /// The most finished jobs after it.
    pub fn finished(&self) -> u64 {
        let unfinished = self.unfinished().map(|range| range.end - range.first).sum::<u64>();
        self.next - self.start() - unfinished
    }

    pub fn dead(&self) -> Vec<[u64; 2]> {
        let dead = self.ranges.iter().filter(|range| range.state == StateInFile::Dead);
        dead.map(|range| [range.first, range.end]).collect()
    }

    /// Adds ranges for the finished jobs, which a queue may have from an earlier backup.
    pub fn name_finished(&mut self) {
        let finished = |first, end| {
            (first < end).then(|| RangeFile {
                first,
                end,
                state: StateInFile::Finished,
                ..RangeFile::default()
            })
        };
        let mut first = 0;
        for range in std::mem::take(&mut self.ranges) {
            self.ranges.extend(finished(first, range.first));
            first = range.end;
            self.ranges.push(range);
        }
        self.ranges.extend(finished(first, self.next));
    }

    /// The finished jobs that stay so, even if a worker has touched them since an earlier restore.
    /// Those with letters may have been retried there. Call [`JobsFile::name_finished`] first.
    pub fn final_messages(
        &self,
        place: &JobRange,
        mut lettered: Vec<Range<u64>>,
    ) -> Vec<SavedJobs> {
        lettered.sort_unstable_by_key(|jobs| jobs.start);
        let mut parts = Vec::new();
        for range in self.ranges.iter().filter(|range| range.state == StateInFile::Finished) {
            let mut first = range.first;
            let later = &lettered[lettered.partition_point(|jobs| jobs.end <= first)..];
            for jobs in later.iter().take_while(|jobs| jobs.start < range.end) {
                parts.push(first..jobs.start);
                first = first.max(jobs.end);
            }
            parts.push(first..range.end);
        }
        let message = |Range { start: first, end }| {
            message!(SavedJobs {
                jobs: Some(JobRange { first, end, deliveries: Some(0), ..place.clone() }),
                state: SavedState::Finished.into(),
                is_final: true,
            })
        };
        parts.into_iter().filter(|part| !part.is_empty()).map(message).collect()
    }

    /// What a restore sends for it. `place` names the partition.
    pub fn into_messages(self, place: &JobRange) -> Vec<SavedJobs> {
        let message = |range: RangeFile| {
            let state = match range.state {
                StateInFile::Waiting => SavedState::Waiting,
                StateInFile::Dying => SavedState::Dying,
                StateInFile::Dead => SavedState::Dead,
                StateInFile::Finished => SavedState::Finished,
            };
            let RangeFile { first, end, deliveries, .. } = range;
            message!(SavedJobs {
                jobs: Some(JobRange { first, end, deliveries: Some(deliveries), ..place.clone() }),
                state: state.into(),
                until_ms: range.until_ms,
                delay_ms: range.delay_ms,
                reason: range.reason,
                hurried: range.hurried,
            })
        };
        let new = JobRange { first: self.next, end: self.next, ..place.clone() };
        let new =
            message!(SavedJobs { jobs: Some(new), state: SavedState::New.into(), is_final: true });
        self.ranges.into_iter().map(message).chain([new]).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seek_back_between_two_pages_ends_the_ranges_of_the_first() {
        let mut file = JobsFile::default();
        for (first, end, state) in [
            (1, 2, SavedState::Dead),
            (4, 9, SavedState::Waiting),
            (20, 21, SavedState::Waiting),
            (6, 6, SavedState::New),
        ] {
            let jobs = JobRange { first, end, ..JobRange::default() };
            file.add(&jobs, message!(SavedJobs { state: state.into() }));
        }
        let ranges = Vec::from_iter(file.ranges.iter().map(|range| range.first..range.end));
        assert_eq!((ranges, file.next), (vec![1..2, 4..6], 6));
        assert_eq!((file.start(), file.finished(), file.dead()), (4, 0, vec![[1, 2]]));
    }
}
