//! Measures workers that each repeat one operation, and wait for it.

use super::figures::{Figures, NodeSync};
use super::load::{LATENCY_US_MAX, node_stats};
use dlog_client::Admin;
use dlog_format::out;
use dlog_format::progress::Rate;
use hdrhistogram::Histogram;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

/// Keeps a worker whose operations fail at once from spinning.
const PAUSE_AFTER_ERROR: Duration = Duration::from_millis(100);

pub trait Worker: Send + 'static {
    fn operate(&mut self) -> impl Future<Output = anyhow::Result<()>> + Send;
}

pub struct ClosedLoop {
    pub warm_up: Duration,
    pub duration: Duration,
    /// The number of records in one operation, and the size of each.
    pub records: u64,
    pub record_bytes: usize,
    /// See [`Figures`].
    pub what: &'static str,
    pub durability: String,
}

/// What the workers share.
struct Run {
    span: Range<Instant>,
    stop: CancellationToken,
    records: Arc<AtomicU64>,
    measured: Mutex<Measured>,
}

struct Measured {
    latencies: Histogram<u64>,
    errors: u64,
    last_error: Option<anyhow::Error>,
}

impl ClosedLoop {
    pub async fn run(
        self,
        admin: &Admin,
        workers: Vec<impl Worker>,
        stop: &CancellationToken,
    ) -> anyhow::Result<Figures> {
        let latencies = Histogram::new_with_bounds(1, LATENCY_US_MAX, 3)?;
        let begins = Instant::now() + self.warm_up;
        let measured = Mutex::new(Measured { latencies, errors: 0, last_error: None });
        let run = Arc::new(Run {
            span: begins..begins + self.duration,
            stop: stop.clone(),
            records: Arc::default(),
            measured,
        });
        let progress = Rate::show(Arc::clone(&run.records));
        let running = JoinSet::from_iter(
            workers.into_iter().map(|worker| Arc::clone(&run).repeat(worker, self.records)),
        );
        stop.run_until_cancelled(tokio::time::sleep_until(begins.into())).await;
        let before = node_stats(admin).await;
        running.join_all().await;
        let took = Instant::now().saturating_duration_since(begins);
        drop(progress);
        let nodes = NodeSync::all(&before, &node_stats(admin).await);
        let measured = run.measured.lock().expect("no holder panics");
        if let Some(error) = &measured.last_error {
            out::note(format!("{} operations failed, the last with: {error}", measured.errors));
        }
        let records = measured.latencies.len() * self.records;
        Ok(Figures {
            transactions: None,
            records,
            bytes: records * self.record_bytes as u64,
            errors: measured.errors,
            took,
            what: self.what,
            latencies: measured.latencies.clone(),
            durability: self.durability,
            nodes,
        })
    }
}

impl Run {
    async fn repeat(self: Arc<Run>, mut worker: impl Worker, records: u64) {
        while Instant::now() < self.span.end && !self.stop.is_cancelled() {
            let began = Instant::now();
            let result = worker.operate().await;
            let has_failed = result.is_err();
            if Instant::now() >= self.span.start {
                self.note(result, began.elapsed());
            }
            if has_failed {
                tokio::time::sleep(PAUSE_AFTER_ERROR).await
            } else {
                _ = self.records.fetch_add(records, Ordering::Relaxed);
            }
        }
    }

    fn note(&self, result: anyhow::Result<()>, took: Duration) {
        let mut measured = self.measured.lock().expect("no holder panics");
        match result {
            Ok(()) => measured
                .latencies
                .saturating_record(took.as_micros().try_into().unwrap_or(u64::MAX)),
            Err(error) => {
                (measured.errors, measured.last_error) = (measured.errors + 1, Some(error))
            }
        }
    }
}
