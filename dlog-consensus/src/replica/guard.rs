//! Checks a peer's message against this replica before the raft crate sees it. The crate trusts its
//! input: a commit index beyond the log, a gap, or a vote at the wrong moment panics it. A refused
//! message changes nothing.

use super::Replica;
use crate::bound::SizeLimit;
use crate::configuration::ChangeEntry;
use crate::error::Refusal;
use crate::message::{MessageKind, PeerMessage, WireEntry};
use crate::options::PENDING_READS_MAX;
use crate::payload;
use dlog_core::batch::{self, BatchLimits};
use dlog_core::compaction::entry::Entry;
use dlog_core::tier;
use dlog_core::transaction;
use dlog_core::{FrameKind, LogId, LogIndex, Offset, Term, copy};

impl Replica {
    pub(super) fn check_message(&self, message: &PeerMessage) -> Result<(), Refusal> {
        if message.to != self.replica {
            return Err(Refusal::NotForUs(message.to));
        }
        if message.log != self.log {
            return Err(Refusal::AnotherLog(message.log));
        }
        message.validate()?;
        if message.kind.is_response() && self.driver.raft().prs().get(message.from.0).is_none() {
            return Err(Refusal::NotAMember(message.from));
        }
        match message.kind {
            MessageKind::Append => self.check_append(message),
            MessageKind::Heartbeat => self.check_beyond(message, message.commit),
            MessageKind::AppendResponse => self.check_append_response(message),
            // A candidate requests votes only after all its writes are durable, so a genuine answer
            // can't arrive now. The crate panics if a replica becomes leader while its frames
            // aren't durable.
            MessageKind::RequestVoteResponse | MessageKind::RequestPreVoteResponse
                if self.driver.is_candidate() && self.driver.is_writing_frames() =>
            {
                Err(Refusal::NotDurable)
            }
            MessageKind::TimeoutNow if self.driver.is_writing_frames() => Err(Refusal::NotDurable),
            MessageKind::TimeoutNow if self.driver.disk.stuck => Err(Refusal::DiskStuck),
            MessageKind::TimeoutNow if self.abstains() => Err(Refusal::Abstains),
            MessageKind::TimeoutNow if self.repair.is_repairing() => Err(Refusal::Damaged),
            MessageKind::RepairRequest if !self.membership.contains(message.from) => {
                Err(Refusal::NotAMember(message.from))
            }
            MessageKind::ReadIndex if !self.driver.is_leader() => Err(Refusal::NotLeader),
            MessageKind::ReadIndex
                if self.driver.raft().pending_read_count() >= PENDING_READS_MAX =>
            {
                Err(Refusal::Overloaded)
            }
            MessageKind::ReadIndexResponse if !self.reads.is_pending(&message.context) => {
                Err(Refusal::Unasked)
            }
            _ => Ok(()),
        }
    }

    /// Checks that `index` is in the log. Messages of an older term pass, since the crate ignores
    /// their index.
    fn check_beyond(&self, message: &PeerMessage, index: LogIndex) -> Result<(), Refusal> {
        let last = self.driver.storage().view.last().index;
        if message.term >= self.term() && index > last {
            return Err(Refusal::Beyond { index, last });
        }
        Ok(())
    }

    fn check_append_response(&self, message: &PeerMessage) -> Result<(), Refusal> {
        if message.reject && message.reject_hint > message.index {
            return Err(Refusal::Field("reject_hint"));
        }
        // Only the leader of the message's term uses the index. For others it may name entries that
        // a restart has lost.
        if message.term > self.term() || !self.driver.is_leader() {
            return Ok(());
        }
        self.check_beyond(message, message.index)
    }

