//! Refuses records while a log holds as many bytes as its [`SizeLimit`] allows.
//!
//! The leader counts all frames from the batch that has the log start to its last one, committed
//! or not. It asks storage for those that are no longer in memory: once, and again after each move
//! of the log start. Batches that depend on the answer wait for it in `early.rs`.

use super::Replica;
use crate::bound::{Measured, SizeLimit, Span, Tally};
use crate::output::Output;
use dlog_core::error::{ErrorCode, ErrorDetail, ErrorReason, Stage};

/// Ticks after a failed measurement until the next one.
const RETRY_TICKS: u64 = 20;
/// When a producer may retry while the bytes aren't known.
const RETRY_MS: u32 = 50;

impl Replica {
    /// The newest bound in the log, committed or not. Retention by size must not go by an older
    /// catalogue: records may have been accepted with the promise that it doesn't delete them.
    pub fn bound(&self) -> SizeLimit {
        let applied = self.producers.table().bound;
        self.driver.storage().view.bound().map_or(applied, |unapplied| applied.or_newer(unapplied))
    }

    /// The bytes that a leader holds, if it counts them. An upper limit while storage is asked.
    pub(super) fn held_bytes(&self) -> Option<u64> {
        if self.counts_bytes && self.driver.is_leader() {
            self.driver.storage().view.held_bytes()
        } else {
            None
        }
    }

    fn measured(&self) -> Option<&Measured> {
        self.driver.storage().view.tally.as_ref().map(|tally| &tally.measured)
    }

    /// Whether an answer of storage is due.
    pub(super) fn is_measuring(&self) -> bool {
        matches!(self.measured(), Some(Measured::Asked { .. }))
    }

    /// Begins a new tally if a leader has none from the present log start.
    pub(super) fn count_bytes(&mut self, out: &mut Vec<Output>) {
        if !self.counts_bytes || !self.driver.is_leader() {
            return;
        }
        let from = self.log_start;
        let ticks = self.ticks;
        let view = &mut self.driver.storage_mut().view;
        let is_due = |tally: &Tally| matches!(tally.measured, Measured::Failed { retry_tick, .. } if retry_tick <= ticks);
        if view.tally.as_ref().is_some_and(|tally| tally.span.from == from && !is_due(tally)) {
            return;
        }
        let span = Span { from, through: view.pinned_start().previous() };
        let measured = if view.offset_after(span.through).is_some_and(|end| end <= from) {
            Measured::Exactly(0)
        } else {
            out.push(Output::Measure { span });
            Measured::Asked { at_most: view.tally.as_ref().and_then(Tally::bytes) }
        };
        view.tally = Some(Tally { span, measured, later: 0 });
    }

    pub(super) fn on_measured(&mut self, span: Span, result: Result<u64, String>) {
        let retry_tick = self.ticks + RETRY_TICKS;
        if let Some(tally) =
            self.driver.storage_mut().view.tally.as_mut().filter(|tally| tally.span == span)
        {
            tally.measured = result
                .map_or_else(|reason| Measured::Failed { reason, retry_tick }, Measured::Exactly);
        }
    }

    /// Checks that the log, with the `admitted` bytes that aren't in it yet, is below its bound.
    /// The size of the next batch doesn't matter, so no small batch overtakes a refused one.
    pub(super) fn check_bound(&self, bound: SizeLimit, admitted: u64) -> Result<(), ErrorDetail> {
        let Some(bound) = bound.bytes else { return Ok(()) };
        let text = match (self.held_bytes().map(|held| held + admitted), self.measured()) {
            (Some(held), _) if held < bound => return Ok(()),
            (Some(held), Some(Measured::Exactly(_))) => {
                // An earlier leader may have moved the log start.
                self.check_applied_earlier_terms()?;
                return Err(full(held, bound));
            }
            (_, Some(Measured::Failed { reason, .. })) => {
                format!(
                    "the leader can't tell whether the partition is full: {reason}; see `dlog \
                     cluster health`"
                )
            }
            _ => "the leader doesn't know yet whether the partition is full; retry in a moment"
                .to_owned(),
        };
        Err(ErrorDetail::rejected(ErrorCode::Unavailable, Stage::Admission, text)
            .with_retry_after_ms(RETRY_MS))
    }
}

fn full(held: u64, bound: u64) -> ErrorDetail {
    let text = format!(
        "the partition is full: it holds {held} of {bound} bytes, and retention.discard is new; \
         raise retention.bytes, or make room with `dlog topic trim --finished`"
    );
    ErrorDetail::rejected(ErrorCode::UnsafeRefused, Stage::Admission, text)
        .with_reason(ErrorReason::TopicFull)
}
