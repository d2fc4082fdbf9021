//! [`Queue`]: any number of workers share the records of topics, as jobs.
//!
//! A job is locked for one worker at a time. It comes again until it is accepted or dead. Once an
//! accept is answered, it never does. [`Admin::create_queue`](crate::Admin::create_queue) makes a
//! queue, whose [settings](QueueSettings) can order its jobs, or let producers [delay](delayed)
//! them.
//!
//! ```no_run
//! use dlog_client::queue::WorkerOptions;
//!
//! # fn resize(_: &dlog_client::Record) -> Result<(), String> { Ok(()) }
//! # async fn work(client: dlog_client::Client) -> Result<(), dlog_client::Error> {
//! let mut worker = client.queue("thumbnails").worker(WorkerOptions::default())?;
//! while let Some(job) = worker.next().await {
//!     let job = job?;
//!     match resize(&job.record) {
//!         Ok(()) => job.accept().await?,
//!         Err(why) => job.reject(&why).await?,
//!     };
//! }
//! # Ok(())
//! # }
//! ```

mod keeper;
mod leaders;
mod opening;
mod taking;
mod worker;

pub use crate::admin::queue_description::{
    DelayedJob, JobCounts, QueueDescription, QueuePartition, QueueSettings,
};
pub use worker::{Job, Worker, WorkerOptions};

use crate::client::Retry;
use crate::connection::Connection;
use crate::deadline::Deadline;
use crate::encryption::Decryption;
use crate::{Client, Error};
use dlog_core::queue::{JOBS_MAX, Receipt, check_settling};
use dlog_core::{ErrorCode, Offset, Record, TimestampMs};
use dlog_protocol::{services, v1};
use leaders::Leaders;
use opening::Openers;
use std::sync::Arc;
use std::time::Duration;

/// This record, as a job that is not delivered before `delay` has passed. Only a queue with
/// [`QueueSettings::delay_max`] heeds that. [`Record::with_deliver_at`] takes a point in time.
///
/// ```
/// use dlog_client::{Record, TimestampMs, queue};
/// use std::time::Duration;
///
/// let reminder = queue::delayed(Record::new(TimestampMs::NONE, "call back"), Duration::from_secs(600));
/// assert_eq!(reminder.headers[0].key, "dlog.deliver.at");
/// ```
pub fn delayed(record: Record, delay: Duration) -> Record {
    let delay_ms = u64::try_from(delay.as_millis()).unwrap_or(u64::MAX);
    record.with_deliver_at(TimestampMs(crate::producer::now().0.saturating_add_unsigned(delay_ms)))
}

/// For how much longer a record's header delays it, by this machine's clock. This is for dlog's own
/// commands.
#[doc(hidden)]
pub fn delay_left(record: &Record) -> Duration {
    let Some(Ok(time)) = dlog_core::queue::deliver_at(&record.headers) else {
        return Duration::ZERO;
    };
    crate::producer::now().until(time)
}

/// A job that [`Queue::take`] has locked.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TakenJob {
    /// The name of its topic.
    pub topic: String,
    /// Its partition.
    pub partition: u32,
    /// Its offset.
    pub offset: Offset,
    /// Key, value, headers and timestamp.
    pub record: Record,
    /// The number of this delivery, from 1.
    pub delivery: u32,
    /// Whether it dies unless it is accepted now.
    pub is_last: bool,
    /// How long the lock lasts from the take, unless it is renewed.
    pub lock: Duration,
    /// Names the lock in [`Queue::settle`]. It is safe in URLs, and any process can use it.
    pub receipt: String,
}

/// What becomes of a locked job.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Verdict {
    /// It is done, and never comes again.
    Accept,
    /// It comes again after the queue's retry delay, unless this was its last delivery.
    Release,
    /// The same with another delay, of up to 7 days.
    ReleaseAfter(Duration),
    /// As `Release`. The job keeps this reason, of up to 256 bytes, while it waits or is dead.
    Fail(String),
    /// It is dead, for this reason of up to 256 bytes.
    Reject(String),
    /// Its lock starts again.
    Renew,
    /// No work on it has begun. It is ready at once, and the delivery doesn't count.
    GiveBack,
    /// As `Fail`, with the delay of `ReleaseAfter`.
    FailAfter(Duration, String),
}

impl Verdict {
    /// The release with this delay and this reason. An empty reason is none.
    pub fn release(delay: Option<Duration>, reason: String) -> Verdict {
        match delay {
            Some(delay) => Verdict::FailAfter(delay, reason),
            None => Verdict::Fail(reason),
        }
    }
}

/// The result of a [`Verdict`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Settled {
    /// A majority has it. Accepting or rejecting a job that is finished or dead has this result
    /// too.
    Ok,
    /// The lock had ended, so nothing was changed. Another worker may have the job.
    LockLost,
}

/// One queue. Clones share what they know of it, and their waits.
#[derive(Clone, Debug)]
pub struct Queue {
    client: Client,
    name: Arc<str>,
    leaders: Arc<Leaders>,
    openers: Option<Arc<Openers>>,
}

