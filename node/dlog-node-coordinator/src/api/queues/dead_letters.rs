//! Copies dead jobs to a queue's dead-letter topic. The leader of their partition reads them, and
//! sends the copies to the leader of the same partition number there. These are the only records
//! that nodes forward.

use super::{QueueApi, decode, encode, in_time};
use crate::api::groups::forwarded;
use crate::monitoring::queues::topic_facts;
use crate::state::context::CoordinatorContext;
use dlog_core::batch::decode_records;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::limits::MIB;
use dlog_core::{BatchBuilder, Codec, LogId, NodeId, Offset, PartitionIndex, Record, TopicId};
use dlog_groups::message::Fate;
use dlog_groups::queue::exchange::{Burial, Buried, Dying, Span};
use dlog_node::api::{append, lookup};
use dlog_node_runtime::auth::{Operation, Permission};
use dlog_node_runtime::base::clock::wall_clock;
use dlog_node_runtime::base::errors::invalid_argument;
use dlog_node_runtime::shard::read::{Content, PartitionReader, Wanted};
use dlog_protocol::dead_letter::{BASE_OFFSET_HEADER, Origin};
use dlog_protocol::v1::{AppendLettersRequest, QueueMessage};
use dlog_protocol::{Isolation, TopicRef};
use dlog_replication::catalogue::TopicInfo;
use std::time::Duration;
use tokio::time::{Instant, timeout, timeout_at};

const READ_WITHIN: Duration = Duration::from_secs(4);
/// Enough for the read and the append, and less than the coordinator waits.
const BURY_WITHIN: Duration = Duration::from_secs(10);

/// Checks that a topic can take dead letters.
pub(super) fn check_topic(topic: &TopicInfo) -> Result<(), ErrorDetail> {
    topic_facts(topic).check_dead_letters().map_err(invalid_argument)
}

/// Logs jobs that are finished without an accept or a copy. A reason may quote its job, so the log
/// gets none.
pub(in crate::api) fn log_given_up(
    context: &CoordinatorContext,
    queue: &str,
    span: Span,
    fate: &Fate,
) {
    let catalogue = context.node.catalogue();
    let topic =
        catalogue.topic(TopicId(span.topic)).map_or("(deleted)", |topic| topic.name.as_str());
    let queue = &*dlog_core::text::escape(queue);
    let Span { index: partition, first, .. } = span;
    let last = span.end - 1;
    let what = match fate {
        Fate::Lost => "jobs are lost: their records were deleted",
        Fate::Dead { is_kept: true } => "jobs are dead, and can be retried",
        Fate::Dead { is_kept: false } => "jobs are dead, and no topic keeps them",
        Fate::Dropped { why } => &format!("jobs are dead, and no topic keeps them: {why}"),
    };
    tracing::warn!(queue, topic, partition, first, last, "{what}");
}

impl QueueApi {
    /// Has the leader of the jobs' partition carry out a burial.
    pub(in crate::api) async fn bury(&self, burial: &Burial) -> Result<Buried, ErrorDetail> {
        let span = burial.runs.first().ok_or_else(|| invalid_argument("a burial needs jobs"))?.span;
        if self.context().node.catalogue().was_topic_deleted(TopicId(span.topic)) {
            return Ok(Buried { below: u64::MAX, log_start: u64::MAX, ..Buried::default() });
        }
        let Some(node) = self.other_leader(span.partition()).await? else {
            return self.bury_here(burial).await;
        };
        let peers = &self.context().node.peers();
        let answer =
            timeout(BURY_WITHIN, peers.queue_peer(node)?.bury(peers.request(encode(burial)))).await;
        decode(&forwarded(answer.map_err(|_| late(&format!("node {node}")))?)?)
    }

    /// Answers another node's burial.
    ///
    /// # Errors
    /// Why the jobs can't be read or copied.
    pub async fn answer_burial(&self, message: &QueueMessage) -> Result<QueueMessage, ErrorDetail> {
        self.bury_here(&decode(message)?).await.map(|buried| encode(&buried))
    }

