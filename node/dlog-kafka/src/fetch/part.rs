//! [`Part`]: one partition of a Fetch request, and whether the client may read it here.

use crate::fetch_answer::PartitionAnswer;
use crate::{Broker, errors, topic_ids};
use dlog_consensus::Role;
use dlog_core::error::{ErrorCode, ErrorDetail};
use dlog_core::{LogId, NodeId, Offset, PartitionIndex, Term, TopicId};
use dlog_node::api::read::{PartitionReader, Wait};
use dlog_node::api::{ReplicaHandle, ReplicaProgress, lookup, racks};
use dlog_node_runtime::auth::Operation;
use dlog_protocol::{Isolation, TopicRef};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;
use kafka_protocol::messages::fetch_request::FetchPartition;
use kafka_protocol::protocol::StrBytes;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;
use uuid::Uuid;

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

/// A topic as the client names it: by its name in older versions, and by its UUID in newer ones.
#[derive(Default, PartialEq, Eq, Hash)]
pub struct Topic {
    pub name: StrBytes,
    pub id: Option<Uuid>,
}

impl Topic {
    /// Copies the name, since a session would otherwise keep the whole request in memory.
    pub fn new(name: &str, id: Option<Uuid>) -> Arc<Topic> {
        Arc::new(Topic { name: StrBytes::from_string(name.to_owned()), id })
    }

    /// The topic if the caller may read it, or Kafka's error.
    pub fn find(&self, broker: &Broker) -> Result<TopicId, i16> {
        let context = broker.context();
        let named = match self.id {
            Some(id) => topic_ids::topic_of(context.cluster_id(), id)
                .map(TopicRef::Id)
                .ok_or(ResponseError::UnknownTopicId),
            None => self
                .name
                .parse()
                .map(TopicRef::Name)
                .map_err(|_| ResponseError::UnknownTopicOrPartition),
        };
        let named = named.map_err(|error| error.code())?;
        let to_kafka = |error: ErrorDetail| match named {
            TopicRef::Id(_) if error.code != ErrorCode::PermissionDenied => {
                ResponseError::UnknownTopicId.code()
            }
            _ => errors::number(&error),
        };
        lookup::topic_for(&broker.caller, Operation::Read, &context.catalogue(), &named)
            .map(|info| info.topic)
            .map_err(to_kafka)
    }
}

fn log_of(broker: &Broker, topic: TopicId, index: i32) -> Result<LogId, i16> {
    let catalogue = broker.context().catalogue();
    let index = PartitionIndex(u32::try_from(index).unwrap_or(u32::MAX));
    let found = lookup::topic(&catalogue, &TopicRef::Id(topic))
        .and_then(|info| lookup::partition(&catalogue, info, index));
    found.map(|partition| partition.log).map_err(|error| errors::number(&error))
}

/// A partition in a request or a session.
#[derive(Default)]
pub struct Part {
    pub topic: Arc<Topic>,
    pub asked: FetchPartition,
    pub log: Option<LogId>,
    pub reader: Option<(PartitionReader, watch::Receiver<ReplicaProgress>)>,
    /// Whether this node doesn't lead the partition.
    pub follows: bool,
    /// Whether a majority has confirmed that the log doesn't end before the offset.
    end_checked: bool,
    /// The log start is about to move, which the progress will not show again.
    is_trimming: bool,
    /// The end of what the client can read here. It closely follows the high watermark, or the last
    /// stable offset.
    pub read_bound: Offset,
    /// The replica's count of bytes at `read_bound`, if it has one for that offset.
    bytes_at_bound: Option<u64>,
    /// The bytes that were there for the client at an earlier such count, and that count.
    counted: Option<(usize, u64)>,
    /// The leader and its term, for a client that has to go there.
    pub leader: Option<(NodeId, Term)>,
    /// What the last read has to wait for.
    pub wait: Option<Wait>,
    pub answer: PartitionAnswer,
    /// The offsets in the session's last answer.
    told: Option<[i64; 3]>,
}

impl Part {
    pub fn new(topic: Arc<Topic>, asked: &FetchPartition) -> Part {
        let mut part = Part { topic, ..Part::default() };
        part.ask(asked);
        part
    }

