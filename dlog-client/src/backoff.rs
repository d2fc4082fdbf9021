//! How long the client waits before the next attempt.

use dlog_core::backoff::Backoff;
use std::hash::{BuildHasher, Hasher, RandomState};
use std::time::Duration;

/// The first wait: about the time that a new leader needs to become known.
const FIRST: Duration = Duration::from_millis(10);
/// The longest wait. An election takes about a second, and a client should find the new leader soon
/// after it.
const LONGEST: Duration = Duration::from_millis(250);

/// `seed` decides the jitter.
pub(crate) fn backoff(seed: u64) -> Backoff {
    Backoff::new(FIRST..=LONGEST, seed)
}

/// A seed that differs between processes and calls.
pub(crate) fn random_seed() -> u64 {
    RandomState::new().build_hasher().finish()
}
