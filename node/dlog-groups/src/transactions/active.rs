//! [`Active`]: a transactional id in memory. It handles the id's requests, aborts at the timeout,
//! sends the markers, and holds the callers that have to wait for them.
//!
//! A producer goes on only when the markers of its last transaction are acknowledged. Otherwise a
//! partition couldn't tell the batches of two transactions apart. The next transaction is
//! registered meanwhile, so that its commit doesn't add to the wait.

use super::holds::{Holds, Scope};
use super::id::{Id, Last};
use super::{
    Answer, Described, Protocol, Request, Target, TransactionError, TransactionState, stored,
};
use crate::machine::Now;
use crate::message::{Decision, Message};
use crate::request::Outcome;
use dlog_core::transaction::{Marker, ProducerEpoch};
use dlog_core::{MonotonicTime, ProducerId};
use std::collections::BTreeMap;
use std::time::Duration;

/// The longest wait of a caller for markers.
const WAIT_MAX: Duration = Duration::from_secs(1);
/// A marker without a result is sent again after this time.
const REPEAT_AFTER: Duration = Duration::from_secs(1);
/// The shortest pause after a refused marker. It grows with the time since the decision.
const RETRY_MIN: Duration = Duration::from_millis(10);
/// The longest delay before a transaction's end is stored. A producer's next change stores it too.
const STORE_WITHIN: Duration = Duration::from_secs(1);

pub(super) struct Active<C> {
    name: String,
    id: Id,
    epoch_max: i16,
    /// When the id must be stored, since it has changed.
    store_at: Option<MonotonicTime>,
    /// When the open transaction times out.
    deadline: Option<MonotonicTime>,
    /// When to look again for the wall clock that the stored deadline needs.
    resume_at: Option<MonotonicTime>,
    /// The targets of the ending transaction that haven't acknowledged, and when each gets the
    /// marker.
    unmarked: BTreeMap<Target, MonotonicTime>,
    ending_since: MonotonicTime,
    waiting: Vec<(C, MonotonicTime, Wait)>,
    put_off: Option<PutOff<C>>,
}

/// A commit that waits for a cut.
struct PutOff<C> {
    /// The commit, and the later requests that would end its transaction and must not overtake it.
    requests: Vec<(Request, C)>,
    until: MonotonicTime,
}

/// What follows for a caller when the ending transaction has ended.
enum Wait {
    Answer(Answer),
    /// The id's description.
    Description,
    /// A deferred request that ends the next transaction.
    Request(Request),
}

/// What becomes of a request.
enum Handled {
    Answer(Answer),
    /// At once if no transaction is ending.
    Waits(Wait),
}

pub(super) fn answer<C>(
    caller: C,
    result: Result<Answer, TransactionError>,
    outcome: &mut Outcome<C>,
) {
    outcome.answers.push((caller, result.map(crate::Answer::Transaction).map_err(Into::into)));
}

impl<C> Active<C> {
    /// The timeout of an open transaction starts again, until [`Active::keep_deadline`] knows
    /// better.
    pub fn new(name: String, id: Id, now: MonotonicTime, epoch_max: i16) -> Active<C> {
        let deadline = id.open.as_ref().map(|_| now.plus(id.timeout));
        let resume_at = id.open.as_ref().and_then(|open| open.deadline_ms).map(|_| now);
        let (unmarked, waiting) = Default::default();
        let mut active = Active {
            name,
            id,
            epoch_max,
            store_at: None,
            deadline,
            resume_at,
            unmarked,
            ending_since: now,
            waiting,
            put_off: None,
        };
        active.begin_markers(now);
        active
    }

    pub fn producer(&self) -> ProducerEpoch {
        self.id.producer
    }

    pub fn describe(&self) -> Described {
        stored::describe(&self.name, &self.id)
    }

    /// Whether it has decided to commit, and a target in the scope may not know that yet.
    pub fn lacks_commit_marker(&self, scope: &Scope) -> bool {
        self.id.state() == TransactionState::Committing
            && self.unmarked.keys().any(|it| scope.has(it))
    }

    pub fn take(
        &mut self,
        now: Now,
        (request, caller): (Request, C),
        holds: &mut Holds<C>,
        outcome: &mut Outcome<C>,
    ) {
        if self.put_off.is_none() && matches!(request, Request::End { commits: true, .. }) {
            let until = self.held_until(now.monotonic, holds);
            self.put_off = until.map(|until| PutOff { requests: Vec::new(), until });
        }
        match (&mut self.put_off, &request) {
            (Some(put_off), Request::Init { .. } | Request::End { .. } | Request::Abort { .. }) => {
                put_off.requests.push((request, caller))
            }
            _ => self.take_now(now, (request, caller), holds, outcome),
        }
    }

