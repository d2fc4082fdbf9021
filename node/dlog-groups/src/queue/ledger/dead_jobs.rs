//! Keeps, lists and retries the dead jobs that no topic gets. They are finished, so they hold no
//! start.

use super::Ledger;
use crate::message::{Fate, Message};
use crate::queue::Step;
use crate::queue::exchange::Span;
use crate::queue::request::{DeadChange, JobState, Listed};
use crate::queue::stored::{RangeValue, RunState};
use dlog_core::MonotonicTime;
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

impl Ledger {
    /// Follows the loading of the runs. A job that a half-written step has left in both is not
    /// dead.
    pub(in crate::queue) fn load_dead(
        &mut self,
        step: &mut Step<'_>,
        stored: BTreeMap<u64, RangeValue>,
    ) {
        self.dead.load(step, stored);
        for (part, _) in self.runs.within(0..u64::MAX) {
            self.dead.remove(step, part);
        }
        self.dead.remove(step, self.marks.next..u64::MAX);
    }

    /// Finishes a part of a run as dead.
    pub(super) fn keep_dead(&mut self, step: &mut Step<'_>, part: Range<u64>) {
        self.marks.dead += part.end - part.start;
        if step.keeps_dead {
            self.dead.insert(step, part.clone());
        } else {
            self.count_dropped(step, part.end - part.start);
        }
        self.runs.replace(step, part.clone(), None);
        let fate = Fate::Dead { is_kept: step.keeps_dead };
        let span = Span::new(self.runs.partition, part);
        step.messages.push(Message::GivenUp { queue: step.queue.to_owned(), span, fate });
    }

    /// Forgets the dead jobs whose records are deleted.
    pub(super) fn drop_dead_below(&mut self, step: &mut Step<'_>, log_start: u64) {
        let count = self.dead.remove(step, 0..log_start);
        self.count_dropped(step, count);
    }

    /// The parts of these offsets that are unfinished, or are dead without a letter.
    pub(in crate::queue) fn known(&self, offsets: Range<u64>) -> impl Iterator<Item = Range<u64>> {
        let new =
            Some(offsets.start.max(self.marks.next)..offsets.end).filter(|new| !new.is_empty());
        self.runs
            .within(offsets.clone())
            .map(|(part, _)| part)
            .chain(self.dead.within(offsets))
            .chain(new)
    }

    /// The parts of these offsets that are finished.
    pub(super) fn finished(&self, offsets: Range<u64>) -> Vec<Range<u64>> {
        let mut parts = Vec::new();
        let mut first = offsets.start;
        let end = offsets.end.min(self.marks.next);
        for (run, _) in self.runs.within(first..end) {
            parts.push(first..run.start);
            first = run.end;
        }
        parts.push(first..end);
        parts.retain(|part| !part.is_empty());
        parts
    }

    /// Makes dead jobs with letters ready again.
    pub(in crate::queue) fn revive(&mut self, step: &mut Step<'_>, offsets: Range<u64>) {
        self.note_use();
        for part in self.finished(offsets) {
            self.runs.put(step, part.clone(), super::waiting(step, 0, Duration::ZERO));
            self.dead.remove(step, part);
        }
    }

    /// Keeps dead jobs that have lost their letters. They take the room of those.
    pub(in crate::queue) fn keep_finished(&mut self, step: &mut Step<'_>, offsets: Range<u64>) {
        self.finished(offsets).into_iter().for_each(|part| _ = self.dead.insert(step, part));
    }

    pub(super) fn count_revived(&mut self, count: u64) {
        let count = count.min(self.marks.dead);
        (self.marks.dead, self.marks.revived) =
            (self.marks.dead - count, self.marks.revived + count);
    }

    fn count_dropped(&mut self, step: &Step<'_>, count: u64) {
        if count > 0 {
            self.marks.dropped += count;
            self.marks.dropped_ms = step.now.wall_ms();
        }
    }

    /// Returns the number of jobs that have changed.
    pub(in crate::queue) fn change_dead(
        &mut self,
        step: &mut Step<'_>,
        offsets: Range<u64>,
        change: DeadChange,
    ) -> u64 {
        match change {
            DeadChange::Retry => {
                for part in Vec::from_iter(self.dead.within(offsets.clone())) {
                    self.runs.put(step, part, super::waiting(step, 0, Duration::ZERO));
                }
                let count = self.dead.remove(step, offsets);
                self.count_revived(count);
                count
            }
            DeadChange::Discard => {
                let parts = Vec::from_iter(self.dead.within(offsets.clone()));
                let count = self.dead.remove(step, offsets);
                parts.into_iter().for_each(|part| self.forget_hurried(step, part));
                count
            }
            DeadChange::Restore => {
                let finished = self.finished(offsets);
                finished.into_iter().map(|part| self.restore_dead(step, part)).sum()
            }
        }
    }

    /// Returns how many of these jobs it has added to the dead ones.
    pub(super) fn restore_dead(&mut self, step: &mut Step<'_>, offsets: Range<u64>) -> u64 {
        if !step.keeps_dead {
            self.count_dropped(step, offsets.end - offsets.start);
            return 0;
        }
        let count = self.dead.insert(step, offsets);
        self.marks.dead += count;
        count
    }

    /// For dead jobs that can no longer be retried in place.
    pub(in crate::queue) fn forget_hurried(&mut self, step: &mut Step<'_>, offsets: Range<u64>) {
        for part in self.finished(offsets) {
            self.hurried.remove(step, part);
        }
    }

    /// The jobs in a state from an offset on, in order.
    pub(in crate::queue) fn list(
        &self,
        wanted: JobState,
        from: u64,
        now: MonotonicTime,
    ) -> impl Iterator<Item = Listed> {
        let span = move |offsets| Span::new(self.runs.partition, offsets);
        let range_if = |is_wanted| if is_wanted { from..u64::MAX } else { 0..0 };
        let dead = self.dead.within(range_if(wanted == JobState::Dead));
        let dead =
            dead.map(move |offsets| Listed { span: span(offsets), deliveries: None, left: None });
        let runs =
            self.runs.within(range_if(wanted != JobState::Dead)).filter(
                move |(_, jobs)| match jobs.state {
                    RunState::Locked(_) => wanted == JobState::Locked,
                    RunState::Waiting(_) => {
                        wanted == if jobs.due > now { JobState::Delayed } else { JobState::Ready }
                    }
                    RunState::Dying(_) => wanted == JobState::Dying,
                },
            );
        dead.chain(runs.map(move |(offsets, jobs)| {
            let is_hurried =
                wanted == JobState::Ready && self.hurried.within(offsets.clone()).next().is_some();
            let has_time = wanted != JobState::Dying && !is_hurried;
            Listed {
                span: span(offsets),
                deliveries: Some(jobs.deliveries),
                left: has_time.then(|| jobs.due.since(now)),
            }
        }))
    }

    /// The delayed jobs, by their times.
    pub(in crate::queue) fn soonest(&self, now: MonotonicTime) -> impl Iterator<Item = Listed> {
        self.runs.waiting.after(now).map(move |first| {
            let (offsets, jobs) = self.runs.get(first);
            let span = Span::new(self.runs.partition, offsets);
            Listed { span, deliveries: Some(jobs.deliveries), left: Some(jobs.due.since(now)) }
        })
    }
}
