//! [`Offsets`]: a set of places in topics, which divides ranges of jobs.

use dlog_client::v1::{JobRange, LetterRange};
use dlog_protocol::message;
use std::collections::BTreeMap;
use std::ops::Range;

/// By topic's name, partition and first offset: the end. No ranges overlap.
#[derive(Clone, Debug, Default)]
pub struct Offsets(BTreeMap<String, BTreeMap<(u32, u64), u64>>);

impl Offsets {
    pub fn of_names(names: &[(String, u32, u64)]) -> Offsets {
        let mut named = Offsets::default();
        names.iter().for_each(|(topic, partition, at)| {
            named.insert(topic, *partition, *at..at.saturating_add(1))
        });
        named
    }

    /// The offsets of ranges that may overlap.
    pub fn of_union<'a>(ranges: impl Iterator<Item = &'a JobRange>) -> Offsets {
        let mut union = Offsets::default();
        for range in ranges {
            let [_, new] = union.divide(range);
            new.iter().for_each(|it| union.insert(&it.topic, it.partition, it.first..it.end));
        }
        union
    }

    pub fn insert(&mut self, topic: &str, partition: u32, offsets: Range<u64>) {
        if !offsets.is_empty() {
            self.0
                .entry(topic.to_owned())
                .or_default()
                .insert((partition, offsets.start), offsets.end);
        }
    }

    pub fn contains(&self, topic: &str, partition: u32, offset: u64) -> bool {
        let before =
            self.0.get(topic).and_then(|ranges| ranges.range(..=(partition, offset)).next_back());
        before.is_some_and(|((own, _), end)| *own == partition && offset < *end)
    }

    pub fn has_first_of(&self, range: &JobRange) -> bool {
        self.contains(&range.topic, range.partition, range.first)
    }

    /// Whether the range has an offset of the set.
    pub fn has_any_of(&self, range: &JobRange) -> bool {
        let before_end = (range.partition, 0)..(range.partition, range.end);
        let last = self.0.get(&range.topic).and_then(|ranges| ranges.range(before_end).next_back());
        last.is_some_and(|(_, end)| *end > range.first)
    }

    /// Where a list of jobs goes on after `page`, if only those of the set are wanted. The list's
    /// own `next` has no topic's name.
    pub fn skip_to_wanted(&self, page: &[JobRange], next: JobRange) -> JobRange {
        let Some(last) = page.last().filter(|last| last.topic_id == next.topic_id) else {
            return next;
        };
        let rest = JobRange { topic: last.topic.clone(), end: u64::MAX, ..next };
        let [wanted, _] = self.divide(&rest);
        match wanted.into_iter().next() {
            Some(wanted) => wanted,
            None => JobRange { partition: rest.partition + 1, first: 0, ..rest },
        }
    }

    /// The parts of a range that are in the set, and the others.
    pub fn divide(&self, jobs: &JobRange) -> [Vec<JobRange>; 2] {
        let mut inside = Vec::new();
        let mut outside = Vec::new();
        let mut next = jobs.first;
        if let Some(ranges) = self.0.get(&jobs.topic) {
            let before =
                ranges.range((jobs.partition, 0)..(jobs.partition, jobs.first)).next_back();
            for ((_, first), end) in before
                .into_iter()
                .chain(ranges.range((jobs.partition, jobs.first)..(jobs.partition, jobs.end)))
            {
                let part = next.max(*first)..jobs.end.min(*end);
                if !part.is_empty() {
                    outside.push(next..part.start);
                    next = part.end;
                    inside.push(part);
                }
            }
        }
        outside.push(next..jobs.end);
        [inside, outside].map(|parts| {
            parts.into_iter().filter(|it| !it.is_empty()).map(|it| part(jobs, it)).collect()
        })
    }

    /// The same for letters, by their jobs.
    pub fn divide_letters(&self, range: &LetterRange) -> [Vec<LetterRange>; 2] {
        let Some((letters, jobs)) = range.letters.as_ref().zip(range.jobs.as_ref()) else {
            return Default::default();
        };
        let letter_of = |job: u64| letters.first + (job - jobs.first);
        let with_letters = |own: JobRange| {
            pair(part(letters, letter_of(own.first)..letter_of(own.end)), Some(own))
        };
        self.divide(jobs).map(|parts| parts.into_iter().map(with_letters).collect())
    }
}

/// The first half of a division.
pub fn inside<T>([inside, _]: [Vec<T>; 2]) -> Vec<T> {
    inside
}

pub fn part(whole: &JobRange, offsets: Range<u64>) -> JobRange {
    JobRange { first: offsets.start, end: offsets.end, ..whole.clone() }
}

pub fn length(range: &JobRange) -> u64 {
    range.end - range.first
}

pub fn last_of(range: &JobRange) -> JobRange {
    part(range, range.end - 1..range.end)
}

/// The same offsets, with each range that follows another joined to it.
pub fn joined(ranges: impl Iterator<Item = JobRange>) -> Vec<JobRange> {
    let mut all: Vec<JobRange> = Vec::new();
    for range in ranges {
        match all.last_mut() {
            Some(last) if follows(last, &range) => last.end = range.end,
            _ => all.push(range),
        }
    }
    all
}

/// Whether `next` begins where `last` ends.
pub fn follows(last: &JobRange, next: &JobRange) -> bool {
    (last.topic_id, last.partition, last.end) == (next.topic_id, next.partition, next.first)
}

pub fn pair(letters: JobRange, jobs: Option<JobRange>) -> LetterRange {
    message!(LetterRange { letters: Some(letters), jobs: jobs })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_skips_to_the_next_named_job_or_partition() {
        let named = Offsets::of_names(&[("t".into(), 0, 5), ("t".into(), 0, 900)]);
        let page = [JobRange { topic: "t".into(), topic_id: 1, end: 9, ..JobRange::default() }];
        let skipped = |topic_id, first| {
            let next = JobRange { topic_id, first, end: first + 1, ..JobRange::default() };
            let from = named.skip_to_wanted(&page, next);
            (from.topic_id, from.partition, from.first)
        };
        assert_eq!([10, 900, 901].map(|at| skipped(1, at)), [(1, 0, 900), (1, 0, 900), (1, 1, 0)]);
        assert_eq!(skipped(2, 10), (2, 0, 10), "the other topic's name is unknown");
    }

    #[test]
    fn a_range_is_divided_by_the_offsets_of_its_own_partition() {
        let mut set = Offsets::default();
        [(0, 0..3), (0, 5..6), (0, 9..20), (1, 0..99)]
            .into_iter()
            .for_each(|(partition, it)| set.insert("t", partition, it));
        let jobs = JobRange { topic: "t".into(), first: 2, end: 10, ..JobRange::default() };
        let letters = |parts: Vec<LetterRange>| {
            Vec::from_iter(parts.into_iter().filter_map(|it| it.letters).map(|it| it.first..it.end))
        };
        let divided = set.divide_letters(&pair(part(&jobs, 102..110), Some(jobs.clone())));
        assert_eq!(
            divided.map(letters),
            [vec![102..103, 105..106, 109..110], vec![103..105, 106..109]]
        );
        assert!(set.contains("t", 0, 5) && !set.contains("t", 0, 6) && !set.contains("t", 2, 0));
    }
}
