//! What rounds of a node took.

use std::time::Duration;

/// What the parts of some rounds took.
#[derive(Clone, Copy, Debug, Default)]
pub struct Spent {
    /// Until the group was durable: what an ack waits for.
    pub commit: Duration,
    /// For the flusher: it is too far behind, a checkpoint must make room, or a run ends.
    pub behind: Duration,
    /// The next journal file.
    pub prepare: Duration,
}

impl Spent {
    /// What the next group waits for beside its own sync.
    pub fn after_ack(&self) -> Duration {
        self.behind + self.prepare
    }

    /// All of it.
    pub fn total(&self) -> Duration {
        self.commit + self.after_ack()
    }

    /// Where the time went.
    pub fn text(&self) -> String {
        let total = self.total().as_secs_f64().max(f64::MIN_POSITIVE);
        let share = |part: Duration| format!("{:.0} %", 100.0 * part.as_secs_f64() / total);
        let (commit, segments, prepare) = (share(self.commit), share(self.behind), share(self.prepare));
        format!("of dlog's time {commit} commit, {prepare} next file, {segments} waiting for segments and checkpoints")
    }
}

impl std::ops::AddAssign for Spent {
    fn add_assign(&mut self, other: Spent) {
        self.commit += other.commit;
        self.behind += other.behind;
        self.prepare += other.prepare;
    }
}

/// What was done in some rounds.
#[derive(Clone, Copy, Debug, Default)]
pub struct Run {
    /// What it took.
    pub spent: Spent,
    /// Frames made durable.
    pub frames: u64,
    /// Bytes of their batches.
    pub bytes: u64,
}

impl Run {
    /// Bytes of batches a second.
    pub fn bytes_per_second(&self) -> f64 {
        self.bytes as f64 / self.spent.total().as_secs_f64()
    }

    /// Frames a second.
    pub fn frames_per_second(&self) -> f64 {
        self.frames as f64 / self.spent.total().as_secs_f64()
    }
}
