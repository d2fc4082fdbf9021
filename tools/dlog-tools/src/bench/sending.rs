//! Sends records and measures the latency of each.
//!
//! In a closed loop, a record is sent when a slot of the window is free, and timed from then. In an
//! open loop, each record has a scheduled time and is timed from that, so a stall counts for all
//! records that were due during it. Records that a producer gets in one call are timed together,
//! from the call to the last ack.

use super::load::LATENCY_US_MAX;
use anyhow::Context;
use bytes::Bytes;
use dlog_client::{Error, Producer, Record, TimestampMs};
use hdrhistogram::Histogram;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

/// How long a slot stays occupied after an error, so that a failing cluster isn't flooded.
const AFTER_ERROR: Duration = Duration::from_millis(100);
/// Due records that wait for the sender; more of them would only be later.
const DUE_MAX: usize = 1 << 20;

/// When records are sent.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Pace {
    /// As soon as a slot is free.
    Closed,
    /// As soon as a slot is free, limited to this rate per second.
    ClosedAt(f64),
    /// At this rate per second.
    Open(f64),
}

/// The measured interval. Records that were sent (or due) before it are not counted.
#[derive(Clone, Copy, Debug)]
pub struct Span {
    pub begins: Instant,
    /// No records are sent after this.
    pub ends: Instant,
}

/// The measurements so far.
pub struct Measured {
    /// Time from sending a record (or from when it was due) to its ack, in microseconds.
    pub latencies: Histogram<u64>,
    /// Records that failed.
    pub errors: u64,
    /// The error of the last failed record.
    pub last_error: Option<Error>,
}

impl Measured {
    fn new() -> anyhow::Result<Measured> {
        Ok(Measured {
            latencies: Histogram::new_with_bounds(1, LATENCY_US_MAX, 3)?,
            errors: 0,
            last_error: None,
        })
    }

    fn take(&mut self, sent: Sent, took: Duration) {
        let micros = u64::try_from(took.as_micros()).unwrap_or(u64::MAX).max(1);
        self.latencies.saturating_record_n(micros, sent.acked);
        self.errors += sent.failed;
        self.last_error = sent.error.or(self.last_error.take());
    }
}

/// The result of one call.
#[derive(Default)]
struct Sent {
    acked: u64,
    failed: u64,
    /// The error of the last failed record.
    error: Option<Error>,
}

/// Which partition a record goes to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Spread {
    /// Fill a batch for one partition, then move to the next, like records without keys
    Batch,
    /// Send each record to the next partition, like evenly distributed keys
    Record,
}

/// The producer and the partition of each record, by the number of the call.
pub struct Order {
    /// Producers, which take turns.
    pub producers: u64,
    /// Partitions, from 0 on.
    pub partitions: u64,
    /// Records that a producer gives to a partition before it goes on to the next.
    pub stay: u64,
    /// Records that a producer gets in one call.
    pub together: u64,
}

impl Order {
    /// The producer of a call, and the partitions of its records. Every producer writes to every
    /// partition.
    fn place(&self, call: u64) -> (usize, impl Iterator<Item = u32>) {
        let producer = call % self.producers;
        let own = call / self.producers * self.together;
        let partition =
            move |record: u64| ((record / self.stay + producer) % self.partitions) as u32;
        (producer as usize, (own..own + self.together).map(partition))
    }
}

/// Sends records, by one producer after the other.
pub struct Sender {
    producers: Vec<Producer>,
    topic: String,
    order: Order,
    value: Bytes,
    /// All acknowledged records, including those of the warm-up.
    pub acked: Arc<AtomicU64>,
}

/// Random bytes, so that compression can't improve the results.
pub(super) fn random_value(bytes: usize) -> Bytes {
    let mut random = dlog_format::cli::runtime::random();
    std::iter::repeat_with(|| random.u8(..)).take(bytes).collect()
}

impl Sender {
    /// Every value has `record_bytes` bytes.
    pub fn new(producers: Vec<Producer>, topic: &str, order: Order, record_bytes: usize) -> Sender {
        Sender {
            producers,
            topic: topic.to_string(),
            order,
            value: random_value(record_bytes),
            acked: Arc::default(),
        }
    }

    fn record(&self) -> Record {
        Record {
            timestamp: TimestampMs::NONE,
            value: Some(self.value.clone()),
            ..Record::default()
        }
    }

    async fn send(&self, producer: usize, partition: u32) -> Result<(), Error> {
        self.producers[producer].send(&self.topic, Some(partition), self.record()).await?.await?;
        self.acked.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }

    /// Writes one record to each partition, so that elections aren't measured.
    ///
    /// # Errors
    /// If a partition rejects it.
    pub async fn touch_each(&self) -> anyhow::Result<()> {
        for partition in 0..self.order.partitions as u32 {
            let sent = self.send(partition as usize % self.producers.len(), partition).await;
            sent.with_context(|| format!("can't write to {}/{partition}", self.topic))?;
        }
        Ok(())
    }

    /// Sends the records of one call.
    async fn send_call(&self, call: u64) -> Sent {
        let (producer, mut partitions) = self.order.place(call);
        let failed = |error, failed| Sent { failed, error: Some(error), ..Sent::default() };
        if self.order.together == 1 {
            let sent = self.send(producer, partitions.next().expect("one record")).await;
            return sent
                .map_or_else(|error| failed(error, 1), |()| Sent { acked: 1, ..Sent::default() });
        }
        let records = partitions.map(|partition| (Some(partition), self.record())).collect();
        let deliveries = match self.producers[producer].send_all(&self.topic, records).await {
            Ok(deliveries) => deliveries.await,
            Err(error) => return failed(error, self.order.together),
        };
        let mut sent = Sent::default();
        for delivery in deliveries {
            match delivery {
                Ok(_) => sent.acked += 1,
                Err(error) => (sent.failed, sent.error) = (sent.failed + 1, Some(error)),
            }
        }
        self.acked.fetch_add(sent.acked, Ordering::Relaxed);
        sent
    }

