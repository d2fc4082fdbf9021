//! [`Part`]: one partition of a Fetch request, and whether the client may read it here.

use crate::kafka::fetch_answer::PartitionAnswer;
use crate::kafka::{Broker, errors};
use dlog_consensus::Role;
use dlog_core::{LogId, NodeId, Offset, Term};
use dlog_node::api::read::{PartitionReader, Wait};
use dlog_node::api::{ReplicaHandle, ReplicaProgress, racks};
use dlog_protocol::Isolation;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;
use kafka_protocol::messages::fetch_request::FetchPartition;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// The longest wait until a majority confirms where a log ends.
const END_TIMEOUT: Duration = Duration::from_secs(5);

/// Which replicas may answer a request.
#[derive(Clone, Copy)]
pub enum Replicas<'a> {
    Leader,
    /// The leader, or a follower in this rack that keeps up.
    Near(&'a str),
    Any,
}

/// A partition in the request.
pub struct Part {
    pub asked: FetchPartition,
    pub log: Option<LogId>,
    pub reader: Option<(PartitionReader, watch::Receiver<ReplicaProgress>)>,
    /// Whether this node doesn't lead the partition.
    pub follows: bool,
    /// Whether a majority has confirmed that the log doesn't end before the offset.
    end_checked: bool,
    /// The end of what the client can read here. It closely follows the high watermark, or the last
    /// stable offset.
    pub read_bound: Offset,
    /// The leader and its term, for a client that has to go there.
    pub leader: Option<(NodeId, Term)>,
    /// What the last read has to wait for.
    pub wait: Option<Wait>,
    pub answer: PartitionAnswer,
}

impl Part {
    pub fn new(broker: &Broker, asked: FetchPartition, log: Result<LogId, i16>, isolation: Isolation) -> Part {
        let answer = PartitionAnswer { index: asked.partition, ..PartitionAnswer::default() };
        let mut part = Part {
            asked,
            log: log.ok(),
            reader: None,
            follows: true,
            end_checked: false,
            read_bound: Offset::ZERO,
            leader: None,
            wait: None,
            answer,
        };
        match log.map(|log| (log, broker.context().find_replica(log))) {
            Ok((_, Some(replica))) => part.reader = Some((PartitionReader::new(&replica, isolation), replica.watch())),
            Ok((log, None)) => {
                part.refuse(ResponseError::NotLeaderOrFollower);
                part.leader = other_leader(broker, log);
                // A redirect has no error, and clients would compute their lag from zeros.
                (part.answer.high_watermark, part.answer.last_stable, part.answer.log_start) = (-1, -1, -1);
            }
            Err(error) => part.answer.error = error,
        }
        part
    }

    /// Adds the answer to the statistics.
    pub fn count(&self, broker: &Broker) {
        broker.count_error(ApiKey::Fetch, self.answer.error);
        if let (Some((reader, _)), Some(from), false) = (&self.reader, self.from(), self.answer.batches.is_empty()) {
            reader.count_sent(&self.answer.batches, from, &broker.context().metrics().consumed);
        }
    }

    pub fn refuse(&mut self, error: ResponseError) {
        self.answer.error = error.code();
    }

    pub fn from(&self) -> Option<Offset> {
        u64::try_from(self.asked.fetch_offset).ok().map(Offset)
    }

    /// Whether the answer needs no records, and so must not wait for any.
    pub fn is_settled(&self) -> bool {
        self.answer.error != 0 || self.answer.diverging.is_some() || self.answer.read_at.is_some()
    }

    /// Whether there are records that the client may read.
    pub fn has_more(&self) -> bool {
        let is_behind = self.from().is_some_and(|from| from < self.read_bound);
        !self.is_settled() && is_behind
    }

