//! [`Metrics`]: a node's counters and histograms. The threads that do the work write them, and
//! `/metrics` reads them.
//!
//! Writing is a few relaxed atomic additions for each batch, journal group or connection, never for
//! a record, and never a lock. States (leaders, offsets, queues, sizes) are not counted here: the
//! page reads them when it is requested.

pub mod connections;
pub mod families;
pub mod histogram;
pub mod kafka;
pub mod process;
pub mod recent;
pub mod render;
pub mod tier;

use crate::connections::ConnectionStats;
use dlog_core::TimestampMs;
use dlog_core::error::ErrorCode;
use dlog_protocol::Acks;
use dlog_protocol::v1::RecentStall;
use dlog_shard::Work;
use histogram::Histogram;
use kafka::KafkaStats;
use recent::Recent;
use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;
use tier::TierStats;
use tokio::sync::Semaphore;

/// How many of its last stalls a node remembers.
const RECENT_STALLS_MAX: usize = 100;

/// A number that only grows.
#[derive(Debug, Default)]
pub struct Count(AtomicU64);

impl Count {
    pub fn add(&self, more: u64) {
        self.0.fetch_add(more, Ordering::Relaxed);
    }

    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// Records on their way in or out.
#[derive(Debug, Default)]
pub struct Traffic {
    pub batches: Count,
    pub records: Count,
    /// Bytes of the batches, as sent.
    pub bytes: Count,
}

impl Traffic {
    /// Adds to all three.
    pub fn add(&self, batches: u64, records: u64, bytes: u64) {
        self.batches.add(batches);
        self.records.add(records);
        self.bytes.add(bytes);
    }
}

/// The connections of each listener.
#[derive(Debug, Default)]
pub struct ConnectionCounts {
    pub client: Arc<ConnectionStats>,
    pub peer: Arc<ConnectionStats>,
    pub ops: Arc<ConnectionStats>,
}

/// What was in progress during a stall, as the labels of its metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Stall {
    /// The committer's work, or why a thread didn't run, such as `processor`.
    pub cause: &'static str,
    /// The flusher's work on the same disk, or `nothing`.
    pub beside: &'static str,
}

/// What one node counts. Several nodes may live in one process, each with its own.
#[derive(Debug)]
pub struct Metrics {
    /// From a batch's arrival to its ack, by what was asked for: quorum, leader, all.
    ack: [Histogram; 3],
    /// From a replicator's write request until the write is durable on this node's disk.
    pub append: Histogram,
    /// Write and fdatasync of one journal group.
    pub journal_sync: Histogram,
    /// Bytes of one journal group.
    pub group_bytes: Histogram,
    /// Writes in one journal group.
    pub group_writes: Histogram,
    /// Acked batches.
    pub produced: Traffic,
    /// Records that the logs of all replicas here have got.
    pub appended_records: Count,
    /// Acked batches that were retries of batches in the log.
    pub duplicates: Count,
    /// Batches sent to readers.
    pub consumed: Traffic,
    /// Elections that replicas here began.
    pub elections_started: Count,
    /// Elections that replicas here won.
    pub elections_won: Count,
    /// Times that a replica here saw another leader than before.
    pub leader_changes: Count,
    /// Ranges of frames that were found damaged.
    pub faults_found: Count,
    /// Those that were repaired with other replicas' frames.
    pub faults_repaired: Count,
    /// Passes of compaction that leaders here have finished.
    pub compaction_passes: Count,
    /// Bytes of the chunks that they have committed.
    pub compaction_copied_bytes: Count,
    /// Transactions that coordinators here have decided, by `dlog_groups::message::Decision`.
    pub transactions: [Count; 3],
    /// Bytes that the scrub read.
    pub scrub_bytes: Count,
    /// Times that the scrub has read everything.
    pub scrub_passes: Count,
    /// Ranges of logs that were compared with another replica's.
    pub compared_ranges: Count,
    pub connections: ConnectionCounts,
    /// Kafka's clients.
    pub kafka: KafkaStats,
    /// Requests to the store of tiered storage.
    pub tier: TierStats,
    /// The last hour.
    pub recent: Recent,
    /// The permits for consume streams. Set once clients are served.
    pub consumers: OnceLock<Arc<Semaphore>>,
    errors: Vec<Count>,
    /// A lock costs nothing here: a shard stalls at most ten times a second.
    stalls: Mutex<BTreeMap<Stall, u64>>,
    recent_stalls: Mutex<VecDeque<RecentStall>>,
}