    /// Sends the records of a call, and records the result unless it is part of the warm-up.
    async fn measure(&self, call: u64, from: Instant, span: Span, into: &Mutex<Measured>) {
        let sent = self.send_call(call).await;
        let failed = sent.failed > 0;
        if from >= span.begins {
            into.lock().expect("no holder panics").take(sent, from.elapsed());
        }
        if failed {
            tokio::time::sleep(AFTER_ERROR).await;
        }
    }
}

/// Sends until the span ends, and waits for every answer. Failed records are counted, not returned
/// as errors.
pub async fn run(
    sender: Arc<Sender>,
    pace: Pace,
    span: Span,
    (window, timeout): (u32, Duration),
    stop: &CancellationToken,
) -> anyhow::Result<Measured> {
    let measured = Arc::new(Mutex::new(Measured::new()?));
    match pace {
        Pace::Closed => send_closed(sender, span, window, &measured, stop).await,
        Pace::ClosedAt(rate) => send_due(sender, rate, None, (span, window), &measured, stop).await,
        Pace::Open(rate) => {
            send_due(sender, rate, Some(timeout), (span, window), &measured, stop).await
        }
    }
    let empty = Measured::new()?;
    Ok(std::mem::replace(&mut *measured.lock().expect("no holder panics"), empty))
}

/// Runs one task for each call that fits into the window.
async fn send_closed(
    sender: Arc<Sender>,
    span: Span,
    window: u32,
    measured: &Arc<Mutex<Measured>>,
    stop: &CancellationToken,
) {
    let next = Arc::new(AtomicU64::new(0));
    let mut slots = JoinSet::new();
    for _ in 0..u64::from(window) / sender.order.together {
        let sender = Arc::clone(&sender);
        let next = Arc::clone(&next);
        let measured = Arc::clone(measured);
        let stop = stop.clone();
        slots.spawn(async move {
            loop {
                let from = Instant::now();
                if from >= span.ends || stop.is_cancelled() {
                    return;
                }
                sender.measure(next.fetch_add(1, Ordering::Relaxed), from, span, &measured).await;
            }
        });
    }
    while slots.join_next().await.is_some() {}
}

/// Sends a record at each due time. In an open loop late records are still sent, within a limit:
/// leaving them out would make the figures look better than they are.
async fn send_due(
    sender: Arc<Sender>,
    rate: f64,
    open: Option<Duration>,
    (span, window): (Span, u32),
    measured: &Arc<Mutex<Measured>>,
    stop: &CancellationToken,
) {
    let slots = Arc::new(Semaphore::new(window as usize));
    let mut due = start_clock(rate, span.ends.saturating_duration_since(Instant::now()));
    let ends = tokio::time::Instant::from_std(span.ends + open.unwrap_or_default());
    let mut number = 0;
    loop {
        let next =
            async { Some((due.recv().await?, Arc::clone(&slots).acquire_owned().await.ok()?)) };
        let (due_at, place) = tokio::select! {
            biased;
            () = stop.cancelled() => break,
            () = tokio::time::sleep_until(ends) => break,
            next = next => match next {
                Some(next) => next,
                None => break,
            },
        };
        let sender = Arc::clone(&sender);
        let measured = Arc::clone(measured);
        let from = if open.is_some() { due_at } else { Instant::now() };
        tokio::spawn(async move {
            sender.measure(number, from, span, &measured).await;
            drop(place);
        });
        number += 1;
    }
    // Once all slots are free, every record has its ack or its error.
    drop(slots.acquire_many(window).await);
    if open.is_some() && !stop.is_cancelled() {
        measured.lock().expect("no holder panics").errors += count_left(&mut due);
    }
}

/// Emits the scheduled time of each record. It uses a thread, because the runtime's timer has only
/// millisecond resolution.
fn start_clock(rate: f64, duration: Duration) -> mpsc::Receiver<Instant> {
    let (due, receiver) = mpsc::channel(DUE_MAX);
    std::thread::spawn(move || {
        let began = Instant::now();
        for number in 0u64.. {
            let after = Duration::from_secs_f64(number as f64 / rate);
            if after >= duration {
                return;
            }
            let at = began + after;
            std::thread::sleep(at.saturating_duration_since(Instant::now()));
            if due.blocking_send(at).is_err() {
                return;
            }
        }
    });
    receiver
}

/// How many were due and not sent.
fn count_left(due: &mut mpsc::Receiver<Instant>) -> u64 {
    due.close();
    std::iter::from_fn(|| due.try_recv().ok()).count() as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_producer_comes_to_each_partition() {
        for together in [1, 3] {
            let order = Order { producers: 2, partitions: 3, stay: 2, together };
            let mut own = [Vec::new(), Vec::new()];
            for call in 0..12 / together {
                let (producer, partitions) = order.place(call);
                own[producer].extend(partitions);
            }
            assert_eq!(own, [[0, 0, 1, 1, 2, 2], [1, 1, 2, 2, 0, 0]]);
        }
    }

    #[test]
    fn the_clock_is_never_early_and_drops_nothing() {
        let began = Instant::now();
        let mut due = start_clock(1000.0, Duration::from_millis(50));
        let mut times = Vec::new();
        while let Some(at) = due.blocking_recv() {
            assert!(at <= Instant::now());
            times.push(at);
        }
        assert_eq!(times.len(), 50);
        assert!(times[0] >= began && times.is_sorted());
    }
}
