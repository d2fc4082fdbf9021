//! Compares replicas: the leader of a partition asks the others for digests of its log. This finds
//! differences that no checksum shows. (Damage that a checksum shows is found by the scrub and
//! repaired from peers.)
//!
//! A frame's CRC covers that of the frame before. So if two replicas have the same CRC for an
//! entry, all entries before it agree, too, and it is enough to compare the ends of ranges.

use crate::state::context::NodeContext;
use dlog_consensus::Role;
use dlog_core::limits::SCRUB_EVERY_SECONDS;
use dlog_core::write::LogPoint;
use dlog_core::{LogIndex, NodeId};
use dlog_node_runtime::shard::replicas::{Difference, ReplicaHandle};
use dlog_protocol::v1::{DigestsRequest, DigestsResponse, LogDigest};
use dlog_storage::{LogReader, OsDisk};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The most indexes in one request. Each costs the other node one read.
pub const INDEXES_MAX: usize = 64;
/// Time from a start to the first comparison, so that the start's own work comes first.
const FIRST_AFTER: Duration = Duration::from_secs(30);
/// The interval between two full comparisons, the same as between two scrubs.
const EVERY: Duration = Duration::from_secs(SCRUB_EVERY_SECONDS);
/// Pause between two requests, so that a node with thousands of partitions doesn't ask for all of
/// them at once.
const PAUSE: Duration = Duration::from_millis(20);
/// A node that doesn't answer within this time is asked again in the next round.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Runs until the node stops.
pub async fn keep_comparing(context: Arc<NodeContext>) {
    tokio::time::sleep(FIRST_AFTER).await;
    while !context.is_stopping() {
        for handle in context.replicas.all() {
            compare(&context, &handle).await;
            tokio::time::sleep(PAUSE).await;
        }
        tokio::time::sleep(EVERY).await;
    }
}

/// Compares one log with its other replicas, if it is led here.
async fn compare(context: &NodeContext, handle: &ReplicaHandle) {
    let progress = handle.progress();
    let Some(reader) = handle.reader() else { return };
    if progress.role != Role::Leader {
        return;
    }
    let points = comparison_points(reader, progress.commit);
    let catalogue = context.catalogue();
    let others = match catalogue.partition_of_log(handle.log) {
        Some(partition) => {
            partition.intended.iter().map(|replica| replica.node()).collect::<Vec<_>>()
        }
        None => catalogue.nodes().map(|info| info.node).collect(),
    };
    let before = handle.difference();
    let mut found = None;
    for node in others.into_iter().filter(|node| *node != context.node_id()) {
        found = match compare_with(context, handle, node, &points).await {
            Ok(difference) => difference.or(found),
            // A known difference stays if the node doesn't answer.
            Err(Unanswered) => found.or(before.filter(|known| known.node == node)),
        };
    }
    handle.note_difference(found);
}

/// Where a log is compared: at the beginning of each segment, and at its end.
fn comparison_points(reader: &LogReader<OsDisk>, commit: LogIndex) -> Vec<LogPoint> {
    let mut points = reader.segment_starts();
    points.push(reader.last());
    points.retain(|point| point.index > LogIndex::ZERO && point.index <= commit);
    points.dedup();
    points
}

/// The other node didn't answer, so the result is unknown.
struct Unanswered;

/// Asks one node for its CRCs at these points.
async fn compare_with(
    context: &NodeContext,
    handle: &ReplicaHandle,
    node: NodeId,
    points: &[LogPoint],
) -> Result<Option<Difference>, Unanswered> {
    let mut same = LogIndex::ZERO;
    for points in points.chunks(INDEXES_MAX) {
        let indexes = points.iter().map(|point| point.index.0).collect();
        let request = DigestsRequest { log: handle.log.0, indexes, ..DigestsRequest::default() };
        let answer = context.peers.digests(node, request, TIMEOUT).await.map_err(|_| Unanswered)?;
        context.metrics.compared_ranges.add(answer.digests.len() as u64);
        if let Some(differs) = first_difference(&mut same, points, &answer.digests) {
            let names = &context.replicas.names;
            let partition = names.of_log(handle.log);
            let node_name = names.of_node(node);
            tracing::error!(
                partition,
                node = node_name,
                %same,
                %differs,
                "this node's replica and that of another node differ"
            );
            return Ok(Some(Difference { node, same, differs }));
        }
    }
    Ok(None)
}

/// The first index at which the replicas differ. Sets `same` to the last index before it at which
/// they agree.
fn first_difference(
    same: &mut LogIndex,
    ours: &[LogPoint],
    theirs: &[LogDigest],
) -> Option<LogIndex> {
    let theirs: BTreeMap<LogIndex, u32> =
        theirs.iter().map(|digest| (LogIndex(digest.index), digest.crc)).collect();
    for point in ours {
        match theirs.get(&point.index) {
            Some(crc) if *crc != point.crc => return Some(point.index),
            Some(_) => *same = point.index,
            None => {}
        }
    }
    None
}

