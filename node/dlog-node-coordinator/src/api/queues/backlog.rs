//! Reads the times of the jobs that no worker has asked for. Otherwise they would count as ready,
//! and as late.
//!
//! It changes nothing, so it can neither cost a job a delivery nor be in the way of a seek.

use super::counting::SEARCH_BYTES_MAX;
use super::{QueueApi, decode, encode};
use crate::api::groups::forwarded;
use crate::state::{Backlog, MeasuredPartition, MeasuredQueue};
use dlog_core::Offset;
use dlog_core::batch::decode_records;
use dlog_core::error::ErrorDetail;
use dlog_groups::queue::exchange::{Span, TimeSearch, TimesFound};
use dlog_node::api::lookup;
use dlog_node_runtime::shard::read::{Content, PartitionReader, Wanted};
use dlog_protocol::v1::QueueMessage;
use dlog_protocol::{Isolation, TopicRef};
use futures_util::StreamExt;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// So many of a queue's new jobs are read at most. Their times stay in memory.
const JOBS_MAX: u64 = 1_000_000;
/// How long a search may go on after the deadline.
const SEARCH_TIMEOUT: Duration = Duration::from_millis(500);
const PARTITIONS_AT_ONCE: usize = 16;

impl QueueApi {
    /// Corrects the measurement of a queue that is coordinated here. The next one goes on reading
    /// where this one stops.
    pub(super) async fn read_backlog(
        &self,
        queue: &str,
        measured: &mut MeasuredQueue,
        deadline: Instant,
    ) {
        let Some(settings) = measured.settings.as_ref().filter(|it| !it.delay_max.is_zero()) else {
            return;
        };
        let with_new = measured.partitions.iter_mut().filter(|it| !it.new.offsets().is_empty());
        let with_new = Vec::from_iter(with_new);
        let jobs_max = JOBS_MAX / with_new.len().max(1) as u64;
        let mut reads = Vec::new();
        for partition in with_new {
            let end = partition.new.end.min(partition.new.first + jobs_max);
            let search = TimeSearch {
                span: Span { end, ..partition.new },
                is_committed: settings.is_committed,
                delay_max_ms: settings.delay_max.as_millis() as u32,
            };
            reads.push(self.read_partition(queue, partition, search, deadline));
        }
        futures_util::stream::iter(reads).buffer_unordered(PARTITIONS_AT_ONCE).count().await;
    }

    async fn read_partition(
        &self,
        queue: &str,
        measured: &mut MeasuredPartition,
        mut search: TimeSearch,
        deadline: Instant,
    ) {
        let backlogs = || self.context().groups.backlogs.lock().expect("no holder panics");
        let key = (queue.to_owned(), search.span.partition());
        let known = backlogs().get(&key).cloned();
        // Where workers move on, all would be read twice.
        let has_workers = known.as_ref().is_some_and(|known| known.first != search.span.first);
        let mut backlog = match known {
            Some(known) if !has_workers => known,
            _ => Backlog::starting_at(search.span.first),
        };
        let mut has_failed = false;
        while backlog.found.end < search.span.end {
            search.span.first = backlog.found.end;
            let found = timeout_at(deadline + SEARCH_TIMEOUT, self.search_times(&search)).await;
            let Ok(Ok(found)) = found else {
                has_failed = true;
                break;
            };
            let is_at_end = found.end == backlog.found.end;
            backlog.add(found);
            if is_at_end || has_workers || Instant::now() >= deadline {
                break;
            }
        }
        backlog.pass(self.context().node.clock_agreement().best_guess());
        measured.unexamined = backlog.found.due_ms.len() as u64;
        // Jobs that can't be read may be late.
        if backlog.found.ready_since_ms.is_some() || !has_failed {
            measured.new_since_ms = backlog.found.ready_since_ms;
        }
        backlogs().insert(key, backlog);
    }

    /// Forgets the backlogs that are gone, or whose queues are no longer coordinated here.
    pub(super) fn keep_backlogs(&self, queues: &[MeasuredQueue]) {
        let mut backlogs = self.context().groups.backlogs.lock().expect("no holder panics");
        let mut before = std::mem::take(&mut *backlogs);
        for measured in queues {
            let Some(definition) = &measured.described.definition else { continue };
            let with_new = measured.partitions.iter().filter(|it| !it.new.offsets().is_empty());
            let keys = with_new.map(|it| (definition.queue.clone(), it.new.partition()));
            backlogs.extend(keys.filter_map(|key| before.remove_entry(&key)));
        }
    }

    async fn search_times(&self, search: &TimeSearch) -> Result<TimesFound, ErrorDetail> {
        let Some(node) = self.other_leader(search.span.partition()).await? else {
            return self.search_times_here(search).await;
        };
        let peers = &self.context().node.peers();
        decode(&forwarded(peers.job_peer(node)?.search_times(peers.request(encode(search))).await)?)
    }

    /// Answers another node's search for the times of jobs.
    ///
    /// # Errors
    /// Why the partition can't be read.
    pub async fn answer_time_search(
        &self,
        message: &QueueMessage,
    ) -> Result<QueueMessage, ErrorDetail> {
        self.search_times_here(&decode(message)?).await.map(|found| encode(&found))
    }

    async fn search_times_here(&self, search: &TimeSearch) -> Result<TimesFound, ErrorDetail> {
        let catalogue = self.context().node.catalogue();
        let (topic, index) = search.span.partition();
        let topic = lookup::topic(&catalogue, &TopicRef::Id(topic))?;
        let log = lookup::partition(&catalogue, topic, index)?.log;
        let (replica, _) = self.context().node.leading_replica(log)?;
        let progress = replica.progress();
        let (isolation, end) = if search.is_committed {
            (Isolation::Committed, progress.committed_bound())
        } else {
            (Isolation::Uncommitted, progress.durable_bound)
        };
        let offsets = Offset(search.span.first)..end.min(Offset(search.span.end));
        let mut found = TimesFound { end: search.span.first, ..TimesFound::default() };
        if offsets.is_empty() {
            return Ok(found);
        }
        let examiner = self.examiner(search.span, search.delay_max_ms);
        let wanted = Wanted { offsets, bytes_max: SEARCH_BYTES_MAX, is_plain: true };
        let reader = PartitionReader::new(&replica, isolation);
        for piece in reader.pieces(&self.splits, self.context().node.memory(), &wanted).await? {
            found.end = piece.offsets.end.0;
            let Content::Batch(batch) = piece.content else { continue };
            for one in decode_records(&batch).into_iter().flatten().map_while(Result::ok) {
                match examiner.due_time(&one.record.headers) {
                    Some(due) if due > examiner.now => found.due_ms.push(due.0),
                    due => {
                        let since = due.unwrap_or_default().max(one.record.timestamp);
                        found.ready_since_ms =
                            Some(found.ready_since_ms.map_or(since.0, |it| it.min(since.0)));
                    }
                }
            }
        }
        Ok(found)
    }
}
