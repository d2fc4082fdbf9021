//! Checks and markers: the calls between the coordinators of transactions, partitions and groups.
//! They travel over the simulated network, so a call or its answer may be lost, late or doubled.

use super::{Event, Phase, World};
use crate::clients::transactions::log_of;
use crate::clients::{Answer, Asker};
use crate::node::{Inbound, node_of};
use crate::report::Failure;
use crate::schedule::{MICROSECOND, MILLISECOND};
use dlog_consensus::retry_transactional;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::transaction::{Check, CheckId, Marker};
use dlog_core::{LogId, ReplicaId, Term};
use dlog_groups::message::{Decision, Message};
use dlog_groups::transactions::{self, Target, TransactionError};
use dlog_groups::{GroupError, Request};
use std::collections::BTreeMap;

/// One of so many calls goes to any replica, as with old metadata.
const ASTRAY_ONE_IN: u8 = 8;
/// One of so many calls and answers waits in a queue, for long enough to be overtaken.
const SLOW_ONE_IN: u8 = 8;
/// One of so many calls arrives once more, late enough to meet the next transaction.
const REPEATED_ONE_IN: u8 = 10;

/// The calls without an answer.
#[derive(Default)]
pub struct Calls {
    /// By number: the replica that has called, the life of its process, and why.
    waiting: BTreeMap<u64, (ReplicaId, u64, Purpose)>,
    next: u64,
}

enum Purpose {
    PartitionCheck(CheckId),
    GroupCheck(CheckId),
    Marker { id: String, marker: Marker, target: Target },
}

impl World {
    /// A partition's leader asks the coordinator of a transaction.
    pub(crate) fn send_partition_check(&mut self, replica: ReplicaId, id: CheckId, check: Check) {
        let log = self.directory.log_of(replica);
        let Some(info) = log.and_then(|log| self.directory.catalogue().partition_of_log(log))
        else {
            return;
        };
        let target = Target::Partition((info.topic, info.index));
        self.send_check(replica, Purpose::PartitionCheck(id), check, target);
    }

    fn send_check(&mut self, from: ReplicaId, purpose: Purpose, check: Check, target: Target) {
        let log = log_of(&check.transactional_id);
        let request =
            Request::Transaction(transactions::Request::Check { check, target, replaces: None });
        self.call(from, log, purpose, |asker| Inbound::Group {
            log,
            asker,
            request: request.clone(),
        });
    }

    /// A message leaves the coordinator of `replica`.
    pub(crate) fn send_message(
        &mut self,
        replica: ReplicaId,
        message: Message,
    ) -> Result<(), Failure> {
        self.note(format_args!("{replica} sends {message:?}"));
        match message {
            Message::Decided(Decision::Committed) => self.counts.commits += 1,
            Message::Decided(Decision::Aborted) => self.counts.aborts += 1,
            Message::Decided(Decision::TimedOut) => self.counts.timeouts += 1,
            Message::Expired { .. } => {}
            Message::Bury(burial) => self.send_burial(replica, burial),
            Message::GivenUp { span, fate, .. } => {
                return Err(Failure::correctness(format!(
                    "the job at {span:?} was given up: {fate:?}"
                )));
            }
            Message::Check { id, check, group } => {
                self.send_check(replica, Purpose::GroupCheck(id), check, Target::Group(group));
            }
            Message::Marker { id, marker, target } => {
                if !self.is_lost(node_of(replica)) && self.recovered.is_none() {
                    self.checkers
                        .transactions
                        .marker_sent(&id, &marker)
                        .map_err(Failure::correctness)?;
                }
                let purpose = Purpose::Marker { id, marker, target: target.clone() };
                match target {
                    Target::Partition((topic, index)) => {
                        let log = self
                            .directory
                            .catalogue()
                            .partition(topic, index)
                            .expect("topics stay")
                            .log;
                        self.call(replica, log, purpose, |asker| Inbound::Marker {
                            log,
                            asker,
                            marker,
                        });
                    }
                    Target::Group(group) => {
                        let (log, request) = (log_of(&group), Request::Marker { group, marker });
                        self.call(replica, log, purpose, |asker| Inbound::Group {
                            log,
                            asker,
                            request: request.clone(),
                        });
                    }
                }
            }
        }
        Ok(())
    }

