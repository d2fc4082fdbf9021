//! [`RateLimit`]: limits how fast old records are read for new and lagging replicas, so that enough
//! of the disk's and the network's throughput is left for producers.
//!
//! With a fixed rate, a replica would never catch up if producers write faster. So the limit is a
//! fixed rate, or twice the rate of this node's durable writes if that is higher.

use dlog_core::limits::CATCH_UP_BYTES_PER_SECOND;
use std::time::{Duration, Instant};

/// The time over which rates are measured.
const WINDOW: Duration = Duration::from_secs(1);

/// The rate of one read thread.
#[derive(Debug)]
pub struct RateLimit {
    began: Instant,
    /// Bytes that were durable when the window began.
    durable: u64,
    /// The limit in this window, in bytes per second.
    rate: f64,
    /// When the next read may begin.
    free_at: Instant,
}

impl RateLimit {
    /// A limit that begins now. `durable` is the number of bytes that this node has made durable so
    /// far.
    pub fn new(now: Instant, durable: u64) -> RateLimit {
        RateLimit { began: now, durable, rate: CATCH_UP_BYTES_PER_SECOND as f64, free_at: now }
    }

    /// Notes a read of `bytes` bytes. Returns how long to wait before the next one.
    pub fn read(&mut self, now: Instant, durable: u64, bytes: usize) -> Duration {
        let passed = now.duration_since(self.began);
        if passed >= WINDOW {
            let taken_in = durable.saturating_sub(self.durable) as f64 / passed.as_secs_f64();
            self.rate = (2.0 * taken_in).max(CATCH_UP_BYTES_PER_SECOND as f64);
            (self.began, self.durable) = (now, durable);
        }
        let cost = Duration::from_secs_f64(bytes as f64 / self.rate);
        // Unused time doesn't allow a higher rate later.
        self.free_at = self.free_at.max(now) + cost;
        self.free_at.duration_since(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads one MiB after the other while `durable_per_second` bytes a second are made durable.
    /// Returns the read rate in bytes a second.
    fn rate(durable_per_second: u64) -> f64 {
        let began = Instant::now();
        let (mut rate_limit, mut now, mut bytes) = (RateLimit::new(began, 0), began, 0u64);
        let durable = |now: Instant| now.duration_since(began).as_millis() as u64 * durable_per_second / 1000;
        while now.duration_since(began) < Duration::from_secs(10) {
            now += rate_limit.read(now, durable(now), 1 << 20);
            bytes += 1 << 20;
        }
        bytes as f64 / now.duration_since(began).as_secs_f64()
    }

    #[test]
    fn a_replica_catches_up_whatever_producers_do() {
        let least = CATCH_UP_BYTES_PER_SECOND as f64;
        assert!((rate(0) / least - 1.0).abs() < 0.02);
        assert!((rate(CATCH_UP_BYTES_PER_SECOND / 4) / least - 1.0).abs() < 0.02);
        assert!(rate(4 * CATCH_UP_BYTES_PER_SECOND) > 6.0 * least);
    }
}
