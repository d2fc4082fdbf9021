//! [`Progress`]: the mirror's messages, and on a terminal one line with its rate and lag.

use dlog_format::{out, units};
use indicatif::{HumanCount, ProgressBar, ProgressStyle};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};

const WARNING_REPEATS_AFTER: Duration = Duration::from_secs(60);

/// The offsets that a partition's copy lacks; `None` while its history is unchecked.
#[derive(Default)]
pub struct Lag(Mutex<Option<Range<u64>>>);

impl Lag {
    pub fn get(&self) -> Option<Range<u64>> {
        self.0.lock().expect("no holder panics").clone()
    }

    pub fn set(&self, offsets: Option<Range<u64>>) {
        *self.0.lock().expect("no holder panics") = offsets;
    }
}

pub struct Progress {
    line: ProgressBar,
    bytes: AtomicU64,
    lags: Mutex<Vec<Weak<Lag>>>,
    warned: Mutex<BTreeMap<String, Instant>>,
}

impl Default for Progress {
    fn default() -> Progress {
        let line = ProgressBar::no_length()
            .with_style(ProgressStyle::with_template("{msg}").expect("a valid template"));
        Progress {
            line,
            bytes: AtomicU64::new(0),
            lags: Mutex::default(),
            warned: Mutex::default(),
        }
    }
}

impl Progress {
    /// A lag that counts until it is dropped.
    pub fn new_lag(&self) -> Arc<Lag> {
        let lag = Arc::default();
        self.lags.lock().expect("no holder panics").push(Arc::downgrade(&lag));
        lag
    }

    pub fn add(&self, bytes: usize) {
        self.bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    pub fn note(&self, text: impl AsRef<str>) {
        self.line.suspend(|| out::note(text));
    }

    /// Many partitions share a cause, so the same one is told once a minute.
    pub fn warn(&self, subject: &str, cause: String) {
        let mut warned = self.warned.lock().expect("no holder panics");
        warned.retain(|_, at| at.elapsed() < WARNING_REPEATS_AFTER);
        warned.entry(cause).or_insert_with_key(|cause| {
            self.note(format!("warning: {subject}: {cause}"));
            Instant::now()
        });
    }

    /// Shows the line while `work` runs. `done` says what happens to the bytes.
    pub async fn shown<T>(&self, done: &str, work: impl Future<Output = T>) -> T {
        let mut work = Box::pin(work);
        let mut before = 0;
        loop {
            if let Ok(result) = tokio::time::timeout(Duration::from_secs(1), &mut work).await {
                self.line.finish_and_clear();
                return result;
            }
            let bytes = self.bytes.load(Ordering::Relaxed);
            let [total, rate] = [bytes, bytes - before].map(units::show_bytes);
            self.line.set_message(format!("{total} {done}, {rate}/s, {}", self.lag_text()));
            before = bytes;
        }
    }

    fn lag_text(&self) -> String {
        let mut lags = self.lags.lock().expect("no holder panics");
        lags.retain(|lag| lag.strong_count() > 0);
        let known = Vec::from_iter(lags.iter().filter_map(|lag| lag.upgrade()?.get()));
        let offsets =
            known.iter().map(|lag| lag.end.saturating_sub(lag.start)).fold(0, u64::saturating_add);
        format!(
            "{} offsets to go in {} of {} partitions",
            HumanCount(offsets),
            known.len(),
            lags.len()
        )
    }
}
