//! Counts the bytes of each user that has a quota.

use dlog_core::byte_rate::ByteRate;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// A user that was idle may use the bytes of this time at once.
const BURST: Duration = Duration::from_secs(1);

/// Which of a user's two quotas counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Direction {
    Produce,
    Consume,
}

/// For each user and direction: its rate, and when its bytes so far will have passed at that rate.
#[derive(Debug, Default)]
pub(super) struct Quotas(BTreeMap<(String, Direction), ByteRate<Instant>>);

impl Quotas {
    /// Counts `bytes` against `rate` bytes a second, which isn't 0. Returns how long the user must
    /// wait.
    pub(super) fn charge(
        &mut self,
        key: (String, Direction),
        rate: u64,
        bytes: usize,
        now: Instant,
    ) -> Duration {
        let quota = self.0.entry(key).or_insert(ByteRate::new(rate, now));
        // A debt from a quota that was far too low is dropped when the quota changes.
        if quota.bytes_per_second != rate {
            *quota = ByteRate::new(rate, now);
        }
        quota.reserve(now, bytes as u64).end.duration_since(now).saturating_sub(BURST)
    }

    /// Drops the entries without a debt, so that deleted users leave none.
    pub(super) fn forget_idle(&mut self) {
        let now = Instant::now();
        self.0.retain(|_, quota| quota.busy_until > now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_gets_its_rate_and_one_burst() {
        let (mut quotas, began) = (Quotas::default(), Instant::now());
        let mut charge = |user: &str, rate, bytes, now| {
            quotas.charge((user.to_owned(), Direction::Produce), rate, bytes, now)
        };
        let now = (0..44).fold(began, |now, _| now + charge("a", 1000, 250, now));
        assert_eq!(now - began, Duration::from_secs(10));
        assert_eq!(charge("b", 1000, 1000, now), Duration::ZERO, "others don't wait");
        let later = now + Duration::from_secs(3600);
        assert_eq!(
            charge("a", 1000, 9000, later),
            Duration::from_secs(8),
            "idle time isn't saved up"
        );
        assert_eq!(charge("a", 2000, 0, later), Duration::ZERO, "a new quota begins without debt");
    }
}
