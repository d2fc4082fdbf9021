//! Moves the log start. The leader does this with an entry, so that all replicas agree on it.
//! Storage then drops the segments below it.
//!
//! The log start follows from the committed entries. A replica writes it when it applies the entry.
//! A crash in between loses nothing: the producer table's file holds the log start as of the same
//! entry, and a start replays the later entries. Then the log start is written again.

use super::Replica;
use crate::output::{Output, Reply};
use crate::payload::{LogStart, encode_log_start};
use crate::proposal::Pending;
use dlog_core::Acks;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::write::LogPoint;
use dlog_core::{FrameKind, LogIndex, MonotonicTime, Offset, RequestId};

/// A leader's move of the log start that isn't applied yet.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogStartMove {
    to: Offset,
    index: LogIndex,
}

impl Replica {
    pub(super) fn move_log_start(
        &mut self,
        now: MonotonicTime,
        request: RequestId,
        start: LogStart,
        out: &mut Vec<Output>,
    ) {
        let to = start.offset;
        if let Err(error) = self.check_move(to) {
            out.push(Output::Reply { request, result: Err(error) });
            return;
        }
        if to <= self.log_start {
            out.push(Output::Reply {
                request,
                result: Ok(Reply::LogStart { log_start: self.log_start }),
            });
            return;
        }
        let pending = |index, log_start| Pending {
            request,
            acks: Acks::Quorum,
            index,
            term: self.term(),
            reply: Reply::LogStart { log_start },
        };
        if let Some(moving) = self.moving.filter(|moving| moving.to >= to) {
            // An earlier entry already moves the log start as far, so the request waits for that
            // entry.
            let pending = pending(moving.index, moving.to);
            self.pending.push(pending);
            return;
        }
        let index = self.driver.storage().view.last().index.next();
        let pending = pending(index, to);
        match self.propose_entry(
            now,
            FrameKind::LogStart,
            encode_log_start(start),
            Some(pending),
            out,
        ) {
            Ok(()) => {
                // The crate may have dropped the entry, or leadership may have ended in this step.
                let appended =
                    self.driver.is_leader() && self.driver.storage().view.last().index >= index;
                self.moving = appended.then_some(LogStartMove { to, index });
            }
            Err(error) => out.push(Output::Reply { request, result: Err(error) }),
        }
    }

    fn check_move(&self, to: Offset) -> Result<(), ErrorDetail> {
        if self.log.has_state() {
            let text =
                "a log with a state machine has no records; it is shortened as its state is synced";
            return Err(ErrorDetail::rejected(ErrorCode::InvalidArgument, Stage::Admission, text));
        }
        self.check_leading()?;
        let end = self.progress.high_watermark;
        if to > end {
            let text =
                format!("the log can't start at {to}: records are committed up to {end} only");
            return Err(ErrorDetail::rejected(ErrorCode::OffsetOutOfRange, Stage::Admission, text));
        }
        if let Some(first) = self.progress.open_from.filter(|first| to > *first) {
            let text =
                format!("the log can't start at {to}: an open transaction begins at {first}");
            return Err(ErrorDetail::rejected(ErrorCode::OffsetOutOfRange, Stage::Admission, text));
        }
        Ok(())
    }

    /// Handles that storage has dropped segments. It may drop only frames below the log start,
    /// frames that compaction or tiering has replaced, and those that a state machine has applied.
    pub(super) fn on_local_start(&mut self, start: LogPoint, out: &mut Vec<Output>) {
        let needed = if self.log.has_state() {
            start.index > self.state_applied
        } else {
            start.next_offset > self.log_start && !self.producers.table().replaces(start)
        };
        if needed {
            let reason = format!(
                "storage dropped frames up to {} (offset {}), which are still needed; the log \
                 starts at {}, its state is as of {}",
                start.index, start.next_offset, self.log_start, self.state_applied
            );
            self.halt(reason, out);
            return;
        }
        if self.dropped.is_none_or(|known| known.index < start.index) {
            self.dropped = Some(start);
        }
    }

    /// Removes dropped frames from the view. After a snapshot, the start in storage may be above
    /// the applied index. The view then keeps its frames until they are applied.
    pub(super) fn clip(&mut self) {
        let Some(start) = self.dropped else { return };
        let view = &self.driver.storage().view;
        if start.index <= view.applied().min(view.written().index) {
            self.dropped = None;
            self.driver.clip(start);
        }
    }
}
