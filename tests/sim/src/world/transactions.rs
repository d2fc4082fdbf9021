//! Transactional producers at work: their requests, some of which arrive late, and what they do
//! after each answer.

use super::calls::Calls;
use super::clocks::wants_append_time;
use super::{Event, Phase, World};
use crate::clients::transactions::{Connection, Instance, Step, group_of, log_of, name_of};
use crate::clients::{Answer, Asker};
use crate::harness::cluster::proposal;
use crate::node::Inbound;
use crate::report::Failure;
use crate::schedule::MILLISECOND;
use dlog_consensus::{Acks, Proposal};
use dlog_core::error::ErrorCode;
use dlog_core::{LogId, ProducerId};
use dlog_groups::transactions::{self, TransactionError};
use dlog_groups::{Answer as Told, GroupError};
use std::collections::BTreeMap;
use std::time::Duration;

/// Above all producer ids that the catalogue gives in a run.
const FIRST_PRODUCER_ID: i64 = 1 << 40;
/// One of so many requests is delayed on a connection that its client gives up.
const LATE_ONE_IN: u8 = 16;

/// The transactional producers, and the messages between coordinators and partitions.
#[derive(Default)]
pub struct Transactions {
    pub(super) instances: Vec<Instance>,
    pub(super) calls: Calls,
    pub(super) cutter: super::cuts::Cutter,
    /// The logs that keep their ids and groups.
    pub(super) logs: Vec<LogId>,
    /// When the last committed transfer of each id began, in nanoseconds.
    committed_since: BTreeMap<usize, u64>,
    producer_ids: i64,
}

/// What an answer means for a producer.
enum Verdict {
    Done,
    /// It repeats the request.
    Again,
    /// The same, on a new connection.
    Reconnect,
    /// Its transaction can't commit.
    Failed,
}

impl World {
    /// There are coordinators: the first instance of each id begins.
    pub(crate) fn make_instances(&mut self) {
        let ids = self.options.transactions.map_or(0, |options| options.ids);
        for id in self.transactions.instances.len()..ids {
            self.transactions.logs.extend([log_of(&name_of(id)), log_of(&group_of(id))]);
            self.start_instance(id, 0);
        }
    }

    fn start_instance(&mut self, id: usize, wait_ms: u64) {
        let is_old = self.client_random.u32(0..100)
            < self.options.transactions.map_or(0, |options| options.old_percent);
        self.transactions.instances.push(Instance::new(id, is_old, wait_ms));
        self.wake_instance(self.transactions.instances.len() - 1, 0);
    }

    /// Whatever the instance has waited for no longer counts.
    fn wake_instance(&mut self, instance: usize, after_ms: u64) {
        let one = &mut self.transactions.instances[instance];
        (one.attempt, one.waits) = (one.attempt + 1, false);
        self.schedule
            .after(after_ms * MILLISECOND, Event::Transact { instance, attempt: one.attempt });
    }

    /// An instance takes its next step, or has waited too long for an answer.
    pub(crate) fn on_transact(&mut self, instance: usize, attempt: u64) {
        let one = &mut self.transactions.instances[instance];
        if one.attempt != attempt || one.has_exited() {
            return;
        }
        if one.waits {
            return self.follow(instance, Verdict::Reconnect);
        }
        match one.steps.pop_front() {
            None => {
                self.transactions.instances[instance].steps = self.plan(instance).into();
                self.wake_instance(instance, 0);
            }
            Some(Step::Pause(ms)) => self.wake_instance(instance, ms),
            Some(Step::Replace(ms)) => {
                one.is_replaced = true;
                let id = one.id;
                self.start_instance(id, ms);
                self.wake_instance(instance, 0);
            }
            Some(Step::Hurry) => {
                let step = one.steps.pop_front().expect("a request follows");
                self.send_step(instance, &step);
                let after_ms = self.client_random.u64(0..10);
                self.wake_instance(instance, after_ms);
            }
            Some(step) => {
                one.steps.push_front(step.clone());
                let patience_ms = self.client_random.u64(400..1_500);
                self.wake_instance(instance, patience_ms);
                self.transactions.instances[instance].waits = true;
                self.send_step(instance, &step);
            }
        }
    }