    async fn bury_here(&self, burial: &Burial) -> Result<Buried, ErrorDetail> {
        let (topic, index) = burial
            .runs
            .first()
            .ok_or_else(|| invalid_argument("a burial needs jobs"))?
            .span
            .partition();
        let catalogue = self.context().node.catalogue();
        let source = lookup::topic(&catalogue, &TopicRef::Id(topic))?;
        let target = lookup::topic(
            &catalogue,
            &TopicRef::Name(crate::api::groups::topic_name(&burial.dead_letter)?),
        )?;
        check_topic(target)?;
        self.check_setter(burial, source.name.as_str())?;

        let log = lookup::partition(&catalogue, source, index)?.log;
        let mut letters = Letters {
            burial,
            topic: source.name.as_str(),
            batch: BatchBuilder::new(Codec::None),
            bytes: 0,
            // A large job keeps its record, whatever the dead-letter topic allows its producers.
            bytes_max: source
                .settings
                .size_class()
                .max(target.settings.size_class())
                .batch_bytes_max(),
            buried: Buried::default(),
        };
        let read = timeout_at(Instant::now() + READ_WITHIN, self.collect(log, &mut letters)).await;
        // What could be read goes, so that only the jobs behind a damaged one wait.
        if letters.buried.below == 0 {
            read.unwrap_or_else(|_| Err(late("the disk or the object store")))?;
        }
        if !letters.batch.is_empty() {
            let batch =
                letters.batch.build().map_err(|error| invalid_argument(error.to_string()))?;
            let partition = index.0 % target.partitions;
            let first = in_time(self.send(AppendLettersRequest {
                topic_id: target.topic.0,
                partition,
                batch,
            }))
            .await?;
            let copied = letters.buried.copied;
            letters.buried.letters = first.map(|first| Span {
                topic: target.topic.0,
                index: partition,
                first,
                end: first + copied,
            });
        }
        Ok(letters.buried)
    }

    /// Without this check, a user could drain any topic of the queue into one of its own.
    fn check_setter(
        &self,
        Burial { setter, dead_letter, .. }: &Burial,
        source: &str,
    ) -> Result<(), ErrorDetail> {
        let auth = self.context().node.auth();
        if setter.is_admin || auth.is_open() {
            return Ok(());
        }
        if setter.user.is_empty() {
            let text = "the dead-letter topic was set without a login; set it again with one";
            return Err(ErrorDetail::rejected(ErrorCode::PermissionDenied, Stage::Service, text));
        }
        auth.check_user(&setter.user, Permission::topic(Operation::Read, source))?;
        auth.check_user(&setter.user, Permission::topic(Operation::Write, dead_letter))
    }

    /// Reads the jobs of a burial, until they fill a batch.
    async fn collect(&self, log: LogId, letters: &mut Letters<'_>) -> Result<(), ErrorDetail> {
        let isolation =
            if letters.burial.is_committed { Isolation::Committed } else { Isolation::Uncommitted };
        let reader = PartitionReader::new(&self.context().node.leading_replica(log)?.0, isolation);
        for run in &letters.burial.runs {
            while letters.buried.below < run.span.end {
                let offsets =
                    Offset(run.span.first.max(letters.buried.below))..Offset(run.span.end);
                let wanted = Wanted { offsets, bytes_max: MIB, is_plain: true };
                for piece in
                    reader.pieces(&self.splits, self.context().node.memory(), &wanted).await?
                {
                    let mut records = match &piece.content {
                        Content::Batch(batch) => decode_records(batch).ok(),
                        Content::Undecodable => None,
                        Content::Nothing | Content::Deleted => {
                            letters.buried.below = piece.offsets.end.0;
                            if matches!(piece.content, Content::Deleted) {
                                letters.buried.log_start = piece.offsets.end.0;
                            }
                            continue;
                        }
                    };
                    for offset in piece.offsets.start.0..piece.offsets.end.0 {
                        let found = records.as_mut().and_then(|records| records.next()?.ok());
                        if !letters.add(run, offset, found.map(|found| found.record)) {
                            return Ok(());
                        }
                    }
                }
            }
        }
        Ok(())
    }

    /// Returns the offset of the first letter.
    async fn send(&self, request: AppendLettersRequest) -> Result<Option<u64>, ErrorDetail> {
        let peers = &self.context().node.peers();
        match self
            .other_leader((TopicId(request.topic_id), PartitionIndex(request.partition)))
            .await?
        {
            Some(node) => forwarded(
                peers.queue_peer(node)?.append(peers.request(request)).await.map(|answer| {
                    let first = answer
                        .metadata()
                        .get(BASE_OFFSET_HEADER)
                        .and_then(|it| it.to_str().ok()?.parse().ok());
                    answer.map(|_| first)
                }),
            ),
            None => self.append(request).await.map(|first| Some(first.0)),
        }
    }