/// This node's answer. Blocks on the disk.
pub fn answer(handle: &ReplicaHandle, request: &DigestsRequest) -> DigestsResponse {
    let Some(reader) = handle.reader() else { return DigestsResponse::default() };
    let commit = handle.progress().commit;
    let digest = |index: &u64| {
        let index = Some(LogIndex(*index)).filter(|index| *index <= commit)?;
        let start = reader.local_start();
        if start.index == index {
            return Some(LogDigest { index: index.0, crc: start.crc });
        }
        // Unreadable frames are left to the scrub.
        let frames = reader.read_frames(index, index.next(), 1).ok()?;
        frames.first().map(|frame| LogDigest { index: frame.index.0, crc: frame.crc })
    };
    DigestsResponse {
        digests: request.indexes.iter().take(INDEXES_MAX).filter_map(digest).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_core::{
        BatchBuilder, Codec, Frame, FrameKind, LogId, Record, ReplicaId, Term, TimestampMs, batch,
    };
    use dlog_node_runtime::shard::inbox::Inbox;
    use dlog_node_runtime::shard::replicas::ReplicaProgress;
    use dlog_storage::{ClusterId, Log, LogIdentity, LogOptions, TailCache};

    const ENTRIES: u64 = 20;

    /// A replica with some entries in several segments; the one at `other` has another record.
    fn replica(dir: &std::path::Path, node: u32, other: u64) -> ReplicaHandle {
        let (log_id, replica) = (LogId(1), ReplicaId::new(NodeId(node), 1));
        let identity = LogIdentity { cluster: ClusterId([7; 16]), log: log_id, replica };
        let options = LogOptions { segment_bytes: 500, index_interval_bytes: 4096 };
        let disk = OsDisk::new(dir.join(node.to_string())).expect("a folder");
        let mut log =
            Log::create(disk, "log", identity, LogPoint::default(), options, TailCache::new(0))
                .expect("room");
        let mut at = LogPoint::default();
        for number in 1..=ENTRIES {
            let mut builder = BatchBuilder::new(Codec::None);
            let text = if number == other { "other" } else { "value" };
            builder.push(&Record::new(TimestampMs(1), text)).expect("fits");
            let payload =
                batch::stamp(&builder.build().expect("a record"), at.next_offset, Term(1), None);
            let (index, offset, crc) = (at.index.next(), at.next_offset, at.crc);
            let frame =
                Frame::new(log_id, FrameKind::Records, Term(1), index, offset, 1, crc, payload);
            at = frame.point();
            log.append(&[frame]).expect("room");
        }
        let progress =
            ReplicaProgress { commit: at.index, role: Role::Leader, ..ReplicaProgress::default() };
        let (_, watch) = tokio::sync::watch::channel(progress);
        ReplicaHandle::new(log_id, replica, Inbox::new().0, watch, Some(log.reader()))
    }

    /// Every checksum of both is good: only the comparison finds it.
    #[test]
    fn two_logs_on_disk_that_differ_are_told_apart() {
        let dir = tempfile::tempdir().expect("a folder");
        let ours = replica(dir.path(), 1, 0);
        let points = comparison_points(ours.reader().expect("given"), ours.progress().commit);
        assert!(points.len() > 3, "{points:?}");
        let indexes: Vec<u64> = points.iter().map(|point| point.index.0).collect();
        let request =
            DigestsRequest { log: 1, indexes: indexes.clone(), ..DigestsRequest::default() };
        for (node, other) in [(2, 0), (3, 1), (4, 11), (5, ENTRIES)] {
            let answer = answer(&replica(dir.path(), node, other), &request);
            assert_eq!(answer.digests.len(), points.len());
            let mut same = LogIndex::ZERO;
            let differs = first_difference(&mut same, &points, &answer.digests);
            assert_eq!(
                differs.map(|index| index.0),
                indexes.iter().copied().find(|at| other > 0 && *at >= other)
            );
            assert!(other == 0 || same.0 < other);
        }
    }

    #[test]
    fn the_first_range_that_differs_is_named() {
        let point = |index, crc| LogPoint { index: LogIndex(index), crc, ..LogPoint::default() };
        let digest = |index, crc| LogDigest { index, crc };
        let ours = [point(10, 1), point(20, 2), point(30, 3)];
        let differs = |theirs: &[LogDigest]| {
            // The places of an earlier question agreed up to here.
            let mut same = LogIndex(5);
            first_difference(&mut same, &ours, theirs).map(|differs| (same.0, differs.0))
        };
        assert_eq!(differs(&[digest(10, 1), digest(20, 2), digest(30, 3)]), None);
        assert_eq!(differs(&[]), None, "what isn't kept there says nothing");
        assert_eq!(differs(&[digest(10, 1), digest(20, 9), digest(30, 9)]), Some((10, 20)));
        assert_eq!(differs(&[digest(30, 9)]), Some((5, 30)));
        assert_eq!(differs(&[digest(15, 9)]), None, "nobody asked for it");
    }
}
