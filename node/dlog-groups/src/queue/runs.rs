//! [`Runs`]: the unfinished jobs of one partition that were handed out, as runs of like jobs.
//!
//! The driver may commit any prefix of a step's changes, and none may lose a job. So the later part
//! of a split run is written first, and [`Runs::load`] cuts each run at the following one.

use super::Step;
use super::stored::{Delay, Held, RunState, RunValue, run_key};
use crate::request::Partition;
use dlog_core::AgreedTime;
use dlog_core::MonotonicTime;
use prost::Message as _;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

/// About the stored bytes of a run, without the queue's name and a reason.
pub(super) const RUN_BYTES: usize = 48;
/// The most jobs that share a timer for want of room. All are read again when the first is due.
const SHARED_TIMER_JOBS_MAX: u64 = 256;
/// The end of a longer lock is stored. A shorter one begins again at a new coordinator, so that its
/// frequent renewals need no writes.
const SHORT_LOCK_MAX: Duration = Duration::from_secs(600);

/// What the jobs of a run have in common.
#[derive(Clone, Debug)]
pub(super) struct Jobs {
    pub(super) deliveries: u32,
    pub(super) state: RunState,
    /// When the lock or the delay ends.
    pub(super) due: MonotonicTime,
}

impl Jobs {
    /// Jobs whose lock begins now.
    pub(super) fn locked(step: &Step<'_>, held: Held, deliveries: u32) -> Jobs {
        let due = step.now.monotonic.plus(step.settings.lock);
        let until_ms =
            if step.settings.lock > SHORT_LOCK_MAX { step.now.stored_end(due) } else { None };
        let held = Box::new(Held { until_ms, rest_ms: None, ..held });
        Jobs { deliveries, state: RunState::Locked(held), due }
    }

    pub(super) fn held(&self) -> Option<Held> {
        if let RunState::Locked(held) = &self.state { Some(**held) } else { None }
    }

    pub(super) fn is_waiting(&self) -> bool {
        matches!(self.state, RunState::Waiting(_))
    }
}

/// The runs in one state, by their due times and first offsets.
#[derive(Default)]
pub(super) struct Index {
    order: BTreeSet<(MonotonicTime, u64)>,
    pub(super) jobs: u64,
}

impl Index {
    pub(super) fn earliest(&self) -> Option<MonotonicTime> {
        self.order.first().map(|(due, _)| *due)
    }

    /// The first offsets of the runs that are due.
    pub(super) fn due(&self, now: MonotonicTime) -> impl Iterator<Item = u64> {
        self.order.range(..=(now, u64::MAX)).map(|(_, first)| *first)
    }

    /// Those of the others.
    pub(super) fn after(&self, now: MonotonicTime) -> impl Iterator<Item = u64> {
        self.order.range((now, u64::MAX)..).map(|(_, first)| *first)
    }

    pub(super) fn all(&self) -> impl Iterator<Item = u64> {
        self.order.iter().map(|(_, first)| *first)
    }
}

/// Invariants: no runs overlap; each is in the index of its state, and is counted in `bytes`.
pub(super) struct Runs {
    pub(super) partition: Partition,
    /// By first offset, with the offset after the last.
    all: BTreeMap<u64, (u64, Jobs)>,
    pub(super) locked: Index,
    pub(super) waiting: Index,
    pub(super) dying: Index,
    pub(super) bytes: usize,
}

impl Runs {
    pub(super) fn new(partition: Partition) -> Runs {
        Runs {
            partition,
            all: BTreeMap::new(),
            locked: Index::default(),
            waiting: Index::default(),
            dying: Index::default(),
            bytes: 0,
        }
    }

    /// Takes the stored runs, and completes a step of which only a prefix was committed. Locks
    /// start again, or with their stored rests, until [`Runs::resume_locks`].
    pub(super) fn load(&mut self, step: &mut Step<'_>, stored: Vec<(u64, RunValue)>, next: u64) {
        let mut limit = next;
        for (first, RunValue { length, deliveries, state }) in stored.into_iter().rev() {
            let state = if first < limit { state } else { None };
            let Some(state) = state else {
                step.changes.push((run_key(step.queue, self.partition, first), None));
                continue;
            };
            let due = match &state {
                RunState::Locked(held) => {
                    let rest = held.rest_ms.map_or(Duration::MAX, Duration::from_millis);
                    step.now.monotonic.plus(rest.min(step.settings.lock))
                }
                RunState::Waiting(delay) => step.now.monotonic.plus(delay.rest(step.now.agreed())),
                RunState::Dying(_) => MonotonicTime::default(),
            };
            let jobs = Jobs { deliveries, state, due };
            if first + length <= limit {
                self.link(step.queue, first..first + length, jobs);
            } else {
                self.put(step, first..limit, jobs);
            }
            limit = first;
        }
    }

