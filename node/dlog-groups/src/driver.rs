//! [`Driver`]: runs a [`Machine`] while this node leads its log.
//!
//! A new leader commits an empty entry. Once that is applied here, so are the entries of all
//! earlier leaders, and the machine is loaded. Then it works in steps, one at a time:
//!
//! 1. The machine handles the waiting requests and its timeouts.
//! 2. Their changes are proposed for this term alone, so that a deposed leader can't commit them.
//!    If the step only read, a majority confirms that this node still leads instead.
//! 3. The answers and messages are sent. So none depends on an uncommitted or outdated state.
//! 4. The next step waits until the changes are applied here, because it reads the state.
//!
//! When the term ends or a step fails, the machine is dropped, and its callers have to ask again.
//!
//! The driver never waits and reads no clock. Its shell, the server's task or the simulator, calls
//! [`Driver::poll`] and carries out the [`Action`] that it returns.

use crate::changes::{self, Change};
pub use crate::machine::Environment;
use crate::machine::{Machine, Now, Outcome};
use crate::message::Message;
use bytes::Bytes;
use dlog_core::error::{ErrorCode, ErrorDetail};
use dlog_core::limits::COMMAND_BYTES_MAX;
use dlog_core::mutants::{self, Mutant};
use dlog_core::{LogIndex, MonotonicTime, Term};
use std::collections::VecDeque;
use std::time::Duration;

/// The pause before a failed step is tried again, such as a proposal that a full shard refused.
const RETRY_PAUSE: Duration = Duration::from_millis(20);
/// An upper bound of the bytes that the encoding adds to a change.
const CHANGE_OVERHEAD_BYTES: usize = 16;

/// Only a log's first machine has its empty entry here, since Raft's own entry comes before.
const FIRST_COMMAND: LogIndex = LogIndex(2);

/// Sizes and intervals. The simulator makes them small, so that a short run reaches them.
#[derive(Clone, Copy, Debug)]
pub struct DriverOptions {
    /// The most bytes of changes in one entry. A single larger change still gets one.
    pub entry_bytes: usize,
    /// How often [`Machine::expire`] is called.
    pub expire_every: Duration,
}

impl Default for DriverOptions {
    fn default() -> DriverOptions {
        DriverOptions { entry_bytes: COMMAND_BYTES_MAX / 4, expire_every: Duration::from_secs(600) }
    }
}

/// This node's replica of the log, at the time of a poll.
#[derive(Clone, Copy, Debug)]
pub struct ReplicaStatus {
    /// Its term, if it is the leader.
    pub leads: Option<Term>,
    /// The last entry whose changes are in the state.
    pub applied: LogIndex,
}

/// What the shell has to do. After all but [`Action::Wait`], it polls again at once.
#[derive(Debug, PartialEq)]
pub enum Action<C, A> {
    /// Propose an entry that the replica accepts only in `term`, and pass the result to
    /// [`Driver::proposed`].
    Propose { term: Term, command: Bytes },
    /// Ask the replica for a read index, and pass the result to [`Driver::confirmed`].
    ReadIndex,
    /// Send each answer to its caller.
    Answer(Vec<(C, A)>),
    /// Send each message, without waiting for its result.
    Send(Vec<Message>),
    /// Tell these callers to find the leader and ask again. Their requests may have taken effect.
    Redirect { callers: Vec<C>, cause: Cause },
    /// Poll again when a request or a result arrives, when [`ReplicaStatus::leads`] changes, or
    /// when this happens. An earlier poll does no harm.
    Wait(Option<Wake>),
}

/// What a waiting driver needs to be polled for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wake {
    /// The monotonic clock reaches this time.
    At(MonotonicTime),
    /// This entry is applied here.
    Applied(LogIndex),
}

/// Why callers get no answer.
#[derive(Debug, PartialEq)]
pub enum Cause {
    /// This node doesn't lead, or no longer in the same term.
    NotLeader,
    /// A proposal or a read index failed. The machine may be ahead of the committed state.
    Failed(Box<ErrorDetail>),
    /// The error of [`Machine::load`].
    Unreadable(String),
}

type ActionOf<M> = Action<<M as Machine>::Caller, <M as Machine>::Answer>;
type Queue<M> = VecDeque<(<M as Machine>::Request, <M as Machine>::Caller)>;

