//! Clients that get and swap the keys which the producers write too, and the nodes' side of their
//! calls.

use super::clocks::wants_append_time;
use super::key_indexes::KeyIndex;
use super::{Event, Phase, World};
use crate::checkers::acks::{Order, SentBatch};
use crate::checkers::linearizable::{self, Logged, Operation, Told, Write};
use crate::clients::batches::key_of;
use crate::clients::{Answer, Asker};
use crate::harness::cluster::proposal;
use crate::node::Inbound;
use crate::report::Failure;
use crate::schedule::MILLISECOND;
use bytes::Bytes;
use dlog_consensus::{Acks, Proposal};
use dlog_core::table::{Condition, ConditionalWrite, Seen, changes};
use dlog_core::{
    BatchBuilder, Codec, Frame, LogId, Offset, Outcome, ProducerId, Record, ReplicaId, TimestampMs,
};
use std::collections::BTreeMap;

/// Above the numbers and ids of all other producers.
const FIRST_PRODUCER: usize = 1 << 30;
const CLIENTS: usize = 8;
const KEYS: u32 = 3;
const ATTEMPTS_MAX: u32 = 4;
/// How long a client waits for an attempt. Its call goes on at the node for ten times as long.
const PATIENCE: u64 = 150 * MILLISECOND;

type Key = (LogId, Bytes);

#[derive(Default)]
pub struct Tables {
    pub(super) indexes: BTreeMap<ReplicaId, KeyIndex>,
    /// By the number of their present call.
    clients: BTreeMap<u64, Client>,
    calls: BTreeMap<u64, Call>,
    numbers: u64,
    histories: BTreeMap<Key, History>,
    /// How many records of each log the checkers have seen.
    observed: BTreeMap<LogId, u64>,
}

#[derive(Default)]
struct History {
    log: Vec<Logged>,
    operations: Vec<Operation>,
    looks: Vec<Seen>,
    /// The revision that a client has learned last.
    known: Option<Offset>,
}

/// One operation. `told` is what its attempts so far amount to, and `ended` the end of its
/// patience.
#[derive(Clone)]
struct Client {
    key: Key,
    operation: Operation,
    batch: Bytes,
    attempts: u32,
}

/// One attempt at one node.
struct Call {
    client: Client,
    node: (usize, u64),
    arrives: u64,
    write: Option<ConditionalWrite>,
    /// What the index must cover; `None` while the replica is asked.
    end: Option<Offset>,
    /// The look by which the proposed condition has failed.
    failed_by: Option<Seen>,
}

impl Tables {
    pub(super) fn committed(&mut self, log: LogId, frame: &Frame) {
        *self.observed.entry(log).or_default() += u64::from(frame.record_count);
        for (key, found) in changes(&frame.payload, Offset::ZERO) {
            let id = found.record.headers.first().and_then(|header| header.key.parse().ok());
            let logged = Logged { offset: found.offset, is_put: found.record.value.is_some(), id };
            let records = &mut self.histories.entry((log, key)).or_default().log;
            records
                .insert(records.partition_point(|earlier| earlier.offset < logged.offset), logged);
        }
    }
}

impl World {
    pub(super) fn on_tables(&mut self) {
        if !matches!(self.phase, Phase::Safety | Phase::Core | Phase::Healed) {
            return;
        }
        self.schedule.after(2 * MILLISECOND, Event::Tables);
        for log in self.directory.logs() {
            self.directory
                .nodes_of(log)
                .into_iter()
                .for_each(|node| _ = self.step_index(node, log));
        }
        if self.tables.clients.len() < CLIENTS && self.client_random.u8(0..3) == 0 {
            self.begin_operation();
        }
        let now = self.schedule.now();
        self.tables.calls.retain(|_, call| now < call.arrives + 10 * PATIENCE);
        Vec::from_iter(self.tables.calls.keys().copied())
            .into_iter()
            .for_each(|call| _ = self.look(call));
        let late = self.tables.clients.iter().filter(|(_, client)| client.operation.ended <= now);
        Vec::from_iter(late.map(|(call, _)| *call))
            .into_iter()
            .for_each(|call| self.end_attempt(call, Told::Unknown));
    }

    fn begin_operation(&mut self) {
        let (random, id) = (&mut self.client_random, self.tables.numbers);
        let Some(log) = random.choice(self.directory.logs()) else { return };
        let key = (log, Bytes::from(format!("key {}", random.u32(0..KEYS))));
        let unchanged = self
            .tables
            .histories
            .get(&key)
            .and_then(|it| it.known)
            .map_or(Condition::Absent, Condition::Revision);
        let condition =
            random.choice([unchanged, unchanged, unchanged, Condition::Absent, Condition::Exists]);
        let (write, producer) =
            (Write { id, is_put: random.u8(0..4) > 0, condition }, FIRST_PRODUCER + id as usize);
        let mut record = Record::new(TimestampMs(1), "v")
            .with_key(key.1.clone())
            .with_header(id.to_string(), None);
        record.value.take_if(|_| !write.is_put);
        let mut builder =
            BatchBuilder::new(Codec::None).producer(ProducerId(producer as i64), 0, 0);
        let batch = builder.push(&record).and_then(|()| builder.build()).expect("a small batch");
        let sent = SentBatch {
            producer,
            number: 0,
            records: 1,
            order: Order::Any,
            covered: true,
            known: Offset::ZERO,
        };
        self.checkers.of(log).acks.sent(key_of(&batch), sent);
        let (write, began) = ((random.u8(0..3) > 0).then_some(write), self.schedule.now());
        self.attempt(Client {
            key,
            operation: Operation { write, began, ended: began, told: Told::Rejected },
            batch,
            attempts: 0,
        });
    }

