//! The keys and values of queues. The values are protobuf.
//!
//! | key | value |
//! |---|---|
//! | `queue/` and the name | [`QueueValue`] |
//! | `next/`, and then as `position/` | [`NextValue`] |
//! | `run/`, the same, and the run's first offset (u64 BE) | [`RunValue`] |
//! | `dead/`, and then as `run/`; from level 7 on | [`RangeValue`] |
//! | `letters/`, and then as `run/`, of a dead-letter topic; from level 8 on | [`LettersValue`] |
//! | `tail/`, and then as `next/`, of a dead-letter topic; from level 8 on | [`TailValue`] |
//! | `death/`, the name as in `position/`, and a number (u64 BE); from level 8 on | [`Failure`] |
//! | `dropped/` and the name; from level 8 on | [`Dropped`] |
//! | `hurried/`, and then as `run/`; from level 10 on | [`RangeValue`] |
//! | `failure/`, and then as `death/`; from level 10 on | [`Failure`] |
//! | `preset/` and the name; from level 7 on | [`QueueValue`] without topics |

use super::exchange::{Setter, Span};
use super::request::Definition;
use crate::machine::StateView;
use crate::request::Partition;
use crate::state::{OFFSETS, offset_key, offsets_prefix, partition_of, split_name};
use dlog_core::queue::Settings;
use dlog_core::{AgreedTime, TimestampMs};
use prost::Message as _;
use std::collections::BTreeMap;
use std::time::Duration;

const QUEUES: &[u8] = b"queue/";
pub(super) const PRESETS: &[u8] = b"preset/";
pub(super) const NEXTS: &[u8] = b"next/";
pub(super) const RUNS: &[u8] = b"run/";
pub(super) const DEAD: &[u8] = b"dead/";
pub(super) const LETTERS: &[u8] = b"letters/";
pub(super) const TAILS: &[u8] = b"tail/";
pub(super) const DEATHS: &[u8] = b"death/";
pub(super) const FAILURES: &[u8] = b"failure/";
pub(super) const HURRIED: &[u8] = b"hurried/";
pub(super) const DROPPED: &[u8] = b"dropped/";

