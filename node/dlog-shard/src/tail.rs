//! [`Tail`]: the records of a replica that are committed and durable, and not in its segments yet.
//!
//! Readers get them from here, and so never wait for the flusher. The replica keeps the same frames
//! in memory for just as long, so a tail needs no bound of its own.

use crate::read::from_object;
use dlog_core::{Frame, Offset};
use dlog_storage::BatchRead;
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::{Mutex, MutexGuard};

/// Invariant: it has every record from the replica's `read_bound` to its `durable_bound`. Its owner
/// adds frames before it publishes their progress.
#[derive(Debug, Default)]
pub struct Tail(Mutex<VecDeque<Frame>>);

/// What a tail has of a range.
pub(crate) enum InTail {
    Batches(BatchRead),
    /// The range begins in the segments, which may be read up to this offset. Beyond it they may
    /// still have frames that a new leader has replaced.
    InSegments(Offset),
}

impl Tail {
    fn frames(&self) -> MutexGuard<'_, VecDeque<Frame>> {
        self.0.lock().expect("no holder panics")
    }

    /// Adds the frames of [`Output::Unwritten`](dlog_consensus::Output::Unwritten).
    pub fn add(&self, frames: Vec<Frame>) {
        self.frames().extend(frames);
    }

    /// Drops what the segments have.
    pub fn drop_below(&self, read_bound: Offset) {
        let mut frames = self.frames();
        let written = frames.partition_point(|frame| frame.next_offset() <= read_bound);
        frames.drain(..written);
        // Thousands of idle replicas must not keep the room of their last burst.
        if frames.is_empty() {
            frames.shrink_to_fit();
        }
    }

    /// Reads a range that ends at a bound which was published before this call.
    pub(crate) fn read(&self, range: Range<Offset>, bytes_max: usize) -> InTail {
        let frames = self.frames();
        let start = frames.front().map_or(range.end, |frame| frame.base_offset);
        if range.start < start {
            return InTail::InSegments(start.min(range.end));
        }
        let first = frames.partition_point(|frame| frame.next_offset() <= range.start);
        let batches =
            frames.range(first..).map(|frame| (frame.payload.clone(), frame.next_offset()));
        InTail::Batches(BatchRead {
            from_cache: true,
            ..from_object(batches, range, bytes_max, &[])
        })
    }
}
