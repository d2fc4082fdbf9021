//! The state of a shard's disk. Its committer and its replicator write it; health, metrics and
//! `/readyz` read it.

use dlog_core::{DiskState, MonotonicTime, Space, SpaceLevel};
use dlog_shard::DiskLoad;
use dlog_storage::{Stall, StallBounds, StallWatch};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The codes of [`DiskHealth::issue`].
pub const ISSUE_CODES: [&str; 2] = ["disk_full", "disk_stuck"];

/// The state of a shard's disk, shared between its writers and readers.
#[derive(Debug, Default)]
pub struct DiskHealth {
    pub committer: Operation,
    /// Used only if the journal has its own disk. Otherwise the committer meets every stall too.
    pub flusher: Operation,
    seen: Mutex<Seen>,
    load: Mutex<DiskLoad>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Seen {
    state: DiskState,
    /// How long the operation on which the disk is stuck has been in flight.
    stuck_for: Duration,
}

/// One thread's work on a disk. Odd while an operation is in flight, and then a number that
/// identifies the operation. Even while the thread waits for work.
#[derive(Debug, Default)]
pub struct Operation(AtomicU64);

impl Operation {
    /// Notes that the thread begins an operation. Only it may call this and [`Operation::rest`].
    pub fn begin(&self) {
        let before = self.0.load(Ordering::Relaxed);
        self.0.store((before | 1) + 2, Ordering::Relaxed);
    }

    /// Notes that the thread waits for work.
    pub fn rest(&self) {
        let before = self.0.load(Ordering::Relaxed);
        self.0.store((before | 1) + 1, Ordering::Relaxed);
    }

    /// The number of the operation in flight, if there is one.
    pub fn operation(&self) -> Option<u64> {
        let operation = self.0.load(Ordering::Relaxed);
        (operation % 2 == 1).then_some(operation)
    }
}

impl DiskHealth {
    pub fn load(&self) -> DiskLoad {
        *self.load.lock().expect("no holder panics")
    }

    pub fn set_load(&self, load: DiskLoad) {
        *self.load.lock().expect("no holder panics") = load;
    }

    /// The last state that the replicas got.
    pub fn state(&self) -> DiskState {
        self.seen.lock().expect("no holder panics").state
    }

    /// The disk's problem with advice for the operator; `None` if there is none.
    pub fn issue(&self) -> Option<HealthIssue> {
        let Seen { state, stuck_for } = *self.seen.lock().expect("no holder panics");
        if state.stuck {
            return Some(HealthIssue {
                code: "disk_stuck",
                detail: format!(
                    "its disk doesn't answer: a write has waited for {} s, and the node leads no \
                     partitions until the disk recovers",
                    stuck_for.as_secs()
                ),
                next: "check the kernel log and the disk's health on that machine; if it doesn't \
                       recover, replace the disk or the node",
            });
        }
        let refused = match state.space.level {
            SpaceLevel::Ample => return None,
            SpaceLevel::Full => "it accepts no records from producers",
            SpaceLevel::Exhausted => "it accepts no records, not even from leaders",
        };
        Some(HealthIssue {
            code: "disk_full",
            detail: format!("its disk is full: {}; {refused}", state.space),
            next: "free some space on that disk, shorten retention or delete topics; writes then \
                   resume automatically",
        })
    }

    fn set(&self, state: DiskState, stuck_for: Duration) {
        *self.seen.lock().expect("no holder panics") = Seen { state, stuck_for };
    }
}

/// A problem of a disk, with the same fields as a reason in the cluster's health.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HealthIssue {
    /// A stable name.
    pub code: &'static str,
    /// What is wrong.
    pub detail: String,
    /// What to do next.
    pub next: &'static str,
}

/// Watches the disk from the replicator, whose ticks continue even if the disk doesn't answer.
pub struct DiskWatch {
    health: std::sync::Arc<DiskHealth>,
    stalls: [StallWatch; 2],
    told: DiskState,
}

impl DiskWatch {
    pub fn new(health: std::sync::Arc<DiskHealth>, bounds: StallBounds) -> DiskWatch {
        DiskWatch { health, stalls: [bounds; 2].map(StallWatch::new), told: DiskState::default() }
    }

