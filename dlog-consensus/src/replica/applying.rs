//! Applies committed entries to the producer table, the log start, compaction and the membership,
//! and passes commands to the state machine.

use super::Replica;
use crate::output::Output;
use crate::payload;
use crate::ready::Drained;
use dlog_core::batch::BatchHeader;
use dlog_core::{Frame, FrameKind, MonotonicTime};

impl Replica {
    /// Applies entries that are committed and durable here. The snapshots to send stay in
    /// `drained`: they contain the state after these entries.
    pub(super) fn apply(
        &mut self,
        now: MonotonicTime,
        drained: &mut Drained,
        out: &mut Vec<Output>,
    ) {
        let log_start = self.log_start;
        for frame in &drained.committed {
            match frame.kind {
                FrameKind::Command => self.untold.push(frame.clone()),
                // The membership that configuration entries lead to is in `drained.membership`.
                FrameKind::NoOp | FrameKind::Configuration => {}
                _ => {
                    if let Err(reason) = self.apply_frame(frame) {
                        self.halt(format!("frame {} can't be applied: {reason}", frame.index), out);
                        drained.snapshots.clear();
                        return;
                    }
                }
            }
        }
        self.report_records(std::mem::take(&mut drained.committed), out);
        if self.log_start > log_start {
            self.driver.write_log_start(now, self.log_start, out);
        }
        self.report_table(out);
        if let Some((index, membership)) = drained.membership.take() {
            self.take_membership(now, index, membership, out);
        }
        self.apply_commands(out);
        for (context, index) in &drained.reads {
            if !self.changes.take_answer(context, *index) {
                self.reads.confirm(context, *index);
            }
        }
    }

    /// Reports what is stored with the producer table, if it has changed.
    pub(super) fn report_table(&mut self, out: &mut Vec<Output>) {
        self.report_aborts(out);
        self.report_compaction(out);
        self.report_tier(out);
    }

    fn report_records(&mut self, mut frames: Vec<Frame>, out: &mut Vec<Output>) {
        frames.retain(|frame| frame.kind == FrameKind::Records);
        if frames.is_empty() {
            return;
        }
        self.stream.note_records(self.ticks);
        self.durable_bytes += frames.iter().map(|frame| frame.payload.len() as u64).sum::<u64>();
        let written = self.driver.storage().view.written().index;
        frames.retain(|frame| frame.index > written);
        if !frames.is_empty() {
            out.push(Output::Unwritten(frames));
        }
    }

    /// Passes committed commands to the state machine, unless a membership isn't durable yet.
    /// Storage may drop entries that the state machine has synced, and with them a membership
    /// change that a start would still have to replay.
    pub(super) fn apply_commands(&mut self, out: &mut Vec<Output>) {
        if !self.untold.is_empty() && !self.driver.is_writing_membership() {
            let frames = std::mem::take(&mut self.untold);
            self.states.hand_over(&frames, self.state_applied);
            out.push(Output::Apply { frames });
        }
    }

    /// Applies one committed frame to the log start and the producer table. The frame was checked
    /// before it was appended.
    fn apply_frame(&mut self, frame: &Frame) -> Result<(), String> {
        let is_news = frame.index > self.as_of;
        match frame.kind {
            FrameKind::Records if is_news => {
                let header =
                    BatchHeader::decode(&frame.payload).map_err(|error| error.to_string())?;
                self.producers.apply(&header, &frame.payload, frame.index);
                if header.producer().is_some() {
                    self.retries.note_batch(frame.index, header.base_timestamp);
                }
                self.producers.note_gap(frame);
            }
            FrameKind::LogStart => {
                let to =
                    payload::decode_log_start(&frame.payload).map_err(|error| error.to_string())?;
                self.log_start = self.log_start.max(to.offset);
                if is_news {
                    self.producers.move_log_start(to);
                }
            }
            FrameKind::ProducerExpiry if is_news => {
                let expired =
                    payload::decode_expiry(&frame.payload).map_err(|error| error.to_string())?;
                self.producers.expire(&expired);
            }
            FrameKind::Compaction if is_news => {
                self.producers.compact(frame).map_err(|error| error.to_string())?;
                self.compaction_unsaid = true;
            }
            FrameKind::Tier if is_news => {
                self.producers.move_tier(frame).map_err(|error| error.to_string())?;
                self.tier_unsaid = true;
            }
            FrameKind::Transaction if is_news => {
                self.producers.transact(frame).map_err(|error| error.to_string())?
            }
            FrameKind::Bound if is_news => {
                self.producers.move_bound(frame).map_err(|error| error.to_string())?
            }
            FrameKind::Records | FrameKind::ProducerExpiry | FrameKind::Bound => {}
            FrameKind::Compaction | FrameKind::Tier | FrameKind::Transaction => {}
            kind => return Err(format!("this version does not support {kind:?} here")),
        }
        Ok(())
    }
}