#[derive(Clone, PartialEq, prost::Message)]
struct QueueValue {
    #[prost(string, repeated, tag = "1")]
    topics: Vec<String>,
    #[prost(btree_map = "string, string", tag = "2")]
    settings: BTreeMap<String, String>,
    #[prost(message, required, tag = "3")]
    setter: Setter,
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(super) struct NextValue {
    /// The first offset that was never handed out.
    #[prost(uint64, tag = "1")]
    pub(super) next: u64,
    #[prost(uint64, tag = "2")]
    pub(super) dead: u64,
    #[prost(uint64, tag = "3")]
    pub(super) lost: u64,
    #[prost(int64, tag = "4")]
    pub(super) lost_ms: i64,
    /// Dead jobs that were neither copied nor kept, or whose records were deleted since.
    #[prost(uint64, tag = "5")]
    pub(super) dropped: u64,
    #[prost(int64, tag = "6")]
    pub(super) dropped_ms: i64,
    /// The jobs that were taken out of `dead` again.
    #[prost(uint64, tag = "7")]
    pub(super) revived: u64,
    /// From this offset on, the jobs are as a restore has left them. Level 10.
    #[prost(uint64, optional, tag = "8")]
    pub(super) restored_from: Option<u64>,
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(super) struct LettersValue {
    #[prost(uint64, tag = "1")]
    pub(super) length: u64,
    #[prost(message, optional, tag = "2")]
    pub(super) jobs: Option<Span>,
    #[prost(bool, tag = "3")]
    pub(super) is_counted: bool,
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(super) struct TailValue {
    #[prost(uint64, tag = "1")]
    pub(super) first: u64,
    /// Whether each letter that was finished has been remembered since `first` last moved.
    #[prost(bool, tag = "2")]
    pub(super) is_complete: bool,
    /// Whether a letter was remembered or settled here. Counting doesn't set it.
    #[prost(bool, tag = "3")]
    pub(super) has_history: bool,
}

/// The dropped dead jobs that no partition counts: those of deleted topics, and of counted letters.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct Dropped {
    #[prost(uint64, tag = "1")]
    pub count: u64,
    /// When it last grew.
    #[prost(int64, tag = "2")]
    pub at_ms: i64,
}

/// Jobs that have failed or died together.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Failure {
    #[prost(message, required, tag = "1")]
    pub jobs: Span,
    #[prost(uint32, tag = "2")]
    pub deliveries: u32,
    #[prost(string, tag = "3")]
    pub reason: String,
    #[prost(int64, tag = "4")]
    pub at_ms: i64,
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(super) struct RangeValue {
    #[prost(uint64, tag = "1")]
    pub(super) length: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct RunValue {
    #[prost(uint64, tag = "1")]
    pub(super) length: u64,
    #[prost(uint32, tag = "2")]
    pub(super) deliveries: u32,
    #[prost(oneof = "RunState", tags = "3, 4, 5")]
    pub(super) state: Option<RunState>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
pub(super) enum RunState {
    #[prost(message, tag = "3")]
    /// It is boxed, since nearly all runs of a large queue wait.
    Locked(Box<Held>),
    #[prost(message, tag = "4")]
    Waiting(Delay),
    /// With the reason.
    #[prost(string, tag = "5")]
    Dying(String),
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(super) struct Held {
    #[prost(fixed64, tag = "1")]
    pub(super) holder: u64,
    #[prost(fixed32, tag = "2")]
    pub(super) round: u32,
    /// The wall time at which a long lock ends. Level 8.
    #[prost(int64, optional, tag = "3")]
    pub(super) until_ms: Option<i64>,
    /// At most so much is left of a lock that was not renewed since a coordinator took it over.
    /// Level 10.
    #[prost(uint64, optional, tag = "4")]
    pub(super) rest_ms: Option<u64>,
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct Delay {
    /// The agreed time at which it ends, or the maximum if there was none. Version 0.8 would take
    /// an absent time for the past.
    #[prost(int64, tag = "1")]
    pub until_ms: i64,
    /// Its length, which bounds the rest.
    #[prost(uint64, tag = "2")]
    pub length_ms: u64,
}

impl Delay {
    /// A delay that begins now.
    pub(super) fn new(now: Option<AgreedTime>, length: Duration) -> Delay {
        let until_ms = now.map_or(i64::MAX, |now| now.plus(length).0);
        Delay { until_ms, length_ms: length.as_millis() as u64 }
    }

    pub(super) fn has_end(self) -> bool {
        self.until_ms != i64::MAX
    }

    /// Without an agreed time, at its beginning or now, it is the whole length.
    pub(super) fn rest(self, now: Option<AgreedTime>) -> Duration {
        let length = Duration::from_millis(self.length_ms);
        now.map_or(length, |now| now.until(TimestampMs(self.until_ms)).min(length))
    }
}

pub(super) fn queue_key(queue: &str) -> Vec<u8> {
    [QUEUES, queue.as_bytes()].concat()
}

pub(super) fn dropped_key(queue: &str) -> Vec<u8> {
    [DROPPED, queue.as_bytes()].concat()
}

pub(super) fn preset_key(name: &str) -> Vec<u8> {
    [PRESETS, name.as_bytes()].concat()
}

pub(super) fn next_key(queue: &str, partition: Partition) -> Vec<u8> {
    [NEXTS, &offset_key(queue, partition)[OFFSETS.len()..]].concat()
}

pub(super) fn run_key(queue: &str, partition: Partition, first: u64) -> Vec<u8> {
    range_key(RUNS, queue, partition, first)
}

pub(super) fn letters_key(queue: &str, partition: Partition, first: u64) -> Vec<u8> {
    range_key(LETTERS, queue, partition, first)
}

pub(super) fn range_key(prefix: &[u8], queue: &str, partition: Partition, first: u64) -> Vec<u8> {
    [prefix, &offset_key(queue, partition)[OFFSETS.len()..], &first.to_be_bytes()].concat()
}

pub(super) fn tail_key(queue: &str, partition: Partition) -> Vec<u8> {
    [TAILS, &offset_key(queue, partition)[OFFSETS.len()..]].concat()
}

pub(super) fn failure_key(prefix: &[u8], queue: &str, number: u64) -> Vec<u8> {
    [prefix, &offsets_prefix(queue)[OFFSETS.len()..], &number.to_be_bytes()].concat()
}

pub(super) fn failure_of<'a>(prefix: &[u8], key: &'a [u8]) -> Option<(&'a str, u64)> {
    let (queue, number) = split_name(key.strip_prefix(prefix)?)?;
    Some((queue, u64::from_be_bytes(number.try_into().ok()?)))
}

/// The queue and the partition in a key that begins with [`NEXTS`] or [`TAILS`].
pub(super) fn next_of<'a>(prefix: &[u8], key: &'a [u8]) -> Option<(&'a str, Partition)> {
    let (queue, rest) = split_name(key.strip_prefix(prefix)?)?;
    Some((queue, partition_of(rest)?))
}

/// Reads the queue, the partition and the first offset from a [`range_key`].
pub(super) fn range_of<'a>(prefix: &[u8], key: &'a [u8]) -> Option<(&'a str, Partition, u64)> {
    let (queue, rest) = split_name(key.strip_prefix(prefix)?)?;
    let (rest, first) = rest.split_last_chunk()?;
    Some((queue, partition_of(rest)?, u64::from_be_bytes(*first)))
}

pub(super) fn encode(Definition { topics, own, setter, .. }: Definition) -> Vec<u8> {
    QueueValue { topics: topics.into_iter().collect(), settings: own, setter }.encode_to_vec()
}

/// All queues in a coordinator's state, by name.
///
/// # Errors
/// Names a queue that can't be decoded, since another version of dlog wrote it.
pub fn definitions(state: &impl StateView) -> Result<BTreeMap<String, Definition>, String> {
    definitions_under(QUEUES, state)
}

pub(super) fn definitions_under(
    prefix: &[u8],
    state: &impl StateView,
) -> Result<BTreeMap<String, Definition>, String> {
    let decode = |(key, value): (bytes::Bytes, bytes::Bytes)| {
        let name = String::from_utf8_lossy(&key[prefix.len()..]).into_owned();
        let value = QueueValue::decode(value).map_err(|error| format!("{name}: {error}"))?;
        let settings =
            Settings::parse(&value.settings).map_err(|error| format!("{name}: {error}"))?;
        let topics = value.topics.into_iter().collect();
        Ok((name, Definition { topics, own: value.settings, settings, setter: value.setter }))
    };
    state.scan(prefix).into_iter().map(decode).collect()
}
