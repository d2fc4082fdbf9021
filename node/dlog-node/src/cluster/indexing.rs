//! Keeps the index of the tables whose replicas are here. The folder `kv` exists only while there
//! are any. After damage it is removed, and built again from the logs.

mod indexer;
mod upkeep;

use crate::state::context::NodeContext;
use dlog_core::ReplicaId;
use dlog_node_runtime::shard::replicas::ReplicaHandle;
use dlog_replication::Catalogue;
use dlog_storage::state_store::key_index::KeyIndex;
use indexer::Indexer;
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::task::{JoinHandle, JoinSet, spawn_blocking};
use tokio::time::{Instant, sleep};
use tokio_util::sync::{CancellationToken, DropGuard};

const FOLDER: &str = "kv";
/// How many replicas are indexed at once.
const TURNS: usize = 2;
/// How often to look for a replica that is being created.
const LOOK_EVERY: Duration = Duration::from_millis(10);
/// The least time between two removals of the index, so that a bad disk isn't kept busy.
const REBUILD_EVERY: Duration = Duration::from_secs(10);
/// RocksDB names the kind of an error only in its text.
const SHORTAGES: [&str; 2] = ["No space left on device", "Too many open files"];

/// A task is never aborted: its last write could reach the index after its replica was removed from
/// it.
type Tasks = BTreeMap<ReplicaId, (DropGuard, JoinHandle<()>)>;

pub async fn run(context: Arc<NodeContext>) {
    let mut catalogue = context.catalogue.clone();
    let mut rebuild_at = Instant::now();
    loop {
        let failure = keep_open(&context).await.err();
        context.tables.set_trouble(failure.clone());
        // Building it again would need more of what is lacking.
        let is_kept =
            failure.as_ref().is_some_and(|error| SHORTAGES.iter().any(|text| error.contains(text)));
        if let Some(error) = failure {
            tracing::warn!(
                error,
                "the index of the tables has failed, and is {} again",
                if is_kept { "opened" } else { "built" }
            );
            tokio::time::sleep_until(rebuild_at).await;
            rebuild_at = Instant::now() + REBUILD_EVERY;
        }
        let tables = Arc::clone(&context.tables);
        let path = context.config.data_dir.join(FOLDER);
        let removed = spawn_blocking(move || {
            tables.set(None);
            let removed = if is_kept { Ok(()) } else { std::fs::remove_dir_all(path) };
            removed.err().filter(|error| error.kind() != ErrorKind::NotFound)
        });
        if let Ok(Some(error)) = removed.await {
            tracing::warn!(%error, "can't remove the folder {FOLDER} of the data directory");
        }
        while replicas_of_tables(&context, &context.catalogue()).is_empty() {
            let Ok(()) = catalogue.changed().await else { return };
        }
    }
}

/// Runs an indexer for each replica of a table, until there is none or the index fails.
async fn keep_open(context: &Arc<NodeContext>) -> Result<(), String> {
    if replicas_of_tables(context, &context.catalogue()).is_empty() {
        return Ok(());
    }
    let tables = context.tables.clone();
    let path = context.config.data_dir.join(FOLDER);
    let cluster = context.cluster_id();
    let files = context.config.handles().map_err(|error| error.to_string())?.index;
    let opened = spawn_blocking(move || {
        KeyIndex::open(&path, cluster, files).map(|index| tables.set(Some(index)))
    })
    .await;
    opened.map_err(|error| error.to_string())?.map_err(|error| error.to_string())?;
    context.tables.set_trouble(None);
    let mut upkeep = JoinSet::new();
    upkeep.spawn(upkeep::run(Arc::clone(context)));
    let mut catalogue = context.catalogue.clone();
    let mut failure = context.tables.failure.subscribe();
    let mut tasks = Tasks::new();
    let turns = Arc::new(Semaphore::new(TURNS));
    let mut is_first = true;
    loop {
        let known = catalogue.borrow_and_update().clone();
        let error = failure.borrow_and_update().clone();
        let wanted =
            if error.is_none() { replicas_of_tables(context, &known) } else { BTreeMap::new() };
        let ended = Vec::from_iter(
            tasks
                .extract_if(.., |replica, _| !wanted.contains_key(replica))
                .map(|(_, (_, task))| task),
        );
        let has_leftovers = std::mem::take(&mut is_first) || !ended.is_empty();
        for task in ended {
            let _ = task.await;
        }
        if wanted.is_empty() {
            return error.map_or(Ok(()), Err);
        }
        if has_leftovers {
            let kept = Vec::from_iter(wanted.keys().copied());
            context
                .tables
                .with(move |index| index.retain(|replica| kept.binary_search(&replica).is_ok()))
                .await;
        }
        for handle in wanted.values().flatten() {
            tasks.entry(handle.replica).or_insert_with(|| {
                let stop = CancellationToken::new();
                (
                    stop.clone().drop_guard(),
                    tokio::spawn(Indexer::new(context, handle, &turns, stop).run()),
                )
            });
        }
        tokio::select! {
            Ok(()) = catalogue.changed() => {}
            _ = failure.changed() => {}
            () = sleep(LOOK_EVERY), if tasks.len() < wanted.len() => {}
        }
    }
}

/// The replicas of tables that this node should hold, each with its handle once it exists.
fn replicas_of_tables(
    context: &NodeContext,
    catalogue: &Catalogue,
) -> BTreeMap<ReplicaId, Option<Arc<ReplicaHandle>>> {
    let tables = catalogue.topics().filter(|topic| topic.settings.partitioner().is_some());
    let here =
        tables.flat_map(|table| catalogue.partitions_of(table.topic)).filter_map(|partition| {
            let replica =
                *partition.holders.iter().find(|replica| replica.node() == context.node_id())?;
            Some((
                replica,
                context.replicas.get(partition.log).filter(|handle| handle.replica == replica),
            ))
        });
    here.collect()
}
