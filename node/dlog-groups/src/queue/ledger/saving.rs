//! Lists a ledger for a backup, and restores it.
//!
//! Workers go on meanwhile. The list judges each offset at one moment, whatever its state, so it
//! misses no job. A restore only adds offsets from `next` on, so it touches no job of a worker, and
//! can be repeated.

use super::Ledger;
use crate::queue::Step;
use crate::queue::exchange::Span;
use crate::queue::request::{Saved, SavedState};
use crate::queue::runs::Jobs;
use crate::queue::stored::{Delay, State};
use dlog_core::MonotonicTime;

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
            Some(State::Locked(_)) => SavedState::Waiting(Delay::default()),
            Some(State::Waiting(delay)) => SavedState::Waiting(*delay),
            Some(State::Dying(reason)) => SavedState::Dying(reason.clone()),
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

    /// Takes the part of a range that the queue has not reached, and finishes the new jobs before
    /// it. Returns whether there is such a part.
    pub(in crate::queue) fn restore(&mut self, step: &mut Step<'_>, saved: Saved) -> bool {
        let Saved { span, state, deliveries, is_hurried } = saved;
        if span.end <= self.marks.next {
            return false;
        }
        let offsets = span.first.max(self.marks.next)..span.end;
        if is_hurried {
            self.hurried.insert(step, offsets.clone());
        }
        match state {
            SavedState::Waiting(delay) => {
                let due = step.now.monotonic.plus(delay.rest(step.now.agreed()));
                self.runs.put(
                    step,
                    offsets,
                    Jobs { deliveries, state: State::Waiting(delay), due },
                );
            }
            SavedState::Dying(reason) => {
                let due = MonotonicTime::default();
                self.runs.put(step, offsets, Jobs { deliveries, state: State::Dying(reason), due });
            }
            SavedState::Dead => _ = self.restore_dead(step, offsets),
            SavedState::Finished | SavedState::New => {}
        }
        self.marks.next = span.end;
        true
    }
}
