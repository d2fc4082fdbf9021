//! [`Ledger`]: a queue's state in one partition. An offset below `next` that is in no run is
//! finished.

mod burial;
mod dead_jobs;

use super::Step;
use super::dead::Dead;
use super::exchange::{Lock, Offer, Settlement, Span, Verdict};
use super::request::Progress;
use super::runs::{Jobs, Runs};
use super::stored::{Death, Delay, Held, NextValue, State, next_key};
use crate::message::{Fate, Message};
use crate::request::{CommittedOffset, Partition};
use crate::state::{encode_offset, offset_key};
use burial::Undertaker;
use dlog_core::MonotonicTime;
use dlog_core::mutants::{self, Mutant};
use prost::Message as _;
use std::ops::Range;
use std::time::Duration;

pub(super) struct Ledger {
    pub(super) runs: Runs,
    pub(super) dead: Dead,
    pub(super) marks: NextValue,
    /// The marks and the start as they were last written.
    saved: (NextValue, u64),
    undertaker: Undertaker,
}

impl Ledger {
    /// A ledger whose committed offset is `start`.
    pub(super) fn new(partition: Partition, start: u64, marks: Option<NextValue>) -> Ledger {
        let marks = marks.unwrap_or(NextValue { next: start, ..NextValue::default() });
        Ledger {
            runs: Runs::new(partition),
            dead: Dead::new(partition),
            marks,
            saved: (marks, start),
            undertaker: Undertaker::default(),
        }
    }

    fn start(&self) -> u64 {
        self.runs.first().unwrap_or(self.marks.next)
    }

    /// Writes `next` and the start, after the runs that they pass.
    pub(super) fn save(&mut self, step: &mut Step<'_>) {
        // A start of 0 is written too, once the first jobs have left.
        let has_begun = self.saved.0.next == 0 && self.marks.next > 0;
        if self.marks != self.saved.0 {
            self.save_marks(step);
        }
        if has_begun || self.start() != self.saved.1 {
            self.save_start(step, String::new());
        }
    }

    fn save_marks(&mut self, step: &mut Step<'_>) {
        step.changes
            .push((next_key(step.queue, self.runs.partition), Some(self.marks.encode_to_vec())));
        self.saved.0 = self.marks;
    }

    fn save_start(&mut self, step: &mut Step<'_>, metadata: String) {
        self.saved.1 = self.start();
        let start = CommittedOffset {
            offset: self.saved.1 as i64,
            epoch: -1,
            metadata,
            at_ms: step.now.wall_ms(),
            ..Default::default()
        };
        step.changes
            .push((offset_key(step.queue, self.runs.partition), Some(encode_offset(&start))));
    }

    /// Drops all runs. `next` falls first, so that a prefix of this repeats jobs and loses none.
    fn forget_jobs(&mut self, step: &mut Step<'_>) {
        if self.runs.first().is_some() {
            self.marks.next = self.start();
            self.save_marks(step);
            self.runs.clear(step);
        }
        self.undertaker = Undertaker::default();
    }

    /// A start that moves forward only finishes the jobs before it. Otherwise all from it on are
    /// new again.
    pub(super) fn seek(&mut self, step: &mut Step<'_>, offset: u64, metadata: String) {
        if offset > self.start() {
            for part in Vec::from_iter(self.runs.within(0..offset).map(|(part, _)| part)) {
                self.runs.replace(step, part, None);
            }
            self.marks.next = self.marks.next.max(offset);
        } else {
            self.forget_jobs(step);
            self.marks.next = offset;
        }
        self.save_marks(step);
        let revived = self.dead.remove(step, self.marks.next..u64::MAX);
        self.count_revived(revived);
        self.save_start(step, metadata);
    }

    pub(super) fn delete(&mut self, step: &mut Step<'_>) {
        self.forget_jobs(step);
        self.dead.remove(step, 0..u64::MAX);
        step.changes.push((next_key(step.queue, self.runs.partition), None));
        step.changes.push((offset_key(step.queue, self.runs.partition), None));
    }