    /// Lets the locks whose ends are stored go on where they were.
    pub(super) fn resume_locks(&mut self, step: &mut Step<'_>) {
        for first in Vec::from_iter(self.locked.all()) {
            let (offsets, jobs) = self.get(first);
            if let Some(end) = jobs.held().and_then(|held| held.until_ms) {
                self.postpone(step, offsets, step.now.resumed_end(end, jobs.due));
            }
        }
    }

    /// Stores what is left of the locks that have not begun since `loaded_at`. Returns whether
    /// there are any.
    pub(super) fn store_lock_rests(
        &mut self,
        step: &mut Step<'_>,
        loaded_at: MonotonicTime,
    ) -> bool {
        let unrenewed = Vec::from_iter(self.locked.due(loaded_at.plus(step.settings.lock)));
        for first in &unrenewed {
            let (offsets, jobs @ &Jobs { deliveries, due, .. }) = self.get(*first);
            let held = jobs.held().expect("the index has only locked jobs");
            let rest_ms = Some(due.since(step.now.monotonic).as_millis() as u64);
            let state = RunState::Locked(Box::new(Held { rest_ms, ..held }));
            self.replace(step, offsets, Some(Jobs { deliveries, state, due }));
        }
        !unrenewed.is_empty()
    }

    /// Ends the delays at their stored times, if they began again for want of the agreed time, and
    /// stores the times that are missing.
    pub(super) fn resume_delays(&mut self, step: &mut Step<'_>, agreed: AgreedTime) {
        let now = step.now.monotonic;
        for first in Vec::from_iter(self.waiting.all()) {
            let (offsets, &Jobs { state: RunState::Waiting(delay), deliveries, due }) =
                self.get(first)
            else {
                unreachable!("the index has only waiting jobs");
            };
            let stored_due = now.plus(delay.rest(Some(agreed)));
            if !delay.has_end() {
                let state = RunState::Waiting(Delay::new(Some(agreed), due.since(now)));
                self.replace(step, offsets, Some(Jobs { deliveries, state, due }));
            } else if stored_due < due {
                self.postpone(step, offsets, stored_due);
            }
        }
    }

    /// Begins the lock of a part of one run again.
    pub(super) fn renew(&mut self, step: &mut Step<'_>, part: Range<u64>) {
        let Some((_, jobs)) = self.within(part.clone()).next() else { return };
        let Some(held) = jobs.held() else { return };
        let renewed = Jobs::locked(step, held, jobs.deliveries);
        if renewed.held() == Some(held) {
            return self.postpone(step, part, renewed.due);
        }
        self.replace(step, part, Some(renewed));
    }

    pub(super) fn first(&self) -> Option<u64> {
        self.all.first_key_value().map(|(first, _)| *first)
    }

    /// The run with this first offset.
    pub(super) fn get(&self, first: u64) -> (Range<u64>, &Jobs) {
        let (end, jobs) = &self.all[&first];
        (first..*end, jobs)
    }

    /// The parts of runs that lie in a range, in order.
    pub(super) fn within(&self, range: Range<u64>) -> impl Iterator<Item = (Range<u64>, &Jobs)> {
        let from =
            self.all.range(..=range.start).next_back().map_or(range.start, |(first, _)| *first);
        let runs = self.all.range(from..range.end.max(from));
        let parts = runs
            .map(move |(first, (end, jobs))| (range.start.max(*first)..range.end.min(*end), jobs));
        parts.filter(|(part, _)| !part.is_empty())
    }

    /// Adds a run where there is none.
    pub(super) fn put(&mut self, step: &mut Step<'_>, offsets: Range<u64>, jobs: Jobs) {
        self.write(step, offsets.clone(), &jobs);
        self.link(step.queue, offsets, jobs);
    }