impl Client {
    /// A handle for the jobs of a queue. It sends nothing yet.
    pub fn queue(&self, name: &str) -> Queue {
        Queue { client: self.clone(), name: name.into(), leaders: Arc::default(), openers: None }
    }
}

impl Queue {
    /// The queue's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// This queue, with its jobs verified and decrypted; see [`encryption`](crate::encryption).
    /// Jobs have no order, so gaps and repeats aren't noticed. One that fails is released, and is
    /// named in an error if the take has no other job, or else in a warning.
    /// [`Decryption::skip_unverified`] replaces both.
    ///
    /// # Errors
    /// `invalid_argument` if `decryption` has a filter.
    pub fn decrypting(self, decryption: Decryption) -> Result<Queue, Error> {
        Ok(Queue { openers: Some(Arc::new(Openers::new(decryption)?)), ..self })
    }

    /// Locks up to `count` jobs, of 1 MiB together. It returns as soon as it has any, and with none
    /// after `max_wait`. It is safe to cancel: jobs that it has locked are then given back.
    ///
    /// # Errors
    /// `unknown_group`, the reason `not_a_queue`, `permission_denied`; `invalid_argument` unless
    /// `count` is 1 to 1,000. If it has no job, and some partition couldn't be asked or read, it
    /// returns that error.
    pub async fn take(&self, count: u32, max_wait: Duration) -> Result<Vec<TakenJob>, Error> {
        check_count(count)?;
        let until = Deadline::after(max_wait);
        let jobs = self.take_now(count).await?;
        if !jobs.is_empty() || max_wait.is_zero() {
            return Ok(jobs);
        }
        let Some(mut waits) = until.bound(self.leaders.line.lock()).await else { return Ok(jobs) };
        while until.bound(self.news(&mut waits)).await.is_some() {
            let jobs = self.take_now(count).await?;
            if !jobs.is_empty() {
                return Ok(jobs);
            }
        }
        Ok(Vec::new())
    }

    /// Applies a verdict to the job of each receipt, and returns the results in the same order.
    ///
    /// # Errors
    /// `invalid_argument`, with nothing changed, for a text that is no receipt of this queue, for
    /// more than 1,000, and for a delay or a reason above its limit. After a `timeout` the call can
    /// be repeated.
    pub async fn settle(
        &self,
        verdicts: impl IntoIterator<Item = (impl Into<String>, Verdict)>,
    ) -> Result<Vec<Settled>, Error> {
        let settlements = verdicts
            .into_iter()
            .map(|(receipt, verdict)| settlement(&self.name, receipt.into(), verdict));
        let answer = self.send(settlements.collect::<Result<_, _>>()?).await?;
        Ok(answer.lock_lost.into_iter().map(settled).collect())
    }

    async fn send(&self, settlements: Vec<v1::Settlement>) -> Result<v1::SettleResponse, Error> {
        check_settling(settlements.len(), None, "").map_err(invalid)?;
        let request = v1::SettleRequest { queue: self.name.to_string(), settlements };
        ask!(self, "settling the jobs", Retry::Always, queues_client.settle(request))
    }
}

fn settlement(queue: &str, receipt: String, verdict: Verdict) -> Result<v1::Settlement, Error> {
    let (verdict, delay, reason) = match verdict {
        Verdict::Accept => (v1::Verdict::Accept, None, String::new()),
        Verdict::Release => (v1::Verdict::Release, None, String::new()),
        Verdict::ReleaseAfter(delay) => (v1::Verdict::Release, Some(delay), String::new()),
        Verdict::Fail(reason) => (v1::Verdict::Release, None, reason),
        Verdict::FailAfter(delay, reason) => (v1::Verdict::Release, Some(delay), reason),
        Verdict::Reject(reason) => (v1::Verdict::Reject, None, reason),
        Verdict::Renew => (v1::Verdict::Renew, None, String::new()),
        Verdict::GiveBack => (v1::Verdict::GiveBack, None, String::new()),
    };
    Receipt::parse(&receipt, queue)
        .and_then(|_| check_settling(1, delay, &reason))
        .map_err(invalid)?;
    Ok(v1::Settlement {
        receipt,
        verdict: verdict.into(),
        delay_ms: delay.map(|delay| delay.as_millis() as u64),
        reason,
    })
}

fn settled(is_lost: bool) -> Settled {
    if is_lost { Settled::LockLost } else { Settled::Ok }
}

fn check_count(count: u32) -> Result<(), Error> {
    match count {
        1..=JOBS_MAX => Ok(()),
        _ => Err(invalid(format!("1 to {JOBS_MAX} jobs can be taken at once, not {count}"))),
    }
}

fn invalid(why: impl Into<String>) -> Error {
    Error::rejected(ErrorCode::InvalidArgument, why)
}

/// As much of a text as a reason may have.
fn as_reason(text: &str) -> String {
    text[..text.floor_char_boundary(dlog_core::queue::REASON_BYTES_MAX)].to_owned()
}