    /// Takes the client's new position.
    pub fn ask(&mut self, asked: &FetchPartition) {
        self.asked = asked.clone().with_unknown_tagged_fields(Default::default());
        self.counted = None;
    }

    /// Begins a request: finds the replica. `topic` is the result of [`Topic::find`].
    pub fn look_up(&mut self, broker: &Broker, topic: Result<TopicId, i16>, isolation: Isolation) {
        let log = topic.and_then(|topic| log_of(broker, topic, self.asked.partition));
        self.answer = PartitionAnswer { index: self.asked.partition, ..PartitionAnswer::default() };
        (self.reader, self.follows, self.end_checked, self.leader, self.wait) =
            (None, true, false, None, None);
        match log.map(|log| (log, broker.context().replica(log).ok())) {
            Ok((_, Some(replica))) => {
                self.reader = Some((PartitionReader::new(&replica, isolation), replica.watch()))
            }
            Ok((log, None)) => {
                self.refuse(ResponseError::NotLeaderOrFollower);
                self.leader = other_leader(broker, log);
                // A redirect has no error, and clients would compute their lag from zeros.
                (self.answer.high_watermark, self.answer.last_stable, self.answer.log_start) =
                    (-1, -1, -1);
            }
            Err(error) => self.answer.error = error,
        }
        if std::mem::replace(&mut self.log, log.ok()) != self.log {
            self.counted = None;
        }
    }

    /// Ends a request. Returns nothing if the session's client knows all of the answer.
    pub fn take_answer(&mut self) -> Option<PartitionAnswer> {
        let PartitionAnswer { high_watermark, last_stable, log_start, .. } = self.answer;
        let offsets = (!self.is_settled()).then_some([high_watermark, last_stable, log_start]);
        let is_known = std::mem::replace(&mut self.told, offsets) == offsets && offsets.is_some();
        if self.is_unfinished() {
            (self.counted, self.wait) = (None, None);
        }
        Some(std::mem::take(&mut self.answer))
            .filter(|answer| !is_known || !answer.batches.is_empty())
    }

    /// The client's limit for this partition.
    pub fn bytes_max(&self) -> usize {
        usize::try_from(self.asked.partition_max_bytes).unwrap_or_default()
    }

    /// The bytes that have become readable since the last call or read. `None` if only a read can
    /// tell, or if they exceed the client's limit.
    pub fn count_news(&mut self) -> Option<usize> {
        if !self.has_more() {
            self.counted = self.bytes_at_bound.map(|count| (0, count));
            return Some(0);
        }
        let ((before, then), now) = self.counted.take().zip(self.bytes_at_bound)?;
        let news = usize::try_from(now.checked_sub(then)?).ok()?;
        self.counted = Some((before + news, now));
        (1..=self.bytes_max()).contains(&(before + news)).then_some(news)
    }

    /// Keeps only the size of what was read.
    pub fn drop_batches(&mut self) {
        let bytes = std::mem::take(&mut self.answer.batches).iter().map(|batch| batch.len()).sum();
        self.answer.aborts = Vec::new();
        self.counted = if self.wait.is_none() {
            self.bytes_at_bound.map(|count| (bytes, count))
        } else {
            None
        };
    }

    /// Ends when the partition has changed since it was refreshed, or its read can be repeated.
    pub fn next_change(&mut self) -> impl Future<Output = ()> + Send + Sync + use<> {
        let wait = self.wait.take();
        let watch = self.reader.as_ref().map(|(_, watch)| watch.clone());
        async move {
            match (wait, watch) {
                (Some(wait), _) => wait.over().await,
                (None, Some(mut watch)) => drop(watch.changed().await),
                (None, None) => std::future::pending().await,
            }
        }
    }

    /// Waits until the records that are committed now can be read. A client that has just got their
    /// acknowledgement expects them.
    pub async fn until_readable(&mut self, deadline: Instant) {
        let Some((PartitionReader { replica, .. }, _)) = &self.reader else { return };
        let progress = replica.progress();
        if progress.role == Role::Leader && progress.durable_bound < progress.high_watermark {
            // After the deadline, the client gets what is readable.
            let _ = replica.readable(progress.high_watermark, deadline).await;
        }
    }