    /// Updates the partition's high watermark, and checks that the client may read at its offset.
    pub async fn refresh(&mut self, broker: &Broker, replicas: Replicas<'_>, deadline: Instant) {
        if self.is_settled() {
            return;
        }
        let Some((reader, watch)) = &mut self.reader else { return };
        let (replica, progress) = (reader.replica.clone(), *watch.borrow_and_update());
        let log_start = replica.log_start();
        self.answer.log_start = log_start.0 as i64;
        // Clients that stop at the end of a partition compare their position with this. So it
        // includes committed records that can't be read yet.
        self.answer.high_watermark = progress.high_watermark.0 as i64;
        self.answer.last_stable = progress.last_stable().0 as i64;
        self.read_bound = reader.bound(&progress);
        self.follows = progress.role != Role::Leader;
        let may_answer = match replicas {
            Replicas::Leader => !self.follows,
            Replicas::Near(rack) => !self.follows || racks::serves(broker.context(), &replica, rack),
            Replicas::Any => true,
        };
        if replica.is_gone() || !may_answer {
            self.leader = other_leader(broker, replica.log);
            return self.refuse(ResponseError::NotLeaderOrFollower);
        }
        if let Some(error) = wrong_epoch(self.asked.current_leader_epoch, progress.term) {
            let is_fenced = error == ResponseError::FencedLeaderEpoch && progress.role == Role::Leader;
            self.leader = is_fenced.then(|| (broker.context().node_id(), progress.term));
            return self.refuse(error);
        }
        if self.asked.last_fetched_epoch > errors::epoch(progress.term) {
            return self.refuse(ResponseError::OffsetOutOfRange);
        }
        // A consumer that has lost nothing must not be reset to the end. Only a batch can move it
        // past deleted markers, and without one no reset skips a record.
        if log_start < progress.high_watermark && self.from().is_some_and(|from| !replica.has_lost(from, log_start)) {
            self.asked.fetch_offset = self.asked.fetch_offset.max(self.answer.log_start);
        }
        let Some(from) = self.from().filter(|from| *from >= log_start) else {
            return self.refuse(ResponseError::OffsetOutOfRange);
        };
        if from > progress.high_watermark && !self.end_checked {
            // A new leader may not know yet up to where the log is committed.
            let deadline = deadline.min(Instant::now() + END_TIMEOUT);
            if let Ok(end) = replica.read_index(deadline).await {
                self.end_checked = true;
                if from > end {
                    self.answer.diverging = diverging(&replica, self.asked.last_fetched_epoch, from, Some(end));
                    if self.answer.diverging.is_none() {
                        self.refuse(ResponseError::OffsetOutOfRange);
                    }
                    return;
                }
            }
        }
        if from <= progress.read_bound {
            self.answer.diverging = diverging(&replica, self.asked.last_fetched_epoch, from, None);
        }
    }
}

/// The error for a client that knows an older or newer leader than this one.
pub fn wrong_epoch(known: i32, term: Term) -> Option<ResponseError> {
    match known.cmp(&errors::epoch(term)) {
        _ if known < 0 => None,
        std::cmp::Ordering::Less => Some(ResponseError::FencedLeaderEpoch),
        std::cmp::Ordering::Equal => None,
        std::cmp::Ordering::Greater => Some(ResponseError::UnknownLeaderEpoch),
    }
}

/// Returns the epoch and offset where the client's log and this one diverge. Clients read only
/// committed records, so this happens only if data was lost or a topic was created again.
/// Everything below `from` must be readable here, unless the log ends before it, at `log_end`.
fn diverging(replica: &ReplicaHandle, last_epoch: i32, from: Offset, log_end: Option<Offset>) -> Option<(i32, i64)> {
    let last = Term(u64::try_from(last_epoch).ok()?);
    let (term, next) = replica.term_end(last)?;
    let end = next.or(log_end).filter(|next| *next < from);
    match end {
        Some(end) => Some((errors::epoch(term), end.0 as i64)),
        None if term < last => Some((errors::epoch(term), next.unwrap_or(from).0 as i64)),
        None => None,
    }
}

pub fn other_leader(broker: &Broker, log: LogId) -> Option<(NodeId, Term)> {
    broker.metadata.own_hint(log).filter(|(node, _)| *node != broker.context().node_id())
}
