//! Appends the entries of key compaction that a leader's cleaner makes, and tells storage what the
//! committed ones mean ([`dlog_core::compaction`]).

use super::Replica;
use crate::output::Output;
use bytes::Bytes;
use dlog_core::compaction::CompactionState;
use dlog_core::compaction::entry::Entry;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::{FrameKind, MonotonicTime, RequestId, Term};

impl Replica {
    pub(super) fn propose_compaction(
        &mut self,
        now: MonotonicTime,
        request: RequestId,
        (entry, term): (Bytes, Term),
        out: &mut Vec<Output>,
    ) {
        match self.check_compaction(&entry, term) {
            Ok(()) => self.propose_for(now, request, (FrameKind::Compaction, entry), out),
            Err(error) => out.push(Output::Reply { request, result: Err(error) }),
        }
    }

    fn check_compaction(&self, entry: &Bytes, term: Term) -> Result<(), ErrorDetail> {
        let refused = |code, text: &str| ErrorDetail::rejected(code, Stage::Admission, text);
        self.check_leading()?;
        if term != self.term() {
            return Err(self.not_leader(false));
        }
        self.check_applied_earlier_terms()?;
        let last = self.driver.storage().view.last();
        let entry = Entry::decode(entry)
            .and_then(|entry| {
                entry.check_place(last.index.next(), last.next_offset).map(|()| entry)
            })
            .map_err(|error| refused(ErrorCode::InvalidArgument, &error.to_string()))?;
        if self.log.has_state()
            || entry.pass().is_some_and(|pass| !self.compaction().accepts(&pass))
        {
            return Err(refused(
                ErrorCode::InvalidArgument,
                "the log doesn't take this pass of compaction",
            ));
        }
        // The end of a pass frees space, so it may use the disk's reserve.
        if matches!(entry, Entry::Chunk(_)) { self.check_space() } else { Ok(()) }
    }

    /// The state of compaction as of the last applied entry, or of the last snapshot.
    pub fn compaction(&self) -> CompactionState {
        self.producers.table().compaction
    }

    /// Storage keeps this state only in memory, so it is told again after a start or a snapshot.
    pub(super) fn report_compaction(&mut self, out: &mut Vec<Output>) {
        if std::mem::take(&mut self.compaction_unsaid)
            && self.compaction() != CompactionState::default()
        {
            out.push(Output::Compacted(Box::new(self.compaction())));
        }
    }
}
