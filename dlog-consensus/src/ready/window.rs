//! Bounds the entries in flight to each peer by their bytes.
//!
//! The raft crate counts appends, whatever their size. So its count is set to the appends in
//! flight, plus as many of the largest size as the rest of the bytes allows. Small appends then
//! never wait for an answer, and large ones exceed the bound by one append, or by the proposals of
//! one step.

use super::Driver;
use crate::message::{MessageKind, PeerMessage};
use crate::options::ReplicaOptions;
use dlog_core::limits::APPENDS_IN_FLIGHT_MAX;
use dlog_core::{LogIndex, ReplicaId};
use raft::{Progress, ProgressState};
use std::collections::VecDeque;

/// A leader's windows, for the peers to which it has sent entries.
pub(super) struct Windows {
    bytes_max: usize,
    append_bytes_max: usize,
    by_peer: Vec<Window>,
}

struct Window {
    peer: ReplicaId,
    /// The last index and the bytes of each append without an answer.
    appends: VecDeque<(LogIndex, usize)>,
    bytes: usize,
    /// The count that the crate got last.
    count_max: Option<usize>,
}

impl Windows {
    pub(super) fn new(options: &ReplicaOptions) -> Windows {
        let bytes_max = options.in_flight_bytes_max;
        let append_bytes_max = options.append_bytes_max;
        Windows { bytes_max, append_bytes_max, by_peer: Vec::new() }
    }

    pub(super) fn note_sent(&mut self, message: &PeerMessage) {
        let Some(last) = message.entries.last() else { return };
        if message.kind != MessageKind::Append {
            return;
        }
        let bytes = message.entries.iter().map(|entry| entry.payload.len()).sum();
        if self.of(message.to).is_none() {
            self.by_peer.push(Window {
                peer: message.to,
                appends: VecDeque::new(),
                bytes: 0,
                count_max: None,
            });
        }
        let window = self.of(message.to).expect("it is there now");
        window.appends.push_back((last.index, bytes));
        window.bytes += bytes;
    }

    pub(super) fn clear(&mut self) {
        self.by_peer.clear();
    }

    fn of(&mut self, peer: ReplicaId) -> Option<&mut Window> {
        self.by_peer.iter_mut().find(|window| window.peer == peer)
    }
}

impl Window {
    /// Forgets the appends through `answered`, and sets the crate's count for the others.
    fn fit(
        &mut self,
        progress: &mut Progress,
        answered: LogIndex,
        bytes_max: usize,
        append_bytes: usize,
    ) {
        // In the other states the crate sends one message at a time, and takes earlier ones for
        // lost.
        let is_streaming = progress.state == ProgressState::Replicate;
        while let Some((_, bytes)) =
            self.appends.pop_front_if(|(last, _)| *last <= answered || !is_streaming)
        {
            self.bytes -= bytes;
        }
        // With each heartbeat the crate gives up one append of a full window, in case they were
        // lost.
        let used = progress.ins.count().min(self.appends.len());
        let free = bytes_max.saturating_sub(self.bytes).div_ceil(append_bytes);
        let count = (used + free).clamp(1, APPENDS_IN_FLIGHT_MAX);
        // A new count may allocate, so one that is too low stays until it matters.
        if progress.ins.full() || self.count_max.is_none_or(|count_max| count < count_max) {
            progress.ins.set_cap(count);
            self.count_max = Some(count);
        }
    }
}

impl Driver {
    /// Call it before the crate gets a message, since an answer to an append makes that send more.
    pub(crate) fn fit_window_to(&mut self, message: &PeerMessage) {
        let accepts = message.kind == MessageKind::AppendResponse && !message.reject;
        if !accepts || message.term.0 != self.raw.raft.term {
            return;
        }
        let bytes_max = self.windows.bytes_max;
        let append_bytes = self.largest_append();
        let progress = self.raw.raft.mut_prs().get_mut(message.from.0);
        if let Some((window, progress)) = self.windows.of(message.from).zip(progress) {
            window.fit(progress, message.index, bytes_max, append_bytes);
        }
    }

    /// Returns whether a full window has got room.
    pub(super) fn fit_windows(&mut self) -> bool {
        let bytes_max = self.windows.bytes_max;
        let append_bytes = self.largest_append();
        let mut has_opened = false;
        self.windows.by_peer.retain_mut(|window| {
            let Some(progress) = self.raw.raft.mut_prs().get_mut(window.peer.0) else {
                return false;
            };
            let was_full = progress.ins.full();
            let answered = LogIndex(progress.matched);
            window.fit(progress, answered, bytes_max, append_bytes);
            has_opened |= was_full && !progress.ins.full();
            true
        });
        has_opened
    }

    /// Older frames are read one append at a time, so only the pinned ones count.
    fn largest_append(&self) -> usize {
        self.windows.append_bytes_max.max(self.storage().view.largest_pinned())
    }
}