    fn send_step(&mut self, instance: usize, step: &Step) {
        let id = self.transactions.instances[instance].id;
        let log = match step {
            Step::Produce(log, _) => *log,
            step if step.is_for_group() => log_of(&group_of(id)),
            _ => log_of(&name_of(id)),
        };
        let node = self
            .leader_said(log)
            .or_else(|| self.client_random.choice(self.directory.nodes_of(log)));
        let node = node.unwrap_or_default();
        let inbound = self.request_of(instance, step, (node, log));
        let one = &self.transactions.instances[instance];
        let (attempt, transfer, producer) = (one.attempt, one.transfer, one.producer);
        if matches!(step, Step::End { commits: true }) {
            self.checkers.transactions.commit_asked(transfer);
        }
        let what =
            if let Step::Produce(..) = step { "Produce".to_owned() } else { format!("{step:?}") };
        let who = format_args!("instance {instance} of id {id}, {producer:?}, transfer {transfer}");
        self.trace.note(
            self.schedule.now(),
            None,
            format_args!("{who}: {what} for log {log} to node {node}"),
        );
        if self.phase != Phase::Safety || self.client_random.u8(0..LATE_ONE_IN) > 0 {
            return self.ask(node, inbound);
        }
        let (life, most) =
            (self.nodes[node].life, [150, 150, 1_500][self.client_random.usize(0..3)]);
        let late = Event::AskLate { node, life, inbound: Box::new(inbound) };
        self.schedule.after(self.client_random.u64(10..most) * MILLISECOND, late);
        self.answer(Asker::Instance { instance, attempt }, Answer::Broken);
    }

    fn request_of(&mut self, instance: usize, step: &Step, (node, log): (usize, LogId)) -> Inbound {
        let Transactions { instances, producer_ids, .. } = &mut self.transactions;
        let one = &mut instances[instance];
        let asker = Asker::Instance { instance, attempt: one.attempt };
        let (life, accepted) = (self.nodes[node].life, self.nodes[node].clock(self.schedule.now()));
        match step {
            Step::Produce(_, batch) => {
                // A transactional batch must wait for a majority all the same.
                let plain = proposal(batch.bytes.clone(), Acks::Leader);
                let (append_time, transaction) = (wants_append_time(log), Some(one.transaction()));
                Inbound::Propose {
                    log,
                    asker,
                    proposal: Proposal { append_time, transaction, ..plain },
                }
            }
            Step::Fetch | Step::Stage => {
                one.least = self.checkers.transactions.least_offset(one.id);
                let connected = one.connect(step, Connection { node, life, accepted });
                Inbound::Group { log, asker, request: one.group_request(step, connected) }
            }
            _ => {
                let connected = one.connect(step, Connection { node, life, accepted });
                let timeout = Duration::from_millis(
                    self.options.transactions.map_or(0, |options| options.timeout_ms),
                );
                *producer_ids += 1;
                let spare =
                    one.needs_spare.then_some(ProducerId(FIRST_PRODUCER_ID + *producer_ids));
                Inbound::Group { log, asker, request: one.request(step, connected, timeout, spare) }
            }
        }
    }

    pub(crate) fn on_instance_answer(
        &mut self,
        instance: usize,
        attempt: u64,
        answer: Answer,
    ) -> Result<(), Failure> {
        let one = &self.transactions.instances[instance];
        let Some(step) = one.steps.front().filter(|_| one.waits && one.attempt == attempt).cloned()
        else {
            return Ok(());
        };
        let verdict = self.judge(instance, step, answer).map_err(Failure::correctness)?;
        self.follow(instance, verdict);
        Ok(())
    }

