//! [`Guesses`]: limits how fast a password can be guessed, without locking its user out.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::net::IpAddr;
use std::time::Instant;

/// The failures that a full budget allows, and the seconds after which one comes back.
const FAILURES: u32 = 20;
const SECONDS_EACH: u32 = 10;
/// Names share these budgets by their hash. So no flood of names can push one out of the table, and
/// nothing shows which names exist.
const SLOTS: usize = 1 << 16;
/// The most addresses with a budget of their own.
const PROVEN_MAX: usize = 1 << 15;

/// A name, and the address that tries it.
pub(super) type Guesser = (String, Option<IpAddr>);

/// A budget is the second at which it is full again.
#[derive(Debug)]
pub(super) struct Guesses {
    began: Instant,
    hasher: RandomState,
    of_names: HashMap<usize, u32>,
    /// Those that have logged in before. Strangers can't use up their budgets.
    of_proven: HashMap<Guesser, u32>,
}

impl Guesses {
    pub(super) fn new(now: Instant) -> Guesses {
        Guesses {
            began: now,
            hasher: RandomState::new(),
            of_names: HashMap::new(),
            of_proven: HashMap::new(),
        }
    }

    /// The budget, and the present second.
    fn budget(&mut self, guesser: &Guesser, now: Instant) -> (&mut u32, u32) {
        let shared = self.of_names.entry(self.hasher.hash_one(&guesser.0) as usize % SLOTS);
        (
            self.of_proven.get_mut(guesser).unwrap_or_else(|| shared.or_default()),
            (now - self.began).as_secs() as u32,
        )
    }

    pub(super) fn allows(&mut self, guesser: &Guesser, now: Instant) -> bool {
        let (full_at, second) = self.budget(guesser, now);
        full_at.saturating_sub(second) <= (FAILURES - 1) * SECONDS_EACH
    }

    pub(super) fn failed(&mut self, guesser: &Guesser, now: Instant) {
        let (full_at, second) = self.budget(guesser, now);
        *full_at = second.max(*full_at) + SECONDS_EACH;
    }

    pub(super) fn succeeded(&mut self, guesser: &Guesser) {
        if self.of_proven.len() >= PROVEN_MAX && !self.of_proven.contains_key(guesser) {
            self.of_proven.extract_if(|_, _| true).next();
        }
        self.of_proven.entry(guesser.clone()).or_default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn strangers_share_a_budget_that_returns_and_a_known_address_has_its_own() {
        let (began, from) =
            (Instant::now(), |last: u8| ("shop".to_owned(), Some(IpAddr::from([127, 0, 0, last]))));
        let mut guesses = Guesses::new(began);
        guesses.succeeded(&from(1));
        let mut spend = |address, seconds| {
            let (guesser, now) = (from(address), began + Duration::from_secs(seconds));
            std::iter::from_fn(|| {
                guesses.allows(&guesser, now).then(|| guesses.failed(&guesser, now))
            })
            .count()
        };
        assert_eq!(
            [spend(2, 0), spend(3, 9), spend(1, 9), spend(3, 10), spend(2, 9_000)],
            [20, 0, 20, 1, 20]
        );
    }
}