/// Drives the machine of one replica, through all of its terms.
///
/// Invariant: at most one proposal or read index is in flight, and the driver waits for its result
/// even if the term ends. So a result never belongs to an earlier step.
pub struct Driver<M: Machine> {
    options: DriverOptions,
    /// Requests that no step has taken yet. They outlive a machine.
    queue: Queue<M>,
    leader: Option<Leader<M>>,
    paused_until: MonotonicTime,
    /// It outlives a term, or frequent elections would keep anything from expiring.
    expire_at: Option<MonotonicTime>,
}

/// What is dropped when the term ends or a step fails.
struct Leader<M: Machine> {
    term: Term,
    phase: Phase,
    /// `None` until the empty entry is applied.
    machine: Option<M>,
    /// Whether the log has had no machine before.
    is_first: bool,
    loaded_at: MonotonicTime,
    /// The current step's entries that aren't committed yet.
    entries: VecDeque<Bytes>,
    /// The current step's answers.
    answers: Vec<(M::Caller, M::Answer)>,
    /// The current step's messages, and those that may leave.
    messages: Vec<Message>,
    released: Vec<Message>,
}

enum Phase {
    /// Between two steps.
    Idle,
    /// The first of the entries is to be proposed.
    Proposing,
    /// A proposal or a read index is in flight.
    InFlight,
    /// The shard had no capacity for the proposal.
    Overloaded,
    /// All entries are committed, and the last has this index.
    Committed(LogIndex),
    /// The read index has succeeded.
    Confirmed,
    /// The answers are sent, and the state lacks the entries up to this one.
    Applying(LogIndex),
    Failed(Box<ErrorDetail>),
}

impl<M: Machine> Driver<M> {
    pub fn new(options: DriverOptions) -> Driver<M> {
        Driver {
            options,
            queue: VecDeque::new(),
            leader: None,
            paused_until: MonotonicTime::default(),
            expire_at: None,
        }
    }

    /// Queues a request. Pass all that have arrived before each poll: a step applies the timeouts,
    /// and a heartbeat that is still outside can't prevent one.
    pub fn request(&mut self, request: M::Request, caller: M::Caller) {
        self.queue.push_back((request, caller));
    }

    /// Lets the next step call [`Machine::expire`].
    pub fn expire_now(&mut self) {
        self.expire_at = Some(MonotonicTime::default());
    }

    /// Takes the result of [`Action::Propose`]: the index of the committed entry.
    ///
    /// # Panics
    /// If nothing is in flight.
    pub fn proposed(&mut self, result: Result<LogIndex, ErrorDetail>) {
        let leader = self.in_flight();
        leader.phase = match result {
            Ok(index) => {
                leader.entries.pop_front();
                leader.is_first |= index <= FIRST_COMMAND;
                if leader.entries.is_empty() { Phase::Committed(index) } else { Phase::Proposing }
            }
            Err(error) if error.code == ErrorCode::Overloaded => Phase::Overloaded,
            Err(error) => Phase::Failed(Box::new(error)),
        };
    }

    /// Takes the result of [`Action::ReadIndex`].
    ///
    /// # Panics
    /// If nothing is in flight.
    pub fn confirmed(&mut self, result: Result<(), ErrorDetail>) {
        self.in_flight().phase = match result {
            Ok(()) => Phase::Confirmed,
            Err(error) => Phase::Failed(Box::new(error)),
        };
    }

    fn in_flight(&mut self) -> &mut Leader<M> {
        let leader = self.leader.as_mut().filter(|leader| matches!(leader.phase, Phase::InFlight));
        leader.expect("a result follows its action")
    }

    /// Whether the next poll may compute for long, since it loads the machine, or that is large.
    pub fn may_take_long(&self) -> bool {
        self.leader.as_ref().is_some_and(|leader| leader.machine.as_ref().is_none_or(M::is_large))
    }

