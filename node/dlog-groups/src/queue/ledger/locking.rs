//! Chooses the jobs that a take gets, and locks them.

use super::{Ledger, is_held};
use crate::queue::Step;
use crate::queue::exchange::{Lock, Span};
use crate::queue::runs::Jobs;
use crate::queue::stored::Held;
use dlog_core::MonotonicTime;
use dlog_core::mutants::{self, Mutant};
use dlog_core::queue::Settings;
use std::ops::Range;

/// The locks of one exchange so far.
pub(in crate::queue) struct Take {
    pub(in crate::queue) held: Held,
    pub(in crate::queue) wanted: u64,
    pub(in crate::queue) locks: Vec<Lock>,
}

impl Take {
    /// Adds jobs, and returns their new state.
    fn add(&mut self, step: &Step<'_>, lock: Lock) -> Jobs {
        self.wanted -= lock.span.end - lock.span.first;
        self.locks.push(lock);
        Jobs::locked(step, self.held, lock.delivery)
    }
}

impl Ledger {
    /// How many more jobs may be locked.
    fn room(&self, settings: &Settings) -> u64 {
        let most = if settings.is_ordered { 1 } else { settings.max_locked };
        u64::from(most).saturating_sub(self.runs.locked.jobs)
    }

    /// The first offset of the waiting jobs that a take gets next, if any are due.
    fn next_retry(&self, settings: &Settings, now: MonotonicTime) -> Option<u64> {
        let longest_due = self.runs.waiting.due(now).next()?;
        if !settings.is_ordered {
            return Some(longest_due);
        }
        let (lowest, jobs) = self.lowest_waiting()?;
        (jobs.due <= now).then_some(lowest.start)
    }

    /// Whether a job that waits for its retry holds back the new ones.
    fn is_blocked(&self, settings: &Settings) -> bool {
        settings.is_ordered && self.runs.waiting.jobs > 0 && !mutants::is(Mutant::RetryOvertaken)
    }

    /// An ordered queue locks one job at a time, and none while an earlier one waits.
    fn assert_in_order(&self, step: &Step<'_>, locks: &Range<u64>) {
        if step.settings.is_ordered {
            let mut earlier = self.runs.within(0..locks.start);
            assert_eq!(self.runs.locked.jobs + locks.end - locks.start, 1, "one lock at a time");
            assert!(!earlier.any(|(_, jobs)| jobs.is_waiting()), "overtaken");
        }
    }

    /// How far new jobs may be handed out, of those below `end`. In a full queue, a partition goes
    /// on only while its jobs leave nothing behind.
    pub(in crate::queue) fn new_end(&self, end: u64, is_queue_full: bool) -> u64 {
        let needs_room = self.runs.waiting.jobs + self.runs.dying.jobs > 0;
        if is_queue_full && needs_room { 0 } else { end }
    }

    fn has_due(&self, settings: &Settings, now: MonotonicTime, end: u64) -> bool {
        let has_new = self.marks.next < end && !self.is_blocked(settings);
        !settings.is_paused && (has_new || self.next_retry(settings, now).is_some())
    }

    /// Whether a take would get a job, if new ones may be handed out up to `end`.
    pub(in crate::queue) fn has_jobs(
        &self,
        settings: &Settings,
        now: MonotonicTime,
        end: u64,
    ) -> bool {
        self.room(settings) > 0 && self.has_due(settings, now, end)
    }

    /// Whether a take would get one as soon as this holder has settled its jobs.
    pub(in crate::queue) fn awaits(
        &self,
        holder: u64,
        settings: &Settings,
        now: MonotonicTime,
        end: u64,
    ) -> bool {
        let mut locked = self.runs.locked.all().map(|first| self.runs.get(first).1);
        self.room(settings) == 0
            && self.has_due(settings, now, end)
            && locked.any(|jobs| is_held(jobs, holder))
    }

    /// A lock of the first of these offsets, and of its neighbours that are hurried alike.
    fn lock_of(&self, offsets: Range<u64>, delivery: u32) -> Lock {
        let hurried = self.hurried.within(offsets.clone()).next();
        let (end, is_hurried) = match hurried {
            None => (offsets.end, false),
            Some(hurried) if hurried.start == offsets.start => (hurried.end, true),

            Some(hurried) => (hurried.start, false),
        };
        Lock { span: Span::new(self.runs.partition, offsets.start..end), delivery, is_hurried }
    }

    /// Locks waiting jobs that are due, until the take is full.
    pub(in crate::queue) fn lock_retries(&mut self, step: &mut Step<'_>, take: &mut Take) {
        loop {
            let count = take.wanted.min(self.room(step.settings));
            if count == 0 {
                return;
            }
            let Some(first) = self.next_retry(step.settings, step.now.monotonic) else { return };
            let (offsets, jobs) = self.runs.get(first);
            let delivery = jobs.deliveries + 1;
            // A job that kills its worker must take no others along.
            let is_alone = delivery >= step.settings.deliveries;
            if is_alone && !take.locks.is_empty() {
                return;
            }
            let end = offsets.end.min(first + if is_alone { 1 } else { count });
            let lock = self.lock_of(first..end, delivery);
            self.assert_in_order(step, &lock.span.offsets());
            let locked = take.add(step, lock);
            self.note_use();
            self.runs.replace(step, lock.span.offsets(), Some(locked));
            if is_alone {
                take.wanted = 0;
            }
        }
    }

    /// Locks offsets below `end` that were never handed out.
    pub(in crate::queue) fn lock_new(&mut self, step: &mut Step<'_>, take: &mut Take, end: u64) {
        let count = take.wanted.min(self.room(step.settings));
        let offsets = self.marks.next..end.min(self.marks.next + count);
        if !offsets.is_empty() && !self.is_blocked(step.settings) {
            self.assert_in_order(step, &offsets);
            self.note_use();
            self.marks.next = offsets.end;
            if mutants::is(Mutant::NextBeforeRun) {
                self.save_marks(step);
            }
            let span = Span::new(self.runs.partition, offsets.clone());
            let locked = take.add(step, Lock { span, delivery: 1, is_hurried: false });
            self.runs.put(step, offsets, locked);
        }
    }
}
