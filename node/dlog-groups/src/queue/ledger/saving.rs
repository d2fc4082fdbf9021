//! Lists a ledger for a backup, and restores it.
//!
//! Workers go on meanwhile. The list judges each offset at one moment, whatever its state, so it
//! misses no job. A restore adds offsets from `next` on, and below it corrects only what an earlier
//! restore has left. So it can be repeated, and touches a worker's job only to finish it.

use super::Ledger;
use crate::queue::Step;
use crate::queue::exchange::Span;
use crate::queue::request::{Saved, SavedState};
use crate::queue::runs::Jobs;
use crate::queue::stored::{Delay, RunState};
use dlog_core::MonotonicTime;
use std::ops::Range;

impl Ledger {
    /// The ranges from an offset on, in order, and then that of the new jobs.
    pub(in crate::queue) fn saved(&self, from: u64) -> impl Iterator<Item = Saved> {
        let after = |last: &Saved| self.first_saved(last.span.end);
        let new = Saved {
            span: Span::new(self.runs.partition, self.marks.next..self.marks.next),
            state: SavedState::New,
            deliveries: 0,
            is_hurried: false,
        };
        std::iter::successors(self.first_saved(from), after).chain([new])
    }

    fn first_saved(&self, from: u64) -> Option<Saved> {
        let rest = from..self.marks.next;
        let run = self.runs.within(rest.clone()).next();
        let dead = self.dead.within(rest.clone()).next();
        let hurried = self.hurried.within(rest).next();
        let all = [run.as_ref().map(|(offsets, _)| offsets), dead.as_ref(), hurried.as_ref()];
        let bounds = all.into_iter().flatten().flat_map(|it| [it.start, it.end]);
        let first = bounds.clone().min()?;
        let end = bounds.filter(|bound| *bound > first).min()?;

        let jobs = run.filter(|(offsets, _)| offsets.start == first).map(|(_, jobs)| jobs);
        let state = match jobs.map(|jobs| &jobs.state) {
            // No worker of the restored queue has the lock.
            Some(RunState::Locked(_)) => SavedState::Waiting(Delay::default()),
            Some(RunState::Waiting(delay)) => SavedState::Waiting(*delay),
            Some(RunState::Dying(reason)) => SavedState::Dying(reason.clone()),
            None if dead.is_some_and(|dead| dead.start == first) => SavedState::Dead,
            None => SavedState::Finished,
        };
        Some(Saved {
            span: Span::new(self.runs.partition, first..end),
            state,
            deliveries: jobs.map_or(0, |jobs| jobs.deliveries),
            is_hurried: hurried.is_some_and(|hurried| hurried.start == first),
        })
    }

    /// Finishes the jobs that wait, are locked or are dead, whoever has touched them. Returns
    /// whether there were any.
    fn restore_final(&mut self, step: &mut Step<'_>, offsets: Range<u64>) -> bool {
        let runs = self.runs.within(offsets.clone());
        let runs = runs.filter(|(_, it)| !matches!(it.state, RunState::Dying(_)));
        let parts = Vec::from_iter(runs.map(|(part, _)| part));
        let dead = Vec::from_iter(self.dead.within(offsets));
        for part in &parts {
            self.finish(step, part.clone());
        }
        for part in &dead {
            self.dead.remove(step, part.clone());
            self.hurried.remove(step, part.clone());
        }
        !parts.is_empty() || !dead.is_empty()
    }

    /// Follows a seek back of the original, as far as no worker or operator has come. Returns
    /// whether that has changed anything.
    fn rewind(&mut self, step: &mut Step<'_>, next: u64) -> bool {
        let next = next.max(self.marks.restored_from.unwrap_or(self.marks.next));
        let offsets = next..self.marks.next;
        if offsets.is_empty() {
            return false;
        }
        // `next` falls first, so that a prefix of this step loses no job.
        self.marks.next = next;
        self.save_marks(step);
        self.overwrite(step, offsets.clone(), None);
        self.hurried.remove(step, offsets.clone());
        let revived = self.dead.remove(step, offsets);
        self.count_revived(revived);
        true
    }

    /// Takes the part of a range that no worker or operator has reached, and finishes the new jobs
    /// before it. Returns whether that has changed anything.
    pub(in crate::queue) fn restore(&mut self, step: &mut Step<'_>, saved: Saved) -> bool {
        if saved.state == SavedState::Final {
            return self.restore_final(step, saved.span.offsets());
        }
        if saved.state == SavedState::Rewound && saved.span.end < self.marks.next {
            return self.rewind(step, saved.span.end);
        }
        let from = self.marks.restored_from.unwrap_or(self.marks.next);
        let offsets = saved.span.first.max(from)..saved.span.end;
        if saved.span.end <= self.marks.next && self.has(offsets.clone(), &saved) {
            return false;
        }
        if self.marks.restored_from.replace(from).is_none() {
            // A repeat then corrects what a prefix of this step has written.
            self.save_marks(step);
        }
        let Saved { state, deliveries, is_hurried, .. } = saved;
        if is_hurried {
            self.hurried.insert(step, offsets.clone());
        } else {
            self.hurried.remove(step, offsets.clone());
        }
        let jobs = match state {
            SavedState::Waiting(delay) => {
                let due = step.now.monotonic.plus(delay.rest(step.now.agreed()));
                Some(Jobs { deliveries, state: RunState::Waiting(delay), due })
            }
            SavedState::Dying(reason) => Some(Jobs {
                deliveries,
                state: RunState::Dying(reason),
                due: MonotonicTime::default(),
            }),
            SavedState::Dead => {
                self.restore_dead(step, offsets.clone());
                None
            }
            SavedState::Finished | SavedState::Final | SavedState::New | SavedState::Rewound => {
                self.dead.remove(step, offsets.clone());
                None
            }
        };
        self.marks.next = self.marks.next.max(saved.span.end);
        self.overwrite(step, offsets, jobs);
        true
    }

    /// Gives these offsets one state. Without one, they are finished.
    fn overwrite(&mut self, step: &mut Step<'_>, offsets: Range<u64>, jobs: Option<Jobs>) {
        for part in Vec::from_iter(self.runs.within(offsets.clone()).map(|(part, _)| part)) {
            self.runs.replace(step, part, jobs.clone());
        }
        let Some(jobs) = jobs else { return };
        for part in self.finished(offsets.clone()) {
            self.runs.put(step, part, jobs.clone());
        }
        let revived = self.dead.remove(step, offsets);
        self.count_revived(revived);
    }

    /// Whether these offsets, which lie below `next`, have the saved state already.
    fn has(&self, offsets: Range<u64>, saved: &Saved) -> bool {
        let mut first = offsets.start;
        while first < offsets.end {
            let own = self.first_saved(first).filter(|own| own.span.first < offsets.end);
            let Some(own) = own else {
                return saved.state == SavedState::Finished && !saved.is_hurried;
            };
            if own.span.first > first || own != (Saved { span: own.span, ..saved.clone() }) {
                return false;
            }
            first = own.span.end;
        }
        true
    }
}
