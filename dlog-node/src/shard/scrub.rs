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

pub struct Scrub {
    replicas: Arc<Replicas>,
    metrics: Arc<Metrics>,
    /// Disconnected when the node stops.
    stop: Receiver<()>,
    shards: Vec<ShardHandle>,
    every: Duration,
}

impl Scrub {
    pub fn new(replicas: Arc<Replicas>, metrics: Arc<Metrics>, shards: Vec<ShardHandle>, stop: Receiver<()>) -> Scrub {
        let every = Duration::from_secs(SCRUB_EVERY_SECONDS);
        Scrub { replicas, metrics, stop, shards, every }
    }

    /// Runs until the node stops.
    pub fn run(self) {
        loop {
            let began = Instant::now();
            for handle in self.replicas.all() {
                if !self.pass(&handle) {
                    return;
                }
            }
            self.metrics.scrub_passes.add(1);
            if self.stopped(self.every.saturating_sub(began.elapsed())) {
                return;
            }
        }
    }

    /// One replica's segments; `false` if the node stops.
    fn pass(&self, handle: &ReplicaHandle) -> bool {
        let Some(reader) = handle.reader() else { return !self.stopped(Duration::ZERO) };
        let clock = Clock::start();
        let mut pacer = Pacer::new(clock.now());
        for segment in reader.segment_names() {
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
                    handle.inbox.send(ShardMessage::Repair(RepairMessage::Found { replica, segment, faults }));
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