    /// Goes on as far as it can without the shell, and returns what the shell has to do.
    pub fn poll(
        &mut self,
        now: Now,
        replica: ReplicaStatus,
        node: &impl Environment,
    ) -> ActionOf<M> {
        loop {
            if now.monotonic < self.paused_until {
                return Action::Wait(Some(Wake::At(self.paused_until)));
            }
            match self.advance(now, replica, node) {
                Ok(Some(action)) => return action,
                Ok(None) => {}
                Err(cause) => {
                    if cause != Cause::NotLeader {
                        self.paused_until = now.monotonic.plus(RETRY_PAUSE);
                    }
                    let callers =
                        self.leader.take().into_iter().flat_map(Leader::into_callers).collect();
                    return Action::Redirect { callers, cause };
                }
            }
        }
    }

    /// Makes one transition. `None`: the shell has nothing to do for it. An error ends the machine.
    fn advance(
        &mut self,
        now: Now,
        replica: ReplicaStatus,
        node: &impl Environment,
    ) -> Result<Option<ActionOf<M>>, Cause> {
        let Some(leader) = &mut self.leader else { return Ok(self.follow(replica)) };
        if !leader.released.is_empty() {
            return Ok(Some(Action::Send(std::mem::take(&mut leader.released))));
        }
        let is_deposed = replica.leads != Some(leader.term);
        let (phase, action) = match std::mem::replace(&mut leader.phase, Phase::Idle) {
            Phase::Proposing => {
                let command =
                    leader.entries.front().expect("a step that proposes has an entry").clone();
                (Phase::InFlight, Some(Action::Propose { term: leader.term, command }))
            }
            Phase::InFlight => (Phase::InFlight, Some(Action::Wait(None))),
            Phase::Overloaded => {
                self.paused_until = now.monotonic.plus(RETRY_PAUSE);
                (Phase::Proposing, None)
            }
            Phase::Failed(error) => return Err(Cause::Failed(error)),
            // What is committed stays, whoever leads now.
            Phase::Committed(index) => (Phase::Applying(index), leader.release_answers()),
            // A follower's read index succeeds too, by asking the new leader. So the term decides.
            Phase::Confirmed if !is_deposed => (Phase::Idle, leader.release_answers()),
            Phase::Confirmed => return Err(Cause::NotLeader),
            Phase::Applying(_) | Phase::Idle if is_deposed => return Err(Cause::NotLeader),
            Phase::Applying(index)
                if replica.applied < index && !mutants::is(Mutant::StepBeforeApplied) =>
            {
                (Phase::Applying(index), Some(Action::Wait(Some(Wake::Applied(index)))))
            }
            Phase::Applying(_) => (Phase::Idle, None),
            Phase::Idle => {
                let expire_at =
                    self.expire_at.get_or_insert(now.monotonic.plus(self.options.expire_every));
                leader.step(now, &mut self.queue, expire_at, self.options, node)?
            }
        };
        leader.phase = phase;
        Ok(action)
    }

    /// Begins a term if the replica leads. Otherwise it sends the waiting callers to the leader.
    fn follow(&mut self, replica: ReplicaStatus) -> Option<ActionOf<M>> {
        if let Some(term) = replica.leads {
            self.leader = Some(Leader::new(term));
            return None;
        }
        if self.queue.is_empty() {
            return Some(Action::Wait(None));
        }
        let callers = self.queue.drain(..).map(|(_, caller)| caller).collect();
        Some(Action::Redirect { callers, cause: Cause::NotLeader })
    }

    /// The running machine.
    pub fn machine(&self) -> Option<&M> {
        self.leader.as_ref()?.machine.as_ref()
    }

    /// When the running machine took over from an earlier one.
    pub fn took_over_at(&self) -> Option<MonotonicTime> {
        let leader =
            self.leader.as_ref().filter(|leader| leader.machine.is_some() && !leader.is_first)?;
        Some(leader.loaded_at)
    }

    /// The callers whose answers are decided, and wait for a commit or a read index.
    pub fn decided_callers(&self) -> impl Iterator<Item = &M::Caller> {
        self.leader.iter().flat_map(|leader| &leader.answers).map(|(caller, _)| caller)
    }

    /// Ends the driver, because its replica is gone. Returns all callers that have no answer.
    pub fn into_callers(self) -> impl Iterator<Item = M::Caller> {
        let queued = self.queue.into_iter().map(|(_, caller)| caller);
        self.leader.into_iter().flat_map(Leader::into_callers).chain(queued)
    }
}