    /// Until when cuts put off the commit of the open transaction. That is never past its timeout.
    fn held_until(&self, now: MonotonicTime, holds: &mut Holds<C>) -> Option<MonotonicTime> {
        let (Some(open), None) = (&self.id.open, &self.id.ending) else { return None };
        let until = holds.put_off(now, &open.targets)?;
        Some(self.deadline.map_or(until, |deadline| deadline.min(until)))
    }

    /// Handles the requests that were put off, once their wait is over.
    fn resume(&mut self, now: Now, holds: &mut Holds<C>, outcome: &mut Outcome<C>) {
        let Some(until) = self.put_off.as_ref().map(|put_off| put_off.until) else { return };
        let is_held = self.held_until(now.monotonic, holds).is_some_and(|it| now.monotonic < it);
        if now.monotonic >= until || !is_held {
            outcome.reads = true;
            for asked in self.put_off.take().into_iter().flat_map(|put_off| put_off.requests) {
                self.take_now(now, asked, holds, outcome);
            }
        }
    }

    fn take_now(
        &mut self,
        now: Now,
        (request, caller): (Request, C),
        holds: &mut Holds<C>,
        outcome: &mut Outcome<C>,
    ) {
        let was_ending = self.id.ending.is_some();
        match self.handle(now, request, outcome) {
            Ok(Handled::Answer(ready)) => answer(caller, Ok(ready), outcome),
            Ok(Handled::Waits(wait)) => {
                self.waiting.push((caller, now.monotonic.plus(WAIT_MAX), wait))
            }
            Err(error) => answer(caller, Err(error), outcome),
        }
        if let Some(ending) = &self.id.ending
            && ending.marker.commits
            && !was_ending
        {
            holds.note_commit(&ending.transaction.targets);
        }
    }

    fn handle(
        &mut self,
        now: Now,
        request: Request,
        outcome: &mut Outcome<C>,
    ) -> Result<Handled, TransactionError> {
        let after_markers = |answer| Handled::Waits(Wait::Answer(answer));
        let is_committing = self.id.state() == TransactionState::Committing;
        Ok(match request {
            Request::Describe { .. } => Handled::Answer(Answer::Described(self.describe())),
            Request::Abort { .. } if is_committing => {
                Handled::Answer(Answer::Described(self.describe()))
            }
            Request::Init { .. } | Request::End { .. } | Request::Abort { .. }
                if self.id.open.is_some() && self.id.ending.is_some() =>
            {
                Handled::Waits(Wait::Request(request))
            }
            Request::Abort { .. } => {
                self.force_abort(now, Decision::Aborted, outcome);
                Handled::Waits(Wait::Description)
            }
            Request::Init { timeout, producer, spare, .. } => {
                self.init(now, timeout, producer, outcome)?;
                if self.id.producer.id.is_counted()
                    && spare.is_some_and(|spare| !spare.is_counted())
                {
                    // The id ends as if its epochs were used up.
                    self.id.producer.epoch = self.epoch_max + 1;
                }
                after_markers(Answer::Producer(self.next_producer(now, spare)?))
            }
            Request::Register { producer, targets, .. } => {
                after_markers(self.register(now, producer, &targets)?)
            }
            Request::Check { check, target, replaces } => {
                self.id.check(check.producer, self.epoch_max)?;
                let has = |target: &Target| {
                    self.id.open.as_ref().is_some_and(|open| open.targets.contains(target))
                };
                if !check.registers && !has(&target) && !replaces.as_ref().is_some_and(has) {
                    return Err(TransactionError::NotRegistered);
                }
                after_markers(self.register(now, check.producer, &[target])?)
            }
            Request::End { producer, commits, protocol, awaits_markers, spare, .. } => {
                self.end(now, Last { producer, commits, is_forced: false }, protocol, outcome)?;
                let next = if protocol == Protocol::New {
                    self.next_producer(now, spare)?
                } else {
                    producer
                };
                let ended =
                    Answer::Ended { next, is_complete: awaits_markers || self.id.ending.is_none() };
                if awaits_markers { after_markers(ended) } else { Handled::Answer(ended) }
            }
            Request::List
            | Request::Hold { .. }
            | Request::Release { .. }
            | Request::Marked { .. }
            | Request::Forget(_) => {
                unreachable!("not about one id")
            }
        })
    }

