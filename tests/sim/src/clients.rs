//! The clients: producers that retry, readers that poll any replica, and those who ask where a log
//! ends.

pub mod batches;
pub mod groups;
pub mod members;
pub mod operators;
pub mod producers;
pub mod queues;
pub mod readers;
pub mod transactions;

use dlog_consensus::Appended;
use dlog_core::error::ErrorDetail;
use dlog_core::{LogId, LogIndex, Offset, ReplicaId, Term};
use dlog_groups::GroupError;
use dlog_replication::CommandOutcome;

/// Who waits for an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Asker {
    /// A call of a table's client, at the node that runs it.
    Table { log: LogId, call: u64 },
    /// A producer, for the attempt to send one of its requests.
    Producer {
        /// Which one.
        producer: usize,
        /// The number of the request's first batch.
        number: u64,
        /// Counts the attempts of the producer.
        attempt: u64,
    },
    /// A producer with the client library's queue, for one attempt.
    PartitionQueue {
        /// Which one.
        queue: usize,
        /// The link that it came on.
        link: u64,
        /// The queue's own number for it.
        attempt: u64,
    },
    /// A connection with overlapping requests, for one of them.
    Run {
        /// The log.
        log: LogId,
        /// The number of the run.
        run: usize,
        /// The request's place in the run.
        place: usize,
    },
    /// Somebody who wants to know where a log ends.
    End {
        /// The log.
        log: LogId,
        /// Who is asked.
        node: usize,
        /// The offset after all that was acked when the question was asked.
        known: Offset,
    },
    /// An operator, or a node that makes itself known.
    Command {
        /// Which command.
        number: u64,
        /// Counts the attempts at it.
        attempt: u64,
    },
    /// Retention, which moves a log start.
    Retention {
        /// The log.
        log: LogId,
    },
    /// A leader's cleaner: no client, but a thread on the replica's own node.
    Cleaner {
        /// The node.
        node: usize,
        /// The log that it compacts.
        log: LogId,
        /// Counts the proposals of all cleaners.
        number: u64,
    },
    /// A leader's round of tiering, on the replica's own node too.
    Keeper {
        /// The replica.
        replica: ReplicaId,
        /// The life of its process.
        life: u64,
    },
    /// A client of a consumer group.
    Group {
        /// Which one.
        client: usize,
        /// Counts its attempts.
        attempt: u64,
    },
    /// A transactional producer.
    Instance {
        /// Which one.
        instance: usize,
        /// Counts its attempts.
        attempt: u64,
    },
    /// The reader that takes cuts, at a log on a node.
    Cutter { attempt: u64, log: LogId, node: usize },
    /// A node that has sent a check or a marker.
    Node {
        /// Counts the calls of all nodes.
        call: u64,
        /// The node that has called.
        from: usize,
        /// The node that is called.
        to: usize,
        /// The newest term in which the called log had committed by then.
        term: Term,
    },
    /// A member of a group.
    Member { seat: usize, attempt: u64 },
    /// A worker of a queue. The attempt 0 is the courier of a burial, which awaits no answer.
    Worker { worker: usize, attempt: u64 },
    /// A retry of that queue's dead letters.
    Operator { operator: usize, attempt: u64 },
    /// A coordinator of consumer groups: no client, but a task on the replica's own node.
    Coordinator {
        /// The replica that leads.
        replica: ReplicaId,
        /// The life of its process.
        life: u64,
    },
}

/// What it is told.
#[derive(Clone, Debug)]
pub enum Answer {
    /// A guard has kept the batch out; the offset is what a new look must cover.
    NotAppended(Offset),
    /// Where its batch stands.
    Appended(Appended),
    /// Where the log ended.
    End(Offset),
    /// Where the log starts.
    Start(Offset),
    /// What became of a command.
    Outcome(CommandOutcome),
    /// Where a marker, or the entry of a coordinator, a cleaner or a keeper stands.
    Committed(LogIndex),
    /// What a coordinator says.
    OfGroup(Result<dlog_groups::Answer, GroupError>),
    /// An error.
    Refused(Box<ErrorDetail>),
    /// The connection broke: nobody knows what happened.
    Broken,
}
