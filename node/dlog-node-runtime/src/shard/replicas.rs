//! The replicas of this node. Services use a replica's handle to send it messages and to watch its
//! progress. [`read`](super::read) reads its log.

pub mod compaction;
pub mod current;
pub mod delayed_starts;
pub mod deletions;
pub mod ends;
pub mod tiered;
mod transactions;

use crate::base::names::Names;
use crate::base::timers::NodeTimers;
use crate::shard::errands::Errands;
use crate::shard::inbox::{Inbox, ShardMessage};
use crate::shard::repair::RepairMessage;
use crate::tier::Tier;
use compaction::Cleaning;
pub use compaction::CompactionStatus;
use current::CatalogueReads;
pub use dlog_consensus::ReplicaProgress;
use dlog_consensus::Role;
use dlog_core::table::Coverage;
use dlog_core::transaction::AbortIndex;
use dlog_core::{LogId, LogIndex, NodeId, Offset, ReplicaId};
use dlog_metrics::Traffic;
use dlog_protocol::v1::{NodeTrouble, SalvageRequest};
use dlog_recovery::salvage::Salvage;
use dlog_shard::Tail;
use dlog_storage::{Ages, LogReader, OsDisk, SegmentName, StorageError, WrittenOut};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock, Mutex, OnceLock, RwLock};
use std::thread::Thread;
use tiered::Tiering;
use tokio::sync::watch;

/// A range of entries in which two replicas differ.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Difference {
    /// The other replica's node.
    pub node: NodeId,
    /// The last index at which they are known to agree.
    pub same: LogIndex,
    /// The first index at which they are known to differ.
    pub differs: LogIndex,
}

/// One replica on this node.
pub struct ReplicaHandle {
    pub log: LogId,
    pub replica: ReplicaId,
    /// Its shard's replicator.
    pub inbox: Inbox,
    /// Records read from this replica.
    pub reads: Traffic,
    reader: OnceLock<LogReader<OsDisk>>,
    pub(crate) tail: Arc<Tail>,
    has_readers: AtomicBool,
    difference: Mutex<Option<Difference>>,
    /// A leader that lacks an entry which is committed here, and that entry.
    pub fork: OnceLock<(NodeId, LogIndex)>,
    /// What a backup is reading from its files, and the request with which that began.
    pub salvage: Arc<tokio::sync::Mutex<Option<(SalvageRequest, Salvage)>>>,
    cleaning: Mutex<Cleaning>,
    lag_check: Mutex<ends::LagCheck>,
    aborts: Mutex<Arc<AbortIndex>>,
    ages: Mutex<Arc<Ages>>,
    /// For a table: how far its index goes.
    pub indexed: LazyLock<watch::Sender<Option<Coverage>>>,
    /// When the last shared read index was asked for, and its answer. Locked while the next is
    /// under way.
    shared_end: tokio::sync::Mutex<Option<(tokio::time::Instant, Offset)>>,
    /// See [`ReplicaHandle::note_term`].
    first_in_term: Mutex<Option<(dlog_core::Term, tokio::time::Instant)>>,
    pub tiering: Tiering,
    progress: watch::Receiver<ReplicaProgress>,
}

impl ReplicaHandle {
    /// A new handle. `reader` is there if the replica has segments from an earlier start; otherwise
    /// it is added later.
    pub fn new(
        log: LogId,
        replica: ReplicaId,
        inbox: Inbox,
        progress: watch::Receiver<ReplicaProgress>,
        reader: Option<LogReader<OsDisk>>,
    ) -> ReplicaHandle {
        let cell = OnceLock::new();
        if let Some(reader) = reader {
            // The cell is new, so this can't fail.
            let _ = cell.set(reader);
        }
        let (reads, difference, cleaning, lag_check, aborts, ages, indexed, shared_end) =
            Default::default();
        let tiering = Tiering::new(Arc::default(), log);
        ReplicaHandle {
            log,
            replica,
            inbox,
            reads,
            reader: cell,
            tail: Arc::default(),
            has_readers: AtomicBool::new(false),
            difference,
            fork: OnceLock::new(),
            salvage: Arc::default(),
            cleaning,
            lag_check,
            aborts,
            ages,
            indexed,
            shared_end,
            first_in_term: Mutex::default(),
            tiering,
            progress,
        }
    }

    /// The same handle, which reads tiered records from this store.
    pub(crate) fn with_tier(self, tier: &Arc<Tier>) -> ReplicaHandle {
        ReplicaHandle { tiering: Tiering::new(Arc::clone(tier), self.log), ..self }
    }

    /// The result of the last comparison with the other replicas. Only a leader compares.
    pub fn difference(&self) -> Option<Difference> {
        *self.difference.lock().expect("no holder panics")
    }

    /// Stores the result of a comparison.
    pub fn note_difference(&self, found: Option<Difference>) {
        *self.difference.lock().expect("no holder panics") = found;
    }

    /// How old its records are, as far as a majority of the replicas has confirmed it.
    pub fn ages(&self) -> Arc<Ages> {
        Arc::clone(&self.ages.lock().expect("no holder panics"))
    }