    /// The offsets of a settlement on which it can have no effect.
    pub(super) fn refused(&self, settlement: &Settlement) -> Vec<Range<u64>> {
        // These can be repeated, so they are fine for a job that will never come again.
        let is_final = matches!(settlement.verdict(), Verdict::Accept | Verdict::Reject);
        let Span { mut first, end, .. } = settlement.span;
        let mut refused = Vec::new();
        for (part, jobs) in self.runs.within(first..end) {
            refused.extend((!is_final).then_some(first..part.start));
            first = part.end;
            if !(is_held(jobs, settlement.holder)
                || is_final && matches!(jobs.state, State::Dying(_)))
            {
                refused.push(part);
            }
        }
        refused.push(if is_final { first.max(self.marks.next) } else { first }..end);
        refused.retain(|offsets| !offsets.is_empty());
        refused
    }

    /// Applies a verdict to those of its jobs that the holder has.
    pub(super) fn settle(&mut self, step: &mut Step<'_>, settlement: &Settlement) {
        let offsets = settlement.span.offsets();
        let held =
            self.runs.within(offsets.clone()).filter(|(_, jobs)| is_held(jobs, settlement.holder));
        let reason = |otherwise| {
            if settlement.reason.is_empty() { otherwise } else { settlement.reason.as_str() }
        };
        let delay = settlement.delay_ms.map(Duration::from_millis);
        for (part, deliveries) in Vec::from_iter(held.map(|(part, jobs)| (part, jobs.deliveries))) {
            match settlement.verdict() {
                Verdict::Accept | Verdict::Skip => self.runs.replace(step, part, None),
                Verdict::Renew => self.runs.renew(step, part),
                Verdict::GiveBack => {
                    self.delay(step, part, deliveries - 1, delay.unwrap_or_default())
                }
                Verdict::Reject => self.kill(step, part, deliveries, reason("it was rejected")),
                Verdict::Release => self.retry(
                    step,
                    part,
                    deliveries,
                    delay,
                    reason("its last delivery was released"),
                ),
            }
        }
        if settlement.verdict() == Verdict::Skip && offsets.contains(&self.marks.next) {
            self.marks.next = offsets.end;
        }
    }

    /// Applies a verdict to what a holder got in the chosen rounds.
    pub(super) fn settle_all(
        &mut self,
        step: &mut Step<'_>,
        holder: u64,
        rounds: impl Fn(u32) -> bool,
        verdict: Verdict,
    ) {
        let is_meant = |held: &Held| held.holder == holder && rounds(held.round);
        let locked = self.runs.locked.all().map(|first| self.runs.get(first));
        let meant =
            locked.filter(|(_, jobs)| matches!(&jobs.state, State::Locked(held) if is_meant(held)));
        for span in
            Vec::from_iter(meant.map(|(offsets, _)| Span::new(self.runs.partition, offsets)))
        {
            let reason = "its worker left during its last delivery".to_owned();
            self.settle(step, &Settlement { reason, ..Settlement::new(span, holder, verdict) });
        }
    }

    /// Ends a failed delivery.
    fn retry(
        &mut self,
        step: &mut Step<'_>,
        part: Range<u64>,
        deliveries: u32,
        delay: Option<Duration>,
        why: &str,
    ) {
        if deliveries >= step.settings.deliveries {
            return self.kill(step, part, deliveries, why);
        }
        self.delay(
            step,
            part,
            deliveries,
            delay.unwrap_or_else(|| step.settings.delay_after(deliveries)),
        );
    }

    fn delay(&mut self, step: &mut Step<'_>, part: Range<u64>, deliveries: u32, delay: Duration) {
        self.runs.replace(step, part, Some(waiting(step, deliveries, delay)));
    }

    fn kill(&mut self, step: &mut Step<'_>, part: Range<u64>, deliveries: u32, reason: &str) {
        let jobs = Span::new(self.runs.partition, part.clone());
        step.deaths.push(Death {
            jobs,
            deliveries,
            reason: reason.to_owned(),
            at_ms: step.now.wall_ms(),
        });
        if step.settings.dead_letter.is_some() {
            let dying = Jobs {
                deliveries,
                state: State::Dying(reason.to_owned()),
                due: MonotonicTime::default(),
            };
            return self.runs.replace(step, part, Some(dying));
        }
        self.keep_dead(step, part, reason);
    }

