//! [`Offsets`]: a stored set of one partition's jobs, such as the dead ones that have no letters.
//!
//! The driver may commit any prefix of a step's changes. Each prefix here has more jobs than
//! the whole, never fewer, and its ranges may overlap.

use super::Step;
use super::stored::{RangeValue, range_key};
use crate::request::Partition;
use prost::Message as _;
use std::collections::BTreeMap;
use std::ops::Range;

/// Invariants: no ranges touch; `jobs` is the sum of their lengths.
pub(super) struct Offsets {
    /// What its keys begin with.
    prefix: &'static [u8],
    partition: Partition,
    /// By first offset, the offset after the last.
    ranges: BTreeMap<u64, u64>,
    pub(super) jobs: u64,
}

impl Offsets {
    pub(super) fn new(prefix: &'static [u8], partition: Partition) -> Offsets {
        Offsets { prefix, partition, ranges: BTreeMap::new(), jobs: 0 }
    }

    /// Takes the stored ranges, and joins those that a half-written step has left overlapping.
    pub(super) fn load(&mut self, step: &mut Step<'_>, stored: BTreeMap<u64, RangeValue>) {
        for (first, RangeValue { length }) in stored {
            if self.ranges.last_key_value().is_some_and(|(_, end)| *end >= first) {
                self.insert(step, first..first + length);
                step.changes.push((self.key(step, first), None));
            } else {
                self.link(first..first + length);
            }
        }
    }

    pub(super) fn len(&self) -> usize {
        self.ranges.len()
    }

    /// The parts of ranges that lie in `offsets`, in order.
    pub(super) fn within(&self, offsets: Range<u64>) -> impl Iterator<Item = Range<u64>> {
        let parts = self
            .touching(offsets.clone())
            .map(move |it| it.start.max(offsets.start)..it.end.min(offsets.end));
        parts.filter(|part| !part.is_empty())
    }

    fn touching(&self, offsets: Range<u64>) -> impl Iterator<Item = Range<u64>> {
        let from = self
            .ranges
            .range(..=offsets.start)
            .next_back()
            .map_or(offsets.start, |(first, _)| *first);
        let ranges =
            self.ranges.range(from..=offsets.end.max(from)).map(|(first, end)| *first..*end);
        ranges.filter(move |range| range.end >= offsets.start)
    }

    /// Returns how many of the offsets are new.
    pub(super) fn insert(&mut self, step: &mut Step<'_>, offsets: Range<u64>) -> u64 {
        if offsets.is_empty() {
            return 0;
        }
        let before = self.jobs;
        let joined = Vec::from_iter(self.touching(offsets.clone()));
        joined.iter().for_each(|range| self.unlink(range));
        let whole = joined
            .iter()
            .fold(offsets, |whole, it| whole.start.min(it.start)..whole.end.max(it.end));
        self.put(step, whole.clone());
        let others = joined.iter().filter(|range| range.start != whole.start);
        for range in others {
            step.changes.push((self.key(step, range.start), None));
        }
        self.jobs - before
    }

    /// Returns how many of the offsets were there.
    pub(super) fn remove(&mut self, step: &mut Step<'_>, offsets: Range<u64>) -> u64 {
        let before = self.jobs;
        let overlaps =
            |range: &Range<u64>| range.start.max(offsets.start) < range.end.min(offsets.end);
        for range in Vec::from_iter(self.touching(offsets.clone()).filter(overlaps)) {
            self.unlink(&range);
            if offsets.end < range.end {
                self.put(step, offsets.end..range.end);
            }
            if range.start < offsets.start {
                self.put(step, range.start..offsets.start);
            } else {
                step.changes.push((self.key(step, range.start), None));
            }
        }
        before - self.jobs
    }

    fn key(&self, step: &Step<'_>, first: u64) -> Vec<u8> {
        range_key(self.prefix, step.queue, self.partition, first)
    }

    fn put(&mut self, step: &mut Step<'_>, range: Range<u64>) {
        let value = RangeValue { length: range.end - range.start };
        step.changes.push((self.key(step, range.start), Some(value.encode_to_vec())));
        self.link(range);
    }

    fn link(&mut self, range: Range<u64>) {
        self.jobs += range.end - range.start;
        self.ranges.insert(range.start, range.end);
    }

    fn unlink(&mut self, range: &Range<u64>) {
        self.jobs -= range.end - range.start;
        self.ranges.remove(&range.start);
    }
}
