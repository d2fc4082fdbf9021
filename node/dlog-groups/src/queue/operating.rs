//! What operators and backups do with a queue's jobs: list them, and change those that no worker has.

use super::allowance::Fill;
use super::exchange::Span;
use super::request::{
    Answer, DeadChange, DelayedChange, JobPage, JobState, Listed, Saved, SavedState,
};
use super::stored::Failure;
use super::{PAGE_RANGES_MAX, Queue, Turn};
use crate::error::GroupError;
use crate::request::Partition;
use dlog_core::queue::SAVED_RANGES_MAX;
use dlog_core::{MonotonicTime, TopicId};
use std::collections::BTreeMap;

impl Queue {
    pub(crate) fn jobs(
        &self,
        now: MonotonicTime,
        state: JobState,
        (first, offset): (Partition, u64),
    ) -> JobPage {
        let from = |partition: &Partition| if *partition == first { offset } else { 0 };
        let mut all =
            self.ledgers.range(first..).flat_map(|(it, ledger)| ledger.list(state, from(it), now));
        let jobs = all.by_ref().take(PAGE_RANGES_MAX).collect();
        JobPage { jobs, next: all.next().map(|listed| listed.span), keeps_dead: self.keeps_dead() }
    }

    /// Returns the number of jobs that have changed.
    pub(crate) fn change_dead(
        &mut self,
        turn: &mut Turn<'_>,
        change: DeadChange,
        spans: &[Span],
    ) -> u64 {
        let mut count = 0;
        for span in spans {
            if self.ledgers.contains_key(&span.partition()) {
                count += self.with(turn, span.partition(), |it, step| {
                    if change != DeadChange::Restore {
                        it.note_use();
                    }
                    it.change_dead(step, span.offsets(), change)
                });
            }
        }
        count
    }

    /// Returns the number of jobs that have changed.
    pub(crate) fn change_delayed(
        &mut self,
        turn: &mut Turn<'_>,
        change: DelayedChange,
        spans: &[Span],
        new_in: &BTreeMap<TopicId, String>,
    ) -> u64 {
        let mut count = 0;
        for span in spans {
            let name = new_in.get(&TopicId(span.topic));
            if name.is_some_and(|name| self.definition.topics.contains(name)) {
                self.with(turn, span.partition(), |ledger, step| {
                    ledger.make_waiting(step, span.end)
                });
            }
            if self.ledgers.contains_key(&span.partition()) {
                count += self.with(turn, span.partition(), |ledger, step| {
                    ledger.note_use();
                    match change {
                        DelayedChange::Discard => ledger.finish_waiting(step, span.offsets()),
                        DelayedChange::Hurry => ledger.hurry(step, span.offsets()),
                    }
                });
            }
        }
        count
    }

    /// The delayed jobs that are due first.
    pub(crate) fn soonest(&self, now: MonotonicTime, count: usize) -> Vec<Listed> {
        let count = count.min(PAGE_RANGES_MAX);
        let mut soonest = Vec::<Listed>::new();
        for ledger in self.ledgers.values() {
            let latest = soonest.get(count.saturating_sub(1)).and_then(|it| it.left);
            let is_sooner = |listed: &Listed| latest.is_none() || listed.left < latest;
            soonest.extend(ledger.soonest(now).take(count).take_while(is_sooner));
            soonest.sort_by_key(|listed| listed.left);
            soonest.truncate(count);
        }
        soonest
    }

    pub(crate) fn failures(&self) -> Vec<Failure> {
        self.failures.newest_first().cloned().collect()
    }

    pub(crate) fn saved(&self, (first, offset): (Partition, u64)) -> Answer {
        let from = |partition: &Partition| if *partition == first { offset } else { 0 };
        let mut all = self.ledgers.range(first..).flat_map(|(it, ledger)| ledger.saved(from(it)));
        let ranges = all.by_ref().take(SAVED_RANGES_MAX).collect::<Vec<_>>();
        // The offsets up to the following range are judged with that one.
        let next = all.next().and(ranges.last()).map(|last| match last.state {
            SavedState::New => Span { index: last.span.index + 1, first: 0, ..last.span },
            _ => Span { first: last.span.end, ..last.span },
        });
        Answer::Saved { ranges, next }
    }

    /// Returns how many of the ranges were new to it.
    pub(crate) fn restore(
        &mut self,
        turn: &mut Turn<'_>,
        ranges: Vec<Saved>,
    ) -> Result<u64, GroupError> {
        if self.fill() == Fill::Overfull {
            return Err(GroupError::Full);
        }
        let mut count = 0;
        for saved in ranges {
            let partition = saved.span.partition();
            count +=
                u64::from(self.with(turn, partition, |ledger, step| ledger.restore(step, saved)));
        }
        if count > 0 {
            self.forget_revived(turn);
        }
        Ok(count)
    }
}