    /// Takes the free space that the committer has measured. Returns the state for the replicas.
    pub fn set_space(&mut self, space: Space) -> DiskState {
        self.told.space = space;
        self.health.set(self.told, Duration::ZERO);
        self.told
    }

    /// Call it with every tick. Returns the state for the replicas, if it has changed. Ends the
    /// process if the disk hasn't answered for too long.
    pub fn check(&mut self, now: MonotonicTime) -> Option<DiskState> {
        let watched = self
            .stalls
            .iter_mut()
            .zip([(&self.health.committer, "journal"), (&self.health.flusher, "segments")]);
        let busy = watched.filter_map(|(stall, (thread, files))| match stall.look(now, thread.operation()) {
            Stall::Well => None,
            Stall::Stuck(busy) => Some(busy),
            Stall::Hopeless(busy) => crate::base::fatal::give_up(&format!(
                "the disk of the {files} hasn't answered a write for {} s; check the kernel log \
                 and the disk's health",
                busy.as_secs()
            )),
        });
        let busy = busy.max();
        let before = std::mem::replace(&mut self.told.stuck, busy.is_some());
        if busy.is_some() || before {
            self.health.set(self.told, busy.unwrap_or_default());
        }
        match (before, self.told.stuck) {
            (false, true) => {
                tracing::error!("the disk doesn't answer: transferring this node's leaderships")
            }
            (true, false) => tracing::info!("the disk answers again"),
            _ => return None,
        }
        Some(self.told)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;

    const BOUNDS: StallBounds = StallBounds {
        stuck_after: Duration::from_secs(2),
        hopeless_after: Duration::from_secs(3600),
    };

    #[test]
    fn an_operation_is_in_flight_until_the_next_or_the_rest() {
        let health = Operation::default();
        assert_eq!(health.operation(), None);
        health.begin();
        let first = health.operation().expect("in flight");
        health.begin();
        assert_ne!(health.operation(), Some(first));
        assert!(health.operation().is_some());
        health.rest();
        assert_eq!(health.operation(), None);
    }

    #[test]
    fn a_stuck_disk_is_told_once_and_shown_until_it_answers() {
        let health = Arc::new(DiskHealth::default());
        let mut watch = DiskWatch::new(Arc::clone(&health), BOUNDS);
        health.committer.begin();
        let looks = |watch: &mut DiskWatch, seconds: std::ops::Range<u64>| -> Vec<DiskState> {
            seconds
                .filter_map(|second| watch.check(MonotonicTime(second * 1_000_000_000)))
                .collect()
        };
        let told = looks(&mut watch, 0..10);
        assert_eq!(told.iter().map(|state| state.stuck).collect::<Vec<_>>(), [true]);
        let issue = health.issue().expect("a trouble");
        assert!(issue.code == "disk_stuck" && issue.detail.contains("9 s"), "{issue:?}");
        health.committer.rest();
        let told = looks(&mut watch, 10..30);
        assert_eq!(told.iter().map(|state| state.stuck).collect::<Vec<_>>(), [false]);
        assert_eq!(health.issue(), None);
        health.flusher.begin();
        assert!(looks(&mut watch, 30..40)[0].stuck);
    }

    #[test]
    fn a_full_disk_is_shown_with_its_figures() {
        let health = Arc::new(DiskHealth::default());
        let mut watch = DiskWatch::new(Arc::clone(&health), BOUNDS);
        let space = Space {
            level: SpaceLevel::Full,
            free_bytes: 96 << 20,
            reserve_bytes: 512 << 20,
            inodes: None,
        };
        assert_eq!(watch.set_space(space).space, space);
        let issue = health.issue().expect("a trouble");
        assert!(
            issue.code == "disk_full" && issue.detail.contains("96 MiB are free, 512 MiB"),
            "{issue:?}"
        );
        assert!(watch.check(MonotonicTime(1)).is_none(), "it isn't stuck");
        assert!(health.state().space.is_full());
        watch.set_space(Space { level: SpaceLevel::Ample, ..space });
        assert_eq!(health.issue(), None);
    }
}
