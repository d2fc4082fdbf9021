//! Reads a table from the index of this node's replica.

mod append_if;
mod registry_audit;

pub use append_if::append_if;

use super::admin::barrier;
use super::lookup;
use crate::state::context::NodeContext;
use bytes::{Bytes, BytesMut};
use dlog_core::error::{ErrorCode, ErrorDetail, Outcome, Stage};
use dlog_core::limits::{KIB, MIB};
use dlog_core::table::{self, KeyRule, PAGE_ENTRIES_MAX};
use dlog_core::{Offset, PartitionIndex};
use dlog_node_runtime::auth::{Caller, Direction, Operation};
use dlog_node_runtime::base::errors::invalid_argument;
use dlog_node_runtime::shard::replicas::ReplicaHandle;
use dlog_protocol::TopicRef;
use dlog_protocol::v1::{
    GetKeyRequest, GetKeyResponse, KeyEntry, ListKeysRequest, ListKeysResponse,
};
use dlog_storage::StorageError;
use dlog_storage::state_store::key_index::IndexView;
use prost::Message;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

const WAIT_MS_DEFAULT: u32 = 5_000;
const WAIT_MS_MAX: u32 = 30_000;
const CATALOGUE_TIMEOUT: Duration = Duration::from_secs(2);
const PAGE_BYTES_MAX: u32 = MIB as u32;
/// The keys and values of a page share allocations of this size.
const CHUNK_BYTES: usize = 32 * KIB;
/// The most bytes that are read for a page without values.
const SCANNED_BYTES_MAX: usize = 16 * MIB;

/// The end of the wait that a request allows.
pub fn deadline(timeout_ms: u32) -> Instant {
    Instant::now()
        + Duration::from_millis(
            if timeout_ms == 0 { WAIT_MS_DEFAULT } else { timeout_ms.min(WAIT_MS_MAX) }.into(),
        )
}

/// # Errors
/// If the topic is no table or has no replica here; `not_yet_available` at the deadline.
pub async fn get(
    context: &NodeContext,
    caller: &Caller,
    request: GetKeyRequest,
) -> Result<GetKeyResponse, ErrorDetail> {
    let deadline = deadline(request.timeout_ms);
    let key = request.key;
    let partition = |rule: KeyRule| rule.partitioner.partition(&key, rule.partitions);
    let (replica, rule) = find(context, caller, &request.topic.try_into()?, partition).await?;
    table::check_key(&key).map_err(invalid_argument)?;
    let end = end_of_read(caller, &replica, request.committed, deadline).await?;
    let (entry, _) =
        look(context, &replica, end, deadline, move |view| entry_of(view, &key)).await?;
    caller.charge(Direction::Consume, entry.as_ref().map_or(0, Message::encoded_len));
    Ok(GetKeyResponse { partition: rule.partition, entry })
}

/// # Errors
/// As [`get`].
pub async fn list(
    context: &NodeContext,
    caller: &Caller,
    mut request: ListKeysRequest,
) -> Result<ListKeysResponse, ErrorDetail> {
    let deadline = deadline(request.timeout_ms);
    let topic = request.topic.take().try_into()?;
    let (replica, rule) = find(context, caller, &topic, |_| request.partition).await?;
    table::check_prefix(&request.prefix).map_err(invalid_argument)?;
    let end = end_of_read(caller, &replica, request.committed, deadline).await?;
    let (page, indexed_to) =
        look(context, &replica, end, deadline, move |view| page_of(view, &request, rule)).await?;
    caller.charge(Direction::Consume, page.encoded_len());
    Ok(ListKeysResponse { indexed_to: indexed_to.0, ..page })
}

/// The replica of a table that the caller may read.
async fn find(
    context: &NodeContext,
    caller: &Caller,
    topic: &TopicRef,
    partition: impl FnOnce(KeyRule) -> u32,
) -> Result<(Arc<ReplicaHandle>, KeyRule), ErrorDetail> {
    if lookup::topic_for(caller, Operation::Read, &context.catalogue(), topic)?
        .settings
        .partitioner()
        .is_none()
    {
        // Another node may have converted the topic a moment ago.
        barrier(context, CATALOGUE_TIMEOUT).await.map_err(rejected)?;
    }
    let catalogue = context.catalogue();
    let topic = lookup::topic(&catalogue, topic)?;
    let rule = lookup::key_rule(topic, PartitionIndex(0));
    let rule = rule.ok_or_else(|| table::not_a_table(topic.name.as_str(), Stage::Service))?;
    let rule = KeyRule { partition: partition(rule), ..rule };
    Ok((
        context
            .replica(lookup::partition(&catalogue, topic, PartitionIndex(rule.partition))?.log)?,
        rule,
    ))
}

