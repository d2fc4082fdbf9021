//! Checks the first offset of a stream. An offset below the log start is always refused. An offset
//! above the end is refused only by the leader, or by a replica that has just asked the leader.

use super::{Consumer, Progress};
use dlog_consensus::Role;
use dlog_core::Offset;
use dlog_core::error::{ErrorCode, ErrorDetail, Outcome};
use dlog_node_runtime::base::errors::out_of_range;
use tokio::time::Instant;

impl Consumer {
    /// For a linearizable read: asks the leader for the log's end, and waits until everything below
    /// it is readable here. That includes all records acked before the call. `None` for other
    /// reads.
    ///
    /// # Errors
    /// Retryable errors: the leader didn't confirm the end in time, or this replica doesn't have
    /// all these records yet.
    pub(super) async fn confirmed_end(&self) -> Result<Option<Offset>, ErrorDetail> {
        if !self.input.linearizable {
            return Ok(None);
        }
        let deadline = Instant::now() + self.input.max_wait;
        let end =
            self.reader.replica.read_index(deadline).await.map_err(|error| match error.code {
                // A read changes nothing, so its outcome is always rejected.
                ErrorCode::NotLeader | ErrorCode::Timeout => {
                    ErrorDetail { outcome: Outcome::Rejected, ..error }
                }
                _ => error,
            })?;
        self.reader.replica.readable(end, deadline).await?;
        Ok(Some(end))
    }

    /// Waits until all records before the stream's first offset are readable on this replica.
    ///
    /// # Errors
    /// `offset_out_of_range` below the log start, or, after a read index (`confirmed`, or a
    /// leader's own), above the end; `not_yet_available` if this replica doesn't have these records
    /// in time; the error of a deleted replica.
    pub(super) async fn check_start(
        &self,
        watch: &mut Progress,
        confirmed: Option<Offset>,
    ) -> Result<(), ErrorDetail> {
        let log_start = self.reader.replica.log_start();
        if self.reader.replica.has_lost(self.input.from, log_start) {
            return Err(out_of_range(self.input.from, log_start, watch.borrow().high_watermark));
        }
        let deadline = Instant::now() + self.input.max_wait;
        let mut end: Option<Offset> = None;
        loop {
            let progress = *watch.borrow_and_update();
            if self.input.from <= progress.durable_bound {
                return Ok(());
            }
            if let Some(end) =
                confirmed.filter(|end| self.input.from > (*end).max(progress.high_watermark))
            {
                return Err(out_of_range(self.input.from, log_start, end));
            }
            let can_confirm = progress.role == Role::Leader && !progress.is_end_unknown;
            if self.input.from > progress.high_watermark && can_confirm && end.is_none() {
                // After an error this replica no longer leads, or can't confirm it. It then waits
                // like any other replica.
                end = self.reader.replica.read_index(deadline).await.ok();
                match end {
                    Some(end) if self.input.from > end => {
                        return Err(out_of_range(self.input.from, log_start, end));
                    }
                    _ => {}
                }
                continue;
            }
            match tokio::time::timeout_at(deadline, watch.changed()).await {
                Ok(Ok(())) => {}
                Ok(Err(_)) => return Err(self.gone()),
                Err(_) => return Err(self.not_yet(self.input.from, progress.durable_bound)),
            }
        }
    }
}
