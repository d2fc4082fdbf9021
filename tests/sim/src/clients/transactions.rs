//! Transactional producers. Each takes the next input of its id, moves an amount from one topic to
//! another, and commits the input's offset in the same transaction.

use super::batches::{Made, key_of};
use bytes::Bytes;
use dlog_core::transaction::{InTransaction, ProducerEpoch};
use dlog_core::{
    BatchBuilder, Codec, LogId, MonotonicTime, PartitionIndex, ProducerId, Record, TimestampMs,
    TopicId,
};
use dlog_groups::coordinator::outside;
use dlog_groups::request::{Commit, CommittedOffset, Partition, Request};
use dlog_groups::transactions::{self, Protocol, Target};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// One thing that a producer does. It repeats a request until it is answered.
#[derive(Clone, Debug)]
pub enum Step {
    /// Gets an epoch.
    Init,
    /// Finds its next input in the group's stable offsets.
    Fetch,
    /// Only in the old protocol.
    Register(Target),
    Produce(LogId, Made),
    /// Adds the offset after its input to the transaction.
    Stage,
    End {
        commits: bool,
    },
    /// Doesn't wait for the answer to the next request.
    Hurry,
    /// Does nothing for so many milliseconds.
    Pause(u64),
    /// Another instance of its id starts after so many milliseconds.
    Replace(u64),
    /// Ends for good.
    Exit,
}

/// A connection to a coordinator.
#[derive(Clone, Copy, Debug)]
pub struct Connection {
    pub node: usize,
    /// The life of the node's process.
    pub life: u64,
    pub accepted: MonotonicTime,
}

/// One instance of a transactional id.
#[derive(Debug)]
pub struct Instance {
    /// The number of its transactional id.
    pub id: usize,
    /// Whether it speaks Kafka's old protocol.
    pub is_old: bool,
    /// Whether a newer instance of its id exists. Then it ends once it is fenced.
    pub is_replaced: bool,
    pub producer: Option<ProducerEpoch>,
    /// Whether its next request must bring a new producer id.
    pub needs_spare: bool,
    pub steps: VecDeque<Step>,
    /// The checker's number of its transfer, and the input that this moves.
    pub transfer: usize,
    pub input: i64,
    /// When that transfer began, in nanoseconds.
    pub since: u64,
    /// Counts its requests and timers. Only the newest counts.
    pub attempt: u64,
    /// Whether the newest is a request without an answer.
    pub waits: bool,
    /// The least offset that its newest request may fetch.
    pub least: i64,
    /// One for the coordinator of its id, and one for that of its group.
    pub connections: [Option<Connection>; 2],
    sequences: BTreeMap<LogId, i32>,
}

/// The name of a transactional id.
pub fn name_of(id: usize) -> String {
    format!("transfers-{id}")
}

/// The group that keeps an id's offset. Two ids share one.
pub fn group_of(id: usize) -> String {
    format!("accounts-{}", id / 2)
}

/// The log that keeps a group or a transactional id.
pub fn log_of(name: &str) -> LogId {
    LogId(LogId::FIRST_STATE.0 + u64::from(dlog_groups::coordinator_of(name)))
}

impl Step {
    pub fn is_for_group(&self) -> bool {
        matches!(self, Step::Fetch | Step::Stage)
    }
}

impl Instance {
    /// An instance that starts after `wait_ms`.
    pub fn new(id: usize, is_old: bool, wait_ms: u64) -> Instance {
        Instance {
            id,
            is_old,
            is_replaced: false,
            producer: None,
            needs_spare: false,
            steps: VecDeque::from([Step::Pause(wait_ms), Step::Init, Step::Fetch]),
            transfer: 0,
            input: 0,
            since: 0,
            attempt: 0,
            waits: false,
            least: 0,
            connections: [None; 2],
            sequences: BTreeMap::new(),
        }
    }

    pub fn has_exited(&self) -> bool {
        matches!(self.steps.front(), Some(Step::Exit))
    }

