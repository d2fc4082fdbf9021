//! Finds how many records follow given offsets. Only the leaders of the logs know that.

use crate::cluster::report::REPORT_TIMEOUT;
use crate::state::context::NodeContext;
use dlog_core::{LogId, NodeId, Offset};
use dlog_node_runtime::shard::read::PartitionReader;
use dlog_node_runtime::shard::replicas::ReplicaHandle;
use dlog_protocol::v1::{LogPlace, UnreadRecords};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::Instant;

/// The longest wait for the object store.
const WAIT_MAX: Duration = Duration::from_millis(300);
/// The longest wait until a majority confirms the leader. It is shorter than [`REPORT_TIMEOUT`],
/// after which the asking node gives up.
const CONFIRMED_WITHIN: Duration = Duration::from_millis(800);

/// The most bytes that one call reads for the times of records. Later calls get the other times,
/// since a replica remembers those that it has read.
const READ_BYTES_MAX: usize = 256 * dlog_core::limits::MIB;

/// A log, and the next offset to read.
pub type Place = (LogId, Offset);

/// Reports the unread records after each place whose log this node leads. A majority must
/// confirm that it does.
pub async fn here(context: &NodeContext, places: Vec<LogPlace>) -> Vec<UnreadRecords> {
    let deadline = Instant::now() + WAIT_MAX;
    let confirmed_by = Instant::now() + CONFIRMED_WITHIN;
    let start = |place: LogPlace| {
        let reader = PartitionReader::committed(&context.leading_replica(LogId(place.log)).ok()?.0);
        let passed = reader
            .pass_hidden_tiered(Offset(place.offset).max(reader.replica.log_start()), deadline);
        Some((reader, place, passed))
    };
    let started: Vec<_> = places.into_iter().filter_map(start).collect();
    let replicas = BTreeMap::from_iter(
        started.iter().map(|(reader, ..)| (reader.replica.log, &reader.replica)),
    );
    let confirm = |replica: &Arc<ReplicaHandle>| {
        let replica = Arc::clone(replica);
        async move {
            replica.confirmed_end(confirmed_by).await.ok()?;
            replica.leader_progress(confirmed_by).await.ok().map(|_| replica.log)
        }
    };
    let confirmations = Vec::from_iter(replicas.into_values().map(confirm));
    let confirmed = BTreeSet::from_iter(
        futures_util::future::join_all(confirmations).await.into_iter().flatten(),
    );
    let mut led = Vec::new();
    for (reader, place, passed) in started {
        if confirmed.contains(&reader.replica.log) {
            led.push((reader, place, passed.await));
        }
    }
    let context = context.clone();
    let read = move || {
        let mut bytes_left = READ_BYTES_MAX;
        led.into_iter()
            .map(|(reader, place, passed)| {
                behind(&context, &reader, place, passed, &mut bytes_left)
            })
            .collect()
    };
    // Reading the time stamps from disk would block the runtime.
    tokio::task::spawn_blocking(read).await.unwrap_or_default()
}

/// Between the place and `passed`, all offsets are known to be hidden.
fn behind(
    context: &NodeContext,
    reader: &PartitionReader,
    place: LogPlace,
    passed: Offset,
    bytes_left: &mut usize,
) -> UnreadRecords {
    let handle = &reader.replica;
    let log_start = handle.log_start();
    let high_watermark = handle.progress().high_watermark;
    let next = Offset(place.offset).max(log_start);
    // Markers and aborted records behind the first unread record count, since it would take too
    // long to find them.
    let (first, since) =
        reader.blocking_first_visible(next.max(passed)..high_watermark, bytes_left);
    let offsets = high_watermark.0.saturating_sub(next.0);
    // If the records can't be counted, every offset counts, so that lag is never too low.
    let records = if offsets > 0 {
        handle.reader().and_then(|log| log.count_records(first..high_watermark).ok())
    } else {
        None
    };
    let records = records
        .map(|records| records.saturating_sub(context.skipped_in(handle, first..high_watermark)));
    UnreadRecords {
        place: Some(place),
        log_start: log_start.0,
        hidden_below_start: handle.hidden_below(log_start),
        high_watermark: high_watermark.0,
        since_ms: since.map(|at| at.0),
        removed: records.map_or(0, |records| offsets.saturating_sub(records)),
    }
}

/// Like [`here`], for the whole cluster. Asks every node that has a replica, and leaves out places
/// whose leader doesn't answer.
pub async fn find(
    context: &Arc<NodeContext>,
    places: BTreeSet<Place>,
) -> BTreeMap<Place, UnreadRecords> {
    let catalogue = context.catalogue();
    let mut by_node: BTreeMap<NodeId, Vec<LogPlace>> = BTreeMap::new();
    for (log, offset) in places {
        let holders = catalogue
            .partition_of_log(log)
            .map(|partition| partition.holders.as_slice())
            .unwrap_or_default();
        for replica in holders {
            by_node
                .entry(replica.node())
                .or_default()
                .push(LogPlace { log: log.0, offset: offset.0 });
        }
    }
    let own = by_node.remove(&context.node_id()).unwrap_or_default();
    let mut asked = JoinSet::new();
    for (node, places) in by_node {
        let context = Arc::clone(context);
        asked.spawn(async move { context.peers.unread(node, places, REPORT_TIMEOUT).await });
    }
    let mut found = here(context, own).await;
    while let Some(answer) = asked.join_next().await {
        if let Ok(Ok(answer)) = answer {
            found.extend(answer.places);
        }
    }
    let by_place = |unread: UnreadRecords| {
        let place = unread.place?;
        Some(((LogId(place.log), Offset(place.offset)), unread))
    };
    found.into_iter().filter_map(by_place).collect()
}
