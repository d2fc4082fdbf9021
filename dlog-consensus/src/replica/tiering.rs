//! Appends the entries of tiered storage that a leader's keeper makes, and tells storage what the
//! committed ones mean ([`dlog_core::tier`]).

use super::Replica;
use crate::output::Output;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::tier::{Entry, TierState};
use dlog_core::{FrameKind, MonotonicTime, RequestId};

impl Replica {
    /// The entry frees space, so it may use the disk's reserve.
    pub(super) fn propose_tier(
        &mut self,
        now: MonotonicTime,
        request: RequestId,
        entry: &Entry,
        out: &mut Vec<Output>,
    ) {
        match self.check_tier(entry) {
            Ok(()) => self.propose_for(now, request, (FrameKind::Tier, entry.encode()), out),
            Err(error) => out.push(Output::Reply { request, result: Err(error) }),
        }
    }

    fn check_tier(&self, entry: &Entry) -> Result<(), ErrorDetail> {
        self.check_leading()?;
        let is_committed =
            entry.check_place(self.progress.commit.next(), self.progress.high_watermark).is_ok();
        if self.log.has_state() || !is_committed || !entry.from.leads_to(entry.to) {
            let text = "only committed frames of a partition can be tiered";
            return Err(ErrorDetail::rejected(ErrorCode::InvalidArgument, Stage::Admission, text));
        }
        Ok(())
    }

    /// The state of tiering as of the last applied entry, or of the last snapshot.
    pub fn tier(&self) -> TierState {
        self.producers.table().tier
    }

    /// Storage keeps this state only in memory, so it is told again after a start or a snapshot.
    pub(super) fn report_tier(&mut self, out: &mut Vec<Output>) {
        if std::mem::take(&mut self.tier_unsaid) && self.tier() != TierState::default() {
            out.push(Output::Tiered(Box::new(self.tier())));
        }
    }
}