impl Default for Metrics {
    fn default() -> Metrics {
        Metrics::new(KafkaStats::default())
    }
}

impl Metrics {
    pub fn new(kafka: KafkaStats) -> Metrics {
        Metrics {
            ack: std::array::from_fn(|_| Histogram::of_durations()),
            append: Histogram::of_durations(),
            journal_sync: Histogram::of_durations(),
            group_bytes: Histogram::new(families::GROUP_BYTES_BOUNDS),
            group_writes: Histogram::new(families::GROUP_WRITES_BOUNDS),
            produced: Traffic::default(),
            appended_records: Count::default(),
            duplicates: Count::default(),
            consumed: Traffic::default(),
            elections_started: Count::default(),
            elections_won: Count::default(),
            leader_changes: Count::default(),
            faults_found: Count::default(),
            faults_repaired: Count::default(),
            transactions: Default::default(),
            scrub_bytes: Count::default(),
            scrub_passes: Count::default(),
            compaction_passes: Count::default(),
            compaction_copied_bytes: Count::default(),
            compared_ranges: Count::default(),
            connections: ConnectionCounts::default(),
            kafka,
            tier: TierStats::default(),
            recent: Recent::default(),
            consumers: OnceLock::new(),
            // One series is always there, so that a query finds the metric.
            stalls: Mutex::new(
                [(Stall { cause: Work::JournalSync.name(), beside: "nothing" }, 0)].into(),
            ),
            recent_stalls: Mutex::default(),
            errors: ErrorCode::ALL.iter().map(|_| Count::default()).collect(),
        }
    }
}

/// The levels of acks, as metrics name them.
pub const ACKS: [(Acks, &str); 3] =
    [(Acks::Quorum, "quorum"), (Acks::Leader, "leader"), (Acks::All, "all")];

impl Metrics {
    /// Counts an acked batch.
    pub fn acked(&self, acks: Acks, took: Duration, records: u64, bytes: u64, duplicate: bool) {
        self.ack(acks).observe_duration(took);
        self.produced.add(1, records, bytes);
        if duplicate {
            self.duplicates.add(1);
        }
    }

    /// The latencies of one level of acks.
    pub fn ack(&self, acks: Acks) -> &Histogram {
        &self.ack[ACKS.iter().position(|(known, _)| *known == acks).unwrap_or(0)]
    }

    /// Counts and remembers a stall that has just ended.
    pub fn stalled(&self, stall: Stall, took: Duration, now: TimestampMs) {
        *self.stalls.lock().expect("no holder panics").entry(stall).or_default() += 1;
        let mut recent = self.recent_stalls.lock().expect("no holder panics");
        if recent.len() == RECENT_STALLS_MAX {
            recent.pop_front();
        }
        recent.push_back(RecentStall {
            ended_at_ms: now.0,
            duration_ms: took.as_millis() as u64,
            cause: stall.cause.to_owned(),
            beside: stall.beside.to_owned(),
        });
    }

    /// The last stalls, oldest first.
    pub fn recent_stalls(&self) -> Vec<RecentStall> {
        self.recent_stalls.lock().expect("no holder panics").iter().cloned().collect()
    }

    /// How many stalls of each kind there were.
    pub fn stalls(&self) -> BTreeMap<Stall, u64> {
        self.stalls.lock().expect("no holder panics").clone()
    }

    /// Counts an error that a client gets.
    pub fn error(&self, code: ErrorCode) {
        if let Some(at) = ErrorCode::ALL.iter().position(|known| *known == code) {
            self.errors[at].add(1);
        }
    }

    /// How often clients got each error.
    pub fn errors(&self) -> impl Iterator<Item = (ErrorCode, u64)> {
        ErrorCode::ALL.iter().copied().zip(self.errors.iter().map(Count::get))
    }
}
