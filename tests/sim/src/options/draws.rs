//! Draws the parts of a run's options.

use super::{CompactionOptions, Fault, NetworkOptions, StoreFaults, TieringOptions, TopicOptions};
use dlog_consensus::ReplicaOptions;
use dlog_storage::compaction::{CleanerOptions, CompactionSettings};
use dlog_storage::log::retention::RetentionLimits;
use dlog_storage::{
    DirectWriteOptions, JournalOptions, LogOptions, StateLogOptions, StateLogs, StoreOptions,
};
use std::time::Duration;

/// Mostly few partitions with three replicas.
pub(super) fn draw_topics(random: &mut fastrand::Rng, nodes: u32) -> Vec<TopicOptions> {
    let count = [1, 1, 2, 3][random.usize(0..4)];
    let most = [2, 2, 2, 2, 2, 5, 5, 16][random.usize(0..8)];
    let topic = |random: &mut fastrand::Rng| TopicOptions {
        partitions: random.u32(1..=most),
        replicas: [1, 3, 3, 3, 5][random.usize(0..5)].min(nodes),
    };
    (0..count).map(|_| topic(random)).collect()
}

pub(super) fn draw_faults(random: &mut fastrand::Rng) -> Vec<(Fault, u32)> {
    let weight =
        |random: &mut fastrand::Rng| if random.u8(0..5) < 2 { 0 } else { random.u32(1..=10) };
    let drawn = Fault::ALL.into_iter().map(|fault| (fault, weight(random)));
    let faults: Vec<(Fault, u32)> = drawn.filter(|(_, weight)| *weight > 0).collect();
    if faults.is_empty() { vec![(Fault::Kill, 1)] } else { faults }
}

pub(super) fn draw_network(random: &mut fastrand::Rng) -> NetworkOptions {
    let latency_us_min = random.u64(20..=300);
    NetworkOptions {
        latency_us_min,
        latency_us_max: latency_us_min + [100, 2_000, 20_000][random.usize(0..3)],
        lost_per_mille: [0, 5, 50][random.usize(0..3)],
        twice_per_mille: [0, 10, 100][random.usize(0..3)],
        late_per_mille: [0, 2, 20][random.usize(0..3)],
    }
}

/// Small files, so that a short run fills, checkpoints and reuses them.
pub(super) fn draw_store(random: &mut fastrand::Rng, value_bytes_max: usize) -> StoreOptions {
    let file_bytes =
        if value_bytes_max > 2_000 { 2 << 20 } else { [256 << 10, 512 << 10][random.usize(0..2)] };
    // A segment for every batch would be all names and no frames.
    let segment_bytes_min = 16 * value_bytes_max as u64;
    let mut options = StoreOptions {
        journal: JournalOptions {
            first_file_bytes: file_bytes,
            file_bytes,
            files_max: random.usize(4..=6),
            reserve_bytes: 32 << 10,
        },
        log: LogOptions {
            segment_bytes: [8 << 10, 64 << 10, 1 << 20][random.usize(0..3)].max(segment_bytes_min),
            index_interval_bytes: 1024,
        },
        tail_cache_bytes: [0, 16 << 10, 1 << 20][random.usize(0..3)],
        segment_unsynced_bytes: [4 << 10, u64::MAX][random.usize(0..2)],
        // Tables of a few producers stand in checkpoints, or in files of their own.
        checkpoint_table_bytes: [100, 16 << 10][random.usize(0..2)],
        state_logs: {
            let options = StateLogOptions {
                segment_bytes: [1 << 10, 4 << 10][random.usize(0..2)],
                kept_entries: random.u64(1..=40),
                kept_bytes: [2 << 10, 4 << 20][random.usize(0..2)],
            };
            StateLogs { group_zero: options, coordinators: options }
        },
        ..StoreOptions::default()
    };
    // A third sync what was written to longest ago. Not a draw of its own: older seeds go on to
    // draw what they drew.
    if options.state_logs.group_zero.kept_entries.is_multiple_of(3) {
        options.shard_unsynced_bytes = 16 << 10;
    }
    // Likewise half of them place what is large there.
    if options.state_logs.group_zero.kept_entries.is_multiple_of(2) {
        options.direct_write = DirectWriteOptions {
            write_bytes: value_bytes_max.min(1000),
            first_bytes: 2000,
            after_bytes: 2000,
            ..Default::default()
        };
    }
    options
}

/// An append and a step's proposals must fit into one group of the small journal files.
pub(super) fn draw_replica(random: &mut fastrand::Rng, value_bytes_max: usize) -> ReplicaOptions {
    let batch_bytes = 8 * (value_bytes_max + 200);
    let append_bytes_max = [4 << 10, 16 << 10][random.usize(0..2)];
    let uncommitted_bytes_max = [128 << 10, 4 << 20][random.usize(0..2)].max(2 * batch_bytes);
    // As nodes have it, or with more heartbeats. Not a draw of its own: older seeds go on to draw
    // what they drew.
    let calm_or_not = if append_bytes_max > 4 << 10 {
        ReplicaOptions::of_node()
    } else {
        ReplicaOptions::default()
    };
    ReplicaOptions {
        append_bytes_max,
        in_flight_bytes_max: append_bytes_max.max(batch_bytes) * random.usize(1..=16),
        uncommitted_bytes_max,
        pinned_bytes_max: [uncommitted_bytes_max, 8 << 20][random.usize(0..2)],
        ..calm_or_not
    }
}

/// Small sizes, so that a pass has several rounds and chunks.
pub(super) fn draw_compaction(random: &mut fastrand::Rng) -> CompactionOptions {
    let chunk_bytes = [300, 2_000][random.usize(0..2)];
    CompactionOptions {
        keys: [5, 40, 300][random.usize(0..3)],
        settings: CompactionSettings {
            dirty_ratio: [0.0, 0.3, 0.5][random.usize(0..3)],
            segment_ms: Some(random.u64(50..=800)),
            min_lag_ms: 0,
            max_lag_ms: None,
            delete_retention_ms: random.u64(0..=2_000),
        },
        cleaner: CleanerOptions {
            map_bytes: [2 << 10, 1 << 20][random.usize(0..2)],
            chunk_bytes,
            in_flight_bytes: chunk_bytes * random.usize(1..=4),
            step_bytes: 16 << 10,
            large_log_bytes: [10 << 10, u64::MAX][random.usize(0..2)],
        },
    }
}

/// Limits of a few segments and moments, so that a short run reaches them.
pub(super) fn draw_tiering(random: &mut fastrand::Rng, segment_bytes: u64) -> TieringOptions {
    let [changed_per_mille, lost_per_mille, refused_per_mille] =
        [100, 30, 50].map(|often| often * random.u32(0..2));
    TieringOptions {
        whole: RetentionLimits {
            bytes: random.bool().then(|| segment_bytes * random.u64(3..=20)),
            ms: random.bool().then(|| random.u64(500..=3_000)),
            segment_ms: None,
        },
        local: RetentionLimits {
            bytes: Some(segment_bytes * random.u64(0..=3)),
            ms: random.bool().then(|| random.u64(30..=400)),
            segment_ms: None,
        },
        delete_delay: Duration::from_millis(random.u64(100..=600)),
        object_bytes_max: [segment_bytes as usize * 2 / 3, 1 << 20][random.usize(0..2)],
        switched_per_mille: [0, 0, 30][random.usize(0..3)],
        faults: StoreFaults {
            failed_per_mille: [0, 20, 100][random.usize(0..3)],
            changed_per_mille,
            lost_per_mille,
            refused_per_mille,
        },
    }
}