    fn check_append(&self, message: &PeerMessage) -> Result<(), Refusal> {
        let view = &self.driver.storage().view;
        if message.term < self.term() {
            return Ok(());
        }
        // Only disks that were rolled back can elect a leader that lacks a committed entry. The
        // crate would tell it that the logs match.
        let sent = [(message.index, message.log_term)]
            .into_iter()
            .chain(message.entries.iter().map(|it| (it.index, it.term)));
        let mut committed = sent.take_while(|(index, _)| *index <= self.driver.commit());
        let differs = |(index, term): &(LogIndex, Term)| {
            *index > view.local_start().index && view.term(*index) != Some(*term)
        };
        if let Some((index, _)) = committed.find(differs) {
            return Err(Refusal::Committed(index));
        }
        if message.index < self.driver.commit() {
            // The crate answers such a message without reading the entries.
            return Ok(());
        }
        // A leader has every committed entry, so its terms from there on are no lower. Such a
        // message is refused, because the crate would search for a matching term one index at a
        // time, down to the log's beginning.
        if view.term(self.driver.commit()).is_some_and(|term| message.log_term < term) {
            return Err(Refusal::Committed(message.index));
        }
        if view.term(message.index) != Some(message.log_term) {
            // The crate answers with the index where the logs differ.
            return Ok(());
        }
        let is_new = |entry: &&WireEntry| view.term(entry.index) != Some(entry.term);
        let Some(first) = message.entries.iter().position(|entry| is_new(&entry)) else {
            return Ok(());
        };
        let new = &message.entries[first..];
        let bytes: usize = new.iter().map(|entry| entry.payload.len()).sum();
        // The bound applies only while pending writes will free memory. Frames that only wait for
        // their commit are freed by accepting more entries. The leader's own bound on entries in
        // flight isn't enough, because it sends one more append with each heartbeat.
        let frees = view.written().index < view.applied() || self.driver.is_writing_frames();
        if frees && view.pinned_bytes() + bytes > self.options.pinned_bytes_max {
            return Err(Refusal::Overloaded);
        }
        let before = new[0].index.previous();
        if before < self.driver.commit() {
            return Err(Refusal::Committed(new[0].index));
        }
        let mut next_offset = view.offset_after(before).ok_or(Refusal::Committed(new[0].index))?;
        for entry in new {
            next_offset = check_entry(self.log, entry, next_offset)?;
        }
        Ok(())
    }
}

/// Checks an entry that would be appended at `next_offset`. Returns the offset after it.
pub(crate) fn check_entry(
    log: LogId,
    entry: &WireEntry,
    next_offset: Offset,
) -> Result<Offset, Refusal> {
    let index = entry.index;
    let wrong = |reason: String| Refusal::Entry { index, reason };
    match entry.kind {
        FrameKind::Records if !log.has_state() => {
            let header = batch::validate(&entry.payload, BatchLimits::HARD)
                .map_err(|error| wrong(error.to_string()))?;
            let Some(end) = copy::end_after(next_offset, &header) else {
                return Err(Refusal::BaseOffset {
                    index,
                    expected: next_offset,
                    found: header.base_offset,
                });
            };
            if header.term() != Some(stamped_term(entry.term)) {
                return Err(wrong("the batch is stamped with another term".to_owned()));
            }
            Ok(end)
        }
        FrameKind::Configuration => {
            ChangeEntry::decode(&entry.payload).map_err(|error| wrong(error.to_string()))?;
            Ok(next_offset)
        }
        FrameKind::NoOp if entry.payload.is_empty() => Ok(next_offset),
        FrameKind::Command
            if log.has_state() && entry.payload.len() <= crate::options::COMMAND_BYTES_MAX =>
        {
            Ok(next_offset)
        }
        FrameKind::LogStart if !log.has_state() => {
            let to = payload::decode_log_start(&entry.payload)
                .map_err(|error| wrong(error.to_string()))?
                .offset;
            if to > next_offset {
                return Err(wrong(format!(
                    "the log would start at {to}, after its end {next_offset}"
                )));
            }
            Ok(next_offset)
        }
        FrameKind::ProducerExpiry if !log.has_state() => {
            payload::decode_expiry(&entry.payload).map_err(|error| wrong(error.to_string()))?;
            Ok(next_offset)
        }
        FrameKind::Compaction if !log.has_state() => {
            let checked = Entry::decode(&entry.payload)
                .and_then(|entry| entry.check_place(index, next_offset));
            checked.map(|()| next_offset).map_err(|error| wrong(error.to_string()))
        }
        FrameKind::Tier if !log.has_state() => {
            let checked = tier::Entry::decode(&entry.payload)
                .and_then(|entry| entry.check_place(index, next_offset));
            checked.map(|()| next_offset).map_err(|error| wrong(error.to_string()))
        }
        FrameKind::Transaction if !log.has_state() => transaction::Entry::decode(&entry.payload)
            .map(|_| next_offset)
            .map_err(|error| wrong(error.to_string())),
        FrameKind::Bound if !log.has_state() => SizeLimit::decode(&entry.payload)
            .map(|_| next_offset)
            .map_err(|error| wrong(error.to_string())),
        kind => Err(wrong(format!("{kind:?} is not valid in this log, or is malformed"))),
    }
}

/// The term as a batch's 32-bit field holds it.
fn stamped_term(term: Term) -> Term {
    Term(term.0.min(i32::MAX as u64))
}