    /// Adds the answer to the statistics.
    pub fn count(&self, broker: &Broker) {
        broker.count_error(ApiKey::Fetch, self.answer.error);
        if let (Some((reader, _)), Some(from), false) =
            (&self.reader, self.from(), self.answer.batches.is_empty())
        {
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

    /// Whether a session's next request must look at it, even if nothing changes.
    pub fn is_unfinished(&self) -> bool {
        let is_unchecked =
            self.asked.fetch_offset > self.answer.high_watermark && !self.end_checked;
        self.has_more() || self.is_settled() || is_unchecked || self.is_trimming
    }

    /// Whether there are records that the client may read.
    pub fn has_more(&self) -> bool {
        let is_behind = self.from().is_some_and(|from| from < self.read_bound);
        !self.is_settled() && is_behind
    }

    /// A client at a new leader's high watermark would take that for the partition's end. Returns
    /// whether it may be answered.
    async fn until_end_is_known(&mut self, deadline: Instant) -> bool {
        let Some((PartitionReader { replica, .. }, _)) = &self.reader else { return true };
        let progress = replica.progress();
        if !progress.is_end_unknown || self.from() != Some(progress.high_watermark) {
            return true;
        }
        replica.leader_progress(deadline.min(Instant::now() + END_TIMEOUT)).await.is_ok()
    }

    /// Updates the partition's high watermark, and checks that the client may read at its offset.
    pub async fn refresh(&mut self, broker: &Broker, replicas: Replicas<'_>, deadline: Instant) {
        if self.is_settled() {
            return;
        }
        if !self.until_end_is_known(deadline).await {
            return self.refuse(ResponseError::NotLeaderOrFollower);
        }
        let Some((reader, watch)) = &mut self.reader else { return };
        let replica = reader.replica.clone();
        let progress = *watch.borrow_and_update();
        let log_start = replica.log_start();
        (self.answer.log_start, self.is_trimming) =
            (log_start.0 as i64, log_start < progress.log_start);
        // Clients that stop at the end of a partition compare their position with this. So it
        // includes committed records that can't be read yet.
        self.answer.high_watermark = progress.high_watermark.0 as i64;
        self.answer.last_stable = progress.last_stable().0 as i64;
        self.read_bound = reader.bound(&progress);
        let is_of_earlier_leader =
            (0..errors::epoch(progress.term)).contains(&self.asked.last_fetched_epoch);
        if is_of_earlier_leader && self.asked.fetch_offset > progress.read_bound.0 as i64 {
            // Only the segments can tell whether the client's log has diverged.
            self.read_bound = self.read_bound.min(progress.read_bound);
        }
        self.bytes_at_bound =
            (self.read_bound == progress.durable_bound).then_some(progress.durable_bytes);
        self.follows = progress.role != Role::Leader;
        let may_answer = match replicas {
            Replicas::Leader => !self.follows,
            Replicas::Near(rack) => {
                !self.follows || racks::serves(broker.context(), &replica, rack)
            }
            Replicas::Any => true,
        };
        if replica.is_gone() || !may_answer {
            self.leader = other_leader(broker, replica.log);
            return self.refuse(ResponseError::NotLeaderOrFollower);
        }
        replica.note_reader(&progress);
        if let Some(error) = wrong_epoch(self.asked.current_leader_epoch, progress.term) {
            let is_fenced =
                error == ResponseError::FencedLeaderEpoch && progress.role == Role::Leader;
            self.leader = is_fenced.then(|| (broker.context().node_id(), progress.term));
            return self.refuse(error);
        }
        if self.asked.last_fetched_epoch > errors::epoch(progress.term) {
            return self.refuse(ResponseError::OffsetOutOfRange);
        }
        // A consumer that has lost nothing must not be reset to the end. Only a batch can move it
        // past deleted markers, and without one no reset skips a record.
        if log_start < progress.high_watermark
            && self.from().is_some_and(|from| !replica.has_lost(from, log_start))
        {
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
                    self.answer.diverging =
                        diverging(&replica, self.asked.last_fetched_epoch, from, Some(end));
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
fn diverging(
    replica: &ReplicaHandle,
    last_epoch: i32,
    from: Offset,
    log_end: Option<Offset>,
) -> Option<(i32, i64)> {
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
