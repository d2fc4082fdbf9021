//! Matches a queue's dead jobs with the reasons of its newest deaths.

use crate::Known;
use crate::ranges::{Offsets, length, pair, part};
use dlog_client::v1::{Death, JobRange};
use dlog_core::text::escape;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Range;

/// Neighbouring jobs, with their letters if they have any.
#[derive(Clone, Debug, PartialEq)]
pub struct Neighbours {
    pub jobs: JobRange,
    pub letters: Option<JobRange>,
}

impl Neighbours {
    /// The jobs at these offsets.
    pub fn part(&self, offsets: Range<u64>) -> Neighbours {
        let own_letters = |letters: &JobRange| {
            let letter_of = |job: u64| letters.first + (job - self.jobs.first);
            part(letters, letter_of(offsets.start)..letter_of(offsets.end))
        };
        Neighbours {
            letters: self.letters.as_ref().map(own_letters),
            jobs: part(&self.jobs, offsets),
        }
    }
}

/// How many dead jobs have each reason.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Reasons {
    /// The most frequent comes first.
    pub counts: Vec<(String, u64)>,
    /// The jobs whose reasons the queue doesn't have. A letter still has that of its job.
    pub without: u64,
}

/// A queue's dead jobs, the newest first.
struct Matched<'a> {
    with_death: Vec<(Neighbours, &'a Death)>,
    /// The time of their deaths is unknown, so higher offsets count as newer.
    others: Vec<Neighbours>,
}

/// Takes out all but the `count` ranges with the highest `offset`. One without an offset stays.
fn split_older<T>(ranges: &mut Vec<T>, count: usize, offset: impl Fn(&T) -> Option<u64>) -> Vec<T> {
    ranges.sort_by_cached_key(|range| offset(range).map(Reverse));
    let staying = ranges.partition_point(|range| offset(range).is_none());
    ranges.split_off(ranges.len().min(staying + count))
}

impl Known {
    /// The jobs that it knows without reading a letter, by their places.
    pub(crate) fn neighbours(&self) -> impl Iterator<Item = Neighbours> {
        let without_letters =
            self.jobs.iter().map(|jobs| Neighbours { jobs: jobs.clone(), letters: None });
        let remembered = self.remembered.iter().cloned();
        without_letters.chain(
            remembered.filter_map(|it| Some(Neighbours { jobs: it.jobs?, letters: it.letters })),
        )
    }

    /// The same jobs, the newest first.
    pub(crate) fn newest_first(&self) -> impl Iterator<Item = Neighbours> {
        let Matched { with_death, others } = self.matched();
        with_death.into_iter().map(|(found, _)| found).chain(others)
    }

    pub fn reasons(&self) -> Reasons {
        let Matched { with_death, others } = self.matched();
        let mut by_reason = BTreeMap::<String, u64>::new();
        for (found, death) in with_death {
            *by_reason.entry(death.reason.clone()).or_default() += length(&found.jobs);
        }
        let mut counts = Vec::from_iter(by_reason);
        counts.sort_by_key(|(_, count)| Reverse(*count));
        let others = others.iter().map(|it| &it.jobs).chain(&self.counted);
        Reasons { counts, without: self.left_out + others.map(length).sum::<u64>() }
    }

    /// Keeps the jobs with deaths, and of each other kind the first `others_max` ranges that
    /// [`Known::newest_first`] would give.
    pub(crate) fn drop_older(&mut self, others_max: usize) {
        let counts = [self.jobs.len(), self.remembered.len(), self.counted.len()];
        if counts.into_iter().all(|count| count <= others_max) {
            return;
        }
        let died = Offsets::of_union(self.deaths.iter().filter_map(|death| death.jobs.as_ref()));
        let jobs = split_older(&mut self.jobs, others_max, |jobs| {
            (!died.has_any_of(jobs)).then_some(jobs.first)
        });
        let remembered = split_older(&mut self.remembered, others_max, |range| {
            let has_death = range.jobs.as_ref().is_some_and(|jobs| died.has_any_of(jobs));
            if has_death { None } else { range.letters.as_ref().map(|letters| letters.first) }
        });
        let counted = self.counted.split_off(others_max.min(self.counted.len()));
        let dropped = jobs.iter().chain(remembered.iter().flat_map(|it| &it.jobs)).chain(&counted);
        self.left_out += dropped.map(length).sum::<u64>();
        self.has_more |= self.left_out > 0;
    }

