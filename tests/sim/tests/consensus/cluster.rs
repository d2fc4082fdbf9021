//! The clusters that most tests begin with.

use dlog_consensus::ReplicaOptions;
use dlog_core::{LogId, ReplicaId};
use dlog_sim::harness::cluster::{Cluster, Setup, replica};
use dlog_storage::{StateLogOptions, StateLogs};

/// Bytes of journal files that take writes of some MiB.
const LARGE_JOURNAL_BYTES: u64 = 5 << 20;
/// Bytes of a segment: a frame or two, so that a checkpoint drops nearly all that may go.
const SEGMENT_BYTES: u64 = 300;

fn setup(seed: u64, log: LogId, replica: ReplicaOptions, segment_bytes: u64) -> Setup {
    let mut setup = Setup { seed, log, replica, ..Setup::default() };
    setup.store.log.segment_bytes = segment_bytes;
    let short =
        StateLogOptions { segment_bytes: segment_bytes / 2, kept_entries: 0, kept_bytes: 0 };
    setup.store.state_logs = StateLogs { group_zero: short, coordinators: short };
    if log.has_state() {
        setup.store.journal.file_bytes = LARGE_JOURNAL_BYTES / 2;
    }
    setup
}

/// Voters 1 to `voters`, learners after them, all running.
pub fn start(
    seed: u64,
    log: LogId,
    voters: u32,
    learners: u32,
    options: ReplicaOptions,
) -> Cluster {
    setup(seed, log, options, SEGMENT_BYTES).start(voters, learners)
}

/// The same for a long run. Its segments are larger, since a read for a peer ends with a segment.
pub fn start_long(
    seed: u64,
    log: LogId,
    voters: u32,
    learners: u32,
    options: ReplicaOptions,
) -> Cluster {
    setup(seed, log, options, SEGMENT_BYTES << (2 + seed % 4)).start(voters, learners)
}

/// A cluster whose files take many or large batches, and who leads it.
pub fn large(seed: u64, voters: u32) -> (Cluster, ReplicaId) {
    let mut setup = Setup { seed, ..Setup::default() };
    setup.store.journal.file_bytes = LARGE_JOURNAL_BYTES;
    let mut cluster = setup.start(voters, 0);
    let leader = cluster.elect_and_settle();
    (cluster, leader)
}

/// A cluster of three voters, and who leads it.
pub fn three(seed: u64, options: ReplicaOptions) -> (Cluster, ReplicaId) {
    let mut cluster = start(seed, LogId(5), 3, 0, options);
    let leader = cluster.elect();
    (cluster, leader)
}

/// The same with the default options, once nothing is on the way any more.
pub fn three_at_rest(seed: u64) -> (Cluster, ReplicaId) {
    let (mut cluster, leader) = three(seed, ReplicaOptions::default());
    cluster.settle();
    (cluster, leader)
}

/// Who else is one of three.
pub fn others(leader: ReplicaId) -> Vec<ReplicaId> {
    (1..=3).map(replica).filter(|id| *id != leader).collect()
}
