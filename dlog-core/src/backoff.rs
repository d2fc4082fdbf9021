//! [`Backoff`]: how long to wait before the next attempt.

use std::ops::RangeInclusive;
use std::time::Duration;

/// Doubling pauses with jitter, so that clients that failed together don't retry together.
#[derive(Debug)]
pub struct Backoff {
    steps: RangeInclusive<Duration>,
    next: Duration,
    random: fastrand::Rng,
}

impl Backoff {
    /// `steps` has the first and the longest step, and `seed` decides the jitter.
    pub fn new(steps: RangeInclusive<Duration>, seed: u64) -> Backoff {
        Backoff { next: *steps.start(), steps, random: fastrand::Rng::with_seed(seed) }
    }

    /// The pause before the next attempt: between half and all of the current step.
    pub fn step(&mut self) -> Duration {
        let half = self.next.as_micros() as u64 / 2;
        self.next = (self.next * 2).min(*self.steps.end());
        Duration::from_micros(half + self.random.u64(0..=half))
    }

    /// Returns to the first step after a success.
    pub fn reset(&mut self) {
        self.next = *self.steps.start();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_their_bound_and_differ_by_seed() {
        let ms = Duration::from_millis;
        let [mut backoff, mut other] = [1, 2].map(|seed| Backoff::new(ms(10)..=ms(50), seed));
        for step in [10, 20, 40, 50, 50] {
            let pause = backoff.step();
            assert!(
                (ms(step / 2)..=ms(step)).contains(&pause) && pause != other.step(),
                "{pause:?}"
            );
        }
        backoff.reset();
        assert!(backoff.step() <= ms(10));
    }
}