    /// Sequence numbers begin again with each epoch.
    pub fn go_on_as(&mut self, producer: ProducerEpoch) {
        if self.producer.replace(producer) != Some(producer) {
            self.sequences.clear();
        }
    }

    /// When the connection for a step was accepted. It takes `new` if it has none to that process.
    pub fn connect(&mut self, step: &Step, new: Connection) -> MonotonicTime {
        let connection = &mut self.connections[usize::from(step.is_for_group())];
        connection.take_if(|known| (known.node, known.life) != (new.node, new.life));
        connection.get_or_insert(new).accepted
    }

    /// Gives up the connection of its present step.
    pub fn disconnect(&mut self) {
        if let Some(step) = self.steps.front().filter(|step| !matches!(step, Step::Produce(..))) {
            self.connections[usize::from(step.is_for_group())] = None;
        }
    }

    /// The partition of its id's inputs.
    fn inputs(&self) -> Partition {
        (TopicId(1), PartitionIndex(self.id as u32))
    }

    pub fn transaction(&self) -> InTransaction {
        InTransaction { id: name_of(self.id).into(), registers: !self.is_old }
    }

    /// The next batch for a log. It books `amount` to one of `keys` accounts, and may delete
    /// another.
    pub fn batch(
        &mut self,
        random: &mut fastrand::Rng,
        log: LogId,
        (leg, amount): (usize, i64),
        keys: u32,
    ) -> Made {
        let producer = self.producer.expect("a transfer follows an epoch");
        let (sequence, records) = (self.sequences.entry(log).or_default(), random.u32(1..=2));
        let mut builder =
            BatchBuilder::new(Codec::None).producer(producer.id, producer.epoch, *sequence);
        builder.set_transactional(true);
        *sequence += records as i32;
        for number in 0..records {
            let value = format!("transfer {} leg {leg}: {amount}", self.transfer);
            let key = Bytes::from(format!("key {}", random.u32(0..keys)));
            let mut record = Record::new(TimestampMs(1_000_000), value.into_bytes()).with_key(key);
            record.value.take_if(|_| number > 0);
            builder.push(&record).expect("records of the workload are small");
        }
        let bytes = builder.build().expect("a batch of the workload is small");
        Made { key: key_of(&bytes), bytes, records }
    }

    /// The request of a step that goes to the coordinator of its group.
    pub fn group_request(&self, step: &Step, connected: MonotonicTime) -> Request {
        let group = group_of(self.id);
        let (Step::Stage, Some(producer)) = (step, self.producer) else {
            return Request::StableOffsets { group, partitions: Some(vec![self.inputs()]) };
        };
        let offset = CommittedOffset { offset: self.input + 1, epoch: -1, ..Default::default() };
        let commit = Commit { from: outside(&group), positions: vec![(self.inputs(), offset)] };
        Request::Stage {
            commit,
            transaction: self.transaction(),
            producer,
            connected: self.is_old.then_some(connected),
        }
    }

    /// The request of a step that goes to the coordinator of its id.
    pub fn request(
        &self,
        step: &Step,
        connected: MonotonicTime,
        timeout: Duration,
        spare: Option<ProducerId>,
    ) -> Request {
        let (id, protocol) = (
            name_of(self.id),
            if self.is_old { Protocol::Old { connected } } else { Protocol::New },
        );
        Request::Transaction(match (step, self.producer) {
            (Step::Register(target), Some(producer)) => transactions::Request::Register {
                id,
                producer,
                targets: vec![target.clone()],
                protocol,
            },
            (&Step::End { commits }, Some(producer)) => {
                let awaits_markers = !self.is_old && self.transfer.is_multiple_of(3);
                transactions::Request::End {
                    id,
                    producer,
                    commits,
                    protocol,
                    awaits_markers,
                    spare,
                }
            }
            (_, producer) => transactions::Request::Init {
                id,
                timeout,
                producer,
                connected: Some(connected),
                spare,
            },
        })
    }
}