    /// Appends dead letters to a partition that this node leads, and returns the first one's
    /// offset.
    ///
    /// # Errors
    /// As for a producer's batch.
    pub async fn append(&self, request: AppendLettersRequest) -> Result<Offset, ErrorDetail> {
        let catalogue = self.context().node.catalogue();
        let topic = lookup::topic(&catalogue, &TopicRef::Id(TopicId(request.topic_id)))?;
        check_topic(topic)?;
        let deadline = Instant::now() + super::CALL_TIMEOUT;
        let submitted = append::submit_own(
            &self.context().node,
            topic,
            PartitionIndex(request.partition),
            request.batch,
            deadline,
        );
        submitted.await?.acked().await.map(|acked| acked.base_offset)
    }

    /// The node that leads a partition; `None` if that is this one.
    pub(super) async fn other_leader(
        &self,
        (topic, index): (TopicId, PartitionIndex),
    ) -> Result<Option<NodeId>, ErrorDetail> {
        let catalogue = self.context().node.catalogue();
        let info = lookup::topic(&catalogue, &TopicRef::Id(topic))?;
        let log = lookup::partition(&catalogue, info, index)?.log;
        let leader = self.groups.metadata().leader_of(log).await;
        let node = leader.ok_or_else(|| no_leader(info, index))?;
        Ok(Some(node).filter(|node| *node != self.context().node.node_id()))
    }
}

pub(super) fn no_leader(topic: &TopicInfo, index: PartitionIndex) -> ErrorDetail {
    ErrorDetail::rejected(
        ErrorCode::NoLeader,
        Stage::Service,
        format!("{}/{index} has no leader", topic.name),
    )
}

pub(super) fn late(who: &str) -> ErrorDetail {
    ErrorDetail::unknown(ErrorCode::Timeout, Stage::Service, format!("{who} didn't answer in time"))
}

/// The copies of one burial so far.
struct Letters<'a> {
    burial: &'a Burial,
    topic: &'a str,
    batch: BatchBuilder,
    bytes: usize,
    bytes_max: usize,
    buried: Buried,
}

impl Letters<'_> {
    /// Adds a job's letter, unless the batch is full. A record that no longer fits a limit with the
    /// added headers, or can't be decoded, goes without its key, value and own headers.
    fn add(&mut self, run: &Dying, offset: u64, record: Option<Record>) -> bool {
        let whole = record.map(|record| self.letter(run, offset, Some(record)));
        let fits =
            |letter: &Record| letter.check().is_ok() && bytes_alone(letter) <= self.bytes_max;
        let letter = whole.filter(fits).unwrap_or_else(|| self.letter(run, offset, None));
        let bytes = self.batch.estimated_bytes_with(&letter);
        if self.bytes >= MIB || bytes > self.bytes_max || self.batch.push(&letter).is_err() {
            return false;
        }
        self.bytes = bytes;
        self.buried.below = offset + 1;
        self.buried.copied += 1;
        push_offset(&mut self.buried.jobs, run.span.partition(), offset);
        true
    }

    fn letter(&self, run: &Dying, offset: u64, record: Option<Record>) -> Record {
        let topic = self.topic.to_owned();
        let queue = self.burial.queue.clone();
        let has_record = record.is_some();
        let message = run.reason.clone();
        let partition = run.span.index;
        let deliveries = run.deliveries;
        let mut letter = Record { timestamp: wall_clock(), ..record.unwrap_or_default() };
        Origin { topic, partition, offset, queue, deliveries, message, has_record }
            .add_to(&mut letter);
        letter
    }
}

/// Adds an offset to the rising spans of one partition.
pub(super) fn push_offset(
    spans: &mut Vec<Span>,
    partition: (TopicId, PartitionIndex),
    offset: u64,
) {
    match spans.last_mut() {
        Some(last) if last.end == offset => last.end += 1,
        _ => spans.push(Span::new(partition, offset..offset + 1)),
    }
}

fn bytes_alone(letter: &Record) -> usize {
    BatchBuilder::new(Codec::None).estimated_bytes_with(letter)
}