    /// Counts and reports unfinished jobs whose records are deleted.
    fn lose(&mut self, step: &mut Step<'_>, offsets: Range<u64>) {
        if offsets.is_empty() {
            return;
        }
        self.marks.lost += offsets.end - offsets.start;
        self.marks.lost_ms = step.now.wall_ms();
        let span = Span::new(self.runs.partition, offsets);
        step.messages.push(Message::GivenUp {
            queue: step.queue.to_owned(),
            span,
            fate: Fate::Lost,
        });
    }

    /// Finishes the jobs whose records are deleted. A locked one stays, since its worker has the
    /// record.
    pub(super) fn note_log_start(&mut self, step: &mut Step<'_>, offer: &Offer) {
        let log_start = offer.span.first;
        let waiting = self
            .runs
            .within(0..log_start)
            .filter(|(_, jobs)| matches!(jobs.state, State::Waiting(_)));
        let mut gone = Vec::from_iter(waiting.map(|(part, _)| part));
        gone.iter().for_each(|part| self.runs.replace(step, part.clone(), None));
        gone.push(self.marks.next..log_start);
        self.marks.next = self.marks.next.max(log_start);
        for part in gone {
            self.lose(step, part.start..part.end.min(log_start.saturating_sub(offer.hidden)));
        }
        self.drop_dead_below(step, log_start);
    }

    /// Makes a run of the new jobs below `end`, so that single ones can be finished. They stay
    /// ready.
    pub(super) fn make_waiting(&mut self, step: &mut Step<'_>, end: u64) {
        if self.marks.next < end {
            self.runs.put(step, self.marks.next..end, waiting(step, 0, Duration::ZERO));
            self.marks.next = end;
        }
    }

    /// Finishes the jobs among these offsets that wait for a delivery, and returns their number.
    pub(super) fn finish_waiting(&mut self, step: &mut Step<'_>, offsets: Range<u64>) -> u64 {
        let before = self.runs.waiting.jobs;
        let waiting =
            self.runs.within(offsets).filter(|(_, jobs)| matches!(jobs.state, State::Waiting(_)));
        for part in Vec::from_iter(waiting.map(|(part, _)| part)) {
            self.runs.replace(step, part, None);
        }
        before - self.runs.waiting.jobs
    }

    /// How many more jobs may be locked.
    fn room(&self, step: &Step<'_>) -> u64 {
        let most = if step.settings.is_ordered { 1 } else { step.settings.max_locked };
        u64::from(most).saturating_sub(self.runs.locked.jobs)
    }

    /// The first offset of the waiting jobs that a take gets next, if any are due.
    fn next_retry(&self, step: &Step<'_>) -> Option<u64> {
        let longest_due = self.runs.waiting.due(step.now.monotonic).next()?;
        if !step.settings.is_ordered {
            return Some(longest_due);
        }
        let (lowest, jobs) = self
            .runs
            .within(0..u64::MAX)
            .find(|(_, jobs)| matches!(jobs.state, State::Waiting(_)))?;
        (jobs.due <= step.now.monotonic).then_some(lowest.start)
    }

    /// Whether a job that waits for its retry holds back the new ones.
    fn is_blocked(&self, step: &Step<'_>) -> bool {
        step.settings.is_ordered
            && self.runs.waiting.jobs > 0
            && !mutants::is(Mutant::RetryOvertaken)
    }

    /// An ordered queue locks one job at a time, and none while an earlier one waits.
    fn assert_in_order(&self, step: &Step<'_>, locks: &Range<u64>) {
        if step.settings.is_ordered {
            let mut earlier = self.runs.within(0..locks.start);
            assert_eq!(self.runs.locked.jobs + locks.end - locks.start, 1, "one lock at a time");
            assert!(!earlier.any(|(_, jobs)| matches!(jobs.state, State::Waiting(_))), "overtaken");
        }
    }

    /// Whether a take would get a job, if new ones may be handed out up to `end`.
    pub(super) fn has_jobs(&self, step: &Step<'_>, end: u64) -> bool {
        let has_new = self.marks.next < end && !self.is_blocked(step);
        self.room(step) > 0 && (has_new || self.next_retry(step).is_some())
    }

