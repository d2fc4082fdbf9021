//! The keys and values of transactional ids. The values are protobuf ([`IdValue`]).
//!
//! | key | when |
//! |---|---|
//! | `open/` and the id | while a transaction is open or ending; it overrides the other key |
//! | `txn/` and the id | otherwise |
//!
//! So a new coordinator loads only the first kind, and each change of an id is one change of a key.

use super::id::{Ending, Id, Last, Transaction};
use super::{Described, Target};
use crate::changes::Change;
use crate::machine::{Now, StateView};
use bytes::Bytes;
use dlog_core::limits::MIB;
use dlog_core::transaction::{Marker, ProducerEpoch};
use dlog_core::{PartitionIndex, TopicId};
use prost::Message as _;
use std::time::Duration;

const BUSY: &[u8] = b"open/";
const IDLE: &[u8] = b"txn/";
/// How long an idle id is kept.
pub const IDLE_KEPT: Duration = Duration::from_secs(7 * 24 * 3600);
/// Beyond this size of a log's idle ids, the oldest go earlier. Some programs make one for each
/// checkpoint.
const IDLE_BYTES_MAX: usize = 64 * MIB;

#[derive(Clone, PartialEq, prost::Message)]
struct IdValue {
    #[prost(message, optional, tag = "1")]
    producer: Option<ProducerValue>,
    #[prost(uint64, tag = "2")]
    timeout_ms: u64,
    #[prost(uint64, tag = "3")]
    number: u64,
    #[prost(message, optional, tag = "4")]
    replaced: Option<ProducerValue>,
    #[prost(message, optional, tag = "5")]
    last: Option<LastValue>,
    #[prost(message, optional, tag = "6")]
    open: Option<TransactionValue>,
    #[prost(message, optional, tag = "7")]
    ending: Option<EndingValue>,
    #[prost(int64, tag = "8")]
    used_ms: i64,
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
struct ProducerValue {
    #[prost(int64, tag = "1")]
    id: i64,
    #[prost(int32, tag = "2")]
    epoch: i32,
}

#[derive(Clone, PartialEq, prost::Message)]
struct LastValue {
    #[prost(message, optional, tag = "1")]
    producer: Option<ProducerValue>,
    #[prost(bool, tag = "2")]
    commits: bool,
    #[prost(bool, tag = "3")]
    is_forced: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
struct TransactionValue {
    #[prost(int64, tag = "1")]
    began_ms: i64,
    /// The topic id of each partition, and below its index.
    #[prost(uint64, repeated, tag = "2")]
    topics: Vec<u64>,
    #[prost(uint32, repeated, tag = "3")]
    partitions: Vec<u32>,
    #[prost(string, repeated, tag = "4")]
    groups: Vec<String>,
    /// Earlier versions ignore it, and drop it when they write.
    #[prost(int64, optional, tag = "5")]
    deadline_ms: Option<i64>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct EndingValue {
    #[prost(message, optional, tag = "1")]
    transaction: Option<TransactionValue>,
    #[prost(message, optional, tag = "2")]
    producer: Option<ProducerValue>,
    #[prost(uint64, tag = "3")]
    number: u64,
    #[prost(bool, tag = "4")]
    commits: bool,
    #[prost(int64, tag = "5")]
    decided_ms: i64,
}

fn key(prefix: &[u8], name: &str) -> Vec<u8> {
    [prefix, name.as_bytes()].concat()
}

/// The changes that store an id. If only the first is committed, the old state still counts.
pub(super) fn changes(name: &str, id: &Id) -> Vec<Change> {
    if id.is_idle() {
        vec![(key(IDLE, name), Some(encode(id))), (key(BUSY, name), None)]
    } else {
        vec![(key(BUSY, name), Some(encode(id)))]
    }
}

/// The ids with a transaction that is open or ending.
pub(super) fn load_busy(state: &impl StateView) -> Result<Vec<(String, Id)>, String> {
    let read = |(key, value): (Bytes, Bytes)| {
        let name = String::from_utf8_lossy(&key[BUSY.len()..]).into_owned();
        let id = decode(&value).ok_or_else(|| format!("transactional id {name}"))?;
        Ok((name, id))
    };
    state.scan(BUSY).into_iter().map(read).collect()
}

/// An id that isn't in memory.
pub(super) fn idle_id(state: &impl StateView, name: &str) -> Option<Id> {
    decode(&state.get(&key(IDLE, name))?)
}

/// The change that deletes an idle id, unless it was used after `used_ms`. An id whose last use
/// lies in the future stays, and counts as used now.
pub(super) fn forget(state: &impl StateView, name: &str, used_ms: i64, now: Now) -> Option<Change> {
    let id = idle_id(state, name).filter(|id| id.used_ms == used_ms && now.is_wall_trusted())?;
    Some((
        key(IDLE, name),
        (used_ms > now.wall_ms()).then(|| encode(&Id { used_ms: now.wall_ms(), ..id })),
    ))
}

pub(super) fn all_idle(state: &impl StateView) -> impl Iterator<Item = (String, Id, usize)> {
    state.scan(IDLE).into_iter().filter_map(|(key, value)| {
        Some((
            str::from_utf8(&key[IDLE.len()..]).ok()?.to_owned(),
            decode(&value)?,
            key.len() + value.len(),
        ))
    })
}

/// The ids as of the last time that each was idle. [`super::Request::List`] has the newer states.
/// There may be very many, so call it outside the coordinator's task.
pub fn idle(state: &impl StateView) -> Vec<Described> {
    all_idle(state).map(|(name, id, _)| describe(&name, &id)).collect()
}

/// The ids whose transaction is open or ending, or has ended within the last second.
pub fn busy(state: &impl StateView) -> Vec<Described> {
    load_busy(state).unwrap_or_default().iter().map(|(name, id)| describe(name, id)).collect()
}

/// The ids for [`super::Request::Forget`]. Call it outside the coordinator's task.
pub fn expired(state: &impl StateView, wall_ms: i64) -> Vec<(String, i64)> {
    let mut ids: Vec<_> =
        all_idle(state).map(|(name, id, bytes)| (id.used_ms, name, bytes)).collect();
    ids.sort_unstable_by_key(|(used_ms, ..)| std::cmp::Reverse(*used_ms));
    let mut kept = 0;
    ids.retain(|(used_ms, _, bytes)| {
        kept += bytes;
        // An id that is used while this runs lies a little in the future, and must not be named.
        let kept_ms = IDLE_KEPT.as_millis() as i64;
        kept > IDLE_BYTES_MAX || !(-kept_ms..kept_ms).contains(&wall_ms.saturating_sub(*used_ms))
    });
    ids.into_iter().map(|(used_ms, name, _)| (name, used_ms)).collect()
}

pub(super) fn describe(name: &str, id: &Id) -> Described {
    let transaction = id.ending.as_ref().map(|ending| &ending.transaction).or(id.open.as_ref());
    let mut partitions = Vec::new();
    let mut groups = Vec::new();
    for target in transaction.iter().flat_map(|transaction| &transaction.targets) {
        match target {
            Target::Partition(partition) => partitions.push(*partition),
            Target::Group(group) => groups.push(group.clone()),
        }
    }
    Described {
        id: name.to_owned(),
        producer: id.producer,
        state: id.state(),
        began_ms: transaction.map(|transaction| transaction.began_ms),
        decided_ms: id.ending.as_ref().map(|ending| ending.decided_ms),
        timeout: id.timeout,
        partitions,
        groups,
    }
}

fn encode(id: &Id) -> Vec<u8> {
    let producer =
        |ProducerEpoch { id, epoch }| Some(ProducerValue { id: id.0, epoch: epoch.into() });
    let transaction = |transaction: &Transaction| {
        let Transaction { began_ms, deadline_ms, .. } = *transaction;
        let mut value = TransactionValue { began_ms, deadline_ms, ..TransactionValue::default() };
        for target in &transaction.targets {
            match target {
                Target::Partition((topic, partition)) => {
                    value.topics.push(topic.0);
                    value.partitions.push(partition.0);
                }
                Target::Group(group) => value.groups.push(group.clone()),
            }
        }
        value
    };
    let value = IdValue {
        producer: producer(id.producer),
        timeout_ms: id.timeout.as_millis() as u64,
        number: id.number,
        replaced: id.replaced.and_then(producer),
        last: id.last.map(|last| LastValue {
            producer: producer(last.producer),
            commits: last.commits,
            is_forced: last.is_forced,
        }),
        open: id.open.as_ref().map(transaction),
        ending: id.ending.as_ref().map(|ending| EndingValue {
            transaction: Some(transaction(&ending.transaction)),
            producer: producer(ending.marker.producer),
            number: ending.marker.number,
            commits: ending.marker.commits,
            decided_ms: ending.decided_ms,
        }),
        used_ms: id.used_ms,
    };
    value.encode_to_vec()
}

fn decode(bytes: &[u8]) -> Option<Id> {
    let producer = |value: Option<ProducerValue>| {
        value.and_then(|value| ProducerEpoch::checked(value.id, value.epoch))
    };
    let transaction = |value: TransactionValue| {
        let partitions = value
            .topics
            .into_iter()
            .map(TopicId)
            .zip(value.partitions.into_iter().map(PartitionIndex));
        let targets = partitions
            .map(Target::Partition)
            .chain(value.groups.into_iter().map(Target::Group))
            .collect();
        Transaction { began_ms: value.began_ms, deadline_ms: value.deadline_ms, targets }
    };
    let ending = |value: EndingValue| {
        let marker = Marker {
            producer: producer(value.producer)?,
            number: value.number,
            commits: value.commits,
        };
        Some(Ending {
            transaction: transaction(value.transaction?),
            marker,
            decided_ms: value.decided_ms,
        })
    };
    let last = |LastValue { producer: of, commits, is_forced }| {
        Some(Last { producer: producer(of)?, commits, is_forced })
    };
    let value = IdValue::decode(bytes).ok()?;
    Some(Id {
        producer: producer(value.producer)?,
        timeout: Duration::from_millis(value.timeout_ms),
        number: value.number,
        replaced: producer(value.replaced),
        last: value.last.and_then(last),
        open: value.open.map(transaction),
        ending: value.ending.map_or(Some(None), |value| ending(value).map(Some))?,
        used_ms: value.used_ms,
    })
}
