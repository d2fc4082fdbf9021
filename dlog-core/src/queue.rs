//! What nodes and clients share about work queues: limits, settings and receipts.

mod receipt;
pub mod rules;
pub mod settings;

pub use receipt::Receipt;
pub use settings::{Begin, Settings};

use crate::{Header, TimestampMs};
use std::time::Duration;

/// The `kind` of a group that is a queue.
pub const KIND: &str = "queue";
/// The most jobs of one take, and the most receipts of one call.
pub const JOBS_MAX: u32 = 1_000;
/// The most ranges of jobs in one call of a backup or a restore. Each may have a reason.
pub const SAVED_RANGES_MAX: usize = 2_000;
/// The most topics of one queue.
pub const TOPICS_MAX: usize = 100;
/// The most bytes of the reason for which a job is rejected or released.
pub const REASON_BYTES_MAX: usize = 256;
/// The longest delay of a job, whether its worker or its producer sets it.
pub const DELAY_MAX: Duration = Duration::from_secs(7 * 24 * 3600);
/// The header with the time before which a job is not delivered, in decimal milliseconds since the
/// Unix epoch. The last one of a record counts.
pub const DELIVER_AT: &str = "dlog.deliver.at";
/// The longest wait of one request for jobs.
pub const WAIT_MAX: Duration = Duration::from_secs(20);

/// The end of the name of the queue in which commands below level 8 note the letters that they have
/// sent back.
const PROGRESS_SUFFIX: &str = ".retried";

/// The name of that queue for this one.
pub fn progress_of(queue: &str) -> String {
    format!("{queue}{PROGRESS_SUFFIX}")
}

/// The queue whose progress a queue of this name may have.
pub fn progress_for(name: &str) -> Option<&str> {
    name.strip_suffix(PROGRESS_SUFFIX)
}

/// Whether a queue with these topics reads another one's letters. A user's queue may be named like
/// a progress too, and this tells them apart.
pub fn reads_letters(topics: &[String], letter_topics: &[String]) -> bool {
    topics.iter().any(|topic| letter_topics.contains(topic))
}

/// Checks the parts of a call that settles jobs.
///
/// # Errors
/// Says which limit is exceeded.
pub fn check_settling(
    receipts: usize,
    delay: Option<Duration>,
    reason: &str,
) -> Result<(), String> {
    if receipts > JOBS_MAX as usize {
        return Err(format!(
            "there are {receipts} receipts, and one call takes {JOBS_MAX} at most"
        ));
    }
    if delay.is_some_and(|delay| delay > DELAY_MAX) {
        return Err("a job can be delayed by 7d at most".to_owned());
    }
    if reason.len() > REASON_BYTES_MAX {
        return Err(format!(
            "the reason has {} bytes, and {REASON_BYTES_MAX} are allowed",
            reason.len()
        ));
    }
    Ok(())
}

/// The header [`DELIVER_AT`] is no decimal number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UnreadableTime;

/// The time in a record's header [`DELIVER_AT`], if it has one.
pub fn deliver_at(headers: &[Header]) -> Option<Result<TimestampMs, UnreadableTime>> {
    let header = headers.iter().rfind(|header| header.key == DELIVER_AT)?;
    let number = header.value.as_deref().and_then(|bytes| str::from_utf8(bytes).ok()?.parse().ok());
    Some(number.map(TimestampMs).ok_or(UnreadableTime))
}

/// 2001, in seconds since 1970. No job is older.
const OLDEST_SECONDS: i64 = 978_307_200;

/// Whether a job's time lies before 2001. It is then most likely in seconds, or a duration. A time
/// of 0 or less is a common way to ask for no delay.
pub fn looks_like_seconds(time: TimestampMs) -> bool {
    (1..1000 * OLDEST_SECONDS).contains(&time.0)
}

/// Whether such a time may stand for one that is still to come.
pub fn may_mean_later(time: TimestampMs, now: TimestampMs) -> bool {
    looks_like_seconds(time) && !(OLDEST_SECONDS..=now.0 / 1000).contains(&time.0)
}

/// The warning of such a time.
pub fn warning_of_seconds(time: TimestampMs) -> String {
    format!(
        "the time {} looks like seconds, or a duration, so the job can't wait for it; {DELIVER_AT} \
         counts milliseconds since 1970",
        time.0
    )
}

/// The limit on delays for a new queue whose topics keep their records for these times.
pub fn default_delay_max(retentions: impl Iterator<Item = Duration>) -> Duration {
    // With 0, the queue would ignore the header.
    retentions.map(|time| time / 2).fold(DELAY_MAX, Duration::min).max(Duration::from_millis(1))
}

/// Whether records that are kept for `retention` may be deleted while their jobs wait for
/// `delay_max`. The other half of the retention is left for the backlog, and for retries.
pub fn outlasts_retention(delay_max: Duration, retention: Duration) -> bool {
    delay_max > retention / 2
}

/// Checks the number of a queue's topics.
///
/// # Errors
/// If there are too many.
pub fn check_topics(count: usize) -> Result<(), String> {
    if count > TOPICS_MAX {
        Err(format!("a queue has {TOPICS_MAX} topics at most, not {count}"))
    } else {
        Ok(())
    }
}