    /// Leaves only the jobs that have died for this reason. Says what it has left out without
    /// knowing.
    pub fn keep_reason(&mut self, reason: &str) -> Option<String> {
        let without = self.reasons().without;
        let has_unread = !self.unread.is_empty();
        // A table shows a reason with its control characters escaped.
        let has_it = |death: &Death| death.reason == reason || escape(&death.reason) == reason;
        let of_reason = self.matched().with_death.into_iter().filter(|(_, death)| has_it(death));
        let kept = Vec::from_iter(of_reason.map(|(found, _)| found));
        (self.jobs, self.remembered, self.counted, self.unread) = Default::default();
        for Neighbours { jobs, letters } in kept {
            match letters {
                Some(letters) => self.remembered.push(pair(letters, Some(jobs))),
                None => self.jobs.push(jobs),
            }
        }
        match (without, has_unread) {
            (0, false) => None,
            (0, true) => {
                Some("the jobs that the queue knows only by their letters are left out".to_owned())
            }
            _ => Some(format!(
                "{without} dead jobs are left out, since the queue doesn't have their reasons"
            )),
        }
    }

    fn matched(&self) -> Matched<'_> {
        let key = |jobs: &JobRange, offset: u64| (jobs.topic_id, jobs.partition, offset);
        let mut left = BTreeMap::new();
        let mut with_death = Vec::new();
        let mut others = Vec::new();
        for found in self.neighbours() {
            others.extend(left.insert(key(&found.jobs, found.jobs.first), found));
        }
        // A job that was retried may have several deaths. The newest takes it, and comes first.
        for death in &self.deaths {
            let Some(died) = &death.jobs else { continue };
            let before_end = left.range(key(died, 0)..key(died, died.end)).rev();
            let overlapping = before_end.take_while(|(_, found)| found.jobs.end > died.first);
            for (place, whole) in
                Vec::from_iter(overlapping.map(|(place, found)| (*place, found.clone())))
            {
                left.remove(&place);
                let offsets = whole.jobs.first.max(died.first)..whole.jobs.end.min(died.end);
                for rest in [whole.jobs.first..offsets.start, offsets.end..whole.jobs.end] {
                    if !rest.is_empty() {
                        left.insert(key(died, rest.start), whole.part(rest));
                    }
                }
                with_death.push((whole.part(offsets), death));
            }
        }
        others.extend(left.into_values());
        others.sort_by_key(|found| Reverse(found.letters.as_ref().unwrap_or(&found.jobs).first));
        Matched { with_death, others }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_protocol::message;

    fn range(topic_id: u64, offsets: Range<u64>) -> JobRange {
        JobRange { topic_id, first: offsets.start, end: offsets.end, ..JobRange::default() }
    }

    /// Job 3 has died twice, 6 was retried, and the reasons of 0, 1 and 21 are gone.
    fn known() -> Known {
        let deaths = [(3..4, "again"), (20..21, "down"), (2..7, "down")];
        let death = |(offsets, reason): (_, &str)| {
            message!(Death { jobs: Some(range(1, offsets)), reason: reason.into() })
        };
        Known {
            jobs: vec![range(1, 0..6)],
            remembered: vec![pair(range(9, 70..72), Some(range(1, 20..22)))],
            counted: vec![range(9, 0..10)],
            deaths: deaths.map(death).into(),
            ..Known::default()
        }
    }

    #[test]
    fn each_dead_job_counts_once_by_its_newest_death() {
        let counts = vec![("down".to_owned(), 4), ("again".to_owned(), 1)];
        assert_eq!(known().reasons(), Reasons { counts, without: 13 });
        let order = Vec::from_iter(known().newest_first().map(|it| it.jobs.first..it.jobs.end));
        assert_eq!(order, [3..4, 20..21, 4..6, 2..3, 21..22, 0..2]);
    }

    #[test]
    fn dropping_older_ranges_changes_neither_the_newest_nor_the_counts() {
        let with_older = || {
            let mut known = known();
            known.jobs.extend((50..100).map(|number| range(2, 2 * number..2 * number + 1)));
            known
        };
        let newest = |known: &Known| Vec::from_iter(known.newest_first().take(6).map(|it| it.jobs));
        let mut kept = with_older();
        kept.drop_older(5);
        assert_eq!((kept.jobs.len(), kept.has_more), (6, true));
        assert_eq!(
            (newest(&kept), kept.reasons()),
            (newest(&with_older()), with_older().reasons())
        );
    }

    #[test]
    fn a_choice_by_reason_tells_of_the_jobs_without_one() {
        let mut known = known();
        assert!(known.keep_reason("down").is_some_and(|text| text.starts_with("13 dead jobs")));
        assert_eq!(known.jobs, [range(1, 4..6), range(1, 2..3)]);
        assert_eq!(known.remembered, [pair(range(9, 70..71), Some(range(1, 20..21)))]);
        assert_eq!(known.keep_reason("down"), None);
    }
}