    fn write(&self, step: &mut Step<'_>, offsets: Range<u64>, jobs: &Jobs) {
        let length = offsets.end - offsets.start;
        let value =
            RunValue { length, deliveries: jobs.deliveries, state: Some(jobs.state.clone()) };
        let key = run_key(step.queue, self.partition, offsets.start);
        step.changes.push((key, Some(value.encode_to_vec())));
    }

    /// Gives a part of one run a new state. Without one, those jobs are finished.
    pub(super) fn replace(&mut self, step: &mut Step<'_>, part: Range<u64>, new: Option<Jobs>) {
        let first = *self.all.range(..=part.start).next_back().expect("the part is of a run").0;
        let (end, old) = self.unlink(step.queue, first);
        if part.end < end {
            self.put(step, part.end..end, old.clone());
        }
        match new {
            Some(new) => self.put(step, part.clone(), new),
            None if first == part.start => {
                step.changes.push((run_key(step.queue, self.partition, first), None))
            }
            None => {}
        }
        if first < part.start {
            self.put(step, first..part.start, old);
        }
    }

    /// As [`Runs::replace`], for jobs that wait for the times in their records. If the run before
    /// does that too, they join it, and the earlier timer stays.
    pub(super) fn share_timer(&mut self, step: &mut Step<'_>, part: Range<u64>, new: Jobs) {
        let before = self.all.range(..part.start).next_back().filter(|(first, (end, jobs))| {
            let is_scheduled = jobs.is_waiting() && jobs.deliveries == 0 && new.deliveries == 0;
            let fits = *end == part.start && part.end - **first <= SHARED_TIMER_JOBS_MAX;
            is_scheduled && fits && jobs.due.min(new.due) > step.now.monotonic
        });
        let Some((&first, (_, old))) = before else { return self.replace(step, part, Some(new)) };
        let earlier = if old.due < new.due { old.clone() } else { new };
        let joined = first..part.end;
        self.write(step, joined.clone(), &earlier);
        self.replace(step, part, None);
        self.unlink(step.queue, first);
        self.link(step.queue, joined, earlier);
    }

    /// Moves the due time of a part of one run. Only a split is written.
    pub(super) fn postpone(&mut self, step: &mut Step<'_>, part: Range<u64>, due: MonotonicTime) {
        if self.all.get(&part.start).is_some_and(|(end, _)| *end == part.end) {
            let (_, jobs) = self.unlink(step.queue, part.start);
            return self.link(step.queue, part, Jobs { due, ..jobs });
        }
        let jobs = self.within(part.clone()).next().map(|(_, jobs)| Jobs { due, ..jobs.clone() });
        self.replace(step, part, jobs);
    }

    pub(super) fn clear(&mut self, step: &mut Step<'_>) {
        let Runs { all, .. } = std::mem::replace(self, Runs::new(self.partition));
        let keys = all.into_keys().map(|first| run_key(step.queue, self.partition, first));
        step.changes.extend(keys.map(|key| (key, None)));
    }

    fn link(&mut self, queue: &str, offsets: Range<u64>, jobs: Jobs) {
        assert!(self.within(offsets.clone()).next().is_none(), "no runs overlap");
        self.bytes += bytes(queue, &jobs);
        let index = self.index(&jobs.state);
        index.order.insert((jobs.due, offsets.start));
        index.jobs += offsets.end - offsets.start;
        self.all.insert(offsets.start, (offsets.end, jobs));
    }

    fn unlink(&mut self, queue: &str, first: u64) -> (u64, Jobs) {
        let (end, jobs) = self.all.remove(&first).expect("the run exists");
        self.bytes -= bytes(queue, &jobs);
        let index = self.index(&jobs.state);
        index.order.remove(&(jobs.due, first));
        index.jobs -= end - first;
        (end, jobs)
    }

    fn index(&mut self, state: &RunState) -> &mut Index {
        match state {
            RunState::Locked(_) => &mut self.locked,
            RunState::Waiting(_) => &mut self.waiting,
            RunState::Dying(_) => &mut self.dying,
        }
    }
}

fn bytes(queue: &str, jobs: &Jobs) -> usize {
    RUN_BYTES
        + queue.len()
        + if let RunState::Dying(reason) = &jobs.state { reason.len() } else { 0 }
}