    fn init(
        &mut self,
        now: Now,
        timeout: Duration,
        sender: Option<ProducerEpoch>,
        outcome: &mut Outcome<C>,
    ) -> Result<(), TransactionError> {
        // A producer whose id has expired may still name its old epoch.
        let sender = if self.id.producer.epoch >= 0 { sender } else { None };
        if sender.is_none_or(|sender| sender == self.id.producer) {
            let last = Last { producer: self.id.producer, commits: false, is_forced: true };
            self.decide(now, (last, true), Decision::Aborted, outcome);
            (self.id.replaced, self.id.last) = (sender, None);
        } else if sender != self.id.replaced {
            return Err(TransactionError::Fenced);
        }
        self.id.timeout = timeout;
        self.changed(now);
        Ok(())
    }

    /// The epoch for a producer to go on with. After the greatest one comes a new producer id.
    fn next_producer(
        &mut self,
        now: Now,
        spare: Option<ProducerId>,
    ) -> Result<ProducerEpoch, TransactionError> {
        if self.id.producer.epoch > self.epoch_max {
            self.id.producer =
                ProducerEpoch { id: spare.ok_or(TransactionError::NeedsProducerId)?, epoch: 0 };
            self.changed(now);
        }
        Ok(self.id.producer)
    }

    fn register(
        &mut self,
        now: Now,
        producer: ProducerEpoch,
        targets: &[Target],
    ) -> Result<Answer, TransactionError> {
        self.id.check(producer, self.epoch_max)?;
        if self.id.register(targets, now.wall_ms())? {
            self.deadline.get_or_insert(now.monotonic.plus(self.id.timeout));
            self.changed(now);
        }
        Ok(Answer::Open(self.id.number))
    }

    fn end(
        &mut self,
        now: Now,
        asked: Last,
        protocol: Protocol,
        outcome: &mut Outcome<C>,
    ) -> Result<(), TransactionError> {
        let checked = self.id.check(asked.producer, self.epoch_max);
        let is_new = protocol == Protocol::New;
        // In the new protocol a batch in flight may be about to open a transaction.
        if checked.is_ok() && (self.id.open.is_some() || (is_new && !asked.commits)) {
            self.decide(
                now,
                (asked, is_new),
                if asked.commits { Decision::Committed } else { Decision::Aborted },
                outcome,
            );
            return Ok(());
        }
        match self.id.last.filter(|last| last.producer == asked.producer) {
            Some(last) if last.commits == asked.commits => Ok(()),
            Some(last) if !last.is_forced && self.id.open.is_none() => {
                Err(TransactionError::InvalidState)
            }
            _ => checked.and(Err(TransactionError::InvalidState)),
        }
    }

    /// Aborts the open transaction against its producer's will.
    fn force_abort(&mut self, now: Now, decision: Decision, outcome: &mut Outcome<C>) {
        if self.id.open.is_some() {
            let last = Last { producer: self.id.producer, commits: false, is_forced: true };
            self.decide(now, (last, true), decision, outcome);
        }
    }

    fn decide(
        &mut self,
        now: Now,
        (last, fences): (Last, bool),
        decision: Decision,
        outcome: &mut Outcome<C>,
    ) {
        let was_open = self.id.open.is_some();
        self.id.decide(last, fences, now.wall_ms(), self.epoch_max);
        self.changed(now);
        if was_open {
            self.deadline = None;
            self.begin_markers(now.monotonic);
            outcome.messages.push(Message::Decided(decision));
        }
    }

    fn changed(&mut self, now: Now) {
        (self.store_at, self.id.used_ms) = (Some(now.monotonic), now.expiry_base_ms());
    }

    fn begin_markers(&mut self, now: MonotonicTime) {
        let targets = self.id.ending.iter().flat_map(|ending| &ending.transaction.targets);
        (self.unmarked, self.ending_since) =
            (targets.map(|target| (target.clone(), now)).collect(), now);
        self.end_if_marked(now);
    }

    pub fn marked(
        &mut self,
        now: MonotonicTime,
        (marker, target): (&Marker, &Target),
        is_acknowledged: bool,
    ) {
        if self.id.ending.as_ref().is_none_or(|ending| ending.marker != *marker) {
            return;
        }
        if is_acknowledged {
            self.unmarked.remove(target);
            self.end_if_marked(now);
        } else if let Some(next) = self.unmarked.get_mut(target) {
            *next = now.plus((now.since(self.ending_since) / 8).clamp(RETRY_MIN, REPEAT_AFTER));
        }
    }