    fn judge(&mut self, instance: usize, step: Step, answer: Answer) -> Result<Verdict, String> {
        let (one, checker) =
            (&mut self.transactions.instances[instance], &mut self.checkers.transactions);
        match (step, answer) {
            (Step::Produce(log, batch), Answer::Appended(at)) => {
                self.checkers.of(log).acks.acked(batch.key, at.base_offset, at.last_offset)?;
            }
            (_, Answer::OfGroup(Ok(Told::Transaction(transactions::Answer::Producer(next))))) => {
                one.go_on_as(next)
            }
            (_, Answer::OfGroup(Ok(Told::Transaction(transactions::Answer::Open(_))))) => {}
            (_, Answer::OfGroup(Ok(Told::Committed(results))))
                if results.iter().all(Result::is_ok) => {}
            (_, Answer::OfGroup(Ok(Told::StableOffsets { offsets, unstable }))) => {
                if !unstable.is_empty() {
                    return Ok(Verdict::Again);
                }
                one.input = offsets.first().map_or(0, |(_, committed)| committed.offset);
                checker.fetched(one.id, one.least, one.input)?;
            }
            (
                Step::End { commits },
                Answer::OfGroup(Ok(Told::Transaction(transactions::Answer::Ended {
                    next, ..
                }))),
            ) => {
                checker.ended(one.transfer, commits)?;
                one.go_on_as(next);
                if commits {
                    one.input += 1;
                    self.transactions.committed_since.insert(one.id, one.since);
                }
            }
            (_, Answer::OfGroup(Err(GroupError::Transaction(error)))) => {
                return self.judge_refusal(instance, error);
            }
            (_, Answer::Broken) => return Ok(Verdict::Reconnect),
            (_, Answer::Refused(error)) if error.is_retryable() => return Ok(Verdict::Again),
            (_, Answer::Refused(error)) if error.code != ErrorCode::OutOfOrderSequence => {
                return Ok(Verdict::Failed);
            }
            (step, answer) => {
                return Err(format!("a transaction's step {step:?} was answered with {answer:?}"));
            }
        }
        Ok(Verdict::Done)
    }

    fn judge_refusal(
        &mut self,
        instance: usize,
        error: TransactionError,
    ) -> Result<Verdict, String> {
        Ok(match error {
            TransactionError::Ending => Verdict::Again,
            TransactionError::Late => Verdict::Reconnect,
            TransactionError::NeedsProducerId => {
                let one = &mut self.transactions.instances[instance];
                self.counts.new_producer_ids += u64::from(one.producer.is_some());
                one.needs_spare = true;
                Verdict::Again
            }
            TransactionError::Fenced
            | TransactionError::WrongProducerId
            | TransactionError::NotRegistered
            | TransactionError::InvalidState => Verdict::Failed,
            error => return Err(format!("a transaction's request was refused: {error}")),
        })
    }

    /// Decides what an instance does after an attempt at its step.
    fn follow(&mut self, instance: usize, verdict: Verdict) {
        let (one, random) = (&mut self.transactions.instances[instance], &mut self.client_random);
        let pause_ms = if matches!(verdict, Verdict::Done) { 0 } else { random.u64(5..40) };
        if matches!(verdict, Verdict::Reconnect) {
            one.disconnect();
        }
        let gives_up = self.phase == Phase::Safety && !one.needs_spare && random.u8(0..3) == 0;
        let anew = [Step::Init, Step::Fetch].into();
        match (verdict, one.steps.front()) {
            (Verdict::Done, _) => {
                one.steps.pop_front();
                one.needs_spare = false;
            }
            (Verdict::Failed, Some(Step::Init)) if one.is_replaced => {
                self.counts.fenced += 1;
                one.steps = [Step::Fetch, Step::Exit].into();
            }
            (Verdict::Failed, Some(Step::Init)) => one.producer = None,
            (Verdict::Failed, Some(Step::End { commits: false })) => one.steps = anew,
            (Verdict::Failed, _) if !one.is_old && random.bool() => {
                one.steps = [Step::End { commits: false }, Step::Fetch].into();
            }
            (Verdict::Failed, _) => one.steps = anew,
            (_, Some(Step::End { .. })) if gives_up => one.steps = anew,
            (Verdict::Again | Verdict::Reconnect, _) => {}
        }
        self.wake_instance(instance, pause_ms);
    }

    /// Whether it is an instance that asks to commit or abort.
    pub(super) fn is_ending(&self, asker: Asker) -> bool {
        let Asker::Instance { instance, .. } = asker else { return false };
        matches!(self.transactions.instances[instance].steps.front(), Some(Step::End { .. }))
    }

    /// Whether every id has committed a new transfer, in a cluster in which all is healed.
    pub(crate) fn transactions_go_on(&self) -> bool {
        let ids = self.options.transactions.map_or(0, |options| options.ids);
        let fresh =
            self.transactions.committed_since.values().filter(|since| **since >= self.phase_since);
        self.phase != Phase::Healed || fresh.count() == ids
    }

    /// The instances that haven't ended.
    pub(crate) fn running_instances(&self) -> impl Iterator<Item = &Instance> {
        self.transactions.instances.iter().filter(|instance| !instance.has_exited())
    }
}