    fn call(
        &mut self,
        caller: ReplicaId,
        log: LogId,
        purpose: Purpose,
        request: impl Fn(Asker) -> Inbound,
    ) {
        let is_astray = self.phase == Phase::Safety && self.random.u8(0..ASTRAY_ONE_IN) == 0;
        let to = self.leader_said(log).filter(|_| !is_astray);
        let (from, to) = (
            node_of(caller),
            to.or_else(|| self.random.choice(self.directory.nodes_of(log))).unwrap_or(0),
        );
        let calls = &mut self.transactions.calls;
        calls.next += 1;
        calls.waiting.insert(calls.next, (caller, self.nodes[from].life, purpose));
        let asker =
            Asker::Node { call: calls.next, from, to, term: self.checkers.of(log).log.term() };
        let is_repeated = self.phase == Phase::Safety && self.random.u8(0..REPEATED_ONE_IN) == 0;
        let again = is_repeated.then(|| self.random.u64(20..300) * MILLISECOND);
        for delay in self.call_delays(from, to).chain(again) {
            self.schedule.after(delay, Event::Ask { node: to, inbound: Box::new(request(asker)) });
        }
    }

    /// The delay of each copy of a call or an answer that arrives, in nanoseconds.
    pub(super) fn call_delays(
        &mut self,
        from: usize,
        to: usize,
    ) -> impl Iterator<Item = u64> + use<> {
        let copies = if from == to {
            [Some(10 * MICROSECOND), None]
        } else {
            self.network.deliveries(from, to)
        };
        let is_slow = self.phase == Phase::Safety && self.random.u8(0..SLOW_ONE_IN) == 0;
        let queued = if is_slow { self.random.u64(0..100) * MILLISECOND } else { 0 };
        copies.into_iter().flatten().map(move |delay| delay + queued)
    }

    pub(crate) fn on_call_answer(&mut self, asker: Asker, call: u64, answer: Answer) {
        let Some((replica, life, purpose)) = self.transactions.calls.waiting.remove(&call) else {
            return;
        };
        if !self.is_alive(node_of(replica), life) {
            return;
        }
        let request = match purpose {
            Purpose::PartitionCheck(check) => {
                let result = number_of(answer).map_err(|error| refusal_of_batch(&error));
                return self.push(node_of(replica), Inbound::Checked(replica, check, result));
            }
            Purpose::GroupCheck(id) => Request::Checked { id, result: number_of(answer) },
            Purpose::Marker { id, marker, target } => {
                let is_acknowledged = matches!(
                    answer,
                    Answer::Committed(_) | Answer::End(_) | Answer::OfGroup(Ok(_))
                );
                Request::Transaction(transactions::Request::Marked {
                    id,
                    marker,
                    target,
                    is_acknowledged,
                })
            }
        };
        // The call is over, so an answer to this caller goes nowhere.
        self.tell_coordinator(replica, asker, request);
    }
}

/// Checks that a coordinator which leads `leads` wasn't deposed before it was called.
pub(super) fn check_not_deposed(asker: Asker, leads: Option<Term>) -> Result<(), Failure> {
    match (asker, leads) {
        (Asker::Node { to, term, .. }, Some(leads)) if leads < term => {
            Err(Failure::correctness(format!(
                "node {to} has answered about a transaction in term {leads}, though term {term} \
                 had committed before"
            )))
        }
        _ => Ok(()),
    }
}

/// The number of the open transaction in the answer to a check.
fn number_of(answer: Answer) -> Result<u64, TransactionError> {
    match answer {
        Answer::OfGroup(Ok(dlog_groups::Answer::Transaction(transactions::Answer::Open(
            number,
        )))) => Ok(number),
        Answer::OfGroup(Err(GroupError::Transaction(error))) => Err(error),
        _ => Err(TransactionError::Ending),
    }
}

fn refusal_of_batch(error: &TransactionError) -> ErrorDetail {
    match error {
        TransactionError::Ending => retry_transactional("the coordinator has no answer yet"),
        error => {
            ErrorDetail::rejected(ErrorCode::InvalidProducerEpoch, Stage::Apply, error.to_string())
        }
    }
}