    fn end_if_marked(&mut self, now: MonotonicTime) {
        if self.unmarked.is_empty() && self.id.ending.take().is_some() {
            self.store_at.get_or_insert(now.plus(STORE_WITHIN));
            // The producer couldn't use the next transaction so far, so its timeout starts now.
            self.deadline = self.deadline.map(|_| now.plus(self.id.timeout));
        }
    }

    /// Ends a step. Returns whether the id has to stay in memory.
    pub fn finish(&mut self, now: Now, holds: &mut Holds<C>, outcome: &mut Outcome<C>) -> bool {
        self.release(now, holds, outcome);
        self.keep_deadline(now);
        // A commit that has waited comes before the timeout.
        self.resume(now, holds, outcome);
        if self.id.ending.is_none()
            && self.deadline.is_some_and(|deadline| deadline <= now.monotonic)
        {
            self.force_abort(now, Decision::TimedOut, outcome);
        }
        if let Some(marker) = self.id.ending.as_ref().map(|ending| ending.marker) {
            for (target, next) in
                self.unmarked.iter_mut().filter(|(_, next)| **next <= now.monotonic)
            {
                *next = now.monotonic.plus(REPEAT_AFTER);
                outcome.messages.push(Message::Marker {
                    id: self.name.clone(),
                    marker,
                    target: target.clone(),
                });
            }
        }
        if self.store_at.take_if(|at| *at <= now.monotonic).is_some() {
            outcome.changes.extend(stored::changes(&self.name, &self.id));
        }
        !self.id.is_idle() || self.store_at.is_some() || !self.waiting.is_empty()
    }

    /// Stores when the open transaction times out, or takes that from an earlier coordinator.
    fn keep_deadline(&mut self, now: Now) {
        let resumes = self.resume_at.take().is_some();
        let (Some(open), Some(deadline), None) =
            (&mut self.id.open, self.deadline, &self.id.ending)
        else {
            return;
        };
        match open.deadline_ms {
            Some(end) if resumes && now.is_wall_trusted() => {
                self.deadline = Some(now.resumed_end(end, deadline))
            }
            Some(_) if resumes => self.resume_at = Some(now.monotonic.plus(REPEAT_AFTER)),
            None if now.is_wall_trusted() => {
                open.deadline_ms = now.stored_end(deadline);
                self.store_at.get_or_insert(now.monotonic.plus(STORE_WITHIN));
            }
            _ => {}
        }
    }

    /// Serves the callers whose wait is over, in the order in which they came.
    fn release(&mut self, now: Now, holds: &mut Holds<C>, outcome: &mut Outcome<C>) {
        for (caller, until, wait) in std::mem::take(&mut self.waiting) {
            let has_ended = self.id.ending.is_none();
            let result = match wait {
                wait if !has_ended && now.monotonic < until => {
                    self.waiting.push((caller, until, wait));
                    continue;
                }
                Wait::Request(request) if has_ended => {
                    outcome.reads = true;
                    self.take(now, (request, caller), holds, outcome);
                    continue;
                }
                Wait::Description => Ok(Answer::Described(self.describe())),
                Wait::Answer(Answer::Ended { next, .. }) => {
                    Ok(Answer::Ended { next, is_complete: has_ended })
                }
                Wait::Answer(ready) if has_ended => Ok(ready),
                Wait::Answer(_) | Wait::Request(_) => Err(TransactionError::Ending),
            };
            answer(caller, result, outcome);
        }
    }

    pub fn next_step(&self) -> Option<MonotonicTime> {
        let has_ended = self.id.ending.is_none();
        let waits = self
            .waiting
            .iter()
            .map(|(_, until, _)| if has_ended { self.ending_since } else { *until });
        let timeout = if has_ended { self.deadline } else { None };
        waits
            .chain(self.unmarked.values().copied())
            .chain(timeout)
            .chain(self.store_at)
            .chain(self.resume_at)
            .chain(self.put_off.as_ref().map(|put_off| put_off.until))
            .min()
    }

    pub fn into_callers(self) -> impl Iterator<Item = C> {
        let put_off = self.put_off.into_iter().flat_map(|put_off| put_off.requests);
        self.waiting.into_iter().map(|(caller, ..)| caller).chain(put_off.map(|(_, caller)| caller))
    }
}
