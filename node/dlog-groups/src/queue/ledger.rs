//! [`Ledger`]: a queue's state in one partition. An offset below `next` that is in no run is
//! finished.

mod burial;
mod dead_jobs;
mod locking;
mod saving;

pub(super) use locking::Take;

use super::Step;

use super::exchange::{Offer, Settlement, Span, Verdict};
use super::offsets::Offsets;
use super::request::{Progress, WaitingJob};
use super::runs::{Jobs, RUN_BYTES, Runs};
use super::stored::{DEAD, Delay, Failure, HURRIED, Held, NextValue, RunState, next_key};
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
    /// The dead jobs that have no letters.
    pub(super) dead: Offsets,
    /// The jobs whose records' times no longer count. They may be unfinished or dead.
    pub(super) hurried: Offsets,
    /// The end of the jobs that its leader has offered. It is not stored.
    pub(super) offered_end: u64,
    /// Whether due jobs have filled the last take, although there were new ones.
    pub(super) was_passed_over: bool,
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
            dead: Offsets::new(DEAD, partition),
            hurried: Offsets::new(HURRIED, partition),
            offered_end: 0,
            was_passed_over: false,
            marks,
            saved: (marks, start),
            undertaker: Undertaker::default(),
        }
    }

    /// About what it takes of the stored state, without its dead jobs.
    pub(super) fn bytes(&self, queue: &str) -> usize {
        self.runs.bytes + self.hurried.len() * (RUN_BYTES + queue.len())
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
        self.note_use();
        if offset > self.start() {
            for part in Vec::from_iter(self.runs.within(0..offset).map(|(part, _)| part)) {
                self.finish(step, part);
            }
            self.marks.next = self.marks.next.max(offset);
        } else {
            self.forget_jobs(step);
            self.marks.next = offset;
        }
        self.save_marks(step);
        let revived = self.dead.remove(step, self.marks.next..u64::MAX);
        self.count_revived(revived);
        self.hurried.remove(step, self.marks.next..u64::MAX);
        self.save_start(step, metadata);
    }

    pub(super) fn delete(&mut self, step: &mut Step<'_>) {
        self.forget_jobs(step);
        self.dead.remove(step, 0..u64::MAX);
        self.hurried.remove(step, 0..u64::MAX);
        step.changes.push((next_key(step.queue, self.runs.partition), None));
        step.changes.push((offset_key(step.queue, self.runs.partition), None));
    }

    /// A worker or an operator changes a job, so the ledger knows better than a later backup.
    pub(super) fn note_use(&mut self) {
        self.marks.restored_from = None;
    }

    /// Ends a part of a run for good.
    fn finish(&mut self, step: &mut Step<'_>, part: Range<u64>) {
        self.runs.replace(step, part.clone(), None);
        self.hurried.remove(step, part);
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
                || is_final && matches!(jobs.state, RunState::Dying(_)))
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
                Verdict::Skip if settlement.is_compacted => {
                    self.lose(step, part.clone());
                    self.finish(step, part);
                }
                Verdict::Accept | Verdict::Skip => self.finish(step, part),
                Verdict::Renew => self.runs.renew(step, part),
                Verdict::GiveBack => {
                    self.give_back(step, part, deliveries, delay.unwrap_or_default())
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
            if settlement.is_compacted {
                self.lose(step, self.marks.next..offsets.end);
            }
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
        let is_meant = |held: Held| held.holder == holder && rounds(held.round);
        let locked = self.runs.locked.all().map(|first| self.runs.get(first));
        let meant = locked.filter(|(_, jobs)| jobs.held().is_some_and(is_meant));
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
        if mutants::is(Mutant::HurryForgotten) {
            self.hurried.remove(step, part.clone());
        }
        step.failures.push(self.failure(step, part.clone(), deliveries, why));
        let delay = delay.unwrap_or_else(|| step.settings.delay_after(deliveries));
        self.runs.replace(step, part, Some(waiting(step, deliveries, delay)));
    }

    /// Ends a lock whose jobs have reached no worker.
    fn give_back(&mut self, step: &mut Step<'_>, part: Range<u64>, delivery: u32, delay: Duration) {
        let jobs = waiting(step, delivery - 1, delay);
        if step.shares_timers {
            self.runs.share_timer(step, part, jobs);
        } else {
            self.runs.replace(step, part, Some(jobs));
        }
    }

    fn failure(&self, step: &Step<'_>, part: Range<u64>, deliveries: u32, why: &str) -> Failure {
        let jobs = Span::new(self.runs.partition, part);
        Failure { jobs, deliveries, reason: why.to_owned(), at_ms: step.now.wall_ms() }
    }

    fn kill(&mut self, step: &mut Step<'_>, part: Range<u64>, deliveries: u32, reason: &str) {
        step.deaths.push(self.failure(step, part.clone(), deliveries, reason));
        if step.settings.dead_letter.is_some() {
            let dying = Jobs {
                deliveries,
                state: RunState::Dying(reason.to_owned()),
                due: MonotonicTime::default(),
            };
            return self.runs.replace(step, part, Some(dying));
        }
        self.keep_dead(step, part);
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
        let mut gone = self.waiting_within(0..log_start);
        gone.iter().for_each(|part| self.runs.replace(step, part.clone(), None));
        gone.push(self.marks.next..log_start);
        self.marks.next = self.marks.next.max(log_start);
        for part in gone {
            self.lose(step, part.start..part.end.min(log_start.saturating_sub(offer.hidden)));
        }
        self.drop_dead_below(step, log_start);
        self.hurried.remove(step, 0..log_start);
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
        for part in self.waiting_within(offsets) {
            self.finish(step, part);
        }
        before - self.runs.waiting.jobs
    }

    /// Makes the jobs among these offsets due that wait for a delivery, and returns their number.
    pub(super) fn hurry(&mut self, step: &mut Step<'_>, offsets: Range<u64>) -> u64 {
        let mut count = 0;
        for part in self.waiting_within(offsets) {
            count += part.end - part.start;
            if !step.settings.delay_max.is_zero() {
                self.hurried.insert(step, part.clone());
            }
            let (_, jobs) = self.runs.within(part.clone()).next().expect("the part is of a run");
            let deliveries = jobs.deliveries;
            self.runs.replace(step, part, Some(waiting(step, deliveries, Duration::ZERO)));
        }
        count
    }

    fn waiting_within(&self, offsets: Range<u64>) -> Vec<Range<u64>> {
        let waiting = self.runs.within(offsets).filter(|(_, jobs)| jobs.is_waiting());
        waiting.map(|(part, _)| part).collect()
    }

    fn lowest_waiting(&self) -> Option<(Range<u64>, &Jobs)> {
        self.runs.waiting.earliest()?;
        self.runs.within(0..u64::MAX).find(|(_, jobs)| jobs.is_waiting())
    }

    /// The lowest job that waits, unless it is due.
    fn first_delayed(&self, now: MonotonicTime) -> Option<WaitingJob> {
        let (offsets, jobs) = self.lowest_waiting().filter(|(_, jobs)| jobs.due > now)?;
        let RunState::Waiting(delay) = jobs.state else { return None };
        Some(WaitingJob {
            job: Span::new(self.runs.partition, offsets.start..offsets.start + 1),
            deliveries: jobs.deliveries,
            left: jobs.due.since(now),
            delay: Duration::from_millis(delay.length_ms),
            reason: None,
        })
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
            first_delayed: self.first_delayed(now),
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
    let state = RunState::Waiting(Delay::new(step.now.agreed(), delay));
    Jobs { deliveries, state, due: step.now.monotonic.plus(delay) }
}

fn is_held(jobs: &Jobs, holder: u64) -> bool {
    let is_holder =
        |held: Held| held.holder == holder || mutants::is(Mutant::SettlementOfAnyHolder);
    jobs.held().is_some_and(is_holder)
}