    fn attempt(&mut self, mut client: Client) {
        let (log, number, now) = (client.key.0, self.tables.numbers, self.schedule.now());
        (self.tables.numbers, client.attempts, client.operation.ended) =
            (number + 1, client.attempts + 1, now + PATIENCE);
        self.tables.clients.insert(number, client.clone());
        let (condition, is_retry) = (
            client.operation.write.and_then(|it| it.condition),
            client.operation.told == Told::Unknown,
        );
        let write = condition
            .map(|condition| ConditionalWrite::new(condition, Some(&client.key.1), is_retry));
        let Some(node) = self.draw_leader_of(log, if write.is_some() { 20 } else { 2 }) else {
            return;
        };
        let arrives = now
            + if self.client_random.u8(0..30) == 0 {
                self.client_random.u64(0..3 * PATIENCE)
            } else {
                0
            };
        let end = write.map(|_| Offset::ZERO);
        self.tables.calls.insert(
            number,
            Call {
                client,
                node: (node, self.nodes[node].life),
                arrives,
                write,
                end,
                failed_by: None,
            },
        );
        if write.is_none() {
            self.on_ask(
                node,
                Inbound::ReadIndex { log, asker: Asker::Table { log, call: number } },
            );
        }
    }

    /// Goes on with a call, if its index is far enough.
    fn look(&mut self, number: u64) -> Option<()> {
        let call =
            self.tables.calls.get(&number).filter(|call| call.arrives <= self.schedule.now())?;
        let ((node, life), (log, key)) = (call.node, call.client.key.clone());
        let seen =
            self.look_at_index(node, log, &key, call.end?).filter(|_| self.is_alive(node, life))?;
        self.tables.histories.entry((log, key)).or_default().looks.push(seen);
        let (call, asker) =
            (self.tables.calls.get_mut(&number)?, Asker::Table { log, call: number });
        call.end = None;
        match call.write.as_mut().map(|write| write.guard(seen)) {
            None => self.end_call(number, Told::Saw(seen.revision)),
            Some(None) => self.on_ask(node, Inbound::ReadIndex { log, asker }),
            Some(Some(guard)) => {
                call.failed_by = (!guard.holds).then_some(seen);
                let (guard, append_time) = (Some(guard), wants_append_time(log));
                let proposal = Proposal {
                    guard,
                    append_time,
                    ..proposal(call.client.batch.clone(), Acks::Quorum)
                };
                self.on_ask(node, Inbound::Propose { log, asker, proposal });
            }
        }
        Some(())
    }

    pub(super) fn on_table_answer(&mut self, number: u64, answer: Answer) {
        let Some(call) = self.tables.calls.get_mut(&number) else { return };
        let told = match (answer, call.write.zip(call.failed_by)) {
            (Answer::NotAppended(_), Some((write, seen))) => {
                write.conflict(seen).map_or(Told::Unknown, |it| Told::Saw(it.revision))
            }
            (Answer::End(end) | Answer::NotAppended(end), _) => return call.end = Some(end),
            (Answer::Appended(appended), _) => Told::Written(appended.base_offset),
            (Answer::Refused(error), _) if error.outcome == Outcome::Rejected => Told::Rejected,
            _ => Told::Unknown,
        };
        self.end_call(number, told);
    }

    /// Some answers are lost.
    fn end_call(&mut self, number: u64, told: Told) {
        self.tables.calls.remove(&number);
        let is_lost = self.client_random.u8(0..20) == 0;
        self.end_attempt(number, if is_lost { Told::Unknown } else { told });
    }

    /// Ends an attempt, unless its client has given it up.
    fn end_attempt(&mut self, call: u64, told: Told) {
        let Some(mut client) = self.tables.clients.remove(&call) else { return };
        if told != Told::Rejected {
            client.operation.told = told;
        }
        let history = self.tables.histories.entry(client.key.clone()).or_default();
        match (told, client.operation.write) {
            (Told::Written(offset), Some(write)) => history.known = write.is_put.then_some(offset),
            (Told::Saw(revision), _) => history.known = revision,
            _ if client.attempts < ATTEMPTS_MAX => return self.attempt(client),
            _ => {}
        }
        self.counts.swaps += u64::from(matches!(told, Told::Written(_)));
        self.counts.conflicts +=
            u64::from(matches!(told, Told::Saw(_)) && client.operation.write.is_some());
        history.operations.push(Operation { ended: self.schedule.now(), ..client.operation });
    }

    /// Judges the keys of the logs that the checkers have seen whole.
    pub(super) fn finish_tables(&mut self) -> Result<(), Failure> {
        for ((log, key), history) in std::mem::take(&mut self.tables.histories) {
            if self.directory.is_deleted(log)
                || self.tables.observed.get(&log) != Some(&self.checkers.of(log).log.end().0)
            {
                continue;
            }
            let failure =
                |what| Failure::correctness(format!("log {log}, {key:?}: {what}")).about(log);
            let at = |end| {
                linearizable::revision(
                    &history.log[..history.log.partition_point(|it| it.offset < end)],
                )
            };
            if let Some(wrong) = history.looks.iter().find(|seen| seen.revision != at(seen.end)) {
                return Err(failure(format!(
                    "an index had {wrong:?}, and the log {:?}",
                    at(wrong.end)
                )));
            }
            linearizable::check(&history.log, &history.operations).map_err(failure)?;
            self.counts.operations_judged += history.operations.len() as u64;
        }
        Ok(())
    }
}