/// The error of a step that changes nothing.
fn rejected(error: ErrorDetail) -> ErrorDetail {
    ErrorDetail { outcome: Outcome::Rejected, ..error }
}

/// The offset that the index must cover for a read.
async fn end_of_read(
    caller: &Caller,
    replica: &ReplicaHandle,
    is_committed: bool,
    deadline: Instant,
) -> Result<Offset, ErrorDetail> {
    caller.check_quota(Direction::Consume)?;
    if is_committed {
        Ok(replica.progress().last_stable())
    } else {
        replica.shared_read_index(deadline).await.map_err(rejected)
    }
}

/// Reads the index once it covers `end`. Also returns how far it went at that moment.
async fn look<T: Send + 'static>(
    context: &NodeContext,
    replica: &ReplicaHandle,
    end: Offset,
    deadline: Instant,
    read: impl Fn(&IndexView<'_>) -> Result<T, StorageError> + Clone + Send + 'static,
) -> Result<(T, Offset), ErrorDetail> {
    let id = replica.replica;
    let mut indexed = replica.indexed.subscribe();
    loop {
        if indexed.borrow_and_update().is_some_and(|coverage| coverage.covers(end)) {
            let read = read.clone();
            let _permit = context.memory().reads.acquire().await;
            let found = context.tables.with(move |index| {
                let view = index.view(id);
                // The index may have begun again since.
                let coverage = view.coverage()?.filter(|coverage| coverage.covers(end));
                coverage.map(|coverage| Ok((read(&view)?, coverage.indexed_to))).transpose()
            });
            if let Some(found) = found.await.flatten() {
                return Ok(found);
            }
        }
        let is_hopeless = replica.is_gone() || context.tables.trouble().is_some();
        if is_hopeless || timeout_at(deadline, indexed.changed()).await.is_err() {
            return Err(not_yet(context, replica, end));
        }
    }
}

fn not_yet(context: &NodeContext, replica: &ReplicaHandle, end: Offset) -> ErrorDetail {
    let indexed_to = replica.indexed.borrow().map_or(Offset::ZERO, |coverage| coverage.indexed_to);
    let is_full = context.shards.iter().any(|shard| shard.disk_health.state().space.is_full());
    let text = match (
        replica.progress().open_from.filter(|open_from| *open_from < end),
        context.tables.trouble(),
    ) {
        (Some(from), _) => {
            format!(
                "an open transaction holds back the table from offset {from} on; see `dlog \
                 transaction list`"
            )
        }
        (_, Some(_)) => "this node's index has failed; see `dlog cluster health`".to_owned(),
        _ => {
            let next = if is_full {
                "its disk is full, so it may need free space"
            } else {
                "try again in a moment"
            };
            format!("this replica's index has reached offset {indexed_to} of {end}; {next}")
        }
    };
    ErrorDetail::rejected(ErrorCode::NotYetAvailable, Stage::Storage, text)
}

fn entry_of(view: &IndexView<'_>, key: &Bytes) -> Result<Option<KeyEntry>, StorageError> {
    view.get(key, |stored| Some(KeyEntry { key: key.clone(), ..KeyEntry::decode(stored).ok()? }))
}

fn page_of(
    view: &IndexView<'_>,
    request: &ListKeysRequest,
    rule: KeyRule,
) -> Result<ListKeysResponse, StorageError> {
    let at_most = |asked: u32, max: u32| if asked == 0 { max } else { asked.min(max) } as usize;
    let limit = at_most(request.limit, PAGE_ENTRIES_MAX);
    let bytes_max = at_most(request.max_bytes, PAGE_BYTES_MAX);
    let mut page = ListKeysResponse::default();
    let mut chunk = BytesMut::with_capacity(CHUNK_BYTES);
    let mut copy = |bytes: &[u8]| {
        chunk.extend_from_slice(bytes);
        chunk.split().freeze()
    };
    let mut last = Vec::new();
    let mut bytes = 0;
    let mut scanned = 0;
    view.scan(&request.prefix, &request.after, |key, stored| {
        let size = key.len() + if request.values { stored.len() } else { 0 };
        if page.entries.len() >= limit
            || (bytes > 0 && bytes + size > bytes_max)
            || scanned >= SCANNED_BYTES_MAX
        {
            page.next = Some(copy(&last));
            return Some(false);
        }
        key.clone_into(&mut last);
        scanned += key.len() + stored.len();
        if rule.takes(key) {
            let entry = if request.values {
                KeyEntry::decode(copy(stored)).ok()?
            } else {
                let entry = KeyEntry::decode(stored).ok()?;
                KeyEntry { value: Bytes::new(), headers: Vec::new(), ..entry }
            };
            page.entries.push(KeyEntry { key: copy(key), ..entry });
            bytes += size;
        } else {
            page.misplaced += 1;
        }
        Some(true)
    })?;
    Ok(page)
}
