//! [`Budget`]: chooses the logs that skip the journal while the disk is short of bytes.
//!
//! Through the journal, each byte is written twice. Written once, a group needs a sync for each
//! log, and its writes wait until they are worth those. No disk tells its limits, so this is a
//! trial: it begins when the disk is saturated, and lasts while more records pass than the journal
//! could take.

use crate::disk_load::{DiskLoad, Effort};
use dlog_core::{MonotonicTime, ReplicaId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Fewer slow syncs in a window are a passing stall.
const SLOW_SYNCS_MIN: u64 = 4;
/// The bytes that producers can be expected to have waiting for one round of direct writes. It is
/// low, so that only a clear gain is tried.
const ROUND_BYTES: f64 = 2.6e6;
/// If the logs of a round need longer than this, the delay is not worth the gain.
const LOGS_TIME_MAX: Duration = Duration::from_millis(250);
/// The commit of the file system and the journal's note cost as much as the syncs of this many
/// logs.
const LOGS_PER_COMMIT: u32 = 10;
/// A trial ends after this many windows in a row that the journal would have taken too.
const LOW_WINDOWS_MAX: u32 = 3;
/// The first and the longest backoff after a trial without gain, in windows.
const BACKOFF: [u32; 2] = [5, 120];
/// The same for the time after which the journal is measured again, since the disk may have
/// changed.
const RECHECK: [u32; 2] = [60, 960];

#[derive(Clone, Copy, Debug)]
pub struct BudgetOptions {
    /// The time over which the disk's load is measured.
    pub window: Duration,
    /// With smaller groups, a saturated disk is short of operations, and the journal needs the
    /// fewest.
    pub group_bytes_min: u64,
    /// The time in which the disk allows this shard one more direct write.
    pub time_per_log: Duration,
    /// With this many bytes for each of their logs, writes wait no longer.
    pub enough_log_bytes: usize,
    /// Then each disk writes a byte only once anyway.
    pub has_journal_disk: bool,
    /// If false, the shard never tries direct writes, and only measures the load.
    pub allows_trial: bool,
}

impl BudgetOptions {
    /// For one of so many shards on a disk.
    pub fn new(shards: u16, has_journal_disk: bool) -> BudgetOptions {
        BudgetOptions {
            window: Duration::from_secs(1),
            group_bytes_min: 64 << 10,
            // It takes three operations, and common volumes allow at least 3,000 a second.
            time_per_log: Duration::from_micros(1200) * shards.into(),
            enough_log_bytes: dlog_core::limits::DIRECT_WRITE_BYTES / 4,
            has_journal_disk,
            allows_trial: true,
        }
    }
}

struct Trial {
    /// The bytes of records that the disk takes in a second if each is written twice.
    journal_rate: f64,
    windows: u32,
    low_windows: u32,
}

pub(super) struct Budget {
    options: BudgetOptions,
    window_began: MonotonicTime,
    /// The groups of this window, and each replica's bytes in them.
    pub(super) effort: Effort,
    bytes_of: BTreeMap<ReplicaId, u64>,
    trial: Option<Trial>,
    /// The windows before the next trial may begin.
    pause: u32,
    backoff: u32,
    recheck: u32,
    pub(super) once: BTreeSet<ReplicaId>,
    load: DiskLoad,
    round_began: MonotonicTime,
}

impl Budget {
    pub(super) fn new(options: BudgetOptions, now: MonotonicTime) -> Budget {
        let (effort, bytes_of, trial, pause, once, load) = Default::default();
        let backoff = BACKOFF[0];
        let recheck = RECHECK[0];
        Budget {
            options,
            window_began: now,
            effort,
            bytes_of,
            trial,
            pause,
            backoff,
            recheck,
            once,
            load,
            round_began: now,
        }
    }

    pub(super) fn note_write(&mut self, replica: ReplicaId, bytes: usize) {
        *self.bytes_of.entry(replica).or_default() += bytes as u64;
    }

    /// Notes a group's sync, which `began` at this time. True if the window begins again with it.
    ///
    /// A window with a calm part would miss that the disk is saturated. The trial would begin a
    /// window later, and the producers' backlog would have grown meanwhile.
    pub(super) fn note_sync(&mut self, began: MonotonicTime, took: Duration, bytes: u64) -> bool {
        let was_calm = self.effort.slow_syncs == 0 && self.load.is_calm() && self.trial.is_none();
        let restarts = was_calm && self.effort.is_slow(took);
        if restarts {
            self.window_began = began;
            self.effort = Effort { fastest_sync: self.effort.fastest_sync, ..Effort::default() };
            self.bytes_of.clear();
        }
        // The bytes of its records were just cleared, and both counts must agree.
        self.effort.note(if restarts { 0 } else { bytes }, took);
        restarts
    }

    /// How long so many bytes of so many logs still wait for their round. If not at all, it begins.
    pub(super) fn round_pause(
        &mut self,
        now: MonotonicTime,
        (bytes, logs): (usize, usize),
    ) -> Duration {
        let interval = self.options.time_per_log * (self.once.len() as u32 + LOGS_PER_COMMIT);
        let pause = interval.saturating_sub(now.since(self.round_began));
        if pause.is_zero() || self.once.is_empty() || bytes >= logs * self.options.enough_log_bytes
        {
            self.round_began = now;
            return Duration::ZERO;
        }
        pause
    }

    pub(super) fn is_disk_short(&self) -> bool {
        self.load.is_saturated() || !self.once.is_empty()
    }

    pub(super) fn has_window_ended(&self, now: MonotonicTime) -> bool {
        now.since(self.window_began) >= self.options.window
    }

    /// Chooses `once` for the next window, from the replicas that `can` be written so.
    pub(super) fn end_window(
        &mut self,
        now: MonotonicTime,
        flusher: Effort,
        can: impl Fn(ReplicaId) -> bool,
    ) -> DiskLoad {
        let passed = now.since(std::mem::replace(&mut self.window_began, now));
        let own = std::mem::take(&mut self.effort);
        let mut bytes_of = std::mem::take(&mut self.bytes_of);
        let total = bytes_of.values().sum();
        self.load.advance(passed, total, own.slow_time.max(flusher.slow_time));
        let journal_rate = (own.bytes + flusher.bytes) as f64 / passed.as_secs_f64() / 2.0;
        let lacks_bytes = self.load.is_saturated()
            && own.slow_syncs + flusher.slow_syncs >= SLOW_SYNCS_MIN
            && total > own.syncs * self.options.group_bytes_min
            && self.load.bytes_per_second >= 0.9 * journal_rate;
        self.pause = self.pause.saturating_sub(1);
        if let Some(trial) = self.trial.take() {
            self.trial =
                self.judge(Trial { journal_rate: trial.journal_rate.max(journal_rate), ..trial });
        } else if lacks_bytes
            && self.pause == 0
            && self.options.allows_trial
            && !self.options.has_journal_disk
        {
            self.trial = Some(Trial { journal_rate, windows: 0, low_windows: 0 });
        }
        // A log is worth its sync if the journal would need longer for its part of a round.
        let least = self
            .trial
            .as_ref()
            .map_or(f64::MAX, |it| it.journal_rate * self.options.time_per_log.as_secs_f64());
        bytes_of.retain(|replica, bytes| {
            let part = ROUND_BYTES * *bytes as f64 / total as f64;
            can(*replica) && part >= if self.once.contains(replica) { least / 4.0 } else { least }
        });
        if bytes_of.values().sum::<u64>() <= total / 2
            || self.options.time_per_log * bytes_of.len() as u32 > LOGS_TIME_MAX
        {
            (self.trial, bytes_of) = (None, BTreeMap::new());
        }
        self.once = bytes_of.into_keys().collect();
        self.load.logs_written_once = self.once.len();
        self.load
    }

    /// Returns the trial if it goes on.
    fn judge(&mut self, mut trial: Trial) -> Option<Trial> {
        trial.windows += 1;
        trial.low_windows =
            if self.load.bytes_per_second < trial.journal_rate { trial.low_windows + 1 } else { 0 };
        let has_gained = trial.windows > 2 * LOW_WINDOWS_MAX;
        if has_gained {
            self.backoff = BACKOFF[0];
        }
        if trial.low_windows >= LOW_WINDOWS_MAX {
            self.recheck = RECHECK[0];
            if !has_gained {
                (self.pause, self.backoff) = (self.backoff, BACKOFF[1].min(2 * self.backoff));
            }
            None
        } else if trial.windows >= self.recheck {
            self.recheck = RECHECK[1].min(2 * self.recheck);
            None
        } else {
            Some(trial)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A load on a disk, in MB/s.
    #[derive(Clone, Copy)]
    struct Case {
        offered: u64,
        /// What the disk takes through the journal, and without it.
        takes: [u64; 2],
        logs: u64,
        groups: u32,
    }

    const SHORT: Case = Case { offered: 20, takes: [14, 26], logs: 100, groups: 20 };

    /// The seconds of 600 in which the busy logs are written once.
    fn seconds_once(budget: &mut Budget, Case { offered, takes, logs, groups }: Case) -> usize {
        let (second, quiet) = (Duration::from_secs(1), ReplicaId(u64::MAX));
        let mut is_once = || {
            let takes = takes[usize::from(!budget.once.is_empty())];
            let bytes = offered.min(takes) * 1_000_000;
            (0..logs).for_each(|log| budget.note_write(ReplicaId(log), (bytes / logs) as usize));
            budget.note_write(quiet, 1000);
            let slow_time = second * (offered > takes).into();
            budget.effort = Effort {
                bytes,
                syncs: groups.into(),
                slow_syncs: 10,
                slow_time,
                ..Effort::default()
            };
            let flusher = Effort {
                bytes: if budget.once.is_empty() { bytes } else { 0 },
                ..Effort::default()
            };
            budget.end_window(budget.window_began.plus(second), flusher, |_| true);
            assert!(!budget.once.contains(&quiet));
            !budget.once.is_empty()
        };
        (0..600).filter(|_| is_once()).count()
    }

    #[test]
    fn logs_are_written_once_only_while_that_gains() {
        for (what, case, seconds) in [
            ("short of bytes", SHORT, 595..600),
            ("within its budget", Case { offered: 10, ..SHORT }, 0..1),
            ("too many logs", Case { logs: 1000, ..SHORT }, 0..1),
            (
                "also on a very slow disk",
                Case { logs: 1000, takes: [1, 2], groups: 5, ..SHORT },
                0..1,
            ),
            ("too many for a faster disk", Case { offered: 99, takes: [60, 58], ..SHORT }, 0..1),
            ("short of operations", Case { groups: 1500, ..SHORT }, 0..1),
            ("syncs cost more than expected", Case { takes: [14, 9], ..SHORT }, 1..30),
        ] {
            let found = seconds_once(
                &mut Budget::new(BudgetOptions::new(1, false), MonotonicTime(0)),
                case,
            );
            assert!(seconds.contains(&found), "{what}: {found}");
        }
        assert_eq!(
            seconds_once(&mut Budget::new(BudgetOptions::new(1, true), MonotonicTime(0)), SHORT),
            0
        );
    }

    #[test]
    fn the_trial_begins_a_window_after_the_first_slow_sync() {
        const MB: u64 = 1_000_000;
        for calm_ms in [0, 300, 500, 900] {
            let mut budget = Budget::new(BudgetOptions::new(1, false), MonotonicTime(0));
            let saturated_at = MonotonicTime(0).plus(Duration::from_millis(calm_ms));
            let mut now = MonotonicTime(0);
            let mut flusher = Effort::default();
            while budget.once.is_empty() {
                assert!(now.since(saturated_at) < Duration::from_secs(60), "no trial began");
                let took = Duration::from_millis(if now < saturated_at { 10 } else { 100 });
                let bytes = 14 * MB * took.as_millis() as u64 / 1000;
                (0..10).for_each(|log| budget.note_write(ReplicaId(log), bytes as usize / 10));
                flusher.bytes += bytes;
                if budget.note_sync(now, took, bytes) {
                    flusher = Effort::default();
                }
                now = now.plus(took);
                if budget.has_window_ended(now) {
                    budget.end_window(now, std::mem::take(&mut flusher), |_| true);
                }
            }
            assert_eq!(now.since(saturated_at), Duration::from_secs(1), "after {calm_ms} ms");
        }
    }

    #[test]
    fn without_trials_a_saturated_disk_is_still_reported() {
        let options = BudgetOptions { allows_trial: false, ..BudgetOptions::new(1, false) };
        let mut budget = Budget::new(options, MonotonicTime(0));
        assert_eq!(seconds_once(&mut budget, SHORT), 0);
        assert!(budget.load.is_the_limit());
    }

    #[test]
    fn the_journal_returns_with_a_lower_load_or_a_larger_volume() {
        for (then, seconds) in
            [(Case { offered: 10, ..SHORT }, 3), (Case { takes: [60, 110], ..SHORT }, 480)]
        {
            let mut budget = Budget::new(BudgetOptions::new(1, false), MonotonicTime(0));
            seconds_once(&mut budget, SHORT);
            assert!(budget.load.is_the_limit());
            assert!(seconds_once(&mut budget, then) < seconds);
            assert_eq!((budget.load.is_the_limit(), budget.load.background), (false, 1.0));
        }
    }
}
