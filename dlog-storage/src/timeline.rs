//! [`Timeline`]: since when a rising number has had its values. Long waits count from it, so that
//! they can be stored, and go on after a restart. The code is pure.

use dlog_core::MonotonicTime;
use std::time::Duration;

/// A wait ends at most this part of its period too late.
const PARTS_OF_PERIOD: u32 = 16;

/// Invariant: the values rise, and the times don't fall. A missing note only makes a value younger.
#[derive(Clone, Debug, Default, PartialEq, Eq, bincode::Encode, bincode::Decode)]
pub struct Timeline(Vec<Note>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, bincode::Encode, bincode::Decode)]
struct Note {
    /// By the monotonic clock of this process. It is negative before its start.
    at_ms: i64,
    value: u64,
}

pub(crate) fn milliseconds(time: MonotonicTime) -> i64 {
    (time.0 / 1_000_000) as i64
}

impl Note {
    fn age(self, now: MonotonicTime) -> Duration {
        Duration::from_millis(milliseconds(now).saturating_sub(self.at_ms).try_into().unwrap_or(0))
    }
}

impl Timeline {
    /// Notes a value, and keeps the last `count` notes. Returns whether the value has risen.
    pub fn note_last(&mut self, now: MonotonicTime, value: u64, count: usize) -> bool {
        let has_risen = self.push(now, value);
        self.0.drain(..self.0.len().saturating_sub(count));
        has_risen
    }

    /// Notes a value, and keeps what a wait of `period` needs. Returns whether the value has risen.
    pub fn note_for(&mut self, now: MonotonicTime, value: u64, period: Duration) -> bool {
        if !self.push(now, value) {
            return false;
        }
        if let [.., before, _, _] = self.0[..]
            && before.age(now) <= period / PARTS_OF_PERIOD
        {
            self.0.remove(self.0.len() - 2);
        }
        let old = self.0.partition_point(|note| note.age(now) >= period);
        self.0.drain(..old.saturating_sub(1));
        true
    }

    fn push(&mut self, now: MonotonicTime, value: u64) -> bool {
        let has_risen = value > self.0.last().map_or(0, |last| last.value);
        if has_risen {
            self.0.push(Note { at_ms: milliseconds(now), value });
        }
        has_risen
    }

    /// For how long the number has been `value` or more, at least.
    pub fn age_of(&self, value: u64, now: MonotonicTime) -> Duration {
        self.0.iter().find(|note| note.value >= value).map_or(Duration::ZERO, |note| note.age(now))
    }

    /// What the number was `age` ago, at least.
    pub fn before(&self, age: Duration, now: MonotonicTime) -> u64 {
        self.0.iter().rfind(|note| note.age(now) >= age).map_or(0, |note| note.value)
    }

    /// Lowers the notes to a value to which the number has fallen back.
    pub fn limit(&mut self, value: u64) {
        self.0.iter_mut().for_each(|note| note.value = note.value.min(value));
        self.0.dedup_by_key(|note| note.value);
    }

    /// Makes the notes up to a time older.
    pub(crate) fn move_back(&mut self, through_ms: i64, by_ms: i64) {
        for note in self.0.iter_mut().filter(|note| note.at_ms <= through_ms) {
            note.at_ms = note.at_ms.saturating_sub(by_ms);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const PERIOD: u64 = 160;

    proptest! {
        #[test]
        fn few_notes_end_a_wait_never_early_and_hardly_late(
            pauses in prop::collection::vec(prop_oneof![9 => 0u64..4, 1 => 0u64..200], 1..600),
        ) {
            let (mut timeline, mut seconds) = (Timeline::default(), Vec::new());
            for pause in pauses {
                let second = seconds.last().unwrap_or(&0) + pause;
                let now = MonotonicTime(0).plus(Duration::from_secs(second));
                seconds.push(second);
                timeline.note_for(now, seconds.len() as u64, Duration::from_secs(PERIOD));
                let truly_before = |age| seconds.partition_point(|at| at + age <= second) as u64;
                let allowed = truly_before(PERIOD + PERIOD / 16)..=truly_before(PERIOD);
                prop_assert!(allowed.contains(&timeline.before(Duration::from_secs(PERIOD), now)));
                prop_assert!(timeline.0.len() <= 34);
            }
        }
    }
}