    pub fn change_ages<T>(&self, change: impl FnOnce(&mut Ages) -> T) -> T {
        change(Arc::make_mut(&mut self.ages.lock().expect("no holder panics")))
    }

    /// The present progress.
    pub fn progress(&self) -> ReplicaProgress {
        *self.progress.borrow()
    }

    /// A receiver for every change of the progress.
    pub fn watch(&self) -> watch::Receiver<ReplicaProgress> {
        self.progress.clone()
    }

    /// Whether the replica has left this node, or the node stops.
    pub fn is_gone(&self) -> bool {
        self.progress.has_changed().is_err()
    }

    /// Notes that a consumer reads here. A follower then hears of each commit at once, until it
    /// restarts.
    pub fn note_reader(&self, progress: &ReplicaProgress) {
        if progress.role == Role::Follower && !self.has_readers.swap(true, Ordering::Relaxed) {
            self.inbox.send(ShardMessage::HasReaders { replica: self.replica });
        }
    }

    /// The first readable offset. Records below it may still be on the disk, but are never
    /// returned.
    pub fn log_start(&self) -> Offset {
        self.reader().map_or(Offset::ZERO, LogReader::log_start)
    }

    /// Reports a failed read. If the reason is damage, its repair begins.
    pub fn report(&self, error: &StorageError) {
        error.segment().into_iter().for_each(|segment| self.report_segment(segment));
    }

    /// Has a segment examined, and repaired if it is damaged.
    pub fn report_segment(&self, segment: SegmentName) {
        self.inbox
            .send(ShardMessage::Repair(RepairMessage::Met { replica: self.replica, segment }));
    }

    /// The reader of its segments; `None` until the first frames are in a segment.
    pub fn reader(&self) -> Option<&LogReader<OsDisk>> {
        self.reader.get()
    }
}

/// All replicas of this node by log: a node holds at most one replica of a log at a time.
///
/// Invariant: `unread` has exactly the replicas without a reader.
#[derive(Default)]
pub struct Replicas {
    /// The names of partitions and nodes, for log messages.
    pub names: Names,
    catalogue_reads: CatalogueReads,
    unconfirmed: Mutex<Option<deletions::Failures>>,
    by_log: RwLock<BTreeMap<LogId, Arc<ReplicaHandle>>>,
    /// Replicas without a reader. The flusher checks only these.
    unread: Mutex<BTreeMap<ReplicaId, Arc<ReplicaHandle>>>,
    /// The thread that compacts, and the logs with a request that it hasn't seen yet.
    pub cleaner: OnceLock<Thread>,
    pub compaction_requests: Mutex<BTreeSet<LogId>>,
    /// Why retention by age waits, if it has for a while.
    pub retention_waits: Mutex<Option<NodeTrouble>>,
    /// What another program has removed from the data directory lately.
    pub files_removed: Mutex<Option<NodeTrouble>>,
    pub state_damaged: Mutex<Option<NodeTrouble>>,
    pub delayed_starts: delayed_starts::DelayedStarts,
    pub timers: NodeTimers,
    pub errands: Errands,
    pub throttle: super::throttle::Throttle,
    pub tier: Arc<Tier>,
}

impl Replicas {
    pub fn new(names: Names, catalogue_reads: CatalogueReads, tier: Tier) -> Replicas {
        Replicas { names, catalogue_reads, tier: Arc::new(tier), ..Replicas::default() }
    }

    /// The replica of a log, if this node has one.
    pub fn get(&self, log: LogId) -> Option<Arc<ReplicaHandle>> {
        self.by_log.read().expect("no holder panics").get(&log).cloned()
    }

    /// All of them, by log.
    pub fn all(&self) -> Vec<Arc<ReplicaHandle>> {
        self.by_log.read().expect("no holder panics").values().cloned().collect()
    }

    pub fn insert(&self, handle: Arc<ReplicaHandle>) {
        if handle.reader().is_none() {
            self.unread
                .lock()
                .expect("no holder panics")
                .insert(handle.replica, Arc::clone(&handle));
        }
        self.by_log.write().expect("no holder panics").insert(handle.log, handle);
    }

    /// Removes a deleted replica, unless its log already has another one here.
    pub fn remove(&self, log: LogId, replica: ReplicaId) {
        self.unread.lock().expect("no holder panics").remove(&replica);
        let mut by_log = self.by_log.write().expect("no holder panics");
        if by_log.get(&log).is_some_and(|handle| handle.replica == replica) {
            by_log.remove(&log);
        }
    }

    /// A reader of a log.
    pub fn reader(&self, log: LogId) -> Option<LogReader<OsDisk>> {
        self.get(log)?.reader().cloned()
    }

    /// Adds readers to replicas whose first write has just reached its segment.
    pub fn add_readers(
        &self,
        written: &[WrittenOut],
        open: impl Fn(ReplicaId) -> Option<LogReader<OsDisk>>,
    ) {
        let mut unread = self.unread.lock().expect("no holder panics");
        for replica in written.iter().map(|written| written.replica) {
            if let Entry::Occupied(entry) = unread.entry(replica)
                && let Some(reader) = open(replica)
            {
                let _ = entry.remove().reader.set(reader);
            }
        }
    }
}
