//! [`Ids`]: the unique ids of this node. They depend on nothing but its id, its clock and one file,
//! so they need no majority.

mod generator;
#[cfg(test)]
mod tests;

pub use generator::{CEILING_FILE, ceiling_time};

use dlog_core::error::{ErrorCode, ErrorDetail, ErrorReason, Stage};
use dlog_core::unique_id::{self, EPOCH, NODE_MAX, PER_MILLISECOND};
use dlog_core::{MonotonicTime, NodeId, TimestampMs};
use dlog_node_runtime::base::clock::{Clock, show_time, wall_clock};
use dlog_node_runtime::base::errors::shutting_down;
use dlog_node_runtime::base::fatal::fatal;
use dlog_storage::{OsDisk, StorageError};
use generator::{Generator, Refusal, since_epoch_ms};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;

/// How far demand may push the ids ahead of the clock before callers wait.
const BURST: Duration = Duration::from_secs(1);
/// The longest wait for other callers and for the disk.
const TIMEOUT: Duration = Duration::from_secs(5);

pub struct Ids {
    node: NodeId,
    disk: OsDisk,
    clock: Clock,
    /// Callers take turns in the order of their arrival.
    state: Arc<Mutex<PacedGenerator>>,
}

#[derive(Default)]
struct PacedGenerator {
    /// `None` until the first use, so that a node that gives no ids has no file for them.
    generator: Option<Generator<OsDisk>>,
    pace: Pace,
}

/// Limits the ids to [`PER_MILLISECOND`], after a [`BURST`]. Without it, one caller could move the
/// node's ids years ahead. It uses the monotonic clock, so a wall clock that is behind slows
/// nobody.
#[derive(Default)]
struct Pace {
    /// When the ids that were taken so far will have been earned.
    earned_at: MonotonicTime,
}

impl Pace {
    /// How long the next caller must wait.
    fn wait(&self, now: MonotonicTime) -> Duration {
        self.earned_at.since(now).saturating_sub(BURST)
    }

    fn charge(&mut self, count: u32, now: MonotonicTime) {
        let cost = Duration::from_nanos((u64::from(count) * 1_000_000).div_ceil(PER_MILLISECOND));
        self.earned_at = self.earned_at.max(now).plus(cost);
    }
}

impl Ids {
    pub fn new(node: NodeId, disk: OsDisk, clock: Clock) -> Ids {
        Ids { node, disk, clock, state: Arc::default() }
    }

    /// Returns `count` ids in rising order. Safe to cancel.
    ///
    /// # Errors
    /// `unsupported` if the node's id doesn't fit, `unavailable` for a wrong clock or a failing
    /// disk, `disk_full`, `overloaded`.
    pub async fn next(&self, count: u32) -> Result<Vec<i64>, ErrorDetail> {
        if self.node > NODE_MAX {
            let text = format!(
                "this node has the id {}, and only nodes up to {NODE_MAX} can give ids; ask an \
                 older node",
                self.node
            );
            let error = ErrorDetail::rejected(ErrorCode::Unsupported, Stage::Service, text);
            return Err(error.with_reason(ErrorReason::NodeIdTooHigh));
        }
        let positions = tokio::time::timeout(TIMEOUT, self.take(count)).await.map_err(|_| {
            let text =
                "too many ids are requested from this node, or its disk is slow; ask another node";
            ErrorDetail::rejected(ErrorCode::Overloaded, Stage::Admission, text)
        })??;
        Ok(positions.map(|position| unique_id::at_position(self.node, position)).collect())
    }

    async fn take(&self, count: u32) -> Result<Range<u64>, ErrorDetail> {
        let mut state = Arc::clone(&self.state).lock_owned().await;
        let wait = state.pace.wait(self.clock.now());
        if !wait.is_zero() {
            tokio::time::sleep(wait).await;
        }
        // Only after the wait: callers that give up must not make the others wait longer.
        state.pace.charge(count, self.clock.now());
        let now = wall_clock();
        if let Some(positions) =
            state.generator.as_mut().and_then(|generator| generator.try_take(count, now))
        {
            return Ok(positions);
        }
        // The runtime's threads acknowledge records, so they must not sync. The lock moves along:
        // if this caller gives up, the next one still waits for the sync.
        let disk = self.disk.clone();
        let taken = tokio::task::spawn_blocking(move || {
            let generator = match &mut state.generator {
                Some(generator) => generator,
                none => none.insert(
                    Generator::open(&disk)
                        .map_err(|error| explain(Refusal::Storage(error), now))?,
                ),
            };
            generator.take(count, now).map_err(|refusal| explain(refusal, now))
        });
        taken.await.unwrap_or_else(|_| Err(shutting_down()))
    }
}

/// The error for the caller. A failed sync ends the process, as everywhere.
fn explain(refusal: Refusal, now: TimestampMs) -> ErrorDetail {
    let what = match refusal {
        Refusal::Storage(error @ StorageError::SyncFailed { .. }) => fatal(&error.to_string()),
        Refusal::Storage(error) => {
            let code = if error.is_full() { ErrorCode::DiskFull } else { ErrorCode::Unavailable };
            return ErrorDetail::rejected(code, Stage::Storage, error.to_string());
        }
        Refusal::ClockBehind { .. } if now < EPOCH => {
            "but ids begin in 2026: correct the clock".to_owned()
        }
        Refusal::ClockBehind { ceiling } => format!(
            "decades before its last ids ({}): correct the clock; if it is right, replace the node",
            show_time(ceiling.0)
        ),
        Refusal::ClockAhead { ceiling } => format!(
            "decades after {}: correct the clock; if it is right, stop the node and run `truncate \
             -s {} {CEILING_FILE}` in its data directory",
            show_time(ceiling.0),
            since_epoch_ms(now) / 1000
        ),
        Refusal::UsedUp => {
            "and its ids would be after 2095, where ids end: correct the clock".to_owned()
        }
    };
    let text =
        format!("this node gives no ids, because its clock says {}, {what}", show_time(now.0));
    ErrorDetail::rejected(ErrorCode::Unavailable, Stage::Service, text)
        .with_reason(ErrorReason::ClockWrong)
}