impl<M: Machine> Leader<M> {
    fn new(term: Term) -> Leader<M> {
        Leader {
            term,
            phase: Phase::Proposing,
            machine: None,
            is_first: false,
            loaded_at: MonotonicTime::default(),
            entries: VecDeque::from([changes::encode(Vec::new())]),
            answers: Vec::new(),
            messages: Vec::new(),
            released: Vec::new(),
        }
    }

    /// Loads the machine, or runs a step if one is due. Returns the next phase and its action.
    fn step(
        &mut self,
        now: Now,
        queue: &mut Queue<M>,
        expire_at: &mut MonotonicTime,
        options: DriverOptions,
        node: &impl Environment,
    ) -> Result<(Phase, Option<ActionOf<M>>), Cause> {
        let Some(machine) = &mut self.machine else {
            let machine = self
                .machine
                .insert(M::load(now.monotonic, node.state()).map_err(Cause::Unreadable)?);
            if self.is_first {
                machine.note_first();
            }
            self.loaded_at = now.monotonic;
            return Ok((Phase::Idle, None));
        };
        let due = |machine: &M, expire_at| {
            machine.next_step().map_or(expire_at, |next| next.min(expire_at))
        };
        if queue.is_empty() {
            let due = due(machine, *expire_at);
            if now.monotonic < due {
                return Ok((Phase::Idle, Some(Action::Wait(Some(Wake::At(due))))));
            }
        }
        if let Some(topics) = node.topics() {
            machine.set_topics(topics);
        }
        let mut outcome = Outcome::default();
        while outcome.changes.iter().map(size_of_change).sum::<usize>() < options.entry_bytes {
            let Some((request, caller)) = queue.pop_front() else { break };
            machine.take(now, node.state(), request, caller, &mut outcome);
        }
        if now.monotonic >= *expire_at {
            *expire_at = now.monotonic.plus(options.expire_every);
            if now.is_wall_trusted() {
                machine.expire(now, node, &mut outcome);
            }
        }
        machine.finish(now, &mut outcome);
        (self.answers, self.messages) = (outcome.answers, outcome.messages);
        if mutants::is(Mutant::MarkerBeforeDecision) {
            self.released.append(&mut self.messages);
        }
        Ok(if !outcome.changes.is_empty() {
            // The commit also shows that this node still leads, so reads need nothing more.
            self.entries = split(outcome.changes, options.entry_bytes)
                .into_iter()
                .map(changes::encode)
                .collect();
            (
                Phase::Proposing,
                if mutants::is(Mutant::AnswerBeforeCommit) { self.release_answers() } else { None },
            )
        } else if outcome.reads && !mutants::is(Mutant::ReadUnconfirmed) {
            (Phase::InFlight, Some(Action::ReadIndex))
        } else if self.answers.is_empty() && self.messages.is_empty() && self.released.is_empty() {
            // The shell gets control back even if the next step is due already.
            (Phase::Idle, Some(Action::Wait(Some(Wake::At(due(machine, *expire_at))))))
        } else {
            (Phase::Idle, self.release_answers())
        })
    }

    fn release_answers(&mut self) -> Option<ActionOf<M>> {
        self.released.append(&mut self.messages);
        (!self.answers.is_empty()).then(|| Action::Answer(std::mem::take(&mut self.answers)))
    }

    fn into_callers(self) -> impl Iterator<Item = M::Caller> {
        let decided = self.answers.into_iter().map(|(caller, _)| caller);
        decided.chain(self.machine.into_iter().flat_map(M::into_callers))
    }
}

fn size_of_change((key, value): &Change) -> usize {
    key.len() + value.as_ref().map_or(0, Vec::len) + CHANGE_OVERHEAD_BYTES
}

/// Splits changes into entries of limited size, because one request can commit very many offsets.
fn split(changes: Vec<Change>, entry_bytes: usize) -> Vec<Vec<Change>> {
    let mut entries: Vec<Vec<Change>> = vec![Vec::new()];
    let mut taken = 0;
    for change in changes {
        let size = size_of_change(&change);
        if taken > 0 && taken + size > entry_bytes {
            entries.push(Vec::new());
            taken = 0;
        }
        taken += size;
        entries.last_mut().expect("there is one").push(change);
    }
    entries
}

#[cfg(test)]
mod tests;