    /// Locks waiting jobs that are due, until the take is full.
    pub(super) fn lock_retries(&mut self, step: &mut Step<'_>, take: &mut Take) {
        loop {
            let count = take.wanted.min(self.room(step));
            if count == 0 {
                return;
            }
            let Some(first) = self.next_retry(step) else { return };
            let (offsets, jobs) = self.runs.get(first);
            let delivery = jobs.deliveries + 1;
            // A job that kills its worker must take no others along.
            let is_alone = delivery >= step.settings.deliveries;
            if is_alone && !take.locks.is_empty() {
                return;
            }
            let part = first..offsets.end.min(first + if is_alone { 1 } else { count });
            self.assert_in_order(step, &part);
            let locked = take.add(step, Span::new(self.runs.partition, part.clone()), delivery);
            self.runs.replace(step, part, Some(locked));
            if is_alone {
                take.wanted = 0;
            }
        }
    }

    /// Locks offsets below `end` that were never handed out.
    pub(super) fn lock_new(&mut self, step: &mut Step<'_>, take: &mut Take, end: u64) {
        let offsets = self.marks.next..end.min(self.marks.next + take.wanted.min(self.room(step)));
        if !offsets.is_empty() && !self.is_blocked(step) {
            self.assert_in_order(step, &offsets);
            self.marks.next = offsets.end;
            if mutants::is(Mutant::NextBeforeRun) {
                self.save_marks(step);
            }
            let locked = take.add(step, Span::new(self.runs.partition, offsets.clone()), 1);
            self.runs.put(step, offsets, locked);
        }
    }

    /// Ends the locks whose time is up.
    pub(super) fn tick(&mut self, step: &mut Step<'_>) {
        for first in Vec::from_iter(self.runs.locked.due(step.now.monotonic)) {
            let (offsets, jobs) = self.runs.get(first);
            self.retry(
                step,
                offsets,
                jobs.deliveries,
                None,
                "the lock of its last delivery ran out",
            );
        }
    }

    pub(super) fn next_tick(&self) -> Option<MonotonicTime> {
        let burial = (self.runs.dying.jobs > 0).then_some(self.undertaker.next_at);
        self.runs.locked.earliest().into_iter().chain(burial).min()
    }

    /// Extends the locks after a pause of this process, in which renewals may have waited.
    pub(super) fn forgive(&mut self, step: &mut Step<'_>, pause: Duration) {
        let latest = step.now.monotonic.plus(step.settings.lock);
        for first in Vec::from_iter(self.runs.locked.all()) {
            let (offsets, jobs) = self.runs.get(first);
            self.runs.postpone(step, offsets, jobs.due.plus(pause).min(latest).max(jobs.due));
        }
    }

    pub(super) fn progress(&self, now: MonotonicTime) -> Progress {
        let lengths = self.runs.waiting.due(now).map(|first| self.runs.get(first).0.end - first);
        let due = lengths.sum();
        Progress {
            start: self.start(),
            next: self.marks.next,
            due,
            due_for: if due > 0 {
                self.runs.waiting.earliest().map(|at| now.since(at))
            } else {
                None
            },
            delayed: self.runs.waiting.jobs - due,
            locked: self.runs.locked.jobs,
            dying: self.runs.dying.jobs,
            dead: self.marks.dead,
            revived: self.marks.revived,
            kept: self.dead.jobs,
            first_kept: self.dead.within(0..u64::MAX).next().map(|range| range.start),
            dropped: self.marks.dropped,
            dropped_ms: self.marks.dropped_ms,
            lost: self.marks.lost,
            lost_ms: self.marks.lost_ms,
            trouble: if self.runs.dying.jobs > 0 { self.undertaker.trouble.clone() } else { None },
        }
    }
}

fn waiting(step: &Step<'_>, deliveries: u32, delay: Duration) -> Jobs {
    let state = State::Waiting(Delay::new(step.now.agreed(), delay));
    Jobs { deliveries, state, due: step.now.monotonic.plus(delay) }
}

fn is_held(jobs: &Jobs, holder: u64) -> bool {
    matches!(jobs.state, State::Locked(held) if held.holder == holder || mutants::is(Mutant::SettlementOfAnyHolder))
}

/// The locks of one exchange so far.
pub(super) struct Take {
    pub(super) held: Held,
    pub(super) wanted: u64,
    pub(super) locks: Vec<Lock>,
}

impl Take {
    /// Adds jobs, and returns their new state.
    fn add(&mut self, step: &Step<'_>, span: Span, delivery: u32) -> Jobs {
        self.wanted -= span.end - span.first;
        self.locks.push(Lock { span, delivery });
        Jobs::locked(step, self.held, delivery)
    }
}
