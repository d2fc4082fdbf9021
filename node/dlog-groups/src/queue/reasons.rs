//! [`Reasons`]: why a queue's jobs have lately died, or failed. An entry stays after a retry, until
//! newer ones push it out.

use super::exchange::Span;
use super::stored::{Failure, failure_key};
use crate::changes::Change;
use prost::Message as _;
use std::collections::BTreeMap;

const ENTRIES_MAX: usize = 1_000;
/// A queue keeps so many even if its coordinator has no room.
const ENTRIES_MIN: usize = 10;

pub(super) struct Reasons {
    /// What its keys begin with.
    prefix: &'static [u8],
    /// By their numbers, which rise.
    pub(super) entries: BTreeMap<u64, Failure>,
}

impl Reasons {
    pub(super) fn new(prefix: &'static [u8]) -> Reasons {
        Reasons { prefix, entries: BTreeMap::new() }
    }

    pub(super) fn note(
        &mut self,
        changes: &mut Vec<Change>,
        queue: &str,
        failure: Failure,
        has_room: bool,
    ) {
        let most =
            if has_room { ENTRIES_MAX } else { self.entries.len().clamp(ENTRIES_MIN, ENTRIES_MAX) };
        let number = self.entries.last_key_value().map_or(0, |(last, _)| last + 1);
        changes.push((failure_key(self.prefix, queue, number), Some(failure.encode_to_vec())));
        self.entries.insert(number, failure);
        while self.entries.len() > most
            && let Some((oldest, _)) = self.entries.pop_first()
        {
            changes.push((failure_key(self.prefix, queue, oldest), None));
        }
    }

    pub(super) fn newest_first(&self) -> impl Iterator<Item = &Failure> {
        self.entries.values().rev()
    }

    /// Why this delivery of the first of these jobs has failed.
    pub(super) fn of(&self, jobs: Span, delivery: u32) -> Option<&str> {
        let has_it = |failure: &&Failure| {
            failure.jobs.partition() == jobs.partition()
                && failure.jobs.offsets().contains(&jobs.first)
                && failure.deliveries == delivery
        };
        self.newest_first().find(has_it).map(|failure| failure.reason.as_str())
    }

    pub(super) fn delete(&mut self, changes: &mut Vec<Change>, queue: &str) {
        for number in std::mem::take(&mut self.entries).into_keys() {
            changes.push((failure_key(self.prefix, queue, number), None));
        }
    }
}
