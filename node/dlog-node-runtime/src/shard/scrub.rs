//! The scrub: slowly and repeatedly reads all segments of the node, so that damage is found while
//! other replicas are still intact.

use crate::base::clock::Clock;
use crate::shard::inbox::ShardMessage;
use crate::shard::repair::RepairMessage;
use crate::shard::replicas::{ReplicaHandle, Replicas};
use crate::shard::{ShardHandle, background_share};
use dlog_core::limits::{SCRUB_BYTES_PER_SECOND, SCRUB_EVERY_SECONDS};
use dlog_metrics::Metrics;
use dlog_shard::Pacer;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

/// A log's id, and the first index of one of its segments.
type Place = (u64, u64);
const START: Place = (0, 0);

pub struct Scrub {
    replicas: Arc<Replicas>,
    metrics: Arc<Metrics>,
    /// Disconnected when the node stops.
    stop: Receiver<()>,
    shards: Vec<ShardHandle>,
    every: Duration,
}

impl Scrub {
    pub fn new(
        replicas: Arc<Replicas>,
        metrics: Arc<Metrics>,
        shards: Vec<ShardHandle>,
        stop: Receiver<()>,
    ) -> Scrub {
        let every = Duration::from_secs(SCRUB_EVERY_SECONDS);
        Scrub { replicas, metrics, stop, shards, every }
    }

    /// Runs until the node stops. A pass may take weeks, so it first completes that of the last
    /// run.
    pub fn run(self) {
        let unfinished = self.replicas.timers.lock().scrub;
        if unfinished != START && !self.pass_from(unfinished) {
            return;
        }
        loop {
            let began = Instant::now();
            if !self.pass_from(START) || self.stopped(self.every.saturating_sub(began.elapsed())) {
                return;
            }
        }
    }

    /// Returns `false` if the node stops.
    fn pass_from(&self, from: Place) -> bool {
        if !self.replicas.all().iter().all(|handle| self.pass(handle, from)) {
            return false;
        }
        self.note_place(START);
        self.metrics.scrub_passes.add(1);
        true
    }

    fn note_place(&self, place: Place) {
        self.replicas.timers.lock().scrub = place;
        self.replicas.timers.note_change();
    }

    /// One replica's segments; `false` if the node stops.
    fn pass(&self, handle: &ReplicaHandle, from: Place) -> bool {
        let Some(reader) = handle.reader() else { return !self.stopped(Duration::ZERO) };
        let clock = Clock::start();
        let mut pacer = Pacer::new(clock.now());
        for segment in reader.segment_names() {
            let place = (handle.log.0, segment.first_index.0);
            if place < from {
                continue;
            }
            self.note_place(place);
            let mut goes_on = true;
            let faults = reader.faults_in(segment, &mut |bytes| {
                self.metrics.scrub_bytes.add(bytes);
                pacer.count(clock.now(), bytes);
                let rate = SCRUB_BYTES_PER_SECOND as f64 * background_share(&self.shards);
                goes_on = !self.stopped(pacer.pause(clock.now(), rate));
                goes_on
            });
            if !goes_on {
                return false;
            }
            let replica = handle.replica;
            match faults {
                Ok(faults) if faults.is_empty() => {}
                Ok(faults) => {
                    handle.inbox.send(ShardMessage::Repair(RepairMessage::Found {
                        replica,
                        segment,
                        faults,
                    }));
                }
                Err(error) => {
                    let partition = self.replicas.names.of_log(handle.log);
                    tracing::warn!(partition, %error, "a segment can't be scrubbed");
                }
            }
        }
        true
    }

    /// Sleeps. Returns `true`, possibly early, if the node stops.
    fn stopped(&self, wait: Duration) -> bool {
        matches!(self.stop.recv_timeout(wait), Ok(()) | Err(RecvTimeoutError::Disconnected))
    }
}
